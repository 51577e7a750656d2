/** Reads the facts that the Job controller needs from Pods. After kubernetes/pkg/controller/job, 1.36. */
import { findCondition } from '#src/api/object.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodBeingDeleted, isPodTerminal } from '#src/api/pod-state.ts';

/** The finalizer that keeps a Pod until its termination is counted. */
export const JOB_TRACKING_FINALIZER = 'batch.kubernetes.io/job-tracking';
export const COMPLETION_INDEX_KEY = 'batch.kubernetes.io/job-completion-index';
/**
 * Pod annotations used with backoffLimitPerIndex: the number of earlier failures of the Pod's index, and the number of
 * those that were ignored.
 */
export const JOB_INDEX_FAILURES_ANNOTATION = 'batch.kubernetes.io/job-index-failure-count';
export const JOB_IGNORED_FAILURES_ANNOTATION = 'batch.kubernetes.io/job-index-ignored-failure-count';

export const isIndexedJob = (job: Job): boolean => job.spec?.completionMode === 'Indexed';
export const hasTrackingFinalizer = (pod: Pod): boolean =>
  pod.metadata.finalizers?.includes(JOB_TRACKING_FINALIZER) === true;
export const podUidOf = (pod: Pod): string => pod.metadata.uid ?? '';

/** Returns true if the Pod is being deleted and its containers still run. */
export function isPodTerminating(pod: Pod): boolean {
  return isPodBeingDeleted(pod) && !isPodTerminal(pod);
}

/** Returns true if the Job replaces a terminating Pod only after that Pod has fully terminated. */
export function replacesOnlyTerminatedPods({ spec }: Job): boolean {
  return spec?.podReplacementPolicy === 'Failed' || spec?.podFailurePolicy !== undefined;
}

/**
 * Returns true if a Pod counts as failed. A terminating Pod counts too, unless the Job waits for termination, since it
 * may never report a failure.
 */
export function isFailedJobPod(job: Job, pod: Pod): boolean {
  if (pod.status?.phase === 'Failed') return true;
  return !replacesOnlyTerminatedPods(job) && isPodTerminating(pod);
}

/** The completion index of a Pod; undefined if it has none, or one outside of the Job's range. */
export function completionIndexOf(job: Job, pod: Pod): number | undefined {
  const text = pod.metadata.annotations?.[COMPLETION_INDEX_KEY] ?? '';
  const index = /^\d{1,9}$/.test(text) ? Number(text) : undefined;
  return index !== undefined && index < (job.spec?.completions ?? 0) ? index : undefined;
}

export function readCountAnnotation(pod: Pod, annotation: string): number {
  const count = Number(pod.metadata.annotations?.[annotation] ?? 0);
  return Number.isSafeInteger(count) && count > 0 ? count : 0;
}

/**
 * Returns the time at which a Pod finished: from its containers, or else the time at which it became unready or was
 * deleted.
 */
export function podFinishedAtMs(pod: Pod): number {
  const { status, metadata } = pod;
  const ends = (status?.containerStatuses ?? []).map(({ state }) => Date.parse(state?.terminated?.finishedAt ?? ''));
  if (ends.length > 0 && ends.every((end) => end > 0)) return Math.max(...ends);
  const ready = findCondition(status?.conditions, 'Ready');
  const notReadyMs = ready?.status === 'False' ? Date.parse(ready.lastTransitionTime ?? '') : Number.NaN;
  if (notReadyMs > 0) return notReadyMs;
  const deletedMs = Date.parse(metadata.deletionTimestamp ?? '') - (metadata.deletionGracePeriodSeconds ?? 0) * 1000;
  return deletedMs > 0 ? deletedMs : Date.parse(metadata.creationTimestamp ?? '') || 0;
}
