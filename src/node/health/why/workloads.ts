/** Explains workloads: which of their Pods is lagging, or why there are fewer Pods than desired. */
import { isApiError } from '#src/api/api-error.ts';
import { formatEvictedCount, groupEvictedPodsByCause } from '#src/api/evictions.ts';
import { findCondition, isConditionTrue, type ConditionLike, type KubeObject } from '#src/api/object.ts';
import type { CronJob, Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service, ServicePort } from '#src/api/objects/service.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { DEPLOYMENT_REVISION_ANNOTATION } from '#src/api/well-known.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { ActorReport, ObjectDiagnosis, ObjectExplainer } from './finding.ts';
import type { ExplainedObject, ExplainerObjectReader } from './read-objects.ts';

/** States in which a controller has nothing left to do. */
const AT_REST = new Set(['complete', 'settled', 'idle']);

type Workload = KubeObject & { status?: { conditions?: ConditionLike[] } };

export const WORKLOAD_EXPLAINERS: Readonly<Record<string, ObjectExplainer>> = {
  Deployment: explainDeployment,
  ReplicaSet: explainSet,
  ReplicationController: explainSet,
  StatefulSet: explainSet,
  DaemonSet: explainSet,
  Job: explainJob,
  CronJob: explainCronJob,
  Service: explainService,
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
    return { state: 'paused', waitsFor: 'the rollout to be resumed', remedy: `\`kubectl rollout resume ${place}\`` };
  if (isWhole) return withEvictions({ state: said?.state ?? 'complete' }, await podsOf(deployment, look));
  const sets = await look.owned<ReplicaSet>('replicasets.apps', deployment);
  const revision = ({ metadata: { annotations } }: ReplicaSet) =>
    Number(annotations?.[DEPLOYMENT_REVISION_ANNOTATION] ?? 0);
  const newest = sets.toSorted((a, b) => revision(b) - revision(a))[0];
  const isNewReady = newest !== undefined && (newest.status?.availableReplicas ?? 0) >= (newest.spec?.replicas ?? 0);
  // Once the new Pods are available, old Pods that do not terminate may be holding up the rollout.
  const behind = isNewReady
    ? (sets.find((set) => set !== newest && (set.status?.replicas ?? 0) > 0) ?? newest)
    : newest;
  const count = `${availableReplicas} of ${replicas} Pods are available, ${updatedReplicas} up to date`;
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
  const failure = findCondition(set.status?.conditions, 'ReplicaFailure');
  if (failure?.status === 'True') return refused(said, failure.message);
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
  const finding = behindOf(pods, look);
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
  if (pods.length >= wanted) return { state: said?.state ?? 'settled' };
  const warning = await look.warning(set);
  if (warning !== undefined) return refused(said, warning);
  return { state: restless(said) ?? 'scaling', waitsFor: `${wanted - pods.length} more Pods to be created` };
}

/**
 * Adds the most frequent cause of evictions to a workload's `kontiki why` explanation. If the explanation continues
 * with a Pod, that Pod's remedy takes precedence.
 */
function withEvictions(finding: ObjectDiagnosis, pods: readonly Pod[]): ObjectDiagnosis {
  const [first] = groupEvictedPodsByCause(pods);
  if (first === undefined) return finding;
  const state = `${finding.state}; ${formatEvictedCount(first.pods.length)}: ${first.cause}`;
  return { ...finding, state, remedy: finding.remedy ?? first.remedy };
}

/** Returns the Pods of all ReplicaSets of a Deployment, or none if the user may not list them. */
async function podsOf(deployment: Deployment, look: ExplainerObjectReader): Promise<Pod[]> {
  try {
    const sets = new Set((await look.owned('replicasets.apps', deployment)).map(({ metadata }) => metadata?.uid));
    const pods = await look.list<Pod>('pods', deployment.metadata.namespace ?? '');
    return pods.filter(({ metadata }) => metadata.ownerReferences?.some(({ uid }) => sets.has(uid)));
  } catch (error) {
    if (isApiError(error) && error.status === 403) return [];
    throw error;
  }
}

function refused(said: ActorReport | undefined, why: string | undefined): ObjectDiagnosis {
  const remedy = why?.includes(FIXED_TEXTS.quotaExceeded)
    ? 'lower the requests in the template, or raise the ResourceQuota'
    : undefined;
  return {
    state: restless(said) ?? 'failing',
    waitsFor: `Pods, whose creation was rejected: ${why ?? 'no reason was given'}`,
    remedy,
  };
}

