/** Validation rules for ResourceQuotas and LimitRanges. Source: Kubernetes 1.36 pkg/apis/core/validation. */
import { qualifiedNameErrors } from '../../names.ts';
import { deepEqual } from '../../object.ts';
import type { LimitRangeItem, ResourceQuota } from '../../objects/policy.ts';
import type { ValidationCauses } from '../causes.ts';
import { CONTAINER_RESOURCE_PATTERN, isFractionalQuantity, isSelectorOperator } from '../vocabulary.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkMapValues,
  checkQualifiedName,
  type FieldRuleTable,
  forbiddenIf,
  makeStringFieldCheck,
  mustBeUniqueBy,
  mustSatisfy,
} from './checks.ts';
import { isExclusiveResource, isGreaterQuantity, nanosOfQuantity } from './resources.ts';

const POD_RESOURCES = /^(?:pods|(?:requests\.|limits\.)?(?:cpu|memory))$/;
/** The standard resources that a quota with the given scope can count. Any other scope allows the Pod resources. */
const RESOURCES_BY_SCOPE: ReadonlyMap<string, RegExp> = new Map([
  ['BestEffort', /^pods$/],
  ['VolumeAttributesClass', /^(?:persistentvolumeclaims|requests\.storage)$/],
]);
const WITHOUT_VALUES = /^(?:(?:Not)?(?:Terminating|BestEffort)|CrossNamespacePodAffinity)$/;

const limitType = makeStringFieldCheck((type) =>
  ['Pod', 'Container', 'PersistentVolumeClaim'].includes(type) || type.includes('/')
    ? []
    : ['must be a standard limit type or fully qualified'],
);

/** The unprefixed names under which a quota counts objects. */
const OBJECT_COUNTS =
  /^(?:pods|resourcequotas|replicationcontrollers|secrets|persistentvolumeclaims|configmaps|services(?:\.nodeports|\.loadbalancers)?)$/;
/** The unprefixed names under which a quota adds up amounts. */
const AMOUNTS =
  /^(?:(?:requests\.|limits\.)?(?:cpu|memory|ephemeral-storage)$|requests\.storage$|(?:requests\.)?hugepages-)/;

const isQuotaResource = (name: string): boolean => OBJECT_COUNTS.test(name) || AMOUNTS.test(name);
const isScope = (name: string): boolean =>
  WITHOUT_VALUES.test(name) || name === 'PriorityClass' || name === 'VolumeAttributesClass';

export const QUOTA_FIELD_RULES: FieldRuleTable = {
  'core.v1.ResourceQuota': { external: { whole: [scopes] }, update: [sameScopes] },
  'core.v1.ResourceQuotaSpec': {
    always: {
      hard: [hardLimits],
      scopes: [
        mustSatisfy((names: string[]) => names.every(isScope), 'unsupported scope'),
        mustSatisfy(
          (names: string[]) =>
            !['BestEffort', 'Terminating'].some((one) => names.includes(one) && names.includes(`Not${one}`)),
          'conflicting scopes',
        ),
      ],
    },
  },
  'core.v1.ScopedResourceSelectorRequirement': {
    always: {
      scopeName: [CHECK_EVEN_IF_EMPTY, mustSatisfy(isScope, 'unsupported scope')],
      operator: [CHECK_EVEN_IF_EMPTY, mustSatisfy(isSelectorOperator, 'not a valid selector operator')],
      values: [CHECK_EVEN_IF_EMPTY, scopeValues],
    },
  },
  'core.v1.LimitRangeSpec': { always: { limits: [mustBeUniqueBy('type')] } },
  'core.v1.LimitRangeItem': {
    always: {
      type: [CHECK_EVEN_IF_EMPTY, checkQualifiedName],
      'default defaultRequest': [
        forbiddenIf(({ type }: LimitRangeItem) => type === 'Pod', "may not be specified when `type` is 'Pod'"),
      ],
      maxLimitRequestRatio: [checkMapValues(ratioAtLeastOne)],
      whole: [claimHasStorageLimit, orderedLimits],
    },
    external: { type: [limitType], whole: [reachableRatio, defaultsNotOvercommitted, limitedResources] },
  },
};

function hardLimits(causes: ValidationCauses, field: string, hard: Record<string, string>): void {
  for (const [name, value] of Object.entries(hard)) {
    const at = `${field}[${name}]`;
    causes.invalidEach(at, name, qualifiedNameErrors(name));
    if (!name.includes('/') && !isQuotaResource(name))
      causes.invalid(at, name, 'must be a standard resource for quotas');
    causes.nonNegativeQuantity(at, value);
    if ((OBJECT_COUNTS.test(name) || name.startsWith('count/')) && isFractionalQuantity(value))
      causes.invalid(at, value, 'must be an integer');
  }
}

