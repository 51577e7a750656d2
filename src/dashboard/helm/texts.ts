/**
 * The functions of charts that work on texts.
 * Source: Masterminds/sprig 3, strings.go, regex.go and crypto.go.
 */
import { compileRegexp, type Match } from '#src/base/re2.ts';
import { listOf, replaced, type Call, type Functions } from '#src/base/go-template/go.ts';
import { contentOf, isList, printed, type Value } from '#src/base/go-template/values.ts';

export const textOf = (value: Value): string => (value === undefined ? '' : printed(value));
export const itemsOf = (value: Value): readonly Value[] => (value === undefined ? [] : listOf(contentOf(value)));
export const floatOf = (value: Value): number => {
  const number = typeof value === 'boolean' ? Number(value) : Number(typeof value === 'string' ? value.trim() : value);
  return Number.isFinite(number) ? number : 0;
};
export const intOf = (value: Value): bigint => BigInt(Math.trunc(floatOf(value)));

const text =
  (change: (text: string, ...more: string[]) => Value): Call =>
  (_, ...values) => {
    const [last, ...others] = values.map(textOf).toReversed();
    return change(last ?? '', ...others.toReversed());
  };
const indented = (text: string, by: Value): string => {
  const blanks = ' '.repeat(Number(intOf(by)));
  return blanks + text.replaceAll('\n', `\n${blanks}`);
};

function matches(pattern: string, text: string, most: number): Match[] {
  const regexp = compileRegexp(pattern);
  const found: Match[] = [];
  for (let at = 0; at <= text.length && (most < 0 || found.length < most);) {
    const one = regexp.find(text, at);
    if (one === undefined) break;
    found.push(one);
    at = Math.max(one.end, one.start + 1);
  }
  return found;
}

function splitBy(pattern: string, text: string, most: number): string[] {
  const parts: string[] = [];
  let at = 0;
  for (const { start, end } of matches(pattern, text, most < 0 ? -1 : most - 1)) {
    parts.push(text.slice(at, start));
    at = end;
  }
  return [...parts, text.slice(at)];
}

const words = (text: string): string[] =>
  text
    .replaceAll(/([a-z\d])([A-Z])/g, '$1 $2')
    .replaceAll(/([A-Z]+)([A-Z][a-z])/g, '$1 $2')
    .split(/[\s_\-.]+/)
    .filter(Boolean);
export const capital = (word: string): string => word.charAt(0).toUpperCase() + word.slice(1);

/** A path without `.` and `..`, as Go's `path.Clean` has it. */
function clean(path: string): string {
  const parts: string[] = [];
  for (const part of path.split('/').filter((one) => one !== '' && one !== '.')) {
    if (part === '..' && parts.length > 0 && parts.at(-1) !== '..') parts.pop();
    else if (part !== '..' || !path.startsWith('/')) parts.push(part);
  }
  return (path.startsWith('/') ? '/' : '') + parts.join('/') || '.';
}

export const TEXTS: Functions = {
  trim: text((one) => one.trim()),
  trimAll: text((one, all = '') => trimmed(one, all, true, true)),
  trimPrefix: text((one, start = '') => (one.startsWith(start) ? one.slice(start.length) : one)),
  trimSuffix: text((one, end = '') => (end !== '' && one.endsWith(end) ? one.slice(0, -end.length) : one)),
  upper: text((one) => one.toUpperCase()),
  lower: text((one) => one.toLowerCase()),
  title: text((one) => one.replaceAll(/(^|\s)(\S)/g, (found) => found.toUpperCase())),
  untitle: text((one) => one.replaceAll(/(^|\s)(\S)/g, (found) => found.toLowerCase())),
  repeat: (_, count, one) => textOf(one).repeat(Math.min(Number(intOf(count)), 100_000)),
  substr: (_, from, to, one) => {
    const end = Number(intOf(to));
    return textOf(one).slice(Math.max(0, Number(intOf(from))), end < 0 ? undefined : end);
  },
  nospace: text((one) => one.replaceAll(/\s/g, '')),
  trunc: (_, length, one) => {
    const count = Number(intOf(length));
    return count < 0 ? textOf(one).slice(count) : textOf(one).slice(0, count);
  },
  abbrev: (_, length, one) => {
    const [all, most] = [textOf(one), Number(intOf(length))];
    return all.length <= most || most < 4 ? all : `${all.slice(0, most - 3)}...`;
  },
  initials: text((one) =>
    words(one)
      .map((word) => word.charAt(0))
      .join(''),
  ),
  contains: text((one, part = '') => one.includes(part)),
  hasPrefix: text((one, start = '') => one.startsWith(start)),
  hasSuffix: text((one, end = '') => one.endsWith(end)),
  replace: text((one, old = '', next = '') => one.replaceAll(old, () => next)),
  plural: (_, one, many, count) => (intOf(count) === 1n ? one : many),
  snakecase: text((one) => words(one).join('_').toLowerCase()),
  kebabcase: text((one) => words(one).join('-').toLowerCase()),
  camelcase: text((one) => words(one).map(capital).join('')),
  cat: (_, ...values) =>
    values
      .filter((one) => one !== undefined)
      .map(printed)
      .join(' '),
  indent: (_, by, one) => indented(textOf(one), by),
  nindent: (_, by, one) => `\n${indented(textOf(one), by)}`,
  quote: (_, ...values) => values.flatMap((one) => (one === undefined ? [] : JSON.stringify(printed(one)))).join(' '),
  squote: (_, ...values) => values.flatMap((one) => (one === undefined ? [] : `'${printed(one)}'`)).join(' '),
  toString: (_: unknown, one: Value) => (one === undefined ? '' : printed(one)),
  toStrings: (_, all) => itemsOf(all).map(textOf),
  splitList: text((one, by = '') => one.split(by)),
  split: text((one, by = '') => Object.fromEntries(one.split(by).map((part, at) => [`_${at}`, part]))),
  splitn: (_, by, most, one) => {
    const parts = textOf(one).split(textOf(by));
    const count = Number(intOf(most));
    const all = [...parts.slice(0, count - 1), parts.slice(count - 1).join(textOf(by))];
    return Object.fromEntries((parts.length > count ? all : parts).map((part, at) => [`_${at}`, part]));
  },
  join: (_, by, all) => (isList(contentOf(all)) ? itemsOf(all).map(textOf).join(textOf(by)) : textOf(all)),
  sortAlpha: (_, all) =>
    itemsOf(all)
      .map(textOf)
      .toSorted((a, b) => (a < b ? -1 : a > b ? 1 : 0)),
  regexMatch: (_, pattern, one) => compileRegexp(textOf(pattern)).test(textOf(one)),
  regexFind: (_, pattern, one) => {
    const [found] = matches(textOf(pattern), textOf(one), 1);
    return found === undefined ? '' : textOf(one).slice(found.start, found.end);
  },
  regexFindAll: (_, pattern, one, most) =>
    matches(textOf(pattern), textOf(one), Number(intOf(most))).map(({ start, end }) => textOf(one).slice(start, end)),
  regexReplaceAll: (_, pattern, one, next) => replaced(textOf(pattern), textOf(next), textOf(one)),
  regexReplaceAllLiteral: (_, pattern, one, next) =>
    replaced(
      textOf(pattern),
      textOf(next).replaceAll('$', () => '$$'),
      textOf(one),
    ),
  regexSplit: (_, pattern, one, most) => splitBy(textOf(pattern), textOf(one), Number(intOf(most))),
  regexQuoteMeta: text((one) => one.replaceAll(/[\\.+*?()|[\]{}^$]/g, String.raw`\$&`)),
  b64enc: text((one) => new TextEncoder().encode(one).toBase64()),
  b64dec: text((one) => {
    try {
      return new TextDecoder().decode(Uint8Array.fromBase64(one));
    } catch {
      return 'illegal base64 data';
    }
  }),
  sha256sum: text((one) => sha256(new TextEncoder().encode(one)).toHex()),
  base: text((one) => clean(one).split('/').at(-1) ?? ''),
  dir: text((one) => clean(one.replace(/[^/]*$/, '') || '.')),
  clean: text(clean),
  ext: text((one) => /\.[^./]*$/.exec(one)?.[0] ?? ''),
  isAbs: text((one) => one.startsWith('/')),
};

