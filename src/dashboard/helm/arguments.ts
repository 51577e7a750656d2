/**
 * Argument checking for chart template functions. Go checks the number and types of arguments, and so does `typedTemplateFunction`.
 * Each reader accepts only the values for which test/dashboard/helm/functions.integration.test.ts finds the same result as Helm;
 * all others are rejected.
 */
import type { TemplateFunction } from '#src/base/go-template/go.ts';
import {
  formatTemplateValue,
  GoStruct,
  GoTemplateError,
  isTemplateList,
  isTemplateMap,
  type TemplateValue,
  unwrapGoCollection,
} from '#src/base/go-template/values.ts';
import { GoByteSlice } from './bytes.ts';

export type TemplateValueMap = Record<string, TemplateValue>;
type Reader<T> = (value: TemplateValue) => T;
type Readers<T extends unknown[]> = { [At in keyof T]: Reader<T[At]> };

/** Throws for a feature that Helm may support, but for which this renderer is not known to give the same result. */
export function failUnsupportedHelmFeature(what: string): never {
  throw new GoTemplateError(`the dashboard does not support ${what}`);
}

export function throwTemplateError(message: string): never {
  throw new GoTemplateError(message);
}

const wrong = (expected: string, value: TemplateValue): never =>
  throwTemplateError(`expected ${expected}, got ${formatTemplateValue(value).slice(0, 80)}`);

export const typedTemplateFunction =
  <T extends unknown[]>(readers: [...Readers<T>], call: (...values: T) => TemplateValue): TemplateFunction =>
  (_, ...values) => {
    if (values.length !== readers.length)
      throwTemplateError(`expected ${readers.length} arguments, got ${values.length}`);
    return call(...(values.map((value, at) => (readers[at] as Reader<unknown>)(value)) as T));
  };

/** Defines a template function that takes at least `least` arguments, all of one type. */
export const variadicTemplateFunction =
  <T>(least: number, read: Reader<T>, call: (values: T[]) => TemplateValue): TemplateFunction =>
  (_, ...values) =>
    values.length < least
      ? throwTemplateError(`expected at least ${least} arguments, got ${values.length}`)
      : call(values.map(read));

export const anyArg: Reader<TemplateValue> = (value) => value;
export const binaryArg: Reader<string> = (value) => (typeof value === 'string' ? value : wrong('a string', value));
export const stringArg: Reader<string> = (value) =>
  binaryArg(value).isWellFormed() ? binaryArg(value) : failUnsupportedHelmFeature('binary data here');
export const asciiArg: Reader<string> = (value) =>
  /^\p{ASCII}*$/u.test(binaryArg(value))
    ? binaryArg(value)
    : failUnsupportedHelmFeature('characters outside of ASCII here');
export const boolArg: Reader<boolean> = (value) => (typeof value === 'boolean' ? value : wrong('a boolean', value));
export const intArg: Reader<number> = (value) =>
  typeof value === 'bigint' ? Number(value) : wrong('an integer', value);
export const mapArg: Reader<TemplateValueMap> = (value) =>
  isTemplateMap(value) && !GO_COLLECTION_TYPES.has(value) ? (value as TemplateValueMap) : wrong('a map', value);
export const listArg: Reader<readonly TemplateValue[]> = (value) => {
  const content = value instanceof GoByteSlice ? undefined : unwrapGoCollection(value);
  return isTemplateList(content) ? content : wrong('a list', value);
};

/**
 * The Go types of lists and maps whose elements all have one type, such as `[]string`. `isNil` marks the nil value of
 * that type.
 */
export const GO_COLLECTION_TYPES = new WeakMap<object, { type: string; isNil: boolean }>();

export function withGoType<T extends object>(type: string, value: T, isNil = false): T {
  GO_COLLECTION_TYPES.set(value, { type, isNil });
  return value;
}
export const goStringSlice = (items: readonly string[]): TemplateValue => withGoType('[]string', [...items]);
export const isNil = (value: TemplateValue): boolean =>
  value === undefined || (typeof value === 'object' && GO_COLLECTION_TYPES.get(value)?.isNil === true);

/** Accepts only a value that contains no Go structs, because Go prints and compares the private fields of a struct. */
export function plainDataArg(value: TemplateValue): TemplateValue {
  if (value instanceof GoStruct)
    return value.text === '' || value instanceof GoByteSlice ? failUnsupportedHelmFeature('this object here') : value;
  if (typeof value === 'object') for (const item of Object.values(value)) plainDataArg(item);
  return value;
}

/** Converts a value to a string as Sprig's `toString` does. */
export const stringifyArg: Reader<string> = (value) =>
  value instanceof GoByteSlice ? value.string : formatTemplateValue(plainDataArg(value));

const ITEMS_MAX = 1_000_000;
export const checkTemplateItemCount = (count: number): number =>
  count > ITEMS_MAX
    ? failUnsupportedHelmFeature(`more than ${ITEMS_MAX} items`)
    : count < 0
      ? throwTemplateError('the count is negative')
      : count;

const INT64_BITS = 64;
export const wrapToInt64 = (value: bigint): bigint => BigInt.asIntN(INT64_BITS, value);

/** Converts a value to an integer as Go's `cast.ToInt64` does: a string that is not an integer gives 0. */
export function castToInt64(value: TemplateValue): bigint {
  if (typeof value === 'bigint') return value;
  if (typeof value === 'boolean') return BigInt(value);
  if (typeof value === 'number')
    return Math.abs(value) < 2 ** 63 ? BigInt(Math.trunc(value)) : failUnsupportedHelmFeature('this number');
  if (typeof value !== 'string') return 0n;
  const [, sign, digits] = /^([+-]?)(0|[1-9]\d{0,17}|0[0-7]{1,18}|0[xX][\da-fA-F]{1,15})(?:\.0+)?$/.exec(value) ?? [];
  if (digits !== undefined) return BigInt(digits.replace(/^0(?=\d)/, '0o')) * (sign === '-' ? -1n : 1n);
  return /^[+-]?(0[bBoOxX][\w.]*|[\d_]{19,}|\d*_[\d_.]*)$/.test(value)
    ? failUnsupportedHelmFeature(`the number '${value}'`)
    : 0n;
}

/** Converts a value to a float as Go's `cast.ToFloat64` does. */
export function castToFloat64(value: TemplateValue): number {
  if (typeof value === 'number') return value;
  if (typeof value === 'bigint' || typeof value === 'boolean') return Number(value);
  if (typeof value !== 'string') return 0;
  if (/^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d\d?)?$/.test(value)) return Number(value);
  return /^[+-]?(inf|nan|0x|[\d.]+[e_])/i.test(value) ? failUnsupportedHelmFeature(`the number '${value}'`) : 0;
}

/** Compares strings in Go's order: by UTF-8 bytes, which equals the order of code points. */
export function compareGoStrings(a: string, b: string): number {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at += 1;
  return (a.codePointAt(at) ?? -1) - (b.codePointAt(at) ?? -1);
}
