/** Derives the CEL types of the values of a custom resource schema (apiserver pkg/cel/common/schemas.go 1.36). */
import type { CelObjectType, CelType } from '#src/api/cel/cel.ts';
import {
  additionalPropertiesSchema,
  IMPLICIT_OBJECT_FIELDS,
  isEmbeddedResource,
  type JsonSchema,
  preservesUnknownFields,
} from './schema.ts';

/** The reserved words of CEL, which cannot be used as field names. */
export const CEL_RESERVED_WORDS: ReadonlySet<string> = new Set(
  'true false null in as break const continue else for function if import let loop package namespace return var void while'.split(
    ' ',
  ),
);

/** The name of a property in expressions; undefined when expressions cannot name it. */
export function celFieldName(property: string): string | undefined {
  if (CEL_RESERVED_WORDS.has(property)) return `__${property}__`;
  const escaped = property
    .replaceAll('__', '__underscores__')
    .replaceAll('.', '__dot__')
    .replaceAll('-', '__dash__')
    .replaceAll('/', '__slash__');
  return /^[A-Za-z_][A-Za-z0-9_]*$/.test(escaped) ? escaped : undefined;
}

const METADATA: CelObjectType = {
  typeName: 'object',
  fields: new Map([
    ['name', { type: 'string', property: 'name' }],
    ['generateName', { type: 'string', property: 'generateName' }],
  ]),
};

/** Returns the CEL type of a schema; undefined for a part that expressions may not read. */
export function celTypeOfSchema(schema: JsonSchema, isObject = false): CelType | undefined {
  if (schema['x-kubernetes-int-or-string'] === true) return 'dyn';
  switch (schema.type) {
    case 'array': {
      const items = schema.items === undefined ? undefined : celTypeOfSchema(schema.items);
      return items === undefined ? undefined : { list: items };
    }
    case 'object':
      return objectTypeOf(schema, isObject || isEmbeddedResource(schema));
    case 'boolean':
      return 'bool';
    case 'integer':
      return 'int';
    case 'number':
      return 'double';
    case 'string':
      return stringTypeOf(schema.format);
    default:
      return undefined;
  }
}

function stringTypeOf(format: string | undefined): CelType {
  if (format === 'byte') return 'bytes';
  if (format === 'duration') return 'google.protobuf.Duration';
  return format === 'date' || format === 'date-time' ? 'google.protobuf.Timestamp' : 'string';
}

function objectTypeOf(schema: JsonSchema, isObject: boolean): CelType | undefined {
  const rest = additionalPropertiesSchema(schema);
  if (rest !== undefined && schema.properties === undefined) {
    const values = rest === true ? 'dyn' : celTypeOfSchema(rest);
    return values === undefined ? undefined : { map: ['string', values] };
  }
  if (preservesUnknownFields(schema) && schema.properties === undefined && !isObject) return 'dyn';
  const fields = new Map<string, { type: CelType; property: string }>();
  for (const [property, part] of Object.entries(schema.properties ?? {})) {
    const name = celFieldName(property);
    const type = isObject && IMPLICIT_OBJECT_FIELDS.has(property) ? undefined : celTypeOfSchema(part);
    if (name === undefined || type === undefined) continue;
    fields.set(name, { type, property });
    // Since Kubernetes 1.31 a reserved word needs no escaping behind a dot: `self.namespace`.
    if (CEL_RESERVED_WORDS.has(property)) fields.set(property, { type, property });
  }
  if (isObject) {
    fields.set('apiVersion', { type: 'string', property: 'apiVersion' });
    fields.set('kind', { type: 'string', property: 'kind' });
    fields.set('metadata', { type: METADATA, property: 'metadata' });
  }
  return { typeName: 'object', fields };
}
