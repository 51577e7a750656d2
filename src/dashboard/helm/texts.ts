/** The string functions of charts. Source: Masterminds/sprig 3. */
import { goQuote, type TemplateFunctions } from '#src/base/go-template/go.ts';
import { isTemplateList, type TemplateValue } from '#src/base/go-template/values.ts';
import { compileRegexp, type RegexpMatch } from '#src/base/re2.ts';
import { sha256 } from '#src/base/sha256.ts';
import {
  any,
  ascii,
  binary,
  bounded,
  byBytes,
  fail,
  GO_TYPES,
  int,
  ofType,
  string,
  stringified,
  strings,
  typed,
  unsupported,
  variadic,
} from './arguments.ts';
import { bytesOf, stringOf } from './bytes.ts';

const SPACE = String.raw`[\t-\r \u0085\u00A0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000]`;
const OUTER_SPACE = new RegExp(`^${SPACE}+|(?<!${SPACE})${SPACE}+$`, 'g');
export const trimSpace = (text: string): string => text.replaceAll(OUTER_SPACE, '');

/** Changes the case of a text. Go maps one character at a time, so `ß` is unchanged. */
const cased = (text: string, change: (one: string) => string): string =>
  Array.from(text, (one) =>
    (one < '\u0530' && change(one).length !== 1) || /[\u1F80-\u1FFF\uFB00-\uFB17]/.test(one)
      ? one === 'ß'
        ? one
        : unsupported(`the case of '${one}'`)
      : change(one),
  ).join('');

const indented = (by: number, text: string): string => {
  const blanks = ' '.repeat(bounded(by));
  return blanks + text.replaceAll('\n', `\n${blanks}`);
};
const bytesBetween = (text: string, from: number, to?: number): string => stringOf(bytesOf(text).slice(from, to));
const split = (by: string, text: string): string[] => (by === '' ? Array.from(text) : text.split(by));
const numbered = (parts: readonly string[]): TemplateValue =>
  ofType('map[string]string', Object.fromEntries(parts.map((part, at) => [`_${at}`, part])));

function stringsOf(value: TemplateValue): string[] {
  if (isTemplateList(value)) return value.filter((one) => one !== undefined).map(stringified);
  return value === undefined ? [] : typeof value === 'object' ? unsupported('a map here') : [stringified(value)];
}

/**
 * Splits a text into words for case conversion. Only letters and single separators are supported; Sprig's rules for
 * digits and punctuation are not reproduced.
 */
function words(text: string): string[] {
  if (!/^(?:[A-Za-z]+(?:[ _-][A-Za-z]+)*)?$/.test(text)) unsupported(`the case of '${text}'`);
  return text
    .replaceAll(/([a-z])([A-Z])/g, '$1 $2')
    .replaceAll(/([A-Z])([A-Z][a-z])/g, '$1 $2')
    .split(/[ _-]/);
}
export const capital = (word: string): string => word.charAt(0).toUpperCase() + word.slice(1);

/** As in Go, an empty match directly after another match does not count. */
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
        unsupported(`the groups of '${pattern}'`);
      const name = braced ?? plain ?? '';
      return /^(0|[1-9]\d*)$/.test(name) ? (groups[Number(name)] ?? '') : '';
    },
  );
}

