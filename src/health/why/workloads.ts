/** Explains workloads: which of their Pods is lagging, or why there are fewer Pods than desired. */
import { formatEvictedCount, groupEvictedPodsByCause } from '#src/api/evictions.ts';
import { findCondition, isConditionTrue, type ConditionLike, type KubeObject } from '#src/api/object.ts';
import type { CronJob, Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import { DEPLOYMENT_REVISION_ANNOTATION } from '#src/api/well-known.ts';
import type { ActorReport, ExplanationSources, ObjectDiagnosis, ObjectExplainer, Suspect } from './finding.ts';
import { ageMsOf, failure, RECENT_MS, SETTLE_MS, timeOrCreationMs, warning } from './problem.ts';
import { eventTimeMs, type ExplainedObject, type ExplainerObjectReader, unlessForbidden } from './read-objects.ts';
import { explainRefusedWrite } from './refused-writes.ts';
import { explainSkippedRuns } from './skipped-runs.ts';
import { foreignText, ownText, reportedText, words } from './wording.ts';

/** States in which a controller has nothing left to do. */
const AT_REST = new Set(['complete', 'settled', 'idle']);

/** How many Pods of a workload that has all its Pods are searched for a problem. */
const SUSPECTS_MAX = 5;

type Workload = KubeObject & { status?: { conditions?: ConditionLike[] } };

export const WORKLOAD_EXPLAINERS: Readonly<Record<string, ObjectExplainer>> = {
  Deployment: explainDeployment,
  ReplicaSet: explainSet,
  ReplicationController: explainSet,
  StatefulSet: explainSet,
  DaemonSet: explainSet,
  Job: explainJob,
  CronJob: explainCronJob,
};

async function explainDeployment(
  deployment: Deployment,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
): Promise<ObjectDiagnosis> {
  const { spec, status, metadata } = deployment;
  const place = `deployment/${metadata.name ?? ''} -n ${metadata.namespace ?? ''}`;
  const { replicas = 1 } = spec ?? {};
  const { updatedReplicas = 0, availableReplicas = 0, replicas: all = 0 } = status ?? {};
  const isSeen = (status?.observedGeneration ?? 0) >= (metadata.generation ?? 0);
  const isWhole = isSeen && updatedReplicas === replicas && availableReplicas >= replicas && all === replicas;
  if (spec?.paused && !isWhole)
    return {
      state: 'paused',
      waitsFor: 'the rollout to be resumed',
      remedy: `\`kubectl rollout resume ${place}\``,
      problem: warning('Paused', words`its rollout is paused, so its Pods do not get its changes`),
    };
  if (isWhole) {
    const pods = (await unlessForbidden(podsOf(deployment, look))) ?? [];
    return withEvictions({ state: said?.state ?? 'complete', suspects: suspectsAmong(pods, look) }, pods);
  }
  const sets = await look.owned<ReplicaSet>('replicasets.apps', deployment);
  const revision = ({ metadata: { annotations } }: ReplicaSet) =>
    Number(annotations?.[DEPLOYMENT_REVISION_ANNOTATION] ?? 0);
  const newest = sets.toSorted((a, b) => revision(b) - revision(a))[0];
  const isNewReady = newest !== undefined && (newest.status?.availableReplicas ?? 0) >= (newest.spec?.replicas ?? 0);
  // Once the new Pods are available, old Pods that do not terminate may be holding up the rollout.
  const behind = isNewReady
    ? (sets.find((set) => set !== newest && (set.status?.replicas ?? 0) > 0) ?? newest)
    : newest;
  const count = `the Deployment has ${availableReplicas} of ${replicas} Pods available, ${updatedReplicas} up to date`;
  return {
    state: restless(said) ?? 'waiting',
    waitsFor: `ReplicaSet ${behind?.metadata.name ?? 'to be created'} (${count})`,
    next: behind === undefined ? undefined : look.named('replicasets.apps', behind),
  };
}

/** Explains a workload that maintains a number of Pods. */
async function explainSet(
  set: Workload,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
): Promise<ObjectDiagnosis> {
  const refusal = findCondition(set.status?.conditions, 'ReplicaFailure');
  if (refusal?.status === 'True') return refused(said, refusal.message);
  const all = await look.owned<Pod>('pods', set);
  // Finished Pods are ignored, since they are replaced and never become ready.
  const pods = all.filter((pod) => !isPodTerminal(pod));
  return withEvictions(await explainCount(set, pods, { look, said }), all);
}

async function explainCount(
  set: Workload,
  pods: Pod[],
  { look, said }: { look: ExplainerObjectReader; said: ActorReport | undefined },
): Promise<ObjectDiagnosis> {
  const wanted = wantedOf(set);
  const finding = findLaggingPod(pods, look);
  const { ready } = countOf(pods);
  if (finding !== undefined && (finding.isEnding ? pods.length > wanted : ready < wanted)) {
    const { name = '' } = finding.next.object.metadata ?? {};
    const doing = finding.isEnding ? 'to terminate' : 'to become ready';
    return {
      state: restless(said) ?? 'waiting',
      waitsFor: `Pod ${name} ${doing} (${ready} of ${wanted} are ready)`,
      next: finding.next,
    };
  }
  if (pods.length >= wanted) return { state: said?.state ?? 'settled', suspects: suspectsAmong(pods, look) };
  const refusal = await lastRefusalOf(set, look);
  if (refusal !== undefined) return refused(said, refusal);
  return { state: restless(said) ?? 'scaling', waitsFor: `${wanted - pods.length} more Pods to be created` };
}

/** Returns why the creation of a Pod was refused, unless one has been created since. Only an Event says so. */
async function lastRefusalOf(workload: KubeObject, look: ExplainerObjectReader): Promise<string | undefined> {
  const events = await look.events(workload);
  const refusal = events.find(({ reason }) => reason === 'FailedCreate');
  const success = events.find(({ reason }) => reason === 'SuccessfulCreate');
  return refusal && success && eventTimeMs(success) > eventTimeMs(refusal) ? undefined : refusal?.message;
}

/** Picks the Pods that may have a problem although they are ready: those that have restarted, or have a volume. */
function suspectsAmong(pods: readonly Pod[], look: ExplainerObjectReader): Suspect[] {
  const living = pods.filter((pod) => !isPodTerminal(pod));
  const restarted = living.filter(({ status }) =>
    status?.containerStatuses?.some(({ restartCount }) => restartCount > 0),
  );
  const byClaims = new Map(living.map((pod) => [volumeClaimNamesOf(pod).join(), pod]));
  byClaims.delete('');
  return [...restarted.slice(0, SUSPECTS_MAX), ...[...byClaims.values()].slice(0, SUSPECTS_MAX)].map((pod) => ({
    named: look.named('pods', pod),
    waitsFor: `Pod ${pod.metadata.name} to work`,
  }));
}

/**
 * Adds the most frequent cause of evictions to a workload's `kontiki why` explanation. If the explanation continues
 * with a Pod, that Pod's remedy takes precedence.
 */
function withEvictions(finding: ObjectDiagnosis, pods: readonly Pod[]): ObjectDiagnosis {
  const [first] = groupEvictedPodsByCause(pods);
  if (first === undefined) return finding;
  const state = `${finding.state}; ${formatEvictedCount(first.pods.length)}: ${first.cause}`;
  const problem =
    finding.problem ??
    warning('Evicted', words`${ownText(formatEvictedCount(first.pods.length))}${foreignText(`: ${first.cause}`)}`);
  return { ...finding, state, remedy: finding.remedy ?? first.remedy, problem };
}

async function podsOf(deployment: Deployment, look: ExplainerObjectReader): Promise<Pod[]> {
  const sets = await look.owned('replicasets.apps', deployment);
  return (await Promise.all(sets.map((set) => look.owned<Pod>('pods', set)))).flat();
}

function refused(said: ActorReport | undefined, why = 'no reason was given'): ObjectDiagnosis {
  const { cause, remedy } = explainRefusedWrite(why, 'Pods');
  return {
    state: restless(said) ?? 'failing',
    waitsFor: `Pods, whose creation was rejected: ${why}`,
    remedy,
    problem: failure('NoPods', cause),
  };
}

async function explainJob(
  job: Job,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
  { nowMs }: ExplanationSources,
): Promise<ObjectDiagnosis> {
  const { conditions } = job.status ?? {};
  const place = `job/${job.metadata.name ?? ''} -n ${job.metadata.namespace ?? ''}`;
  if (isConditionTrue(conditions, 'Complete')) return { state: 'complete' };
  if (isConditionTrue(conditions, 'Failed')) return await explainFailedJob(job, place, look);
  if (job.spec?.suspend)
    return {
      state: 'suspended',
      waitsFor: '`spec.suspend` to be false',
      remedy: `\`kubectl patch ${place} -p '{"spec":{"suspend":false}}'\``,
    };
  const pods = await look.owned<Pod>('pods', job);
  const refusal = pods.length === 0 && ageMsOf(job, nowMs) > SETTLE_MS ? await lastRefusalOf(job, look) : undefined;
  if (refusal !== undefined) return refused(said, refusal);
  // A failed attempt does not count while another one is running well.
  const behind = findLaggingPod(pods.some(isReady) ? pods.filter((pod) => !isPodTerminal(pod)) : pods, look);
  const counts = `${job.status?.succeeded ?? 0} of ${job.spec?.completions ?? job.spec?.parallelism ?? 1} done`;
  const waitsFor = `${behind === undefined ? (said?.waitsFor ?? 'its Pods') : 'its Pods'} (${counts})`;
  return { state: restless(said) ?? 'running', waitsFor, next: behind?.next };
}

async function explainFailedJob(job: Job, place: string, look: ExplainerObjectReader): Promise<ObjectDiagnosis> {
  const { reason, message = reason ?? '', lastTransitionTime } = findCondition(job.status?.conditions, 'Failed') ?? {};
  const pods = (await unlessForbidden(look.owned<Pod>('pods', job))) ?? [];
  const isLate = reason === 'DeadlineExceeded';
  const last = isLate ? undefined : newestOf(pods.filter(({ status }) => status?.phase === 'Failed'));
  const sinceMs = timeOrCreationMs(lastTransitionTime, job);
  const problem = failure(
    'Failed',
    words`Job ${job.metadata.name} failed: ${reportedText(message, words`${reason}`)}`,
    { sinceMs },
  );
  const finding = withEvictions({ state: `failed: ${message}`, problem, next: last && look.named('pods', last) }, pods);
  const logs =
    pods.length > 0
      ? `\`kubectl logs ${place}\` shows its logs`
      : `its Pods are gone: \`kontiki logs -n ${job.metadata.namespace}\` has their logs, and \`restartPolicy: Never\` keeps them`;
  return { ...finding, remedy: finding.remedy ?? (isLate ? 'make it faster, or raise `activeDeadlineSeconds`' : logs) };
}

const newestOf = <T extends KubeObject>(objects: readonly T[]): T | undefined =>
  objects.toSorted((a, b) => timeOrCreationMs(undefined, a) - timeOrCreationMs(undefined, b)).at(-1);

async function explainCronJob(
  cronJob: CronJob,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
  { nowMs }: ExplanationSources,
): Promise<ObjectDiagnosis> {
  if (cronJob.spec?.suspend) {
    const problem = warning('Suspended', words`it is suspended, so it starts no Jobs`);
    return {
      state: 'suspended',
      waitsFor: '`spec.suspend` to be false',
      remedy: 'set `spec.suspend` to false',
      problem,
    };
  }
  const jobs = await look.owned<Job>('jobs', cronJob);
  const hasFailed = ({ status }: Job): boolean => isConditionTrue(status?.conditions, 'Failed');
  const hasEnded = (job: Job): boolean => hasFailed(job) || isConditionTrue(job.status?.conditions, 'Complete');
  const running = jobs.find((job) => !hasEnded(job));
  const last = newestOf(jobs.filter(hasEnded));
  // The history may keep a failed Job longer than the successful ones after it.
  const succeededMs = Date.parse(cronJob.status?.lastSuccessfulTime ?? '');
  const failed = last && hasFailed(last) && !(succeededMs > timeOrCreationMs(undefined, last)) ? last : undefined;
  const run = {
    suspects: failed && [{ named: look.named('jobs', failed), state: 'its last run failed', waitsFor: 'a correction' }],
    evidence: succeededMs > 0 ? [{ atMs: succeededMs, text: 'a run succeeded' }] : [],
  };
  if (running !== undefined)
    return {
      state: 'running',
      waitsFor: `Job ${running.metadata.name ?? ''}`,
      next: look.named('jobs', running),
      ...run,
      ...explainSkippedRuns(cronJob, { running, jobs }, nowMs),
    };
  const [event] = await look.events(cronJob);
  const isRefused = event?.reason === 'FailedCreate' && nowMs - eventTimeMs(event) < RECENT_MS;
  const { cause, remedy } = explainRefusedWrite(event?.message ?? '', 'Jobs');
  const refusal = isRefused && { remedy, problem: failure('NoJobs', cause, { sinceMs: eventTimeMs(event) }) };
  return { state: said?.state ?? 'waiting', waitsFor: said?.waitsFor ?? 'its next scheduled run', ...run, ...refusal };
}

/**
 * Returns an actor's state if the actor still has work to do. The object that was read may be newer than the actor's
 * report.
 */
function restless(said: ActorReport | undefined): string | undefined {
  return said === undefined || AT_REST.has(said.state) ? undefined : said.state;
}

function wantedOf({ spec, status }: KubeObject & { spec?: { replicas?: number }; status?: object }): number {
  return (status as { desiredNumberScheduled?: number } | undefined)?.desiredNumberScheduled ?? spec?.replicas ?? 1;
}

const isReady = ({ metadata, status }: Pod): boolean =>
  metadata.deletionTimestamp === undefined && isConditionTrue(status?.conditions, 'Ready');

function countOf(pods: readonly Pod[]): { ready: number } {
  return { ready: pods.filter(isReady).length };
}

/** Picks the most informative Pod to explain: a failing Pod before a merely slow Pod, and the oldest first. */
export function findLaggingPod(
  pods: readonly Pod[],
  look: ExplainerObjectReader,
): { next: ExplainedObject; isEnding: boolean } | undefined {
  const troubles = pods.filter((pod) => !isReady(pod) && pod.status?.phase !== 'Succeeded');
  const rank = ({ metadata, status }: Pod): number => {
    if (metadata.deletionTimestamp !== undefined) return 3;
    const isFailing = (status?.containerStatuses ?? []).some(({ state }) => state?.waiting?.message !== undefined);
    return status?.phase === 'Failed' || isFailing ? 0 : 1;
  };
  const age = ({ metadata }: Pod): string => metadata.creationTimestamp ?? '';
  const worst = troubles.toSorted((a, b) => rank(a) - rank(b) || (age(a) < age(b) ? -1 : 1))[0];
  return worst && { next: look.named('pods', worst), isEnding: worst.metadata.deletionTimestamp !== undefined };
}