function scopeValues(causes: ValidationCauses, field: string, values: string[], { parent }: CheckContext): void {
  const { operator } = parent as { operator?: string };
  if ((operator === 'In' || operator === 'NotIn') && values.length === 0)
    causes.required(field, "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector");
  if ((operator === 'Exists' || operator === 'DoesNotExist') && values.length > 0)
    causes.invalid(field, values, "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector");
}

function sameScopes(causes: ValidationCauses, updated: ResourceQuota, current: ResourceQuota): void {
  const after = updated.spec?.scopes ?? [];
  if (!deepEqual(after.toSorted(), current.spec?.scopes?.toSorted() ?? [])) causes.immutable('spec.scopes', after);
}

function ratioAtLeastOne(causes: ValidationCauses, field: string, ratio: string): void {
  if (isGreaterQuantity('1', ratio)) causes.invalid(field, ratio, `ratio ${ratio} is less than 1`);
}

function claimHasStorageLimit(causes: ValidationCauses, field: string, { type, min, max }: LimitRangeItem): void {
  if (type === 'PersistentVolumeClaim' && (min?.['storage'] ?? max?.['storage']) === undefined)
    causes.required(`${field}.limits`, 'either minimum or maximum storage value is required, but neither was provided');
}

function orderedLimits(causes: ValidationCauses, field: string, item: LimitRangeItem): void {
  const amounts = { ...item, 'default request': item.defaultRequest, 'default limit': item.default };
  for (const [reported, low, high] of [
    ['min', 'min', 'max'],
    ['defaultRequest', 'min', 'default request'],
    ['defaultRequest', 'default request', 'max'],
    ['defaultRequest', 'default request', 'default limit'],
    ['default', 'min', 'default'],
    ['default', 'default', 'max'],
  ] as const)
    for (const [name, value] of Object.entries(amounts[low] ?? {})) {
      const bound = amounts[high]?.[name];
      if (isGreaterQuantity(value, bound))
        causes.invalid(
          `${field}.${reported}[${name}]`,
          value,
          `${low} value ${value} is greater than ${high} value ${bound}`,
        );
    }
}

function reachableRatio(
  causes: ValidationCauses,
  field: string,
  { min, max, maxLimitRequestRatio = {} }: LimitRangeItem,
): void {
  for (const [name, ratio] of Object.entries(maxLimitRequestRatio)) {
    const least = nanosOfQuantity(min?.[name]);
    const most = nanosOfQuantity(max?.[name]);
    if (least !== undefined && most !== undefined && (nanosOfQuantity(ratio) ?? 0n) * least > most * 1_000_000_000n)
      causes.invalid(`${field}.maxLimitRequestRatio[${name}]`, ratio, `ratio ${ratio} is greater than max/min`);
  }
}

function defaultsNotOvercommitted(causes: ValidationCauses, field: string, item: LimitRangeItem): void {
  for (const [name, request] of Object.entries(item.defaultRequest ?? {})) {
    const limit = item.default?.[name];
    if (isExclusiveResource(name) && limit !== undefined && nanosOfQuantity(limit) !== nanosOfQuantity(request))
      causes.invalid(`${field}.defaultRequest[${name}]`, request, `must be equal to the default limit of ${limit}`);
  }
}

function scopes(causes: ValidationCauses, _root: string, { spec = {} }: ResourceQuota): void {
  const standard = Object.keys(spec.hard ?? {}).filter(isQuotaResource);
  const check = (field: string, scope: string): void => {
    const foreign = standard.find((name) => !(RESOURCES_BY_SCOPE.get(scope) ?? POD_RESOURCES).test(name));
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

function limitedResources(causes: ValidationCauses, field: string, item: LimitRangeItem): void {
  const isOfPods = item.type === 'Pod' || item.type === 'Container';
  const isStandard = (name: string): boolean =>
    isOfPods ? CONTAINER_RESOURCE_PATTERN.test(name) : name === 'storage' || isQuotaResource(name);
  for (const sort of ['max', 'min', 'default', 'defaultRequest', 'maxLimitRequestRatio'] as const)
    for (const name of Object.keys(item[sort] ?? {})) {
      const isKnown = name.includes('/') || isStandard(name);
      causes.invalidEach(
        `${field}.${sort}[${name}]`,
        name,
        isKnown ? qualifiedNameErrors(name) : ['must be a standard resource type or fully qualified'],
      );
    }
}
