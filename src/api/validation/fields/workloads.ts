/**
 * Validation rules for long-running workloads and their disruption budgets. Source: Kubernetes 1.36
 * pkg/apis/{apps,core,policy}/validation.
 */
import { type IntOrString, parsePercent } from '../../int-or-string.ts';
import { dns1123LabelErrors } from '../../names.ts';
import { deepEqual } from '../../object.ts';
import type { PodTemplateSpec } from '../../objects/pod.ts';
import type { LabelSelector } from '../../objects/reference.ts';
import type { DeploymentSpec, StatefulSet } from '../../objects/workloads.ts';
import { labelSelectorMatcher } from '../../selectors.ts';
import type { ValidationCauses } from '../causes.ts';
import {
  CHECK_EMPTY_STRING,
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkDnsLabel,
  checkNonNegative,
  EXTERNAL_ONLY,
  FIELD_REQUIRED,
  type FieldCheck,
  type FieldRules,
  type FieldRuleTable,
  invalidIf,
  mustBeOneOf,
  mustBePresent,
  mustNotChange,
  mustSatisfy,
  onlyIf,
  type TypeRules,
} from './checks.ts';
import { checkControllerSelector, isValidLabelSelector } from './selectors.ts';

const STATEFUL_SET_MUTABLE = [
  'replicas',
  'ordinals',
  'template',
  'updateStrategy',
  'revisionHistoryLimit',
  'persistentVolumeClaimRetentionPolicy',
  'minReadySeconds',
];

interface WorkloadSpec {
  selector?: LabelSelector;
  template?: PodTemplateSpec;
}
interface Strategy {
  type?: string;
  rollingUpdate?: object;
}
interface RollingUpdate {
  maxSurge?: IntOrString;
  maxUnavailable?: IntOrString;
}

const NO_MATCH = '`selector` does not match template `labels`';
const FIXED_SELECTOR: TypeRules = { update: [mustNotChange('spec.selector')] };
const SHARE_OF_PODS = [countOrPercent, atMostAll];
const WORKLOAD: FieldRules = {
  whole: [checkTemplateLabels],
  template: [alwaysRestarts, noDeadline],
  minReadySeconds: [checkNonNegative],
};
const ifRolling = onlyIf(({ type }: Strategy) => type === 'RollingUpdate');

