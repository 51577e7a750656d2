/**
 * Plans a Job: Pods to make, to end or to release, and its status. Pure.
 * After kubernetes/pkg/controller/job (syncJob, manageJob) and ttlafterfinished, 1.36.
 * Read next: accounting.ts (the count of ended Pods).
 */
import { controllerOf, deepEqual, findCondition, formatTime, isConditionTrue } from '#src/api/object.ts';
import type { Job, JobCondition, JobStatus } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isActive, isReady } from '#src/api/pod-state.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { untilDueMs, untilExpiredMs } from '#src/base/stored-time.ts';
import type { Note, WatchedNow, Plan } from '../plan.ts';
import { BURST_PODS } from '../replicaset/plan.ts';
import { rankForDeletion } from '../replicaset/ranking.ts';
import { type Account, accountOf, type Ending, failuresOfIndex } from './accounting.ts';
import type { IndexState, JobState } from './life.ts';
import { completionIndexOf, finishedAtMs, isFailed, isIndexed, isTerminating, isTracked, waitsForEnd } from './pods.ts';
import { judgeFailure, judgeSuccess } from './policies.ts';

/** The back-off after the first failure in a row; each further failure doubles it. */
export const POD_BACKOFF_MS = 10_000;
export const POD_BACKOFF_MS_MAX = 600_000;
const MANAGER = 'kubernetes.io/job-controller';
const TOO_MANY: Note = {
  type: 'Warning',
  reason: 'TooManySucceededPods',
  message: 'Too many succeeded pods running after completion count reached',
};

export interface JobFacts {
  readonly job: Job;
  /** Owned by it, or without an owner in its namespace. */
  readonly pods: readonly Pod[];
}

/** The place of a new Pod of an indexed Job. */
export interface Place {
  readonly index: number;
  /** The Pod that failed there last, if that is passed to its successor. */
  readonly after: Pod | undefined;
}

export type JobIntent =
  | { readonly kind: 'createPods'; readonly count: number; readonly places: readonly Place[] | undefined }
  /** `counted`: their end still has to be counted. */
  | { readonly kind: 'deletePods'; readonly pods: readonly Pod[]; readonly counted: boolean }
  | { readonly kind: 'releasePods'; readonly pods: readonly Pod[] }
  | { readonly kind: 'claimPods'; readonly adopt: readonly Pod[]; readonly disown: readonly Pod[] }
  | { readonly kind: 'deleteJob' };

export interface JobPlan extends Plan<JobIntent, JobState> {
  readonly active: number;
}

export function planJob({ job, pods }: JobFacts, now: WatchedNow): JobPlan {
  const { nowMs } = now;
  const { spec, status } = job;
  const idle = { state: 'idle' as const, active: 0, intents: [] };
  if (spec === undefined) return idle;
  const finished = status?.conditions?.find(
    (one) => (one.type === 'Complete' || one.type === 'Failed') && one.status === 'True',
  );
  if ((spec.managedBy ?? MANAGER) !== MANAGER)
    // Another controller manages its Pods, but the time to live after its end applies to every Job.
    return finished === undefined ? idle : planFinished(job, [], { finished, now });
  if (finished !== undefined) {
    const own = pods.filter((pod) => controllerOf(pod)?.uid === job.metadata.uid);
    return planFinished(job, own, { finished, now });
  }
  const { owned, adopt, disown } = claimsOf(job, pods);
  const active = owned.filter(isActive);
  const ending = endingOf(status);
  const isEnding = ending !== undefined || job.metadata.deletionTimestamp !== undefined;
  if (adopt.length + disown.length > 0) {
    const intents = [{ kind: 'claimPods' as const, adopt, disown }];
    return { state: isEnding ? 'ending' : 'claiming', active: active.length, intents };
  }
  const account = accountOf(job, owned, ending);
  const work: Work = { job, pods: owned, active, account, nowMs };
  const { next, notes } = statusOf(work, ending);
  const common = { active: active.length, parts: indexStatesOf(work) };
  // The counts, and the reason for an end, are stored before any step that follows from them.
  if (!deepEqual(essence(status), essence(next))) {
    return { ...common, state: isEnding ? 'ending' : 'counting', intents: [], status: next, notes };
  }
  const release: JobIntent[] =
    account.releasable.length > 0 ? [{ kind: 'releasePods', pods: account.releasable.slice(0, BURST_PODS) }] : [];
  const changed = deepEqual(status, next) ? undefined : next;
  const rest = { ...common, status: changed, notes };
  if (ending !== undefined) {
    const end: JobIntent[] = active.length > 0 ? [{ kind: 'deletePods', pods: active, counted: true }] : [];
    return { ...rest, state: 'ending', intents: [...release, ...end] };
  }
  if (isEnding) return { ...rest, state: 'ending', intents: release };
  const { intents, waitMs } = scale(work);
  const deadlineMs = deadlineOf(job) - nowMs;
  const wakeAfterMs = Math.min(deadlineMs, waitMs ?? Number.POSITIVE_INFINITY);
  const state =
    intents.length > 0 ? 'scaling' : spec.suspend === true ? 'suspended' : waitMs === undefined ? 'running' : 'waiting';
  return {
    ...rest,
    state,
    intents: [...release, ...intents],
    ...(Number.isFinite(wakeAfterMs) ? { wakeAfterMs: Math.max(0, wakeAfterMs) } : {}),
  };
}

