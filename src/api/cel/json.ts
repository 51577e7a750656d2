/** Converts between JSON and CEL values. Objects are wrapped, not copied, so that unread members cost nothing. */
import { exactInteger } from '#src/base/exact-integers.ts';
import { CelFailure } from './failure.ts';
import type { CallContext } from './library.ts';
import type { CelType, ObjectType } from './types.ts';
import { CelMap, type CelValue, Duration, keyOf, kindOf, Optional, Timestamp, Uint } from './values.ts';
import { parseDuration, parseTimestamp, textOfDuration, textOfTimestamp } from './time.ts';
import { compileRegexp, RegexpProblem, type Regexp } from '#src/base/re2.ts';

type Json = Record<string, unknown>;

/**
 * The CEL value of a JSON value. Without a type, whole numbers become int and others double. A type decides between them, and
 * says which strings are times, durations or bytes. Undefined members are absent.
 */
export function fromJson(value: unknown, type: CelType = 'dyn'): CelValue {
  switch (typeof value) {
    case 'string':
      return typedString(value, type);
    case 'number':
      if (type === 'uint') return new Uint(BigInt(Math.trunc(value)));
      return type !== 'double' && Number.isInteger(value) ? BigInt(value) : value;
    case 'bigint':
      if (type === 'uint') return new Uint(value);
      return type === 'double' ? Number(value) : value;
    case 'boolean':
      return value;
  }
  if (value === null || value === undefined) return null;
  if (Array.isArray(value)) {
    const items = typeof type === 'object' && 'list' in type ? type.list : 'dyn';
    return value.map((item: unknown) => fromJson(item, items));
  }
  if (value instanceof Uint8Array) return value;
  if (typeof type === 'object' && 'fields' in type) return new ObjectMap(value as Json, type);
  return new RecordMap(value as Json, typeof type === 'object' && 'map' in type ? type.map[1] : 'dyn');
}

function typedString(value: string, type: CelType): CelValue {
  if (type === 'google.protobuf.Timestamp') return parseTimestamp(value);
  if (type === 'google.protobuf.Duration') return parseDuration(value);
  if (type === 'bytes') return Uint8Array.from(atob(value), (character) => character.charCodeAt(0));
  return value;
}

/** A CEL map view of a JSON object with arbitrary keys. */
class RecordMap extends CelMap {
  readonly #record: Json;
  readonly #items: CelType;
  readonly #made = new Map<string, CelValue>();

  constructor(record: Json, items: CelType) {
    super();
    this.#record = record;
    this.#items = items;
  }

  get size(): number {
    return this.#names().length;
  }

  #names(): string[] {
    return Object.keys(this.#record).filter((name) => this.#record[name] !== undefined);
  }

  keys(): CelValue[] {
    return this.#names();
  }

  override has(key: CelValue): boolean {
    return typeof key === 'string' && Object.hasOwn(this.#record, key) && this.#record[key] !== undefined;
  }

  get(key: CelValue): CelValue | undefined {
    if (typeof key !== 'string' || !this.has(key)) return undefined;
    const made = this.#made.get(key) ?? fromJson(this.#record[key], this.#items);
    this.#made.set(key, made);
    return made;
  }
}

/** A CEL view of a JSON object with declared fields, accessed by their names in expressions. */
class ObjectMap extends CelMap {
  readonly #record: Json;
  readonly #type: ObjectType;
  readonly #made = new Map<string, CelValue>();

  constructor(record: Json, type: ObjectType) {
    super();
    this.#record = record;
    this.#type = type;
  }

  get size(): number {
    return this.keys().length;
  }

  keys(): CelValue[] {
    return [...this.#type.fields.keys()].filter((name) => this.has(name));
  }

  override has(key: CelValue): boolean {
    const field = typeof key === 'string' ? this.#type.fields.get(key) : undefined;
    return (
      field !== undefined && Object.hasOwn(this.#record, field.property) && this.#value(field.property) !== undefined
    );
  }

  #value(property: string): unknown {
    return this.#record[property];
  }

  get(key: CelValue): CelValue | undefined {
    if (typeof key !== 'string' || !this.has(key)) return undefined;
    const field = this.#type.fields.get(key) as { type: CelType; property: string };
    const made = this.#made.get(key) ?? fromJson(this.#value(field.property), field.type);
    this.#made.set(key, made);
    return made;
  }
}

/** The JSON form of a value. @throws CelFailure for a value without one (types, library values, unusual keys). */
export function toJson(value: CelValue): unknown {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return value;
  if (typeof value === 'bigint') return exactInteger(String(value));
  if (typeof value === 'number') return Number.isFinite(value) ? value : String(value);
  if (value instanceof Uint) return exactInteger(String(value.value));
  if (Array.isArray(value)) return value.map((item: CelValue) => toJson(item));
  if (value instanceof Uint8Array) return btoa(Array.from(value, (byte) => String.fromCharCode(byte)).join(''));
  if (value instanceof Duration) return textOfDuration(value);
  if (value instanceof Timestamp) return textOfTimestamp(value);
  if (value instanceof Optional) return value.value === undefined ? null : toJson(value.value);
  if (!(value instanceof CelMap)) throw new CelFailure(`a ${kindOf(value)} has no JSON form`);
  const record = { __proto__: null } as unknown as Json;
  for (const key of value.keys()) {
    const name = keyOf(key);
    if (name === undefined) throw new CelFailure(`unsupported key type: ${kindOf(key)}`);
    record[name.slice(1)] = toJson(value.get(key) as CelValue);
  }
  return record;
}

function charge(text: string, pattern: string, context: CallContext): void {
  context.charge(Math.ceil((1 + text.length) * 0.1) * Math.ceil(pattern.length * 0.25));
}

function guarded<T>(pattern: string, use: (regexp: Regexp) => T): T {
  try {
    return use(compileRegexp(pattern));
  } catch (error) {
    if (!(error instanceof RegexpProblem)) throw error;
    throw new CelFailure(`error parsing regexp: ${error.message}: \`${pattern}\``);
  }
}

/**
 * Tests a string against a regular expression in RE2 syntax. The cost depends on the lengths of the string and the
 * pattern.
 */
export function matchesPattern(text: string, pattern: string, context: CallContext): boolean {
  charge(text, pattern, context);
  return guarded(pattern, (regexp) => regexp.test(text));
}

/** The matches in order; at most `limit`, none for zero, all for a negative limit. */
export function findAll(text: string, pattern: string, limit: number, context: CallContext): string[] {
  return guarded(pattern, (regexp) => {
    const found: string[] = [];
    for (let at = 0; at <= text.length && (limit < 0 || found.length < limit);) {
      charge(text.slice(at), pattern, context);
      const match = regexp.find(text, at);
      if (match === undefined) break;
      found.push(text.slice(match.start, match.end));
      // After an empty match the search continues one character further.
      at = match.end > match.start ? match.end : match.end + ((text.codePointAt(match.end) ?? 0) > 0xffff ? 2 : 1);
    }
    return found;
  });
}