export const WORKLOAD_FIELD_RULES: FieldRuleTable = {
  'apps.v1.Deployment': FIXED_SELECTOR,
  'apps.v1.DeploymentSpec': {
    always: {
      'replicas revisionHistoryLimit progressDeadlineSeconds': [checkNonNegative],
      selector: [FIELD_REQUIRED, checkControllerSelector, selectsSomething('deployment')],
      ...WORKLOAD,
      progressDeadlineSeconds: [
        invalidIf(
          ({ progressDeadlineSeconds = 0, minReadySeconds = 0 }: DeploymentSpec) =>
            progressDeadlineSeconds <= minReadySeconds,
          'must be greater than minReadySeconds',
        ),
      ],
    },
  },
  'apps.v1.DeploymentStrategy': { always: { rollingUpdate: [ifRolling], whole: [deploymentStrategy] } },
  'apps.v1.RollingUpdateDeployment': {
    always: {
      maxUnavailable: [...SHARE_OF_PODS, invalidIf(makesNoProgress, 'may not be 0 when `maxSurge` is 0')],
      maxSurge: [countOrPercent],
    },
  },
  'apps.v1.ReplicaSet': FIXED_SELECTOR,
  'apps.v1.ReplicaSetSpec': {
    always: {
      replicas: [checkNonNegative],
      selector: [FIELD_REQUIRED, checkControllerSelector, selectsSomething('deployment')],
      ...WORKLOAD,
    },
  },
  'apps.v1.StatefulSet': { external: { whole: [memberNames] }, update: [validateStatefulSetUpdate] },
  'apps.v1.StatefulSetSpec': {
    always: {
      replicas: [checkNonNegative],
      selector: [FIELD_REQUIRED, checkControllerSelector, selectsSomething('statefulset')],
      ...WORKLOAD,
      serviceName: [checkDnsLabel],
      podManagementPolicy: [
        FIELD_REQUIRED,
        mustSatisfy(
          (policy) => policy === 'OrderedReady' || policy === 'Parallel',
          "must be 'OrderedReady' or 'Parallel'",
        ),
      ],
      volumeClaimTemplates: [EXTERNAL_ONLY],
    },
  },
  'apps.v1.StatefulSetOrdinals': { always: { start: [checkNonNegative] } },
  'apps.v1.StatefulSetPersistentVolumeClaimRetentionPolicy': {
    always: { 'whenDeleted whenScaled': [CHECK_EMPTY_STRING, mustBeOneOf('Delete', 'Retain')] },
  },
  'apps.v1.StatefulSetUpdateStrategy': { always: { rollingUpdate: [ifRolling], whole: [statefulSetStrategy] } },
  'apps.v1.RollingUpdateStatefulSetStrategy': {
    always: {
      partition: [checkNonNegative],
      maxUnavailable: [
        ...SHARE_OF_PODS,
        mustSatisfy((most: IntOrString) => !isZeroCountOrPercent(most), 'cannot be 0'),
      ],
    },
  },
  'apps.v1.DaemonSet': FIXED_SELECTOR,
  'apps.v1.DaemonSetSpec': {
    always: { revisionHistoryLimit: [checkNonNegative], selector: [selectsSomething('daemonset')], ...WORKLOAD },
  },
  'apps.v1.DaemonSetUpdateStrategy': {
    always: {
      rollingUpdate: [ifRolling, CHECK_EVEN_IF_EMPTY],
      whole: [(causes, field, { type }: Strategy) => causes.oneOf(field, type, ['OnDelete', 'RollingUpdate'])],
    },
  },
  'apps.v1.RollingUpdateDaemonSet': {
    always: { 'maxUnavailable maxSurge': SHARE_OF_PODS, whole: [surgeOrUnavailable] },
  },
  'apps.v1.ControllerRevision': {
    always: { data: [mustBePresent('data is mandatory')], revision: [checkNonNegative] },
    external: { data: [revisionData] },
    update: [mustNotChange('data')],
  },
  'core.v1.ReplicationControllerSpec': {
    always: {
      'replicas minReadySeconds': [checkNonNegative],
      selector: [FIELD_REQUIRED],
      template: [FIELD_REQUIRED, hasSelectedLabels, alwaysRestarts],
    },
    external: { template: [noDeadline] },
  },
  'policy.v1.PodDisruptionBudgetSpec': {
    always: {
      'minAvailable maxUnavailable': SHARE_OF_PODS,
      unhealthyPodEvictionPolicy: [mustBeOneOf('AlwaysAllow', 'IfHealthyBudget')],
      whole: [
        mustSatisfy(
          ({ minAvailable, maxUnavailable }: Record<string, unknown>) =>
            minAvailable === undefined || maxUnavailable === undefined,
          'minAvailable and maxUnavailable cannot be both set',
        ),
      ],
    },
  },
};

function selectsSomething(owner: string): FieldCheck {
  return mustSatisfy((selector: LabelSelector) => !isEmpty(selector), `empty selector is invalid for ${owner}`);
}

/** Checks that the selector matches the labels of the template. An invalid selector is reported separately. */
export function checkTemplateLabels(
  causes: ValidationCauses,
  field: string,
  { selector, template }: WorkloadSpec,
  context: CheckContext,
): void {
  const at = `${field}.template.metadata.labels`;
  const labels = template?.metadata?.labels;
  if (selector === undefined)
    causes.invalid(at, labels ?? null, '`selector` is missing, and must match template `labels`');
  else if (isValidLabelSelector(selector, context) && !labelSelectorMatcher(selector).matches(labels))
    causes.invalid(at, labels ?? null, NO_MATCH);
}

function hasSelectedLabels(
  causes: ValidationCauses,
  field: string,
  { metadata }: PodTemplateSpec,
  { parent }: CheckContext,
): void {
  const { selector = {} } = parent as { selector?: Record<string, string> };
  if (Object.entries(selector).some(([key, value]) => metadata?.labels?.[key] !== value))
    causes.invalid(`${field}.metadata.labels`, metadata?.labels ?? null, NO_MATCH);
}

function alwaysRestarts(causes: ValidationCauses, field: string, { spec }: PodTemplateSpec): void {
  causes.oneOf(`${field}.spec.restartPolicy`, spec?.restartPolicy, ['Always']);
}

