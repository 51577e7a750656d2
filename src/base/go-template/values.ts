/**
 * The values of templates, and how Go prints them. A `bigint` is an int of Go, a `number` a float64.
 * Source: fmt and text/template of Go 1.25.
 */

export class TemplateProblem extends Error {}

/** A value of Go with named fields and methods. Unlike a map, it has no others. */
export class Struct {
  readonly fields: Readonly<Record<string, Value | Method>>;
  readonly text: string;
  /** A type of Go that is a list or a map, and has methods. */
  readonly content: Value;

  /** `text` is what is printed for it. */
  constructor(fields: Readonly<Record<string, Value | Method>>, text = '', content?: Value) {
    this.fields = fields;
    this.text = text;
    this.content = content;
  }
}

/** The list or map that a value is. */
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

/** Exponents have two digits at least. */
export const twoDigits = (text: string): string => text.replace(/e([+-])(\d)$/, 'e$10$2');

/** JavaScript writes small numbers with an exponent earlier than Go does. */
const plain = (value: number): string =>
  String(value).includes('e') ? value.toFixed(20).replace(/0+$/, '') : String(value);

/** Reads a number as Prometheus' functions do: a text counts, too. @throws TemplateProblem. */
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

// Texts in quotes, as Go and PromQL write them.

const ESCAPES: Record<string, number> = { a: 7, b: 8, f: 12, n: 10, r: 13, t: 9, v: 11, '\\': 92, "'": 39, '"': 34 };
const ESCAPE = /\\(?:x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|([0-7]{3})|([abfnrtv\\'"]))/y;

/** Returns the text between quotes, or undefined when the quotes do not match or an escape is unknown. */
export function unquote(literal: string): string | undefined {
  const quote = literal[0] ?? '';
  if (literal.length < 2 || !literal.endsWith(quote)) return undefined;
  const inner = literal.slice(1, -1);
  if (quote === '`') return inner;
  if (inner.includes('\n')) return undefined;
  if (!inner.includes('\\')) return inner;
  const bytes: number[] = [];
  const encoder = new TextEncoder();
  for (let at = 0; at < inner.length;) {
    if (inner[at] !== '\\') {
      const end = inner.indexOf('\\', at);
      const plain = inner.slice(at, end < 0 ? inner.length : end);
      for (const byte of encoder.encode(plain)) bytes.push(byte);
      at += plain.length;
      continue;
    }
    ESCAPE.lastIndex = at;
    const [whole, hex, short, long, octal, letter] = ESCAPE.exec(inner) ?? [];
    // The closing quote was the second half of an escape.
    if (whole === undefined) return undefined;
    const point = short ?? long;
    if (point !== undefined) {
      const code = parseInt(point, 16);
      if (code > 0x10ffff) return undefined;
      bytes.push(...encoder.encode(String.fromCodePoint(code)));
    } else if (letter !== undefined) bytes.push(ESCAPES[letter] ?? 0);
    else bytes.push(hex === undefined ? parseInt(octal ?? '0', 8) & 255 : parseInt(hex, 16));
    at += whole.length;
  }
  return new TextDecoder().decode(new Uint8Array(bytes));
}

// Times of Go, as `toTime` gives them: printed whole, or by a layout such as `2006-01-02 15:04`. Always UTC.

const MS_MAX = 8.64e15;
const MONTHS = ['January', 'February', 'March', 'April', 'May', 'June', 'July'].concat([
  ...['August', 'September', 'October', 'November', 'December'],
]);
const DAYS = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday'];
/** The parts of a layout: the reference time is Monday, 2 January 2006, 15:04:05, in a zone 7 hours behind. */
const PART =
  /January|Jan|Monday|Mon|MST|2006|01|02|03|04|05|06|15|PM|pm|Z07:00|Z0700|-07:00|-0700|-07|_2|1|2|3|4|5|([.,])(0+|9+)(?!\d)/g;

const two = (value: number): string => String(value).padStart(2, '0');

/** @throws TemplateProblem for a number that is no time. */
export function timeOf(seconds: number): Struct {
  const ms = Math.round(seconds * 1000);
  if (!(Math.abs(ms) <= MS_MAX)) throw new TemplateProblem(`${printed(seconds)} is no time`);
  const date = new Date(ms);
  const text = `${formatted(date, '2006-01-02 15:04:05.999')} +0000 UTC`;
  const itself = (): Value => timeOf(seconds);
  return new Struct(
    {
      Format: (layout: Value) => formatted(date, printed(layout)),
      Unix: () => BigInt(Math.floor(ms / 1000)),
      ...{ UTC: itself, Local: itself, String: () => text },
      ...{ Year: () => BigInt(date.getUTCFullYear()), Day: () => BigInt(date.getUTCDate()) },
      ...{ Month: () => MONTHS[date.getUTCMonth()], Weekday: () => DAYS[date.getUTCDay()] },
      ...{ Hour: () => BigInt(date.getUTCHours()), Minute: () => BigInt(date.getUTCMinutes()) },
      Second: () => BigInt(date.getUTCSeconds()),
    },
    text,
  );
}

function formatted(date: Date, layout: string): string {
  const [year, month, day] = [date.getUTCFullYear(), date.getUTCMonth(), date.getUTCDate()];
  const [hour, minute, second] = [date.getUTCHours(), date.getUTCMinutes(), date.getUTCSeconds()];
  const [monthName = '', dayName = ''] = [MONTHS[month], DAYS[date.getUTCDay()]];
  const parts: Record<string, string> = {
    ...{ January: monthName, Jan: monthName.slice(0, 3), Monday: dayName, Mon: dayName.slice(0, 3), MST: 'UTC' },
    ...{ '2006': String(year).padStart(4, '0'), '06': two(year % 100), '01': two(month + 1), '1': String(month + 1) },
    ...{ '02': two(day), _2: String(day).padStart(2), '2': String(day), '15': two(hour) },
    ...{ '03': two(hour % 12 || 12), '3': String(hour % 12 || 12), '04': two(minute), '4': String(minute) },
    ...{ '05': two(second), '5': String(second), PM: hour < 12 ? 'AM' : 'PM', pm: hour < 12 ? 'am' : 'pm' },
    ...{ 'Z07:00': 'Z', Z0700: 'Z', '-07:00': '+00:00', '-0700': '+0000', '-07': '+00' },
  };
  return layout.replaceAll(PART, (part, point?: string, places = '') => {
    if (point === undefined) return parts[part] ?? part;
    const fraction = String(date.getUTCMilliseconds())
      .padStart(3, '0')
      .padEnd(places.length, '0')
      .slice(0, places.length);
    const shown = places.startsWith('9') ? fraction.replace(/0+$/, '') : fraction;
    return shown === '' ? '' : point + shown;
  });
}
