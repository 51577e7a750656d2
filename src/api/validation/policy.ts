/**
 * Validation rules for disruption budgets, quotas, limit ranges and classes. Source: Kubernetes 1.36
 * pkg/apis/{policy,core,scheduling,node}/validation.
 */
import { deepEqual } from '../object.ts';
import { dns1123LabelErrors, qualifiedNameErrors } from '../names.ts';
import type {
  LimitRange,
  LimitRangeItem,
  PodDisruptionBudget,
  PodGroup,
  PriorityClass,
  ResourceQuota,
  RuntimeClass,
} from '../objects/policy.ts';
import { compareQuantity, isQuantity, parseQuantity } from '../quantity.ts';
import { validateCountOrPercent } from './apps.ts';
import type { ValidationCauses } from './causes.ts';
import { validateLabels, validateLabelSelector } from './metadata.ts';
import { isFractionalQuantity } from './vocabulary.ts';

export function validateDisruptionBudget(causes: ValidationCauses, object: PodDisruptionBudget): void {
  const spec = object.spec ?? {};
  if (spec.minAvailable !== undefined && spec.maxUnavailable !== undefined) {
    causes.invalid('spec', spec, 'minAvailable and maxUnavailable cannot be both set');
  }
  validateCountOrPercent(causes, 'spec.minAvailable', spec.minAvailable, true);
  validateCountOrPercent(causes, 'spec.maxUnavailable', spec.maxUnavailable, true);
  causes.oneOf('spec.unhealthyPodEvictionPolicy', spec.unhealthyPodEvictionPolicy, ['AlwaysAllow', 'IfHealthyBudget']);
  if (spec.selector !== undefined) validateLabelSelector(causes, 'spec.selector', spec.selector);
}

/** The unprefixed resource names that a ResourceQuota may use. */
const QUOTA_RESOURCES: ReadonlySet<string> = new Set([
  'cpu',
  'memory',
  'ephemeral-storage',
  'requests.cpu',
  'requests.memory',
  'requests.storage',
  'requests.ephemeral-storage',
  'limits.cpu',
  'limits.memory',
  'limits.ephemeral-storage',
  'pods',
  'resourcequotas',
  'services',
  'replicationcontrollers',
  'secrets',
  'persistentvolumeclaims',
  'configmaps',
  'services.nodeports',
  'services.loadbalancers',
]);
const COUNTED: ReadonlySet<string> = new Set([
  'pods',
  'resourcequotas',
  'services',
  'replicationcontrollers',
  'secrets',
  'persistentvolumeclaims',
  'configmaps',
  'services.nodeports',
  'services.loadbalancers',
]);
const SCOPES = [
  'BestEffort',
  'CrossNamespacePodAffinity',
  'NotBestEffort',
  'NotTerminating',
  'PriorityClass',
  'Terminating',
  'VolumeAttributesClass',
];

export const isQuotaResource = (name: string): boolean =>
  QUOTA_RESOURCES.has(name) || /^(?:requests\.)?hugepages-/.test(name);

export function validateQuota(causes: ValidationCauses, quota: ResourceQuota): void {
  const { hard = {}, scopes = [], scopeSelector } = quota.spec ?? {};
  for (const [name, value] of Object.entries(hard)) {
    const field = `spec.hard[${name}]`;
    causes.invalidEach(field, name, qualifiedNameErrors(name));
    if (!name.includes('/') && !isQuotaResource(name))
      causes.invalid(field, name, 'must be a standard resource for quotas');
    causes.nonNegativeQuantity(field, value);
    if ((COUNTED.has(name) || name.startsWith('count/')) && isFractionalQuantity(value)) {
      causes.invalid(field, value, 'must be an integer');
    }
  }
  for (const scope of scopes) {
    if (!SCOPES.includes(scope)) causes.invalid('spec.scopes', scopes, 'unsupported scope');
  }
  for (const [a, b] of [
    ['BestEffort', 'NotBestEffort'],
    ['Terminating', 'NotTerminating'],
  ] as const) {
    if (scopes.includes(a) && scopes.includes(b)) causes.invalid('spec.scopes', scopes, 'conflicting scopes');
  }
  for (const [index, { scopeName, operator, values = [] }] of (scopeSelector?.matchExpressions ?? []).entries()) {
    const field = `spec.scopeSelector.matchExpressions[${index}]`;
    if (!SCOPES.includes(scopeName)) causes.invalid(`${field}.scopeName`, scopeName ?? '', 'unsupported scope');
    const takesValues = operator === 'In' || operator === 'NotIn';
    if (takesValues && values.length === 0) {
      causes.required(
        `${field}.values`,
        "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector",
      );
    }
    if ((operator === 'Exists' || operator === 'DoesNotExist') && values.length > 0) {
      causes.invalid(
        `${field}.values`,
        values,
        "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector",
      );
    }
    if (!takesValues && operator !== 'Exists' && operator !== 'DoesNotExist') {
      causes.invalid(`${field}.operator`, operator ?? '', 'not a valid selector operator');
    }
  }
}

export function validateQuotaUpdate(causes: ValidationCauses, updated: ResourceQuota, current: ResourceQuota): void {
  const after = updated.spec?.scopes ?? [];
  const before = current.spec?.scopes ?? [];
  if (!deepEqual([...after].sort(), [...before].sort())) causes.immutable('spec.scopes', after);
}

export function validateLimitRange(causes: ValidationCauses, range: LimitRange): void {
  const seen = new Set<string>();
  for (const [index, item] of (range.spec?.limits ?? []).entries()) {
    const field = `spec.limits[${index}]`;
    causes.invalidEach(`${field}.type`, item.type ?? '', qualifiedNameErrors(item.type ?? ''));
    causes.unique(`${field}.type`, item.type, seen);
    validateLimitItem(causes, field, item);
  }
}

