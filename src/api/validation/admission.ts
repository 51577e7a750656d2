/**
 * Static validation rules for the kinds of admissionregistration.k8s.io. Source: Kubernetes 1.36
 * pkg/apis/admissionregistration/validation.
 */
import { CEL_RESERVED_WORDS } from '../custom/cel-types.ts';
import { dns1123SubdomainErrors, qualifiedNameErrors } from '../names.ts';
import type {
  MatchCondition,
  MatchResources,
  MutatingAdmissionPolicy,
  MutatingWebhook,
  MutatingWebhookConfiguration,
  ParamKind,
  ParamRef,
  RuleWithOperations,
  ValidatingAdmissionPolicy,
  ValidatingAdmissionPolicyBinding,
  ValidatingWebhook,
  ValidatingWebhookConfiguration,
} from '../objects/admission.ts';
import { WEBHOOK_REVIEW_VERSIONS } from '../review-versions.ts';
import type { ValidationCauses } from './causes.ts';
import { validateLabelSelector } from './metadata.ts';
import { validateWebhookClientConfig, validateWebhookReviewVersions } from './webhook-client.ts';

const OPERATIONS = ['*', 'CONNECT', 'CREATE', 'DELETE', 'UPDATE'];
const MATCH_CONDITIONS_MAX = 64;
const TIMEOUT_SECONDS_MAX = 30;

export function validateWebhooks(
  causes: ValidationCauses,
  configuration: MutatingWebhookConfiguration | ValidatingWebhookConfiguration,
): void {
  const names = new Set<string>();
  for (const [index, webhook] of (configuration.webhooks ?? []).entries()) {
    const field = `webhooks[${index}]`;
    validateWebhook(causes, field, webhook);
    causes.unique(`${field}.name`, webhook.name, names);
  }
}

function validateWebhook(causes: ValidationCauses, field: string, webhook: MutatingWebhook | ValidatingWebhook): void {
  const name = webhook.name ?? '';
  if (name === '') causes.required(`${field}.name`);
  else {
    causes.invalidEach(`${field}.name`, name, dns1123SubdomainErrors(name));
    if (name.split('.').length < 3) {
      causes.invalid(`${field}.name`, name, 'should be a domain with at least three segments separated by dots');
    }
  }
  validateWebhookClientConfig(causes, `${field}.clientConfig`, webhook.clientConfig ?? {});
  for (const [index, rule] of (webhook.rules ?? []).entries()) {
    validateRule(causes, `${field}.rules[${index}]`, rule);
  }
  causes.oneOf(`${field}.failurePolicy`, webhook.failurePolicy, ['Fail', 'Ignore']);
  causes.oneOf(`${field}.matchPolicy`, webhook.matchPolicy, ['Equivalent', 'Exact']);
  if (webhook.namespaceSelector !== undefined) {
    validateLabelSelector(causes, `${field}.namespaceSelector`, webhook.namespaceSelector);
  }
  if (webhook.objectSelector !== undefined) {
    validateLabelSelector(causes, `${field}.objectSelector`, webhook.objectSelector);
  }
  if (webhook.sideEffects === undefined) {
    causes.required(`${field}.sideEffects`, 'must specify one of None, NoneOnDryRun');
  } else causes.oneOf(`${field}.sideEffects`, webhook.sideEffects, ['None', 'NoneOnDryRun']);
  const timeout = webhook.timeoutSeconds;
  if (timeout !== undefined && (timeout < 1 || timeout > TIMEOUT_SECONDS_MAX)) {
    const text = `the timeout value must be between 1 and ${TIMEOUT_SECONDS_MAX} seconds`;
    causes.invalid(`${field}.timeoutSeconds`, timeout, text);
  }
  const versions = webhook.admissionReviewVersions ?? [];
  if (versions.length === 0) {
    causes.required(`${field}.admissionReviewVersions`, `must specify one of ${WEBHOOK_REVIEW_VERSIONS.join(', ')}`);
  } else validateWebhookReviewVersions(causes, `${field}.admissionReviewVersions`, versions);
  if ('reinvocationPolicy' in webhook) {
    causes.oneOf(`${field}.reinvocationPolicy`, webhook.reinvocationPolicy, ['IfNeeded', 'Never']);
  }
  validateMatchConditions(causes, `${field}.matchConditions`, webhook.matchConditions ?? []);
}

