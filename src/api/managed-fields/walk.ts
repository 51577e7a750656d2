/** Walks over values along their schema: the fields of a value, the difference of two, a merge, a removal. Pure. */
import { isRecord } from '#src/base/is-record.ts';
import { ApiError } from '../api-error.ts';
import { deepEqual } from '../object.ts';
import {
  emptyFieldSet,
  insertFieldPath,
  insertFieldSet,
  isEmptyFieldSet,
  formatFieldPath,
  type FieldSet,
} from './field-set.ts';
import { structMergeFields, mergeSchemaOfMember, type MergeSchema } from './schema.ts';

type Json = Record<string, unknown>;
type Part = { element: string; schema: MergeSchema; value: unknown; always: boolean };

/**
 * The merge schema for list items that have the same key. Such duplicates are treated as one atomic value, and only a
 * write other than an apply can create them.
 */
const DUPLICATES: MergeSchema = { shape: 'leaf' };

/** The path element of an item; undefined for an item without its keys. */
export function listItemPathElement(schema: MergeSchema, item: unknown): string | undefined {
  if (schema.shape === 'set') return `v:${JSON.stringify(item)}`;
  if (schema.shape !== 'list' || !isRecord(item)) return undefined;
  const [only, ...others] = schema.keys;
  if (only !== undefined && others.length === 0) {
    const value = item[only] ?? schema.defaults[only];
    return value === undefined ? undefined : `k:{${JSON.stringify(only)}:${JSON.stringify(value)}}`;
  }
  const keys: Json = {};
  for (const key of schema.keys.toSorted()) {
    const value = item[key] ?? schema.defaults[key];
    if (value !== undefined) keys[key] = value;
  }
  return Object.keys(keys).length === 0 ? undefined : `k:${JSON.stringify(keys)}`;
}

/** Returns the parts of a value, keyed by path element; undefined for an atomic value. */
function partsOf(schema: MergeSchema, value: unknown): Map<string, Part> | undefined {
  const parts = new Map<string, Part>();
  switch (schema.shape) {
    case 'leaf':
      return undefined;
    case 'struct':
      for (const { name, element, schema: its, always } of structMergeFields(schema.type)) {
        const inner = isRecord(value) ? value[name] : undefined;
        if (inner !== undefined || always) parts.set(element, { element, schema: its, value: inner, always });
      }
      return parts;
    case 'untyped':
      if (value !== undefined && value !== null && !isRecord(value)) return undefined;
      for (const [key, inner] of Object.entries(value ?? {}))
        parts.set(`f:${key}`, { element: `f:${key}`, schema, value: inner, always: false });
      return parts;
    case 'members': {
      const given = isRecord(value) ? value : {};
      for (const key of new Set([...Object.keys(given), ...schema.always])) {
        const always = schema.always.has(key);
        parts.set(`f:${key}`, {
          element: `f:${key}`,
          schema: mergeSchemaOfMember(schema, key),
          value: given[key],
          always,
        });
      }
      return parts;
    }
    case 'map':
      for (const [key, inner] of Object.entries(isRecord(value) ? value : {}))
        parts.set(`f:${key}`, { element: `f:${key}`, schema: schema.element, value: inner, always: false });
      return parts;
    case 'set':
    case 'list': {
      const inner: MergeSchema = schema.shape === 'list' ? schema.element : { shape: 'leaf' };
      for (const item of Array.isArray(value) ? (value as unknown[]) : []) {
        const element = listItemPathElement(schema, item);
        if (element === undefined) continue;
        const first = parts.get(element);
        if (first === undefined) parts.set(element, { element, schema: inner, value: item, always: false });
        else if (first.schema === DUPLICATES) (first.value as unknown[]).push(item);
        else parts.set(element, { ...first, schema: DUPLICATES, value: [first.value, item] });
      }
      return parts;
    }
  }
}

function isVacant(value: unknown): boolean {
  if (typeof value !== 'object') return value === undefined;
  if (value === null) return true;
  if (Array.isArray(value)) return value.length === 0;
  // Check for members without allocating an array of their names.
  for (const key in value) if (Object.hasOwn(value, key)) return false;
  return true;
}

