/** Finds current problems in the cluster, with the reasons that the objects themselves report. Pure. */
import type { HorizontalPodAutoscaler } from '#src/api/objects/autoscaling-v2.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { ReplicaSet, DaemonSet, StatefulSet, Deployment } from '#src/api/objects/workloads.ts';
import type { Node } from '#src/api/objects/node.ts';
import { findCondition, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { ContainerStatus, Pod } from '#src/api/objects/pod.ts';
import { findCertificateIssues, type ServedCertificate } from './certificates.ts';
import { createWorkloadFinder } from './workloads.ts';
import { type ObjectIssue } from './answers.ts';
import { NETWORK_UNAVAILABLE_REASONS, nodeProblemsOf } from '#src/api/node-problems.ts';
import { formatNodeProblem } from '#src/base/problems.ts';

/** The objects from which the overview is built, limited to those that the user may list. */
export interface OverviewObjects {
  pods: Pod[];
  nodes: Node[];
  deployments: Deployment[];
  statefulSets: StatefulSet[];
  daemonSets: DaemonSet[];
  jobs: Job[];
  replicaSets: ReplicaSet[];
  ingresses: Ingress[];
  autoscalers: HorizontalPodAutoscaler[];
  /** Only the Events about scaling, removed nodes and certificates. */
  events: Event[];
}

/** How long a Pod may take to start or terminate before it is reported as an issue. */
const START_MS = 30_000;
const CRASHES = 'CrashLoopBackOff';
const UNDER_WAY = ['ContainerCreating', 'PodInitializing'];
const PRESSURES = ['MemoryPressure', 'DiskPressure', 'PIDPressure', 'NetworkUnavailable'];
/** A container that has failed within this time will probably fail again. */
const LATELY_MS = 10 * 60_000;
const REASON_CHARACTERS_MAX = 400;

/** The key of the taint that the cluster gives to a cordoned node. */
export const CORDONED_TAINT_KEY = 'node.kubernetes.io/unschedulable';

export function findObjectIssues(
  seen: OverviewObjects,
  nowMs: number,
  certificates: readonly ServedCertificate[] = [],
): ObjectIssue[] {
  const pods = podTroubles(seen, nowMs);
  const serving = new Set([
    ...seen.ingresses.map(({ metadata }) => metadata.uid),
    ...certificates.map(({ uid }) => uid),
  ]);
  const events = seen.events.filter(({ involvedObject }) => serving.has(involvedObject.uid));
  const all = [
    ...nodeTroubles(seen),
    ...pods,
    ...workloadTroubles(seen, pods),
    ...jobTroubles(seen),
    ...scalerTroubles(seen),
    ...findCertificateIssues(certificates, events, nowMs),
  ];
  const rank = ({ severity, kind }: ObjectIssue): number => (severity === 'bad' ? 0 : 2) + (kind === 'Node' ? 0 : 1);
  // Do not truncate a node's problem: its length is already limited, and the helpful command is at the end of its text.
  const bounded = (one: ObjectIssue): ObjectIssue =>
    one.state === 'Problem' ? one : { ...one, reason: shortened(one.reason) };
  return all.map(bounded).toSorted((a, b) => rank(a) - rank(b) || b.sinceMs - a.sinceMs);
}

function nodeTroubles({ nodes }: OverviewObjects): ObjectIssue[] {
  return nodes.flatMap((node): ObjectIssue[] => {
    const named = { kind: 'Node', name: node.metadata.name ?? '' };
    const conditions = node.status?.conditions;
    const ready = findCondition(conditions, 'Ready');
    if (ready?.status !== 'True') {
      const reason = ready?.message || 'the kubelet has not reported yet';
      const state = ready?.status === 'False' ? 'NotReady' : 'Silent';
      return [{ ...named, severity: 'bad', state, reason, sinceMs: timeOf(ready?.lastTransitionTime, node) }];
    }
    // Resource pressure has its own node condition, which is handled below.
    const problems = nodeProblemsOf(node)
      .filter(({ part }) => part !== 'pressure')
      .map((problem): ObjectIssue => ({
        ...named,
        severity: 'bad',
        state: 'Problem',
        reason: formatNodeProblem(problem),
        sinceMs: problem.sinceMs,
      }));
    const pressures = (conditions ?? [])
      .filter(
        ({ type, status, reason }) =>
          PRESSURES.includes(type) && status === 'True' && reason !== NETWORK_UNAVAILABLE_REASONS.True,
      )
      .map(({ type, message = '', lastTransitionTime }): ObjectIssue => {
        const sinceMs = timeOf(lastTransitionTime, node);
        return { ...named, severity: 'bad', state: type, reason: message, sinceMs };
      });
    if (node.spec?.unschedulable !== true) return [...problems, ...pressures];
    const { timeAdded } = node.spec.taints?.find(({ key }) => key === CORDONED_TAINT_KEY) ?? {};
    const reason = 'no new Pods are scheduled until it is uncordoned';
    return [
      ...problems,
      ...pressures,
      { ...named, severity: 'wait', state: 'Cordoned', reason, sinceMs: timeOf(timeAdded, node) },
    ];
  });
}

type PodTrouble = Pick<ObjectIssue, 'severity' | 'state' | 'reason' | 'sinceMs'>;

/** Finds issues of Pods. Pods of one workload that fail for the same reason count as one issue. */
function podTroubles(seen: OverviewObjects, nowMs: number): ObjectIssue[] {
  const found = new Map<string, ObjectIssue>();
  const workloadOf = createWorkloadFinder(seen.replicaSets);
  for (const pod of seen.pods) {
    const trouble = troubleOf(pod, nowMs);
    if (trouble === undefined) continue;
    const { kind, namespace, name, uid } = workloadOf(pod);
    const key = `${namespace}/${uid ?? name}/${trouble.state}`;
    const before = found.get(key);
    if (before !== undefined) {
      before.pods = (before.pods ?? 1) + 1;
      before.sinceMs = Math.min(before.sinceMs, trouble.sinceMs);
    } else found.set(key, { ...trouble, kind, namespace, name, ...(kind === 'Pod' ? {} : { pods: 1 }) });
  }
  const all = [...found.values()];
  const bad = new Set(all.flatMap((one) => (one.severity === 'bad' ? [nameOf(one)] : [])));
  // Container restarts are omitted if the object already has a more severe issue.
  return all.filter((one) => one.severity === 'bad' || !bad.has(nameOf(one)));
}

const nameOf = ({ kind, namespace, name }: ObjectIssue): string => `${kind}/${namespace}/${name}`;

function troubleOf(pod: Pod, nowMs: number): PodTrouble | undefined {
  const { metadata, spec, status } = pod;
  const bornMs = timeOf(undefined, pod);
  const phase = status?.phase ?? 'Pending';
  if (phase === 'Succeeded') return undefined;
  if (metadata.deletionTimestamp !== undefined) {
    const sinceMs = Date.parse(metadata.deletionTimestamp);
    if (nowMs - sinceMs < START_MS) return undefined;
    return { severity: 'bad', state: 'Terminating', reason: 'still terminating after its grace period', sinceMs };
  }
  const statuses = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])];
  if (phase === 'Failed') {
    const reason = status?.message ?? endOf(statuses) ?? 'its containers have failed';
    return { severity: 'bad', state: status?.reason ?? 'Failed', reason, sinceMs: bornMs };
  }
  if (!spec?.nodeName) {
    const { message, reason, lastTransitionTime } = findCondition(status?.conditions, 'PodScheduled') ?? {};
    const sinceMs = timeOf(lastTransitionTime, pod);
    if (reason === GATED) return { severity: 'wait', state: GATED, reason: gatesOf(pod), sinceMs };
    if (message !== undefined) return { severity: 'bad', state: 'Unschedulable', reason: message, sinceMs };
    if (nowMs - bornMs < START_MS) return undefined;
    return { severity: 'bad', state: 'NotScheduled', reason: describeMissingScheduler(pod), sinceMs: bornMs };
  }
  return containerTrouble(pod, statuses, nowMs) ?? readinessTrouble(pod, nowMs);
}

