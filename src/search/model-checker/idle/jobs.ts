/**
 * Checks of a Job's status, Pods and deadlines once its controller has caught up. Those that need each failed Pod are
 * in job-failures.ts.
 */
import { findCondition, isConditionTrue } from '#src/api/object.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { broken, type CheckAnswer, HOLDS } from '#src/sim/check.ts';
import { countDisturbedPods, hasUserWritten } from '../excuses.ts';
import {
  guarantee,
  type Guarantee,
  hasEnded,
  isLive,
  isManagedElsewhere,
  isServingPod,
  podsOf,
  type StoryView,
} from '../guarantees.ts';
import {
  compareFields,
  type FieldComparison,
  idleGuarantee,
  isNeverEdited,
  isTerminatingPod,
  statusCounts,
  TIMER_SLACK_MS,
  timestampMs,
} from './guarantee.ts';

export const idleJobGuarantee = (name: string, check: (job: Job, view: StoryView) => CheckAnswer | undefined) =>
  idleGuarantee<Job>(name, 'Job', (job, view) => (isManagedElsewhere(job) ? undefined : check(job, view)));

export const IDLE_JOB_GUARANTEES: readonly Guarantee[] = [
  idleJobGuarantee('counts', checkCounts),
  idleJobGuarantee('conditions', checkConditions),
  idleJobGuarantee('parallelism', checkActivePods),
  idleJobGuarantee('suspend', checkSuspension),
  idleJobGuarantee('indexes', checkIndexes),
  idleJobGuarantee('successPolicy', checkSuccessPolicy),
  idleJobGuarantee('activeDeadlineSeconds', checkDeadline),
  idleJobGuarantee('podReplacementPolicy', checkReplacement),
  // A Job that is deleted too early is in no idle state.
  guarantee('ttlSecondsAfterFinished', 'Job', checkTimeToLive),
];

const INDEX_KEY = 'batch.kubernetes.io/job-completion-index';

export const completionIndexOfPod = ({ metadata }: Pod): number => Number(metadata.annotations?.[INDEX_KEY]);
const says = ({ status }: Job, type: string): boolean => isConditionTrue(status?.conditions, type);
export const isJobDecided = (job: Job): boolean =>
  ['Complete', 'Failed', 'SuccessCriteriaMet', 'FailureTarget'].some((type) => says(job, type));

/** Reads a list such as `1,3-5`. */
export const expandIndexList = (text = ''): number[] =>
  (text.match(/[\d-]+/g) ?? []).flatMap((range) => {
    const [from = 0, to = from] = range.split('-').map(Number);
    return Array.from({ length: to - from + 1 }, (_, at) => from + at);
  });

function checkCounts(job: Job, view: StoryView): CheckAnswer {
  const pods = podsOf(job, view);
  const { succeeded = [], failed = [] } = job.status?.uncountedTerminatedPods ?? {};
  return compareFields([
    ...statusCounts(job, {
      active: pods.filter(isLive).length,
      ready: pods.filter(isServingPod).length,
      terminating: pods.filter(isTerminatingPod).length,
    }),
    ['the number of uncountedTerminatedPods', succeeded.length + failed.length, 0],
  ]);
}

function checkConditions(job: Job, view: StoryView): CheckAnswer {
  const { spec, status: { conditions = [], startTime, completionTime } = {} } = job;
  const haveEnded = podsOf(job, view).every(hasEnded);
  const reasonOf = (type: string): string | undefined => findCondition(conditions, type)?.reason;
  if (says(job, 'FailureTarget') && says(job, 'SuccessCriteriaMet')) return broken('has both failed and succeeded');
  if (startTime === undefined && spec?.suspend !== true) return broken('has no startTime');
  const successes = ['CompletionsReached', ...(spec?.successPolicy === undefined ? [] : ['SuccessPolicy'])];
  return compareFields([
    ['the number of conditions', conditions.length, new Set(conditions.map(({ type }) => type)).size],
    ['the reason of Failed', reasonOf('Failed'), haveEnded ? reasonOf('FailureTarget') : undefined],
    ['the reason of Complete', reasonOf('Complete'), haveEnded ? reasonOf('SuccessCriteriaMet') : undefined],
    ['the reason of its success', reasonOf('SuccessCriteriaMet'), undefined, ...successes],
    ['the presence of completionTime', completionTime !== undefined, says(job, 'Complete')],
  ]);
}

/** A Job runs as many Pods as it may, and none once its outcome is known. */
function checkActivePods(job: Job, view: StoryView): CheckAnswer | undefined {
  const { spec: { parallelism = 1, completions, suspend } = {}, status: { succeeded = 0, failedIndexes } = {} } = job;
  const pods = podsOf(job, view);
  const field = 'the number of its active Pods';
  const { length } = pods.filter(isLive);
  if (isJobDecided(job) || suspend === true) return compareFields([[field, length, 0]]);
  const mayBackOff = !view.isQuiet && (countDisturbedPods(job, view) > 0 || view.asked(job).length > 1);
  if (mayBackOff || pods.some(isTerminatingPod) || (completions === undefined && succeeded > 0)) return undefined;
  const left = (completions ?? Infinity) - succeeded - expandIndexList(failedIndexes).length;
  return compareFields([[field, length, Math.min(parallelism, left)]]);
}