interface Work {
  job: Job;
  pods: readonly Pod[];
  active: readonly Pod[];
  account: Account;
  nowMs: number;
}

/** The state of each index that has a Pod, if the Job is indexed. */
function indexStatesOf({ job, pods, account }: Work): ReadonlyMap<number, IndexState> | undefined {
  if (!isIndexed(job)) return undefined;
  const states = new Map<number, IndexState>();
  for (const pod of pods) {
    const index = completionIndexOf(job, pod);
    if (index === undefined) continue;
    if (account.completed.has(index)) states.set(index, 'succeeded');
    else if (account.failedIndexes.has(index)) states.set(index, 'failed');
    else if (isActive(pod)) states.set(index, 'running');
    else if (!states.has(index)) states.set(index, 'retrying');
  }
  return states;
}

function claimsOf(job: Job, pods: readonly Pod[]): { owned: Pod[]; adopt: Pod[]; disown: Pod[] } {
  const matcher = labelSelectorMatcher(job.spec?.selector);
  const claims = { owned: [] as Pod[], adopt: [] as Pod[], disown: [] as Pod[] };
  const isDeleting = job.metadata.deletionTimestamp !== undefined;
  for (const pod of pods) {
    const controller = controllerOf(pod);
    const isSelected = matcher.matches(pod.metadata.labels);
    if (controller?.uid === job.metadata.uid) (isSelected || isDeleting ? claims.owned : claims.disown).push(pod);
    else if (controller === undefined && isSelected && isActive(pod) && !isDeleting) claims.adopt.push(pod);
  }
  return claims;
}

/** Finished: nothing is counted any more, and after its time it goes. */
function planFinished(
  job: Job,
  owned: readonly Pod[],
  { finished, now }: { finished: JobCondition; now: WatchedNow },
): JobPlan {
  const tracked = owned.filter(isTracked).slice(0, BURST_PODS);
  const plan = { state: 'idle' as const, active: 0 };
  if (tracked.length > 0) return { ...plan, state: 'ending', intents: [{ kind: 'releasePods', pods: tracked }] };
  const ttlSeconds = job.spec?.ttlSecondsAfterFinished;
  if (ttlSeconds === undefined || job.metadata.deletionTimestamp !== undefined) return { ...plan, intents: [] };
  const leftMs = untilExpiredMs(Date.parse(finished.lastTransitionTime ?? ''), ttlSeconds * 1000, now);
  // The condition does not say when the Job ended.
  if (Number.isNaN(leftMs)) return { ...plan, intents: [] };
  if (leftMs > 0) return { ...plan, state: 'expiring', intents: [], wakeAfterMs: leftMs };
  return { ...plan, state: 'expiring', intents: [{ kind: 'deleteJob' }] };
}

function endingOf(status: JobStatus | undefined): Ending {
  if (isConditionTrue(status?.conditions, 'SuccessCriteriaMet')) return 'success';
  return isConditionTrue(status?.conditions, 'FailureTarget') ? 'failure' : undefined;
}

/** The part of the status that must be stored before the Job proceeds. The rest (active, ready …) only describes. */
function essence(status: JobStatus | undefined): unknown {
  const { conditions = [], succeeded = 0, failed = 0, completedIndexes = '', failedIndexes = '' } = status ?? {};
  const { succeeded: a = [], failed: b = [] } = status?.uncountedTerminatedPods ?? {};
  return [conditions, succeeded, failed, completedIndexes, failedIndexes, a, b];
}

