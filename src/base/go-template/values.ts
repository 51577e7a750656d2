/**
 * The values of templates, and how Go prints them. A `bigint` is an int of Go, a `number` a float64.
 * Source: fmt and text/template of Go 1.25.
 */

export class GoTemplateError extends Error {}

/** A Go struct with named fields and methods. Unlike a map, it has no other keys. */
export class GoStruct {
  readonly fields: Readonly<Record<string, TemplateValue | GoMethod>>;
  readonly text: string;
  /** The underlying list or map, for a named Go collection type that has methods. */
  readonly content: TemplateValue;

  /** `text` is the struct's printed form. */
  constructor(fields: Readonly<Record<string, TemplateValue | GoMethod>>, text = '', content?: TemplateValue) {
    this.fields = fields;
    this.text = text;
    this.content = content;
  }
}

/** Unwraps a named collection type to its list or map. Other values are returned unchanged. */
export const unwrapGoCollection = (value: TemplateValue): TemplateValue =>
  value instanceof GoStruct && value.content !== undefined ? value.content : value;

export type GoMethod = (...values: TemplateValue[]) => TemplateValue;
export type TemplateValue =
  | string
  | number
  | bigint
  | boolean
  | undefined
  | GoStruct
  | readonly TemplateValue[]
  | { readonly [name: string]: TemplateValue };

export const isTemplateList = (value: TemplateValue): value is readonly TemplateValue[] => Array.isArray(value);
export const isTemplateMap = (value: TemplateValue): value is { readonly [name: string]: TemplateValue } =>
  typeof value === 'object' && !isTemplateList(value) && !(value instanceof GoStruct);

export function isTemplateTruthy(value: TemplateValue): boolean {
  if (value instanceof GoStruct) return value.content === undefined || isTemplateTruthy(value.content);
  if (isTemplateList(value)) return value.length > 0;
  return isTemplateMap(value) ? Object.keys(value).length > 0 : Boolean(value);
}

export function formatTemplateValue(value: TemplateValue): string {
  if (value === undefined) return '<nil>';
  if (typeof value === 'number') return formatGoFloat(value);
  if (value instanceof GoStruct) return value.text;
  if (isTemplateList(value)) return `[${value.map((one) => formatTemplateValue(one)).join(' ')}]`;
  if (!isTemplateMap(value)) return String(value);
  const pairs = Object.keys(value)
    .toSorted()
    .map((name) => `${name}:${formatTemplateValue(value[name])}`);
  return `map[${pairs.join(' ')}]`;
}

/** The decimal exponent from which Go uses scientific notation, such as `1e+06`, if no precision is given. */
const SHORTEST_EXPONENT = 6;

/** Writes a float as `%v`, or with `%.Ng` when a precision is given. */
export function formatGoFloat(value: number, precision?: number): string {
  if (!Number.isFinite(value)) return Number.isNaN(value) ? 'NaN' : value > 0 ? '+Inf' : '-Inf';
  if (value === 0) return Object.is(value, -0) ? '-0' : '0';
  const digits = precision === undefined ? undefined : Math.min(100, Math.max(1, precision));
  const short = digits === undefined ? value : Number(value.toPrecision(digits));
  const scientific = short.toExponential();
  const exponent = Number(scientific.slice(scientific.indexOf('e') + 1));
  if (exponent >= -4 && exponent < (digits ?? SHORTEST_EXPONENT)) return plain(short);
  return padExponent(scientific);
}

/** Pads an exponent to at least two digits, as Go does. */
export const padExponent = (text: string): string => text.replace(/e([+-])(\d)$/, 'e$10$2');

/** Formats a number without an exponent, since JavaScript switches to one for small numbers earlier than Go does. */
const plain = (value: number): string =>
  String(value).includes('e') ? value.toFixed(20).replace(/0+$/, '') : String(value);

/**
 * Converts a value to a number as Prometheus' template functions do, which also accept strings. @throws
 * `GoTemplateError`.
 */
export function templateValueToNumber(value: TemplateValue): number {
  if (typeof value === 'number') return value;
  if (typeof value === 'bigint') return Number(value);
  if (typeof value === 'string') {
    const [, sign = ''] = /^([+-]?)inf(inity)?$/i.exec(value) ?? ['', 'none'];
    if (sign !== 'none') return sign === '-' ? -Infinity : Infinity;
    if (/^nan$/i.test(value)) return Number.NaN;
    const number = Number(value);
    if (!Number.isNaN(number) && value.trim() === value && value !== '') return number;
  }
  throw new GoTemplateError(`'${formatTemplateValue(value)}' is no number`);
}
