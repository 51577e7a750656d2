/**
 * Argument checking for chart template functions. Go checks the number and types of arguments, and so does `typed`.
 * Each reader accepts only the values for which test/dashboard/helm/functions.test.ts finds the same result as Helm;
 * all others are rejected.
 */
import type { TemplateFunction } from '#src/base/go-template/go.ts';
import {
  formatTemplateValue,
  GoStruct,
  isTemplateList,
  isTemplateMap,
  TemplateProblem,
  type TemplateValue,
  unwrapGoCollection,
} from '#src/base/go-template/values.ts';
import { Bytes } from './bytes.ts';

export type ValueMap = Record<string, TemplateValue>;
type Reader<T> = (value: TemplateValue) => T;
type Readers<T extends unknown[]> = { [At in keyof T]: Reader<T[At]> };

/** Throws for a feature that Helm may support, but for which this renderer is not known to give the same result. */
export function unsupported(what: string): never {
  throw new TemplateProblem(`the dashboard does not support ${what}`);
}

export function fail(message: string): never {
  throw new TemplateProblem(message);
}

const wrong = (expected: string, value: TemplateValue): never =>
  fail(`expected ${expected}, got ${formatTemplateValue(value).slice(0, 80)}`);

export const typed =
  <T extends unknown[]>(readers: [...Readers<T>], call: (...values: T) => TemplateValue): TemplateFunction =>
  (_, ...values) => {
    if (values.length !== readers.length) fail(`expected ${readers.length} arguments, got ${values.length}`);
    return call(...(values.map((value, at) => (readers[at] as Reader<unknown>)(value)) as T));
  };

/** Defines a template function that takes at least `least` arguments, all of one type. */
export const variadic =
  <T>(least: number, read: Reader<T>, call: (values: T[]) => TemplateValue): TemplateFunction =>
  (_, ...values) =>
    values.length < least ? fail(`expected at least ${least} arguments, got ${values.length}`) : call(values.map(read));

export const any: Reader<TemplateValue> = (value) => value;
export const binary: Reader<string> = (value) => (typeof value === 'string' ? value : wrong('a string', value));
export const string: Reader<string> = (value) =>
  binary(value).isWellFormed() ? binary(value) : unsupported('binary data here');
export const ascii: Reader<string> = (value) =>
  /^\p{ASCII}*$/u.test(binary(value)) ? binary(value) : unsupported('characters outside of ASCII here');
export const bool: Reader<boolean> = (value) => (typeof value === 'boolean' ? value : wrong('a boolean', value));
export const int: Reader<number> = (value) => (typeof value === 'bigint' ? Number(value) : wrong('an integer', value));
export const map: Reader<ValueMap> = (value) =>
  isTemplateMap(value) && !GO_TYPES.has(value) ? (value as ValueMap) : wrong('a map', value);
export const list: Reader<readonly TemplateValue[]> = (value) => {
  const content = value instanceof Bytes ? undefined : unwrapGoCollection(value);
  return isTemplateList(content) ? content : wrong('a list', value);
};

/**
 * The Go types of lists and maps whose elements all have one type, such as `[]string`. `isNil` marks the nil value of
 * that type.
 */
export const GO_TYPES = new WeakMap<object, { type: string; isNil: boolean }>();

export function ofType<T extends object>(type: string, value: T, isNil = false): T {
  GO_TYPES.set(value, { type, isNil });
  return value;
}
export const strings = (items: readonly string[]): TemplateValue => ofType('[]string', [...items]);
export const isNil = (value: TemplateValue): boolean =>
  value === undefined || (typeof value === 'object' && GO_TYPES.get(value)?.isNil === true);

/** Accepts only a value that contains no structs, because Go prints and compares their private fields. */
export function data(value: TemplateValue): TemplateValue {
  if (value instanceof GoStruct)
    return value.text === '' || value instanceof Bytes ? unsupported('this object here') : value;
  if (typeof value === 'object') for (const item of Object.values(value)) data(item);
  return value;
}

/** Converts a value to a string as Sprig's `toString` does. */
export const stringified: Reader<string> = (value) =>
  value instanceof Bytes ? value.string : formatTemplateValue(data(value));

const ITEMS_MAX = 1_000_000;
export const bounded = (count: number): number =>
  count > ITEMS_MAX ? unsupported(`more than ${ITEMS_MAX} items`) : count < 0 ? fail('the count is negative') : count;

const INT64_BITS = 64;
export const int64 = (value: bigint): bigint => BigInt.asIntN(INT64_BITS, value);

/** Converts a value to an integer as Go's `cast.ToInt64` does: a string that is not an integer gives 0. */
export function toInt(value: TemplateValue): bigint {
  if (typeof value === 'bigint') return value;
  if (typeof value === 'boolean') return BigInt(value);
  if (typeof value === 'number')
    return Math.abs(value) < 2 ** 63 ? BigInt(Math.trunc(value)) : unsupported('this number');
  if (typeof value !== 'string') return 0n;
  const [, sign, digits] = /^([+-]?)(0|[1-9]\d{0,17}|0[0-7]{1,18}|0[xX][\da-fA-F]{1,15})(?:\.0+)?$/.exec(value) ?? [];
  if (digits !== undefined) return BigInt(digits.replace(/^0(?=\d)/, '0o')) * (sign === '-' ? -1n : 1n);
  return /^[+-]?(0[bBoOxX][\w.]*|[\d_]{19,}|\d*_[\d_.]*)$/.test(value) ? unsupported(`the number '${value}'`) : 0n;
}

/** Converts a value to a float as Go's `cast.ToFloat64` does. */
export function toFloat(value: TemplateValue): number {
  if (typeof value === 'number') return value;
  if (typeof value === 'bigint' || typeof value === 'boolean') return Number(value);
  if (typeof value !== 'string') return 0;
  if (/^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d\d?)?$/.test(value)) return Number(value);
  return /^[+-]?(inf|nan|0x|[\d.]+[e_])/i.test(value) ? unsupported(`the number '${value}'`) : 0;
}

/** Compares strings in Go's order: by UTF-8 bytes, which equals the order of code points. */
export function byBytes(a: string, b: string): number {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at += 1;
  return (a.codePointAt(at) ?? -1) - (b.codePointAt(at) ?? -1);
}
