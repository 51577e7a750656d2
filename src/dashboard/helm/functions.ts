/**
 * The functions that templates of charts may use, beside those of Go. What is missing here makes certificates or asks other servers: charts
 * that need it are for Helm itself.
 * Sources: helm.sh/helm/v4, pkg/engine/funcs.go; Masterminds/sprig 3.
 */
import { GO, type Call, type Functions } from '#src/base/go-template/go.ts';
import { timeOf } from '#src/base/go-template/times.ts';
import {
  contentOf,
  isList,
  isMap,
  isTruthy,
  printed,
  Struct,
  TemplateProblem,
  type Value,
} from '#src/base/go-template/values.ts';
import { readYaml, yamlText } from './chart.ts';
import { capital, floatOf, intOf, itemsOf, TEXTS, textOf } from './texts.ts';

type ValueMap = Record<string, Value>;

/** Values of templates from those of JavaScript. Numbers of YAML and JSON are floats in Go. */
export function valueOf(value: unknown): Value {
  if (value === null || value === undefined) return undefined;
  if (Array.isArray(value)) return value.map(valueOf);
  if (value instanceof Date) return value.toISOString();
  if (typeof value !== 'object') return value as Value;
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, valueOf(one)]));
}

function plainOf(value: Value): unknown {
  const content = contentOf(value);
  if (content === undefined) return null;
  if (content instanceof Struct) return content.text;
  if (isList(content)) return content.map(plainOf);
  if (isMap(content)) return Object.fromEntries(Object.entries(content).map(([name, one]) => [name, plainOf(one)]));
  return typeof content === 'bigint' ? Number(content) : content;
}

const jsonOf = (value: Value, indent?: number): string => JSON.stringify(sorted(plainOf(value)), null, indent);

/** Go writes the names of maps in order. */
function sorted(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sorted);
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value).map(([name, one]): [string, unknown] => [name, sorted(one)]);
  return Object.fromEntries(entries.toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

const mapOf = (value: Value): ValueMap => {
  const content = contentOf(value);
  if (isMap(content)) return content as ValueMap;
  throw new TemplateProblem(`${printed(value)} is no map`);
};
const isSame = (a: Value, b: Value): boolean => jsonOf(a) === jsonOf(b);

const sum =
  (join: (a: bigint, b: bigint) => bigint): Call =>
  (_, ...values) =>
    values.map(intOf).reduce(join);
const floats =
  (join: (a: number, b: number) => number): Call =>
  (_, ...values) =>
    values.map(floatOf).reduce(join);

/** `merge` and others change their first map, as in Go. */
function mergeInto(target: ValueMap, others: readonly Value[], wins: 'first' | 'last'): ValueMap {
  for (const other of others)
    for (const [name, value] of Object.entries(mapOf(other))) {
      const known = target[name];
      if (isMap(known) && isMap(value)) mergeInto(known as ValueMap, [value], wins);
      else if (!isTruthy(known) || wins === 'last') target[name] = structured(value);
    }
  return target;
}

const structured = (value: Value): Value => {
  if (isList(value)) return value.map(structured);
  if (!isMap(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, structured(one)]));
};

const LETTERS = 'abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ';
const DIGITS = '0123456789';

