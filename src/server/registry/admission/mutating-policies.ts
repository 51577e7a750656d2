/**
 * MutatingAdmissionPolicy and its bindings (KEP-3962): CEL expressions that change writes before webhooks see them. An apply
 * configuration is merged by the schema of its kind, and a JSON patch is applied as it is; defaults are filled in afterwards.
 */
import { ApiError } from '#src/api/api-error.ts';
import { applyDefaults } from '#src/api/defaults.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { mergeApplyConfiguration } from '#src/api/managed-fields/merge-configuration.ts';
import type {
  MutatingAdmissionPolicy,
  MutatingAdmissionPolicyBinding,
  MutatingAdmissionPolicySpec,
  Mutation,
} from '#src/api/objects/admission.ts';
import { JsonPatchTestFailed } from '#src/api/patch/json-patch.ts';
import { CelMap, celFromJson, celToJson, type CelValue } from '#src/api/cel/cel.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { applyPatch, subresourceBodyType } from '../writes/apply-patch.ts';
import type { NamedObject } from '../reads/raw.ts';
import { forbiddenError } from '../refusals.ts';
import type { AdmissionAttributes } from './attributes.ts';
import {
  admissionCelVariablesOf,
  AdmissionCostBudget,
  type AdmissionCelVariables,
  evaluateMatchConditions,
} from './expressions.ts';
import { convertBetweenVersions, toMatchedVersion } from './match.ts';
import {
  boundAdmissionPolicies,
  NO_POLICY_PARAMS_MESSAGE,
  lazyPolicyVariables,
  type BoundAdmissionPolicy,
} from './policies.ts';
import { replaceObjectContent, replaceSubresourceBody } from './replace-object.ts';
import type { AdmissionCelResultType } from '../extensions/programs.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const IGNORED: ExpiringProblemKind = {
  part: 'admission',
  effect: 'Objects are stored without the changes of that policy.',
  expiresMs: 120_000,
};

type Policy = NamedObject & MutatingAdmissionPolicy;
type Binding = NamedObject & MutatingAdmissionPolicyBinding;
type Bound = BoundAdmissionPolicy<Policy, Binding>;

/** A policy with a binding and a parameter: the unit that is invoked and reinvoked. */
interface Invocation {
  bound: Bound;
  param: NamedObject | undefined;
}

/** The error thrown when a policy's expression fails; failurePolicy then decides whether the write is rejected. */
class MutationFailed extends Error {}

/**
 * Applies the mutating policies. In the result, `changed` is true if any policy changed the object. `again` is to be
 * called after later plugins and webhooks: it reinvokes, in order, the policies with reinvocationPolicy IfNeeded that
 * have not seen the object in its current form. @throws ApiError 422.
 */
export function applyMutatingAdmissionPolicies(attributes: AdmissionAttributes): {
  changed: boolean;
  again: () => void;
} {
  const { object } = attributes;
  // A deletion has no new object to change.
  const invocations = object === undefined ? [] : invocationsOf(attributes);
  // Return early: most clusters have no such policy, and comparing the object costs as much as storing it.
  if (invocations.length === 0) return { changed: false, again: () => undefined };
  const seen: { one: Invocation; output: string }[] = [];
  const initial = JSON.stringify(object);
  for (const one of invocations) {
    invoke(attributes, one);
    if (one.bound.policy.spec?.reinvocationPolicy === 'IfNeeded') seen.push({ one, output: JSON.stringify(object) });
  }
  return {
    changed: JSON.stringify(object) !== initial,
    again: () => {
      for (const { one, output } of seen) if (output !== JSON.stringify(object)) invoke(attributes, one);
    },
  };
}

/** Lists the policy invocations for a write. @throws ApiError 422 for a binding whose parameters do not exist. */
function invocationsOf(attributes: AdmissionAttributes): Invocation[] {
  const all = boundAdmissionPolicies<Policy, Binding>(attributes, {
    policies: 'mutatingadmissionpolicies',
    bindings: 'mutatingadmissionpolicybindings',
  });
  return all.flatMap((bound) => {
    if (bound.params !== 'missing') return bound.params.map((param) => ({ bound, param }));
    refuse(attributes, bound, `failed to configure binding: ${NO_POLICY_PARAMS_MESSAGE}`);
    return [];
  });
}

function invoke(attributes: AdmissionAttributes, { bound, param }: Invocation): void {
  const { policy, shown } = bound;
  const spec = policy.spec ?? {};
  const { programs } = attributes.core;
  const matches = evaluateMatchConditions(spec.matchConditions, {
    programs,
    budget: new AdmissionCostBudget(),
    bindings: () => ({ ...admissionCelVariablesOf(attributes, shown), params: celFromJson(param ?? null) }),
  });
  if (matches === false) return;
  if (matches !== true) {
    refuse(attributes, bound, matches.error);
    return;
  }
  for (const mutation of spec.mutations ?? []) {
    try {
      change(attributes, mutation, { spec, shown, param });
    } catch (error) {
      if (!(error instanceof MutationFailed)) throw error;
      refuse(attributes, bound, error.message);
    }
  }
}

interface At {
  spec: MutatingAdmissionPolicySpec;
  shown: ApiKind;
  param: NamedObject | undefined;
}