function noDeadline(causes: ValidationCauses, field: string, { spec }: PodTemplateSpec, { kind }: CheckContext): void {
  if (spec?.activeDeadlineSeconds !== undefined)
    causes.forbidden(`${field}.spec.activeDeadlineSeconds`, `activeDeadlineSeconds in ${kind} is not Supported`);
}

function deploymentStrategy(causes: ValidationCauses, field: string, { type, rollingUpdate }: Strategy): void {
  causes.oneOf(field, type, ['Recreate', 'RollingUpdate']);
  if (type === 'Recreate' && rollingUpdate !== undefined)
    causes.forbidden(`${field}.rollingUpdate`, "may not be specified when strategy `type` is 'Recreate'");
}

function statefulSetStrategy(causes: ValidationCauses, field: string, strategy: Strategy): void {
  const { type, rollingUpdate } = strategy;
  if (!type) causes.required(field);
  else if (type !== 'OnDelete' && type !== 'RollingUpdate')
    causes.invalid(field, strategy, "must be 'RollingUpdate' or 'OnDelete'");
  else if (type === 'OnDelete' && rollingUpdate !== undefined)
    causes.invalid(`${field}.rollingUpdate`, rollingUpdate, "only allowed for updateStrategy 'RollingUpdate'");
}

function makesNoProgress({ maxSurge, maxUnavailable }: RollingUpdate): boolean {
  return isZeroCountOrPercent(maxUnavailable) && isZeroCountOrPercent(maxSurge);
}

function surgeOrUnavailable(causes: ValidationCauses, field: string, update: RollingUpdate): void {
  if (makesNoProgress(update)) causes.required(`${field}.maxUnavailable`, 'cannot be 0 when maxSurge is 0');
  else if (!isZeroCountOrPercent(update.maxUnavailable) && !isZeroCountOrPercent(update.maxSurge))
    causes.invalid(`${field}.maxSurge`, update.maxSurge, 'may not be set when maxUnavailable is non-zero');
}

function countOrPercent(causes: ValidationCauses, field: string, value: IntOrString): void {
  const text =
    "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')";
  if (typeof value === 'number') causes.nonNegative(field, value);
  else if (parsePercent(value) === undefined) causes.invalid(field, value, text);
}

function atMostAll(causes: ValidationCauses, field: string, value: IntOrString): void {
  if (typeof value === 'string' && (parsePercent(value) ?? 0) > 100)
    causes.invalid(field, value, 'must not be greater than 100%');
}

/** Validates the names of a StatefulSet and its claim templates, which become Pod host names and volume names. */
function memberNames(causes: ValidationCauses, _root: string, { metadata, spec }: StatefulSet): void {
  if (metadata.name?.includes('.') === true) causes.invalid('metadata.name', metadata.name, 'must not contain dots');
  for (const [index, template] of (spec?.volumeClaimTemplates ?? []).entries()) {
    const name = template.metadata?.name ?? '';
    causes.invalidEach(`spec.volumeClaimTemplates[${index}].metadata.name`, name, dns1123LabelErrors(name));
  }
}

function revisionData(causes: ValidationCauses, field: string, data: unknown): void {
  if (typeof data !== 'object' || Array.isArray(data)) causes.required(field, 'must be a valid JSON object');
}

function validateStatefulSetUpdate(causes: ValidationCauses, updated: StatefulSet, current: StatefulSet): void {
  const fixed = (object: StatefulSet): unknown =>
    Object.fromEntries(Object.entries(object.spec ?? {}).filter(([key]) => !STATEFUL_SET_MUTABLE.includes(key)));
  if (deepEqual(fixed(updated), fixed(current))) return;
  const names = STATEFUL_SET_MUTABLE.map((name) => `'${name}'`);
  const list = `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`;
  causes.forbidden('spec', `updates to statefulset spec for fields other than ${list} are forbidden`);
}

function isEmpty(selector: LabelSelector): boolean {
  return Object.keys(selector.matchLabels ?? {}).length + (selector.matchExpressions?.length ?? 0) === 0;
}

/** Returns true if a count or percentage is zero. A string that is not a percentage counts as 0, as in Kubernetes. */
function isZeroCountOrPercent(value: IntOrString | undefined): boolean {
  return value === 0 || (typeof value === 'string' && !(parsePercent(value) ?? Number(value)));
}
