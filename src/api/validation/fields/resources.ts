/** Validation rules that relate the requests and limits of containers, Pods, LimitRanges and ResourceQuotas. */
import type { ResourceRequirements } from '../../objects/container.ts';
import type { PodSpec } from '../../objects/pod.ts';
import type { LimitRangeItem, ResourceQuota } from '../../objects/policy.ts';
import { parseResourceAmounts, podRequests } from '../../pod-requests.ts';
import { isQuantity, parseQuantity } from '../../quantity.ts';
import type { ValidationCauses } from '../causes.ts';
import { validateResources } from '../container.ts';
import { isQuotaResource } from '../policy.ts';
import { isExtendedResource } from '../vocabulary.ts';
import { checkContainerResourceName, checkMapKeys, type FieldRuleTable, mustSatisfy } from './checks.ts';

const HUGE_PAGES = 'hugepages-';
const notOfQuotas = mustSatisfy(
  (name: string) => !isExtendedResource(name) || !name.startsWith('requests.'),
  "an extended resource must not start with 'requests.'",
);

export const RESOURCE_FIELD_RULES: FieldRuleTable = {
  'core.v1.PodSpec': { whole: [ownResources, containersFit] },
  'core.v1.Container': { fields: { resources: [notOvercommitted, hugePages] } },
  'core.v1.ResourceRequirements': {
    fields: { 'limits requests': [checkMapKeys(checkContainerResourceName), checkMapKeys(notOfQuotas)] },
  },
  'core.v1.LimitRangeItem': { whole: [reachableRatio, defaultsNotOvercommitted] },
  'core.v1.ResourceQuota': { whole: [scopes] },
};

/** Parses a quantity into billionths; undefined for an invalid one, which other rules report. */
const nanoOf = (text: string | undefined): bigint | undefined =>
  text !== undefined && isQuantity(text) ? parseQuantity(text).nano : undefined;

/**
 * Returns true for devices and huge pages. They cannot be overcommitted, so a request for them must equal its limit.
 */
const isExclusive = (name: string): boolean => isExtendedResource(name) || name.startsWith(HUGE_PAGES);

function notOvercommitted(
  causes: ValidationCauses,
  field: string,
  { requests = {}, limits = {} }: ResourceRequirements,
): void {
  for (const [name, request] of Object.entries(requests)) {
    if (!isExclusive(name)) continue;
    const limit = limits[name];
    if (limit === undefined)
      causes.required(`${field}.limits`, `must be set for ${name}, which cannot be overcommitted`);
    else if (isQuantity(limit) && isQuantity(request) && nanoOf(limit) !== nanoOf(request))
      causes.invalid(`${field}.requests`, request, `must be equal to ${name} limit of ${limit}`);
  }
}

function hugePages(causes: ValidationCauses, field: string, resources: ResourceRequirements): void {
  let hasPages = false;
  let hasOthers = false;
  for (const sort of ['limits', 'requests'] as const)
    for (const [name, amount] of Object.entries(resources[sort] ?? {})) {
      hasOthers ||= name === 'cpu' || name === 'memory';
      if (!name.startsWith(HUGE_PAGES)) continue;
      hasPages = true;
      const page = nanoOf(name.slice(HUGE_PAGES.length)) ?? 0n;
      if (page <= 0n || (nanoOf(amount) ?? 0n) % page !== 0n)
        causes.invalid(`${field}.${sort}[${name}]`, amount, 'must be a multiple of the size of a page');
    }
  if (hasPages && !hasOthers) causes.forbidden(field, 'huge pages require cpu or memory');
}

function ownResources(causes: ValidationCauses, field: string, { resources, os }: PodSpec): void {
  if (resources === undefined) return;
  if (os?.name === 'windows') {
    causes.forbidden(`${field}.resources`, 'may not be set for a windows pod');
    return;
  }
  if (resources.claims !== undefined)
    causes.forbidden(`${field}.resources.claims`, 'claims may not be set for Resources at pod-level');
  validateResources(causes, `${field}.resources`, resources);
  hugePages(causes, `${field}.resources`, resources);
  for (const sort of ['limits', 'requests'] as const)
    for (const name of Object.keys(resources[sort] ?? {}))
      if (name.includes('/') || name.endsWith('storage'))
        causes.notSupported(`${field}.resources.${sort}[${name}]`, name, ['cpu', 'hugepages-', 'memory']);
}

/**
 * Checks that the containers' resources fit into the Pod-level ones, which are all that the scheduler reserves
 * (KEP-2837).
 */
function containersFit(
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
      if ((nanoOf(limit) ?? 0n) > (nanoOf(resources.limits?.[name]) ?? Infinity))
        causes.invalid(
          `${field}.containers[${index}].resources.limits[${name}]`,
          limit,
          "must not exceed the Pod's own limit",
        );
}

function reachableRatio(
  causes: ValidationCauses,
  field: string,
  { min, max, maxLimitRequestRatio = {} }: LimitRangeItem,
): void {
  for (const [name, ratio] of Object.entries(maxLimitRequestRatio)) {
    const least = nanoOf(min?.[name]);
    const most = nanoOf(max?.[name]);
    if (least !== undefined && most !== undefined && (nanoOf(ratio) ?? 0n) * least > most * 1_000_000_000n)
      causes.invalid(`${field}.maxLimitRequestRatio[${name}]`, ratio, `ratio ${ratio} is greater than max/min`);
  }
}

function defaultsNotOvercommitted(causes: ValidationCauses, field: string, item: LimitRangeItem): void {
  for (const [name, request] of Object.entries(item.defaultRequest ?? {})) {
    const limit = item.default?.[name];
    if (isExclusive(name) && limit !== undefined && nanoOf(limit) !== nanoOf(request))
      causes.invalid(`${field}.defaultRequest[${name}]`, request, `must be equal to the default limit of ${limit}`);
  }
}

const OF_PODS = /^(?:pods|(?:requests\.|limits\.)?(?:cpu|memory))$/;
/** The standard resources that a quota with the given scope can count. Any other scope allows the Pod resources. */
const OF_SCOPE: ReadonlyMap<string, RegExp> = new Map([
  ['BestEffort', /^pods$/],
  ['VolumeAttributesClass', /^(?:persistentvolumeclaims|requests\.storage)$/],
]);
const WITHOUT_VALUES = /^(?:(?:Not)?(?:Terminating|BestEffort)|CrossNamespacePodAffinity)$/;

function scopes(causes: ValidationCauses, _root: string, { spec = {} }: ResourceQuota): void {
  const standard = Object.keys(spec.hard ?? {}).filter(isQuotaResource);
  const check = (field: string, scope: string): void => {
    const foreign = standard.find((name) => !(OF_SCOPE.get(scope) ?? OF_PODS).test(name));
    if (foreign !== undefined) causes.invalid(field, scope, `this scope cannot count ${foreign}`);
  };
  for (const scope of spec.scopes ?? []) check('spec.scopes', scope);
  const selected = spec.scopeSelector?.matchExpressions ?? [];
  for (const [index, { scopeName, operator }] of selected.entries()) {
    const field = `spec.scopeSelector.matchExpressions[${index}]`;
    check(field, scopeName);
    if (selected.some((other) => other.scopeName === `Not${scopeName}`))
      causes.invalid(field, scopeName, 'conflicting scopes');
    if (WITHOUT_VALUES.test(scopeName) && operator !== 'Exists')
      causes.invalid(`${field}.operator`, operator, `must be 'Exists' for the scope ${scopeName}`);
  }
}
