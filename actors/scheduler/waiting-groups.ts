/** Groups queued Pods for scheduling. Most Pods form a group of one; the members of a gang are scheduled together. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { ClusterWatch } from './cluster-watch.ts';
import type { PlacedGroup, Placer } from './placer.ts';
import { gangScheduling } from './pod-groups.ts';
import { podInfo } from './pod-info.ts';
import type { SchedulingQueue, Waiter } from './queue.ts';

interface WaitingPods {
  watch: ClusterWatch;
  queue: SchedulingQueue;
  placer: Placer;
  isPending: (pod: Pod) => boolean;
}

/**
 * Builds the groups for a batch of queued Pods. All members of a gang leave the queue with the first of them, and
 * members of an incomplete gang are parked.
 */
export function groupsOf(waiters: readonly Waiter[], { watch, queue, placer, isPending }: WaitingPods): PlacedGroup[] {
  const groups: PlacedGroup[] = [];
  const taken = new Set<string>();
  for (const { key, attempts } of waiters) {
    const pod = watch.pod(key);
    const profile = placer.profileOf(pod?.spec?.schedulerName);
    if (pod === undefined || profile === undefined || taken.has(key)) continue;
    if (!isPending(pod) || watch.isAssumed(key)) continue;
    const membership = watch.membershipOf(pod, isPending);
    if (membership.is === 'alone') {
      groups.push({ pods: [podInfo(pod)], needed: 1, profile });
      continue;
    }
    const pods = membership.pending.map(podInfo);
    for (const one of pods) {
      taken.add(one.key);
      queue.remove(one.key);
      if (membership.is === 'held') queue.park(one, attempts, [gangScheduling]);
    }
    if (membership.is === 'gang') groups.push({ pods, profile, needed: membership.needed, name: membership.name });
  }
  return groups;
}
