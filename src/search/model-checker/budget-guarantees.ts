/**
 * The guarantees of a PodDisruptionBudget, written from Kubernetes' documentation. A budget limits only evictions, so it
 * is judged at the moment of each, and not by the Pods that a rollout or a fault leaves.
 */
import { controllerOf, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { broken, type CheckAnswer, HOLDS, notApplicable } from '#src/sim/check.ts';
import {
  countPods,
  guarantee,
  type Guarantee,
  hasEnded,
  isLive,
  isServingPod,
  replicasOf,
  resolve,
  type StoryView,
  whenQuiet,
} from './guarantees.ts';
import { keyOfStoryObject, type KindFacts } from './kind-facts.ts';

export const BUDGET_GUARANTEES: readonly Guarantee[] = [
  guarantee('disruptionBudget', 'PodDisruptionBudget', checkEvictions),
  guarantee('converges', 'PodDisruptionBudget', whenQuiet(checkBudgetAtRest)),
];

const SCALED_KINDS = ['ReplicaSet', 'Deployment', 'StatefulSet', 'ReplicationController'] as const;

/** `objects` is the store before the Pod was evicted. */
export function factsAfterEviction(facts: KindFacts, pod: Pod, objects: readonly KubeObject[]): KindFacts {
  if (!isLive(pod) || pod.status?.phase === 'Pending') return {};
  const evictions = { ...facts.evictions };
  for (const budget of objects as PodDisruptionBudget[]) {
    if (budget.kind !== 'PodDisruptionBudget' || !selects(budget, pod)) continue;
    if (!isServingPod(pod) && budget.spec?.unhealthyPodEvictionPolicy === 'AlwaysAllow') continue;
    const { ready, needed } = countBudget(budget, objects);
    const left = ready - (isServingPod(pod) ? 1 : 0);
    const nearest = evictions[keyOfStoryObject(budget)];
    if (needed !== undefined && (nearest === undefined || left - needed < nearest.left - nearest.needed))
      evictions[keyOfStoryObject(budget)] = { left, needed };
  }
  return { evictions };
}

function checkEvictions(budget: PodDisruptionBudget, { facts }: StoryView): CheckAnswer {
  const nearest = facts.evictions?.[keyOfStoryObject(budget)];
  if (nearest === undefined) return notApplicable('no drain evicted a Pod that it selects');
  const { left, needed } = nearest;
  return left >= needed ? HOLDS : broken(`needs ${countPods(needed, 'ready ')}, and an eviction has left ${left}`);
}

function checkBudgetAtRest(budget: PodDisruptionBudget, view: StoryView): CheckAnswer {
  const objects = [...SCALED_KINDS, 'Pod' as const].flatMap((kind) => view.all(kind));
  const { selected, ready, needed } = countBudget(budget, objects);
  if (needed === undefined) return notApplicable('nothing says how many Pods it needs');
  const { currentHealthy = 0, desiredHealthy = 0, disruptionsAllowed = 0, observedGeneration } = budget.status ?? {};
  if (observedGeneration !== budget.metadata.generation) return broken('has no status of its present spec');
  if (currentHealthy !== ready || desiredHealthy !== needed || disruptionsAllowed !== Math.max(0, ready - needed))
    return broken(
      `allows ${disruptionsAllowed} disruptions with ${currentHealthy} of ${desiredHealthy} Pods, and has ${ready} of ${needed}`,
    );
  return selected > 0 ? HOLDS : notApplicable('it selects no Pod');
}

const selects = ({ metadata, spec }: PodDisruptionBudget, pod: Pod): boolean =>
  spec?.selector !== undefined &&
  pod.metadata.namespace === metadata.namespace &&
  labelSelectorMatcher(spec.selector).matches(pod.metadata.labels);

/** `needed` is undefined if it depends on the size of something that is no built-in workload with replicas. */
function countBudget(budget: PodDisruptionBudget, objects: readonly KubeObject[]) {
  const { minAvailable, maxUnavailable } = budget.spec ?? {};
  const pods = (objects as Pod[]).filter((one) => one.kind === 'Pod' && !hasEnded(one) && selects(budget, one));
  const counts = { selected: pods.length, ready: pods.filter(isServingPod).length };
  if (typeof minAvailable === 'number') return { ...counts, needed: minAvailable };
  const ownerOf = (object: KubeObject | undefined): KubeObject | undefined =>
    object &&
    objects.find(
      ({ kind, metadata }) => metadata?.uid === controllerOf(object)?.uid && SCALED_KINDS.some((one) => one === kind),
    );
  const workloads = new Set(pods.map((pod) => ownerOf(ownerOf(pod)) ?? ownerOf(pod)));
  if (workloads.has(undefined) || (minAvailable ?? maxUnavailable) === undefined)
    return { ...counts, needed: undefined };
  const total = workloads.values().reduce((sum, one) => sum + replicasOf(one as Deployment), 0);
  // Both percentages are rounded up.
  const limit = resolve(minAvailable ?? maxUnavailable, total, Math.ceil);
  return { ...counts, needed: minAvailable === undefined ? Math.max(0, total - limit) : limit };
}
