/**
 * Helm's `toYaml`, byte for byte: charts hash its output into annotations, so even a different line break restarts
 * Pods. Helm's library folds long strings after column 80, sorts numbers in keys by value, and chooses among four
 * string styles.
 * Source: the behaviour of sigs.k8s.io/yaml 1.6 over go-yaml 2.
 */
import {
  formatGoFloat,
  GoStruct,
  isTemplateList,
  isTemplateMap,
  type TemplateValue,
} from '#src/base/go-template/values.ts';
import { isPlainYamlString } from '#src/base/kubernetes-yaml.ts';
import { failUnsupportedHelmFeature, isNil, stringArg } from './arguments.ts';

const WIDTH = 80;
const KEY_BYTES_MAX = 128;

export const toYaml = (value: TemplateValue): string =>
  `${block(value, { column: 0, indent: 0, isRoot: true })}`.replace(/\n$/, '');

interface YamlPosition {
  /** The column at which the value begins. */
  column: number;
  /** The indentation of the value's continuation lines. */
  indent: number;
  isRoot?: boolean;
}

const isFilled = (value: TemplateValue): boolean =>
  (isTemplateList(value) || isTemplateMap(value)) && Object.keys(value).length > 0;

/** Formats a value starting at the current column, including its final line break. */
function block(value: TemplateValue, place: YamlPosition): string {
  const { indent } = place;
  const blanks = ' '.repeat(indent);
  if (!isFilled(value)) return scalar(value, place.isRoot ? { column: 0, indent: 2 } : place);
  if (isTemplateList(value))
    return value.map((item) => `- ${block(item, { column: indent + 2, indent: indent + 2 })}`).join(blanks);
  const entries = Object.entries(value as Record<string, TemplateValue>).toSorted(([a], [b]) => byKey(a, b));
  return entries
    .map(([name, item]) => {
      const key = keyText(name);
      if (!isFilled(item))
        return `${key}: ${scalar(item, { column: indent + Array.from(key).length + 2, indent: indent + 2 })}`;
      const inner = isTemplateList(item) ? indent : indent + 2;
      return `${key}:\n${' '.repeat(inner)}${block(item, { column: inner, indent: inner })}`;
    })
    .join(blanks);
}

function keyText(name: string): string {
  if (name.includes('\n') || name === '<<' || new TextEncoder().encode(name).length > KEY_BYTES_MAX)
    failUnsupportedHelmFeature(`the key '${name}' in YAML`);
  return stringText(name, { column: -Infinity, indent: 0 }).slice(0, -1);
}

function scalar(value: TemplateValue, place: YamlPosition): string {
  if (isNil(value)) return 'null\n';
  if (value instanceof GoStruct) return failUnsupportedHelmFeature('this object in YAML');
  if (typeof value === 'object') return isTemplateList(value) ? '[]\n' : '{}\n';
  if (typeof value === 'string') return stringText(value, place);
  if (typeof value !== 'number') return `${String(value)}\n`;
  if (!(Math.abs(value) < 2 ** 63) || Object.is(value, -0)) failUnsupportedHelmFeature(`the number ${value} in YAML`);
  return `${Number.isInteger(value) ? String(value) : formatGoFloat(value)}\n`;
}

