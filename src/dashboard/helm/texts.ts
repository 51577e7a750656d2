/** The string functions of charts. Source: Masterminds/sprig 3. */
import { goQuote, type TemplateFunctions } from '#src/base/go-template/go.ts';
import { isTemplateList, type TemplateValue } from '#src/base/go-template/values.ts';
import { compileRegexp, type RegexpMatch } from '#src/base/re2.ts';
import { sha256 } from '#src/base/sha256.ts';
import {
  anyArg,
  asciiArg,
  binaryArg,
  checkTemplateItemCount,
  compareGoStrings,
  throwTemplateError,
  failUnsupportedHelmFeature,
  GO_COLLECTION_TYPES,
  goStringSlice,
  intArg,
  stringArg,
  stringifyArg,
  typedTemplateFunction,
  variadicTemplateFunction,
  withGoType,
} from './arguments.ts';
import { decodeGoString, encodeGoString } from './bytes.ts';

const SPACE = String.raw`[\t-\r \u0085\u00A0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000]`;
const OUTER_SPACE = new RegExp(`^${SPACE}+|(?<!${SPACE})${SPACE}+$`, 'g');
export const trimSpace = (text: string): string => text.replaceAll(OUTER_SPACE, '');

/** Changes the case of a text. Go maps one character at a time, so `ß` is unchanged. */
const cased = (text: string, change: (one: string) => string): string =>
  Array.from(text, (one) =>
    (one < '\u0530' && change(one).length !== 1) || /[\u1F80-\u1FFF\uFB00-\uFB17]/.test(one)
      ? one === 'ß'
        ? one
        : failUnsupportedHelmFeature(`the case of '${one}'`)
      : change(one),
  ).join('');

const indented = (by: number, text: string): string => {
  const blanks = ' '.repeat(checkTemplateItemCount(by));
  return blanks + text.replaceAll('\n', `\n${blanks}`);
};
const bytesBetween = (text: string, from: number, to?: number): string =>
  decodeGoString(encodeGoString(text).slice(from, to));
const split = (by: string, text: string): string[] => (by === '' ? Array.from(text) : text.split(by));
const numbered = (parts: readonly string[]): TemplateValue =>
  withGoType('map[string]string', Object.fromEntries(parts.map((part, at) => [`_${at}`, part])));

function stringsOf(value: TemplateValue): string[] {
  if (isTemplateList(value)) return value.filter((one) => one !== undefined).map(stringifyArg);
  return value === undefined
    ? []
    : typeof value === 'object'
      ? failUnsupportedHelmFeature('a map here')
      : [stringifyArg(value)];
}

/**
 * Splits a text into words for case conversion. Only letters and single separators are supported; Sprig's rules for
 * digits and punctuation are not reproduced.
 */
function words(text: string): string[] {
  if (!/^(?:[A-Za-z]+(?:[ _-][A-Za-z]+)*)?$/.test(text)) failUnsupportedHelmFeature(`the case of '${text}'`);
  return text
    .replaceAll(/([a-z])([A-Z])/g, '$1 $2')
    .replaceAll(/([A-Z])([A-Z][a-z])/g, '$1 $2')
    .split(/[ _-]/);
}
export const capitalizeWord = (word: string): string => word.charAt(0).toUpperCase() + word.slice(1);

/** Finds the matches of a pattern. As in Go, an empty match directly after another match is ignored. */
function matches(pattern: string, text: string, most = -1): RegexpMatch[] {
  const regexp = compileRegexp(pattern);
  const found: RegexpMatch[] = [];
  for (let at = 0; at <= text.length && found.length !== most;) {
    const one = regexp.find(text, at);
    if (one === undefined) break;
    if (one.end > one.start || one.start !== found.at(-1)?.end) found.push(one);
    at = one.end > one.start ? one.end : one.end + ((text.codePointAt(one.end) ?? 0) > 0xffff ? 2 : 1);
  }
  return found;
}

function replaced(pattern: string, text: string, next: (match: RegexpMatch) => string): string {
  let result = '';
  let at = 0;
  for (const match of matches(pattern, text))
    [result, at] = [result + text.slice(at, match.start) + next(match), match.end];
  return result + text.slice(at);
}

