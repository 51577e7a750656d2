/**
 * Computes the replicas of each ReplicaSet of a Deployment: in a rollout, and when the number changes in the middle of one.
 * Pure.
 * After kubernetes/pkg/controller/deployment (rolling.go, sync.go, util), 1.36.
 */
import { resolvePercent } from '#src/api/int-or-string.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';

export const DESIRED_REPLICAS_ANNOTATION = 'deployment.kubernetes.io/desired-replicas';
export const MAX_REPLICAS_ANNOTATION = 'deployment.kubernetes.io/max-replicas';

export interface ReplicaSetScaleStep {
  readonly name: string;
  readonly from: number;
  readonly to: number;
}

export const desiredReplicasOf = (set: ReplicaSet) => set.spec?.replicas ?? 1;
/**
 * Returns a ReplicaSet's available Pods, capped at its desired size. The status may lag behind a scale-down, and
 * counting more would delete too many Pods.
 */
const available = (set: ReplicaSet) => Math.min(set.status?.availableReplicas ?? 0, desiredReplicasOf(set));
export const sumNumbers = (numbers: readonly number[]) => numbers.reduce((total, n) => total + n, 0);
export const makeReplicaSetScaleStep = (set: ReplicaSet, to: number): ReplicaSetScaleStep => ({
  name: set.metadata.name ?? '',
  from: desiredReplicasOf(set),
  to,
});

export interface RollingUpdateLimits {
  readonly maxSurge: number;
  readonly maxUnavailable: number;
}

/**
 * Resolves maxSurge (rounded up) and maxUnavailable (rounded down). If both are zero a rollout could never progress, so
 * maxUnavailable becomes 1 (ResolveFenceposts).
 */
export function resolveRollingUpdateLimits(deployment: Deployment): RollingUpdateLimits {
  const replicas = deployment.spec?.replicas ?? 1;
  // With Recreate there may be no Pods for a while, but the Deployment counts as available only with all of them.
  if (deployment.spec?.strategy?.type === 'Recreate') return { maxSurge: 0, maxUnavailable: 0 };
  const rolling = deployment.spec?.strategy?.rollingUpdate;
  const maxSurge = resolvePercent(rolling?.maxSurge ?? '25%', replicas, 'up') ?? 0;
  const maxUnavailable = resolvePercent(rolling?.maxUnavailable ?? '25%', replicas, 'down') ?? 0;
  if (maxSurge === 0 && maxUnavailable === 0) return { maxSurge: 0, maxUnavailable: Math.min(1, replicas) };
  return { maxSurge, maxUnavailable: Math.min(maxUnavailable, replicas) };
}

export function scaleUpNewReplicaSet(
  deployment: Deployment,
  fresh: ReplicaSet,
  old: readonly ReplicaSet[],
): ReplicaSetScaleStep | undefined {
  const replicas = deployment.spec?.replicas ?? 1;
  const now = desiredReplicasOf(fresh);
  if (now === replicas) return undefined;
  if (now > replicas) return makeReplicaSetScaleStep(fresh, replicas);
  const room =
    replicas + resolveRollingUpdateLimits(deployment).maxSurge - sumNumbers([now, ...old.map(desiredReplicasOf)]);
  return room <= 0 ? undefined : makeReplicaSetScaleStep(fresh, now + Math.min(room, replicas - now));
}

/**
 * Scales down old ReplicaSets, oldest first: first their unhealthy Pods, which costs no availability, then as many Pods
 * as maxUnavailable allows.
 */
export function scaleDownOldReplicaSets(
  deployment: Deployment,
  fresh: ReplicaSet,
  old: readonly ReplicaSet[],
): ReplicaSetScaleStep[] {
  const oldTotal = sumNumbers(old.map(desiredReplicasOf));
  if (oldTotal === 0) return [];
  const replicas = deployment.spec?.replicas ?? 1;
  const minAvailable = replicas - resolveRollingUpdateLimits(deployment).maxUnavailable;
  const freshUnavailable = desiredReplicasOf(fresh) - available(fresh);
  const removable =
    sumNumbers([desiredReplicasOf(fresh), ...old.map(desiredReplicasOf)]) - minAvailable - freshUnavailable;
  if (removable <= 0) return [];

  const target = new Map(old.map((set) => [set, desiredReplicasOf(set)]));
  let unhealthyLeft = removable;
  for (const set of old.toSorted(compareReplicaSetAge)) {
    const unhealthy = Math.max(0, desiredReplicasOf(set) - available(set));
    const less = Math.min(unhealthyLeft, unhealthy);
    target.set(set, desiredReplicasOf(set) - less);
    unhealthyLeft -= less;
  }
  let spare = sumNumbers([available(fresh), ...old.map(available)]) - minAvailable;
  for (const set of old.toSorted(compareReplicaSetAge)) {
    const left = target.get(set) ?? 0;
    // Unhealthy Pods were not available, so their removal above does not reduce `spare`.
    const less = Math.max(0, Math.min(spare, left));
    target.set(set, left - less);
    spare -= less;
  }
  return old
    .filter((set) => target.get(set) !== desiredReplicasOf(set))
    .map((set) => makeReplicaSetScaleStep(set, target.get(set) ?? 0));
}

