/** Removes fields that the schema does not name, and fills in its defaults. Both change the value in place. */
import { requireTypeSchema } from '#src/api/facts/facts.ts';
import { deepCopy } from '#src/api/object.ts';
import { isRecord } from '#src/base/is-record.ts';
import {
  additionalPropertiesSchema,
  childFieldPath,
  IMPLICIT_OBJECT_FIELDS,
  isEmbeddedResource,
  type JsonSchema,
  preservesUnknownFields,
  propertySchemaOf,
} from './schema.ts';

/** The maximum number of pruned field paths that are reported. */
const UNKNOWN_MAX = 100;

/**
 * Removes unknown fields and returns their paths, for fieldValidation. `onMetadata` is called with the metadata of each
 * embedded resource.
 */
export function pruneUnknownFields(value: unknown, schema: JsonSchema, onMetadata?: Here['onMetadata']): string[] {
  const unknown: string[] = [];
  pruneAt(value, schema, { path: '', isObject: true, kept: false, onMetadata }, unknown);
  return unknown;
}

interface Here {
  path: string;
  /** True at the root and in an embedded resource, which also have apiVersion, kind and metadata. */
  isObject: boolean;
  /** True if a parent schema preserves unknown fields. */
  kept: boolean;
  onMetadata: ((metadata: unknown, path: string) => void) | undefined;
}

function pruneAt(value: unknown, schema: JsonSchema, here: Here, unknown: string[]): void {
  if (Array.isArray(value)) {
    const { items } = schema;
    if (items === undefined) return;
    value.forEach((item: unknown, i) => {
      pruneAt(
        item,
        items,
        { ...here, path: childFieldPath(here.path, i), isObject: isEmbeddedResource(items) },
        unknown,
      );
    });
    return;
  }
  if (!isRecord(value)) return;
  // With `additionalProperties: false`, an unknown member is rejected by validation rather than pruned.
  const kept = preservesUnknownFields(schema) || typeof schema.additionalProperties === 'boolean';
  for (const key of Object.keys(value)) {
    if (here.isObject && here.path !== '' && key === 'metadata') {
      here.onMetadata?.(value[key], childFieldPath(here.path, key));
      pruneMetadata(value[key], childFieldPath(here.path, key), unknown);
    }
    if (here.isObject && IMPLICIT_OBJECT_FIELDS.has(key)) continue;
    const member = propertySchemaOf(schema, key);
    const path = childFieldPath(here.path, key);
    if (member !== undefined)
      pruneAt(value[key], member, { ...here, path, isObject: isEmbeddedResource(member), kept: false }, unknown);
    else if (!kept) {
      if (unknown.length < UNKNOWN_MAX) unknown.push(path);
      delete value[key];
    }
  }
}

/** Prunes the metadata of an embedded resource to the fields of ObjectMeta, whatever the schema says. */
function pruneMetadata(metadata: unknown, path: string, unknown: string[]): void {
  if (!isRecord(metadata)) return;
  const { byName } = requireTypeSchema('io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta');
  for (const key of Object.keys(metadata).filter((name) => !byName.has(name))) {
    if (unknown.length < UNKNOWN_MAX) unknown.push(childFieldPath(path, key));
    delete metadata[key];
  }
}

/**
 * Removes null members (such as an empty `key:` in YAML) whose schema is not nullable and has no default. Null list
 * items are kept, and validation handles them.
 */
export function dropNonNullableNulls(value: unknown, schema: JsonSchema): void {
  if (Array.isArray(value)) {
    if (schema.items !== undefined) for (const item of value as unknown[]) dropNonNullableNulls(item, schema.items);
    return;
  }
  if (!isRecord(value)) return;
  for (const key of Object.keys(value)) {
    const member = propertySchemaOf(schema, key);
    if (member === undefined) continue;
    if (value[key] !== null) dropNonNullableNulls(value[key], member);
    else if (member.nullable !== true && member.default === undefined) delete value[key];
  }
}

export function schemaHasDefaults(schema: JsonSchema): boolean {
  if (schema.default !== undefined) return true;
  const rest = additionalPropertiesSchema(schema);
  const parts = [...Object.values(schema.properties ?? {}), schema.items, rest === true ? undefined : rest];
  return parts.some((part) => part !== undefined && schemaHasDefaults(part));
}

/** Fills in a schema's defaults. A null counts as absent if the schema is not nullable and has a default. */
export function fillSchemaDefaults(value: unknown, schema: JsonSchema): void {
  if (Array.isArray(value)) {
    const { items } = schema;
    if (items === undefined) return;
    for (const [i, item] of (value as unknown[]).entries()) {
      if (item === null && items.nullable !== true && items.default !== undefined) value[i] = deepCopy(items.default);
      fillSchemaDefaults(value[i], items);
    }
    return;
  }
  if (!isRecord(value)) return;
  for (const [key, property] of Object.entries(schema.properties ?? {})) {
    if (property.default === undefined) continue;
    if (value[key] === undefined || (value[key] === null && property.nullable !== true)) {
      value[key] = deepCopy(property.default);
    }
  }
  for (const [key, member] of Object.entries(value)) {
    const property = propertySchemaOf(schema, key);
    if (property === undefined) continue;
    if (member === null && property.nullable !== true && property.default !== undefined) {
      value[key] = deepCopy(property.default);
    }
    fillSchemaDefaults(value[key], property);
  }
}