function trimmed(one: string, letters: string, atStart: boolean, atEnd: boolean): string {
  let [from, to] = [0, one.length];
  while (atStart && from < to && letters.includes(one[from] ?? '')) from += 1;
  while (atEnd && to > from && letters.includes(one[to - 1] ?? '')) to -= 1;
  return one.slice(from, to);
}

const ROUNDS = Uint32Array.from(
  { length: 64 },
  (() => {
    // The fractions of the cube roots of the first primes.
    let last = 1;
    return () => {
      for (last += 1; !isPrime(last); last += 1);
      return Math.floor((Math.cbrt(last) % 1) * 2 ** 32);
    };
  })(),
);
const BEGIN = [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19];

function isPrime(number: number): boolean {
  for (let by = 2; by * by <= number; by += 1) if (number % by === 0) return false;
  return true;
}

/** FIPS 180-4. The browser's own answers later, and a template cannot wait. */
function sha256(message: Uint8Array): Uint8Array {
  const length = Math.ceil((message.length + 9) / 64) * 64;
  const bytes = new Uint8Array(length);
  bytes.set(message);
  bytes[message.length] = 0x80;
  const view = new DataView(bytes.buffer);
  view.setUint32(length - 8, Math.floor(message.length / 2 ** 29));
  view.setUint32(length - 4, message.length << 3);
  const sum = Uint32Array.from(BEGIN);
  const words = new Uint32Array(64);
  const turned = (word: number, by: number): number => (word >>> by) | (word << (32 - by));
  for (let at = 0; at < length; at += 64) {
    for (let i = 0; i < 64; i += 1) {
      const [x, y] = [words[i - 15] ?? 0, words[i - 2] ?? 0];
      words[i] =
        i < 16
          ? view.getUint32(at + i * 4)
          : (words[i - 16] ?? 0) +
            (turned(x, 7) ^ turned(x, 18) ^ (x >>> 3)) +
            (words[i - 7] ?? 0) +
            (turned(y, 17) ^ turned(y, 19) ^ (y >>> 10));
    }
    let [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0, g = 0, h = 0] = sum;
    for (let i = 0; i < 64; i += 1) {
      const mixed = h + (turned(e, 6) ^ turned(e, 11) ^ turned(e, 25)) + ((e & f) ^ (~e & g)) + (ROUNDS[i] ?? 0);
      const first = (mixed + (words[i] ?? 0)) | 0;
      const second = ((turned(a, 2) ^ turned(a, 13) ^ turned(a, 22)) + ((a & b) ^ (a & c) ^ (b & c))) | 0;
      [h, g, f, e, d, c, b, a] = [g, f, e, (d + first) | 0, c, b, a, (first + second) | 0];
    }
    for (const [i, word] of [a, b, c, d, e, f, g, h].entries()) sum[i] = (sum[i] ?? 0) + word;
  }
  const digest = new DataView(new ArrayBuffer(32));
  for (const [i, word] of sum.entries()) digest.setUint32(i * 4, word);
  return new Uint8Array(digest.buffer);
}
