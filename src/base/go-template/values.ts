/**
 * The values of templates, and how Go prints them. A `bigint` is an int of Go, a `number` a float64.
 * Source: fmt and text/template of Go 1.25.
 */

export class TemplateProblem extends Error {}

/** A Go struct with named fields and methods. Unlike a map, it has no other keys. */
export class Struct {
  readonly fields: Readonly<Record<string, Value | Method>>;
  readonly text: string;
  /** The underlying list or map, for a named Go collection type that has methods. */
  readonly content: Value;

  /** `text` is the struct's printed form. */
  constructor(fields: Readonly<Record<string, Value | Method>>, text = '', content?: Value) {
    this.fields = fields;
    this.text = text;
    this.content = content;
  }
}

/** Unwraps a named collection type to its list or map. Other values are returned unchanged. */
export const contentOf = (value: Value): Value =>
  value instanceof Struct && value.content !== undefined ? value.content : value;

export type Method = (...values: Value[]) => Value;
export type Value =
  | string
  | number
  | bigint
  | boolean
  | undefined
  | Struct
  | readonly Value[]
  | { readonly [name: string]: Value };

export const isList = (value: Value): value is readonly Value[] => Array.isArray(value);
export const isMap = (value: Value): value is { readonly [name: string]: Value } =>
  typeof value === 'object' && !isList(value) && !(value instanceof Struct);

export function isTruthy(value: Value): boolean {
  if (value instanceof Struct) return value.content === undefined || isTruthy(value.content);
  if (isList(value)) return value.length > 0;
  return isMap(value) ? Object.keys(value).length > 0 : Boolean(value);
}

export function printed(value: Value): string {
  if (value === undefined) return '<nil>';
  if (typeof value === 'number') return floatText(value);
  if (value instanceof Struct) return value.text;
  if (isList(value)) return `[${value.map((one) => printed(one)).join(' ')}]`;
  if (!isMap(value)) return String(value);
  const pairs = Object.keys(value)
    .toSorted()
    .map((name) => `${name}:${printed(value[name])}`);
  return `map[${pairs.join(' ')}]`;
}

/** The decimal exponent from which Go writes `1e+06` where no precision is given. */
const SHORTEST_EXPONENT = 6;

/** Writes a float as `%v`, or with `%.Ng` when a precision is given. */
export function floatText(value: number, precision?: number): string {
  if (!Number.isFinite(value)) return Number.isNaN(value) ? 'NaN' : value > 0 ? '+Inf' : '-Inf';
  if (value === 0) return Object.is(value, -0) ? '-0' : '0';
  const digits = precision === undefined ? undefined : Math.min(100, Math.max(1, precision));
  const short = digits === undefined ? value : Number(value.toPrecision(digits));
  const scientific = short.toExponential();
  const exponent = Number(scientific.slice(scientific.indexOf('e') + 1));
  if (exponent >= -4 && exponent < (digits ?? SHORTEST_EXPONENT)) return plain(short);
  return twoDigits(scientific);
}

/** Pads an exponent to at least two digits, as Go does. */
export const twoDigits = (text: string): string => text.replace(/e([+-])(\d)$/, 'e$10$2');

/** Formats a number without an exponent, since JavaScript switches to one for small numbers earlier than Go does. */
const plain = (value: number): string =>
  String(value).includes('e') ? value.toFixed(20).replace(/0+$/, '') : String(value);

/**
 * Converts a value to a number as Prometheus' template functions do, which also accept strings. @throws
 * `TemplateProblem`.
 */
export function numberOf(value: Value): number {
  if (typeof value === 'number') return value;
  if (typeof value === 'bigint') return Number(value);
  if (typeof value === 'string') {
    const [, sign = ''] = /^([+-]?)inf(inity)?$/i.exec(value) ?? ['', 'none'];
    if (sign !== 'none') return sign === '-' ? -Infinity : Infinity;
    if (/^nan$/i.test(value)) return Number.NaN;
    const number = Number(value);
    if (!Number.isNaN(number) && value.trim() === value && value !== '') return number;
  }
  throw new TemplateProblem(`'${printed(value)}' is no number`);
}
