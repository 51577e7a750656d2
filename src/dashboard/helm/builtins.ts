/** The functions that all Go templates have, with Go's rules for types. Alerts use a more lenient set. Source: text/template of Go 1.25. */
import {
  GO_STANDARD_FUNCTIONS,
  goQuote,
  sprintf,
  type TemplateFunction,
  type TemplateFunctions,
} from '#src/base/go-template/go.ts';
import {
  formatTemplateValue,
  isTemplateList,
  isTemplateMap,
  isTemplateTruthy,
  type TemplateValue,
  unwrapGoCollection,
} from '#src/base/go-template/values.ts';
import {
  anyArg,
  binaryArg,
  compareGoStrings,
  throwTemplateError,
  failUnsupportedHelmFeature,
  GO_COLLECTION_TYPES,
  intArg,
  plainDataArg,
  stringArg,
  typedTemplateFunction,
  variadicTemplateFunction,
  withGoType,
} from './arguments.ts';
import { encodeGoString, GoByteSlice } from './bytes.ts';

function isEqual(a: TemplateValue, b: TemplateValue): boolean {
  if (a === undefined || b === undefined)
    return typeof (a ?? b) === 'object' ? failUnsupportedHelmFeature('this comparison') : a === b;
  return typeof a === typeof b && typeof a !== 'object'
    ? a === b
    : throwTemplateError('incompatible types for comparison');
}

function order(a: TemplateValue, b: TemplateValue): number {
  if (typeof a === 'string' && typeof b === 'string') return compareGoStrings(stringArg(a), stringArg(b));
  const isNumber = (one: TemplateValue): one is number | bigint => typeof one === 'number' || typeof one === 'bigint';
  if (!isNumber(a) || !isNumber(b) || typeof a !== typeof b)
    return throwTemplateError('incompatible types for comparison');
  return a < b ? -1 : a > b ? 1 : 0;
}

/** The value that a Go map returns for a missing key. */
export const goMapMissingKeyValue = (container: object): TemplateValue =>
  GO_COLLECTION_TYPES.get(container)?.type === 'map[string]string' ? '' : undefined;

function itemOf(container: TemplateValue, key: TemplateValue): TemplateValue {
  const content = unwrapGoCollection(container);
  if (isTemplateMap(content))
    return Object.hasOwn(content, binaryArg(key)) ? content[binaryArg(key)] : goMapMissingKeyValue(content);
  if (!isTemplateList(content))
    return typeof content === 'string'
      ? failUnsupportedHelmFeature('an index into a string')
      : throwTemplateError(`cannot index ${formatTemplateValue(content)}`);
  return intArg(key) >= 0 && intArg(key) < content.length
    ? content[intArg(key)]
    : throwTemplateError(`index out of range: ${intArg(key)}`);
}

/** Sprig replaces Go's `slice` function with a version that accepts only lists. */
function slice([all, from = 0n, to]: TemplateValue[]): TemplateValue {
  if (!isTemplateList(all)) return throwTemplateError(`cannot slice ${formatTemplateValue(all)}`);
  if (all.length === 0) return undefined;
  const start = intArg(from);
  const end = to === undefined ? all.length : intArg(to);
  if (start < 0 || start > end || end > all.length) throwTemplateError('slice index out of range');
  const type = GO_COLLECTION_TYPES.get(all)?.type;
  return type === undefined ? all.slice(start, end) : withGoType(type, all.slice(start, end));
}

const DIRECTIVE = /%([-+0]?)(\d{0,2})(?:\.(\d))?([^]?)/g;

