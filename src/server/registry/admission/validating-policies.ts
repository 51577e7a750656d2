/** ValidatingAdmissionPolicy and its bindings (KEP-3488): CEL expressions that validate writes. */
import { ApiError, type StatusReason } from '#src/api/api-error.ts';
import { celFromJson, celToJson, type CelValue } from '#src/api/cel/cel.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type {
  ValidatingAdmissionPolicy,
  ValidatingAdmissionPolicyBinding,
  ValidatingAdmissionPolicySpec,
} from '#src/api/objects/admission.ts';
import type { NamedObject } from '../reads/raw.ts';
import { forbiddenError } from '../refusals.ts';
import type { AdmissionAttributes, AdmissionPlugin } from './attributes.ts';
import {
  admissionCelVariablesOf,
  AdmissionCostBudget,
  type AdmissionCelVariables,
  evaluateMatchConditions,
} from './expressions.ts';
import { boundAdmissionPolicies, lazyPolicyVariables, NO_POLICY_PARAMS_MESSAGE } from './policies.ts';

const MESSAGE_CHARACTERS_MAX = 5 * 1024;
const CODES: Record<string, number> = { Forbidden: 403, Unauthorized: 401, RequestEntityTooLarge: 413, Invalid: 422 };
const FAILURE_ANNOTATION = 'validation.policy.admission.k8s.io/validation_failure';

type Policy = NamedObject & ValidatingAdmissionPolicy;
type Binding = NamedObject & ValidatingAdmissionPolicyBinding;

interface Failure {
  message: string;
  reason: string;
  /** The index of the failed validation; -1 if the failure belongs to no single validation. */
  index: number;
}

export const validatingPoliciesPlugin: AdmissionPlugin = {
  name: 'ValidatingAdmissionPolicy',
  validate(attributes) {
    runValidatingPolicies(attributes);
    return undefined;
  },
};

/** Evaluates the validating policies for a write. @throws ApiError if a binding denies it. */
export function runValidatingPolicies(attributes: AdmissionAttributes): void {
  const all = boundAdmissionPolicies<Policy, Binding>(attributes, {
    policies: 'validatingadmissionpolicies',
    bindings: 'validatingadmissionpolicybindings',
  });
  for (const { policy, binding, shown, params } of all) {
    if (params === 'missing') {
      act(attributes, policy, binding, [{ message: NO_POLICY_PARAMS_MESSAGE, reason: 'Invalid', index: -1 }]);
      continue;
    }
    const name = policy.metadata.name ?? '';
    for (const param of params)
      act(attributes, policy, binding, evaluate(attributes, policy.spec ?? {}, { shown, param, name }));
  }
}

function evaluate(
  attributes: AdmissionAttributes,
  spec: ValidatingAdmissionPolicySpec,
  at: { shown: ApiKind; param: NamedObject | undefined; name: string },
): Failure[] {
  const { programs } = attributes.core;
  const budget = new AdmissionCostBudget();
  const bindings: AdmissionCelVariables = {
    ...admissionCelVariablesOf(attributes, at.shown),
    params: celFromJson(at.param ?? null),
  };
  const isIgnored = spec.failurePolicy === 'Ignore';
  const matches = evaluateMatchConditions(spec.matchConditions, { programs, budget, bindings: () => bindings });
  if (matches === false) return [];
  if (matches !== true) return isIgnored ? [] : [{ message: matches.error, reason: 'Invalid', index: -1 }];
  bindings['variables'] = lazyPolicyVariables(attributes, spec.variables, { bindings, budget, result: 'dyn' });
  const failures = (spec.validations ?? []).flatMap((validation, index): Failure[] => {
    const { expression, message, messageExpression, reason = 'Invalid' } = validation;
    const evaluated = budget.run(programs, expression, 'bool', bindings);
    if (!evaluated.ok) {
      const why = `expression '${expression}' resulted in error: ${evaluated.error}`;
      return isIgnored ? [] : [{ message: why, reason: 'Invalid', index }];
    }
    if (evaluated.value === true) return [];
    const made =
      messageExpression === undefined ? undefined : budget.run(programs, messageExpression, 'string', bindings);
    const own = made?.ok === true ? usableMessage(made.value) : undefined;
    return [{ message: own ?? message ?? `failed expression: ${expression.trim()}`, reason, index }];
  });
  annotate(attributes, spec, { bindings, budget, name: at.name });
  return failures;
}

function usableMessage(value: CelValue): string | undefined {
  const text = celToJson(value);
  if (typeof text !== 'string') return undefined;
  const trimmed = text.trim();
  return trimmed === '' || trimmed.includes('\n') || trimmed.length > MESSAGE_CHARACTERS_MAX ? undefined : trimmed;
}

function annotate(
  attributes: AdmissionAttributes,
  { auditAnnotations = [] }: ValidatingAdmissionPolicySpec,
  { bindings, budget, name }: { bindings: AdmissionCelVariables; budget: AdmissionCostBudget; name: string },
): void {
  for (const { key, valueExpression } of auditAnnotations) {
    const evaluated = budget.run(attributes.core.programs, valueExpression, 'dyn', bindings);
    const value = evaluated.ok ? celToJson(evaluated.value) : null;
    if (typeof value === 'string' && value !== '') addValue(attributes.annotations, `${name}/${key}`, value);
  }
}

/**
 * Adds a value to an audit annotation unless it is already listed, since all bindings and parameters of a policy report
 * under the same key.
 */
function addValue(annotations: Record<string, string>, key: string, value: string): void {
  const known = annotations[key]?.split(', ') ?? [];
  if (!known.includes(value)) annotations[key] = [...known, value].join(', ');
}

/** Refuses, warns or audits, as the validationActions of the binding say. @throws ApiError. */
function act(attributes: AdmissionAttributes, policy: Policy, binding: Binding, failures: readonly Failure[]): void {
  const [first] = failures;
  if (first === undefined) return;
  const name = policy.metadata.name ?? '';
  const by = binding.metadata.name ?? '';
  const actions = binding.spec?.validationActions ?? [];
  if (actions.includes('Warn')) {
    const head = `Validation failed for ValidatingAdmissionPolicy '${name}' with binding '${by}'`;
    attributes.warnings.push(...failures.map(({ message }) => `${head}: ${message}`));
  }
  if (actions.includes('Audit')) {
    const entries = failures.map(({ message, index }) => ({
      message,
      policy: name,
      binding: by,
      expressionIndex: index,
      validationActions: actions,
    }));
    const known = JSON.parse(attributes.annotations[FAILURE_ANNOTATION] ?? '[]') as unknown[];
    attributes.annotations[FAILURE_ANNOTATION] = JSON.stringify([...known, ...entries]);
  }
  if (!actions.includes('Deny')) return;
  const why = `ValidatingAdmissionPolicy '${name}' with binding '${by}' denied request: ${first.message}`;
  const { message, details } = forbiddenError(attributes.kind, attributes.name, why);
  throw new ApiError(CODES[first.reason] ?? 422, first.reason as StatusReason, message, {
    details: { ...details, causes: [{ reason: '', message: why }] },
  });
}
