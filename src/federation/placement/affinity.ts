/** Matches clusters against the affinity of a placement, a weight rule or an override. */
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import type { PlacementCluster } from './member.ts';
import type { ClusterAffinity, FieldRequirement } from './policy.ts';

/**
 * Returns true if the cluster matches all terms of the affinity and is not excluded. An empty affinity matches every
 * cluster.
 */
export function matchesClusterAffinity(affinity: ClusterAffinity | undefined, member: PlacementCluster): boolean {
  if (affinity === undefined) return true;
  const { exclude, clusterNames, labelSelector, fieldSelector } = affinity;
  if (exclude?.includes(member.name) === true) return false;
  if (clusterNames !== undefined && clusterNames.length > 0 && !clusterNames.includes(member.name)) return false;
  if (labelSelector !== undefined && !labelSelectorMatcher(labelSelector).matches(member.labels)) return false;
  return (fieldSelector?.matchExpressions ?? []).every((one) => matchesField(one, member));
}

/**
 * Matches a field requirement. A cluster may have several zones: `In` needs one of them to be listed, and `NotIn` none.
 */
function matchesField({ key, operator, values = [] }: FieldRequirement, member: PlacementCluster): boolean {
  const has = clusterFieldValues(member, key);
  const isIn = has.some((value) => values.includes(value));
  return operator === 'NotIn' ? !isIn : isIn;
}

export function clusterFieldValues(member: PlacementCluster, field: string): string[] {
  if (field === 'cluster') return [member.name];
  if (field === 'zone') return member.zones;
  const value = field === 'region' ? member.region : field === 'provider' ? member.provider : undefined;
  return value === undefined || value === '' ? [] : [value];
}
