/**
 * The values of CEL: bigint for int, number for double, string, Uint8Array for bytes, an array for list, null, and the classes
 * below. Read next: json.ts (conversion from and to JSON).
 */
import { CelFailure } from './failure.ts';

export type CelValue =
  | null
  | boolean
  | bigint
  | number
  | string
  | Uint8Array
  | CelUint
  | CelDuration
  | CelTimestamp
  | CelTypeValue
  | CelOptional
  | CelMap
  | CelOpaqueValue
  | readonly CelValue[];

export const CEL_INT_MAX = 2n ** 63n - 1n;
export const CEL_INT_MIN = -(2n ** 63n);
export const CEL_UINT_MAX = 2n ** 64n - 1n;

export class CelUint {
  readonly value: bigint;
  constructor(value: bigint) {
    this.value = value;
  }
}

/** A CEL duration, in nanoseconds within 64 bits. */
export class CelDuration {
  readonly nanos: bigint;
  constructor(nanos: bigint) {
    this.nanos = nanos;
  }
}

/** A CEL timestamp, in nanoseconds since 1970 in UTC, for the years 1 to 9999. */
export class CelTimestamp {
  readonly nanos: bigint;
  constructor(nanos: bigint) {
    this.nanos = nanos;
  }
}

export class CelTypeValue {
  readonly typeName: string;
  constructor(typeName: string) {
    this.typeName = typeName;
  }
}

export class CelOptional {
  /** The wrapped value; undefined for `optional.none()`. */
  readonly value: CelValue | undefined;
  constructor(value: CelValue | undefined) {
    this.value = value;
  }
}
export const CEL_OPTIONAL_NONE = new CelOptional(undefined);

/** Values that only library functions can read: quantities, URLs, addresses, an authorizer. */
export abstract class CelOpaqueValue {
  abstract readonly typeName: string;
  abstract equals(other: CelOpaqueValue): boolean;
  /** Returns a field of this value, such as `authorizer.requestResource`. */
  field(_name: string): CelValue | undefined {
    return undefined;
  }
}

/** A CEL map or object. Its values may be created on demand. */
export abstract class CelMap {
  /** The name of the message type if the map was constructed as a message, otherwise `map`. */
  readonly typeName: string = 'map';
  abstract readonly size: number;
  abstract get(key: CelValue): CelValue | undefined;
  abstract keys(): CelValue[];
  has(key: CelValue): boolean {
    return this.get(key) !== undefined;
  }
}

/**
 * Returns the internal key for a CEL map key, or undefined if the value cannot be a key. Equal numbers of different
 * types give the same key.
 */
export function celMapKeyOf(key: CelValue): string | undefined {
  if (typeof key === 'string') return `s${key}`;
  if (typeof key === 'bigint') return `n${key}`;
  if (typeof key === 'boolean') return `b${key}`;
  if (key instanceof CelUint) return `n${key.value}`;
  if (typeof key === 'number') return Number.isInteger(key) ? `n${BigInt(key)}` : `d${key}`;
  return undefined;
}

/** A CEL map that keeps its entries in insertion order. */
export class CelEntryMap extends CelMap {
  readonly #entries = new Map<string, { key: CelValue; value: CelValue }>();
  override readonly typeName: string;

