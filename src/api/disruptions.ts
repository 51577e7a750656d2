/**
 * How many Pods a PodDisruptionBudget allows to be evicted now. Pure. Source: Kubernetes 1.36
 * pkg/controller/disruption/disruption.go.
 */
import { type IntOrString, percentOf, resolvePercent } from './int-or-string.ts';
import { controllerOf } from './object.ts';
import type { Pod } from './objects/pod.ts';
import type { PodDisruptionBudget } from './objects/policy.ts';
import { isEnding, isReady } from './pod-state.ts';
import { storedSelectorMatcher } from './selectors.ts';

/** Kinds that own Pods and say how many there should be: kind → apiVersion. */
export const SCALED: Readonly<Record<string, string>> = {
  ReplicaSet: 'apps/v1',
  StatefulSet: 'apps/v1',
  Deployment: 'apps/v1',
  ReplicationController: 'v1',
};

/** Time for which a budget remembers an evicted Pod; after that the Pod is gone or will never go. */
export const DISRUPTED_MS_MAX = 2 * 60_000;

/** The topmost owner of Pods, since a ReplicaSet is scaled during a rollout. */
export interface Scale {
  uid: string;
  replicas: number;
}

export interface Disruptions {
  expectedPods: number;
  desiredHealthy: number;
  currentHealthy: number;
  disruptionsAllowed: number;
  /** Pods without a scalable owner, where the budget needs its replicas. */
  unmanaged: string[];
  /** The reason why the number is unknown; no Pod may be evicted then. */
  failure: string | undefined;
}

/** An absent selector matches no Pod, an empty one every Pod. */
export function selectsPod({ spec }: PodDisruptionBudget, pod: Pod): boolean {
  return spec?.selector !== undefined && storedSelectorMatcher(spec.selector).matches(pod.metadata.labels);
}

/** Returns true if the budget counts the wanted replicas, not the present Pods. */
export function isByScale({ minAvailable, maxUnavailable }: NonNullable<PodDisruptionBudget['spec']>): boolean {
  return maxUnavailable !== undefined || (minAvailable !== undefined && percentOf(minAvailable) !== undefined);
}

export function isHealthy(pod: Pod): boolean {
  return !isEnding(pod) && isReady(pod);
}

/** `pods` are the Pods that the budget selects and counts. `scaleOf` returns undefined when the owner is not known. */
export function countDisruptions(
  { spec = {} }: PodDisruptionBudget,
  pods: readonly Pod[],
  scaleOf: (pod: Pod) => Scale | undefined,
): Disruptions {
  const { minAvailable, maxUnavailable } = spec;
  const currentHealthy = pods.filter(isHealthy).length;
  // A budget with neither field does not say how many Pods may go: none may.
  if (minAvailable === undefined && maxUnavailable === undefined)
    return {
      expectedPods: 0,
      desiredHealthy: 0,
      currentHealthy,
      disruptionsAllowed: 0,
      unmanaged: [],
      failure: undefined,
    };
  const { total, unmanaged, failure } = isByScale(spec)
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

/** The sum of the replicas of all owners; each owner counts once. */
function sumOf(
  pods: readonly Pod[],
  scaleOf: (pod: Pod) => Scale | undefined,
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