function directiveText([whole, flag, width, places, verb]: RegExpExecArray, value: TemplateValue): string {
  const isBare = `${flag}${width}${places ?? ''}` === '';
  if (value instanceof GoByteSlice && isBare && verb === 's') return value.string;
  if (isBare && verb === 'v') return formatTemplateValue(plainDataArg(value));
  if (isBare && value === undefined && /[sdq]/.test(verb ?? '')) return `%!${verb}(<nil>)`;
  if (isBare && typeof value === 'string' && verb === 's') return value;
  if (isBare && typeof value === 'string' && verb === 'q') return goQuote(stringArg(value));
  // A wrong format verb for a float or a string is a frequent mistake in charts, and is printed the way Go prints it.
  const verbs = { string: isBare ? 'dx' : '', boolean: isBare ? 'ts' : '', bigint: 'd', number: isBare ? 'gsd' : '' }[
    typeof value as 'string'
  ];
  const isPadded = typeof value === 'string' && verb === 's' && flag !== '0' && /^\p{ASCII}*$/u.test(value);
  const isHex = typeof value === 'bigint' && value >= 0n && verb === 'x' && flag !== '+';
  // JavaScript rounds exact halves up, and Go to the even digit.
  const isRounded =
    typeof value === 'number' && verb === 'f' && Math.abs(value * 2 ** (Number(places ?? 6) + 1)) % 2 !== 1;
  const isKnown =
    isPadded || isRounded || (places === undefined && (isHex || (verb !== '' && (verbs ?? '').includes(verb ?? ' '))));
  if (!isKnown || (typeof value === 'number' && Math.abs(value) >= 1e21))
    failUnsupportedHelmFeature(`${whole} for ${formatTemplateValue(value).slice(0, 80)}`);
  return sprintf(whole, [typeof value === 'string' ? stringArg(value) : value]);
}

function printf([format, ...values]: TemplateValue[]): string {
  const text = binaryArg(format);
  let result = '';
  let at = 0;
  for (const found of text.matchAll(DIRECTIVE)) {
    result += text.slice(at, found.index);
    at = found.index + found[0].length;
    if (found[0] === '%%') result += '%';
    else
      result +=
        values.length === 0
          ? failUnsupportedHelmFeature('a format with too few arguments')
          : directiveText(found, values.shift());
  }
  return values.length > 0 ? failUnsupportedHelmFeature('a format with too many arguments') : result + text.slice(at);
}

const passed =
  (name: string, read: (value: TemplateValue) => TemplateValue): TemplateFunction =>
  (around, ...values) =>
    GO_STANDARD_FUNCTIONS[name]?.(around, ...values.map(read));

export const GO_TEMPLATE_BUILTINS: TemplateFunctions = {
  print: passed('print', plainDataArg),
  println: passed('println', plainDataArg),
  printf: variadicTemplateFunction(1, anyArg, printf),
  html: passed('html', (value) =>
    stringArg(value).includes('\0') ? failUnsupportedHelmFeature('a NUL character') : value,
  ),
  urlquery: variadicTemplateFunction(0, stringArg, (parts) =>
    encodeURIComponent(parts.join(''))
      .replaceAll(/[!'()*]/g, (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`)
      .replaceAll('%20', '+'),
  ),
  len: typedTemplateFunction([unwrapGoCollection], (value) => {
    if (typeof value === 'string') return BigInt(encodeGoString(value).length);
    return isTemplateList(value) || isTemplateMap(value)
      ? BigInt(Object.keys(value).length)
      : throwTemplateError(`${formatTemplateValue(value)} has no length`);
  }),
  index: variadicTemplateFunction(2, anyArg, ([value, ...keys]) => keys.reduce(itemOf, value)),
  slice: variadicTemplateFunction(1, anyArg, slice),
  not: typedTemplateFunction([anyArg], (value) => !isTemplateTruthy(value)),
  eq: variadicTemplateFunction(2, anyArg, ([first, ...others]) => others.some((other) => isEqual(first, other))),
  ne: typedTemplateFunction([anyArg, anyArg], (a, b) => !isEqual(a, b)),
  lt: typedTemplateFunction([anyArg, anyArg], (a, b) => order(a, b) < 0),
  le: typedTemplateFunction([anyArg, anyArg], (a, b) => order(a, b) <= 0),
  gt: typedTemplateFunction([anyArg, anyArg], (a, b) => order(a, b) > 0),
  ge: typedTemplateFunction([anyArg, anyArg], (a, b) => order(a, b) >= 0),
};
