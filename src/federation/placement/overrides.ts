/** Applies OverridePolicies and ClusterOverridePolicies, which make an object's copies differ between clusters. */
import { type ResourceSelector, selectorMatchPrecision } from '#src/api/policy-selection.ts';
import type { KubeObject } from '#src/api/object.ts';
import { matchesClusterAffinity } from './affinity.ts';
import type { PlacementCluster } from './member.ts';
import { applyOverriders, type OverridePolicyOverriders } from './overriders.ts';
import type { ClusterAffinity } from './policy.ts';

export interface OverrideSpec {
  resourceSelectors?: ResourceSelector[];
  overrideRules?: { targetCluster?: ClusterAffinity; overriders: OverridePolicyOverriders }[];
  /** The older form of a policy, with a single rule. */
  targetCluster?: ClusterAffinity;
  overriders?: OverridePolicyOverriders;
}

/** An OverridePolicy when it has a namespace, else a ClusterOverridePolicy. */
export interface OverridePolicy extends KubeObject {
  spec: OverrideSpec;
}

/**
 * Builds an object's copy for one cluster, without changing the object. All matching override policies apply:
 * cluster-wide policies first, and less specific before more specific, so the most specific policy in the object's
 * namespace wins.
 * @throws FEDERATION_OVERRIDE, naming the policy and the field.
 */
export function applyOverridePolicies<T extends KubeObject>(
  object: T,
  policies: OverridePolicy[],
  member: PlacementCluster,
): T {
  const namespace = object.metadata?.namespace;
  const matching = policies
    .filter(({ metadata }) => metadata?.namespace === undefined || metadata.namespace === namespace)
    .map((policy) => ({ policy, precision: precisionOf(policy, object) }))
    .filter(({ precision }) => precision >= 0)
    .toSorted(
      (a, b) =>
        Number(a.policy.metadata?.namespace !== undefined) - Number(b.policy.metadata?.namespace !== undefined) ||
        a.precision - b.precision ||
        ((a.policy.metadata?.name ?? '') < (b.policy.metadata?.name ?? '') ? -1 : 1),
    );
  let copy = object;
  for (const { policy } of matching) {
    for (const { targetCluster, overriders } of rulesOf(policy.spec)) {
      if (matchesClusterAffinity(targetCluster, member)) copy = applyOverriders(copy, overriders, nameOf(policy));
    }
  }
  return copy;
}

/**
 * How specifically a policy selects an object; -1 if it does not match. A policy without selectors matches every
 * object.
 */
function precisionOf({ spec }: OverridePolicy, object: KubeObject): number {
  if (spec.resourceSelectors === undefined || spec.resourceSelectors.length === 0) return 0;
  const found = selectorMatchPrecision(spec.resourceSelectors, object);
  return found === 0 ? -1 : found;
}

const rulesOf = (spec: OverrideSpec): NonNullable<OverrideSpec['overrideRules']> =>
  spec.overrideRules ?? (spec.overriders === undefined ? [] : [{ overriders: spec.overriders, ...target(spec) }]);

const target = ({ targetCluster }: OverrideSpec): { targetCluster?: ClusterAffinity } =>
  targetCluster === undefined ? {} : { targetCluster };

const nameOf = ({ metadata = {} }: OverridePolicy): string =>
  metadata.namespace === undefined
    ? `ClusterOverridePolicy ${metadata.name}`
    : `OverridePolicy ${metadata.namespace}/${metadata.name}`;
