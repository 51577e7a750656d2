/** Removes fields that the schema does not name, and fills in its defaults. Both change the value in place. */
import { deepCopy } from '#src/api/object.ts';
import { RegexpProblem, tryRegexp, type Regexp } from '#src/base/re2.ts';
import { typeOf } from '#src/api/facts/facts.ts';

/** Paths of removed fields that are remembered. */
const UNKNOWN_MAX = 100;

/** The paths of the removed fields, for fieldValidation. */
export function prune(value: unknown, schema: JsonSchema): string[] {
  const unknown: string[] = [];
  pruneAt(value, schema, { path: '', isObject: true, kept: false }, unknown);
  return unknown;
}

interface Here {
  path: string;
  /** At the root or in an embedded resource, which also has apiVersion, kind and metadata. */
  isObject: boolean;
  /** Unknown fields stay, since a parent schema preserves them. */
  kept: boolean;
}

function pruneAt(value: unknown, schema: JsonSchema, here: Here, unknown: string[]): void {
  if (Array.isArray(value)) {
    const { items } = schema;
    if (items === undefined) return;
    value.forEach((item: unknown, i) => {
      pruneAt(item, items, { ...here, path: childPath(here.path, i), isObject: isEmbedded(items) }, unknown);
    });
    return;
  }
  if (!isRecord(value)) return;
  // With `false` a member is refused later, not dropped.
  const kept = keepsUnknown(schema) || typeof schema.additionalProperties === 'boolean';
  for (const key of Object.keys(value)) {
    if (here.isObject && here.path !== '' && key === 'metadata')
      pruneMetadata(value[key], childPath(here.path, key), unknown);
    if (here.isObject && OBJECT_FIELDS.has(key)) continue;
    const member = memberOf(schema, key);
    const path = childPath(here.path, key);
    if (member !== undefined) pruneAt(value[key], member, { path, isObject: isEmbedded(member), kept: false }, unknown);
    else if (!kept) {
      if (unknown.length < UNKNOWN_MAX) unknown.push(path);
      delete value[key];
    }
  }
}

/** The metadata of an embedded resource has the fields of ObjectMeta, whatever the schema says. */
function pruneMetadata(metadata: unknown, path: string, unknown: string[]): void {
  if (!isRecord(metadata)) return;
  const { byName } = typeOf('io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta');
  for (const key of Object.keys(metadata).filter((name) => !byName.has(name))) {
    if (unknown.length < UNKNOWN_MAX) unknown.push(childPath(path, key));
    delete metadata[key];
  }
}

/**
 * A null member counts as absent if its schema allows no null and has no default: an empty `key:` in YAML. Items of lists stay,
 * and the schema judges them.
 */
export function dropNulls(value: unknown, schema: JsonSchema): void {
  if (Array.isArray(value)) {
    if (schema.items !== undefined) for (const item of value as unknown[]) dropNulls(item, schema.items);
    return;
  }
  if (!isRecord(value)) return;
  for (const key of Object.keys(value)) {
    const member = memberOf(schema, key);
    if (member === undefined) continue;
    if (value[key] !== null) dropNulls(value[key], member);
    else if (member.nullable !== true && member.default === undefined) delete value[key];
  }
}

export function hasDefaults(schema: JsonSchema): boolean {
  if (schema.default !== undefined) return true;
  const rest = additionalOf(schema);
  const parts = [...Object.values(schema.properties ?? {}), schema.items, rest === true ? undefined : rest];
  return parts.some((part) => part !== undefined && hasDefaults(part));
}

/** A null counts as absent if the schema allows none and has a default. */
export function fillDefaults(value: unknown, schema: JsonSchema): void {
  if (Array.isArray(value)) {
    const { items } = schema;
    if (items === undefined) return;
    for (const [i, item] of (value as unknown[]).entries()) {
      if (item === null && items.nullable !== true && items.default !== undefined) value[i] = deepCopy(items.default);
      fillDefaults(value[i], items);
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
    const property = memberOf(schema, key);
    if (property === undefined) continue;
    if (member === null && property.nullable !== true && property.default !== undefined) {
      value[key] = deepCopy(property.default);
    }
    fillDefaults(value[key], property);
  }
}

// The schema of a custom resource as its definition has it, and common questions about it.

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

export type Json = Record<string, unknown>;

export function isRecord(value: unknown): value is Json {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** The schema of members that `properties` does not name: a schema, any value (true), or not allowed (undefined). */
export function additionalOf(schema: JsonSchema): JsonSchema | true | undefined {
  const given = schema.additionalProperties;
  return given === undefined || given === false ? undefined : given;
}

/** The schema of a member, whether `properties` names it or not. */
export function memberOf(schema: JsonSchema, key: string): JsonSchema | undefined {
  const { properties } = schema;
  if (properties !== undefined && Object.hasOwn(properties, key)) return properties[key];
  const rest = additionalOf(schema);
  return rest === true ? undefined : rest;
}

export function keepsUnknown(schema: JsonSchema): boolean {
  return schema['x-kubernetes-preserve-unknown-fields'] === true;
}

export function isEmbedded(schema: JsonSchema): boolean {
  return schema['x-kubernetes-embedded-resource'] === true;
}

/** Fields that every object has, even if its schema does not name them. */
export const OBJECT_FIELDS: ReadonlySet<string> = new Set(['apiVersion', 'kind', 'metadata']);

/** The keys of an item in a map-like list, as a text; undefined when a key without a default is missing. */
export function itemKey(schema: JsonSchema, item: unknown): string | undefined {
  if (!isRecord(item)) return undefined;
  const keys: Json = {};
  for (const key of schema['x-kubernetes-list-map-keys'] ?? []) {
    const value = item[key] ?? schema.items?.properties?.[key]?.default;
    if (value !== undefined) keys[key] = value;
  }
  return JSON.stringify(keys);
}

/** `spec.a`, `spec.list[0]`; '' is the root. */
export function childPath(path: string, key: string | number): string {
  if (typeof key === 'number') return `${path}[${key}]`;
  return path === '' ? key : `${path}.${key}`;
}

// The `pattern` of a schema: a Go regular expression, which may match anywhere in the text unless it has anchors.

/** Each pattern of a schema is compiled once. */
export class Patterns {
  readonly #compiled = new Map<string, Regexp | undefined>();

  /** A search that would take too long counts as no match. */
  matches(pattern: string, text: string): boolean {
    if (!this.#compiled.has(pattern)) this.#compiled.set(pattern, tryRegexp(pattern));
    try {
      return this.#compiled.get(pattern)?.test(text) ?? false;
    } catch (error) {
      if (error instanceof RegexpProblem) return false;
      throw error;
    }
  }
}
