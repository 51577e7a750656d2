/** Assembles the library of all CEL functions. */
import { CelFailure, noSuchOverload } from '../failure.ts';
import {
  type CelCallContext,
  celCountArgument,
  type CelFunctionDefinitions,
  type CelLibrary,
  defineCelLibrary,
} from '../library.ts';
import { authorizerCelFunctions } from './authorizer.ts';
import { kubernetesCelFunctions } from './kubernetes.ts';
import { networkCelFunctions } from './networks.ts';
import { checkInt64Range, standardCelFunctions } from './standard.ts';
import { stringCelFunctions } from './strings.ts';
import {
  CEL_OPTIONAL_NONE,
  CelDuration,
  celEquals,
  CelMap,
  CelOptional,
  CelTimestamp,
  CelUint,
  type CelValue,
  compareCelValues,
} from '../values.ts';
import { toCivilTime, NANOS_PER_SECOND, timeZoneOffsetSeconds, type CivilTime, checkedCelDuration } from '../time.ts';

type Items = readonly CelValue[];

/** The maximum number of items that `range`, `flatten` or `slice` may create. */
const ITEMS_MAX = 100_000;

const items = (value: CelValue | undefined): Items => value as Items;

function traversed(value: CelValue | undefined, context: CelCallContext): Items {
  context.charge(items(value).length);
  return items(value);
}

function order(a: CelValue, b: CelValue): number {
  const result = compareCelValues(a, b);
  if (result === undefined) throw noSuchOverload('items have no order');
  return result;
}

function extreme(list: Items, name: string, sign: 1 | -1): CelValue {
  let best = list[0];
  if (best === undefined) throw new CelFailure(`${name} called on empty list`);
  for (const item of list.slice(1)) if (order(item, best) * sign > 0) best = item;
  return best;
}

function sum(list: Items): CelValue {
  if (list.length === 0) return 0n;
  return list.slice(1).reduce<CelValue>(
    (total, item) => {
      if (typeof total === 'bigint' && typeof item === 'bigint') return checkInt64Range(total + item);
      if (typeof total === 'number' && typeof item === 'number') return total + item;
      if (total instanceof CelUint && item instanceof CelUint) return new CelUint(total.value + item.value);
      if (total instanceof CelDuration && item instanceof CelDuration)
        return checkedCelDuration(total.nanos + item.nanos);
      throw noSuchOverload('sum');
    },
    summand(list[0] as CelValue),
  );
}

function summand(value: CelValue): CelValue {
  if (
    typeof value === 'bigint' ||
    typeof value === 'number' ||
    value instanceof CelUint ||
    value instanceof CelDuration
  ) {
    return value;
  }
  throw noSuchOverload('sum');
}

function find(list: Items, wanted: CelValue | undefined, last: boolean): bigint {
  const matches = (item: CelValue): boolean => celEquals(item, wanted as CelValue);
  return BigInt(last ? list.findLastIndex(matches) : list.findIndex(matches));
}

function distinct(list: Items, context: CelCallContext): CelValue[] {
  const kept: CelValue[] = [];
  for (const item of list) {
    context.charge(Math.ceil(0.1 * kept.length));
    if (!kept.some((other) => celEquals(other, item))) kept.push(item);
  }
  return kept;
}

function flatten(list: Items, depth: number, context: CelCallContext): CelValue[] {
  if (depth < 0) throw new CelFailure('level must be non-negative');
  context.charge(list.length);
  return list.flatMap((item) =>
    Array.isArray(item) && depth > 0 ? flatten(item as Items, depth - 1, context) : [item],
  );
}

function slice(list: Items, from: CelValue | undefined, to: CelValue | undefined): CelValue[] {
  const start = celCountArgument(from);
  const end = celCountArgument(to);
  if (start < 0 || end < 0) throw new CelFailure(`cannot slice(${start}, ${end}), negative indexes not supported`);
  if (start > end)
    throw new CelFailure(`cannot slice(${start}, ${end}), start index must be less than or equal to end index`);
  if (end > list.length) throw new CelFailure(`cannot slice(${start}, ${end}), list is length ${list.length}`);
  return list.slice(start, end);
}

