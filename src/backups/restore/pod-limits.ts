/**
 * Applies LimitRanges and ResourceQuotas to Pods that do not exist yet, with the code of admission. A dry run cannot do
 * that: it would meet today's limits, which the restore may replace, and count the Pods that the restore stops. Pure.
 */
import { deepCopy } from '#src/api/object.ts';
import type { Container } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { LimitRange, ResourceQuota } from '#src/api/objects/policy.ts';
import { compareQuantity, parseQuantity } from '#src/api/quantity.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { requireBuiltInKind } from '#src/server/registry/admission/attributes.ts';
import { applyLimitRangeDefaults, podLimitRangeViolations } from '#src/server/registry/admission/limit-ranger.ts';
import {
  formatQuotaUnits,
  quotaAppliesTo,
  quotaUsageOf,
  toQuotaUnits,
} from '#src/server/registry/admission/quota-usage.ts';
import { describeUnnamedQuotaResources } from '#src/server/registry/admission/resource-quota.ts';
import type { NamedObject } from '#src/server/registry/reads/raw.ts';
import type { ObjectWithKind } from './namespace.ts';

const POD = requireBuiltInKind('', 'v1', 'pods');

export interface PodLimits {
  ranges: LimitRange[];
  quotas: ResourceQuota[];
}

export interface PodDemand {
  pod: Pod;
  count: number;
}

export function podLimitsIn(objects: readonly ObjectWithKind[]): PodLimits {
  const all = (resource: string): unknown[] =>
    objects.flatMap(({ kind, object }) => (kind.group === '' && kind.resource === resource ? [object] : []));
  return { ranges: all('limitranges') as LimitRange[], quotas: all('resourcequotas') as ResourceQuota[] };
}

const containersOf = ({ spec }: Pod): Container[] => [...(spec?.containers ?? []), ...(spec?.initContainers ?? [])];

export function withDefaultResources(given: Pod, { ranges }: PodLimits): Pod {
  const pod = deepCopy(given);
  // The API does this for a Pod before any LimitRange, and does not do it for a template.
  for (const { resources } of containersOf(pod))
    if (resources?.limits !== undefined) resources.requests = { ...resources.limits, ...resources.requests };
  for (const range of ranges) applyLimitRangeDefaults(pod, range);
  return pod;
}

/** Returns why the limits refuse this Pod even in an empty namespace; undefined if they do not. */
export function findLimitViolation(pod: Pod, { ranges, quotas }: PodLimits): string | undefined {
  for (const { name, resources: { requests = {}, limits = {} } = {} } of containersOf(pod))
    for (const [resource, limit] of Object.entries(limits))
      if (compareQuantity(parseQuantity(requests[resource] ?? '0'), parseQuantity(limit)) > 0)
        return `the container ${name} requests more ${resource} than its default limit of ${limit}`;
  return [
    ...ranges.flatMap((one) =>
      podLimitRangeViolations(pod, one).map((why) => `LimitRange ${one.metadata.name}: ${why}`),
    ),
    ...quotas.filter((one) => appliesTo(one, pod)).flatMap((one) => describeUnnamedQuotaResources(one, pod) ?? []),
  ][0];
}

/** Returns which quota has no room for `own` beside `others`; undefined if all have. */
export function findExceededQuota(
  own: PodDemand,
  others: readonly PodDemand[],
  { quotas }: PodLimits,
): string | undefined {
  for (const quota of quotas)
    for (const [resource, hard] of Object.entries(quota.spec?.hard ?? {})) {
      // The time matters only for Pods that are being deleted, and none of these is.
      const unitsOf = ({ pod, count }: PodDemand): number =>
        appliesTo(quota, pod) ? count * (quotaUsageOf(POD, pod as NamedObject, 0).get(resource) ?? 0) : 0;
      const needed = unitsOf(own);
      if (needed === 0) continue;
      const taken = others.reduce((sum, one) => sum + unitsOf(one), 0);
      if (needed + taken <= toQuotaUnits(resource, parseQuantity(hard))) continue;
      const shown = (units: number): string => formatQuotaUnits(resource, units, hard);
      return `${FIXED_TEXTS.quotaExceeded}: ${quota.metadata.name} allows ${resource}=${hard}; they need ${shown(needed)}, and other Pods ${shown(taken)}`;
    }
  return undefined;
}

const appliesTo = (quota: ResourceQuota, pod: Pod): boolean => quotaAppliesTo(quota, POD, pod as NamedObject);