const GATED = 'SchedulingGated';
const gatesOf = ({ spec }: Pod): string =>
  `it waits for its scheduling gates: ${(spec?.schedulingGates ?? []).map(({ name }) => name).join(', ')}`;

/**
 * The message for a Pod that no scheduler has reported on. A scheduler reports on each Pod that it handles, so the
 * Pod's scheduler is not running.
 */
export const describeMissingScheduler = ({ spec }: Pod): string =>
  `no scheduler named ${spec?.schedulerName ?? ''} has picked it up`;

function containerTrouble(pod: Pod, statuses: readonly ContainerStatus[], nowMs: number): PodTrouble | undefined {
  for (const { name, state, lastState } of statuses) {
    const { reason = '', message = '' } = state?.waiting ?? {};
    if (reason !== '' && !UNDER_WAY.includes(reason)) {
      const last = lastState?.terminated;
      const ended = last && `exited with code ${last.exitCode} (${last.reason ?? 'Error'})`;
      // For a crash-looping container the message only mentions the back-off, so its last exit status is more useful.
      const why = reason === CRASHES ? (ended ?? message) : message || ended;
      return { severity: 'bad', state: reason, reason: `${name}: ${why || reason}`, sinceMs: timeOf(undefined, pod) };
    }
    const { exitCode = 0, reason: how = 'Error', finishedAt = '' } = lastState?.terminated ?? {};
    const endedMs = Date.parse(finishedAt);
    if (exitCode !== 0 && nowMs - endedMs < LATELY_MS)
      return {
        severity: 'wait',
        state: 'Restarted',
        reason: `${name} exited with code ${exitCode} (${how})`,
        sinceMs: endedMs,
      };
  }
  return undefined;
}