function sorted(list: Items, context: CelCallContext): CelValue[] {
  context.charge(list.length);
  const order0 = list[0];
  for (const item of list) order(order0 as CelValue, item);
  return [...list].sort(order);
}

function containsAll(list: Items, wanted: Items, context: CelCallContext): boolean {
  context.charge(Math.ceil(0.1 * list.length * wanted.length));
  return wanted.every((item) => list.some((other) => celEquals(other, item)));
}

const LISTS: CelFunctionDefinitions = {
  'list<A>.isSorted(): bool': ([a], context) => {
    const list = traversed(a, context);
    return list.every((item, i) => i === 0 || order(list[i - 1] as CelValue, item) <= 0);
  },
  'list<A>.sum(): A': ([a], context) => sum(traversed(a, context)),
  'list<A>.min(): A': ([a], context) => extreme(traversed(a, context), 'min', -1),
  'list<A>.max(): A': ([a], context) => extreme(traversed(a, context), 'max', 1),
  'list<A>.indexOf(A): int': ([a, b], context) => find(traversed(a, context), b, false),
  'list<A>.lastIndexOf(A): int': ([a, b], context) => find(traversed(a, context), b, true),
  'list<A>.distinct(): list<A>': ([a], context) => distinct(traversed(a, context), context),
  'list<A>.flatten(): list<dyn>': ([a], context) => flatten(items(a), 1, context),
  'list<A>.flatten(int): list<dyn>': ([a, b], context) => flatten(items(a), celCountArgument(b), context),
  'list<A>.slice(int, int): list<A>': ([a, b, c], context) => slice(traversed(a, context), b, c),
  'list<A>.sort(): list<A>': ([a], context) => sorted(items(a), context),
  'list<A>.reverse(): list<A>': ([a], context) => [...traversed(a, context)].reverse(),
  'lists::range(int): list<int>': ([a], context) => {
    const length = celCountArgument(a);
    if (length > ITEMS_MAX) throw new CelFailure(`range of ${length} items is longer than ${ITEMS_MAX}`);
    context.charge(Math.max(0, length));
    return Array.from({ length: Math.max(0, length) }, (_, i) => BigInt(i));
  },
};

const SETS: CelFunctionDefinitions = {
  'sets::contains(list<A>, list<A>): bool': ([a, b], context) => containsAll(items(a), items(b), context),
  'sets::equivalent(list<A>, list<A>): bool': ([a, b], context) =>
    containsAll(items(a), items(b), context) && containsAll(items(b), items(a), context),
  'sets::intersects(list<A>, list<A>): bool': ([a, b], context) => {
    context.charge(Math.ceil(0.1 * items(a).length * items(b).length));
    return items(a).some((item) => items(b).some((other) => celEquals(other, item)));
  },
};

const ENCODERS: CelFunctionDefinitions = {
  'base64::encode(bytes): string': ([a], context) => {
    context.charge(Math.ceil(0.1 * (a as Uint8Array).length));
    return btoa(Array.from(a as Uint8Array, (byte) => String.fromCharCode(byte)).join(''));
  },
  'base64::decode(string): bytes': ([a], context) => {
    context.charge(Math.ceil(0.1 * (a as string).length));
    try {
      return Uint8Array.from(atob(a as string), (character) => character.charCodeAt(0));
    } catch {
      throw new CelFailure('illegal base64 data');
    }
  },
};

/** Functions for lists (those of Kubernetes and the lists extension), sets, math and encoders. */
const lists: CelFunctionDefinitions = { ...LISTS, ...SETS, ...ENCODERS };

const PARTS: Record<string, (time: CivilTime) => number> = {
  getFullYear: (time) => time.year,
  getMonth: (time) => time.month - 1,
  getDate: (time) => time.day,
  getDayOfMonth: (time) => time.day - 1,
  getDayOfWeek: (time) => time.dayOfWeek,
  getDayOfYear: (time) => time.dayOfYear,
  getHours: (time) => time.hours,
  getMinutes: (time) => time.minutes,
  getSeconds: (time) => time.seconds,
  getMilliseconds: (time) => Math.floor(time.nanos / 1_000_000),
};

