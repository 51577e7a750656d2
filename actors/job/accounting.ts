/**
 * Counts each terminated Pod of a Job exactly once. The Pod is first recorded in the status (by uid, or by index). Then
 * its tracking finalizer is removed. Once that is observed, the record moves into the counter. If the leader stops
 * between any two steps, the next leader finds everything that it needs.
 * After trackJobStatusAndRemoveFinalizers of Kubernetes 1.36.
 */
import type { Job, JobStatus } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { CompletionIndexSet } from './indexes.ts';
import {
  completionIndexOf,
  hasTrackingFinalizer,
  isFailedJobPod,
  isIndexedJob,
  JOB_INDEX_FAILURES_ANNOTATION,
  podUidOf,
  readCountAnnotation,
} from './pods.ts';
import { matchPodFailurePolicy } from './policies.ts';

/** The maximum number of Pods in uncountedTerminatedPods: about 20 KB of uids. */
export const UNCOUNTED_PODS_MAX = 500;

export type JobOutcome = 'success' | 'failure' | undefined;

export interface JobPodCounts {
  /** The counters of the Job's next status. */
  readonly counters: Pick<
    JobStatus,
    'succeeded' | 'failed' | 'completedIndexes' | 'failedIndexes' | 'uncountedTerminatedPods'
  >;
  /** The numbers of succeeded and failed Pods, including those in uncountedTerminatedPods. */
  readonly succeeded: number;
  readonly failed: number;
  readonly completed: CompletionIndexSet;
  readonly failedIndexes: CompletionIndexSet;
  /**
   * The Pods whose finalizer can be removed, because their termination is already in the stored status or need not be
   * counted.
   */
  readonly releasable: readonly Pod[];
  /** The last failed Pod of each index that will be retried. That Pod is retained until its replacement exists. */
  readonly lastFailures: ReadonlyMap<number, Pod>;
  readonly isSettled: boolean;
}

/**
 * Counts a Job's terminated Pods. `pods` are all Pods that the Job controls; `ending` is the outcome in the stored
 * status.
 */
export function countJobPods(job: Job, pods: readonly Pod[], ending: JobOutcome): JobPodCounts {
  const { spec, status = {} } = job;
  const completions = spec?.completions ?? 0;
  const indexed = isIndexedJob(job);
  const tracked = pods.filter(hasTrackingFinalizer);
  const held = new Set(tracked.map(podUidOf));
  const { succeeded: notedSucceeded = [], failed: notedFailed = [] } = status.uncountedTerminatedPods ?? {};
  const uncounted = {
    succeeded: notedSucceeded.filter((uid) => held.has(uid)),
    failed: notedFailed.filter((uid) => held.has(uid)),
  };
  const noted = new Set([...uncounted.succeeded, ...uncounted.failed]);
  const before = CompletionIndexSet.parse(status.completedIndexes, completions);
  const failedIndexes = failedIndexesOf(job, tracked);
  const lastFailures = lastFailuresOf(job, pods, { completed: before, failed: failedIndexes, ending });

  const releasable: Pod[] = [];
  const newIndexes: number[] = [];
  let room = UNCOUNTED_PODS_MAX - noted.size;
  for (const pod of tracked) {
    const index = completionIndexOf(job, pod);
    if (index !== undefined && lastFailures.get(index) === pod) continue;
    const verdict = verdictOf(job, pod, ending);
    if (verdict === undefined) continue;
    const counts = verdict !== 'ignored' && (!indexed || index !== undefined);
    const isKnown = noted.has(podUidOf(pod)) || (verdict === 'succeeded' && index !== undefined && before.has(index));
    if (!counts || isKnown) {
      releasable.push(pod);
    } else if (room > 0) {
      room -= 1;
      if (verdict === 'failed') uncounted.failed.push(podUidOf(pod));
      else if (index === undefined) uncounted.succeeded.push(podUidOf(pod));
      else newIndexes.push(index);
    }
  }
  const completed = before.with(newIndexes);
  const failed = (status.failed ?? 0) + notedFailed.filter((uid) => !held.has(uid)).length;
  const succeeded = indexed
    ? completed.count
    : (status.succeeded ?? 0) + notedSucceeded.filter((uid) => !held.has(uid)).length;
  return {
    counters: {
      ...(succeeded > 0 ? { succeeded } : {}),
      ...(failed > 0 ? { failed } : {}),
      ...(completed.count > 0 ? { completedIndexes: completed.toString() } : {}),
      ...(spec?.backoffLimitPerIndex === undefined ? {} : { failedIndexes: failedIndexes.toString() }),
      uncountedTerminatedPods: {
        ...(uncounted.succeeded.length > 0 ? { succeeded: uncounted.succeeded } : {}),
        ...(uncounted.failed.length > 0 ? { failed: uncounted.failed } : {}),
      },
    },
    succeeded: succeeded + uncounted.succeeded.length,
    failed: failed + uncounted.failed.length,
    completed,
    failedIndexes,
    releasable,
    lastFailures,
    isSettled: uncounted.succeeded.length + uncounted.failed.length === 0 && releasable.length === 0 && room > 0,
  };
}

