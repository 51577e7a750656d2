/**
 * Common predicates on a Pod: whether it has terminated, whether it is ready, and since when. Pure. Taints are in
 * node-fit.ts, and controllers in object.ts.
 */
import { findCondition, isConditionTrue } from './object.ts';
import type { Pod } from './objects/pod.ts';
import { msUntilPeriodicWorkDue } from '#src/base/stored-time.ts';

/** Returns true if the Pod's phase is Succeeded or Failed, so that none of its containers will start again. */
export function isPodTerminal({ status }: Pick<Pod, 'status'>): boolean {
  return status?.phase === 'Succeeded' || status?.phase === 'Failed';
}

/** Returns true if the Pod is being deleted. Its containers may still run. */
export function isPodBeingDeleted({ metadata }: Pod): boolean {
  return metadata.deletionTimestamp !== undefined;
}

/** Returns true if the Pod counts as a replica: it has not terminated and is not being deleted. */
export function isPodActive(pod: Pod): boolean {
  return !isPodTerminal(pod) && !isPodBeingDeleted(pod);
}

export function isPodReady({ status }: Pod): boolean {
  return isConditionTrue(status?.conditions, 'Ready');
}

/** The time since which the Pod is ready; 0 when it is not known. */
export function podReadySinceMs({ status }: Pod): number {
  return Date.parse(findCondition(status?.conditions, 'Ready')?.lastTransitionTime ?? '') || 0;
}

/** Returns true if the Pod has been ready for at least `minReadySeconds`. */
export function isPodAvailable(pod: Pod, minReadySeconds: number | undefined, nowMs: number): boolean {
  return countAvailablePods([pod], minReadySeconds ?? 0, nowMs).available > 0;
}

/** The number of available Pods, and the milliseconds until the next one becomes available. */
export function countAvailablePods(
  pods: readonly Pod[],
  minReadySeconds: number,
  nowMs: number,
): { available: number; wakeAfterMs: number | undefined } {
  let available = 0;
  let wakeAfterMs: number | undefined;
  for (const pod of pods) {
    if (!isPodReady(pod)) continue;
    const waitMs =
      minReadySeconds === 0 ? 0 : msUntilPeriodicWorkDue(podReadySinceMs(pod), minReadySeconds * 1000, nowMs);
    if (waitMs <= 0) available += 1;
    else wakeAfterMs = Math.min(wakeAfterMs ?? waitMs, waitMs);
  }
  return { available, wakeAfterMs };
}

/**
 * Returns the observedGeneration field for a new condition of the Pod. Pods stored by earlier releases may have no
 * generation.
 */
export function observedGenerationOf({ metadata: { generation } }: Pod): { observedGeneration?: number } {
  return generation === undefined ? {} : { observedGeneration: generation };
}
