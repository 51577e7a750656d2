/**
 * Static validation rules for admissionregistration.k8s.io. Source: Kubernetes 1.36
 * pkg/apis/admissionregistration/validation.
 */
import { CEL_RESERVED_WORDS } from '../../custom/cel-types.ts';
import { dns1035LabelErrors } from '../../names.ts';
import type { MatchResources, ParamRef } from '../../objects/admission.ts';
import { WEBHOOK_REVIEW_VERSIONS } from '../../review-versions.ts';
import type { ValidationCauses } from '../causes.ts';
import { validateWebhookClientConfig, validateWebhookReviewVersions } from '../webhook-client.ts';
import {
  boundedList,
  CHECK_EVEN_IF_EMPTY,
  checkDnsSubdomain,
  checkEachItem,
  checkEnumValue,
  checkNotEmpty,
  checkQualifiedName,
  FIELD_REQUIRED,
  type FieldCheck,
  type FieldRules,
  type FieldRuleTable,
  forbiddenIf,
  incompleteIf,
  makeStringFieldCheck,
  mustBeOneOf,
  mustBePresent,
  mustBeUniqueBy,
  mustHaveUniqueItems,
  mustHaveWildcardAlone,
  mustSatisfy,
  onlyIf,
  requiredIf,
  requiredWithDetail,
  SKIP_TYPE_RULES,
  type TypeRules,
} from './checks.ts';

const OPERATIONS = ['*', 'CONNECT', 'CREATE', 'DELETE', 'UPDATE'];

const failurePolicy = mustBeOneOf('Fail', 'Ignore');
const matchPolicy = mustBeOneOf('Equivalent', 'Exact');
const reinvocationPolicy = mustBeOneOf('IfNeeded', 'Never');
const MATCH_CONDITIONS = [...boundedList(64), mustBeUniqueBy('name')];

const CONFIGURATION: TypeRules = { always: { webhooks: [mustBeUniqueBy('name')] } };
const WEBHOOK: FieldRules = {
  name: [
    FIELD_REQUIRED,
    checkDnsSubdomain,
    mustSatisfy(
      (name: string) => name.split('.').length >= 3,
      'should be a domain with at least three segments separated by dots',
    ),
  ],
  clientConfig: [CHECK_EVEN_IF_EMPTY, validateWebhookClientConfig],
  failurePolicy: [failurePolicy],
  matchPolicy: [matchPolicy],
  sideEffects: [mustBePresent('must specify one of None, NoneOnDryRun'), mustBeOneOf('None', 'NoneOnDryRun')],
  timeoutSeconds: [
    mustSatisfy(
      (seconds: number) => seconds >= 1 && seconds <= 30,
      'the timeout value must be between 1 and 30 seconds',
    ),
  ],
  admissionReviewVersions: [
    requiredWithDetail(`must specify one of ${WEBHOOK_REVIEW_VERSIONS.join(', ')}`),
    validateWebhookReviewVersions,
  ],
  matchConditions: MATCH_CONDITIONS,
};
const RULE: FieldRules = {
  operations: [FIELD_REQUIRED, mustHaveWildcardAlone('other operations'), checkEachItem(mustBeOneOf(...OPERATIONS))],
  apiGroups: [FIELD_REQUIRED, mustHaveWildcardAlone('other API groups')],
  apiVersions: [FIELD_REQUIRED, mustHaveWildcardAlone('other API versions'), checkEachItem(checkNotEmpty)],
  resources: [FIELD_REQUIRED, disjointResources],
  scope: [mustBeOneOf('*', 'Cluster', 'Namespaced')],
};
const POLICY: FieldRules = {
  failurePolicy: [mustBePresent(), failurePolicy],
  matchConstraints: [FIELD_REQUIRED, hasResourceRules],
  variables: [],
  matchConditions: MATCH_CONDITIONS,
};
const BINDING: FieldRules = { policyName: [FIELD_REQUIRED, checkDnsSubdomain], 'paramRef matchResources': [] };

