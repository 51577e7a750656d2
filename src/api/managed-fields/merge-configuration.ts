/** Merges an apply configuration into an object without managedFields, as mutating policies do (KEP-3962). */
import { decodeObjectOfKind } from '../decode.ts';
import type { CustomResourceType } from '../kind.ts';
import type { KubeObject } from '../object.ts';
import { mergeSchemaOfKind, mergeSchemaOfMember, type MergeSchema } from './schema.ts';
import { mergeAppliedValue } from './walk.ts';

/**
 * Merges a configuration into an object and returns a new object. Fields that the configuration omits are kept. @throws
 * ApiError or Error for a value that does not fit its type, and for atomic values, whose other content would be lost
 * silently.
 */
export function mergeApplyConfiguration(
  type: { typeName: string; custom?: CustomResourceType },
  object: KubeObject,
  configuration: Record<string, unknown>,
): KubeObject {
  const { apiVersion, kind } = object;
  const given = { ...configuration, apiVersion, kind };
  const decoded = decodeObjectOfKind(given, type, { fieldValidation: 'Strict', asGiven: true }).object;
  const schema = mergeSchemaOfKind(type);
  const atomics = atomicsOf(decoded, schema, '');
  if (atomics.length > 0) {
    throw new Error(`invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: ${atomics.join(', ')}`);
  }
  const merged = mergeAppliedValue(object, decoded, schema);
  return decodeObjectOfKind(merged, type, { fieldValidation: 'Ignore' }).object as unknown as KubeObject;
}

function atomicsOf(value: unknown, schema: MergeSchema, path: string): string[] {
  if (Array.isArray(value)) {
    if (schema.shape !== 'list') return schema.shape === 'set' ? [] : [path];
    return value.flatMap((item, at) => atomicsOf(item, schema.element, `${path}[${at}]`));
  }
  if (typeof value !== 'object' || value === null) return [];
  if (schema.shape === 'leaf') return [path];
  return Object.entries(value).flatMap(([key, inner]) =>
    atomicsOf(inner, mergeSchemaOfMember(schema, key), `${path}.${key}`),
  );
}
