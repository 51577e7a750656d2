/**
 * Checks the expressions of a ValidatingAdmissionPolicy against the kinds that its rules name and writes the result into its
 * status, so that a misspelt field is found when the policy is written. Source: Kubernetes 1.36
 * policy/validating/typechecking.go.
 */
import { compileCel, type CelType, type CelObjectType } from '#src/api/cel/cel.ts';
import { celFieldName } from '#src/api/custom/cel-types.ts';
import { findTypeSchema, requireTypeSchema, type FieldSchema } from '#src/api/facts/facts.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { ExpressionWarning, ValidatingAdmissionPolicy, Variable } from '#src/api/objects/admission.ts';
import type { NamedObject } from '../reads/raw.ts';
import type { ServedKinds } from '../served-kinds.ts';

/** The maximum number of kinds checked for one policy, as in Kubernetes. */
const KINDS_MAX = 10;

/**
 * The scalar types that map to exactly one CEL type. Other scalars have a different type in CEL, or several, so they
 * can be checked only at evaluation.
 */
const SCALARS: Record<string, CelType> = {
  string: 'string',
  boolean: 'bool',
  int32: 'int',
  int64: 'int',
  double: 'double',
};

/** Sets status.observedGeneration and status.typeChecking in place. It leaves objects of other kinds alone. */
export function typeCheckAdmissionPolicy(kinds: ServedKinds, kind: ApiKind, object: NamedObject): void {
  if (kind.resource !== 'validatingadmissionpolicies' || kind.group !== 'admissionregistration.k8s.io') return;
  const policy = object as NamedObject & ValidatingAdmissionPolicy;
  const expressionWarnings = warningsOf(kinds, policy);
  policy.status = {
    ...policy.status,
    observedGeneration: policy.metadata.generation ?? 1,
    typeChecking: expressionWarnings.length === 0 ? {} : { expressionWarnings },
  };
}

function warningsOf(kinds: ServedKinds, { spec = {} }: ValidatingAdmissionPolicy): ExpressionWarning[] {
  const checked = checkedKinds(kinds, spec.matchConstraints?.resourceRules ?? []);
  const types = new Map<string, CelType>();
  const params = kinds.of(spec.paramKind?.apiVersion ?? '', spec.paramKind?.kind ?? '');
  const scopes = checked.map((kind) => {
    const object = typeOfStruct(kind.typeName, types);
    const known: Record<string, CelType> = {
      object,
      oldObject: object,
      params: params === undefined || params.custom !== undefined ? 'dyn' : typeOfStruct(params.typeName, types),
      request: 'dyn',
      namespaceObject: 'dyn',
      authorizer: 'dyn',
    };
    return { kind, variables: { ...known, variables: typeOfVariables(spec.variables ?? [], known) } };
  });
  const found = (spec.validations ?? []).flatMap(({ expression, messageExpression }, i): [string, string][] => [
    [`spec.validations[${i}].expression`, expression],
    [`spec.validations[${i}].messageExpression`, messageExpression ?? ''],
  ]);
  return found.flatMap(([fieldRef, expression]) => {
    if (expression.trim() === '') return [];
    const warnings = scopes.flatMap(({ kind, variables }) => {
      const compiled = compileCel(expression, { variables });
      if (compiled.ok) return [];
      const { apiVersion, group, kind: name } = kind;
      const shown = `${group === '' ? `/${apiVersion}` : apiVersion}, Kind=${name}`;
      return `${shown}: ${compiled.errors.map(({ text }) => text).join('\n')}\n`;
    });
    return warnings.length === 0 ? [] : [{ fieldRef, warning: warnings.join('\n') }];
  });
}

/** The kinds that the rules name; a rule with `*` names none. */
function checkedKinds(
  kinds: ServedKinds,
  rules: readonly { apiGroups?: string[]; apiVersions?: string[]; resources?: string[] }[],
): ApiKind[] {
  const found = new Set<ApiKind>();
  for (const { apiGroups = [], apiVersions = [], resources = [] } of rules) {
    if ([...apiGroups, ...apiVersions].some((name) => name.includes('*'))) continue;
    for (const kind of kinds.all()) {
      const isNamed = apiGroups.includes(kind.group) && apiVersions.includes(kind.version);
      if (isNamed && resources.includes(kind.resource) && kind.custom === undefined) found.add(kind);
    }
  }
  return [...found].slice(0, KINDS_MAX);
}

/** Returns the type of `variables`. Each variable may use those declared before it. */
function typeOfVariables(variables: readonly Variable[], known: Readonly<Record<string, CelType>>): CelObjectType {
  const fields = new Map<string, { type: CelType; property: string }>();
  const type = { typeName: 'kubernetes.variables', fields };
  for (const { name, expression } of variables) {
    const compiled = compileCel(expression, { variables: { ...known, variables: type } });
    fields.set(name, { type: compiled.ok ? compiled.program.resultType : 'dyn', property: name });
  }
  return type;
}

function typeOfStruct(name: string, known: Map<string, CelType>): CelType {
  const ready = known.get(name);
  if (ready !== undefined) return ready;
  // A type that contains itself is expanded once.
  known.set(name, 'dyn');
  const fields = new Map<string, { type: CelType; property: string }>();
  for (const field of requireTypeSchema(name).fields) {
    const entry = { type: typeOfField(field, known), property: field.name };
    // Both the escaped and the plain field name are accepted. At evaluation the object has no declared type, so a
    // reserved word such as `namespace` needs no escaping.
    for (const called of [celFieldName(field.name), field.name]) if (called !== undefined) fields.set(called, entry);
  }
  const type = { typeName: name, fields };
  known.set(name, type);
  return type;
}

function typeOfField({ type, shape }: FieldSchema, known: Map<string, CelType>): CelType {
  const one = findTypeSchema(type) === undefined ? (SCALARS[type] ?? 'dyn') : typeOfStruct(type, known);
  if (shape === 'list') return { list: one };
  if (shape === 'map') return { map: ['string', one] };
  return shape === 'mapOfLists' ? { map: ['string', { list: one }] } : one;
}
