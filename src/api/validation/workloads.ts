/**
 * Validation rules for StatefulSets, DaemonSets and the core group's workloads. Source: Kubernetes 1.36
 * pkg/apis/{apps,core}/validation.
 */
import { deepEqual } from '../object.ts';
import { dns1123LabelErrors } from '../names.ts';
import type {
  ControllerRevision,
  DaemonSet,
  PodTemplate,
  ReplicationController,
  StatefulSet,
  StatefulSetSpec,
} from '../objects/workloads.ts';
import {
  isZeroCountOrPercent,
  validateCountOrPercent,
  validatePodTemplate,
  validateWorkloadSelector,
  validateWorkloadTemplate,
} from './apps.ts';
import type { ValidationCauses } from './causes.ts';

export function validateStatefulSet(causes: ValidationCauses, object: StatefulSet): void {
  const spec = object.spec ?? ({} as Partial<StatefulSetSpec>);
  if (!spec.podManagementPolicy) causes.required('spec.podManagementPolicy');
  else if (!['OrderedReady', 'Parallel'].includes(spec.podManagementPolicy)) {
    causes.invalid('spec.podManagementPolicy', spec.podManagementPolicy, "must be 'OrderedReady' or 'Parallel'");
  }
  validateStatefulSetStrategy(causes, spec);
  const retention = spec.persistentVolumeClaimRetentionPolicy;
  for (const key of ['whenDeleted', 'whenScaled'] as const) {
    causes.oneOf(`spec.persistentVolumeClaimRetentionPolicy.${key}`, retention?.[key], ['Delete', 'Retain']);
  }
  causes.nonNegative('spec.replicas', spec.replicas);
  causes.nonNegative('spec.minReadySeconds', spec.minReadySeconds);
  causes.nonNegative('spec.ordinals.start', spec.ordinals?.start);
  if (spec.serviceName) causes.invalidEach('spec.serviceName', spec.serviceName, dns1123LabelErrors(spec.serviceName));
  validateWorkloadSelector(causes, 'statefulset', spec.selector);
  const claims = (spec.volumeClaimTemplates ?? []).map(({ metadata }) => metadata?.name ?? '');
  // The controller gives each Pod its own hostname and subdomain, whatever the template says.
  const pod = spec.template?.spec && { ...spec.template.spec, hostname: '', subdomain: '' };
  validateWorkloadTemplate(causes, 'StatefulSet', spec.selector, { ...spec.template, spec: pod }, claims);
}

function validateStatefulSetStrategy(causes: ValidationCauses, spec: Partial<StatefulSetSpec>): void {
  const { type, rollingUpdate } = spec.updateStrategy ?? {};
  const field = 'spec.updateStrategy';
  if (!type) causes.required(field);
  else if (type === 'OnDelete') {
    if (rollingUpdate !== undefined) {
      causes.invalid(`${field}.rollingUpdate`, rollingUpdate, "only allowed for updateStrategy 'RollingUpdate'");
    }
  } else if (type !== 'RollingUpdate')
    causes.invalid(field, spec.updateStrategy, "must be 'RollingUpdate' or 'OnDelete'");
  if (type !== 'RollingUpdate') return;
  causes.nonNegative(`${field}.rollingUpdate.partition`, rollingUpdate?.partition);
  const most = rollingUpdate?.maxUnavailable;
  validateCountOrPercent(causes, `${field}.rollingUpdate.maxUnavailable`, most, true);
  if (isZeroCountOrPercent(most)) causes.invalid(`${field}.rollingUpdate.maxUnavailable`, most, 'cannot be 0');
}

const STATEFUL_SET_MUTABLE = [
  'replicas',
  'ordinals',
  'template',
  'updateStrategy',
  'revisionHistoryLimit',
  'persistentVolumeClaimRetentionPolicy',
  'minReadySeconds',
];

export function validateStatefulSetUpdate(causes: ValidationCauses, updated: StatefulSet, current: StatefulSet): void {
  const fixed = (object: StatefulSet): unknown =>
    Object.fromEntries(Object.entries(object.spec ?? {}).filter(([key]) => !STATEFUL_SET_MUTABLE.includes(key)));
  if (deepEqual(fixed(updated), fixed(current))) return;
  const names = STATEFUL_SET_MUTABLE.map((name) => `'${name}'`);
  const list = `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`;
  causes.forbidden('spec', `updates to statefulset spec for fields other than ${list} are forbidden`);
}

export function validateDaemonSet(causes: ValidationCauses, object: DaemonSet): void {
  const spec: Partial<NonNullable<DaemonSet['spec']>> = object.spec ?? {};
  if (spec.selector !== undefined) validateWorkloadSelector(causes, 'daemonset', spec.selector);
  validateWorkloadTemplate(causes, 'DaemonSet', spec.selector, spec.template);
  causes.nonNegative('spec.minReadySeconds', spec.minReadySeconds);
  causes.nonNegative('spec.revisionHistoryLimit', spec.revisionHistoryLimit);
  const { type, rollingUpdate } = spec.updateStrategy ?? {};
  const field = 'spec.updateStrategy';
  causes.oneOf(field, type, ['OnDelete', 'RollingUpdate']);
  if (type !== 'RollingUpdate') return;
  const { maxUnavailable, maxSurge } = rollingUpdate ?? {};
  validateCountOrPercent(causes, `${field}.rollingUpdate.maxUnavailable`, maxUnavailable, true);
  validateCountOrPercent(causes, `${field}.rollingUpdate.maxSurge`, maxSurge, true);
  if (!isZeroCountOrPercent(maxUnavailable) && !isZeroCountOrPercent(maxSurge)) {
    causes.invalid(`${field}.rollingUpdate.maxSurge`, maxSurge, 'may not be set when maxUnavailable is non-zero');
  } else if (isZeroCountOrPercent(maxUnavailable) && isZeroCountOrPercent(maxSurge)) {
    causes.required(`${field}.rollingUpdate.maxUnavailable`, 'cannot be 0 when maxSurge is 0');
  }
}

export function validateReplicationController(causes: ValidationCauses, object: ReplicationController): void {
  const spec = object.spec ?? {};
  causes.nonNegative('spec.replicas', spec.replicas);
  causes.nonNegative('spec.minReadySeconds', spec.minReadySeconds);
  const selector = spec.selector ?? {};
  if (Object.keys(selector).length === 0) causes.required('spec.selector');
  if (spec.template === undefined) {
    causes.required('spec.template');
    return;
  }
  const labels = spec.template.metadata?.labels;
  if (Object.entries(selector).some(([key, value]) => labels?.[key] !== value))
    causes.invalid('spec.template.metadata.labels', labels ?? null, '`selector` does not match template `labels`');
  validatePodTemplate(causes, 'spec.template', spec.template);
  causes.oneOf('spec.template.spec.restartPolicy', spec.template.spec?.restartPolicy, ['Always']);
}

export function validatePodTemplateObject(causes: ValidationCauses, object: PodTemplate): void {
  validatePodTemplate(causes, 'template', object.template);
}

export function validateControllerRevision(causes: ValidationCauses, object: ControllerRevision): void {
  if (object.data === undefined || object.data === null) causes.required('data', 'data is mandatory');
  causes.nonNegative('revision', object.revision);
}

export function validateControllerRevisionUpdate(
  causes: ValidationCauses,
  updated: ControllerRevision,
  current: ControllerRevision,
): void {
  causes.unchanged('data', updated.data, current.data, null);
}