function expanded(pattern: string, text: string, replacement: string, { start, end }: RegexpMatch): string {
  return replacement.replaceAll(
    /\$(?:(\$)|\{(\w+)\}|(\w+))/g,
    (_, dollar?: string, braced?: string, plain?: string) => {
      if (dollar !== undefined) return dollar;
      // The capture groups are matched without the text that precedes the match.
      const groups = compileRegexp(pattern).groups(text.slice(start)) ?? [];
      if (
        groups[0] !== text.slice(start, end) ||
        /\(\?P?</.test(pattern) ||
        (start > 0 && /(?<!\[)\^|\\[bBA]/.test(pattern))
      )
        failUnsupportedHelmFeature(`the groups of '${pattern}'`);
      const name = braced ?? plain ?? '';
      return /^(0|[1-9]\d*)$/.test(name) ? (groups[Number(name)] ?? '') : '';
    },
  );
}

function regexSplit(pattern: string, text: string, most: number): TemplateValue {
  if (most === 0) return withGoType('[]string', [], true);
  if (pattern !== '' && text === '') return goStringSlice(['']);
  const parts: string[] = [];
  let from = 0;
  let last = 0;
  for (const { start, end } of matches(pattern, text, most)) {
    if (parts.length === most - 1) break;
    if (end !== 0) parts.push(text.slice(from, start));
    [from, last] = [end, start];
  }
  return goStringSlice(last === text.length ? parts : [...parts, text.slice(from)]);
}

/** Normalizes a path as Go's `path.Clean` does. */
function clean(path: string): string {
  const parts: string[] = [];
  for (const part of path.split('/').filter((one) => one !== '' && one !== '.')) {
    if (part === '..' && parts.length > 0 && parts.at(-1) !== '..') parts.pop();
    else if (part !== '..' || !path.startsWith('/')) parts.push(part);
  }
  return (path.startsWith('/') ? '/' : '') + parts.join('/') || '.';
}

const present = (values: TemplateValue[]): string[] => values.filter((one) => one !== undefined).map(stringifyArg);

export const SPRIG_STRING_FUNCTIONS: TemplateFunctions = {
  trim: typedTemplateFunction([stringArg], trimSpace),
  trimAll: typedTemplateFunction([stringArg, stringArg], (cut, text) => {
    const all = Array.from(text);
    const set = new Set(cut);
    const isKept = (one: string): boolean => !set.has(one);
    return all.slice(all.findIndex(isKept), all.findLastIndex(isKept) + 1).join('');
  }),
  trimPrefix: typedTemplateFunction([stringArg, stringArg], (start, text) =>
    text.startsWith(start) ? text.slice(start.length) : text,
  ),
  trimSuffix: typedTemplateFunction([stringArg, stringArg], (end, text) =>
    text.endsWith(end) ? text.slice(0, text.length - end.length) : text,
  ),
  upper: typedTemplateFunction([stringArg], (text) => cased(text, (one) => one.toUpperCase())),
  lower: typedTemplateFunction([stringArg], (text) => cased(text, (one) => one.toLowerCase())),
  title: typedTemplateFunction([asciiArg], (text) => text.replaceAll(/\b[a-z]/g, (one) => one.toUpperCase())),
  untitle: typedTemplateFunction([asciiArg], (text) => text.replaceAll(/(?<!\S)[A-Z]/g, (one) => one.toLowerCase())),
  repeat: typedTemplateFunction([intArg, stringArg], (count, text) => text.repeat(checkTemplateItemCount(count))),
  substr: typedTemplateFunction([intArg, intArg, stringArg], (from, to, text) => {
    const { length } = encodeGoString(text);
    const [start, end] = from < 0 ? [0, to] : [from, to < 0 || to > length ? length : to];
    return start > end || end > length
      ? throwTemplateError('slice bounds out of range')
      : bytesBetween(text, start, end);
  }),
  nospace: typedTemplateFunction([asciiArg], (text) => text.replaceAll(/\s/g, '')),
  trunc: typedTemplateFunction([intArg, stringArg], (count, text) =>
    count < 0 ? bytesBetween(text, count) : bytesBetween(text, 0, count),
  ),
  abbrev: typedTemplateFunction([intArg, asciiArg], (most, text) =>
    text.length <= most || most < 4 ? text : `${text.slice(0, most - 3)}...`,
  ),
  initials: typedTemplateFunction([asciiArg], (text) =>
    text
      .split(/\s+/)
      .map((word) => word.charAt(0))
      .join(''),
  ),
  contains: typedTemplateFunction([stringArg, stringArg], (part, text) => text.includes(part)),
  hasPrefix: typedTemplateFunction([stringArg, stringArg], (start, text) => text.startsWith(start)),
  hasSuffix: typedTemplateFunction([stringArg, stringArg], (end, text) => text.endsWith(end)),
  replace: typedTemplateFunction([stringArg, stringArg, stringArg], (old, next, text) =>
    (old === '' ? ['', ...Array.from(text), ''] : text.split(old)).join(next),
  ),
  plural: typedTemplateFunction([stringArg, stringArg, intArg], (one, many, count) => (count === 1 ? one : many)),
  snakecase: typedTemplateFunction([stringArg], (text) => words(text).join('_').toLowerCase()),
  kebabcase: typedTemplateFunction([stringArg], (text) => words(text).join('-').toLowerCase()),
  camelcase: typedTemplateFunction([stringArg], (text) =>
    /[A-Z]{2}/.test(text)
      ? failUnsupportedHelmFeature(`the case of '${text}'`)
      : words(text).map(capitalizeWord).join(''),
  ),
  cat: variadicTemplateFunction(0, anyArg, (values) => present(values).join(' ')),
  indent: typedTemplateFunction([intArg, stringArg], indented),
  nindent: typedTemplateFunction([intArg, stringArg], (by, text) => `\n${indented(by, text)}`),
  quote: variadicTemplateFunction(0, anyArg, (values) =>
    present(values)
      .map((one) => goQuote(stringArg(one)))
      .join(' '),
  ),
  squote: variadicTemplateFunction(0, anyArg, (values) =>
    present(values)
      .map((one) => `'${one}'`)
      .join(' '),
  ),
  toString: typedTemplateFunction([stringifyArg], (text) => text),
  toStrings: typedTemplateFunction([stringsOf], (all) =>
    all.length === 0 ? failUnsupportedHelmFeature('an empty list here') : goStringSlice(all),
  ),
  splitList: typedTemplateFunction([stringArg, stringArg], (by, text) => goStringSlice(split(by, text))),
  split: typedTemplateFunction([stringArg, stringArg], (by, text) => numbered(split(by, text))),
  splitn: typedTemplateFunction([stringArg, intArg, stringArg], (by, most, text) => {
    const parts = most === 0 ? [] : split(by, text);
    return numbered(
      most < 0 || parts.length <= most ? parts : [...parts.slice(0, most - 1), parts.slice(most - 1).join(by)],
    );
  }),
  join: typedTemplateFunction([stringArg, stringsOf], (by, all) => all.join(by)),
  sortAlpha: typedTemplateFunction([anyArg], (all) => {
    if (!isTemplateList(all)) return goStringSlice([stringifyArg(all)]);
    // Sprig sorts a []string in place.
    return GO_COLLECTION_TYPES.get(all)?.type === '[]string'
      ? (all as string[]).sort(compareGoStrings)
      : goStringSlice(stringsOf(all).toSorted(compareGoStrings));
  }),
  regexMatch: typedTemplateFunction([stringArg, stringArg], (pattern, text) => compileRegexp(pattern).test(text)),
  regexFind: typedTemplateFunction([stringArg, stringArg], (pattern, text) =>
    matches(pattern, text, 1)
      .map(({ start, end }) => text.slice(start, end))
      .join(''),
  ),
  regexFindAll: typedTemplateFunction([stringArg, stringArg, intArg], (pattern, text, most) => {
    const found = matches(pattern, text, most).map(({ start, end }) => text.slice(start, end));
    return withGoType('[]string', found, found.length === 0);
  }),
  regexReplaceAll: typedTemplateFunction([stringArg, stringArg, stringArg], (pattern, text, next) =>
    replaced(pattern, text, (match) => expanded(pattern, text, next, match)),
  ),
  regexReplaceAllLiteral: typedTemplateFunction([stringArg, stringArg, stringArg], (pattern, text, next) =>
    replaced(pattern, text, () => next),
  ),
  regexSplit: typedTemplateFunction([stringArg, stringArg, intArg], regexSplit),
  regexQuoteMeta: typedTemplateFunction([stringArg], (text) => text.replaceAll(/[\\.+*?()|[\]{}^$]/g, String.raw`\$&`)),
  b64enc: typedTemplateFunction([binaryArg], (text) => encodeGoString(text).toBase64()),
  b64dec: typedTemplateFunction([stringArg], (text) => {
    const code = text.replaceAll(/[\r\n]/g, '');
    const isValid = code.length % 4 === 0 && /^[A-Za-z\d+/]*={0,2}$/.test(code);
    return isValid ? decodeGoString(Uint8Array.fromBase64(code)) : failUnsupportedHelmFeature('invalid base64');
  }),
  sha256sum: typedTemplateFunction([binaryArg], (text) => sha256(encodeGoString(text)).toHex()),
  base: typedTemplateFunction([stringArg], (path) => (path === '' ? '.' : (path.split('/').findLast(Boolean) ?? '/'))),
  dir: typedTemplateFunction([stringArg], (path) => clean(path.slice(0, path.lastIndexOf('/') + 1))),
  clean: typedTemplateFunction([stringArg], clean),
  ext: typedTemplateFunction([stringArg], (path) => /\.[^./]*$/.exec(path)?.[0] ?? ''),
  isAbs: typedTemplateFunction([stringArg], (path) => path.startsWith('/')),
};