export const ADMISSION_FIELD_RULES: FieldRuleTable = {
  'admissionregistration.v1.ValidatingWebhookConfiguration': CONFIGURATION,
  'admissionregistration.v1.MutatingWebhookConfiguration': CONFIGURATION,
  'admissionregistration.v1.ValidatingWebhook': { always: WEBHOOK },
  'admissionregistration.v1.MutatingWebhook': { always: { ...WEBHOOK, reinvocationPolicy: [reinvocationPolicy] } },
  'admissionregistration.v1.RuleWithOperations': { always: RULE },
  'admissionregistration.v1.NamedRuleWithOperations': { always: RULE },
  'admissionregistration.v1.MatchResources': { always: { matchPolicy: [matchPolicy] } },
  'admissionregistration.v1.MatchCondition': {
    always: { name: [FIELD_REQUIRED, checkQualifiedName], expression: notBlank() },
  },
  'admissionregistration.v1.ValidatingAdmissionPolicySpec': {
    always: {
      ...POLICY,
      'validations auditAnnotations': [
        requiredIf(
          ({ validations, auditAnnotations }: Record<string, unknown[]>) =>
            !validations?.length && !auditAnnotations?.length,
          'validations or auditAnnotations must contain at least one item',
        ),
      ],
      auditAnnotations: [mustBeUniqueBy('key')],
    },
  },
  'admissionregistration.v1.MutatingAdmissionPolicySpec': {
    always: {
      ...POLICY,
      mutations: [requiredWithDetail('mutations must contain at least one item')],
      reinvocationPolicy: [FIELD_REQUIRED, reinvocationPolicy],
    },
  },
  'admissionregistration.v1.ParamKind': {
    always: { 'apiVersion kind': [FIELD_REQUIRED] },
    external: {
      apiVersion: [makeStringFieldCheck((both) => dns1035LabelErrors(both.split('/').at(-1) ?? ''))],
      kind: [makeStringFieldCheck((kind) => dns1035LabelErrors(kind.toLowerCase()))],
    },
  },
  'admissionregistration.v1.Variable': {
    always: { name: [CHECK_EVEN_IF_EMPTY, variableName], expression: notBlank('expression is not specified') },
  },
  'admissionregistration.v1.Validation': {
    always: {
      expression: notBlank('expression is not specified'),
      reason: [mustBeOneOf('Unauthorized', 'Forbidden', 'Invalid', 'RequestEntityTooLarge')],
    },
    external: {
      message: [mustSatisfy((message: string) => !/[\r\n]/.test(message.trim()), 'must not contain line breaks')],
    },
  },
  'admissionregistration.v1.AuditAnnotation': {
    always: {
      key: [CHECK_EVEN_IF_EMPTY, checkQualifiedName],
      valueExpression: notBlank('valueExpression is not specified'),
    },
  },
  'admissionregistration.v1.Mutation': {
    always: {
      patchType: [FIELD_REQUIRED, checkEnumValue],
      applyConfiguration: ofPatchType('ApplyConfiguration'),
      jsonPatch: ofPatchType('JSONPatch'),
    },
  },
  'admissionregistration.v1.ApplyConfiguration': { always: { expression: notBlank() } },
  'admissionregistration.v1.JSONPatch': { always: { expression: notBlank() } },
  'admissionregistration.v1.ValidatingAdmissionPolicyBindingSpec': {
    always: {
      ...BINDING,
      validationActions: [
        requiredWithDetail('at least one validation action is required'),
        checkEachItem(mustBeOneOf('Audit', 'Deny', 'Warn')),
        mustHaveUniqueItems(),
        mustSatisfy(
          (actions: string[]) => !actions.includes('Deny') || !actions.includes('Warn'),
          'must not contain both Deny and Warn (repeating the same validation failure information in the API response and headers serves no purpose)',
        ),
      ],
    },
  },
  'admissionregistration.v1.MutatingAdmissionPolicyBindingSpec': { always: BINDING },
  'admissionregistration.v1.ParamRef': {
    always: {
      whole: [
        incompleteIf(({ name, selector }: ParamRef) => !name && !selector, 'one of name or selector must be specified'),
      ],
      'name selector': [
        forbiddenIf(
          ({ name, selector }: ParamRef) => Boolean(name && selector),
          'name and selector are mutually exclusive',
        ),
      ],
      selector: [SKIP_TYPE_RULES],
      parameterNotFoundAction: [FIELD_REQUIRED, mustBeOneOf('Deny', 'Allow')],
    },
  },
};

function notBlank(detail?: string): FieldRules[string] {
  const check: FieldCheck = (causes, field, text: string) => {
    if (text.trim() === '') causes.required(field, detail);
  };
  return [CHECK_EVEN_IF_EMPTY, check];
}

function ofPatchType(type: string): FieldRules[string] {
  return [onlyIf(({ patchType }: { patchType?: string }) => patchType === type), CHECK_EVEN_IF_EMPTY];
}

function hasResourceRules(causes: ValidationCauses, field: string, { resourceRules }: MatchResources): void {
  if (!resourceRules?.length) causes.required(`${field}.resourceRules`);
}

function variableName(causes: ValidationCauses, field: string, name: string): void {
  if (name.trim() === '') causes.required(field, 'name is not specified');
  else if (!/^[_a-zA-Z]\w*$/.test(name) || CEL_RESERVED_WORDS.has(name))
    causes.invalid(field, name, 'name is not a valid CEL identifier');
}

function disjointResources(causes: ValidationCauses, field: string, resources: string[]): void {
  for (const [index, resource] of resources.entries()) {
    if (resource === '') causes.required(`${field}[${index}]`);
    else if (resource !== '*/*' && resources.includes('*/*'))
      causes.invalid(field, resource, "if '*/*' is present, must not specify other resources");
    else if (resource !== '*' && !resource.includes('/') && resources.includes('*'))
      causes.invalid(field, resources, "if '*' is present, must not specify other resources without subresources");
    const [name, subresource] = resource.split('/');
    const covering = resources.slice(0, index).find((one) => one === `${name}/*` || one === `*/${subresource}`);
    if (subresource !== undefined && covering !== undefined)
      causes.invalid(`${field}[${index}]`, resource, `is already covered by '${covering}'`);
  }
}
