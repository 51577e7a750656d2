/**
 * The server stores an empty map or list as no field at all. So the difference of two stored objects says "remove the map" where a user
 * has removed its last entry, and merged into a third object that would remove the entries of others, too.
 */
import { isRecord } from '#src/base/is-record.ts';

/** Maps in the kinds that a federation merges. An empty struct, unlike these, is not the same as none. */
const MAPS = new Set(['data', 'binaryData', 'labels', 'annotations', 'nodeSelector', 'limits', 'requests']);

/** `value` with an empty map or list wherever it has none and `other` has one. Items of lists are paired by their names. */
export function withEmptied<T>(value: T, other: unknown): T {
  if (Array.isArray(value) && Array.isArray(other)) {
    const nameOf = (item: unknown): unknown => (isRecord(item) ? item['name'] : undefined);
    const others = new Map(other.map((item) => [nameOf(item), item]));
    return value.map((item: unknown) =>
      nameOf(item) === undefined ? item : withEmptied(item, others.get(nameOf(item))),
    ) as T;
  }
  if (!isRecord(value) || !isRecord(other)) return value;
  const fields = Object.entries(other).flatMap(([key, theirs]): [string, unknown][] => {
    if (value[key] !== undefined) return [[key, withEmptied(value[key], theirs)]];
    if (Array.isArray(theirs)) return [[key, []]];
    return MAPS.has(key) && isRecord(theirs) ? [[key, {}]] : [];
  });
  return { ...value, ...Object.fromEntries(fields) };
}