/** Returns true if spec.replicas has changed since the ReplicaSets were last scaled. */
export function isScalingEvent(deployment: Deployment, replicaSets: readonly ReplicaSet[]): boolean {
  return replicaSets.some((set) => hasStaleDesiredReplicas(deployment, set));
}

export function hasStaleDesiredReplicas(deployment: Deployment, set: ReplicaSet): boolean {
  const desired = set.metadata.annotations?.[DESIRED_REPLICAS_ANNOTATION];
  return desiredReplicasOf(set) > 0 && desired !== undefined && Number(desired) !== (deployment.spec?.replicas ?? 1);
}

/**
 * Distributes a change of spec.replicas over the ReplicaSets in proportion to their sizes, as needed in the middle of a
 * rollout (sync.go scale).
 */
export function scaleReplicaSetsProportionally(
  deployment: Deployment,
  fresh: ReplicaSet | undefined,
  old: readonly ReplicaSet[],
): ReplicaSetScaleStep[] {
  const replicas = deployment.spec?.replicas ?? 1;
  const all = [...(fresh === undefined ? [] : [fresh]), ...old];
  const active = all.filter((set) => desiredReplicasOf(set) > 0);
  const only =
    active.length === 0
      ? (fresh ?? old.toSorted(compareReplicaSetAge).at(-1))
      : active.length === 1
        ? active[0]
        : undefined;
  if (only !== undefined) return desiredReplicasOf(only) === replicas ? [] : [makeReplicaSetScaleStep(only, replicas)];
  if (fresh !== undefined && desiredReplicasOf(fresh) === replicas && available(fresh) === replicas) {
    return old.filter((set) => desiredReplicasOf(set) > 0).map((set) => makeReplicaSetScaleStep(set, 0));
  }
  if (active.length === 0 || deployment.spec?.strategy?.type === 'Recreate') return [];

  const total = sumNumbers(all.map(desiredReplicasOf));
  const allowed = replicas > 0 ? replicas + resolveRollingUpdateLimits(deployment).maxSurge : 0;
  const toAdd = allowed - total;
  // Sort larger ReplicaSets first. Among ReplicaSets of equal size, the newer comes first when scaling up, and the
  // older when scaling down.
  const order = active.toSorted(
    (a, b) =>
      desiredReplicasOf(b) - desiredReplicasOf(a) ||
      (toAdd > 0 ? compareReplicaSetAge(b, a) : compareReplicaSetAge(a, b)),
  );
  const target = new Map<ReplicaSet, number>();
  let added = 0;
  for (const set of order) {
    const share = toAdd === 0 ? 0 : proportion(deployment, set, { toAdd, added, allowed });
    target.set(set, desiredReplicasOf(set) + share);
    added += share;
  }
  const first = order[0];
  if (first !== undefined && toAdd !== 0) {
    target.set(first, Math.max(0, (target.get(first) ?? 0) + toAdd - added));
  }
  return order
    .filter((set) => target.get(set) !== desiredReplicasOf(set))
    .map((set) => makeReplicaSetScaleStep(set, target.get(set) ?? 0));
}

function proportion(
  deployment: Deployment,
  set: ReplicaSet,
  { toAdd, added, allowed }: { toAdd: number; added: number; allowed: number },
): number {
  if (desiredReplicasOf(set) === 0 || toAdd === added) return 0;
  const before = Number(set.metadata.annotations?.[MAX_REPLICAS_ANNOTATION] ?? 0) || (deployment.status?.replicas ?? 0);
  const size = before === 0 ? desiredReplicasOf(set) : Math.round((desiredReplicasOf(set) * allowed) / before);
  const share = size - desiredReplicasOf(set);
  const left = toAdd - added;
  return toAdd > 0 ? Math.min(share, left) : Math.max(share, left);
}

/** Returns the annotations that record on a ReplicaSet the Deployment size for which it was scaled. */
export function deploymentSizeAnnotations(deployment: Deployment): Record<string, string> {
  const replicas = deployment.spec?.replicas ?? 1;
  return {
    [DESIRED_REPLICAS_ANNOTATION]: String(replicas),
    [MAX_REPLICAS_ANNOTATION]: String(replicas + resolveRollingUpdateLimits(deployment).maxSurge),
  };
}

export function compareReplicaSetAge(a: ReplicaSet, b: ReplicaSet): number {
  const left = a.metadata.creationTimestamp ?? '';
  const right = b.metadata.creationTimestamp ?? '';
  if (left !== right) return left < right ? -1 : 1;
  return (a.metadata.name ?? '') < (b.metadata.name ?? '') ? -1 : 1;
}