const NOT_PRINTABLE = /[^\n\u0020-\u007E\u00A0-\uD7FF\uE000-\uFEFE\uFF00-\uFFFD]/u;
const NOT_PLAIN = /^(?:---|\.\.\.|[ #,[\]{}&*!|>'"%@`]|[-?](?: |$))|:(?: |$)| #| $/;
const BASE_60 = /^[-+]?\d[\d_]*(?::[0-5]?\d)+(?:\.[\d_]*)?$/;
const TIME =
  /^\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|1\d|2[0-8])(?:[Tt](?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d+)?(?:Z|[+-]0\d:[0-5]\d)| (?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d)?$/;

function isTimestamp(text: string): boolean {
  if (TIME.test(text)) return true;
  if (!/^\d{4}-\d\d?-\d\d?(?:[Tt ]+\d\d?:\d\d?:\d.*)?$/.test(text)) return false;
  // The text looks like a date but does not match `TIME`. A valid day at the end of a month is a timestamp; anything
  // else, such as a single-digit field, is unsupported.
  const [date = ''] = /^\d{4}-\d\d-\d\d/.exec(text) ?? [];
  const isDay = !Number.isNaN(Date.parse(date)) && new Date(date).toISOString().startsWith(date);
  return (
    (isDay && TIME.test(`2000-01-01${text.slice(date.length)}`)) ||
    failUnsupportedHelmFeature(`the string '${text}' in YAML`)
  );
}

function stringText(text: string, place: YamlPosition): string {
  if (
    /[\u007F-\u009F\u2028\u2029\uFEFF\uFFFE\uFFFF]/.test(stringArg(text)) ||
    /^[-+]?[\d._]+[eE][-+]?\d{3,}$|^[-+]?0[xXbBoO]\w{16,}$/.test(text)
  )
    failUnsupportedHelmFeature(`the string ${JSON.stringify(text)} in YAML`);
  const isSpecial = NOT_PRINTABLE.test(text);
  if (text.includes('\n')) return isSpecial || / \n| $/.test(text) ? doubleQuoted(text, place) : literal(text, place);
  if (isSpecial || (!isPlainYamlString(text) && text !== '<<') || BASE_60.test(text) || isTimestamp(text))
    return doubleQuoted(text, place);
  if (!NOT_PLAIN.test(text)) return `${folded(text, place, false)}\n`;
  return `${folded(`'${text.replaceAll("'", "''")}'`, place, false)}\n`;
}

function literal(text: string, { indent }: YamlPosition): string {
  const chomping = !text.endsWith('\n') ? '-' : text === '\n' || text.endsWith('\n\n') ? '+' : '';
  const lines = text.replace(/\n$/, '').split('\n');
  const body = lines.map((line) => (line === '' ? '\n' : `${' '.repeat(indent)}${line}\n`)).join('');
  return `|${/^[ \n]/.test(text) ? '2' : ''}${chomping}\n${body}`;
}

const ESCAPES: Readonly<Record<string, string>> = {
  '\0': '0',
  '\u0007': 'a',
  '\b': 'b',
  '\t': 't',
  '\n': 'n',
  '\v': 'v',
  '\f': 'f',
  '\r': 'r',
  '\u001B': 'e',
  '"': '"',
  '\\': '\\',
};

function doubleQuoted(text: string, place: YamlPosition): string {
  const escaped = Array.from(text, (one) => {
    if (ESCAPES[one] !== undefined) return `\\${ESCAPES[one]}`;
    if (!NOT_PRINTABLE.test(one)) return one;
    const hex = (one.codePointAt(0) ?? 0).toString(16).toUpperCase();
    return hex.length <= 2 ? `\\x${hex.padStart(2, '0')}` : `\\U${hex.padStart(8, '0')}`;
  });
  return `${folded(`"${escaped.join('')}"`, place, true)}\n`;
}

/**
 * Folds a long string by replacing a space after column 80 with a line break. A double space is folded only in a
 * double-quoted string, where the second space can be escaped.
 */
function folded(text: string, { column: start, indent }: YamlPosition, isDouble: boolean): string {
  const all = Array.from(text);
  const margin = /^['"]/.test(text) ? 1 : 0;
  let result = '';
  let column = start;
  for (const [at, one] of all.entries()) {
    const isInside = at > margin && at < all.length - 1 - margin;
    const isBeforeSpace = all[at + 1] === ' ';
    const breaks = one === ' ' && column > WIDTH && isInside && all[at - 1] !== ' ' && (isDouble || !isBeforeSpace);
    result += breaks ? `\n${' '.repeat(indent)}${isBeforeSpace ? '\\' : ''}` : one;
    column = breaks ? indent + Number(isBeforeSpace) : column + 1;
  }
  return result;
}

/** Orders map keys. At the first differing character, letters sort last and runs of digits compare as numbers. */
function byKey(first: string, second: string): number {
  const a = Array.from(first);
  const b = Array.from(second);
  const at = a.findIndex((one, index) => one !== b[index]);
  const x = a[at];
  const y = b[at];
  if (x === undefined || y === undefined) return a.length - b.length;
  const byCode = (x.codePointAt(0) ?? 0) - (y.codePointAt(0) ?? 0);
  const isLetter = /\p{L}/u.test(x);
  const isOtherLetter = /\p{L}/u.test(y);
  if (isLetter || isOtherLetter) return isLetter && isOtherLetter ? byCode : isLetter ? 1 : -1;
  const isWithinNumber = (x === '0' || y === '0') && /[1-9]\d*$/.test(a.slice(0, at).join(''));
  const [m = '', n = ''] = [a, b].map((one) => /^\d*/.exec(one.slice(at).join(''))?.[0]);
  const lead = isWithinNumber ? '1' : '0';
  return Number(lead + m) - Number(lead + n) || m.length - n.length || byCode;
}
