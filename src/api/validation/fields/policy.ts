/**
 * Validation rules for the fields of limits, flow control, admission policies, access reviews, namespaces and Events.
 */
import { dns1035LabelErrors, dns1123LabelErrors, qualifiedNameErrors } from '../../names.ts';
import type { LimitRangeItem } from '../../objects/policy.ts';
import type { LabelSelector } from '../../objects/reference.ts';
import type { ValidationCauses } from '../causes.ts';
import { validateSelectorRequirements } from '../metadata.ts';
import { isQuotaResource } from '../policy.ts';
import { CONTAINER_RESOURCE_PATTERN, isSelectorOperator } from '../vocabulary.ts';
import {
  mustBeAtLeast,
  checkContainerResourceName,
  CHECK_EVEN_IF_EMPTY,
  checkEachItem,
  checkNotEmpty,
  checkMapKeys,
  mustSatisfy,
  mustBeOneOf,
  checkQualifiedName,
  FIELD_REQUIRED,
  checkDnsSubdomain,
  makeStringFieldCheck,
  mustHaveUniqueItems,
  type FieldCheck,
  type FieldRuleTable,
} from './checks.ts';

const VERBS = ['*', 'create', 'delete', 'deletecollection', 'get', 'list', 'patch', 'proxy', 'update', 'watch'];
const starAlone = mustSatisfy(
  (items: string[]) => items.length === 1 || !items.includes('*'),
  "if '*' is present, must not specify others",
);
const finalizer = makeStringFieldCheck((name) =>
  name === 'kubernetes' || name.includes('/')
    ? qualifiedNameErrors(name)
    : ['name is neither a standard finalizer name nor is it fully qualified'],
);
const limitType = makeStringFieldCheck((type) =>
  ['Pod', 'Container', 'PersistentVolumeClaim'].includes(type) || type.includes('/')
    ? []
    : ['must be a standard limit type or fully qualified'],
);
/**
 * Validates the selector requirements of an access review. An unknown operator is accepted, since a later release may
 * support it.
 */
const requirements: FieldCheck = (causes, field, all: NonNullable<LabelSelector['matchExpressions']>) => {
  const matchExpressions = all.map((one) =>
    isSelectorOperator(one.operator) ? one : { key: one.key, operator: 'Exists' },
  );
  validateSelectorRequirements(causes, field, matchExpressions);
};

export const POLICY_FIELD_RULES: FieldRuleTable = {
  'core.v1.NamespaceSpec': { fields: { finalizers: [checkEachItem(finalizer)] } },
  'core.v1.LimitRangeItem': { fields: { type: [limitType] }, whole: [limitedResources] },
  'node.v1.Overhead': { fields: { podFixed: [checkMapKeys(checkContainerResourceName)] } },
  'node.v1.Scheduling': { fields: { tolerations: [mustHaveUniqueItems('key', 'operator', 'value', 'effect')] } },
  'flowcontrol.v1.PriorityLevelConfigurationReference': { fields: { name: [checkDnsSubdomain] } },
  'flowcontrol.v1.ResourcePolicyRule': {
    fields: {
      verbs: [checkEachItem(mustBeOneOf(...VERBS))],
      namespaces: [
        starAlone,
        checkEachItem(makeStringFieldCheck((name) => (name === '*' ? [] : dns1123LabelErrors(name)))),
      ],
    },
  },
  'flowcontrol.v1.NonResourcePolicyRule': {
    fields: {
      verbs: [checkEachItem(mustBeOneOf(...VERBS))],
      nonResourceURLs: [
        checkEachItem(mustSatisfy((url: string) => url === '*' || url.startsWith('/'), 'must start with slash')),
      ],
    },
  },
  'apiregistration.v1.APIServiceSpec': {
    fields: { group: [checkDnsSubdomain], version: [makeStringFieldCheck(dns1035LabelErrors)] },
    whole: [groupOfApi],
  },
  'admissionregistration.v1.ParamKind': {
    fields: {
      apiVersion: [makeStringFieldCheck((both) => dns1035LabelErrors(both.split('/').at(-1) ?? ''))],
      kind: [makeStringFieldCheck((kind) => dns1035LabelErrors(kind.toLowerCase()))],
    },
  },
  'admissionregistration.v1.Validation': {
    fields: {
      message: [mustSatisfy((message: string) => !/[\r\n]/.test(message.trim()), 'must not contain line breaks')],
      reason: [mustBeOneOf('Forbidden', 'Invalid', 'RequestEntityTooLarge', 'Unauthorized')],
    },
  },
  'authorization.v1.LabelSelectorAttributes': {
    fields: { requirements: [requirements] },
    whole: [oneSelector],
  },
  'authorization.v1.FieldSelectorAttributes': { whole: [oneSelector] },
  'meta.v1.FieldSelectorRequirement': { fields: { key: [FIELD_REQUIRED] } },
  'events.v1.Event': {
    fields: {
      eventTime: [FIELD_REQUIRED],
      type: [
        CHECK_EVEN_IF_EMPTY,
        mustSatisfy((type: string) => type === 'Normal' || type === 'Warning', 'must be Normal or Warning'),
      ],
      reportingController: [CHECK_EVEN_IF_EMPTY, checkNotEmpty, checkQualifiedName],
      'reportingInstance action reason': [
        FIELD_REQUIRED,
        mustSatisfy((value: string) => value.length <= 128, 'can have at most 128 characters'),
      ],
      note: [mustSatisfy((note: string) => note.length <= 1024, 'can have at most 1024 characters')],
      'deprecatedCount deprecatedFirstTimestamp deprecatedLastTimestamp': [unset],
    },
    whole: [regardsItsNamespace],
  },
  'events.v1.EventSeries': { fields: { count: [mustBeAtLeast(2)], lastObservedTime: [FIELD_REQUIRED] } },
};

function groupOfApi(
  causes: ValidationCauses,
  field: string,
  { group, version }: { group?: string; version?: string },
): void {
  if (!group && version !== 'v1') causes.required(`${field}.group`, 'only v1 may have an empty group');
}

function oneSelector(
  causes: ValidationCauses,
  field: string,
  { rawSelector, requirements: given }: Record<string, unknown>,
): void {
  if (rawSelector === undefined && given === undefined)
    causes.required(`${field}.requirements`, 'when there is no rawSelector');
  if (rawSelector !== undefined && given !== undefined)
    causes.invalid(`${field}.rawSelector`, rawSelector, 'may not be specified together with requirements');
}

function unset(causes: ValidationCauses, field: string, value: unknown): void {
  causes.invalid(field, value, 'needs to be unset');
}

/** Events about objects without a namespace are in `default` or `kube-system`. */
function regardsItsNamespace(
  causes: ValidationCauses,
  _root: string,
  event: Record<string, { namespace?: string } | undefined>,
): void {
  const isOfCluster = ['default', 'kube-system'].includes(event['metadata']?.namespace ?? '');
  if (!event['regarding']?.namespace && !isOfCluster)
    causes.invalid('regarding.namespace', '', 'does not match event.namespace');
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
