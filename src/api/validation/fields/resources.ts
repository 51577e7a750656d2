/** Validation rules for the requests and limits of containers and Pods. */
import { qualifiedNameErrors } from '../../names.ts';
import type { ResourceRequirements } from '../../objects/container.ts';
import type { PodSpec } from '../../objects/pod.ts';
import { parseResourceAmounts, podRequests } from '../../pod-requests.ts';
import { isQuantity, parseQuantity } from '../../quantity.ts';
import type { ValidationCauses } from '../causes.ts';
import { CONTAINER_RESOURCE_PATTERN, isExtendedResource, isFractionalQuantity } from '../vocabulary.ts';
import {
  checkContainerResourceName,
  type CheckContext,
  checkDnsLabel,
  checkMapKeys,
  FIELD_REQUIRED,
  type FieldRuleTable,
  mustHaveUniqueItems,
  mustSatisfy,
} from './checks.ts';

const HUGE_PAGES = 'hugepages-';
const noQuotaPrefix = mustSatisfy(
  (name: string) => !isExtendedResource(name) || !name.startsWith('requests.'),
  "an extended resource must not start with 'requests.'",
);

export const RESOURCE_FIELD_RULES: FieldRuleTable = {
  'core.v1.ResourceRequirements': {
    always: { 'limits requests': [resourceAmounts], whole: [requestsWithinLimits] },
    external: {
      claims: [mustHaveUniqueItems('name', 'request')],
      'limits requests': [checkMapKeys(checkContainerResourceName), checkMapKeys(noQuotaPrefix)],
    },
  },
  'core.v1.ResourceClaim': { external: { name: [FIELD_REQUIRED], request: [checkDnsLabel] } },
};

/** Parses a quantity into billionths; undefined for an invalid one, which other rules report. */
export const nanosOfQuantity = (text: string | undefined): bigint | undefined =>
  text !== undefined && isQuantity(text) ? parseQuantity(text).nano : undefined;

/**
 * Returns true for devices and huge pages. They cannot be overcommitted, so a request for them must equal its limit.
 */
export const isExclusiveResource = (name: string): boolean => isExtendedResource(name) || name.startsWith(HUGE_PAGES);

function resourceAmounts(causes: ValidationCauses, field: string, amounts: Record<string, string>): void {
  for (const [name, amount] of Object.entries(amounts)) {
    const at = `${field}[${name}]`;
    causes.invalidEach(at, name, qualifiedNameErrors(name));
    if (!name.includes('/') && name !== 'storage' && !CONTAINER_RESOURCE_PATTERN.test(name))
      causes.invalid(at, name, 'must be a standard resource type or fully qualified');
    causes.nonNegativeQuantity(at, amount);
    if (isExtendedResource(name) && isFractionalQuantity(amount)) causes.invalid(at, amount, 'must be an integer');
  }
}

function requestsWithinLimits(
  causes: ValidationCauses,
  field: string,
  { requests, limits }: ResourceRequirements,
): void {
  if (requests === undefined || limits === undefined) return;
  for (const [name, request] of Object.entries(requests))
    if (isGreaterQuantity(request, limits[name]))
      causes.invalid(`${field}.requests`, request, `must be less than or equal to ${name} limit of ${limits[name]}`);
}

/** Returns true if both quantities are valid, and the first is greater. */
export function isGreaterQuantity(value: string, bound: string | undefined): boolean {
  const most = nanosOfQuantity(bound);
  return most !== undefined && (nanosOfQuantity(value) ?? most) > most;
}

export function checkNotOvercommitted(
  causes: ValidationCauses,
  field: string,
  { requests = {}, limits = {} }: ResourceRequirements,
): void {
  for (const [name, request] of Object.entries(requests)) {
    if (!isExclusiveResource(name)) continue;
    const limit = limits[name];
    if (limit === undefined)
      causes.required(`${field}.limits`, `must be set for ${name}, which cannot be overcommitted`);
    else if (isQuantity(limit) && isQuantity(request) && nanosOfQuantity(limit) !== nanosOfQuantity(request))
      causes.invalid(`${field}.requests`, request, `must be equal to ${name} limit of ${limit}`);
  }
}

export function checkHugePages(causes: ValidationCauses, field: string, resources: ResourceRequirements): void {
  let hasPages = false;
  let hasOthers = false;
  for (const sort of ['limits', 'requests'] as const)
    for (const [name, amount] of Object.entries(resources[sort] ?? {})) {
      hasOthers ||= name === 'cpu' || name === 'memory';
      if (!name.startsWith(HUGE_PAGES)) continue;
      hasPages = true;
      const page = nanosOfQuantity(name.slice(HUGE_PAGES.length)) ?? 0n;
      if (page <= 0n || (nanosOfQuantity(amount) ?? 0n) % page !== 0n)
        causes.invalid(`${field}.${sort}[${name}]`, amount, 'must be a multiple of the size of a page');
    }
  if (hasPages && !hasOthers) causes.forbidden(field, 'huge pages require cpu or memory');
}

export function checkPodResources(
  causes: ValidationCauses,
  field: string,
  { resources, os }: PodSpec,
  context: CheckContext,
): void {
  if (resources === undefined) return;
  if (os?.name === 'windows') {
    causes.forbidden(`${field}.resources`, 'may not be set for a windows pod');
    return;
  }
  if (resources.claims !== undefined)
    causes.forbidden(`${field}.resources.claims`, 'claims may not be set for Resources at pod-level');
  context.checkAs(causes, `${field}.resources`, resources, 'io.k8s.api.core.v1.ResourceRequirements');
  checkHugePages(causes, `${field}.resources`, resources);
  for (const sort of ['limits', 'requests'] as const)
    for (const name of Object.keys(resources[sort] ?? {}))
      if (name.includes('/') || name.endsWith('storage'))
        causes.notSupported(`${field}.resources.${sort}[${name}]`, name, ['cpu', 'hugepages-', 'memory']);
}

/**
 * Checks that the containers' resources fit into the Pod-level ones, which are all that the scheduler reserves
 * (KEP-2837).
 */
export function checkContainersFitPod(
  causes: ValidationCauses,
  field: string,
  { resources, containers = [], initContainers }: Partial<PodSpec>,
): void {
  if (resources === undefined) return;
  const needed = podRequests({ metadata: {}, spec: { containers, initContainers } });
  for (const [name, amount] of Object.entries(parseResourceAmounts(resources.requests)))
    if (amount < (needed[name] ?? -Infinity))
      causes.invalid(
        `${field}.resources.requests[${name}]`,
        resources.requests?.[name],
        'must be at least what the containers request together',
      );
  for (const [index, container] of containers.entries())
    for (const [name, limit] of Object.entries(container.resources?.limits ?? {}))
      if ((nanosOfQuantity(limit) ?? 0n) > (nanosOfQuantity(resources.limits?.[name]) ?? Infinity))
        causes.invalid(
          `${field}.containers[${index}].resources.limits[${name}]`,
          limit,
          "must not exceed the Pod's own limit",
        );
}
