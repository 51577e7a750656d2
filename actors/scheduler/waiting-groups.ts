/** Groups queued Pods for scheduling. Most Pods form a group of one; the members of a gang are scheduled together. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { SchedulerClusterWatch } from './cluster-watch.ts';
import type { PodGroupWithProfile, PodPlacer } from './placer.ts';
import { gangSchedulingPlugin } from './pod-groups.ts';
import { buildPodInfo } from './pod-info.ts';
import type { QueuedPod, SchedulingQueue } from './queue.ts';

interface WaitingPods {
  watch: SchedulerClusterWatch;
  queue: SchedulingQueue;
  placer: PodPlacer;
  isPending: (pod: Pod) => boolean;
}

/**
 * Builds the scheduling groups for a batch of queued Pods. When one member of a gang is dequeued, all members are.
 * Members of an incomplete gang are parked.
 */
export function groupQueuedPods(
  waiters: readonly QueuedPod[],
  { watch, queue, placer, isPending }: WaitingPods,
): PodGroupWithProfile[] {
  const groups: PodGroupWithProfile[] = [];
  const taken = new Set<string>();
  for (const { key, attempts } of waiters) {
    const pod = watch.pod(key);
    const profile = placer.profileOf(pod?.spec?.schedulerName);
    if (pod === undefined || profile === undefined || taken.has(key)) continue;
    if (!isPending(pod) || watch.isAssumed(key)) continue;
    const membership = watch.membershipOf(pod, isPending);
    if (membership.is === 'alone') {
      groups.push({ pods: [buildPodInfo(pod)], needed: 1, profile });
      continue;
    }
    const pods = membership.pending.map(buildPodInfo);
    for (const one of pods) {
      taken.add(one.key);
      queue.remove(one.key);
      if (membership.is === 'held') queue.park(one, attempts, [gangSchedulingPlugin]);
    }
    if (membership.is === 'gang') groups.push({ pods, profile, needed: membership.needed, name: membership.name });
  }
  return groups;
}