function validateRule(causes: ValidationCauses, field: string, rule: RuleWithOperations): void {
  const { operations = [], apiGroups = [], apiVersions = [], resources = [] } = rule;
  if (operations.length === 0) causes.required(`${field}.operations`);
  if (operations.length > 1 && operations.includes('*')) {
    causes.invalid(`${field}.operations`, operations, "if '*' is present, must not specify other operations");
  }
  for (const [index, operation] of operations.entries()) {
    causes.oneOf(`${field}.operations[${index}]`, operation, OPERATIONS);
  }
  validateNames(causes, `${field}.apiGroups`, apiGroups, 'API groups');
  validateNames(causes, `${field}.apiVersions`, apiVersions, 'API versions');
  for (const [index, version] of apiVersions.entries()) {
    if (version === '') causes.required(`${field}.apiVersions[${index}]`);
  }
  if (resources.length === 0) causes.required(`${field}.resources`);
  for (const [index, resource] of resources.entries()) {
    if (resource === '') causes.required(`${field}.resources[${index}]`);
    else if (resource !== '*/*' && resources.includes('*/*')) {
      causes.invalid(`${field}.resources`, resource, "if '*/*' is present, must not specify other resources");
    } else if (resource !== '*' && !resource.includes('/') && resources.includes('*')) {
      causes.invalid(
        `${field}.resources`,
        resources,
        "if '*' is present, must not specify other resources without subresources",
      );
    }
    const [name, subresource] = resource.split('/');
    const covering = resources.slice(0, index).find((one) => one === `${name}/*` || one === `*/${subresource}`);
    if (subresource !== undefined && covering !== undefined)
      causes.invalid(`${field}.resources[${index}]`, resource, `is already covered by '${covering}'`);
  }
  causes.oneOf(`${field}.scope`, rule.scope, ['*', 'Cluster', 'Namespaced']);
}

function validateNames(causes: ValidationCauses, field: string, names: readonly string[], what: string): void {
  if (names.length === 0) causes.required(field);
  else if (names.length > 1 && names.includes('*')) {
    causes.invalid(field, names, `if '*' is present, must not specify other ${what}`);
  }
}

function validateMatchConditions(causes: ValidationCauses, field: string, conditions: readonly MatchCondition[]): void {
  causes.atMostItems(field, conditions, MATCH_CONDITIONS_MAX);
  const names = new Set<string>();
  for (const [index, { name, expression }] of conditions.slice(0, MATCH_CONDITIONS_MAX).entries()) {
    const path = `${field}[${index}]`;
    if (!expression?.trim()) causes.required(`${path}.expression`);
    causes.requiredAndValid(`${path}.name`, name, qualifiedNameErrors);
    causes.unique(`${path}.name`, name, names);
  }
}

export function validateAdmissionPolicy(causes: ValidationCauses, policy: ValidatingAdmissionPolicy): void {
  const spec = policy.spec ?? {};
  const { validations = [], auditAnnotations = [] } = spec;
  validatePolicy(causes, spec);
  if (validations.length === 0 && auditAnnotations.length === 0) {
    for (const field of ['spec.validations', 'spec.auditAnnotations'])
      causes.required(field, 'validations or auditAnnotations must contain at least one item');
  }
  for (const [index, { expression, reason }] of validations.entries()) {
    const field = `spec.validations[${index}]`;
    if (!expression?.trim()) causes.required(`${field}.expression`, 'expression is not specified');
    causes.oneOf(`${field}.reason`, reason, ['Unauthorized', 'Forbidden', 'Invalid', 'RequestEntityTooLarge']);
  }
  const keys = new Set<string>();
  for (const [index, { key, valueExpression }] of auditAnnotations.entries()) {
    const field = `spec.auditAnnotations[${index}]`;
    causes.invalidEach(`${field}.key`, key, qualifiedNameErrors(key));
    causes.unique(`${field}.key`, key, keys);
    if (!valueExpression?.trim()) causes.required(`${field}.valueExpression`, 'valueExpression is not specified');
  }
}

export function validateMutatingPolicy(causes: ValidationCauses, policy: MutatingAdmissionPolicy): void {
  const spec = policy.spec ?? {};
  validatePolicy(causes, spec);
  const mutations = spec.mutations ?? [];
  if (mutations.length === 0) causes.required('spec.mutations', 'mutations must contain at least one item');
  for (const [index, { patchType, applyConfiguration, jsonPatch }] of mutations.entries()) {
    const field = `spec.mutations[${index}]`;
    if (!patchType) causes.required(`${field}.patchType`);
    else causes.oneOf(`${field}.patchType`, patchType, ['ApplyConfiguration', 'JSONPatch']);
    if (patchType === 'ApplyConfiguration' && !applyConfiguration?.expression?.trim()) {
      causes.required(`${field}.applyConfiguration.expression`);
    }
    if (patchType === 'JSONPatch' && !jsonPatch?.expression?.trim()) causes.required(`${field}.jsonPatch.expression`);
  }
  if (!spec.reinvocationPolicy) causes.required('spec.reinvocationPolicy');
  else causes.oneOf('spec.reinvocationPolicy', spec.reinvocationPolicy, ['IfNeeded', 'Never']);
}