  constructor(entries: Iterable<readonly [CelValue, CelValue]>, typeName = 'map') {
    super();
    this.typeName = typeName;
    for (const [key, value] of entries) {
      const name = typeof key === 'number' ? undefined : celMapKeyOf(key);
      if (name === undefined) throw new CelFailure(`unsupported key type: ${celKindOf(key)}`);
      if (this.#entries.has(name)) throw new CelFailure(`failed with repeated key: ${describeCelValue(key)}`);
      this.#entries.set(name, { key, value });
    }
  }

  get size(): number {
    return this.#entries.size;
  }

  get(key: CelValue): CelValue | undefined {
    const name = celMapKeyOf(key);
    return name === undefined ? undefined : this.#entries.get(name)?.value;
  }

  keys(): CelValue[] {
    return [...this.#entries.values()].map((entry) => entry.key);
  }
}

/** A map whose values are computed at first use, for the `variables` of an admission policy. */
export class LazyCelMap extends CelMap {
  readonly #names: readonly string[];
  readonly #resolve: (name: string) => CelValue;
  readonly #made = new Map<string, CelValue>();

  /** `resolve` may throw a CelFailure (failure.ts), which becomes the outcome of the expression. */
  constructor(names: readonly string[], resolve: (name: string) => CelValue) {
    super();
    this.#names = names;
    this.#resolve = resolve;
  }

  get size(): number {
    return this.#names.length;
  }

  keys(): CelValue[] {
    return [...this.#names];
  }

  override has(key: CelValue): boolean {
    return typeof key === 'string' && this.#names.includes(key);
  }

  get(key: CelValue): CelValue | undefined {
    if (typeof key !== 'string' || !this.#names.includes(key)) return undefined;
    const made = this.#made.get(key);
    if (made !== undefined) return made;
    const value = this.#resolve(key);
    this.#made.set(key, value);
    return value;
  }
}

/** The name of the value's type for `type()` and overloads. */
export function celKindOf(value: CelValue): string {
  switch (typeof value) {
    case 'bigint':
      return 'int';
    case 'number':
      return 'double';
    case 'string':
      return 'string';
    case 'boolean':
      return 'bool';
  }
  if (value === null) return 'null_type';
  if (Array.isArray(value)) return 'list';
  if (value instanceof CelMap) return 'map';
  if (value instanceof Uint8Array) return 'bytes';
  if (value instanceof CelUint) return 'uint';
  if (value instanceof CelDuration) return 'google.protobuf.Duration';
  if (value instanceof CelTimestamp) return 'google.protobuf.Timestamp';
  if (value instanceof CelOptional) return 'optional_type';
  if (value instanceof CelTypeValue) return 'type';
  return (value as CelOpaqueValue).typeName;
}

function isNumeric(value: CelValue): value is bigint | number | CelUint {
  return typeof value === 'bigint' || typeof value === 'number' || value instanceof CelUint;
}

const plain = (value: bigint | number | CelUint): bigint | number => (value instanceof CelUint ? value.value : value);

/**
 * Compares two CEL values for equality. Values of different types are unequal, except that numbers compare by value.
 */
export function celEquals(a: CelValue, b: CelValue): boolean {
  if (isNumeric(a)) return compareCelValues(a, b) === 0;
  if (a === null || b === null || typeof a !== 'object' || typeof b !== 'object') return a === b;
  if (Array.isArray(a)) {
    return (
      Array.isArray(b) && a.length === b.length && a.every((item: CelValue, i) => celEquals(item, b[i] as CelValue))
    );
  }
  if (a instanceof CelMap) {
    if (!(b instanceof CelMap) || a.size !== b.size) return false;
    return a.keys().every((key) => {
      const other = b.get(key);
      return other !== undefined && celEquals(a.get(key) as CelValue, other);
    });
  }
  if (a instanceof Uint8Array) return b instanceof Uint8Array && compareBytes(a, b) === 0;
  if (a instanceof CelDuration) return b instanceof CelDuration && a.nanos === b.nanos;
  if (a instanceof CelTimestamp) return b instanceof CelTimestamp && a.nanos === b.nanos;
  if (a instanceof CelTypeValue) return b instanceof CelTypeValue && a.typeName === b.typeName;
  if (a instanceof CelOptional) {
    if (!(b instanceof CelOptional) || a.value === undefined || b.value === undefined) {
      return b instanceof CelOptional && a.value === b.value;
    }
    return celEquals(a.value, b.value);
  }
  return a instanceof CelOpaqueValue && b instanceof CelOpaqueValue && a.typeName === b.typeName && a.equals(b);
}

function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const shared = Math.min(a.length, b.length);
  for (let i = 0; i < shared; i++) if (a[i] !== b[i]) return (a[i] as number) - (b[i] as number);
  return a.length - b.length;
}

/** Compares by code points, whose order differs from that of UTF-16 units. */
export function compareByCodePoints(a: string, b: string): number {
  const shared = Math.min(a.length, b.length);
  for (let i = 0; i < shared; i++) {
    if (a[i] === b[i]) continue;
    return (a.codePointAt(i) as number) - (b.codePointAt(i) as number);
  }
  return a.length - b.length;
}

/**
 * Orders two CEL values. The result is negative, zero or positive; NaN if a value is NaN; undefined if the values
 * cannot be ordered.
 */
export function compareCelValues(a: CelValue, b: CelValue): number | undefined {
  if (isNumeric(a)) {
    if (!isNumeric(b)) return undefined;
    const x = plain(a);
    const y = plain(b);
    // JavaScript compares a bigint with a double exactly. All three comparisons are false only for NaN.
    return x < y ? -1 : x > y ? 1 : x >= y ? 0 : Number.NaN;
  }
  if (typeof a === 'string') return typeof b === 'string' ? compareByCodePoints(a, b) : undefined;
  if (typeof a === 'boolean') return typeof b === 'boolean' ? Number(a) - Number(b) : undefined;
  if (a instanceof Uint8Array) return b instanceof Uint8Array ? compareBytes(a, b) : undefined;
  if (
    (a instanceof CelDuration && b instanceof CelDuration) ||
    (a instanceof CelTimestamp && b instanceof CelTimestamp)
  ) {
    return a.nanos < b.nanos ? -1 : a.nanos > b.nanos ? 1 : 0;
  }
  return undefined;
}

/** The number of characters, bytes, items or entries; 1 for a value without a size. Costs depend on it. */
export function celSizeOf(value: CelValue): number {
  if (typeof value === 'string' || Array.isArray(value) || value instanceof Uint8Array) return value.length;
  return value instanceof CelMap ? value.size : 1;
}

/** The value as text, for messages. */
export function describeCelValue(value: CelValue): string {
  if (typeof value === 'string') return value.length > 64 ? `${value.slice(0, 64)}…` : value;
  if (value instanceof CelUint) return String(value.value);
  return typeof value === 'object' ? celKindOf(value) : String(value);
}