/** `numbers` returns random ones, up to 2^32. */
export function randomFunctions(numbers: (count: number) => Uint32Array): Functions {
  const from =
    (letters: string): Call =>
    (_, count) =>
      Array.from(numbers(Math.min(Number(intOf(count)), 10_000)), (one) => letters[one % letters.length]).join('');
  return {
    ...{ randAlphaNum: from(LETTERS + DIGITS), randAlpha: from(LETTERS), randNumeric: from(DIGITS) },
    uuidv4() {
      const hex = Array.from(numbers(4), (one) => one.toString(16).padStart(8, '0')).join('');
      // RFC 9562 §5.4: the version, and the variant.
      const variant = '89ab'[Number.parseInt(hex[16] ?? '0', 16) % 4];
      return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}-${hex.slice(20)}`;
    },
  };
}

const kindOf = (value: Value): string => {
  if (value === undefined) return 'invalid';
  const one = contentOf(value);
  if (isList(one)) return 'slice';
  if (one instanceof Struct) return 'struct';
  if (isMap(one)) return 'map';
  return { number: 'float64', bigint: 'int', boolean: 'bool', string: 'string' }[typeof one as 'number'];
};
const typeOf = (value: Value): string =>
  ({ slice: '[]interface {}', map: 'map[string]interface {}', invalid: '<nil>' })[kindOf(value)] ?? kindOf(value);

function until(from: number, to: number, step: number): bigint[] {
  if (step === 0 || (to - from) / step <= 0) return [];
  return Array.from({ length: Math.min(Math.ceil((to - from) / step), 1_000_000) }, (_, at) =>
    BigInt(from + at * step),
  );
}

const secondsOf = (value: Value): number => {
  if (value instanceof Struct && typeof value.fields['Unix'] === 'function') return Number(value.fields['Unix']());
  return floatOf(value);
};
const dated = (layout: Value, time: Value): Value => {
  const { Format } = timeOf(secondsOf(time)).fields;
  return typeof Format === 'function' ? Format(layout) : '';
};

/** What cannot be read is told in the result, as Helm does it. */
const reading =
  (
    read: (text: string) => unknown,
    none: Value,
    isWanted: (value: unknown) => boolean,
    wrong: (why: string) => Value,
  ): Call =>
  (_, given) => {
    try {
      const value = read(textOf(given)) ?? undefined;
      if (value === undefined) return none;
      return isWanted(value) ? valueOf(value) : wrong('it has another form');
    } catch (error) {
      return wrong(error instanceof Error ? error.message : String(error));
    }
  };
const isObject = (value: unknown): boolean => typeof value === 'object' && !Array.isArray(value);
const asMap = (read: (text: string) => unknown): Call => reading(read, {}, isObject, (why) => ({ Error: why }));
const asList = (read: (text: string) => unknown): Call => reading(read, [], Array.isArray, (why) => [why]);
const parseJson = (one: string): unknown => JSON.parse(one) as unknown;

const NUMBERS: Functions = {
  int: (_, one) => intOf(one),
  int64: (_, one) => intOf(one),
  float64: (_, one) => floatOf(one),
  atoi: (_, one) => intOf(one),
  toDecimal: (_, one) => BigInt(Number.parseInt(textOf(one), 8) || 0),
  add1: (_, one) => intOf(one) + 1n,
  add: sum((a, b) => a + b),
  sub: sum((a, b) => a - b),
  mul: sum((a, b) => a * b),
  div: sum((a, b) => (b === 0n ? divided() : a / b)),
  mod: sum((a, b) => (b === 0n ? divided() : a % b)),
  max: sum((a, b) => (a > b ? a : b)),
  min: sum((a, b) => (a < b ? a : b)),
  addf: floats((a, b) => a + b),
  subf: floats((a, b) => a - b),
  mulf: floats((a, b) => a * b),
  divf: floats((a, b) => a / b),
  maxf: floats(Math.max),
  minf: floats(Math.min),
  floor: (_, one) => Math.floor(floatOf(one)),
  ceil: (_, one) => Math.ceil(floatOf(one)),
  round: (_, one, places = 0n) => Number(floatOf(one).toFixed(Number(places))),
  until: (_, to) => until(0, floatOf(to), floatOf(to) < 0 ? -1 : 1),
  untilStep: (_, from, to, step) => until(floatOf(from), floatOf(to), floatOf(step)),
  seq: (_, ...given) => {
    const numbers = given.map(floatOf);
    const [from, to] = numbers.length === 1 ? [1, numbers[0] ?? 0] : [numbers[0] ?? 0, numbers.at(-1) ?? 0];
    const step = numbers.length === 3 ? (numbers[1] ?? 1) : from <= to ? 1 : -1;
    return until(from, to + Math.sign(step), step).join(' ');
  },
};

function divided(): never {
  throw new TemplateProblem('a number is divided by zero');
}

const LISTS: Functions = {
  list: (_, ...values) => values,
  tuple: (_, ...values) => values,
  first: (_, all) => itemsOf(all)[0],
  last: (_, all) => itemsOf(all).at(-1),
  rest: (_, all) => itemsOf(all).slice(1),
  initial: (_, all) => itemsOf(all).slice(0, -1),
  append: (_, all, one) => [...itemsOf(all), one],
  push: (_, all, one) => [...itemsOf(all), one],
  prepend: (_, all, one) => [one, ...itemsOf(all)],
  concat: (_, ...lists) => lists.flatMap((one) => [...itemsOf(one)]),
  reverse: (_, all) => itemsOf(all).toReversed(),
  uniq: (_, all) => itemsOf(all).filter((one, at, every) => every.findIndex((other) => isSame(one, other)) === at),
  without: (_, all, ...others) => itemsOf(all).filter((one) => !others.some((other) => isSame(one, other))),
  has: (_, one, all) => itemsOf(all).some((other) => isSame(one, other)),
  compact: (_, all) => itemsOf(all).filter(isTruthy),
  chunk: (_, size, all) => {
    const count = Math.max(1, Number(intOf(size)));
    const items = itemsOf(all);
    return Array.from({ length: Math.ceil(items.length / count) }, (_none, at) =>
      items.slice(at * count, (at + 1) * count),
    );
  },
  dict: (_, ...pairs) => {
    const made: ValueMap = {};
    for (let at = 0; at < pairs.length; at += 2)
      made[textOf(pairs[at])] = pairs[at + 1] ?? (at + 1 < pairs.length ? undefined : '');
    return made;
  },
  get: (_, map, name) => mapOf(map)[textOf(name)] ?? '',
  set: (_, map, name, value) => {
    mapOf(map)[textOf(name)] = value;
    return map;
  },
  unset: (_, map, name) => {
    delete mapOf(map)[textOf(name)];
    return map;
  },
  hasKey: (_, map, name) => Object.hasOwn(mapOf(map), textOf(name)),
  pluck: (_, name, ...maps) =>
    maps.flatMap((map) => (Object.hasOwn(mapOf(map), textOf(name)) ? [mapOf(map)[textOf(name)]] : [])),
  keys: (_, ...maps) => maps.flatMap((map) => Object.keys(mapOf(map))),
  values: (_, map) => Object.values(mapOf(map)),
  pick: (_, map, ...names) => Object.fromEntries(Object.entries(mapOf(map)).filter(([name]) => names.includes(name))),
  omit: (_, map, ...names) => Object.fromEntries(Object.entries(mapOf(map)).filter(([name]) => !names.includes(name))),
  merge: (_, target, ...others) => mergeInto(mapOf(target), others, 'first'),
  mergeOverwrite: (_, target, ...others) => mergeInto(mapOf(target), others, 'last'),
  deepCopy: (_, one) => structured(one),
  dig: (_, ...given) => {
    const [map, otherwise] = [given.at(-1), given.at(-2)];
    let value: Value = map;
    for (const name of given.slice(0, -2)) {
      if (!isMap(value) || !Object.hasOwn(value, textOf(name))) return otherwise;
      value = value[textOf(name)];
    }
    return value;
  },
};

const OTHERS: Functions = {
  default: (_, otherwise, one) => (isTruthy(one) ? one : otherwise),
  empty: (_, one) => !isTruthy(one),
  coalesce: (_, ...values) => values.find(isTruthy),
  all: (_, ...values) => values.every(isTruthy),
  any: (_, ...values) => values.some(isTruthy),
  ternary: (_, yes, no, one) => (one === true ? yes : no),
  required: (_, why, one) => {
    if (one === undefined || one === '') throw new TemplateProblem(textOf(why));
    return one;
  },
  fail: (_, why) => {
    throw new TemplateProblem(textOf(why));
  },
  include: ({ run }, name, data) => run(textOf(name), data),
  index: (_, value, ...keys) =>
    keys.reduce<Value>((one, key) => {
      const content = contentOf(one);
      if (content === undefined) throw new TemplateProblem('index of untyped nil');
      return isMap(content) ? content[textOf(key)] : GO['index']?.(_, content, key);
    }, value),
  toYaml: (_, one) => yamlText(plainOf(one)).replace(/\n$/, ''),
  toJson: (_, one) => jsonOf(one),
  toRawJson: (_, one) => jsonOf(one),
  toPrettyJson: (_, one) => jsonOf(one, 2),
  fromYaml: asMap(readYaml),
  fromJson: asMap(parseJson),
  fromYamlArray: asList(readYaml),
  fromJsonArray: asList(parseJson),
  kindOf: (_, one) => kindOf(one),
  kindIs: (_, kind, one) => kindOf(one) === kind,
  typeOf: (_, one) => typeOf(one),
  typeIs: (_, type, one) => typeOf(one) === type,
  typeIsLike: (_, type, one) => typeOf(one) === type,
  deepEqual: (_, a, b) => isSame(a, b),
  semver: (_, version) => {
    const { major, minor, patch, pre } = versionOf(textOf(version));
    return new Struct(
      { Major: BigInt(major), Minor: BigInt(minor), Patch: BigInt(patch), Prerelease: pre, Original: textOf(version) },
      `${major}.${minor}.${patch}${pre && `-${pre}`}`,
    );
  },
  semverCompare: (_, wanted, version) => isInRange(textOf(wanted), textOf(version)),
  now: ({ nowMs }) => timeOf(nowMs / 1000),
  date: (_, layout, time) => dated(layout, time),
  dateInZone: (_, layout, time) => dated(layout, time),
  htmlDate: (_, time) => dated('2006-01-02', time),
  unixEpoch: (_, time) => String(Math.floor(secondsOf(time))),
  // Helm gives no address either, unless it is told to.
  getHostByName: () => '',
};

const ALL: Functions = { ...GO, ...TEXTS, ...NUMBERS, ...LISTS, ...OTHERS };

/** Many have a second name under which they fail where the first returns nothing. */
const STRICT =
  /^(regex|toJson|toRawJson|toPrettyJson|toYaml|fromJson|first|last|rest|initial|append|push|prepend|reverse|uniq|without|has|compact|slice|chunk|merge|deepCopy|date|toDate)/;

export const FUNCTIONS: Functions = {
  ...ALL,
  ...Object.fromEntries(
    Object.entries(ALL)
      .filter(([name]) => STRICT.test(name))
      .map(([name, call]) => [`must${capital(name)}`, call]),
  ),
};

// Versions and their ranges. Source: Masterminds/semver 3.

interface Version {
  major: number;
  minor: number;
  patch: number;
  pre: string;
}

const VERSION = /^v?(\d+)(?:\.(\d+))?(?:\.(\d+))?(?:-([\w.-]+))?(?:\+[\w.-]+)?$/;

function versionOf(text: string): Version {
  const [, major, minor = '0', patch = '0', pre = ''] = VERSION.exec(text.trim()) ?? [];
  if (major === undefined) throw new TemplateProblem(`'${text}' is no version`);
  return { major: Number(major), minor: Number(minor), patch: Number(patch), pre };
}

/** Below 0 if `a` is older. A version before a release is older than that. */
function byAge(a: Version, b: Version): number {
  const numbers = a.major - b.major || a.minor - b.minor || a.patch - b.patch;
  if (numbers !== 0 || a.pre === b.pre) return numbers;
  if (a.pre === '' || b.pre === '') return a.pre === '' ? 1 : -1;
  const [x, y] = [a.pre.split('.'), b.pre.split('.')];
  for (const [at, part] of x.entries()) {
    const other = y[at];
    if (other === undefined) return 1;
    if (part === other) continue;
    const [one, two] = [/^\d+$/.test(part), /^\d+$/.test(other)];
    return one && two ? Number(part) - Number(other) : one === two ? (part < other ? -1 : 1) : one ? -1 : 1;
  }
  return -1;
}

const RANGE = /([<>=!~^]*)\s*v?(\d+|[xX*])(?:\.(\d+|[xX*]))?(?:\.(\d+|[xX*]))?(?:-([\w.-]+))?(?:\+[\w.-]+)?/g;

/** Whether a version is in one of the ranges between `||`, of which all parts have to fit. */
function isInRange(range: string, text: string): boolean {
  const version = versionOf(text);
  return range.split('||').some((all) => {
    const parts = [...all.replaceAll(/(\S+)\s+-\s+(\S+)/g, '>=$1 <=$2').matchAll(RANGE)];
    return parts.length > 0 && parts.every((part) => fits(version, part));
  });
}

function fits(version: Version, [, sign = '', ...given]: readonly (string | undefined)[]): boolean {
  const numbers = given.slice(0, 3).map((one) => (one === undefined || /[xX*]/.test(one) ? undefined : Number(one)));
  const [major = 0, minor = 0, patch = 0] = numbers;
  const pre = given[3] ?? '';
  // Versions before a release count only where the range names one.
  if (version.pre !== '' && pre === '') return false;
  const from = { major, minor, patch, pre };
  /** The first version after those that the given numbers stand for. */
  const after = (kept: number): Version => ({
    ...{ major: kept === 0 ? major + 1 : major, minor: kept === 1 ? minor + 1 : kept === 0 ? 0 : minor },
    ...{ patch: kept === 2 ? patch + 1 : 0, pre: '' },
  });
  const known = numbers.includes(undefined) ? numbers.indexOf(undefined) : 3;
  const order = byAge(version, from);
  const isBelow = (end: Version): boolean => byAge(version, end) < 0;
  const isAlike = known === 0 || (known === 3 ? order === 0 : order >= 0 && isBelow(after(known - 1)));
  switch (sign) {
    case '':
    case '=':
      return isAlike;
    case '!=':
      return !isAlike;
    case '>':
      return known === 3 ? order > 0 : known > 0 && !isBelow(after(known - 1));
    case '>=':
    case '=>':
      return order >= 0;
    case '<':
      return order < 0;
    case '<=':
    case '=<':
      return known === 3 ? order <= 0 : known === 0 || isBelow(after(known - 1));
    case '~':
    case '~>':
      return known === 0 || (order >= 0 && isBelow(after(Math.min(known - 1, 1))));
    case '^': {
      const first = known === 0 ? 0 : [major, minor, patch].slice(0, known).findIndex((one) => one > 0);
      return known === 0 || (order >= 0 && isBelow(after(first < 0 ? known - 1 : first)));
    }
    default:
      throw new TemplateProblem(`'${sign}' is no comparison of versions`);
  }
}