function statusOf(work: Work, ending: Ending): { next: JobStatus; notes: Note[] } {
  const { job, pods, active, account, nowMs } = work;
  const now = formatTime(nowMs);
  const conditions = [...(job.status?.conditions ?? [])];
  const notes: Note[] = [];
  const say = (type: string, reason: string, message: string, status = 'True'): void => {
    const at = conditions.findIndex((one) => one.type === type);
    const condition = { type, status, lastProbeTime: now, lastTransitionTime: now, reason, message };
    if (at < 0) conditions.push(condition);
    else conditions[at] = condition;
  };
  let { startTime, completionTime } = job.status ?? {};
  const terminating = pods.filter(isTerminating).length;
  const isSuspended = job.spec?.suspend === true;
  if (ending !== undefined) {
    const why = findCondition(conditions, ending === 'success' ? 'SuccessCriteriaMet' : 'FailureTarget');
    const { reason = '', message = '' } = why ?? {};
    if (account.isSettled && active.length + terminating === 0) {
      say(ending === 'success' ? 'Complete' : 'Failed', reason, message);
      if (ending === 'success') {
        completionTime = now;
        if (account.succeeded > (job.spec?.completions ?? Number.POSITIVE_INFINITY)) notes.push(TOO_MANY);
        notes.push({ type: 'Normal', reason: 'Completed', message: 'Job completed' });
      } else notes.push({ type: 'Warning', reason, message });
    }
  } else {
    const end = endOf(work);
    if (end !== undefined) say(end.type, end.reason, end.message);
    else if (isSuspended !== isConditionTrue(conditions, 'Suspended') && job.metadata.deletionTimestamp === undefined) {
      const [reason, message] = isSuspended ? ['JobSuspended', 'Job suspended'] : ['JobResumed', 'Job resumed'];
      say('Suspended', reason, message, isSuspended ? 'True' : 'False');
      notes.push({ type: 'Normal', reason: isSuspended ? 'Suspended' : 'Resumed', message });
      // The start time counts from when the Job runs again; until then its template may change where its Pods run.
      startTime = isSuspended ? undefined : now;
    }
  }
  if (!isSuspended) startTime ??= now;
  const next: JobStatus = {
    ...(conditions.length > 0 ? { conditions } : {}),
    ...(startTime === undefined ? {} : { startTime }),
    ...(completionTime === undefined ? {} : { completionTime }),
    ...(active.length > 0 ? { active: active.length } : {}),
    ...account.counters,
    terminating,
    ready: active.filter(isReady).length,
  };
  return { next, notes };
}

/** The condition that ends the Job, if any. The checks are in Kubernetes' order, since several may hold at once. */
function endOf({
  job,
  pods,
  active,
  account,
  nowMs,
}: Work): { type: string; reason: string; message: string } | undefined {
  const { spec } = job;
  const fails = (reason: string, message: string) => ({ type: 'FailureTarget', reason, message });
  const succeeds = (reason: string, message: string) => ({ type: 'SuccessCriteriaMet', reason, message });
  const failed = pods.filter((pod) => isFailed(job, pod));
  const verdict = failed.map((pod) => judgeFailure(job, pod).failsJob).find((message) => message !== undefined);
  if (verdict !== undefined) return fails('PodFailurePolicy', verdict);
  const limit = spec?.backoffLimit ?? 6;
  if (account.failed > limit || (isRestarting(job) && restartsOf(pods) >= Math.max(1, limit)))
    return fails('BackoffLimitExceeded', 'Job has reached the specified backoff limit');
  if (nowMs >= deadlineOf(job)) return fails('DeadlineExceeded', 'Job was active longer than specified deadline');
  const { completions } = spec ?? {};
  const lost = account.failedIndexes.count;
  if (lost > (spec?.maxFailedIndexes ?? Number.POSITIVE_INFINITY))
    return fails('MaxFailedIndexesExceeded', 'Job has exceeded the specified maximal number of failed indexes');
  if (lost > 0 && lost + account.completed.count >= (completions ?? 0))
    return fails('FailedIndexes', 'Job has failed indexes');
  const enough = isIndexed(job) ? judgeSuccess(job, account.completed) : undefined;
  if (enough !== undefined) return succeeds('SuccessPolicy', enough);
  const isComplete = completions === undefined ? account.succeeded > 0 : account.succeeded >= completions;
  if (!isComplete || active.length > 0) return undefined;
  return succeeds('CompletionsReached', 'Reached expected number of succeeded pods');
}

function isRestarting({ spec }: Job): boolean {
  return spec?.template.spec?.restartPolicy === 'OnFailure';
}

function restartsOf(pods: readonly Pod[]): number {
  return pods
    .filter(({ status }) => status?.phase === 'Running' || status?.phase === 'Pending')
    .flatMap(({ status }) => [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])])
    .reduce((sum, { restartCount }) => sum + restartCount, 0);
}

function deadlineOf({ spec, status }: Job): number {
  const startedMs = Date.parse(status?.startTime ?? '');
  if (spec?.activeDeadlineSeconds === undefined || spec.suspend === true || Number.isNaN(startedMs))
    return Number.POSITIVE_INFINITY;
  return startedMs + spec.activeDeadlineSeconds * 1000;
}

