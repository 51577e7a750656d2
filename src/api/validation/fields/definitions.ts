/**
 * Validation rules for the fields of CustomResourceDefinitions. Those that make a schema structural are in
 * src/api/custom/check-schema.ts.
 */
import { isRecord } from '#src/base/is-record.ts';
import { isApiError } from '../../api-error.ts';
import { compileCel } from '../../cel/cel.ts';
import type { CrdVersion, CustomResourceDefinition } from '../../custom/definition.ts';
import { fillSchemaDefaults } from '../../custom/prune.ts';
import { compileValidationRules, evaluateValidationRules } from '../../custom/rules.ts';
import { type JsonSchema, propertySchemaOf, type ValidationRule } from '../../custom/schema.ts';
import { decodeObject } from '../../decode.ts';
import { ValidationCauses } from '../causes.ts';
import { type FieldRuleTable, mustBeOneOf, mustSatisfy } from './checks.ts';

const SCHEMA = 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps';
const REASONS = ['FieldValueDuplicate', 'FieldValueForbidden', 'FieldValueInvalid', 'FieldValueRequired'];

export const CRD_FIELD_RULES: FieldRuleTable = {
  'apiextensions.v1.CustomResourceDefinition': { external: { whole: [approval] } },
  'apiextensions.v1.CustomResourceDefinitionVersion': { external: { whole: [schemaRoot] } },
  'apiextensions.v1.JSONSchemaProps': { external: { additionalProperties: [schemaOrBoolean] } },
  'apiextensions.v1.ValidationRule': {
    external: {
      message: [mustSatisfy((text: string) => /^[^\r\n]+$/.test(text.trim()), 'must be one line that is not blank')],
      reason: [mustBeOneOf(...REASONS)],
      whole: [messageOfLongRule],
    },
  },
};

/**
 * The keywords allowed at the root of a schema with a status subresource. Other keywords validate the object as a
 * whole, whereas a status write is validated only by its part of the schema.
 */
const BESIDE_STATUS =
  'description type format title maximum exclusiveMaximum minimum exclusiveMinimum maxLength minLength pattern maxItems minItems uniqueItems multipleOf required items properties externalDocs example x-kubernetes-preserve-unknown-fields x-kubernetes-validations'.split(
    ' ',
  );

function schemaRoot(causes: ValidationCauses, field: string, { schema, subresources }: CrdVersion): void {
  const root: Record<string, unknown> = { ...schema?.openAPIV3Schema };
  const path = `${field}.schema.openAPIV3Schema`;
  if (root['nullable'] === true) causes.forbidden(`${path}.nullable`, 'nullable cannot be true at the root');
  const others = Object.keys(root).filter((word) => root[word] !== undefined && !BESIDE_STATUS.includes(word));
  if (subresources?.status !== undefined && others.length > 0)
    causes.invalidTogether(path, `${others.join(', ')} cannot be set at the root if the status subresource is enabled`);
  const whole = root['default'];
  for (const name of ['apiVersion', 'kind'])
    if (isRecord(whole) && !whole[name]) causes.required(`${path}.default.${name}`);
  checkParts(causes, { path, isCorrelated: true }, root);
}

/** Requires a message for a multi-line rule, because without one the rule itself is shown. */
function messageOfLongRule(
  causes: ValidationCauses,
  field: string,
  { rule = '', message }: Partial<ValidationRule>,
): void {
  if (!message && /[\r\n]/.test(rule.trim()))
    causes.required(`${field}.message`, 'must be specified if the rule has line breaks');
}

const APPROVAL = 'api-approved.kubernetes.io';

/**
 * Checks the API approval of a definition in a k8s.io or kubernetes.io group. These groups are reserved for APIs that
 * the Kubernetes project has reviewed (KEP-2337).
 */
function approval(
  causes: ValidationCauses,
  _root: string,
  { metadata, spec }: Partial<CustomResourceDefinition>,
): void {
  if (!/(?:^|\.)(?:k8s|kubernetes)\.io$/.test(spec?.group ?? '')) return;
  const [field, value = ''] = [`metadata.annotations[${APPROVAL}]`, metadata?.annotations?.[APPROVAL]];
  const why =
    'a group of the Kubernetes project needs the URL of its approval, or a reason that starts with "unapproved"';
  if (value === '') causes.required(field, why);
  else if (!/^(?:unapproved|[a-z][a-z0-9+.-]*:\/\/[^/\s])/.test(value)) causes.invalid(field, value, why);
}

