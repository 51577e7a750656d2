/** Rules of the fields of CustomResourceDefinitions. Those that make a schema structural are in src/api/custom/check-schema.ts. */
import { isApiError } from '../../api-error.ts';
import { decodeObject } from '../../decode.ts';
import type { Causes } from '../causes.ts';
import { must, oneOf, type RuleTable } from './checks.ts';
import type { DefinitionVersion } from '../../custom/definition.ts';

const SCHEMA = 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps';
const REASONS = ['FieldValueDuplicate', 'FieldValueForbidden', 'FieldValueInvalid', 'FieldValueRequired'];

export const DEFINITION_RULES: RuleTable = {
  'apiextensions.v1.CustomResourceDefinitionVersion': { whole: [schemaRoot] },
  'apiextensions.v1.JSONSchemaProps': { fields: { additionalProperties: [schemaOrBoolean] } },
  'apiextensions.v1.ValidationRule': {
    fields: {
      message: [must((text: string) => !/[\r\n]/.test(text.trim()), 'must not contain line breaks')],
      reason: [oneOf(...REASONS)],
    },
  },
};

/** These judge the object as a whole, while a write of the status subresource is judged by its part of the schema alone. */
const NOT_BESIDE_STATUS =
  'allOf anyOf oneOf not enum default minProperties maxProperties additionalProperties x-kubernetes-embedded-resource x-kubernetes-int-or-string x-kubernetes-map-type'.split(
    ' ',
  );

function schemaRoot(causes: Causes, field: string, { schema, subresources }: DefinitionVersion): void {
  const root: Record<string, unknown> = { ...schema?.openAPIV3Schema };
  const path = `${field}.schema.openAPIV3Schema`;
  if (root['nullable'] === true) causes.forbidden(`${path}.nullable`, 'nullable cannot be true at the root');
  for (const word of subresources?.status === undefined ? [] : NOT_BESIDE_STATUS)
    if (root[word] !== undefined)
      causes.forbidden(`${path}.${word}`, 'cannot be set at the root if the status subresource is enabled');
}

/** The type facts have raw JSON here. One definition that a Go client cannot decode would fail its list of all definitions. */
function schemaOrBoolean(causes: Causes, field: string, value: unknown): void {
  if (typeof value === 'boolean') return;
  try {
    nestedSchemas(causes, field, decodeObject(value, SCHEMA, { fieldValidation: 'Ignore' }).object);
  } catch (error) {
    if (!isApiError(error)) throw error;
    causes.invalidTogether(field, `must be a boolean or a schema: ${error.message.replace(/^.*?\): /, '')}`);
  }
}

function nestedSchemas(causes: Causes, field: string, schema: Record<string, unknown>): void {
  const { additionalProperties, items, not, properties = {}, allOf = [], anyOf = [], oneOf: choices = [] } = schema;
  if (additionalProperties !== undefined)
    schemaOrBoolean(causes, `${field}.additionalProperties`, additionalProperties);
  const lists = [properties, allOf, anyOf, choices].flatMap((parts) => Object.values(parts as object) as unknown[]);
  for (const part of [items, not, ...lists])
    if (part !== undefined) nestedSchemas(causes, field, part as typeof schema);
}