/** Applies one mutation. Each expression sees the changes made by the expressions before it. */
function change(attributes: AdmissionAttributes, mutation: Mutation, at: At): void {
  const { kind, object, body, subresource } = attributes;
  if (object === undefined) return;
  const current = toMatchedVersion(attributes, at.shown, object);
  const made =
    mutation.patchType === 'JSONPatch'
      ? patched(attributes, current, patchesOf(attributes, mutation.jsonPatch?.expression ?? '', at))
      : merged(attributes, current, configurationOf(attributes, mutation.applyConfiguration?.expression ?? '', at));
  if (made === undefined) return;
  if (body !== undefined) {
    replaceSubresourceBody(object, made);
    return;
  }
  const result = convertBetweenVersions(at.shown, kind, made);
  if (subresource === '') applyDefaults(kind, result);
  replaceObjectContent(object, result);
}

function evaluated(
  attributes: AdmissionAttributes,
  { spec, shown, param }: At,
  wanted: [string, AdmissionCelResultType],
): CelValue {
  const { programs } = attributes.core;
  const [expression, result] = wanted;
  const budget = new AdmissionCostBudget();
  const bindings: AdmissionCelVariables = {
    ...admissionCelVariablesOf(attributes, shown),
    params: celFromJson(param ?? null),
  };
  bindings['variables'] = lazyPolicyVariables(attributes, spec.variables, { bindings, budget, result: 'part' });
  const outcome = budget.run(programs, expression, result, bindings);
  if (!outcome.ok) throw new MutationFailed(`expression '${expression}' resulted in error: ${outcome.error}`);
  return outcome.value;
}

function configurationOf(attributes: AdmissionAttributes, expression: string, at: At): Record<string, unknown> {
  const value = evaluated(attributes, at, [expression, 'Object']);
  if (!(value instanceof CelMap) || value.typeName === 'map') {
    throw new MutationFailed('unsupported return type from ApplyConfiguration expression: it must be an Object');
  }
  checkTypeNames(value, ['Object']);
  return jsonOf(value) as Record<string, unknown>;
}

function patchesOf(attributes: AdmissionAttributes, expression: string, at: At): unknown[] {
  const value = evaluated(attributes, at, [expression, 'patches']);
  if (!Array.isArray(value)) {
    throw new MutationFailed('type mismatch: JSONPatchType.expression should evaluate to array');
  }
  return value.map((item: CelValue) => {
    if (!(item instanceof CelMap) || item.typeName !== 'JSONPatch') {
      throw new MutationFailed('type mismatch: JSONPatchType.expression should evaluate to array of JSONPatch');
    }
    const inner = item.get('value');
    if (inner instanceof CelMap && inner.typeName !== 'map') checkTypeNames(inner, inner.typeName.split('.'));
    return jsonOf(item);
  });
}

function jsonOf(value: CelValue): unknown {
  try {
    return celToJson(value);
  } catch (error) {
    throw new MutationFailed(errorMessageOf(error));
  }
}

/**
 * Checks the type names in a result. The compiler accepts `Object.spec{selector: Object.spec.wrong{}}`; the wrong type
 * shows only in the value.
 */
function checkTypeNames(value: CelValue | undefined, path: readonly string[]): void {
  if (Array.isArray(value)) for (const item of value as CelValue[]) checkTypeNames(item, path);
  if (!(value instanceof CelMap)) return;
  const wanted = path.join('.');
  if (value.typeName !== 'map' && value.typeName !== wanted) {
    throw new MutationFailed(
      `type mismatch: unexpected type name "${value.typeName}", expected "${wanted}", which matches field name path from root Object type`,
    );
  }
  for (const key of value.keys()) {
    // The values of a map belong to the same path as the map itself.
    checkTypeNames(value.get(key), typeof key !== 'string' || value.typeName === 'map' ? path : [...path, key]);
  }
}

function merged(
  attributes: AdmissionAttributes,
  current: NamedObject,
  configuration: Record<string, unknown>,
): NamedObject {
  try {
    return mergeApplyConfiguration(typeOf(attributes), current, configuration) as NamedObject;
  } catch (error) {
    throw new MutationFailed(`error applying patch: ${errorMessageOf(error)}`);
  }
}

/** Applies a JSON patch. Returns undefined if a `test` operation failed, in which case the object stays unchanged. */
function patched(attributes: AdmissionAttributes, current: NamedObject, body: unknown[]): NamedObject | undefined {
  try {
    return applyPatch(typeOf(attributes), current, { type: 'json', body, fieldValidation: 'Strict' }).object;
  } catch (error) {
    if (error instanceof JsonPatchTestFailed) return undefined;
    throw new MutationFailed(`JSONPath: ${errorMessageOf(error)}`);
  }
}

function typeOf({ kind, body, subresource }: AdmissionAttributes) {
  return body === undefined ? kind : subresourceBodyType(kind, subresource);
}

/** Handles a failure as the policy's failurePolicy says. @throws ApiError 422. */
function refuse(attributes: AdmissionAttributes, { policy, binding }: Bound, why: string): void {
  const name = policy.metadata.name ?? '';
  const by = binding.metadata.name ?? '';
  const message = `policy '${name}' with binding '${by}' denied request: ${why}`;
  if (policy.spec?.failurePolicy === 'Ignore') {
    attributes.core.log.warn(
      'a MutatingAdmissionPolicy failed and was skipped (failurePolicy: Ignore)',
      { error: message },
      IGNORED,
    );
    return;
  }
  const { details } = forbiddenError(attributes.kind, attributes.name, message);
  throw new ApiError(422, 'Invalid', message, { details: { ...details, causes: [{ reason: '', message }] } });
}
