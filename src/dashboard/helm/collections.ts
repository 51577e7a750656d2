/** The list and map functions of charts. As in Go, `set`, `unset` and `merge` change their first map. Source: Masterminds/sprig 3. */
import type { TemplateFunctions } from '#src/base/go-template/go.ts';
import {
  GoStruct,
  isTemplateList,
  isTemplateMap,
  isTemplateTruthy,
  type TemplateValue,
} from '#src/base/go-template/values.ts';
import {
  any,
  byBytes,
  fail,
  GO_TYPES,
  int,
  isNil,
  list,
  map,
  ofType,
  string,
  stringified,
  strings,
  typed,
  unsupported,
  variadic,
  type ValueMap,
} from './arguments.ts';

/** Compares two values as Go's `reflect.DeepEqual` does: the integer 1 and the float 1.0 differ. */
export function isSame(a: TemplateValue, b: TemplateValue): boolean {
  if (typeof a !== 'object' || typeof b !== 'object') return a === b;
  if (a instanceof GoStruct || b instanceof GoStruct) return unsupported('this comparison');
  if (
    isTemplateList(a) !== isTemplateList(b) ||
    GO_TYPES.get(a)?.type !== GO_TYPES.get(b)?.type ||
    isNil(a) !== isNil(b)
  )
    return false;
  const others = new Map(Object.entries(b));
  return (
    others.size === Object.keys(a).length &&
    Object.entries(a).every(([key, one]) => others.has(key) && isSame(one, others.get(key)))
  );
}

function copied(value: TemplateValue): TemplateValue {
  if (!isTemplateList(value) && !isTemplateMap(value)) return value;
  const copy = isTemplateList(value)
    ? value.map(copied)
    : Object.fromEntries(Object.entries(value).map(([key, one]) => [key, copied(one)]));
  const known = GO_TYPES.get(value);
  return known === undefined ? copy : ofType(known.type, copy, known.isNil);
}

function put(target: ValueMap, key: string, value: TemplateValue): ValueMap {
  if (key === '__proto__') unsupported(`the key ${key}`);
  target[key] = value;
  return target;
}

const own = (from: ValueMap, key: string): TemplateValue => (Object.hasOwn(from, key) ? from[key] : undefined);

/** Merges `source` into `target`. Source: the behaviour of dario.cat/mergo 1. */
function mergeInto(target: ValueMap, source: ValueMap, overwrites: boolean): ValueMap {
  for (const [key, value] of Object.entries(source)) {
    const known = own(target, key);
    if (isTemplateMap(known) && isTemplateMap(value)) {
      mergeInto(map(known), map(value), overwrites);
      if (isTemplateTruthy(known)) continue;
    } else if (
      isTemplateTruthy(known) &&
      value !== undefined &&
      typeof value === 'object' &&
      !(isTemplateList(value) && isTemplateList(known)) &&
      known !== value
    )
      unsupported(`a merge of different types at the key '${key}'`);
    if (overwrites || (value !== undefined && !isTemplateTruthy(known))) put(target, key, value);
  }
  return target;
}

const merging = (overwrites: boolean) =>
  variadic(1, map, (maps) => maps.reduce((target, source) => mergeInto(target, source, overwrites)));

const selecting = (isKept: boolean) =>
  variadic(1, any, ([from, ...names]) => {
    const keys = new Set(names.map(string));
    return Object.fromEntries(Object.entries(map(from)).filter(([key]) => keys.has(key) === isKept));
  });

const sortedKeys = (from: ValueMap): string[] => Object.keys(from).toSorted(byBytes);
const nilList = (): TemplateValue => ofType('[]interface {}', [], true);
const append = typed([list, any], (all, one) => [...all, one]);

export const COLLECTIONS: TemplateFunctions = {
  list: (_, ...values) => values,
  tuple: (_, ...values) => values,
  first: typed([list], (all) => all[0]),
  last: typed([list], (all) => all.at(-1)),
  rest: typed([list], (all) => (all.length === 0 ? nilList() : all.slice(1))),
  initial: typed([list], (all) => (all.length === 0 ? nilList() : all.slice(0, -1))),
  append,
  push: append,
  prepend: typed([list, any], (all, one) => [one, ...all]),
  concat: variadic(0, list, (lists) =>
    lists.every(({ length }) => length === 0) ? nilList() : lists.flatMap((one) => [...one]),
  ),
  reverse: typed([list], (all) => all.toReversed()),
  uniq: typed([list], (all) => all.filter((one, at) => all.findIndex((other) => isSame(one, other)) === at)),
  without: variadic(1, any, ([all, ...others]) =>
    list(all).filter((one) => !others.some((other) => isSame(one, other))),
  ),
  has: typed([any, any], (one, all) => all !== undefined && list(all).some((other) => isSame(one, other))),
  compact: typed([list], (all) => all.filter(isTemplateTruthy)),
  chunk: typed([int, list], (size, all) => {
    if (size < 1 || all.length === 0) unsupported('an empty chunk');
    return ofType(
      '[][]interface {}',
      Array.from({ length: Math.ceil(all.length / size) }, (_, at) => all.slice(at * size, (at + 1) * size)),
    );
  }),
  dict: (_, ...pairs) => {
    const made: ValueMap = {};
    for (let at = 0; at < pairs.length; at += 2)
      put(made, stringified(pairs[at]), at + 1 < pairs.length ? pairs[at + 1] : '');
    return made;
  },
  get: typed([map, string], (from, key) => (Object.hasOwn(from, key) ? from[key] : '')),
  set: typed([map, string, any], put),
  unset: typed([map, string], (from, key) => {
    delete from[key];
    return from;
  }),
  hasKey: typed([map, string], Object.hasOwn),
  pluck: variadic(1, any, ([key, ...maps]) =>
    maps
      .map(map)
      .filter((one) => Object.hasOwn(one, string(key)))
      .map((one) => one[string(key)]),
  ),
  // Go returns `keys` and `values` in random order, so sorted order is a valid result.
  keys: variadic(0, map, (maps) => strings(maps.flatMap(sortedKeys))),
  values: typed([map], (from) => sortedKeys(from).map((key) => from[key])),
  pick: selecting(true),
  omit: selecting(false),
  merge: merging(false),
  mergeOverwrite: merging(true),
  deepCopy: typed([any], (value) => (value === undefined ? fail('cannot copy nil') : copied(value))),
  deepEqual: typed([any, any], isSame),
  dig: variadic(3, any, (given) => {
    const keys = given.slice(0, -2).map(string);
    let value = given.at(-1);
    for (const key of keys) {
      if (!Object.hasOwn(map(value), key)) return given.at(-2);
      value = map(value)[key];
    }
    return value;
  }),
};