interface PolicySpec {
  failurePolicy?: string;
  paramKind?: ParamKind;
  matchConstraints?: MatchResources;
  matchConditions?: MatchCondition[];
  variables?: { name: string; expression: string }[];
}

function validatePolicy(causes: ValidationCauses, spec: PolicySpec): void {
  if (spec.failurePolicy === undefined) causes.required('spec.failurePolicy');
  else causes.oneOf('spec.failurePolicy', spec.failurePolicy, ['Fail', 'Ignore']);
  if (spec.paramKind !== undefined) {
    if (!spec.paramKind.apiVersion) causes.required('spec.paramKind.apiVersion');
    if (!spec.paramKind.kind) causes.required('spec.paramKind.kind');
  }
  if (spec.matchConstraints === undefined) causes.required('spec.matchConstraints');
  else {
    if (!spec.matchConstraints.resourceRules?.length) causes.required('spec.matchConstraints.resourceRules');
    validateMatch(causes, 'spec.matchConstraints', spec.matchConstraints);
  }
  for (const [index, { name, expression }] of (spec.variables ?? []).entries()) {
    const field = `spec.variables[${index}]`;
    if (!name?.trim()) causes.required(`${field}.name`, 'name is not specified');
    else if (!/^[_a-zA-Z][_a-zA-Z0-9]*$/.test(name) || CEL_RESERVED_WORDS.has(name)) {
      causes.invalid(`${field}.name`, name, 'name is not a valid CEL identifier');
    }
    if (!expression?.trim()) causes.required(`${field}.expression`, 'expression is not specified');
  }
  validateMatchConditions(causes, 'spec.matchConditions', spec.matchConditions ?? []);
}

function validateMatch(causes: ValidationCauses, field: string, match: MatchResources): void {
  if (match.namespaceSelector !== undefined) {
    validateLabelSelector(causes, `${field}.namespaceSelector`, match.namespaceSelector);
  }
  if (match.objectSelector !== undefined)
    validateLabelSelector(causes, `${field}.objectSelector`, match.objectSelector);
  for (const key of ['resourceRules', 'excludeResourceRules'] as const) {
    for (const [index, rule] of (match[key] ?? []).entries()) validateRule(causes, `${field}.${key}[${index}]`, rule);
  }
  causes.oneOf(`${field}.matchPolicy`, match.matchPolicy, ['Equivalent', 'Exact']);
}

export function validatePolicyBinding(causes: ValidationCauses, binding: ValidatingAdmissionPolicyBinding): void {
  const actions = binding.spec?.validationActions ?? [];
  validateBinding(causes, binding.spec ?? {});
  if (actions.length === 0) causes.required('spec.validationActions', 'at least one validation action is required');
  const seen = new Set<string>();
  for (const [index, action] of actions.entries()) {
    causes.oneOf(`spec.validationActions[${index}]`, action, ['Audit', 'Deny', 'Warn']);
    causes.unique(`spec.validationActions[${index}]`, action, seen);
  }
  if (seen.has('Deny') && seen.has('Warn')) {
    const text =
      'must not contain both Deny and Warn (repeating the same validation failure information in the API response and headers serves no purpose)';
    causes.invalid('spec.validationActions', actions, text);
  }
}

/** Validates a MutatingAdmissionPolicyBinding, which has only the rules common to all bindings. */
export function validateMutatingPolicyBinding(
  causes: ValidationCauses,
  binding: { spec?: { policyName?: string; paramRef?: ParamRef; matchResources?: MatchResources } },
): void {
  validateBinding(causes, binding.spec ?? {});
}

function validateBinding(
  causes: ValidationCauses,
  spec: { policyName?: string; paramRef?: ParamRef; matchResources?: MatchResources },
): void {
  causes.requiredAndValid('spec.policyName', spec.policyName, dns1123SubdomainErrors);
  const { paramRef } = spec;
  if (paramRef !== undefined) {
    if (paramRef.name && paramRef.selector !== undefined) {
      for (const key of ['name', 'selector'])
        causes.forbidden(`spec.paramRef.${key}`, 'name and selector are mutually exclusive');
    } else if (!paramRef.name && paramRef.selector === undefined) {
      causes.required('spec.paramRef', 'one of name or selector must be specified');
    }
    if (!paramRef.parameterNotFoundAction) causes.required('spec.paramRef.parameterNotFoundAction');
    else causes.oneOf('spec.paramRef.parameterNotFoundAction', paramRef.parameterNotFoundAction, ['Deny', 'Allow']);
  }
  if (spec.matchResources !== undefined) validateMatch(causes, 'spec.matchResources', spec.matchResources);
}