/** Scales the Pods to the wanted number: surplus Pods are deleted first, then new ones are made. */
function scale(work: Work): { intents: JobIntent[]; waitMs?: number } {
  const { job, pods, active, account, nowMs } = work;
  const { parallelism = 1, completions, suspend } = job.spec ?? {};
  const left = completions === undefined ? parallelism : completions - account.succeeded;
  const isEnding = completions === undefined && account.succeeded > 0;
  const wanted = suspend === true ? 0 : isEnding ? active.length : Math.max(0, Math.min(parallelism, left));
  const surplus = surplusOf(work, Math.max(0, active.length - wanted));
  if (surplus.length > 0) return { intents: [{ kind: 'deletePods', pods: surplus, counted: false }] };
  const waiting = waitsForEnd(job) ? pods.filter(isTerminating) : [];
  const missing = Math.min(wanted - active.length - waiting.length, BURST_PODS);
  if (missing <= 0) return { intents: [] };
  const isPerIndex = job.spec?.backoffLimitPerIndex !== undefined;
  const waitMs = isPerIndex ? 0 : backoffMs(job, pods, nowMs);
  if (waitMs > 0) return { intents: [], waitMs };
  if (!isIndexed(job)) return { intents: [{ kind: 'createPods', count: missing, places: undefined }] };
  const taken = new Set([...active, ...waiting].flatMap((pod) => completionIndexOf(job, pod) ?? []));
  const places = placesFor(work, { missing, taken });
  const due = places.filter(({ waitMs: ms }) => ms === 0);
  if (due.length === 0) {
    return places.length === 0
      ? { intents: [] }
      : { intents: [], waitMs: Math.min(...places.map((one) => one.waitMs)) };
  }
  return { intents: [{ kind: 'createPods', count: due.length, places: due }] };
}

function placesFor(
  { job, account, nowMs }: Work,
  { missing, taken }: { missing: number; taken: ReadonlySet<number> },
): (Place & { waitMs: number })[] {
  const end = job.spec?.completions ?? 0;
  const over = account.completed.union(account.failedIndexes);
  return over.firstMissing(missing, { end, taken }).map((index) => {
    const after = account.lastFailures.get(index);
    const waitMs = after === undefined ? 0 : remainingMs(failuresOfIndex(job, after), finishedAtMs(after), nowMs);
    return { index, after, waitMs };
  });
}

/** In an indexed Job, Pods without an index of their own are deleted first. */
function surplusOf({ job, active, nowMs }: Work, atLeast: number): Pod[] {
  const places = new Set<unknown>(isIndexed(job) ? active.map((pod) => completionIndexOf(job, pod)) : active);
  if (atLeast === 0 && places.size === active.length && !places.has(undefined)) return [];
  const ranked = rankForDeletion(active, nowMs);
  if (!isIndexed(job)) return ranked.slice(0, Math.min(atLeast, BURST_PODS));
  const seen = new Set<number>();
  const misplaced = new Set<Pod>();
  // The last in rank is kept.
  for (const pod of ranked.toReversed()) {
    const index = completionIndexOf(job, pod);
    if (index === undefined || seen.has(index)) misplaced.add(pod);
    else seen.add(index);
  }
  const others = ranked.filter((pod) => !misplaced.has(pod)).slice(0, Math.max(0, atLeast - misplaced.size));
  return [...misplaced, ...others].slice(0, BURST_PODS);
}

/** The time until the next Pod may be made. The back-off doubles with each failure since the last success. */
function backoffMs(job: Job, pods: readonly Pod[], nowMs: number): number {
  let succeededMs = 0;
  const failures: number[] = [];
  for (const pod of pods) {
    if (pod.status?.phase === 'Succeeded') succeededMs = Math.max(succeededMs, finishedAtMs(pod));
    // Pods that this controller deleted are no longer tracked.
    else if (isFailed(job, pod) && (isTracked(pod) || pod.metadata.deletionTimestamp === undefined))
      failures.push(finishedAtMs(pod));
  }
  const since = failures.filter((atMs) => atMs > succeededMs);
  return since.length === 0 ? 0 : remainingMs(since.length, Math.max(...since), nowMs);
}

function remainingMs(failures: number, lastMs: number, nowMs: number): number {
  if (failures === 0) return 0;
  const wholeMs = Math.min(POD_BACKOFF_MS * 2 ** (failures - 1), POD_BACKOFF_MS_MAX);
  return untilDueMs(lastMs, wholeMs, nowMs);
}
