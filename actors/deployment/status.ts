/**
 * The status of a Deployment: counts, Available and Progressing with Kubernetes' reasons and messages, which
 * `kubectl rollout status` and `kubectl wait` read. Pure. After deployment/progress.go and sync.go, 1.36.
 */
import { deepEqual, findCondition, formatTime } from '#src/api/object.ts';
import type { Deployment, DeploymentCondition, DeploymentStatus, ReplicaSet } from '#src/api/objects/workloads.ts';
import { findNewReplicaSet } from './history.ts';
import { desiredReplicasOf, resolveRollingUpdateLimits } from './sizes.ts';

/** The value of progressDeadlineSeconds that means "no deadline". */
const NO_DEADLINE = 2_147_483_647;
const OWN_CONDITIONS = new Set(['Available', 'Progressing', 'ReplicaFailure']);
/** The reasons of the Progressing condition under which the progress deadline does not run. */
const UNTIMED = new Set(['ProgressDeadlineExceeded', 'NewReplicaSetAvailable']);

export interface DeploymentStatusInput {
  deployment: Deployment;
  replicaSets: readonly ReplicaSet[];
  nowMs: number;
  /** Set if the last attempt to create the new ReplicaSet failed: its quoted name and the error. */
  failure?: string | undefined;
}

export interface DeploymentStatusPlan {
  readonly status: DeploymentStatus;
  /** True if `status` differs from the stored status. */
  readonly changed: boolean;
  readonly complete: boolean;
  readonly stalled: boolean;
  /** The time until the progress deadline passes. */
  readonly deadlineInMs: number | undefined;
}

export function planDeploymentStatus(input: DeploymentStatusInput): DeploymentStatusPlan {
  const { deployment, replicaSets, nowMs } = input;
  const counts = countsOf(deployment, replicaSets);
  const complete = isComplete(deployment, counts);
  // The counts are sums of the ReplicaSets' statuses, and those may be older than the ReplicaSets' sizes. After an undo
  // they still show the state before the rollout, which looks exactly like its end, and `kubectl rollout status` would
  // return while Pods are still being replaced. So the stored status stays until the counts can be believed. That does
  // not last: a ReplicaSet reports each new size, and the machine corrects a wrong one.
  if (complete && !haveFinalSizes(deployment, replicaSets))
    return {
      status: deployment.status ?? {},
      changed: false,
      complete: false,
      stalled: false,
      deadlineInMs: undefined,
    };
  const progress = progressing(input, counts, complete);
  // Preserve the conditions of other writers.
  const conditions = (deployment.status?.conditions ?? []).filter(({ type }) => !OWN_CONDITIONS.has(type));
  put(conditions, deployment, available(deployment, counts), nowMs);
  if (progress !== undefined) put(conditions, deployment, progress.condition, nowMs, progress.updated);
  const failure = failureCondition(deployment, replicaSets);
  if (failure !== undefined) put(conditions, deployment, failure, nowMs);
  // Keep the stored order of conditions, so that an unchanged status compares equal.
  const order = (deployment.status?.conditions ?? []).map((condition) => condition.type);
  conditions.sort((a, b) => rank(order, a.type) - rank(order, b.type));

  const { collisionCount } = deployment.status ?? {};
  const status: DeploymentStatus = {
    ...counts,
    ...(conditions.length > 0 ? { conditions } : {}),
    ...(collisionCount === undefined ? {} : { collisionCount }),
  };
  return {
    status,
    changed: !deepEqual(deployment.status ?? {}, status),
    complete,
    stalled: progress?.condition.reason === 'ProgressDeadlineExceeded',
    deadlineInMs: progress?.deadlineInMs,
  };
}

function rank(order: readonly string[], type: string): number {
  const index = order.indexOf(type);
  return index < 0 ? order.length : index;
}

type Counts = Omit<DeploymentStatus, 'conditions' | 'collisionCount'>;

function countsOf(deployment: Deployment, replicaSets: readonly ReplicaSet[]): Counts {
  const fresh = findNewReplicaSet(deployment, replicaSets);
  const total = (of: (set: ReplicaSet) => number | undefined) =>
    replicaSets.reduce((count, set) => count + (of(set) ?? 0), 0);
  const wanted = total((set) => set.spec?.replicas ?? 1);
  const availableReplicas = total((set) => set.status?.availableReplicas);
  return {
    ...nonZero('observedGeneration', deployment.metadata.generation ?? 0),
    ...nonZero(
      'replicas',
      total((set) => set.status?.replicas),
    ),
    ...nonZero('updatedReplicas', fresh?.status?.replicas ?? 0),
    ...nonZero(
      'readyReplicas',
      total((set) => set.status?.readyReplicas),
    ),
    ...nonZero('availableReplicas', availableReplicas),
    ...nonZero('unavailableReplicas', Math.max(0, wanted - availableReplicas)),
    terminatingReplicas: total((set) => set.status?.terminatingReplicas),
  };
}

