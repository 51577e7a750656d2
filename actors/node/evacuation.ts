/**
 * Moves Pods off a machine with a bad link (src/node/leader/machine-verdict.ts). They are evicted, within their disruption
 * budgets, and only if that costs less than waiting (early-moves.ts). The scheduler avoids the machine meanwhile, and so do
 * Services (actors/service/bad-links.ts).
 *
 * A slow disk moves no Pod. Once its copies have gone, the Pod writes to the others at full speed, and a move would only add
 * an outage.
 */
import type { ControllerContext } from '#actors/controllers/context.ts';
import { type ControlLoop, createKeyedLoop } from '#actors/controllers/control-loop.ts';
import { BY_NODE_NAME_INDEX } from '#actors/controllers/informers.ts';
import { failAndDeletePods } from '#actors/controllers/pod-writes.ts';
import { isApiError } from '#src/api/api-error.ts';
import { fenceDelayMsOf, hasBadLink, MACHINE_DEGRADED_CONDITION } from '#src/api/machine-conditions.ts';
import { controllerOf, findCondition, isConditionTrue } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodActive, isPodBeingDeleted } from '#src/api/pod-state.ts';
import { earlyMoveViewOf } from './early-move-view.ts';
import { findStayingPods } from '#actors/early-moves/early-moves.ts';
import { canFencePod, fencePodVolumes, hasDataElsewhere, hasOnlyFenceableClaims } from './volume-fencing.ts';

/** An operator stops its Pods by its own rules. */
const FENCED_OWNERS = new Set(['ReplicaSet', 'StatefulSet']);
/** Budgets, room and copies change without an event of the Node. */
const RETRY_MS = 2000;
/**
 * A database that stops writes all its dirty pages, which can take minutes over a bad link. So a Pod is killed after this
 * time, and before its volumes are fenced. A fenced one runs on until its lease expires, and nothing that it writes meanwhile
 * is kept, so a program that ignores SIGTERM would acknowledge five seconds of files and lose them.
 */
const GRACE_SECONDS_MAX = 3;

export function evacuateDegradedMachines(context: ControllerContext): ControlLoop {
  const { informers, clock, write } = context;
  /** When each Pod was evicted, by uid. */
  const evictedMs = new Map<string, number>();

  const mayFence = (pod: Pod): boolean => hasDataElsewhere(context, pod) && hasOnlyFenceableClaims(context, pod);

  async function evict(pod: Pod, node: Node, term: number): Promise<void> {
    const { namespace = '', name = '', uid = '' } = pod.metadata;
    const isCutShort = mayFence(pod) && (pod.spec?.terminationGracePeriodSeconds ?? Infinity) > GRACE_SECONDS_MAX;
    const deleteOptions = { preconditions: { uid }, ...(isCutShort && { gracePeriodSeconds: GRACE_SECONDS_MAX }) };
    const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { namespace, name }, deleteOptions };
    try {
      await write(term, { verb: 'evict', namespace, name, eviction });
    } catch (error) {
      if (isApiError(error, 'TooManyRequests')) return;
      throw error;
    }
    evictedMs.set(uid, clock.monotonicMs());
    const cause = findCondition(node.status?.conditions, MACHINE_DEGRADED_CONDITION)?.message;
    const note = {
      type: 'Warning',
      reason: 'MachineDegraded',
      message: `Moving off ${node.metadata.name}: ${cause}`,
    } as const;
    context.recorder('node-controller').record({ ...pod, apiVersion: 'v1', kind: 'Pod' }, note);
  }

  async function fenceIfOverdue(pod: Pod, node: Node, term: number): Promise<void> {
    // Somebody else has evicted it, with its whole grace period.
    if (mayFence(pod) && (pod.metadata.deletionGracePeriodSeconds ?? 0) > GRACE_SECONDS_MAX)
      return await evict(pod, node, term);
    const nowMs = clock.monotonicMs();
    if (nowMs - evictedMs.getOrInsert(pod.metadata.uid ?? '', nowMs) < fenceDelayMsOf(node)) return;
    if (!mayFence(pod) || !canFencePod(context, pod)) return;
    await fencePodVolumes(context, pod);
    await failAndDeletePods([pod], (writes) => Promise.all(writes.map((one) => write(term, one))));
  }

  const loop = createKeyedLoop(context, {
    name: 'evacuation',
    keys: () => informers.nodes.list().flatMap((node) => (hasBadLink(node) ? (node.metadata.name ?? '') : [])),
    async handle(name, term) {
      const node = informers.nodes.get(undefined, name);
      if (node === undefined || !hasBadLink(node)) return;
      loop.enqueueAfter(name, RETRY_MS);
      const hurt = informers.pods.byIndex(BY_NODE_NAME_INDEX, name).filter((pod) => isHurtBy(node, pod));
      const evicted = hurt.filter(
        (pod) => isPodBeingDeleted(pod) && isConditionTrue(pod.status?.conditions, 'DisruptionTarget'),
      );
      const active = hurt.filter(isPodActive);
      const staying = findStayingPods(active, 'badLink', earlyMoveViewOf(context));
      const steps = await Promise.allSettled([
        ...active.filter((pod) => !staying.has(pod)).map(async (pod) => await evict(pod, node, term)),
        ...evicted.map(async (pod) => await fenceIfOverdue(pod, node, term)),
      ]);
      for (const step of steps) if (step.status === 'rejected') throw step.reason;
    },
  });
  informers.nodes.onChange((_, node, previous) => {
    if (hasBadLink(node) && !hasBadLink(previous)) loop.enqueue(node.metadata.name ?? '');
  });
  informers.pods.onChange((type, { metadata }) => {
    if (type === 'DELETED') evictedMs.delete(metadata.uid ?? '');
  });
  return loop;
}

/** A Pod that came after the verdict had no other place. It stays, so that no Pod is moved twice. */
function isHurtBy(node: Node, pod: Pod): boolean {
  const since = findCondition(node.status?.conditions, MACHINE_DEGRADED_CONDITION)?.lastTransitionTime ?? '';
  return (pod.metadata.creationTimestamp ?? '') < since && FENCED_OWNERS.has(controllerOf(pod)?.kind ?? '');
}