function parts(): CelFunctionDefinitions {
  const definitions: CelFunctionDefinitions = {};
  for (const [name, part] of Object.entries(PARTS)) {
    definitions[`timestamp.${name}(): int`] = ([time]) => BigInt(part(toCivilTime(time as CelTimestamp, 0)));
    definitions[`timestamp.${name}(string): int`] = ([time, zone]) =>
      BigInt(part(toCivilTime(time as CelTimestamp, timeZoneOffsetSeconds(zone as string))));
  }
  return definitions;
}

const whole = (unit: bigint) => (value: unknown) => (value as CelDuration).nanos / unit;

/** Functions that return the parts of timestamps and durations. */
const times: CelFunctionDefinitions = {
  ...parts(),
  'duration.getHours(): int': ([value]) => whole(3600n * NANOS_PER_SECOND)(value),
  'duration.getMinutes(): int': ([value]) => whole(60n * NANOS_PER_SECOND)(value),
  'duration.getSeconds(): int': ([value]) => whole(NANOS_PER_SECOND)(value),
  'duration.getMilliseconds(): int': ([value]) => ((value as CelDuration).nanos % NANOS_PER_SECOND) / 1_000_000n,
};

function isZero(value: CelValue): boolean {
  if (value === null || value === false || value === 0 || value === 0n || value === '') return true;
  if (Array.isArray(value) || value instanceof Uint8Array) return value.length === 0;
  if (value instanceof CelMap) return value.size === 0;
  if (value instanceof CelUint) return value.value === 0n;
  return (value instanceof CelDuration || value instanceof CelTimestamp) && value.nanos === 0n;
}

const value = (optional: CelValue | undefined): CelValue | undefined => (optional as CelOptional).value;

/** Functions for optional values: optional.of, orValue and others. */
const optionals: CelFunctionDefinitions = {
  'optional::of(A): optional<A>': ([a]) => new CelOptional(a as CelValue),
  'optional::none(): optional<A>': () => CEL_OPTIONAL_NONE,
  'optional::ofNonZeroValue(A): optional<A>': ([a]) =>
    isZero(a as CelValue) ? CEL_OPTIONAL_NONE : new CelOptional(a as CelValue),
  'optional<A>.hasValue(): bool': ([a]) => value(a) !== undefined,
  'optional<A>.value(): A': ([a]) => {
    const held = value(a);
    if (held === undefined) throw new CelFailure('optional.none() dereference');
    return held;
  },
  'optional<A>.or(optional<A>): optional<A>': ([a, b]) =>
    value(a) === undefined ? (b as CelOptional) : (a as CelOptional),
  'optional<A>.orValue(A): A': ([a, b]) => value(a) ?? (value(a) === null ? null : (b as CelValue)),
  'list<A>.first(): optional<A>': ([a]) => new CelOptional((a as readonly CelValue[]).at(0)),
  'list<A>.last(): optional<A>': ([a]) => new CelOptional((a as readonly CelValue[]).at(-1)),
  'optional::unwrap(list<optional<A>>): list<A>': ([a]) => unwrap(a as readonly CelValue[]),
  'list<optional<A>>.unwrapOpt(): list<A>': ([a]) => unwrap(a as readonly CelValue[]),
};

function unwrap(items: readonly CelValue[]): CelValue[] {
  return items.flatMap((item) => {
    if (!(item instanceof CelOptional)) throw new CelFailure('no such overload: unwrap needs optionals');
    return item.value === undefined ? [] : [item.value];
  });
}

export const CEL_LIBRARY: CelLibrary = defineCelLibrary(
  standardCelFunctions,
  times,
  stringCelFunctions,
  optionals,
  lists,
  kubernetesCelFunctions,
  networkCelFunctions,
  authorizerCelFunctions,
);
