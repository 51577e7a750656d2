/**
 * Checks of Deployments and ReplicaSets, such as their counts, conditions and revisions. They apply when all caches are
 * current, and only a timer can still act.
 */
import { deepEqual, findCondition, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import { broken, type CheckAnswer, HOLDS, notApplicable } from '#src/sim/check.ts';
import { containsFields } from '#src/sim/story/steps.ts';
import { countDisturbedPods, hasUserWritten } from '../excuses.ts';
import {
  type Guarantee,
  isLive,
  isServingPod,
  ownedBy,
  podsOf,
  replicasOf,
  rolloutLimitsOf,
  type StoryView,
} from '../guarantees.ts';
import {
  availablePodCounts,
  compareFields,
  idleGuarantee,
  isNeverEdited,
  isTerminatingPod,
  statusCounts,
  timestampMs,
} from './guarantee.ts';
import { checkOwnership, compareHistory } from './owners.ts';

export const IDLE_DEPLOYMENT_GUARANTEES: readonly Guarantee[] = [
  idleGuarantee('counts', 'ReplicaSet', checkReplicaSetCounts),
  idleGuarantee('counts', 'Deployment', checkCounts),
  idleGuarantee('conditions', 'Deployment', checkConditions),
  idleGuarantee('progressDeadlineSeconds', 'Deployment', checkProgressDeadline),
  idleGuarantee('paused', 'Deployment', checkPause),
  idleGuarantee('revisions', 'Deployment', checkRevisions),
  idleGuarantee('revisionHistoryLimit', 'Deployment', checkHistoryLimit),
  idleGuarantee('selector', 'Deployment', checkOwnership('ReplicaSet')),
];

const HASH_LABEL = 'pod-template-hash';
/** The largest int32 means "no deadline". */
const NO_DEADLINE = 2 ** 31 - 1;
const FOREIGN_SETS = notApplicable('the story writes ReplicaSets');

const setsOf = (deployment: Deployment, view: StoryView): ReplicaSet[] =>
  ownedBy(deployment, view.all<ReplicaSet>('ReplicaSet'));
const revisionOf = ({ metadata }: KubeObject): number =>
  Number(metadata?.annotations?.['deployment.kubernetes.io/revision'] ?? 0);

function templateOf({ spec }: Deployment | ReplicaSet): object {
  const { [HASH_LABEL]: _hash, ...labels } = spec?.template?.metadata?.labels ?? {};
  return { ...spec?.template, metadata: { ...spec?.template?.metadata, labels } };
}

const newSetsOf = (deployment: Deployment, view: StoryView): ReplicaSet[] =>
  setsOf(deployment, view).filter((set) => deepEqual(templateOf(set), templateOf(deployment)));

function isComplete(deployment: Deployment): boolean {
  const { replicas = 0, updatedReplicas = 0, availableReplicas = 0 } = deployment.status ?? {};
  return [replicas, updatedReplicas, availableReplicas].every((count) => count === replicasOf(deployment));
}

function checkReplicaSetCounts(set: ReplicaSet, view: StoryView): CheckAnswer {
  const pods = podsOf(set, view);
  const live = pods.filter(isLive);
  const labels = set.spec?.template?.metadata?.labels ?? {};
  return compareFields([
    ...statusCounts(set, {
      observedGeneration: set.metadata.generation ?? 0,
      replicas: live.length,
      fullyLabeledReplicas: live.filter(({ metadata }) => containsFields(metadata.labels ?? {}, labels)).length,
      readyReplicas: live.filter(isServingPod).length,
      availableReplicas: availablePodCounts(live, set.spec?.minReadySeconds ?? 0, view),
      terminatingReplicas: pods.filter(isTerminatingPod).length,
    }),
    // An actor that has a write to repeat is not idle.
    ['ReplicaFailure', isConditionTrue(set.status?.conditions, 'ReplicaFailure'), false],
  ]);
}

function checkCounts(deployment: Deployment, view: StoryView): CheckAnswer {
  const sets = setsOf(deployment, view);
  const sum = (count: (set: ReplicaSet) => number | undefined): number =>
    sets.reduce((total, set) => total + (count(set) ?? 0), 0);
  const available = sum(({ status }) => status?.availableReplicas);
  const updated = newSetsOf(deployment, view).map(({ status }) => status?.replicas ?? 0);
  return compareFields(
    statusCounts(deployment, {
      observedGeneration: deployment.metadata.generation ?? 0,
      replicas: sum(({ status }) => status?.replicas),
      updatedReplicas: updated.length === 0 ? 0 : updated,
      readyReplicas: sum(({ status }) => status?.readyReplicas),
      availableReplicas: available,
      unavailableReplicas: Math.max(0, sum(replicasOf) - available),
      terminatingReplicas: sum(({ status }) => status?.terminatingReplicas),
    }),
  );
}

function checkConditions(deployment: Deployment, view: StoryView): CheckAnswer {
  const { spec, status: { conditions, availableReplicas = 0 } = {} } = deployment;
  const said = (type: string): string | undefined => {
    const condition = findCondition(conditions, type);
    return condition && `${condition.status}: ${condition.reason}`;
  };
  const fewest = spec?.strategy?.type === 'Recreate' ? replicasOf(deployment) : rolloutLimitsOf(deployment).fewest;
  const available =
    availableReplicas >= fewest ? 'True: MinimumReplicasAvailable' : 'False: MinimumReplicasUnavailable';
  return compareFields([
    ['Available', said('Available'), available],
    ['Progressing', said('Progressing'), ...allowedProgress(deployment, view)],
    ['ReplicaFailure', said('ReplicaFailure'), undefined],
  ]);
}

function allowedProgress(deployment: Deployment, view: StoryView): (string | undefined)[] {
  const { spec, status: { replicas = 0, updatedReplicas = 0 } = {} } = deployment;
  const done = 'True: NewReplicaSetAvailable';
  const late = 'False: ProgressDeadlineExceeded';
  const paused = 'Unknown: DeploymentPaused';
  const underWay = ['NewReplicaSetCreated', 'FoundNewReplicaSet', 'ReplicaSetUpdated'].map((one) => `True: ${one}`);
  if (view.asked(deployment).some((one) => one?.spec?.paused)) underWay.push('Unknown: DeploymentResumed');
  if (spec?.progressDeadlineSeconds === NO_DEADLINE)
    return spec.paused === true ? [undefined, done, late, paused, ...underWay] : [undefined];
  if (spec?.paused === true) return [paused, late];
  if (isComplete(deployment)) return [done];
  // A rollout stays complete when its Pods fail later, and when it is scaled. Recreate begins only when the old Pods are gone.
  const mayStayDone =
    replicas === updatedReplicas || spec?.strategy?.type === 'Recreate' || view.asked(deployment).length > 2;
  const hasHadDeadline = isNeverEdited(deployment, view, (one) => one.spec?.progressDeadlineSeconds);
  return [late, ...underWay, ...(mayStayDone ? [done] : []), ...(hasHadDeadline ? [] : [undefined])];
}

function checkProgressDeadline(deployment: Deployment, view: StoryView): CheckAnswer | undefined {
  const { metadata, spec, status } = deployment;
  const { reason, lastUpdateTime } = findCondition(status?.conditions, 'Progressing') ?? {};
  if (reason === undefined || reason === 'NewReplicaSetAvailable' || spec?.paused === true) return undefined;
  if (reason !== 'ProgressDeadlineExceeded')
    return view.isQuiet ? broken('makes no progress, and never reports ProgressDeadlineExceeded') : HOLDS;
  const seconds = Math.min(...view.asked(deployment).map((one) => one?.spec?.progressDeadlineSeconds ?? Infinity));
  // A new Pod is progress, unless it only replaces one that was lost, or the leader is late.
  const isCalm =
    countDisturbedPods(deployment, view) === 0 &&
    view.facts.faults.earlyTimers === 0 &&
    view.asked(deployment).length <= 2;
  const pods = isCalm ? newSetsOf(deployment, view).flatMap((set) => podsOf(set, view)) : [];
  const times = [metadata, ...pods.map((pod) => pod.metadata)].map((one) => timestampMs(one.creationTimestamp));
  const reportedMs = timestampMs(lastUpdateTime);
  const waitedMs = reportedMs - Math.max(times[0]!, ...times.filter((ms) => ms < reportedMs));
  return waitedMs < 1000 * seconds
    ? broken(`reports ProgressDeadlineExceeded ${waitedMs / 1000} s after its last progress, and has ${seconds} s`)
    : HOLDS;
}

function checkPause(deployment: Deployment, view: StoryView): CheckAnswer | undefined {
  if (deployment.spec?.paused !== true) return undefined;
  if (hasUserWritten(deployment, 'ReplicaSet', view)) return FOREIGN_SETS;
  const sets = setsOf(deployment, view);
  const running = view
    .asked(deployment)
    .flatMap((one) => (one === undefined || one.spec?.paused ? [] : templateOf(one)));
  const early = sets.find((set) => !running.some((template) => deepEqual(template, templateOf(set))));
  if (early !== undefined) return broken(`has created ${early.metadata.name} for a template that it got while paused`);
  // A pause stops rollouts, but not scaling.
  const sizes = sets.map(replicasOf).filter((size) => size > 0);
  if (sets.length === 0 || sizes.length > 1) return HOLDS;
  return compareFields([['the size of its ReplicaSet', sizes[0] ?? 0, replicasOf(deployment)]]);
}

function checkRevisions(deployment: Deployment, view: StoryView): CheckAnswer | undefined {
  const [newest, twin] = newSetsOf(deployment, view);
  if (newest === undefined || deployment.spec?.paused === true) return undefined;
  if (hasUserWritten(deployment, 'ReplicaSet', view)) return FOREIGN_SETS;
  if (twin !== undefined) return broken('has two ReplicaSets of one template');
  const { name, annotations, labels } = newest.metadata;
  const later = setsOf(deployment, view).find((set) => set !== newest && revisionOf(set) >= revisionOf(newest));
  if (later !== undefined || revisionOf(newest) < 1) return broken(`has not given ${name} the highest revision`);
  const cause = 'kubernetes.io/change-cause';
  return compareFields([
    ['its revision', revisionOf(deployment), revisionOf(newest)],
    ['the name of its ReplicaSet', name?.split('-').at(-1), labels?.[HASH_LABEL]],
    [`the hash in the selector of ${name}`, newest.spec?.selector.matchLabels?.[HASH_LABEL], labels?.[HASH_LABEL]],
    [`the minReadySeconds of ${name}`, newest.spec?.minReadySeconds ?? 0, deployment.spec?.minReadySeconds ?? 0],
    [
      `the change cause of ${name}`,
      annotations?.[cause],
      deployment.metadata.annotations?.[cause] ?? annotations?.[cause],
    ],
  ]);
}

function checkHistoryLimit(deployment: Deployment, view: StoryView): CheckAnswer | undefined {
  const [newest] = newSetsOf(deployment, view);
  if (newest === undefined || revisionOf(newest) < 2 || !isComplete(deployment)) return undefined;
  if (hasUserWritten(deployment, 'ReplicaSet', view)) return FOREIGN_SETS;
  const { length } = setsOf(deployment, view).filter((set) => set !== newest);
  return compareHistory(deployment, view, { kept: length, revision: revisionOf(newest) });
}