function checkSuspension(job: Job, view: StoryView): CheckAnswer | undefined {
  const asked = view.asked(job).map((one) => one?.spec?.suspend === true);
  if (!asked.includes(true)) return undefined;
  const hasRun = podsOf(job, view).length > 0 || job.status?.startTime !== undefined;
  if (!asked.includes(false) && hasRun && job.spec?.completions !== 0)
    return broken('has started, although it has always been suspended');
  if (countDisturbedPods(job, view) === 0 && !isJobDecided(job) && (job.status?.failed ?? 0) > 0)
    return broken('counts a Pod that it has deleted itself as failed');
  return isJobDecided(job) ? HOLDS : compareFields([['Suspended', says(job, 'Suspended'), job.spec?.suspend === true]]);
}

function checkIndexes(job: Job, view: StoryView): CheckAnswer | undefined {
  const { metadata, spec, status } = job;
  if (spec?.completionMode !== 'Indexed' || hasUserWritten(job, 'Pod', view)) return undefined;
  const pods = podsOf(job, view);
  const completed = expandIndexList(status?.completedIndexes);
  const taken = [
    ...completed,
    ...expandIndexList(status?.failedIndexes),
    ...pods.filter(isLive).map(completionIndexOfPod),
  ];
  // A Job that has ended keeps its status, whatever its size becomes.
  const sizes = (isJobDecided(job) ? view.asked(job) : [job]).map((one) => one?.spec?.completions ?? 0);
  const wrong = taken.find((index, at) => !(index < Math.max(...sizes)) || taken.indexOf(index) < at);
  if (wrong !== undefined) return broken(`has the index ${wrong} twice, or beyond its completions`);
  const real = view.facts.completions[metadata.uid ?? ''] ?? [];
  const early = completed.find((index) => !real.includes(String(index)));
  if (early !== undefined) return broken(`lists the index ${early} as completed, and no Pod of it has succeeded`);
  return compareFields([
    ...statusCounts(job, { succeeded: completed.length }),
    ...pods.flatMap((pod): FieldComparison[] => {
      const { name, labels } = pod.metadata;
      const index = completionIndexOfPod(pod);
      const isTold = pod.spec?.containers.every(({ env }) => env?.some((one) => one.name === 'JOB_COMPLETION_INDEX'));
      return [
        [`the host name of ${name}`, pod.spec?.hostname, `${metadata.name}-${index}`],
        [`the index label of ${name}`, labels?.[INDEX_KEY], String(index)],
        [`the presence of JOB_COMPLETION_INDEX in ${name}`, isTold, true],
      ];
    }),
  ]);
}

function checkSuccessPolicy(job: Job): CheckAnswer | undefined {
  const { spec, status } = job;
  if (spec?.successPolicy === undefined || says(job, 'FailureTarget')) return undefined;
  const completed = expandIndexList(status?.completedIndexes);
  const isMet = spec.successPolicy.rules.some(({ succeededIndexes, succeededCount }) => {
    const named = succeededIndexes === undefined ? completed : expandIndexList(succeededIndexes);
    return named.filter((index) => completed.includes(index)).length >= (succeededCount ?? named.length);
  });
  const hasAll = completed.length >= (spec.completions ?? 0);
  return compareFields([['SuccessCriteriaMet', says(job, 'SuccessCriteriaMet'), isMet || hasAll]]);
}

function checkDeadline(job: Job, view: StoryView): CheckAnswer | undefined {
  const { spec, status } = job;
  const failure = status?.conditions?.find(({ reason }) => reason === 'DeadlineExceeded');
  if (spec?.activeDeadlineSeconds === undefined && failure === undefined) return undefined;
  if (!isNeverEdited(job, view, (one) => one.spec?.activeDeadlineSeconds)) return undefined;
  const dueMs = timestampMs(status?.startTime) + 1000 * Number(spec?.activeDeadlineSeconds ?? Infinity);
  if (failure !== undefined)
    return timestampMs(failure.lastTransitionTime) < dueMs ? broken('has failed before its deadline') : HOLDS;
  const isOverdue = view.isQuiet || view.facts.nowMs > dueMs + TIMER_SLACK_MS;
  return isOverdue && !isJobDecided(job) && spec?.suspend !== true ? broken('runs on past its deadline') : HOLDS;
}

/** A Pod stays terminating in an idle state if its node is lost. */
function checkReplacement(job: Job, view: StoryView): CheckAnswer | undefined {
  const { parallelism = 1, completions = 1, podReplacementPolicy } = job.spec ?? {};
  const pods = podsOf(job, view);
  const terminating = pods.filter(isTerminatingPod).length;
  if (terminating === 0 || isJobDecided(job) || view.asked(job).length > 1 || !view.isQuiet) return undefined;
  if (job.spec?.completions === undefined || job.spec.backoffLimitPerIndex !== undefined) return undefined;
  const wanted = Math.min(parallelism, completions - (job.status?.succeeded ?? 0));
  const awaited = podReplacementPolicy === 'Failed' ? terminating : 0;
  return compareFields([['the number of its active Pods', pods.filter(isLive).length, Math.max(0, wanted - awaited)]]);
}

function checkTimeToLive(job: Job, view: StoryView): CheckAnswer | undefined {
  const { metadata, spec, status } = job;
  const seconds = spec?.ttlSecondsAfterFinished;
  if (seconds === undefined || view.isIdle === undefined || metadata.ownerReferences !== undefined) return undefined;
  if (!isNeverEdited(job, view, (one) => one.spec?.ttlSecondsAfterFinished)) return undefined;
  const end = status?.conditions?.find(({ type }) => type === 'Complete' || type === 'Failed');
  if (metadata.deletionTimestamp === undefined)
    return view.isQuiet && end !== undefined ? broken('has finished, and is never deleted') : undefined;
  return timestampMs(metadata.deletionTimestamp) >= timestampMs(end?.lastTransitionTime) + 1000 * seconds
    ? HOLDS
    : broken(`is deleted before it has been finished for ${seconds} s`);
}
