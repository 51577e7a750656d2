/**
 * The server stores an empty map or list as an absent field. So where a user has removed the last entry, the difference
 * of two stored objects says "remove the map", and merging that into a third object would also remove other users'
 * entries. This module restores the empty collections before such a comparison.
 */
import { isRecord } from '#src/base/is-record.ts';

/**
 * The map fields of the kinds that a federation merges. For these, empty equals absent, which is not true of structs.
 */
const MAPS = new Set(['data', 'binaryData', 'labels', 'annotations', 'nodeSelector', 'limits', 'requests']);

/**
 * Returns `value` with an empty map or list wherever it has none and `other` has one. List items are paired by name.
 */
export function restoreEmptyCollections<T>(value: T, other: unknown): T {
  if (Array.isArray(value) && Array.isArray(other)) {
    const nameOf = (item: unknown): unknown => (isRecord(item) ? item['name'] : undefined);
    const others = new Map(other.map((item) => [nameOf(item), item]));
    return value.map((item: unknown) =>
      nameOf(item) === undefined ? item : restoreEmptyCollections(item, others.get(nameOf(item))),
    ) as T;
  }
  if (!isRecord(value) || !isRecord(other)) return value;
  const fields = Object.entries(other).flatMap(([key, theirs]): [string, unknown][] => {
    if (value[key] !== undefined) return [[key, restoreEmptyCollections(value[key], theirs)]];
    if (Array.isArray(theirs)) return [[key, []]];
    return MAPS.has(key) && isRecord(theirs) ? [[key, {}]] : [];
  });
  return { ...value, ...Object.fromEntries(fields) };
}