/** All fields that a configuration names. */
export function fieldSetOfValue(value: unknown, schema: MergeSchema): FieldSet {
  const set = emptyFieldSet();
  collect(value, schema, [], set);
  return set;
}

function collect(value: unknown, schema: MergeSchema, path: string[], into: FieldSet): void {
  if (value === undefined) return;
  // A manager that applies an empty list owns no items of that list.
  if (Array.isArray(value) && value.length === 0 && (schema.shape === 'list' || schema.shape === 'set')) return;
  const parts = isVacant(value) ? undefined : partsOf(schema, value);
  if (parts === undefined) {
    insertFieldPath(into, path);
    return;
  }
  for (const part of parts.values()) {
    const at = [...path, part.element];
    collect(part.value, part.schema, at, into);
    // A list item, a map entry or an undeclared member is added to the set as a whole, in addition to its content. A
    // declared struct is not: a manager owns only its fields.
    if (!isDeclared(schema, part.element) && part.value !== undefined) insertFieldPath(into, at);
  }
}

const isDeclared = (schema: MergeSchema, element: string): boolean =>
  schema.shape === 'struct' || (schema.shape === 'members' && schema.fields.has(element.slice(2)));

/**
 * Extends a set by every declared field that has members below it, since a struct exists when it has content. An item
 * of a list or map exists only while a manager owns the item itself.
 */
export function withParentFields(set: FieldSet, schema: MergeSchema): FieldSet {
  const children = new Map<string, FieldSet>();
  for (const [element, child] of set.children) {
    const its = schema.shape === 'list' ? schema.element : mergeSchemaOfMember(schema, element.slice(2));
    const { member, children: below } = withParentFields(child, its);
    children.set(element, { member: member || (below.size > 0 && isDeclared(schema, element)), children: below });
  }
  return { member: set.member, children };
}

export interface FieldSetDiff {
  added: FieldSet;
  removed: FieldSet;
  modified: FieldSet;
}

export function diffFieldSets(before: unknown, after: unknown, schema: MergeSchema): FieldSetDiff {
  const result: FieldSetDiff = { added: emptyFieldSet(), removed: emptyFieldSet(), modified: emptyFieldSet() };
  compareAt({ before, after, schema, path: [], always: true }, result);
  return result;
}

interface Pair {
  before: unknown;
  after: unknown;
  schema: MergeSchema;
  /** The current path. The whole walk shares this array, so every push must be followed by a pop. */
  path: string[];
  always: boolean;
}

function compareAt(pair: Pair, result: FieldSetDiff): void {
  const { before, after, path, always } = pair;
  if (before === after) return;
  if (before === undefined) {
    const fresh = newFields(after, pair.schema, always);
    if (fresh !== undefined) insertFieldSet(result.added, path, fresh);
    return;
  }
  const bothVacant = isVacant(before) && isVacant(after);
  if (bothVacant || !compareParts(pair, result)) {
    if (always && bothVacant) return;
    if (after === undefined) insertFieldPath(result.removed, path);
    else if (!deepEqual(before, after)) insertFieldPath(result.modified, path);
    return;
  }
  if (!always && after === undefined) insertFieldPath(result.removed, path);
}

/** Returns the fields that a new value adds; for a new object, all of them. */
function newFields(value: unknown, schema: MergeSchema, always: boolean): FieldSet | undefined {
  if (value === undefined) return undefined;
  const set: FieldSet = emptyFieldSet();
  set.member = !always;
  if (isVacant(value)) return always ? undefined : set;
  const children = new Map<string, FieldSet>();
  const below = (element: string, inner: unknown, its: MergeSchema, isAlways: boolean): void => {
    // A non-pointer struct counts as already existing only if its parent does. Inside a new list item, the struct is
    // new too.
    const fresh = newFields(inner, its, always && isAlways);
    if (fresh !== undefined) children.set(element, fresh);
  };
  if (schema.shape === 'struct') {
    const record = recordOf(value);
    for (const { name, element, schema: its, always: isAlways } of structMergeFields(schema.type))
      below(element, record[name], its, isAlways);
  } else {
    const parts = partsOf(schema, value);
    if (parts === undefined) {
      set.member = true;
      return set;
    }
    for (const part of parts.values()) below(part.element, part.value, part.schema, part.always);
  }
  if (children.size > 0) set.children = children;
  return set.member || children.size > 0 ? set : undefined;
}

