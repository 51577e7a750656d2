/** Converts between JSON and CEL values. Objects are wrapped, not copied, so that unread members cost nothing. */
import { parseExactInteger } from '#src/base/exact-integers.ts';
import { CelFailure } from './failure.ts';
import type { CelCallContext } from './library.ts';
import type { CelObjectType, CelType } from './types.ts';
import {
  CelDuration,
  celKindOf,
  CelMap,
  celMapKeyOf,
  CelOptional,
  CelTimestamp,
  CelUint,
  type CelValue,
} from './values.ts';
import { formatCelDuration, formatCelTimestamp, parseCelDuration, parseCelTimestamp } from './time.ts';
import { compileRegexp, RegexpError, type Regexp } from '#src/base/re2.ts';

type Json = Record<string, unknown>;

/**
 * Converts a JSON value to a CEL value. Without `type`, integers become int and other numbers become double. If `type`
 * is given, it decides between int and double, and which strings are timestamps, durations or bytes. Undefined members
 * are omitted.
 */
export function celFromJson(value: unknown, type: CelType = 'dyn'): CelValue {
  switch (typeof value) {
    case 'string':
      return typedString(value, type);
    case 'number':
      if (type === 'uint') return new CelUint(BigInt(Math.trunc(value)));
      return type !== 'double' && Number.isInteger(value) ? BigInt(value) : value;
    case 'bigint':
      if (type === 'uint') return new CelUint(value);
      return type === 'double' ? Number(value) : value;
    case 'boolean':
      return value;
  }
  if (value === null || value === undefined) return null;
  if (Array.isArray(value)) {
    const items = typeof type === 'object' && 'list' in type ? type.list : 'dyn';
    return value.map((item: unknown) => celFromJson(item, items));
  }
  if (value instanceof Uint8Array) return value;
  if (typeof type === 'object' && 'fields' in type) return new ObjectMap(value as Json, type);
  return new RecordMap(value as Json, typeof type === 'object' && 'map' in type ? type.map[1] : 'dyn');
}

function typedString(value: string, type: CelType): CelValue {
  if (type === 'google.protobuf.Timestamp') return parseCelTimestamp(value);
  if (type === 'google.protobuf.Duration') return parseCelDuration(value);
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
    const made = this.#made.get(key) ?? celFromJson(this.#record[key], this.#items);
    this.#made.set(key, made);
    return made;
  }
}

/** A CEL view of a JSON object with declared fields, accessed by their names in expressions. */
class ObjectMap extends CelMap {
  readonly #record: Json;
  readonly #type: CelObjectType;
  readonly #made = new Map<string, CelValue>();

  constructor(record: Json, type: CelObjectType) {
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
    const made = this.#made.get(key) ?? celFromJson(this.#value(field.property), field.type);
    this.#made.set(key, made);
    return made;
  }
}

/** The JSON form of a value. @throws CelFailure for a value without one (types, library values, unusual keys). */
export function celToJson(value: CelValue): unknown {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return value;
  if (typeof value === 'bigint') return parseExactInteger(String(value));
  if (typeof value === 'number') return Number.isFinite(value) ? value : String(value);
  if (value instanceof CelUint) return parseExactInteger(String(value.value));
  if (Array.isArray(value)) return value.map((item: CelValue) => celToJson(item));
  if (value instanceof Uint8Array) return btoa(Array.from(value, (byte) => String.fromCharCode(byte)).join(''));
  if (value instanceof CelDuration) return formatCelDuration(value);
  if (value instanceof CelTimestamp) return formatCelTimestamp(value);
  if (value instanceof CelOptional) return value.value === undefined ? null : celToJson(value.value);
  if (!(value instanceof CelMap)) throw new CelFailure(`a ${celKindOf(value)} has no JSON form`);
  const record = { __proto__: null } as unknown as Json;
  for (const key of value.keys()) {
    const name = celMapKeyOf(key);
    if (name === undefined) throw new CelFailure(`unsupported key type: ${celKindOf(key)}`);
    record[name.slice(1)] = celToJson(value.get(key) as CelValue);
  }
  return record;
}

function charge(text: string, pattern: string, context: CelCallContext): void {
  context.charge(Math.ceil((1 + text.length) * 0.1) * Math.ceil(pattern.length * 0.25));
}

function guarded<T>(pattern: string, use: (regexp: Regexp) => T): T {
  try {
    return use(compileRegexp(pattern));
  } catch (error) {
    if (!(error instanceof RegexpError)) throw error;
    throw new CelFailure(`error parsing regexp: ${error.message}: \`${pattern}\``);
  }
}

/**
 * Tests a string against a regular expression in RE2 syntax. The cost depends on the lengths of the string and the
 * pattern.
 */
export function matchesCelRegex(text: string, pattern: string, context: CelCallContext): boolean {
  charge(text, pattern, context);
  return guarded(pattern, (regexp) => regexp.test(text));
}

/** The matches in order; at most `limit`, none for zero, all for a negative limit. */
export function findAllRegexMatches(text: string, pattern: string, limit: number, context: CelCallContext): string[] {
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
