/**
 * The built-in functions of Go templates, and the type of a template function.
 * Source: text/template and fmt of Go 1.25.
 */
import { compileRegexp } from '#src/base/re2.ts';
import {
  formatGoFloat,
  formatTemplateValue,
  GoTemplateError,
  isTemplateList,
  isTemplateMap,
  isTemplateTruthy,
  padExponent,
  type TemplateValue,
  templateValueToNumber,
  unwrapGoCollection,
} from './values.ts';

/** One sample in the result of a template's `query`. */
export interface GoTemplateQuerySample {
  labels: Readonly<Record<string, string>>;
  value: number;
}

/** The context that functions get in addition to their arguments. */
export interface GoTemplateContext {
  nowMs: number;
  /** The external URL of Prometheus; '' if it is not set. */
  externalUrl: string;
  query: (text: string) => readonly GoTemplateQuerySample[];
  /** Runs a named template that `define` has declared. */
  run: (name: string, data: TemplateValue) => string;
}

export type TemplateFunction = (around: GoTemplateContext, ...values: TemplateValue[]) => TemplateValue;
export type TemplateFunctions = Readonly<Record<string, TemplateFunction>>;

/** Go's built-in template functions. `and` and `or` are implemented elsewhere, because they short-circuit. */
export const GO_STANDARD_FUNCTIONS: TemplateFunctions = {
  // Go puts a space between two values if neither is a string.
  print: (_, ...values) =>
    values
      .map(
        (value, i) =>
          (i > 0 && ![value, values[i - 1]].some((one) => typeof one === 'string') ? ' ' : '') +
          formatTemplateValue(value),
      )
      .join(''),
  println: (_, ...values) => `${values.map((value) => formatTemplateValue(value)).join(' ')}\n`,
  printf: (_, format, ...values) => sprintf(formatTemplateValue(format), values),
  urlquery: (_, ...values) => goQueryEscape(values.map((value) => formatTemplateValue(value)).join('')),
  html: (_, ...values) =>
    values.map((value) => formatTemplateValue(value).replaceAll(/[&<>"']/g, (one) => HTML[one] ?? one)).join(''),
  len: (_, value) => {
    const content = unwrapGoCollection(value);
    if (typeof content === 'string') return BigInt(bytesOf(content).length);
    if (isTemplateList(content)) return BigInt(content.length);
    if (isTemplateMap(content)) return BigInt(Object.keys(content).length);
    throw new GoTemplateError(`${formatTemplateValue(value)} has no length`);
  },
  index: (_, value, ...keys) => keys.reduce((one, key) => itemOf(one, key), value),
  slice: (_, value, from = 0n, to) => {
    const begin = Number(from);
    const end = to === undefined ? undefined : Number(to);
    return typeof value === 'string' ? value.slice(begin, end) : requireTemplateList(value).slice(begin, end);
  },
  not: (_, value) => !isTemplateTruthy(value),
  eq: (_, first, ...others) => others.some((other) => compareTemplateValues(first, other) === 0),
  ne: (_, a, b) => compareTemplateValues(a, b) !== 0,
  lt: (_, a, b) => compareTemplateValues(a, b) < 0,
  le: (_, a, b) => compareTemplateValues(a, b) <= 0,
  gt: (_, a, b) => compareTemplateValues(a, b) > 0,
  ge: (_, a, b) => compareTemplateValues(a, b) >= 0,
};

const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Compares two numbers or two strings. Unlike Go, it allows comparing an int with a float. */
export function compareTemplateValues(a: TemplateValue, b: TemplateValue): number {
  const isNumber = [a, b].some((one) => typeof one === 'number' || typeof one === 'bigint');
  const [x, y] = isNumber
    ? [templateValueToNumber(a), templateValueToNumber(b)]
    : [formatTemplateValue(a), formatTemplateValue(b)];
  return x < y ? -1 : x > y ? 1 : x === y ? 0 : Number.NaN;
}

export function requireTemplateList(value: TemplateValue): readonly TemplateValue[] {
  if (isTemplateList(value)) return value;
  throw new GoTemplateError(`${formatTemplateValue(value)} is no result of a query`);
}

const HTML: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&#34;', "'": '&#39;' };

function itemOf(container: TemplateValue, key: TemplateValue): TemplateValue {
  const value = unwrapGoCollection(container);
  if (isTemplateMap(value))
    return Object.hasOwn(value, formatTemplateValue(key)) ? value[formatTemplateValue(key)] : '';
  const items = typeof value === 'string' ? Array.from(bytesOf(value), BigInt) : requireTemplateList(value);
  const at = templateValueToNumber(key);
  if (!(at >= 0 && at < items.length))
    throw new GoTemplateError(`there is no item ${formatTemplateValue(key)} of ${items.length}`);
  return items[at];
}

/** Escapes a string for a URL query. Like Go, it writes a space as `+`. */
export const goQueryEscape = (text: string): string =>
  new URLSearchParams([['', text]]).toString().slice(1).replaceAll('*', '%2A');

const WIDTH_MAX = 200;
const PLACES_MAX = 50;
const DIRECTIVE = /%([-+ 0#]*)(\*|\d*)(?:\.(\d*))?(?:\[(\d+)\])?([a-zA-Z%])/g;

/** Formats values by `%v %s %q %d %x %c %t %f %e %g %%` with flags, width and precision. */
export function sprintf(format: string, values: readonly TemplateValue[]): string {
  let at = 0;
  let isOrdered = false;
  const text = format.replaceAll(
    DIRECTIVE,
    (_, flags: string, width: string, precision: string | undefined, index: string | undefined, verb: string) => {
      if (verb === '%') return '%';
      if (index !== undefined) [at, isOrdered] = [Number(index) - 1, true];
      const wanted = width === '*' ? Number(values[at++] ?? 0) : Number(width || 0);
      if (at >= values.length) return `%!${verb}(MISSING)`;
      const value = values[at];
      at += 1;
      const places = precision === undefined ? undefined : Math.min(Number(precision || 0), PLACES_MAX);
      const isNumber = typeof value === 'number' || typeof value === 'bigint';
      let own = verbText(verb, value, places, flags.includes('#'));
      if (isNumber && !/^[+-]/.test(own) && /[dfFeEgGv]/.test(verb))
        own = `${flags.includes('+') ? '+' : flags.includes(' ') ? ' ' : ''}${own}`;
      const length = Math.min(wanted, WIDTH_MAX);
      if (flags.includes('-')) return own.padEnd(length);
      if (!flags.includes('0') || !isNumber) return own.padStart(length);
      const [, sign = '', digits = ''] = /^([+ -]?)([^]*)$/.exec(own) ?? [];
      return sign + digits.padStart(length - sign.length, '0');
    },
  );
  return at < values.length && !isOrdered ? `${text}%!(EXTRA ${values.slice(at).map(withType).join(', ')})` : text;
}

const QUOTED: Readonly<Record<string, string>> = {
  '\u0007': 'a',
  '\b': 'b',
  '\f': 'f',
  '\n': 'n',
  '\r': 'r',
  '\t': 't',
  '\v': 'v',
  '"': '"',
  '\\': '\\',
};

/** Quotes a string like Go's `%q`. */
export function goQuote(text: string): string {
  const escaped = text.replaceAll(/["\\]|[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/gu, (one) => {
    const code = one.codePointAt(0) ?? 0;
    const [letter, digits] = code < 0x80 ? ['x', 2] : code <= 0xffff ? ['u', 4] : ['U', 8];
    return `\\${QUOTED[one] ?? letter + code.toString(16).padStart(digits, '0')}`;
  });
  return `"${escaped}"`;
}

const typeOf = (value: TemplateValue): string =>
  ({ number: 'float64', bigint: 'int', boolean: 'bool', string: 'string' })[typeof value as 'number'] ?? 'value';
const withType = (value: TemplateValue): string => `${typeOf(value)}=${formatTemplateValue(value)}`;

function verbText(verb: string, value: TemplateValue, places: number | undefined, isMarked: boolean): string {
  const isFloat = typeof value === 'number';
  const isInteger = typeof value === 'bigint';
  const wrong = (): string => `%!${verb}(${withType(value)})`;
  switch (verb) {
    case 'v':
    case 's':
      if (verb === 's' && (isFloat || isInteger || typeof value === 'boolean')) return wrong();
      if (isFloat && places !== undefined) return formatGoFloat(value, places);
      return places === undefined || verb === 'v'
        ? formatTemplateValue(value)
        : [...formatTemplateValue(value)].slice(0, places).join('');
    case 'q':
      return isFloat ? wrong() : goQuote(formatTemplateValue(value));
    case 't':
      return typeof value === 'boolean' ? String(value) : wrong();
    case 'f':
    case 'F':
    case 'e':
    case 'E':
    case 'g':
    case 'G':
      if (!isFloat) return wrong();
      return verb === verb.toUpperCase()
        ? floatVerb(verb, value, places).toUpperCase()
        : floatVerb(verb, value, places);
    case 'd':
      return isInteger ? String(value) : wrong();
    case 'x':
    case 'X': {
      if (isFloat) return wrong();
      const hex = isInteger ? value.toString(16) : bytesOf(formatTemplateValue(value)).toHex();
      const marked = `${isMarked ? '0x' : ''}${hex}`;
      return verb === 'X' ? marked.toUpperCase() : marked;
    }
    case 'c':
      return isInteger ? String.fromCodePoint(Number(value)) : wrong();
    default:
      return wrong();
  }
}

function floatVerb(verb: string, value: number, places: number | undefined): string {
  if (!Number.isFinite(templateValueToNumber(value))) return formatTemplateValue(value);
  if (verb === 'g' || verb === 'G') return formatGoFloat(value, places);
  return verb === 'e' || verb === 'E' ? padExponent(value.toExponential(places ?? 6)) : value.toFixed(places ?? 6);
}

/** Replaces each match of a pattern, expanding `$1`, `${1}` and `$$` as Go does. */
export function goRegexpReplaceAll(pattern: string, replacement: string, text: string): string {
  const regexp = compileRegexp(pattern);
  let result = '';
  let at = 0;
  while (at <= text.length) {
    const found = regexp.find(text, at);
    if (found === undefined) break;
    const groups = regexp.groups(text.slice(found.start)) ?? [];
    result += text.slice(at, found.start);
    result += replacement.replaceAll(
      /\$(?:(\$)|\{(\w+)\}|(\w+))/g,
      (_, dollar?: string, braced?: string, plain = '') => {
        const name = braced ?? plain;
        return dollar ?? (/^\d+$/.test(name) ? (groups[Number(name)] ?? '') : '');
      },
    );
    // After an empty match, copy the next character, so that the search advances.
    if (found.end === found.start) result += text.slice(found.end, found.end + 1);
    at = Math.max(found.end, found.start + 1);
  }
  return result + text.slice(at);
}
