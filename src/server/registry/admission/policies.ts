/**
 * The code shared by validating and mutating admission policies: which policies are bound, to which writes, and with
 * which parameters.
 */
import { createLazyCelMap, type CelValue } from '#src/api/cel/cel.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type {
  MatchResources,
  NamedRuleWithOperations,
  ParamKind,
  ParamRef,
  Variable,
} from '#src/api/objects/admission.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { objectKeyRange, objectStoreKey } from '../keys.ts';
import { decodeObjectAsKind, type NamedObject } from '../reads/raw.ts';
import { mayMatchLabelSelector } from '../reads/skim-metadata.ts';
import { admissionConfigKind, type AdmissionAttributes } from './attributes.ts';
import type { AdmissionCelVariables, AdmissionCostBudget } from './expressions.ts';
import { type AdmissionMatchCriteria, admissionMatchedKind, isExemptFromWebhooks } from './match.ts';
import type { AdmissionCelResultType } from '../extensions/programs.ts';

export const NO_POLICY_PARAMS_MESSAGE = 'no params found for policy binding with `Deny` parameterNotFoundAction';

interface AnyPolicy extends NamedObject {
  spec?: { matchConstraints?: MatchResources; paramKind?: ParamKind };
}

interface AnyBinding extends NamedObject {
  spec?: { policyName?: string; paramRef?: ParamRef; matchResources?: MatchResources };
}

/** A policy with a binding that applies to a write. */
export interface BoundAdmissionPolicy<P, B> {
  policy: P;
  binding: B;
  /** The version in which the policy sees the object. */
  shown: ApiKind;
  /** The parameter objects; 'missing' if the binding requires parameters and there are none. */
  params: (NamedObject | undefined)[] | 'missing';
}

/** Returns the policies and bindings that apply to a write, ordered by policy and then by binding. */
export function boundAdmissionPolicies<P extends AnyPolicy, B extends AnyBinding>(
  attributes: AdmissionAttributes,
  resources: { policies: string; bindings: string },
): BoundAdmissionPolicy<P, B>[] {
  if (isExemptFromWebhooks(attributes)) return [];
  const policies = stored<P>(attributes, resources.policies);
  if (policies.length === 0) return [];
  const bindings = stored<B>(attributes, resources.bindings);
  return policies.flatMap((policy) => {
    const bound = bindings.filter(({ spec }) => spec?.policyName === policy.metadata.name);
    if (bound.length === 0 || policy.spec === undefined) return [];
    const shown = admissionMatchedKind(matchingOf(policy.spec.matchConstraints, attributes.name), attributes);
    if (shown === undefined) return [];
    const { paramKind } = policy.spec;
    return bound
      .filter((binding) => concernsBinding(attributes, binding))
      .flatMap((binding) => {
        const params = paramsOf(attributes, paramKind, binding.spec?.paramRef);
        const isSkipped = params === 'missing' && binding.spec?.paramRef?.parameterNotFoundAction === 'Allow';
        return isSkipped ? [] : [{ policy, binding, shown, params }];
      });
  });
}

function stored<T>({ core, view }: AdmissionAttributes, resource: string): readonly T[] {
  return core.objectCache.all(view, admissionConfigKind(resource)) as readonly T[];
}

function matchingOf(resources: MatchResources | undefined, name: string): AdmissionMatchCriteria {
  const named = (rules: NamedRuleWithOperations[] | undefined): NamedRuleWithOperations[] =>
    (rules ?? []).filter(({ resourceNames = [] }) => resourceNames.length === 0 || resourceNames.includes(name));
  return { ...resources, rules: named(resources?.resourceRules), excluded: named(resources?.excludeResourceRules) };
}

/** Whether a binding applies to the write. A binding without its own rules uses those of its policy. */
function concernsBinding(attributes: AdmissionAttributes, { spec }: AnyBinding): boolean {
  const resources = spec?.matchResources;
  if (resources === undefined) return true;
  const everything = [{ operations: ['*'], apiGroups: ['*'], apiVersions: ['*'], resources: ['*', '*/*'] }];
  const own = (resources.resourceRules ?? []).length === 0 ? { ...resources, resourceRules: everything } : resources;
  return admissionMatchedKind(matchingOf(own, attributes.name), attributes) !== undefined;
}

/** Returns the parameter objects of a binding. A policy without parameters is evaluated once, with `undefined`. */
function paramsOf(
  attributes: AdmissionAttributes,
  paramKind: ParamKind | undefined,
  ref: ParamRef | undefined,
): (NamedObject | undefined)[] | 'missing' {
  if (paramKind === undefined || ref === undefined) return [undefined];
  const { core, view } = attributes;
  const kind = core.kinds.of(paramKind.apiVersion ?? '', paramKind.kind ?? '');
  if (kind === undefined) return 'missing';
  const namespace = kind.namespaced ? (ref.namespace ?? attributes.namespace) : undefined;
  if (kind.namespaced && namespace === undefined) return 'missing';
  if (ref.name !== undefined) {
    const value = view.get(objectStoreKey(kind, namespace, ref.name));
    return value === undefined ? 'missing' : [decodeObjectAsKind(kind, value)];
  }
  const matcher = labelSelectorMatcher(ref.selector);
  const found = view
    .range({ ...objectKeyRange(kind, namespace), ...UNLIMITED_RANGE_READ, uncounted: true })
    .items.filter(({ value }) => mayMatchLabelSelector(value, (labels) => matcher.matches(labels)))
    .map(({ value }) => decodeObjectAsKind(kind, value))
    .filter(({ metadata }) => matcher.matches(metadata.labels ?? {}));
  return found.length === 0 ? 'missing' : found;
}

/** Returns a policy's variables. Each is evaluated on first use, and may use those declared before it. */
export function lazyPolicyVariables(
  { core }: AdmissionAttributes,
  variables: readonly Variable[] = [],
  {
    bindings,
    budget,
    result,
  }: { bindings: AdmissionCelVariables; budget: AdmissionCostBudget; result: AdmissionCelResultType },
): CelValue {
  const values: CelValue = createLazyCelMap(
    variables.map(({ name }) => name),
    (name) => {
      const expression = variables.find((one) => one.name === name)?.expression ?? '';
      const compiled = core.programs.compiled(expression, result);
      if (compiled.ok) return budget.outcome(compiled, { ...bindings, variables: values });
      const [first] = compiled.errors;
      const error = { message: '', offset: 0, line: 1, column: 1, text: '', ...first, kind: 'evaluation' as const };
      return { ok: false, error, cost: 0 };
    },
  );
  return values;
}
