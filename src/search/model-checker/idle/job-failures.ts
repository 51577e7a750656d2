/**
 * Checks that a Job whose controller has caught up has handled its failed Pods correctly. They count the Pods, so they
 * apply only while none was removed.
 */
import { findCondition } from '#src/api/object.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { broken, type CheckAnswer, HOLDS } from '#src/sim/check.ts';
import { excusesOf, hasUserWritten } from '../excuses.ts';
import { DISTURBED, type Guarantee, podsOf, type StoryView } from '../guarantees.ts';
import { compareFields, statusCounts, timestampMs } from './guarantee.ts';
import { completionIndexOfPod, expandIndexList, idleJobGuarantee, isJobDecided } from './jobs.ts';

const withAllPods = (name: string, check: (job: Job, pods: Pod[], view: StoryView) => CheckAnswer | undefined) =>
  idleJobGuarantee(name, (job, view) => {
    if (view.asked(job).length > 1 || hasUserWritten(job, 'Pod', view)) return undefined;
    const answer = check(job, podsOf(job, view), view);
    return answer !== undefined && excusesOf(job, view).takenPods > 0 ? DISTURBED : answer;
  });

export const JOB_FAILURE_GUARANTEES: readonly Guarantee[] = [
  withAllPods('failures', checkFailures),
  withAllPods('backoffLimitPerIndex', checkFailedIndexes),
  withAllPods('backoffDelay', checkBackoffDelay),
];

/** The documented delay before each retry. The last one repeats. */
const RETRY_SECONDS = [10, 20, 40, 80, 160, 320, 360];

const hasFailed = ({ status }: Pod): boolean => status?.phase === 'Failed';

/** Returns the action of the first rule of `podFailurePolicy` that matches a failed Pod. */
function actionFor({ spec }: Job, { status }: Pod): string {
  const rule = spec?.podFailurePolicy?.rules.find(({ onExitCodes, onPodConditions = [] }) => {
    if (onExitCodes === undefined)
      return onPodConditions.some((one) => findCondition(status?.conditions, one.type)?.status === one.status);
    return status?.containerStatuses?.some(({ name, state }) => {
      const code = state?.terminated?.exitCode ?? 0;
      const isMeant = (onExitCodes.containerName ?? name) === name && code !== 0;
      return isMeant && onExitCodes.values.includes(code) === (onExitCodes.operator === 'In');
    });
  });
  return rule?.action ?? 'Count';
}

function checkFailures(job: Job, pods: Pod[], view: StoryView): CheckAnswer | undefined {
  const { spec, status } = job;
  const actions = pods.filter(hasFailed).map((pod) => actionFor(job, pod));
  const counted = actions.filter((action) => action !== 'Ignore').length;
  const { reason } = findCondition(status?.conditions, 'FailureTarget') ?? {};
  if (actions.length === 0 && reason === undefined && (status?.failed ?? 0) === 0) return undefined;
  // Both end a Job whose Pods still run. It deletes those, and counts them as it finds them.
  if (reason === 'DeadlineExceeded' || (spec?.successPolicy !== undefined && isJobDecided(job))) return undefined;
  const limit = spec?.backoffLimit ?? 0;
  if (spec?.template.spec?.restartPolicy === 'OnFailure')
    return excusesOf(job, view).crashes >= Math.max(1, limit) ? HOLDS : broken('has failed with retries left');
  const failedIndexes = expandIndexList(status?.failedIndexes).length;
  const due = Object.entries({
    PodFailurePolicy: actions.includes('FailJob'),
    BackoffLimitExceeded: counted > limit,
    MaxFailedIndexesExceeded: failedIndexes > (spec?.maxFailedIndexes ?? Infinity),
    FailedIndexes: failedIndexes > 0 && failedIndexes + (status?.succeeded ?? 0) >= (spec?.completions ?? 0),
  }).flatMap(([name, isDue]) => (isDue ? name : []));
  // With a limit for each index, a failed Pod is counted only when its successor exists.
  const isCounted = reason === undefined && (view.isQuiet || spec?.backoffLimitPerIndex === undefined);
  return compareFields([
    ['the reason of its failure', reason, ...(due.length === 0 ? [undefined] : due)],
    ...(isCounted ? statusCounts(job, { failed: counted }) : []),
  ]);
}

function checkFailedIndexes(job: Job, pods: Pod[]): CheckAnswer | undefined {
  const limit = job.spec?.backoffLimitPerIndex;
  if (limit === undefined) return undefined;
  const failed: number[] = [];
  for (const [index, own] of Map.groupBy(pods, completionIndexOfPod)) {
    const actions = own.filter(hasFailed).map((pod) => actionFor(job, pod));
    const ignored = actions.filter((action) => action === 'Ignore').length;
    if (own.length - ignored > limit + 1) return broken(`has tried the index ${index} ${own.length - ignored} times`);
    if (actions.includes('FailIndex') || actions.length - ignored > limit) failed.push(index);
  }
  const { reason } = job.status?.conditions?.[0] ?? {};
  const hasEndedEarly = isJobDecided(job) && reason !== 'FailedIndexes' && reason !== 'CompletionsReached';
  if (hasEndedEarly) return HOLDS;
  return compareFields([
    ['status.failedIndexes', expandIndexList(job.status?.failedIndexes), failed.sort((a, b) => a - b)],
  ]);
}

/** Only for a Job of one Pod, where each Pod replaces the one before. */
function checkBackoffDelay({ spec }: Job, pods: Pod[]): CheckAnswer | undefined {
  if (spec?.completions !== 1 || spec.podFailurePolicy !== undefined || pods.length < 2) return undefined;
  const times = pods.map(({ metadata }) => timestampMs(metadata.creationTimestamp)).sort((a, b) => a - b);
  for (let retry = 1; retry < times.length; retry += 1) {
    const waitedMs = times[retry]! - times[retry - 1]!;
    const delayMs = 1000 * RETRY_SECONDS.slice(0, retry).at(-1)!;
    if (waitedMs < delayMs) return broken(`begins retry ${retry} after ${waitedMs / 1000} s, not ${delayMs / 1000} s`);
  }
  return HOLDS;
}