function readinessTrouble(pod: Pod, nowMs: number): PodTrouble | undefined {
  const ready = findCondition(pod.status?.conditions, 'Ready');
  const sinceMs = timeOf(ready?.lastTransitionTime, pod);
  if (ready?.status === 'True' || nowMs - sinceMs < START_MS) return undefined;
  const reason = ready?.message || 'its readiness probe has not succeeded';
  return { severity: 'bad', state: 'NotReady', reason, sinceMs };
}

const endOf = (statuses: readonly ContainerStatus[]): string | undefined => {
  const ended = statuses.find(({ state }) => (state?.terminated?.exitCode ?? 0) !== 0);
  const { exitCode, reason = 'Error' } = ended?.state?.terminated ?? {};
  return ended && `${ended.name} exited with code ${exitCode} (${reason})`;
};

/** Finds workloads that cannot create Pods, or have fewer than desired although no Pod reports a reason. */
function workloadTroubles(
  { deployments, statefulSets, daemonSets }: OverviewObjects,
  known: readonly ObjectIssue[],
): ObjectIssue[] {
  const reported = new Set(known.map(nameOf));
  const found: ObjectIssue[] = [];
  const checkWorkload = (
    kind: string,
    object: KubeObject,
    of: { wanted?: number; has?: number; all?: number | undefined; refusal?: string | undefined },
  ): void => {
    const { wanted = 0, has = 0, all = 0, refusal } = of;
    const { namespace = '', name = '' } = object.metadata ?? {};
    const named = { kind, namespace, name, sinceMs: timeOf(undefined, object) };
    if (refusal !== undefined) found.push({ ...named, severity: 'bad', state: 'NoPods', reason: refusal });
    else if (has < wanted && !reported.has(`${kind}/${namespace}/${name}`))
      found.push({ ...named, severity: 'wait', state: 'Starting', reason: `${has} of ${wanted} Pods are available` });
    else if (all > wanted && !reported.has(`${kind}/${namespace}/${name}`))
      found.push({
        ...named,
        severity: 'wait',
        state: 'Scaling',
        reason: `scaling down from ${all} Pods to ${wanted}`,
      });
  };
  for (const one of deployments) {
    const failure = findCondition(one.status?.conditions, 'ReplicaFailure');
    const refusal = failure?.status === 'True' ? failure.message : undefined;
    checkWorkload('Deployment', one, { ...countsOf(one), refusal });
  }
  for (const one of statefulSets) checkWorkload('StatefulSet', one, countsOf(one));
  for (const one of daemonSets)
    checkWorkload('DaemonSet', one, {
      wanted: one.status?.desiredNumberScheduled ?? 0,
      has: one.status?.numberAvailable ?? 0,
    });
  return found;
}

const countsOf = ({ spec, status }: OverviewObjects['deployments' | 'statefulSets'][number]) => ({
  wanted: spec?.replicas ?? 1,
  has: status?.availableReplicas ?? 0,
  all: status?.replicas,
});

/** Autoscalers that cannot scale, or may not scale further. */
function scalerTroubles({ autoscalers }: OverviewObjects): ObjectIssue[] {
  return autoscalers.flatMap((one): ObjectIssue[] => {
    const { namespace = '', name = '' } = one.metadata;
    const conditions = one.status?.conditions;
    const trouble = (type: string, severity: ObjectIssue['severity'], state: string): ObjectIssue[] => {
      const { message = '', lastTransitionTime } = findCondition(conditions, type) ?? {};
      const sinceMs = timeOf(lastTransitionTime, one);
      return [{ severity, kind: 'HorizontalPodAutoscaler', namespace, name, state, reason: message, sinceMs }];
    };
    const active = findCondition(conditions, 'ScalingActive');
    // A workload that a user has scaled to zero is deliberately not autoscaled.
    if (active?.status === 'False' && active.reason !== 'ScalingDisabled')
      return trouble('ScalingActive', 'bad', 'NotScaling');
    if (findCondition(conditions, 'AbleToScale')?.status === 'False')
      return trouble('AbleToScale', 'bad', 'NotScaling');
    const limited = findCondition(conditions, 'ScalingLimited');
    const isAtMost = limited?.status === 'True' && limited.reason === 'TooManyReplicas';
    return isAtMost ? trouble('ScalingLimited', 'wait', 'AtMaximum') : [];
  });
}

function jobTroubles({ jobs }: OverviewObjects): ObjectIssue[] {
  return jobs
    .filter(({ status }) => isConditionTrue(status?.conditions, 'Failed'))
    .map((job) => {
      const {
        message = '',
        reason = 'Failed',
        lastTransitionTime,
      } = findCondition(job.status?.conditions, 'Failed') ?? {};
      const { namespace = '', name = '' } = job.metadata;
      const sinceMs = timeOf(lastTransitionTime, job);
      return { severity: 'bad', kind: 'Job', namespace, name, state: reason, reason: message, sinceMs };
    });
}

function timeOf(time: string | undefined, { metadata }: KubeObject): number {
  return Date.parse(time ?? metadata?.creationTimestamp ?? '') || 0;
}

const shortened = (text: string): string =>
  text.length > REASON_CHARACTERS_MAX ? `${text.slice(0, REASON_CHARACTERS_MAX)}…` : text;