/** Compares two values part by part. Returns false if either is atomic. */
function compareParts({ before, after, schema, path, always: isAlways }: Pair, result: FieldSetDiff): boolean {
  // Non-pointer structs exist only as long as their parent does, so they count as removed when the parent is removed.
  const stays = isAlways || after !== undefined;
  const below = (element: string, mine: unknown, theirs: unknown, its: MergeSchema, always: boolean): void => {
    if (mine === theirs) return;
    path.push(element);
    compareAt({ before: mine, after: theirs, schema: its, path, always: always && stays }, result);
    path.pop();
  };
  // Structs and lists, which make up most objects, are compared without building their parts.
  if (schema.shape === 'struct') {
    const mine = recordOf(before);
    const theirs = recordOf(after);
    for (const { name, element, schema: its, always } of structMergeFields(schema.type))
      below(element, mine[name], theirs[name], its, always);
    return true;
  }
  if (schema.shape === 'map') {
    const mine = recordOf(before);
    const theirs = recordOf(after);
    for (const key of Object.keys(mine))
      below(`f:${key}`, mine[key], Object.hasOwn(theirs, key) ? theirs[key] : undefined, schema.element, false);
    for (const key of Object.keys(theirs))
      if (!Object.hasOwn(mine, key)) below(`f:${key}`, undefined, theirs[key], schema.element, false);
    return true;
  }
  const parts = partsOf(schema, before);
  const others = parts && partsOf(schema, after);
  if (parts === undefined || others === undefined) return false;
  for (const element of new Set([...parts.keys(), ...others.keys()])) {
    const mine = parts.get(element);
    const theirs = others.get(element);
    const known = mine ?? theirs;
    if (mine !== undefined && theirs !== undefined && (mine.schema === DUPLICATES) !== (theirs.schema === DUPLICATES)) {
      below(element, mine.value, undefined, mine.schema, false);
      below(element, undefined, theirs.value, theirs.schema, false);
    } else if (known !== undefined) below(element, mine?.value, theirs?.value, known.schema, known.always);
  }
  return true;
}

const NO_MEMBERS: Json = { __proto__: null } as unknown as Json;

function recordOf(value: unknown): Json {
  return isRecord(value) ? value : NO_MEMBERS;
}

/** Merges the values of `config` into `live`. @throws ApiError 422 for items with the same key. */
export function mergeAppliedValue(live: unknown, config: unknown, schema: MergeSchema): unknown {
  return mergeAt(live, config, schema, '');
}

function mergeAt(live: unknown, config: unknown, schema: MergeSchema, at: string): unknown {
  if (config === undefined) return live;
  // A null in place of a list or map specifies no items, so the items owned by other managers are kept.
  const hasParts = Array.isArray(live) ? schema.shape === 'set' || schema.shape === 'list' : isRecord(live);
  if (config === null && schema.shape !== 'leaf' && hasParts && Object.keys(live as object).length > 0) return live;
  if (live === undefined || live === null || schema.shape === 'leaf') {
    requireDistinct(config, schema, at);
    if (schema.shape === 'leaf' || live === undefined || live === null) return config;
  }
  switch (schema.shape) {
    case 'struct':
    case 'members':
    case 'untyped':
    case 'map': {
      if (!isRecord(config) || !isRecord(live)) return config;
      const result = { __proto__: null } as unknown as Json;
      for (const key of new Set([...Object.keys(live), ...Object.keys(config)])) {
        const inner = mergeSchemaOfMember(schema, key);
        result[key] = mergeAt(live[key], config[key], inner, `${at}.${key}`);
      }
      return result;
    }
    case 'set':
    case 'list':
      if (!Array.isArray(config) || !Array.isArray(live)) return config;
      requireDistinct(config, schema, at);
      return mergeItems(live, config, schema, at);
  }
}

/**
 * Merges two lists in the order of the configuration. Items that only the live list has come before the configuration's
 * new items.
 */