function nonZero<K extends keyof Counts>(key: K, value: number): Partial<Record<K, number>> {
  return value === 0 ? {} : ({ [key]: value } as Record<K, number>);
}

/** Returns true if every replica is updated and available, and no old replica is left. */
function isComplete(deployment: Deployment, counts: Counts): boolean {
  const replicas = deployment.spec?.replicas ?? 1;
  return (
    (counts.updatedReplicas ?? 0) === replicas &&
    (counts.replicas ?? 0) === replicas &&
    (counts.availableReplicas ?? 0) === replicas
  );
}

/** Returns true if each ReplicaSet has the size that it has after the rollout, and its status is about that size. */
function haveFinalSizes(deployment: Deployment, replicaSets: readonly ReplicaSet[]): boolean {
  const fresh = findNewReplicaSet(deployment, replicaSets);
  return replicaSets.every(
    (set) =>
      desiredReplicasOf(set) === (set === fresh ? (deployment.spec?.replicas ?? 1) : 0) &&
      (set.status?.observedGeneration ?? 0) >= (set.metadata.generation ?? 0),
  );
}

type NewCondition = { type: string; status: 'True' | 'False' | 'Unknown'; reason: string; message: string };

function available(deployment: Deployment, counts: Counts): NewCondition {
  const replicas = deployment.spec?.replicas ?? 1;
  const enough = (counts.availableReplicas ?? 0) >= replicas - resolveRollingUpdateLimits(deployment).maxUnavailable;
  return enough
    ? {
        type: 'Available',
        status: 'True',
        reason: 'MinimumReplicasAvailable',
        message: 'Deployment has minimum availability.',
      }
    : {
        type: 'Available',
        status: 'False',
        reason: 'MinimumReplicasUnavailable',
        message: 'Deployment does not have minimum availability.',
      };
}

interface Progress {
  condition: NewCondition;
  /** True if the rollout has just made progress, which restarts the deadline. */
  updated: boolean;
  deadlineInMs: number | undefined;
}

/** Returns the Progressing condition, or undefined if the Deployment has no progress deadline. */
function progressing(input: DeploymentStatusInput, counts: Counts, complete: boolean): Progress | undefined {
  const { deployment, replicaSets } = input;
  const deadline = deployment.spec?.progressDeadlineSeconds ?? 600;
  if (deadline === NO_DEADLINE) return undefined;
  const before = findCondition(deployment.status?.conditions, 'Progressing');
  const fresh = findNewReplicaSet(deployment, replicaSets);
  const name = `"${(fresh ?? deployment).metadata.name ?? ''}"`;
  // With Recreate there is no new ReplicaSet while the old Pods terminate.
  const subject = `${fresh === undefined ? 'Deployment' : 'ReplicaSet'} ${name}`;
  const progressWith = (status: 'True' | 'False' | 'Unknown', reason: string, message: string): Progress => ({
    condition: { type: 'Progressing', status, reason, message },
    updated: true,
    deadlineInMs: status === 'True' && reason !== 'NewReplicaSetAvailable' ? deadline * 1000 : undefined,
  });

  if (deployment.spec?.paused === true) {
    const isKnown = before?.reason === 'DeploymentPaused' || before?.reason === 'ProgressDeadlineExceeded';
    return isKnown ? keep(before) : progressWith('Unknown', 'DeploymentPaused', 'Deployment is paused');
  }
  if (before?.reason === 'DeploymentPaused')
    return progressWith('Unknown', 'DeploymentResumed', 'Deployment is resumed');
  // After a complete rollout, scaling or losing Pods does not start a new rollout, and the progress deadline does not
  // apply.
  const isOver =
    before?.reason === 'NewReplicaSetAvailable' && (counts.replicas ?? 0) === (counts.updatedReplicas ?? 0);
  if (isOver && before.message?.includes(name) === true) return keep(before);
  if (complete)
    return progressWith('True', 'NewReplicaSetAvailable', `ReplicaSet ${name} has successfully progressed.`);
  if (input.failure !== undefined && fresh === undefined)
    return progressWith('False', 'ReplicaSetCreateError', `Failed to create new replica set ${input.failure}`);
  const isNew = fresh !== undefined && isNews(fresh, before);
  // For a new ReplicaSet the stored counts belong to the previous template, so they cannot be compared.
  if (isNew ? (counts.updatedReplicas ?? 0) > 0 : madeProgress(deployment, counts))
    return progressWith('True', 'ReplicaSetUpdated', `${subject} is progressing.`);
  // Recreate can wait for old Pods before any progress was reported. Without a condition, its deadline would never start.
  if (before === undefined && fresh === undefined && replicaSets.length > 0)
    return progressWith('True', 'ReplicaSetUpdated', `${subject} is progressing.`);
  if (isNew) {
    // A ReplicaSet that is older than its Deployment was adopted.
    return (fresh.metadata.creationTimestamp ?? '') < (deployment.metadata.creationTimestamp ?? '')
      ? progressWith('True', 'FoundNewReplicaSet', `Found new replica set ${name}`)
      : progressWith('True', 'NewReplicaSetCreated', `Created new replica set ${name}`);
  }
  return waiting(input, before, { deadline, subject });
}