/** Returns whether a Pod is counted as succeeded or failed for its Job; undefined if it has not terminated. */
function verdictOf(job: Job, pod: Pod, ending: JobOutcome): 'succeeded' | 'failed' | 'ignored' | undefined {
  if (pod.status?.phase === 'Succeeded') return 'succeeded';
  // Once a Job has failed, each of its Pods counts as failed.
  if (isFailedJobPod(job, pod) || ending === 'failure')
    return matchPodFailurePolicy(job, pod).action === 'Ignore' ? 'ignored' : 'failed';
  // Do not count a terminating Pod of a deleted Job: the garbage collector deletes or orphans that Job's Pods.
  const goesToo = job.metadata.deletionTimestamp !== undefined && pod.metadata.deletionTimestamp !== undefined;
  return ending === 'success' || goesToo ? 'ignored' : undefined;
}

/** Returns the number of failures of an index up to and including this Pod, which is passed on to its replacement. */
export function completionIndexFailureCount(job: Job, pod: Pod): number {
  return (
    readCountAnnotation(pod, JOB_INDEX_FAILURES_ANNOTATION) +
    (matchPodFailurePolicy(job, pod).action === 'Ignore' ? 0 : 1)
  );
}

function failedIndexesOf(job: Job, tracked: readonly Pod[]): CompletionIndexSet {
  const { backoffLimitPerIndex: limit, completions = 0 } = job.spec ?? {};
  if (limit === undefined) return new CompletionIndexSet();
  const failed = tracked.flatMap((pod) => {
    const index = completionIndexOf(job, pod);
    if (index === undefined || !isFailedJobPod(job, pod)) return [];
    return matchPodFailurePolicy(job, pod).action === 'FailIndex' || completionIndexFailureCount(job, pod) > limit
      ? [index]
      : [];
  });
  return CompletionIndexSet.parse(job.status?.failedIndexes, completions).with(failed);
}

function lastFailuresOf(
  job: Job,
  pods: readonly Pod[],
  { completed, failed, ending }: { completed: CompletionIndexSet; failed: CompletionIndexSet; ending: JobOutcome },
): Map<number, Pod> {
  const last = new Map<number, Pod>();
  if (job.spec?.backoffLimitPerIndex === undefined || ending !== undefined) return last;
  if (job.metadata.deletionTimestamp !== undefined) return last;
  const replaced = new Set<number>();
  for (const pod of pods) {
    const index = completionIndexOf(job, pod);
    if (index === undefined || completed.has(index) || failed.has(index)) continue;
    if (!isFailedJobPod(job, pod)) replaced.add(index);
    else if (
      hasTrackingFinalizer(pod) &&
      completionIndexFailureCount(job, pod) >= completionIndexFailureCount(job, last.get(index) ?? pod)
    )
      last.set(index, pod);
  }
  for (const index of replaced) last.delete(index);
  return last;
}
