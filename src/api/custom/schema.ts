/** The types for a custom resource's schema, and helpers that inspect it. */
import { isRecord } from '#src/base/is-record.ts';

export interface ValidationRule {
  rule: string;
  message?: string;
  messageExpression?: string;
  reason?: string;
  fieldPath?: string;
  optionalOldSelf?: boolean;
}

/** JSONSchemaProps of apiextensions.k8s.io/v1. */
export interface JsonSchema {
  type?: string;
  format?: string;
  title?: string;
  description?: string;
  default?: unknown;
  nullable?: boolean;
  properties?: Record<string, JsonSchema>;
  additionalProperties?: JsonSchema | boolean;
  items?: JsonSchema;
  required?: string[];
  enum?: unknown[];
  maximum?: number;
  exclusiveMaximum?: boolean;
  minimum?: number;
  exclusiveMinimum?: boolean;
  multipleOf?: number;
  maxLength?: number;
  minLength?: number;
  pattern?: string;
  maxItems?: number;
  minItems?: number;
  uniqueItems?: boolean;
  maxProperties?: number;
  minProperties?: number;
  allOf?: JsonSchema[];
  anyOf?: JsonSchema[];
  oneOf?: JsonSchema[];
  not?: JsonSchema;
  'x-kubernetes-preserve-unknown-fields'?: boolean;
  'x-kubernetes-embedded-resource'?: boolean;
  'x-kubernetes-int-or-string'?: boolean;
  'x-kubernetes-list-type'?: 'atomic' | 'set' | 'map';
  'x-kubernetes-list-map-keys'?: string[];
  'x-kubernetes-map-type'?: 'atomic' | 'granular';
  'x-kubernetes-validations'?: ValidationRule[];
}

export type JsonObjectValue = Record<string, unknown>;

/** The schema of members that `properties` does not name: a schema, any value (true), or not allowed (undefined). */
export function additionalPropertiesSchema(schema: JsonSchema): JsonSchema | true | undefined {
  const given = schema.additionalProperties;
  return given === undefined || given === false ? undefined : given;
}

/** The schema of a member, whether `properties` names it or not. */
export function propertySchemaOf(schema: JsonSchema, key: string): JsonSchema | undefined {
  const { properties } = schema;
  if (properties !== undefined && Object.hasOwn(properties, key)) return properties[key];
  const rest = additionalPropertiesSchema(schema);
  return rest === true ? undefined : rest;
}

export function preservesUnknownFields(schema: JsonSchema): boolean {
  return schema['x-kubernetes-preserve-unknown-fields'] === true;
}

export function isEmbeddedResource(schema: JsonSchema): boolean {
  return schema['x-kubernetes-embedded-resource'] === true;
}

/** Fields that every object has, even if its schema does not name them. */
export const IMPLICIT_OBJECT_FIELDS: ReadonlySet<string> = new Set(['apiVersion', 'kind', 'metadata']);

/**
 * Returns the keys of an item in a list of type `map`, as a string; undefined if a key without a default is missing.
 */
export function listMapItemKey(schema: JsonSchema, item: unknown): string | undefined {
  if (!isRecord(item)) return undefined;
  const keys: JsonObjectValue = {};
  for (const key of schema['x-kubernetes-list-map-keys'] ?? []) {
    const value = item[key] ?? schema.items?.properties?.[key]?.default;
    if (value !== undefined) keys[key] = value;
  }
  return JSON.stringify(keys);
}

/** Appends a key or index to a field path, giving `spec.a` or `spec.list[0]`. The root is ''. */
export function childFieldPath(path: string, key: string | number): string {
  if (typeof key === 'number') return `${path}[${key}]`;
  return path === '' ? key : `${path}.${key}`;
}
