/**
 * Compiles the CEL expressions of webhooks and policies when they are written, so that an error is reported then and
 * not at first use.
 */
import type { StatusCause } from '#src/api/api-error.ts';
import { compileCel, type CelType, type CelCompileResult } from '#src/api/cel/cel.ts';
import { findCelLiteralError } from '#src/api/cel/literals.ts';
import type {
  MatchCondition,
  MutatingAdmissionPolicySpec,
  ValidatingAdmissionPolicySpec,
} from '#src/api/objects/admission.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import type { AdmissionCelResultType } from '../extensions/programs.ts';
import { type AdmissionPlugin, isExternalWrite } from './attributes.ts';

type Found = [field: string, expression: string | undefined, result: AdmissionCelResultType];

export const compiledExpressionsPlugin: AdmissionPlugin = {
  name: 'CompiledExpressions',
  validate(attributes) {
    const { kind, object, old, core, name, subresource } = attributes;
    if (kind.group !== 'admissionregistration.k8s.io' || object === undefined || subresource !== '') return undefined;
    const problemsOf = (one: object, judge: (found: Found) => string | undefined): StatusCause[] =>
      expressionsOf(one, kind.resource).flatMap((found) => {
        const [field, expression = ''] = found;
        const why = expression.trim() === '' ? undefined : judge(found);
        const message = `Invalid value: ${JSON.stringify(expression)}: compilation failed: ${why}`;
        return why === undefined ? [] : [{ reason: 'FieldValueInvalid', field, message }];
      });
    const causes = problemsOf(object, ([, expression = '', result]) =>
      errorsOf(core.programs.compiled(expression, result)),
    );
    if (causes.length === 0 && isExternalWrite(attributes)) {
      // Earlier releases accepted expressions that fail the strict check, so only errors that the stored object does
      // not have are rejected.
      const before = new Set(
        (old === undefined ? [] : problemsOf(old, strictJudge(old))).map(({ message }) => message),
      );
      causes.push(...problemsOf(object, strictJudge(object)).filter(({ message }) => !before.has(message)));
    }
    if (causes.length > 0) throw invalidObjectError(kind, name, causes);
    return undefined;
  },
};

function expressionsOf(object: object, resource: string): Found[] {
  return [
    ...policyExpressions((object as { spec?: ValidatingAdmissionPolicySpec }).spec ?? {}, resource),
    ...mutatingExpressions((object as { spec?: MutatingAdmissionPolicySpec }).spec ?? {}, resource),
    ...webhookExpressions((object as { webhooks?: { matchConditions?: MatchCondition[] }[] }).webhooks ?? []),
  ];
}

function policyExpressions(spec: ValidatingAdmissionPolicySpec, resource: string): Found[] {
  if (resource !== 'validatingadmissionpolicies') return [];
  return [
    ...(spec.validations ?? []).flatMap((one, i): Found[] => [
      [`spec.validations[${i}].expression`, one.expression, 'bool'],
      [`spec.validations[${i}].messageExpression`, one.messageExpression, 'string'],
    ]),
    ...(spec.variables ?? []).map((one, i): Found => [`spec.variables[${i}].expression`, one.expression, 'dyn']),
    ...(spec.auditAnnotations ?? []).map((one, i): Found => [
      `spec.auditAnnotations[${i}].valueExpression`,
      one.valueExpression,
      'dyn',
    ]),
    ...conditions('spec', spec.matchConditions),
  ];
}

function mutatingExpressions(spec: MutatingAdmissionPolicySpec, resource: string): Found[] {
  if (resource !== 'mutatingadmissionpolicies') return [];
  return [
    ...(spec.mutations ?? []).flatMap((one, i): Found[] => [
      [`spec.mutations[${i}].applyConfiguration.expression`, one.applyConfiguration?.expression, 'Object'],
      [`spec.mutations[${i}].jsonPatch.expression`, one.jsonPatch?.expression, 'patches'],
    ]),
    ...(spec.variables ?? []).map((one, i): Found => [`spec.variables[${i}].expression`, one.expression, 'part']),
    ...conditions('spec', spec.matchConditions),
  ];
}

function webhookExpressions(webhooks: readonly { matchConditions?: MatchCondition[] }[]): Found[] {
  return webhooks.flatMap((one, i) => conditions(`webhooks[${i}]`, one.matchConditions));
}

function conditions(at: string, list: readonly MatchCondition[] | undefined): Found[] {
  return (list ?? []).map((one, i): Found => [`${at}.matchConditions[${i}].expression`, one.expression, 'bool']);
}

function errorsOf(compiled: CelCompileResult): string | undefined {
  return compiled.ok ? undefined : compiled.errors.map(({ text }) => text).join('; ');
}

const structOf = (typeName: string, names: readonly string[]): CelType => ({
  typeName,
  fields: new Map(names.map((property) => [property, { type: 'dyn', property }])),
});

const REQUEST = structOf(
  'kubernetes.AdmissionRequest',
  'uid kind resource subResource requestKind requestResource requestSubResource name namespace operation userInfo dryRun options'.split(
    ' ',
  ),
);

/**
 * Returns the strict check: an expression may use only the variables that its policy declares before it, `params` only
 * with a paramKind, and only existing fields of the request. A message expression cannot use the authorizer.
 */
function strictJudge(object: object): (found: Found) => string | undefined {
  const { variables: declared = [], paramKind } = (object as { spec?: ValidatingAdmissionPolicySpec }).spec ?? {};
  return ([field, expression = '']) => {
    const visible = declared.slice(0, Number(/^spec\.variables\[(\d+)/.exec(field)?.[1] ?? declared.length));
    const variables: Record<string, CelType> = {
      object: 'dyn',
      oldObject: 'dyn',
      namespaceObject: 'dyn',
      request: REQUEST,
      ...(field.endsWith('.messageExpression') ? {} : { authorizer: 'dyn' }),
      ...(paramKind === undefined ? {} : { params: 'dyn' }),
      variables: structOf(
        'kubernetes.variables',
        visible.map(({ name }) => name),
      ),
    };
    return (
      errorsOf(compileCel(expression, { variables, isStruct: () => true, isStrict: true })) ??
      findCelLiteralError(expression)
    );
  };
}