function mergeItems(live: unknown[], config: unknown[], schema: MergeSchema, at: string): unknown[] {
  const inner: MergeSchema = schema.shape === 'list' ? schema.element : { shape: 'leaf' };
  const wanted = new Map<string, unknown>();
  for (const item of config) wanted.set(listItemPathElement(schema, item) ?? '', item);
  const lives = live.map((item) => listItemPathElement(schema, item) ?? '');
  // The configuration replaces the duplicates that it names. All other duplicates are kept.
  const current = new Map<string, unknown>();
  for (const [i, element] of lives.entries()) current.set(element, current.has(element) ? undefined : live[i]);
  const common = [...wanted.keys()].filter((element) => current.has(element));
  const result: unknown[] = [];
  let next = 0;
  /**
   * Copies items of the live list up to the next item that is in both lists. Later items that are in both lists keep
   * the order of the configuration.
   */
  const keepOwn = (due: string | undefined): void => {
    for (; next < lives.length && lives[next] !== due; next += 1) {
      const element = lives[next] ?? '';
      if (!wanted.has(element)) result.push(live[next]);
      else if (due === undefined) {
        // As in Kubernetes, the next new item takes the place of a duplicate that was replaced.
        next += 1;
        return;
      }
    }
  };
  let due = 0;
  for (const [element, item] of wanted) {
    keepOwn(common[due]);
    if (element === common[due]) {
      due += 1;
      if (element === lives[next]) next += 1;
    }
    result.push(mergeAt(current.get(element), item, inner, `${at}[${element.slice(2)}]`));
  }
  while (next < lives.length) keepOwn(undefined);
  return result;
}

/** Checks for duplicate list keys at every level, also below new values. @throws ApiError 500. */
function requireDistinct(value: unknown, schema: MergeSchema, at: string): void {
  if (schema.shape === 'list' || schema.shape === 'set') {
    const seen = new Set<string>();
    for (const [index, item] of (Array.isArray(value) ? (value as unknown[]) : []).entries()) {
      const element = listItemPathElement(schema, item);
      if (element === undefined)
        throw unclear(`${at}: element ${index}: associative list with keys has an element that omits key field`);
      if (seen.has(element)) throw unclear(`${at}: duplicate entries for key ${formatFieldPath([element])}`);
      seen.add(element);
    }
  }
  if (schema.shape === 'leaf' || isVacant(value)) return;
  for (const part of partsOf(schema, value)?.values() ?? [])
    requireDistinct(part.value, part.schema, `${at}.${part.element.slice(2)}`);
}

function unclear(message: string): ApiError {
  return new ApiError(500, 'InternalError', `failed to create typed patch object: ${message}`);
}

/** The value without the fields and items in `cut`; null when nothing remains of it. */
export function removeFields(value: unknown, cut: FieldSet, schema: MergeSchema): unknown {
  if (isEmptyFieldSet(cut) || schema.shape === 'leaf' || value === undefined || value === null) return value;
  switch (schema.shape) {
    case 'struct':
    case 'members':
    case 'untyped':
    case 'map': {
      if (!isRecord(value)) return value;
      const result = { __proto__: null } as unknown as Json;
      for (const [key, inner] of Object.entries(value)) {
        const below = cut.children.get(`f:${key}`);
        if (below?.member === true) continue;
        const its = mergeSchemaOfMember(schema, key);
        const rest = below === undefined ? inner : removeFields(inner, below, its);
        if (rest !== undefined) result[key] = rest;
      }
      return Object.keys(result).length === 0 && Object.keys(value).length > 0 ? null : result;
    }
    case 'set':
    case 'list': {
      if (!Array.isArray(value)) return value;
      const its: MergeSchema = schema.shape === 'list' ? schema.element : { shape: 'leaf' };
      const rest: unknown[] = [];
      for (const item of value as unknown[]) {
        const element = listItemPathElement(schema, item);
        const below = element === undefined ? undefined : cut.children.get(element);
        if (below?.member === true) continue;
        rest.push(below === undefined ? item : (removeFields(item, below, its) ?? {}));
      }
      return rest.length === 0 && value.length > 0 ? null : rest;
    }
  }
}