async function explainJob(
  job: Job,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
): Promise<ObjectDiagnosis> {
  const { conditions } = job.status ?? {};
  const failed = findCondition(conditions, 'Failed');
  const place = `job/${job.metadata.name ?? ''} -n ${job.metadata.namespace ?? ''}`;
  if (isConditionTrue(conditions, 'Complete')) return { state: 'complete' };
  if (failed?.status === 'True') {
    const pods = await look.owned<Pod>('pods', job).catch(() => []); // The user may be allowed to read the Job but not its Pods.
    const finding = withEvictions({ state: `failed: ${failed.message ?? failed.reason ?? ''}` }, pods);
    return { ...finding, remedy: finding.remedy ?? `\`kubectl logs ${place}\` shows its logs` };
  }
  if (job.spec?.suspend)
    return {
      state: 'suspended',
      waitsFor: '`spec.suspend` to be false',
      remedy: `\`kubectl patch ${place} -p '{"spec":{"suspend":false}}'\``,
    };
  const behind = behindOf(await look.owned<Pod>('pods', job), look);
  const counts = `${job.status?.succeeded ?? 0} of ${job.spec?.completions ?? job.spec?.parallelism ?? 1} done`;
  const waitsFor = `${behind === undefined ? (said?.waitsFor ?? 'its Pods') : 'its Pods'} (${counts})`;
  return { state: restless(said) ?? 'running', waitsFor, next: behind?.next };
}

async function explainCronJob(
  cronJob: CronJob,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
): Promise<ObjectDiagnosis> {
  if (cronJob.spec?.suspend) return { state: 'suspended', waitsFor: '`spec.suspend` to be false' };
  const jobs = await look.owned<Job>('jobs', cronJob);
  const running = jobs.find(
    ({ status }) => !isConditionTrue(status?.conditions, 'Complete') && !isConditionTrue(status?.conditions, 'Failed'),
  );
  if (running === undefined)
    return { state: said?.state ?? 'waiting', waitsFor: said?.waitsFor ?? 'its next scheduled run' };
  return {
    state: 'running',
    waitsFor: `Job ${running.metadata.name ?? ''}`,
    next: look.named('jobs', running),
  };
}

/**
 * Explains a Service. Problems with its Pods are reported first, because the cluster IP and node ports work without a
 * load balancer.
 */
async function explainService(
  service: Service,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
): Promise<ObjectDiagnosis> {
  const finding = await explainEndpoints(service, look, said);
  const { spec, status, metadata } = service;
  const hasAddress = (status?.loadBalancer?.ingress ?? []).length > 0;
  const needsAddress = spec?.type === 'LoadBalancer' && !hasAddress && metadata.deletionTimestamp === undefined;
  if (!needsAddress || finding.waitsFor !== undefined) return finding;
  const remedy =
    spec.loadBalancerClass === undefined
      ? 'set `network.loadBalancer` on every node to a pool with a free address, or install a load balancer'
      : `check that the load balancer of the class ${spec.loadBalancerClass} is installed and running`;
  return { ...finding, waitsFor: 'a load balancer to give it an address', remedy };
}

async function explainEndpoints(
  { metadata, spec }: Service,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
): Promise<ObjectDiagnosis> {
  const selector = Object.entries(spec?.selector ?? {});
  if (selector.length === 0) return { state: said?.state ?? 'settled' };
  const selected = (await look.list<Pod>('pods', metadata.namespace ?? '')).filter(({ metadata: { labels } }) =>
    selector.every(([key, value]) => labels?.[key] === value),
  );
  // Finished Pods are considered only if the Service has no other Pods, in which case they are the cause.
  const pods = selected.every(isPodTerminal) ? selected : selected.filter((pod) => !isPodTerminal(pod));
  const text = selector.map(([key, value]) => `${key}=${value}`).join(',');
  if (pods.length === 0) {
    const remedy = 'compare its `spec.selector` with the labels of the Pods: `kubectl get pods --show-labels`';
    return { state: 'without Pods', waitsFor: `a Pod with the labels ${text}`, remedy };
  }
  const { ready } = countOf(pods);
  const lost = (spec?.ports ?? []).find((port) => !pods.some((pod) => hasTarget(pod, port)));
  if (lost !== undefined)
    return {
      state: `port ${lost.port} has no target`,
      waitsFor: `a container with a ${lost.protocol ?? 'TCP'} port named ${lost.targetPort}`,
      remedy: 'set its `targetPort` to the name of a container port, or to a number',
    };
  if (ready > 0) return { state: `serving with ${ready} of ${pods.length} Pods` };
  return { state: 'without ready Pods', waitsFor: 'one of its Pods to become ready', next: behindOf(pods, look)?.next };
}

/** Whether a Pod has the Service's target port. A numeric target port matches every Pod. */
function hasTarget({ spec }: Pod, { targetPort, protocol = 'TCP' }: ServicePort): boolean {
  if (typeof targetPort !== 'string') return true;
  const sidecars = (spec?.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always');
  const ports = [...(spec?.containers ?? []), ...sidecars].flatMap((container) => container.ports ?? []);
  return ports.some((port) => port.name === targetPort && (port.protocol ?? 'TCP') === protocol);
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
function behindOf(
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