type Amounts = Record<string, string>;

function validateLimitItem(causes: ValidationCauses, field: string, item: LimitRangeItem): void {
  if (item.type === 'Pod') {
    for (const key of ['default', 'defaultRequest'] as const) {
      if (item[key] !== undefined) causes.forbidden(`${field}.${key}`, "may not be specified when `type` is 'Pod'");
    }
  }
  if (item.type === 'PersistentVolumeClaim') {
    const has = item.min?.['storage'] !== undefined || item.max?.['storage'] !== undefined;
    const text = 'either minimum or maximum storage value is required, but neither was provided';
    if (!has) causes.required(`${field}.limits`, text);
  }
  const { min = {}, max = {}, default: limit = {}, defaultRequest: request = {} } = item;
  validateOrder(causes, `${field}.min`, ['min', min], ['max', max]);
  validateOrder(causes, `${field}.defaultRequest`, ['min', min], ['default request', request]);
  validateOrder(causes, `${field}.defaultRequest`, ['default request', request], ['max', max]);
  validateOrder(causes, `${field}.defaultRequest`, ['default request', request], ['default limit', limit]);
  validateOrder(causes, `${field}.default`, ['min', min], ['default', limit]);
  validateOrder(causes, `${field}.default`, ['default', limit], ['max', max]);
  for (const [name, ratio] of Object.entries(item.maxLimitRequestRatio ?? {})) {
    if (isQuantity(ratio) && parseQuantity(ratio).nano < 1_000_000_000n) {
      causes.invalid(`${field}.maxLimitRequestRatio[${name}]`, ratio, `ratio ${ratio} is less than 1`);
    }
  }
}

/** Checks that the lower value is not greater than the upper value, if both are given. */
function validateOrder(causes: ValidationCauses, field: string, low: [string, Amounts], high: [string, Amounts]): void {
  for (const [name, value] of Object.entries(low[1])) {
    const other = high[1][name];
    if (other === undefined || !isQuantity(value) || !isQuantity(other)) continue;
    if (compareQuantity(parseQuantity(value), parseQuantity(other)) <= 0) continue;
    causes.invalid(`${field}[${name}]`, value, `${low[0]} value ${value} is greater than ${high[0]} value ${other}`);
  }
}

const SYSTEM_CLASSES: Record<string, number> = {
  'system-cluster-critical': 2_000_000_000,
  'system-node-critical': 2_000_001_000,
};
const USER_PRIORITY_MAX = 1_000_000_000;

export function validatePriorityClass(causes: ValidationCauses, priorityClass: PriorityClass): void {
  const name = priorityClass.metadata?.name ?? '';
  const value = priorityClass.value ?? 0;
  if (name.startsWith('system-')) {
    const reserved = "priority class names with 'system-' prefix are reserved for system use only. error: ";
    const known = Object.hasOwn(SYSTEM_CLASSES, name) ? SYSTEM_CLASSES[name] : undefined;
    if (known === undefined) {
      causes.forbidden('metadata.name', `${reserved}${name} is not a known system priority class`);
    } else if (known !== value) {
      causes.forbidden('metadata.name', `${reserved}value of ${name} PriorityClass must be ${known}`);
    }
  } else if (value > USER_PRIORITY_MAX) {
    const text = `maximum allowed value of a user defined priority is ${USER_PRIORITY_MAX}`;
    causes.forbidden('value', text);
  }
  if (priorityClass.preemptionPolicy === '') causes.required('preemptionPolicy');
  else causes.oneOf('preemptionPolicy', priorityClass.preemptionPolicy, ['Never', 'PreemptLowerPriority']);
}

export function validatePriorityClassUpdate(
  causes: ValidationCauses,
  updated: PriorityClass,
  current: PriorityClass,
): void {
  if ((updated.value ?? 0) !== (current.value ?? 0)) causes.forbidden('value', 'may not be changed in an update.');
  causes.unchanged('preemptionPolicy', updated.preemptionPolicy, current.preemptionPolicy, '');
}

export function validatePodGroup(causes: ValidationCauses, { spec }: PodGroup): void {
  const { basic, gang } = spec?.schedulingPolicy ?? {};
  const given = [basic, gang].filter((policy) => policy !== undefined).length;
  if (given === 0) causes.required('spec.schedulingPolicy', 'must specify one of: `basic`, `gang`');
  if (given > 1)
    causes.invalid('spec.schedulingPolicy', '{`basic`, `gang`}', 'must specify exactly one of: `basic`, `gang`');
  if (gang !== undefined) causes.atLeast('spec.schedulingPolicy.gang.minCount', gang.minCount ?? 0, 1);
}

export function validatePodGroupUpdate(causes: ValidationCauses, updated: PodGroup, current: PodGroup): void {
  causes.unchanged('spec', updated.spec, current.spec, null);
}

export function validateRuntimeClass(causes: ValidationCauses, runtimeClass: RuntimeClass): void {
  const handler = runtimeClass.handler ?? '';
  causes.invalidEach('handler', handler, dns1123LabelErrors(handler));
  validateLabels(causes, 'scheduling.nodeSelector', runtimeClass.scheduling?.nodeSelector);
}

export function validateRuntimeClassUpdate(
  causes: ValidationCauses,
  updated: RuntimeClass,
  current: RuntimeClass,
): void {
  causes.unchanged('handler', updated.handler, current.handler, '');
}
