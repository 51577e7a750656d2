/**
 * Validation rules for the fields of limits, flow control, admission policies, access reviews, namespaces and Events.
 */
import { isDns1035Label, isDns1123Label, isQualifiedName } from '../../names.ts';
import type { LimitRangeItem } from '../../objects/policy.ts';
import type { LabelSelector } from '../../objects/reference.ts';
import type { Causes } from '../causes.ts';
import { validateRequirements } from '../metadata.ts';
import { isQuotaResource } from '../policy.ts';
import { CONTAINER_RESOURCE, isSelectorOperator } from '../vocabulary.ts';
import {
  atLeast,
  containerResource,
  EVEN_EMPTY,
  each,
  filled,
  keys,
  must,
  oneOf,
  qualified,
  REQUIRED,
  subdomain,
  text,
  unique,
  type Check,
  type RuleTable,
} from './checks.ts';

const VERBS = ['*', 'create', 'delete', 'deletecollection', 'get', 'list', 'patch', 'proxy', 'update', 'watch'];
const starAlone = must(
  (items: string[]) => items.length === 1 || !items.includes('*'),
  "if '*' is present, must not specify others",
);
const finalizer = text((name) =>
  name === 'kubernetes' || name.includes('/')
    ? isQualifiedName(name)
    : ['name is neither a standard finalizer name nor is it fully qualified'],
);
const limitType = text((type) =>
  ['Pod', 'Container', 'PersistentVolumeClaim'].includes(type) || type.includes('/')
    ? []
    : ['must be a standard limit type or fully qualified'],
);
/**
 * Validates the selector requirements of an access review. An unknown operator is accepted, since a later release may
 * support it.
 */
const requirements: Check = (causes, field, all: NonNullable<LabelSelector['matchExpressions']>) => {
  const matchExpressions = all.map((one) =>
    isSelectorOperator(one.operator) ? one : { key: one.key, operator: 'Exists' },
  );
  validateRequirements(causes, field, matchExpressions);
};

export const POLICY_RULES: RuleTable = {
  'core.v1.NamespaceSpec': { fields: { finalizers: [each(finalizer)] } },
  'core.v1.LimitRangeItem': { fields: { type: [limitType] }, whole: [limitedResources] },
  'node.v1.Overhead': { fields: { podFixed: [keys(containerResource)] } },
  'node.v1.Scheduling': { fields: { tolerations: [unique('key', 'operator', 'value', 'effect')] } },
  'flowcontrol.v1.PriorityLevelConfigurationReference': { fields: { name: [subdomain] } },
  'flowcontrol.v1.ResourcePolicyRule': {
    fields: {
      verbs: [each(oneOf(...VERBS))],
      namespaces: [starAlone, each(text((name) => (name === '*' ? [] : isDns1123Label(name))))],
    },
  },
  'flowcontrol.v1.NonResourcePolicyRule': {
    fields: {
      verbs: [each(oneOf(...VERBS))],
      nonResourceURLs: [each(must((url: string) => url === '*' || url.startsWith('/'), 'must start with slash'))],
    },
  },
  'apiregistration.v1.APIServiceSpec': {
    fields: { group: [subdomain], version: [text(isDns1035Label)] },
    whole: [groupOfApi],
  },
  'admissionregistration.v1.ParamKind': {
    fields: {
      apiVersion: [text((both) => isDns1035Label(both.split('/').at(-1) ?? ''))],
      kind: [text((kind) => isDns1035Label(kind.toLowerCase()))],
    },
  },
  'admissionregistration.v1.Validation': {
    fields: {
      message: [must((message: string) => !/[\r\n]/.test(message.trim()), 'must not contain line breaks')],
      reason: [oneOf('Forbidden', 'Invalid', 'RequestEntityTooLarge', 'Unauthorized')],
    },
  },
  'authorization.v1.LabelSelectorAttributes': {
    fields: { requirements: [requirements] },
    whole: [oneSelector],
  },
  'authorization.v1.FieldSelectorAttributes': { whole: [oneSelector] },
  'meta.v1.FieldSelectorRequirement': { fields: { key: [REQUIRED] } },
  'events.v1.Event': {
    fields: {
      eventTime: [REQUIRED],
      type: [EVEN_EMPTY, must((type: string) => type === 'Normal' || type === 'Warning', 'must be Normal or Warning')],
      reportingController: [EVEN_EMPTY, filled, qualified],
      'reportingInstance action reason': [
        REQUIRED,
        must((value: string) => value.length <= 128, 'can have at most 128 characters'),
      ],
      note: [must((note: string) => note.length <= 1024, 'can have at most 1024 characters')],
      'deprecatedCount deprecatedFirstTimestamp deprecatedLastTimestamp': [unset],
    },
    whole: [regardsItsNamespace],
  },
  'events.v1.EventSeries': { fields: { count: [atLeast(2)], lastObservedTime: [REQUIRED] } },
};

function groupOfApi(causes: Causes, field: string, { group, version }: { group?: string; version?: string }): void {
  if (!group && version !== 'v1') causes.required(`${field}.group`, 'only v1 may have an empty group');
}

function oneSelector(
  causes: Causes,
  field: string,
  { rawSelector, requirements: given }: Record<string, unknown>,
): void {
  if (rawSelector === undefined && given === undefined)
    causes.required(`${field}.requirements`, 'when there is no rawSelector');
  if (rawSelector !== undefined && given !== undefined)
    causes.invalid(`${field}.rawSelector`, rawSelector, 'may not be specified together with requirements');
}

function unset(causes: Causes, field: string, value: unknown): void {
  causes.invalid(field, value, 'needs to be unset');
}

/** Events about objects without a namespace are in `default` or `kube-system`. */
function regardsItsNamespace(
  causes: Causes,
  _root: string,
  event: Record<string, { namespace?: string } | undefined>,
): void {
  const isOfCluster = ['default', 'kube-system'].includes(event['metadata']?.namespace ?? '');
  if (!event['regarding']?.namespace && !isOfCluster)
    causes.invalid('regarding.namespace', '', 'does not match event.namespace');
}

function limitedResources(causes: Causes, field: string, item: LimitRangeItem): void {
  const isOfPods = item.type === 'Pod' || item.type === 'Container';
  const isStandard = (name: string): boolean =>
    isOfPods ? CONTAINER_RESOURCE.test(name) : name === 'storage' || isQuotaResource(name);
  for (const sort of ['max', 'min', 'default', 'defaultRequest', 'maxLimitRequestRatio'] as const)
    for (const name of Object.keys(item[sort] ?? {})) {
      const isKnown = name.includes('/') || isStandard(name);
      causes.invalidEach(
        `${field}.${sort}[${name}]`,
        name,
        isKnown ? isQualifiedName(name) : ['must be a standard resource type or fully qualified'],
      );
    }
}
