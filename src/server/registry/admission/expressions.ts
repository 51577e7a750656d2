/** CEL expressions in admission: the variables that webhooks and policies may use, and the cost limit. */
import {
  celAuthorizerValue,
  celFromJson,
  CEL_PER_CALL_COST_LIMIT,
  CEL_RUNTIME_COST_BUDGET,
  type CelCompileResult,
  type CelValue,
  type CelEvaluationResult,
} from '#src/api/cel/cel.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { MatchCondition } from '#src/api/objects/admission.ts';
import { isPathAllowed } from '../auth/authorize-path.ts';
import { isRequestAuthorized } from '../auth/authorize.ts';
import type { AdmissionCelResultType, CelProgramCache } from '../extensions/programs.ts';
import { serviceAccountGroups, serviceAccountUserName } from '../tokens/claims.ts';
import type { AdmissionAttributes } from './attributes.ts';
import { storedNamespaceOfWrite, toMatchedVersion } from './match.ts';
import { buildAdmissionRequest } from './webhook-call.ts';

export type AdmissionCelVariables = Record<string, CelValue>;

export function admissionCelVariablesOf(attributes: AdmissionAttributes, shown: ApiKind): AdmissionCelVariables {
  const { core, object, old, identity } = attributes;
  const as = (one: typeof object): CelValue =>
    celFromJson(one === undefined ? null : toMatchedVersion(attributes, shown, one));
  return {
    object: as(object),
    oldObject: as(old),
    request: celFromJson({
      uid: (object as KubeObject | undefined)?.metadata?.uid ?? '',
      ...buildAdmissionRequest({ attributes, shown }),
    }),
    namespaceObject: celFromJson(storedNamespaceOfWrite(attributes) ?? null),
    authorizer: celAuthorizerValue(
      {
        decide: ({ verb, path, group = '', resource, subresource, namespace, name, user }) => {
          const { namespace: home = '', name: account = '' } = user?.serviceAccount ?? {};
          const who =
            user === undefined
              ? identity
              : { user: serviceAccountUserName(home, account), groups: serviceAccountGroups(home) };
          if (resource === undefined)
            return { allowed: isPathAllowed({ identity: who, verb, path: path ?? '' }, core.rbac) };
          return {
            allowed: isRequestAuthorized({
              identity: who,
              verb,
              resource: { group, version: '*', resource },
              subresource,
              namespace,
              name,
              rbac: core.rbac,
            }),
          };
        },
      },
      requestResourceOf(attributes),
    ),
  };
}

function requestResourceOf({ kind, subresource, namespace, name }: AdmissionAttributes) {
  return {
    group: kind.group,
    resource: kind.resource,
    ...(subresource === '' ? {} : { subresource }),
    ...(namespace === undefined ? {} : { namespace }),
    ...(name === '' ? {} : { name }),
  };
}

/** The total CEL cost that all expressions of one policy or webhook may use in one write. */
export class AdmissionCostBudget {
  #left = CEL_RUNTIME_COST_BUDGET;

  run(
    programs: CelProgramCache,
    expression: string,
    result: AdmissionCelResultType,
    bindings: AdmissionCelVariables,
  ): AdmissionCelResult {
    const compiled = programs.compiled(expression, result);
    if (!compiled.ok) {
      return { ok: false, error: `compilation error: ${compiled.errors.map(({ text }) => text).join('; ')}` };
    }
    const outcome = this.outcome(compiled, bindings);
    if (!outcome.ok) return { ok: false, error: outcome.error.message };
    return { ok: true, value: outcome.value };
  }

  outcome(compiled: Extract<CelCompileResult, { ok: true }>, bindings: AdmissionCelVariables): CelEvaluationResult {
    const outcome = compiled.program.evaluate(bindings, { costLimit: Math.min(this.#left, CEL_PER_CALL_COST_LIMIT) });
    this.#left = Math.max(0, this.#left - outcome.cost);
    return outcome;
  }
}

export type AdmissionCelResult = { ok: true; value: CelValue } | { ok: false; error: string };

/**
 * The result of the matchConditions of a webhook or policy, the CEL expressions that decide whether it applies to a
 * write.
 */
export type MatchConditionsResult = boolean | { error: string };

/**
 * Evaluates matchConditions. One false condition decides the result, even if others failed with an error (as in
 * Kubernetes).
 */
export function evaluateMatchConditions(
  conditions: readonly MatchCondition[] | undefined,
  at: { programs: CelProgramCache; budget: AdmissionCostBudget; bindings: () => AdmissionCelVariables },
): MatchConditionsResult {
  if (conditions === undefined || conditions.length === 0) return true;
  const bindings = at.bindings();
  let error: string | undefined;
  for (const { name, expression } of conditions) {
    const evaluated = at.budget.run(at.programs, expression, 'bool', bindings);
    if (!evaluated.ok) error ??= `match condition ${JSON.stringify(name)}: ${evaluated.error}`;
    else if (evaluated.value !== true) return false;
  }
  return error === undefined ? true : { error };
}
