/** Validation rules for Deployments and ReplicaSets. Source: Kubernetes 1.36 pkg/apis/apps/validation/validation.go. */
import { type IntOrString, parsePercent } from '../int-or-string.ts';
import type { PodTemplateSpec } from '../objects/pod.ts';
import type { LabelSelector } from '../objects/reference.ts';
import type { Deployment, DeploymentSpec, ReplicaSet } from '../objects/workloads.ts';
import { labelSelectorMatcher } from '../selectors.ts';
import { ValidationCauses } from './causes.ts';
import { validateLabelSelector, validateAnnotations, validateLabels, validateControllerSelector } from './metadata.ts';
import { validatePodSpec } from './pod.ts';

export function validateDeployment(causes: ValidationCauses, deployment: Deployment): void {
  const spec = deployment.spec ?? ({} as Partial<DeploymentSpec>);
  causes.nonNegative('spec.replicas', spec.replicas);
  validateWorkloadSelector(causes, 'deployment', spec.selector);
  validateWorkloadTemplate(causes, 'Deployment', spec.selector, spec.template);
  validateStrategy(causes, spec);
  causes.nonNegative('spec.minReadySeconds', spec.minReadySeconds);
  causes.nonNegative('spec.revisionHistoryLimit', spec.revisionHistoryLimit);
  const deadline = spec.progressDeadlineSeconds;
  causes.nonNegative('spec.progressDeadlineSeconds', deadline);
  if (deadline !== undefined && deadline <= (spec.minReadySeconds ?? 0)) {
    causes.invalid('spec.progressDeadlineSeconds', deadline, 'must be greater than minReadySeconds');
  }
}

export function validateReplicaSet(causes: ValidationCauses, replicaSet: ReplicaSet): void {
  const spec: Partial<ReplicaSet['spec']> = replicaSet.spec ?? {};
  causes.nonNegative('spec.replicas', spec?.replicas);
  causes.nonNegative('spec.minReadySeconds', spec?.minReadySeconds);
  validateWorkloadSelector(causes, 'deployment', spec?.selector);
  validateWorkloadTemplate(causes, 'ReplicaSet', spec?.selector, spec?.template);
}

/** Checks that a workload's selector is unchanged, since it identifies the workload's objects. */
export function validateSelectorUpdate(
  causes: ValidationCauses,
  updated: { spec?: { selector?: LabelSelector } },
  current: { spec?: { selector?: LabelSelector } },
): void {
  const selector = updated.spec?.selector;
  causes.unchanged('spec.selector', selector, current.spec?.selector);
}

export function validateWorkloadSelector(
  causes: ValidationCauses,
  owner: string,
  selector: LabelSelector | undefined,
): void {
  if (selector === undefined) {
    causes.required('spec.selector');
    return;
  }
  // Kubernetes reports an additional cause for an invalid selector in all workloads except DaemonSets.
  (owner === 'daemonset' ? validateLabelSelector : validateControllerSelector)(causes, 'spec.selector', selector);
  if (isEmpty(selector)) causes.invalid('spec.selector', selector, `empty selector is invalid for ${owner}`);
}

function isEmpty(selector: LabelSelector): boolean {
  return Object.keys(selector.matchLabels ?? {}).length + (selector.matchExpressions?.length ?? 0) === 0;
}

/** Validates the Pod template of a long-running workload, whose Pods must restart their containers. */
export function validateWorkloadTemplate(
  causes: ValidationCauses,
  owner: string,
  selector: LabelSelector | undefined,
  template: PodTemplateSpec | undefined,
  claims?: readonly string[],
): void {
  validateTemplateLabels(causes, 'spec.template', selector, template);
  validatePodTemplate(causes, 'spec.template', template, claims);
  causes.oneOf('spec.template.spec.restartPolicy', template?.spec?.restartPolicy, ['Always']);
  if (template?.spec?.activeDeadlineSeconds !== undefined) {
    causes.forbidden('spec.template.spec.activeDeadlineSeconds', `activeDeadlineSeconds in ${owner} is not Supported`);
  }
}

/** Checks that the selector matches the labels of the template. */
export function validateTemplateLabels(
  causes: ValidationCauses,
  field: string,
  selector: LabelSelector | undefined,
  template: PodTemplateSpec | undefined,
): void {
  const labels = template?.metadata?.labels;
  if (selector === undefined) {
    causes.invalid(
      `${field}.metadata.labels`,
      labels ?? null,
      '`selector` is missing, and must match template `labels`',
    );
    return;
  }
  if (isEmpty(selector)) return;
  // Skip the comparison for an invalid selector, which is reported separately.
  const own = new ValidationCauses();
  validateLabelSelector(own, 'spec.selector', selector);
  if (own.list.length === 0 && !labelSelectorMatcher(selector).matches(labels)) {
    causes.invalid(`${field}.metadata.labels`, labels ?? null, '`selector` does not match template `labels`');
  }
}

export function validatePodTemplate(
  causes: ValidationCauses,
  field: string,
  template: PodTemplateSpec | undefined,
  claims?: readonly string[],
): void {
  validateLabels(causes, `${field}.labels`, template?.metadata?.labels);
  validateAnnotations(causes, `${field}.annotations`, template?.metadata?.annotations);
  validatePodSpec(causes, `${field}.spec`, template?.spec, claims);
}

function validateStrategy(causes: ValidationCauses, spec: Partial<DeploymentSpec>): void {
  const strategy = spec.strategy;
  causes.oneOf('spec.strategy', strategy?.type, ['Recreate', 'RollingUpdate']);
  const rolling = strategy?.rollingUpdate;
  if (strategy?.type === 'Recreate' && rolling !== undefined) {
    causes.forbidden('spec.strategy.rollingUpdate', "may not be specified when strategy `type` is 'Recreate'");
  }
  if (strategy?.type !== 'RollingUpdate') return;
  const { maxSurge, maxUnavailable } = rolling ?? {};
  validateCountOrPercent(causes, 'spec.strategy.rollingUpdate.maxUnavailable', maxUnavailable, true);
  validateCountOrPercent(causes, 'spec.strategy.rollingUpdate.maxSurge', maxSurge, false);
  if (isZeroCountOrPercent(maxUnavailable) && isZeroCountOrPercent(maxSurge)) {
    causes.invalid('spec.strategy.rollingUpdate.maxUnavailable', maxUnavailable, 'may not be 0 when `maxSurge` is 0');
  }
}

/** Returns true if a count or percentage is zero. A string that is not a percentage counts as 0, as in Kubernetes. */
export function isZeroCountOrPercent(value: IntOrString | undefined): boolean {
  return value === 0 || (typeof value === 'string' && !(parsePercent(value) ?? Number(value)));
}

export function validateCountOrPercent(
  causes: ValidationCauses,
  field: string,
  value: IntOrString | undefined,
  capped: boolean,
): void {
  if (typeof value === 'number') causes.nonNegative(field, value);
  if (typeof value !== 'string') return;
  const percent = parsePercent(value);
  if (percent === undefined) {
    const text =
      "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')";
    causes.invalid(field, value, text);
  } else if (capped && percent > 100) causes.invalid(field, value, 'must not be greater than 100%');
}
