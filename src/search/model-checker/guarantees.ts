/**
 * The built-in invariants ("guarantees") that are checked in every story, written from Kubernetes' documentation of
 * each kind. They read the store, never a cache, and share no code with the controllers.
 *
 * A controller cannot know of an edit that its cache has not seen. So after several edits, a limit is the most generous
 * among all that the user has asked for since the workload was last rolled out and at rest.
 * Read next: field-guarantees.ts.
 */
import { controllerOf, deepEqual, findCondition, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import { MACHINE_LOST_CONDITION } from '#src/api/node-grace.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Endpoints, EndpointSlice, Service } from '#src/api/objects/service.ts';
import type { DaemonSet, Deployment, ReplicaSet, StatefulSet } from '#src/api/objects/workloads.ts';
import { OUT_OF_SERVICE_TAINT, SERVICE_NAME_LABEL, UNREACHABLE_TAINT } from '#src/api/well-known.ts';
import { broken, type CheckAnswer, excused, HOLDS, notApplicable } from '#src/sim/check.ts';
import { listUserVersions } from '#src/sim/story/steps.ts';
import { mayLeaveLostMachine } from './early-eviction.ts';
import { countDisturbedPods, excusesOf, recentVersionsOf, settledStepOf } from './excuses.ts';
import { withMachineVerdict } from './nodes.ts';
import { neverBecomesReady } from './story.ts';
import { fitsEndpoints } from './target-ports.ts';
import type { GuaranteedKind, StoryView } from './view.ts';

export type { GuaranteedKind, StoryView };

export interface Guarantee {
  readonly name: string;
  readonly kind: GuaranteedKind;
  /** Returns undefined if the object does not use the field that this is about. The verdict then does not list it. */
  check(object: KubeObject, view: StoryView): CheckAnswer | undefined;
}

export const guarantee = <T extends KubeObject>(
  name: string,
  kind: GuaranteedKind,
  check: (object: T, view: StoryView) => CheckAnswer | undefined,
): Guarantee => ({ name, kind, check: (object, view) => check(object as T, view) });

/** Wraps a check of what the user has asked for, which must hold once all is quiet. */
export const whenQuiet =
  <T extends KubeObject>(check: (object: T, view: StoryView) => CheckAnswer) =>
  (object: T, view: StoryView): CheckAnswer => {
    if (!view.isQuiet || object.metadata?.deletionTimestamp !== undefined) return NOT_AT_REST;
    const answer = check(object, view);
    return answer.is === 'broken' ? broken(`${answer.why}, and nothing more happens`) : answer;
  };

export const isPendingPod = (pod: Pod): boolean => isLive(pod) && pod.status?.phase === 'Pending';

/** The user may apply a workload first, and then the Secret or the node's label that its Pods need. */
export const unlessPodWaitsForStep =
  <T extends KubeObject>(check: (object: T, view: StoryView) => CheckAnswer) =>
  (object: T, view: StoryView): CheckAnswer =>
    view.facts.told < view.story.steps.length && (object.kind === 'Pod' || podsOf(object, view).some(isPendingPod))
      ? notApplicable('a Pod waits, and the story has not ended')
      : check(object, view);

export const NOT_AT_REST = notApplicable('it never came to rest');
/** Nodes are always there, so this is the reason for `converges` only if no workload gives one. */
export const NO_LOST_NODE = notApplicable('no workload is at rest, and no node was lost');
export const DISTURBED = excused('a Pod was lost');
const EDITED_SET = excused('the user has changed a ReplicaSet');
export const NOT_DONE = notApplicable('it never said that it was done');
export const WAITS_FOR_POD = excused('it waits for a Pod that is lost or never ready');

export const WORKLOAD_GUARANTEES: readonly Guarantee[] = [
  guarantee('maxSurge', 'Deployment', unlessBlind(checkSurge)),
  guarantee('maxUnavailable', 'Deployment', unlessBlind(checkDeploymentAvailability)),
  guarantee('maxUnavailable', 'StatefulSet', unlessBlind(checkStatefulSetAvailability)),
  guarantee('recreate', 'Deployment', unlessBlind(checkRecreate)),
  guarantee('ordinal', 'StatefulSet', checkOrdinals),
  guarantee('parallelism', 'Job', checkParallelism),
  guarantee('completions', 'Job', checkCompletions),
  guarantee('status', 'Deployment', unlessBlind(checkDeploymentStatus)),
  guarantee('status', 'StatefulSet', unlessBlind(checkStatefulSetStatus)),
  guarantee('status', 'Job', checkJobStatus),
  guarantee('eviction', 'Node', checkEvictions),
  guarantee('restartPolicy', 'Pod', checkRestartPolicy),
  guarantee('endpoints', 'Service', whenQuiet(checkEndpoints)),
  guarantee('converges', 'Deployment', whenQuiet(unlessPodWaitsForStep(checkDeploymentAtRest))),
  guarantee('converges', 'ReplicaSet', whenQuiet(unlessPodWaitsForStep(checkReplicaSetAtRest))),
  guarantee('converges', 'ReplicationController', whenQuiet(unlessPodWaitsForStep(checkReplicaSetAtRest))),
  guarantee('converges', 'StatefulSet', whenQuiet(unlessPodWaitsForStep(checkStatefulSetAtRest))),
  guarantee('converges', 'Job', whenQuiet(unlessPodWaitsForStep(checkJobAtRest))),
  guarantee('converges', 'Pod', checkOwnPodAtRest),
  guarantee('converges', 'Node', whenQuiet(checkNodeAtRest)),
];

/** Kubernetes' default for --node-monitor-grace-period before 1.32, which Kontiki keeps. */
export const NODE_GRACE_SECONDS = 40;

export const hasEnded = ({ status }: Pod): boolean => status?.phase === 'Succeeded' || status?.phase === 'Failed';
export const isLive = (pod: Pod): boolean => !hasEnded(pod) && pod.metadata.deletionTimestamp === undefined;
export const isServingPod = (pod: Pod): boolean => isLive(pod) && isConditionTrue(pod.status?.conditions, 'Ready');
const isOnLostNode = (pod: Pod, { facts }: StoryView): boolean => (pod.spec?.nodeName ?? '') in facts.lostNodes;
export const replicasOf = (object: Deployment | ReplicaSet | StatefulSet | undefined): number =>
  object === undefined ? 0 : (object.spec?.replicas ?? 1);
export const countPods = (count: number, what = ''): string => `${count} ${what}${count === 1 ? 'Pod' : 'Pods'}`;

export const ownedBy = <T extends KubeObject>(owner: KubeObject, objects: readonly T[]): T[] =>
  objects.filter((object) => controllerOf(object)?.uid === owner.metadata?.uid);

export const podsOf = (owner: KubeObject, view: StoryView): Pod[] =>
  owner.kind === 'Deployment'
    ? ownedBy(owner, view.all('ReplicaSet')).flatMap((set) => podsOf(set, view))
    : ownedBy(owner, view.all<Pod>('Pod'));

/** A controller overwrites these, if a template that was copied from a Pod has them. */
const HASH_LABELS = ['pod-template-hash', 'controller-revision-hash'];

/** Returns true if the Pod has the labels, annotations and programs of its owner's present template. */
export function isCurrent(pod: Pod, { spec }: DaemonSet | Deployment | StatefulSet): boolean {
  const { metadata, spec: wanted } = spec?.template ?? {};
  const programs = (of: Pod['spec']) =>
    of?.containers.map(({ image, command, args, env }) => [image, command, args, env]);
  const has = (field: 'labels' | 'annotations'): boolean =>
    Object.entries(metadata?.[field] ?? {}).every(
      ([key, value]) => HASH_LABELS.includes(key) || pod.metadata[field]?.[key] === value,
    );
  return has('labels') && has('annotations') && deepEqual(programs(pod.spec), programs(wanted));
}

export function resolve(limit: unknown, replicas: number, round: (value: number) => number): number {
  return typeof limit === 'string' ? round((Number.parseInt(limit, 10) * replicas) / 100) : Number(limit ?? 0);
}

export function rolloutLimitsOf(deployment: Deployment | undefined): { most: number; fewest: number } {
  const replicas = replicasOf(deployment);
  const rolling = deployment?.spec?.strategy?.rollingUpdate;
  if (rolling === undefined) return { most: replicas, fewest: 0 };
  const surge = resolve(rolling.maxSurge, replicas, Math.ceil);
  // If both round to zero, one Pod may be unavailable, or the rollout could not begin.
  const unavailable = resolve(rolling.maxUnavailable, replicas, Math.floor) || (surge === 0 ? 1 : 0);
  return { most: replicas + surge, fewest: replicas - unavailable };
}

/**
 * A controller whose answer was lost does not know what it has done until its cache shows that. It repeats the same
 * writes, which is harmless. But if the user has meanwhile asked for something else, it reports and decides without them.
 */
export function mayActBlindly(owner: KubeObject, view: StoryView): boolean {
  const beganAtRest = view.isEstablished(owner) || settledStepOf(owner, view) !== undefined;
  return excusesOf(owner, view).lostAnswers > 0 && recentVersionsOf(owner, view).length > (beganAtRest ? 2 : 1);
}

/** Wraps a check that does not apply if the controller may act blindly, or if the garbage collector takes its Pods. */
export function unlessBlind<T extends KubeObject>(check: (object: T, view: StoryView) => CheckAnswer): typeof check {
  return (object, view) => {
    if (object.metadata?.deletionTimestamp !== undefined) return notApplicable('it was being deleted');
    return mayActBlindly(object, view) ? excused('an answer was lost between two edits') : check(object, view);
  };
}

function checkSurge(deployment: Deployment, view: StoryView): CheckAnswer {
  const { editedSets, stuckSets } = excusesOf(deployment, view);
  if (editedSets > 0) return EDITED_SET;
  const most = Math.max(...recentVersionsOf(deployment, view).map((one) => rolloutLimitsOf(one).most));
  const { length } = podsOf(deployment, view).filter(isLive);
  if (length <= most) return HOLDS;
  // A rollout does not wait for a ReplicaSet that fails to delete its Pods.
  const wanted = ownedBy(deployment, view.all<ReplicaSet>('ReplicaSet')).reduce(
    (sum, set) => sum + Math.min(podsOf(set, view).filter(isLive).length, replicasOf(set)),
    0,
  );
  if (stuckSets > 0 && wanted <= most) return excused('a ReplicaSet failed to delete a Pod');
  return broken(`has ${countPods(length)}, and replicas and maxSurge allow ${most}`);
}

function checkAvailability(owner: KubeObject, view: StoryView, fewest: number): CheckAnswer {
  const disturbed = countDisturbedPods(owner, view);
  const { length } = podsOf(owner, view).filter(isServingPod);
  if (!view.isEstablished(owner) && !view.facts.rolledOut.includes(owner.metadata?.uid ?? ''))
    return notApplicable('it was not rolled out before any step');
  if (fewest <= 0) return notApplicable('all its Pods may be missing');
  if (length >= fewest) return HOLDS;
  if (length + disturbed >= fewest) return DISTURBED;
  if (excusesOf(owner, view).editedSets > 0) return EDITED_SET;
  const taken = disturbed === 0 ? '' : `, of which faults have taken at most ${disturbed}`;
  return broken(`has ${countPods(length, 'ready ')}, and a rollout must leave ${fewest}${taken}`);
}

function checkDeploymentAvailability(deployment: Deployment, view: StoryView): CheckAnswer {
  return checkAvailability(deployment, view, fewestPodsOfDeployment(deployment, view));
}

export const fewestPodsOfDeployment = (deployment: Deployment, view: StoryView): number =>
  Math.min(...recentVersionsOf(deployment, view).map((one) => rolloutLimitsOf(one).fewest));

function checkStatefulSetAvailability(set: StatefulSet, view: StoryView): CheckAnswer {
  return checkAvailability(set, view, fewestPodsOfStatefulSet(set, view));
}

export function fewestPodsOfStatefulSet(set: StatefulSet, view: StoryView): number {
  const fewestOf = (one: StatefulSet | undefined): number =>
    replicasOf(one) -
    resolve(one?.spec?.updateStrategy?.rollingUpdate?.maxUnavailable ?? 1, replicasOf(one), Math.ceil);
  return Math.min(...recentVersionsOf(set, view).map(fewestOf));
}

function checkRecreate(deployment: Deployment, view: StoryView): CheckAnswer {
  if (recentVersionsOf(deployment, view).some((one) => one?.spec?.strategy?.type !== 'Recreate'))
    return notApplicable('another strategy');
  const running = podsOf(deployment, view).filter((pod) => !hasEnded(pod));
  const { size } = new Set(running.map((pod) => controllerOf(pod)?.uid));
  return size > 1 ? broken(`has Pods of ${size} templates at once, although its strategy is Recreate`) : HOLDS;
}

function checkOrdinals(set: StatefulSet, view: StoryView): CheckAnswer {
  const twice = podsOf(set, view).find(({ metadata }) =>
    view.facts.abandoned.includes(`${metadata.namespace}/${metadata.name}`),
  );
  return twice === undefined
    ? HOLDS
    : broken(`has a new Pod ${twice.metadata.name} while the containers of the old one may still run`);
}

function checkParallelism(job: Job, view: StoryView): CheckAnswer {
  const most = Math.max(...view.asked(job).map((one) => one?.spec?.parallelism ?? 0));
  const { length } = podsOf(job, view).filter(isLive);
  return length > most ? broken(`has ${countPods(length)}, and parallelism allows ${most}`) : HOLDS;
}

function completionsOf(job: Job, { facts }: StoryView): number {
  const indexes = facts.completions[job.metadata.uid ?? ''] ?? [];
  return job.spec?.completionMode === 'Indexed' ? new Set(indexes).size : indexes.length;
}

function checkCompletions(job: Job, view: StoryView): CheckAnswer {
  const { succeeded = 0, uncountedTerminatedPods, conditions } = job.status ?? {};
  const counted = succeeded + (uncountedTerminatedPods?.succeeded?.length ?? 0);
  const real = completionsOf(job, view);
  // A Job does not count the Pods that it deletes, after an edit or once its outcome is known, even if they just succeed.
  const deletesPods =
    view.asked(job).length > 1 || job.spec?.successPolicy !== undefined || isConditionTrue(conditions, 'FailureTarget');
  if (counted > real || (view.isQuiet && !deletesPods && succeeded < real))
    return broken(`counts ${counted} as succeeded, and ${countPods(real)} did succeed`);
  const wanted = job.spec?.completions ?? Infinity;
  return real > wanted && !deletesPods ? broken(`has run ${countPods(real)} to success, and needs ${wanted}`) : HOLDS;
}

/** The condition on which `kubectl rollout status` returns. */
function saysRolledOut({ metadata, spec, status = {} }: Deployment): boolean {
  const { observedGeneration = 0, replicas = 0, updatedReplicas = 0, availableReplicas = 0 } = status;
  const isCounted = updatedReplicas >= (spec?.replicas ?? 1) && replicas <= updatedReplicas;
  return observedGeneration >= (metadata.generation ?? 0) && isCounted && availableReplicas >= updatedReplicas;
}

/** Says how the Pods differ from a finished rollout. `isUpdated` tells whether a Pod has the template that it should. */
function differenceOf(pods: readonly Pod[], replicas: number, isUpdated: (pod: Pod) => boolean): string | undefined {
  const live = pods.filter(isLive);
  const good = live.filter((pod) => isServingPod(pod) && isUpdated(pod)).length;
  if (good >= replicas && live.every(isUpdated)) return undefined;
  return `it has ${countPods(live.length)}, ${good} ready and up to date, where it wants ${replicas}`;
}

/** A status may not know of a lost Pod yet. */
export function judgeRolledOutStatus(owner: KubeObject, view: StoryView, wrong: string | undefined): CheckAnswer {
  if (wrong === undefined) return HOLDS;
  if (excusesOf(owner, view).editedSets > 0) return EDITED_SET;
  return countDisturbedPods(owner, view) > 0 ? DISTURBED : broken(`says that it is rolled out, but ${wrong}`);
}

function checkDeploymentStatus(deployment: Deployment, view: StoryView): CheckAnswer {
  if (!saysRolledOut(deployment)) return NOT_DONE;
  const wrong = differenceOf(podsOf(deployment, view), replicasOf(deployment), (pod) => isCurrent(pod, deployment));
  return judgeRolledOutStatus(deployment, view, wrong);
}

function checkDeploymentAtRest(deployment: Deployment, view: StoryView): CheckAnswer {
  const { spec, status } = deployment;
  const pods = podsOf(deployment, view);
  // Recreate waits for the end of every old Pod, which a lost node never reports. A Pod of the present template is just replaced.
  const waitsForNode =
    spec?.strategy?.type === 'Recreate' && !saysRolledOut(deployment) && pods.some((pod) => isOnLostNode(pod, view));
  if (spec?.paused === true) return notApplicable('it is paused');
  if (waitsForNode) return WAITS_FOR_POD;
  if (neverBecomesReady(view.story, spec?.template.spec) && replicasOf(deployment) > 0) {
    const { reason } = findCondition(status?.conditions, 'Progressing') ?? {};
    return saysRolledOut(deployment) || reason === 'ReplicaSetUpdated'
      ? broken('does not report that it is stuck')
      : WAITS_FOR_POD;
  }
  const wrong = differenceOf(pods, replicasOf(deployment), (pod) => isCurrent(pod, deployment));
  if (wrong !== undefined) return broken(`is not rolled out: ${wrong}`);
  const { length } = pods.filter(isLive);
  if (length > replicasOf(deployment)) return broken(`has ${countPods(length)}, and wants ${replicasOf(deployment)}`);
  return saysRolledOut(deployment) ? HOLDS : broken('has all its Pods, but its status does not say so');
}

function checkReplicaSetAtRest(set: ReplicaSet, view: StoryView): CheckAnswer {
  const live = podsOf(set, view).filter(isLive);
  const { replicas = 0, readyReplicas = 0 } = set.status ?? {};
  if (live.length !== replicasOf(set)) return broken(`has ${countPods(live.length)}, and wants ${replicasOf(set)}`);
  const ready = live.filter(isServingPod).length;
  if (replicas !== live.length || readyReplicas !== ready)
    return broken(`reports ${readyReplicas} of ${replicas} ready, and has ${ready} of ${live.length}`);
  if (ready === live.length) return HOLDS;
  // A Deployment knows whether its ReplicaSet may wait, as when it is paused.
  if (controllerOf(set)?.kind === 'Deployment') return WAITS_FOR_POD;
  const mayWait = (pod: Pod): boolean => isOnLostNode(pod, view) || neverBecomesReady(view.story, pod.spec);
  return live.every((pod) => isServingPod(pod) || mayWait(pod))
    ? WAITS_FOR_POD
    : broken(`has ${countPods(ready, 'ready ')}, and wants ${live.length}`);
}

function statefulSetDifferenceOf(set: StatefulSet, view: StoryView): string | undefined {
  const { updateStrategy, ordinals } = set.spec ?? {};
  const first = (ordinals?.start ?? 0) + (updateStrategy?.rollingUpdate?.partition ?? 0);
  const staysOld = (pod: Pod): boolean =>
    updateStrategy?.type === 'OnDelete' || Number(pod.metadata.name?.split('-').at(-1)) < first;
  return differenceOf(podsOf(set, view), replicasOf(set), (pod) => staysOld(pod) || isCurrent(pod, set));
}

function checkStatefulSetStatus(set: StatefulSet, view: StoryView): CheckAnswer {
  const { observedGeneration = 0, readyReplicas = 0, updatedReplicas = 0, replicas = 0 } = set.status ?? {};
  const { currentRevision, updateRevision } = set.status ?? {};
  const saysDone =
    observedGeneration >= (set.metadata.generation ?? 0) &&
    currentRevision === updateRevision &&
    [replicas, readyReplicas, updatedReplicas].every((count) => count === replicasOf(set));
  if (!saysDone) return NOT_DONE;
  const wrong = statefulSetDifferenceOf(set, view);
  return judgeRolledOutStatus(set, view, wrong);
}

function checkStatefulSetAtRest(set: StatefulSet, view: StoryView): CheckAnswer {
  const pods = podsOf(set, view);
  // Kubernetes documents both waits: for a Pod on a lost node, and for one that never becomes ready ("forced rollback").
  if (pods.some((pod) => isOnLostNode(pod, view) || neverBecomesReady(view.story, pod.spec))) return WAITS_FOR_POD;
  // The Pod of a deleted set of this name keeps its ordinal and its claims.
  const isInTheWay = ({ metadata }: Pod): boolean =>
    metadata.namespace === set.metadata.namespace && metadata.generateName === `${set.metadata.name}-`;
  if (view.all<Pod>('Pod').some((pod) => isInTheWay(pod) && isOnLostNode(pod, view))) return WAITS_FOR_POD;
  const wrong = statefulSetDifferenceOf(set, view);
  if (wrong !== undefined) return broken(`is not rolled out: ${wrong}`);
  if (pods.length > replicasOf(set)) return broken(`has ${countPods(pods.length)}, and wants ${replicasOf(set)}`);
  return (set.status?.readyReplicas ?? 0) === pods.length
    ? HOLDS
    : broken('has all its Pods, but its status does not say so');
}

/** Returns the uids of the workloads that are rolled out now, and whose availability is not judged yet. */
export function listNewlyRolledOut(view: StoryView): string[] {
  return [
    ...view.all<Deployment>('Deployment').filter((one) => checkDeploymentStatus(one, view) === HOLDS),
    ...view.all<StatefulSet>('StatefulSet').filter((one) => checkStatefulSetStatus(one, view) === HOLDS),
  ]
    .filter((one) => !view.isEstablished(one))
    .map(({ metadata }) => metadata.uid ?? '')
    .filter((uid) => !view.facts.rolledOut.includes(uid));
}

/** Returns the workloads that are rolled out, and have all their Pods on live nodes. The view is at rest. */
export function listRecoveredWorkloads(view: StoryView): KubeObject[] {
  const resumed = (one: Deployment): Deployment => ({ ...one, spec: { ...one.spec!, paused: false } });
  return [
    ...view.all<Deployment>('Deployment').filter((one) => checkDeploymentAtRest(resumed(one), view) === HOLDS),
    ...view.all<StatefulSet>('StatefulSet').filter((one) => checkStatefulSetAtRest(one, view) === HOLDS),
  ].filter((one) => !podsOf(one, view).some((pod) => isLive(pod) && isOnLostNode(pod, view)));
}

function checkJobStatus(job: Job, view: StoryView): CheckAnswer {
  if (!isConditionTrue(job.status?.conditions, 'Complete')) return NOT_DONE;
  const running = podsOf(job, view).filter((pod) => !hasEnded(pod)).length;
  const wanted = job.spec?.successPolicy === undefined ? (job.spec?.completions ?? 1) : 1;
  const real = completionsOf(job, view);
  if (real >= wanted && running === 0) return HOLDS;
  return broken(
    `says that it is complete, with ${real} of ${wanted} completions and ${countPods(running, 'running ')}`,
  );
}

export const isManagedElsewhere = ({ spec }: Job): boolean =>
  spec?.managedBy !== undefined && spec.managedBy !== 'kubernetes.io/job-controller';

function checkJobAtRest(job: Job, view: StoryView): CheckAnswer {
  const { spec, status } = job;
  const pods = podsOf(job, view);
  if (isManagedElsewhere(job))
    return pods.length > 0
      ? broken(`has Pods, although ${spec?.managedBy} manages it`)
      : notApplicable('it has managedBy');
  if (pods.some((pod) => isOnLostNode(pod, view) && !hasEnded(pod))) return WAITS_FOR_POD;
  const { length } = pods.filter(isLive);
  if (spec?.suspend === true || spec?.parallelism === 0)
    return length > 0 ? broken(`still has ${countPods(length)}`) : HOLDS;
  if (neverBecomesReady(view.story, spec?.template.spec)) return WAITS_FOR_POD;
  if (!['Complete', 'Failed'].some((type) => isConditionTrue(status?.conditions, type)))
    return broken('has not finished');
  const held = pods.find(({ metadata }) => (metadata.finalizers ?? []).length > 0);
  return held === undefined ? HOLDS : broken(`has finished, but keeps its finalizer on ${held.metadata.name}`);
}

const podsOn = (node: Node, view: StoryView): Pod[] =>
  view.all<Pod>('Pod').filter(({ spec }) => spec?.nodeName === node.metadata.name);

function unreachableSecondsOf({ spec }: Pod): number {
  const toleration = spec?.tolerations?.find(
    ({ key, effect }) => (key || UNREACHABLE_TAINT) === UNREACHABLE_TAINT && (effect || 'NoExecute') === 'NoExecute',
  );
  return toleration === undefined ? 0 : Number(toleration.tolerationSeconds ?? Infinity);
}

const DEFAULT_TOLERATION_SECONDS = 300;

function checkEvictions(node: Node, view: StoryView): CheckAnswer {
  const lostMs = view.facts.lostNodes[node.metadata.name ?? ''] ?? Infinity;
  const isTainted = ({ spec }: Node): boolean =>
    (spec?.taints ?? []).some(({ key, effect }) => key === OUT_OF_SERVICE_TAINT || effect === 'NoExecute');
  if (listUserVersions(node, view.story.steps.slice(0, view.facts.told)).some(isTainted))
    return excused('the user has tainted the node');
  const isLost = isConditionTrue((withMachineVerdict(node) as Node).status?.conditions, MACHINE_LOST_CONDITION);
  const early = podsOn(node, view).find((pod) => {
    if (isLost && unreachableSecondsOf(pod) === DEFAULT_TOLERATION_SECONDS && mayLeaveLostMachine(pod, view))
      return false;
    const { reason, lastTransitionTime } = findCondition(pod.status?.conditions, 'DisruptionTarget') ?? {};
    const allowedMs = lostMs + 1000 * (NODE_GRACE_SECONDS + unreachableSecondsOf(pod));
    return reason === 'DeletionByTaintManager' && Date.parse(lastTransitionTime ?? '') < allowedMs;
  });
  if (early !== undefined) return broken(`loses ${early.metadata.name} before its toleration has run out`);
  return podsOn(node, view).some((pod) => isOnLostNode(pod, view)) ? HOLDS : notApplicable('no Pod was on a lost node');
}

/** A Pod without a controller has no workload that would miss it. */
function checkOwnPodAtRest(pod: Pod, view: StoryView): CheckAnswer | undefined {
  if (!view.isQuiet || controllerOf(pod) !== undefined || !isPendingPod(pod)) return undefined;
  if (isOnLostNode(pod, view) || neverBecomesReady(view.story, pod.spec)) return WAITS_FOR_POD;
  return whenQuiet(unlessPodWaitsForStep(() => broken('has not started')))(pod, view);
}

function checkNodeAtRest(node: Node, view: StoryView): CheckAnswer {
  if (!((node.metadata.name ?? '') in view.facts.lostNodes)) return NO_LOST_NODE;
  const isOff = node.spec?.taints?.some(({ key }) => key === OUT_OF_SERVICE_TAINT) === true;
  const isLeft = (pod: Pod): boolean =>
    isServingPod(pod) || (isLive(pod) ? unreachableSecondsOf(pod) < Infinity : isOff && !hasEnded(pod));
  const left = podsOn(node, view).find((pod) => isOnLostNode(pod, view) && isLeft(pod));
  return left === undefined ? HOLDS : broken(`is lost, but keeps ${left.metadata.name}`);
}

const NO_CRASH = notApplicable('no container crashed');

/** Returns how often the Pod's worst container has failed or was restarted. */
export function countContainerCrashes({ status = {} }: Pod): number {
  const { containerStatuses = [], initContainerStatuses = [], phase } = status;
  const counts = [...containerStatuses, ...initContainerStatuses].map((one, at) => {
    // A sidecar is killed when its Pod succeeds, and may then have any exit code.
    const mayBeKilled = at >= containerStatuses.length && phase !== 'Failed';
    const hasFailed = (one.state?.terminated?.exitCode ?? 0) !== 0 && !mayBeKilled;
    const awaitsRestart = one.state?.waiting !== undefined && one.lastState?.terminated !== undefined;
    return one.restartCount + (hasFailed || awaitsRestart ? 1 : 0);
  });
  return Math.max(0, ...counts);
}

function checkRestartPolicy(pod: Pod, view: StoryView): CheckAnswer {
  const { metadata, spec, status } = pod;
  const policy = spec?.restartPolicy;
  if (policy === 'Never' && (status?.containerStatuses?.[0]?.restartCount ?? 0) > 0)
    return broken('was restarted, which its policy forbids');
  if (metadata.deletionTimestamp !== undefined || isOnLostNode(pod, view)) return NO_CRASH;
  // The policy is about containers. A kubelet that ends the whole Pod, by a deadline, an eviction or a refusal, gives a reason.
  if (hasEnded(pod) && status?.reason) return notApplicable(`it was ended: ${status.reason}`);
  const mustRestart = policy === 'Always' ? hasEnded(pod) : policy === 'OnFailure' && status?.phase === 'Failed';
  if (mustRestart) return broken(`has ended, although its restartPolicy is ${policy}`);
  return view.facts.faults.crashes > 0 || countContainerCrashes(pod) > 0 ? HOLDS : NO_CRASH;
}

function checkEndpoints(service: Service, view: StoryView): CheckAnswer {
  const { metadata, spec } = service;
  const selector = Object.entries(spec?.selector ?? {});
  if (selector.length === 0 || spec?.type === 'ExternalName') return notApplicable('it has no selector');
  const isHere = (object: KubeObject): boolean => object.metadata?.namespace === metadata.namespace;
  const isListed = (pod: Pod): boolean =>
    spec?.publishNotReadyAddresses === true ? pod.status?.podIP !== undefined && !hasEnded(pod) : isServingPod(pod);
  const pods = view
    .all<Pod>('Pod')
    .filter(
      (pod) => isHere(pod) && isListed(pod) && selector.every(([key, value]) => pod.metadata.labels?.[key] === value),
    );
  const portless = pods.find((pod) => !fitsEndpoints(service, pod));
  if (portless !== undefined)
    return broken(`does not reach ${portless.metadata.name}, which has none of its named ports`);
  const listed = {
    EndpointSlices: view
      .all<EndpointSlice>('EndpointSlice')
      .filter((slice) => isHere(slice) && slice.metadata.labels?.[SERVICE_NAME_LABEL] === metadata.name)
      .flatMap(({ endpoints }) => (endpoints ?? []).filter(({ conditions }) => conditions?.ready !== false))
      .map(({ targetRef, addresses }) => `${targetRef?.name} at ${addresses[0]}`),
    Endpoints: view
      .all<Endpoints>('Endpoints')
      .filter((one) => isHere(one) && one.metadata.name === metadata.name)
      .flatMap(({ subsets = [] }) => subsets.flatMap(({ addresses = [] }) => addresses))
      .map(({ targetRef, ip }) => `${targetRef?.name} at ${ip}`),
  };
  const wanted = pods.map((pod) => `${pod.metadata.name} at ${pod.status?.podIP}`).sort();
  const wrong = Object.entries(listed).find(([, names]) => !deepEqual(names.sort(), wanted));
  if (wrong === undefined) return pods.length > 0 ? HOLDS : notApplicable('it selects no ready Pod');
  return broken(`has [${wrong[1].join(', ')}] in its ${wrong[0]}, where the ready Pods are [${wanted.join(', ')}]`);
}