/**
 * Checks a schema and its children. `isCorrelated` is true if a value at this path can be paired with its old value,
 * which is impossible in a list without keys.
 */
function checkParts(
  causes: ValidationCauses,
  { path, isCorrelated }: { path: string; isCorrelated: boolean },
  schema: JsonSchema,
): void {
  const rules = schema['x-kubernetes-validations'] ?? [];
  for (const [index, { rule, fieldPath }] of rules.entries()) {
    const at = `${path}.x-kubernetes-validations[${index}]`;
    if (!isCorrelated && usesOldSelf(rule))
      causes.invalid(
        `${at}.rule`,
        rule,
        'oldSelf cannot be used in the items of a list whose x-kubernetes-list-type is not map',
      );
    if (fieldPath && !hasField(schema, fieldPath)) causes.invalid(`${at}.fieldPath`, fieldPath, 'must be a valid path');
  }
  if (schema.default !== undefined && rules.length > 0) checkDefault(causes, `${path}.default`, schema);
  const { properties = {}, additionalProperties: rest, items, 'x-kubernetes-list-type': listType } = schema;
  for (const [name, part] of Object.entries(properties))
    checkParts(causes, { path: `${path}.properties[${name}]`, isCorrelated }, part);
  if (isRecord(rest)) checkParts(causes, { path: `${path}.additionalProperties`, isCorrelated }, rest);
  if (items === undefined) return;
  const mapType = items['x-kubernetes-map-type'];
  if (listType === 'set' && items.type === 'object' && mapType !== 'atomic')
    causes.invalid(
      `${path}.items.x-kubernetes-map-type`,
      mapType,
      'must be atomic as item of a list with x-kubernetes-list-type=set',
    );
  const itemsType = items['x-kubernetes-list-type'] ?? 'atomic';
  if (listType === 'set' && items.type === 'array' && itemsType !== 'atomic')
    causes.invalid(
      `${path}.items.x-kubernetes-list-type`,
      itemsType,
      'must be atomic as item of a list with x-kubernetes-list-type=set',
    );
  checkParts(causes, { path: `${path}.items`, isCorrelated: isCorrelated && listType === 'map' }, items);
}

function usesOldSelf(rule = ''): boolean {
  const compiled = rule.includes('oldSelf')
    ? compileCel(rule, { variables: { self: 'dyn', oldSelf: 'dyn' } })
    : undefined;
  return compiled?.ok === true && compiled.program.uses.has('oldSelf');
}

/** Returns true if the schema has the field at a path made of `.name` and `['name']` steps. */
function hasField(schema: JsonSchema, fieldPath: string): boolean {
  const steps = [...fieldPath.matchAll(/\.([^.[\]]+)|\['((?:[^'\\]|\\.)*)'\]/g)];
  let part: JsonSchema | undefined = schema;
  for (const [, plain, quoted = ''] of steps)
    part = part && propertySchemaOf(part, plain ?? quoted.replaceAll(/\\(.)/g, '$1'));
  return part !== undefined && steps.map(([step]) => step).join('') === fieldPath;
}

function checkDefault(causes: ValidationCauses, field: string, schema: JsonSchema): void {
  // Validate the default as a property of a wrapper object, because a root schema would also expect apiVersion, kind
  // and metadata.
  const root: JsonSchema = { type: 'object', properties: { value: schema } };
  const object = {};
  const found = new ValidationCauses();
  fillSchemaDefaults(object, root);
  const { node } = compileValidationRules(root);
  if (node !== undefined) evaluateValidationRules(found, node, object, undefined);
  for (const { message } of found.list)
    causes.invalid(field, schema.default, message.replace(/^Invalid value: .*?: /, ''));
}

/**
 * Checks that a value is a schema or a boolean, since the type table treats it as raw JSON. One undecodable definition
 * would fail a Go client's list of all definitions.
 */
function schemaOrBoolean(causes: ValidationCauses, field: string, value: unknown): void {
  if (typeof value === 'boolean') return;
  try {
    decodeObject(value, SCHEMA, { fieldValidation: 'Ignore', isBody: true });
  } catch (error) {
    if (!isApiError(error)) throw error;
    causes.invalidTogether(field, `must be a boolean or a schema: ${error.message.replace(/^.*?\): /, '')}`);
  }
}