function regexSplit(pattern: string, text: string, most: number): TemplateValue {
  if (most === 0) return ofType('[]string', [], true);
  if (pattern !== '' && text === '') return strings(['']);
  const parts: string[] = [];
  let from = 0;
  let last = 0;
  for (const { start, end } of matches(pattern, text, most)) {
    if (parts.length === most - 1) break;
    if (end !== 0) parts.push(text.slice(from, start));
    [from, last] = [end, start];
  }
  return strings(last === text.length ? parts : [...parts, text.slice(from)]);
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

const present = (values: TemplateValue[]): string[] => values.filter((one) => one !== undefined).map(stringified);

export const TEXTS: TemplateFunctions = {
  trim: typed([string], trimSpace),
  trimAll: typed([string, string], (cut, text) => {
    const all = Array.from(text);
    const set = new Set(cut);
    const isKept = (one: string): boolean => !set.has(one);
    return all.slice(all.findIndex(isKept), all.findLastIndex(isKept) + 1).join('');
  }),
  trimPrefix: typed([string, string], (start, text) => (text.startsWith(start) ? text.slice(start.length) : text)),
  trimSuffix: typed([string, string], (end, text) =>
    text.endsWith(end) ? text.slice(0, text.length - end.length) : text,
  ),
  upper: typed([string], (text) => cased(text, (one) => one.toUpperCase())),
  lower: typed([string], (text) => cased(text, (one) => one.toLowerCase())),
  title: typed([ascii], (text) => text.replaceAll(/\b[a-z]/g, (one) => one.toUpperCase())),
  untitle: typed([ascii], (text) => text.replaceAll(/(?<!\S)[A-Z]/g, (one) => one.toLowerCase())),
  repeat: typed([int, string], (count, text) => text.repeat(bounded(count))),
  substr: typed([int, int, string], (from, to, text) => {
    const { length } = bytesOf(text);
    const [start, end] = from < 0 ? [0, to] : [from, to < 0 || to > length ? length : to];
    return start > end || end > length ? fail('slice bounds out of range') : bytesBetween(text, start, end);
  }),
  nospace: typed([ascii], (text) => text.replaceAll(/\s/g, '')),
  trunc: typed([int, string], (count, text) => (count < 0 ? bytesBetween(text, count) : bytesBetween(text, 0, count))),
  abbrev: typed([int, ascii], (most, text) =>
    text.length <= most || most < 4 ? text : `${text.slice(0, most - 3)}...`,
  ),
  initials: typed([ascii], (text) =>
    text
      .split(/\s+/)
      .map((word) => word.charAt(0))
      .join(''),
  ),
  contains: typed([string, string], (part, text) => text.includes(part)),
  hasPrefix: typed([string, string], (start, text) => text.startsWith(start)),
  hasSuffix: typed([string, string], (end, text) => text.endsWith(end)),
  replace: typed([string, string, string], (old, next, text) =>
    (old === '' ? ['', ...Array.from(text), ''] : text.split(old)).join(next),
  ),
  plural: typed([string, string, int], (one, many, count) => (count === 1 ? one : many)),
  snakecase: typed([string], (text) => words(text).join('_').toLowerCase()),
  kebabcase: typed([string], (text) => words(text).join('-').toLowerCase()),
  camelcase: typed([string], (text) =>
    /[A-Z]{2}/.test(text) ? unsupported(`the case of '${text}'`) : words(text).map(capital).join(''),
  ),
  cat: variadic(0, any, (values) => present(values).join(' ')),
  indent: typed([int, string], indented),
  nindent: typed([int, string], (by, text) => `\n${indented(by, text)}`),
  quote: variadic(0, any, (values) =>
    present(values)
      .map((one) => goQuote(string(one)))
      .join(' '),
  ),
  squote: variadic(0, any, (values) =>
    present(values)
      .map((one) => `'${one}'`)
      .join(' '),
  ),
  toString: typed([stringified], (text) => text),
  toStrings: typed([stringsOf], (all) => (all.length === 0 ? unsupported('an empty list here') : strings(all))),
  splitList: typed([string, string], (by, text) => strings(split(by, text))),
  split: typed([string, string], (by, text) => numbered(split(by, text))),
  splitn: typed([string, int, string], (by, most, text) => {
    const parts = most === 0 ? [] : split(by, text);
    return numbered(
      most < 0 || parts.length <= most ? parts : [...parts.slice(0, most - 1), parts.slice(most - 1).join(by)],
    );
  }),
  join: typed([string, stringsOf], (by, all) => all.join(by)),
  sortAlpha: typed([any], (all) => {
    if (!isTemplateList(all)) return strings([stringified(all)]);
    // Sprig sorts a []string in place.
    return GO_TYPES.get(all)?.type === '[]string'
      ? (all as string[]).sort(byBytes)
      : strings(stringsOf(all).toSorted(byBytes));
  }),
  regexMatch: typed([string, string], (pattern, text) => compileRegexp(pattern).test(text)),
  regexFind: typed([string, string], (pattern, text) =>
    matches(pattern, text, 1)
      .map(({ start, end }) => text.slice(start, end))
      .join(''),
  ),
  regexFindAll: typed([string, string, int], (pattern, text, most) => {
    const found = matches(pattern, text, most).map(({ start, end }) => text.slice(start, end));
    return ofType('[]string', found, found.length === 0);
  }),
  regexReplaceAll: typed([string, string, string], (pattern, text, next) =>
    replaced(pattern, text, (match) => expanded(pattern, text, next, match)),
  ),
  regexReplaceAllLiteral: typed([string, string, string], (pattern, text, next) => replaced(pattern, text, () => next)),
  regexSplit: typed([string, string, int], regexSplit),
  regexQuoteMeta: typed([string], (text) => text.replaceAll(/[\\.+*?()|[\]{}^$]/g, String.raw`\$&`)),
  b64enc: typed([binary], (text) => bytesOf(text).toBase64()),
  b64dec: typed([string], (text) => {
    const code = text.replaceAll(/[\r\n]/g, '');
    const isValid = code.length % 4 === 0 && /^[A-Za-z\d+/]*={0,2}$/.test(code);
    return isValid ? stringOf(Uint8Array.fromBase64(code)) : unsupported('invalid base64');
  }),
  sha256sum: typed([binary], (text) => sha256(bytesOf(text)).toHex()),
  base: typed([string], (path) => (path === '' ? '.' : (path.split('/').findLast(Boolean) ?? '/'))),
  dir: typed([string], (path) => clean(path.slice(0, path.lastIndexOf('/') + 1))),
  clean: typed([string], clean),
  ext: typed([string], (path) => /\.[^./]*$/.exec(path)?.[0] ?? ''),
  isAbs: typed([string], (path) => path.startsWith('/')),
};
