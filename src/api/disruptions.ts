/**
 * Computes how many Pods a PodDisruptionBudget allows to be evicted now. Pure. Source: Kubernetes 1.36
 * pkg/controller/disruption/disruption.go.
 */
import { type IntOrString, parsePercent, resolvePercent } from './int-or-string.ts';
import { controllerOf } from './object.ts';
import type { Pod } from './objects/pod.ts';
import type { PodDisruptionBudget } from './objects/policy.ts';
import { isPodBeingDeleted, isPodReady } from './pod-state.ts';
import { lenientSelectorMatcher } from './selectors.ts';

/** The apiVersion of each kind that owns Pods and has a replica count, keyed by kind. */
export const SCALABLE_OWNER_KINDS: Readonly<Record<string, string>> = {
  ReplicaSet: 'apps/v1',
  StatefulSet: 'apps/v1',
  Deployment: 'apps/v1',
  ReplicationController: 'v1',
};

/**
 * The time for which a budget lists an evicted Pod in disruptedPods. By then the Pod has been deleted, or never will
 * be.
 */
export const DISRUPTED_POD_TIMEOUT_MS = 2 * 60_000;

/**
 * The replica count of the topmost owner of a Pod. The direct owner's count is unsuitable, since a ReplicaSet is scaled
 * during a rollout.
 */
export interface PodOwnerScale {
  uid: string;
  replicas: number;
}

export interface DisruptionBudgetCounts {
  expectedPods: number;
  desiredHealthy: number;
  currentHealthy: number;
  disruptionsAllowed: number;
  /** The names of Pods without a scalable owner, if the budget needs replica counts. */
  unmanaged: string[];
  /** The reason why the expected number of Pods is unknown. No Pod may be evicted then. */
  failure: string | undefined;
}

/** Returns true if a budget selects the Pod. An absent selector matches no Pod, and an empty one matches every Pod. */
export function budgetSelectsPod({ spec }: PodDisruptionBudget, pod: Pod): boolean {
  return spec?.selector !== undefined && lenientSelectorMatcher(spec.selector).matches(pod.metadata.labels);
}

/** Returns true if the budget is computed from the owners' desired replicas rather than from the existing Pods. */
export function budgetNeedsOwnerScale({
  minAvailable,
  maxUnavailable,
}: NonNullable<PodDisruptionBudget['spec']>): boolean {
  return maxUnavailable !== undefined || (minAvailable !== undefined && parsePercent(minAvailable) !== undefined);
}

export function isHealthyPod(pod: Pod): boolean {
  return !isPodBeingDeleted(pod) && isPodReady(pod);
}

/**
 * Computes a budget's status. `pods` are the Pods that the budget selects and counts. `scaleOf` returns undefined if a
 * Pod's owner is unknown.
 */
export function computeDisruptionBudgetCounts(
  { spec = {} }: PodDisruptionBudget,
  pods: readonly Pod[],
  scaleOf: (pod: Pod) => PodOwnerScale | undefined,
): DisruptionBudgetCounts {
  const { minAvailable, maxUnavailable } = spec;
  const currentHealthy = pods.filter(isHealthyPod).length;
  // A budget with neither minAvailable nor maxUnavailable allows no eviction.
  if (minAvailable === undefined && maxUnavailable === undefined)
    return {
      expectedPods: 0,
      desiredHealthy: 0,
      currentHealthy,
      disruptionsAllowed: 0,
      unmanaged: [],
      failure: undefined,
    };
  const { total, unmanaged, failure } = budgetNeedsOwnerScale(spec)
    ? sumOf(pods, scaleOf)
    : { total: pods.length, unmanaged: [], failure: undefined };
  const desiredHealthy =
    maxUnavailable === undefined
      ? countOf(minAvailable ?? 0, total)
      : Math.max(0, total - countOf(maxUnavailable, total));
  const spare = failure !== undefined || total <= 0 ? 0 : Math.max(0, currentHealthy - desiredHealthy);
  return { expectedPods: total, desiredHealthy, currentHealthy, disruptionsAllowed: spare, unmanaged, failure };
}

function countOf(value: IntOrString, total: number): number {
  return resolvePercent(value, total, 'up') ?? 0;
}

/** Returns the sum of the replica counts of the Pods' owners. Each owner is counted once. */
function sumOf(
  pods: readonly Pod[],
  scaleOf: (pod: Pod) => PodOwnerScale | undefined,
): { total: number; unmanaged: string[]; failure: string | undefined } {
  const replicas = new Map<string, number>();
  const unmanaged: string[] = [];
  for (const pod of pods) {
    const name = pod.metadata.name ?? '';
    if (controllerOf(pod) === undefined) {
      unmanaged.push(name);
      continue;
    }
    const scale = scaleOf(pod);
    if (scale === undefined) return { total: 0, unmanaged, failure: `found no controllers for pod "${name}"` };
    replicas.set(scale.uid, scale.replicas);
  }
  return { total: [...replicas.values()].reduce((sum, count) => sum + count, 0), unmanaged, failure: undefined };
}
