/**
 * Restores empty maps and lists before two stored objects are compared. The server stores an empty map or list as an
 * absent field. So if a user has removed the last entry, the diff would say "remove the map", and merging that diff
 * into a third object would also remove other users' entries.
 */
import { isRecord } from '#src/base/is-record.ts';

/**
 * The map fields of the kinds that a federation merges. An empty map equals an absent map, which is not true of
 * structs.
 */
const MAPS = new Set(['data', 'binaryData', 'labels', 'annotations', 'nodeSelector', 'limits', 'requests']);

/**
 * Returns `value` with an empty map or list added wherever `other` has a map or list that `value` lacks. List items are
 * paired by name.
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
