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
  anyArg,
  compareGoStrings,
  throwTemplateError,
  GO_COLLECTION_TYPES,
  intArg,
  isNil,
  listArg,
  mapArg,
  withGoType,
  stringArg,
  stringifyArg,
  goStringSlice,
  typedTemplateFunction,
  failUnsupportedHelmFeature,
  variadicTemplateFunction,
  type TemplateValueMap,
} from './arguments.ts';

/** Compares two values as Go's `reflect.DeepEqual` does: the integer 1 and the float 1.0 differ. */
export function isGoDeepEqual(a: TemplateValue, b: TemplateValue): boolean {
  if (typeof a !== 'object' || typeof b !== 'object') return a === b;
  if (a instanceof GoStruct || b instanceof GoStruct) return failUnsupportedHelmFeature('this comparison');
  if (
    isTemplateList(a) !== isTemplateList(b) ||
    GO_COLLECTION_TYPES.get(a)?.type !== GO_COLLECTION_TYPES.get(b)?.type ||
    isNil(a) !== isNil(b)
  )
    return false;
  const others = new Map(Object.entries(b));
  return (
    others.size === Object.keys(a).length &&
    Object.entries(a).every(([key, one]) => others.has(key) && isGoDeepEqual(one, others.get(key)))
  );
}

function copied(value: TemplateValue): TemplateValue {
  if (!isTemplateList(value) && !isTemplateMap(value)) return value;
  const copy = isTemplateList(value)
    ? value.map(copied)
    : Object.fromEntries(Object.entries(value).map(([key, one]) => [key, copied(one)]));
  const known = GO_COLLECTION_TYPES.get(value);
  return known === undefined ? copy : withGoType(known.type, copy, known.isNil);
}

function put(target: TemplateValueMap, key: string, value: TemplateValue): TemplateValueMap {
  if (key === '__proto__') failUnsupportedHelmFeature(`the key ${key}`);
  target[key] = value;
  return target;
}

const own = (from: TemplateValueMap, key: string): TemplateValue => (Object.hasOwn(from, key) ? from[key] : undefined);

/** Merges `source` into `target`. Source: the behaviour of dario.cat/mergo 1. */
function mergeInto(target: TemplateValueMap, source: TemplateValueMap, overwrites: boolean): TemplateValueMap {
  for (const [key, value] of Object.entries(source)) {
    const known = own(target, key);
    if (isTemplateMap(known) && isTemplateMap(value)) {
      mergeInto(mapArg(known), mapArg(value), overwrites);
      if (isTemplateTruthy(known)) continue;
    } else if (
      isTemplateTruthy(known) &&
      value !== undefined &&
      typeof value === 'object' &&
      !(isTemplateList(value) && isTemplateList(known)) &&
      known !== value
    )
      failUnsupportedHelmFeature(`a merge of different types at the key '${key}'`);
    if (overwrites || (value !== undefined && !isTemplateTruthy(known))) put(target, key, value);
  }
  return target;
}

const merging = (overwrites: boolean) =>
  variadicTemplateFunction(1, mapArg, (maps) => maps.reduce((target, source) => mergeInto(target, source, overwrites)));

const selecting = (isKept: boolean) =>
  variadicTemplateFunction(1, anyArg, ([from, ...names]) => {
    const keys = new Set(names.map(stringArg));
    return Object.fromEntries(Object.entries(mapArg(from)).filter(([key]) => keys.has(key) === isKept));
  });

const sortedKeys = (from: TemplateValueMap): string[] => Object.keys(from).toSorted(compareGoStrings);
const nilList = (): TemplateValue => withGoType('[]interface {}', [], true);
const append = typedTemplateFunction([listArg, anyArg], (all, one) => [...all, one]);

export const SPRIG_COLLECTION_FUNCTIONS: TemplateFunctions = {
  list: (_, ...values) => values,
  tuple: (_, ...values) => values,
  first: typedTemplateFunction([listArg], (all) => all[0]),
  last: typedTemplateFunction([listArg], (all) => all.at(-1)),
  rest: typedTemplateFunction([listArg], (all) => (all.length === 0 ? nilList() : all.slice(1))),
  initial: typedTemplateFunction([listArg], (all) => (all.length === 0 ? nilList() : all.slice(0, -1))),
  append,
  push: append,
  prepend: typedTemplateFunction([listArg, anyArg], (all, one) => [one, ...all]),
  concat: variadicTemplateFunction(0, listArg, (lists) =>
    lists.every(({ length }) => length === 0) ? nilList() : lists.flatMap((one) => [...one]),
  ),
  reverse: typedTemplateFunction([listArg], (all) => all.toReversed()),
  uniq: typedTemplateFunction([listArg], (all) =>
    all.filter((one, at) => all.findIndex((other) => isGoDeepEqual(one, other)) === at),
  ),
  without: variadicTemplateFunction(1, anyArg, ([all, ...others]) =>
    listArg(all).filter((one) => !others.some((other) => isGoDeepEqual(one, other))),
  ),
  has: typedTemplateFunction(
    [anyArg, anyArg],
    (one, all) => all !== undefined && listArg(all).some((other) => isGoDeepEqual(one, other)),
  ),
  compact: typedTemplateFunction([listArg], (all) => all.filter(isTemplateTruthy)),
  chunk: typedTemplateFunction([intArg, listArg], (size, all) => {
    if (size < 1 || all.length === 0) failUnsupportedHelmFeature('an empty chunk');
    return withGoType(
      '[][]interface {}',
      Array.from({ length: Math.ceil(all.length / size) }, (_, at) => all.slice(at * size, (at + 1) * size)),
    );
  }),
  dict: (_, ...pairs) => {
    const made: TemplateValueMap = {};
    for (let at = 0; at < pairs.length; at += 2)
      put(made, stringifyArg(pairs[at]), at + 1 < pairs.length ? pairs[at + 1] : '');
    return made;
  },
  get: typedTemplateFunction([mapArg, stringArg], (from, key) => (Object.hasOwn(from, key) ? from[key] : '')),
  set: typedTemplateFunction([mapArg, stringArg, anyArg], put),
  unset: typedTemplateFunction([mapArg, stringArg], (from, key) => {
    delete from[key];
    return from;
  }),
  hasKey: typedTemplateFunction([mapArg, stringArg], Object.hasOwn),
  pluck: variadicTemplateFunction(1, anyArg, ([key, ...maps]) =>
    maps
      .map(mapArg)
      .filter((one) => Object.hasOwn(one, stringArg(key)))
      .map((one) => one[stringArg(key)]),
  ),
  // Go returns `keys` and `values` in random order, so sorted order is a valid result.
  keys: variadicTemplateFunction(0, mapArg, (maps) => goStringSlice(maps.flatMap(sortedKeys))),
  values: typedTemplateFunction([mapArg], (from) => sortedKeys(from).map((key) => from[key])),
  pick: selecting(true),
  omit: selecting(false),
  merge: merging(false),
  mergeOverwrite: merging(true),
  deepCopy: typedTemplateFunction([anyArg], (value) =>
    value === undefined ? throwTemplateError('cannot copy nil') : copied(value),
  ),
  deepEqual: typedTemplateFunction([anyArg, anyArg], isGoDeepEqual),
  dig: variadicTemplateFunction(3, anyArg, (given) => {
    const keys = given.slice(0, -2).map(stringArg);
    let value = given.at(-1);
    for (const key of keys) {
      if (!Object.hasOwn(mapArg(value), key)) return given.at(-2);
      value = mapArg(value)[key];
    }
    return value;
  }),
};