function keep(before: DeploymentCondition | undefined, deadlineInMs?: number): Progress | undefined {
  return before === undefined ? undefined : { condition: before as NewCondition, updated: false, deadlineInMs };
}

/**
 * Returns true if the ReplicaSet was created after the condition last changed. It returns false for an old ReplicaSet
 * that becomes current again.
 */
function isNews({ metadata }: ReplicaSet, before: DeploymentCondition | undefined): boolean {
  if (before === undefined) return true;
  const [, named] = /"([^"]*)"/.exec(before.message ?? '') ?? [];
  const isAnothers = named !== undefined && named !== metadata.name;
  return isAnothers && (metadata.creationTimestamp ?? '') >= (before.lastUpdateTime ?? '');
}

function waiting(
  { nowMs }: DeploymentStatusInput,
  before: DeploymentCondition | undefined,
  { deadline, subject }: { deadline: number; subject: string },
): Progress | undefined {
  const isTimed = before !== undefined && !UNTIMED.has(before.reason ?? '');
  if (!isTimed) return keep(before);
  const leftMs = (Date.parse(before.lastUpdateTime ?? '') || nowMs) + deadline * 1000 - nowMs;
  if (leftMs > 0) return keep(before, leftMs);
  const message = `${subject} has timed out progressing.`;
  const condition = { type: 'Progressing', status: 'False', reason: 'ProgressDeadlineExceeded', message } as const;
  return { condition, updated: true, deadlineInMs: undefined };
}

function madeProgress(deployment: Deployment, counts: Counts): boolean {
  const before = deployment.status ?? {};
  const oldNow = (counts.replicas ?? 0) - (counts.updatedReplicas ?? 0);
  const oldBefore = (before.replicas ?? 0) - (before.updatedReplicas ?? 0);
  return (
    (counts.updatedReplicas ?? 0) > (before.updatedReplicas ?? 0) ||
    oldNow < oldBefore ||
    (counts.readyReplicas ?? 0) > (before.readyReplicas ?? 0) ||
    (counts.availableReplicas ?? 0) > (before.availableReplicas ?? 0)
  );
}

/**
 * Returns the ReplicaFailure condition of a ReplicaSet that cannot create Pods, preferring that of the new ReplicaSet.
 */
function failureCondition(deployment: Deployment, replicaSets: readonly ReplicaSet[]): NewCondition | undefined {
  const fresh = findNewReplicaSet(deployment, replicaSets);
  for (const set of fresh === undefined ? replicaSets : [fresh, ...replicaSets]) {
    const condition = findCondition(set.status?.conditions, 'ReplicaFailure');
    if (condition === undefined) continue;
    const { reason = '', message = '' } = condition;
    return { type: 'ReplicaFailure', status: condition.status as 'True', reason, message };
  }
  return undefined;
}

function put(
  list: DeploymentCondition[],
  deployment: Deployment,
  condition: NewCondition,
  nowMs: number,
  restart = false,
): void {
  const now = formatTime(nowMs);
  const before = findCondition(deployment.status?.conditions, condition.type);
  // Keep the first message while the reason is unchanged, because the names in the message change with each attempt.
  const same = before !== undefined && before.status === condition.status && before.reason === condition.reason;
  if (same && !restart) {
    list.push(before);
    return;
  }
  const lastTransitionTime = before?.status === condition.status ? (before.lastTransitionTime ?? now) : now;
  const { type, status, reason, message } = condition;
  list.push({ type, status, lastUpdateTime: now, lastTransitionTime, reason, message });
}
