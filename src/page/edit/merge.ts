/** Merges two concurrent changes to one object. Pure. */
import { isRecord } from '#src/base/is-record.ts';

type Fields = Record<string, unknown>;

export interface ThreeWayMergeResult<T> {
  object: T;
  /** The fields that both sides changed in different ways. For these, `object` has the values from `mine`. */
  conflicts: string[];
}

export function mergeThreeWay<T>(base: T, mine: T, theirs: T, path = ''): ThreeWayMergeResult<T> {
  if (isSameJsonValue(mine, theirs) || isSameJsonValue(base, theirs)) return { object: mine, conflicts: [] };
  if (isSameJsonValue(base, mine)) return { object: theirs, conflicts: [] };
  if (isRecord(base) && isRecord(mine) && isRecord(theirs))
    return mergeFields(base, mine, theirs, path) as ThreeWayMergeResult<T>;
  const named = [base, mine, theirs].map(byName);
  const [were = {}, ours = {}, others = {}] = named as (Fields | undefined)[];
  if (named.includes(undefined)) return { object: mine, conflicts: [path] };
  const { object, conflicts } = mergeFields(were, ours, others, path);
  return { object: Object.values(object) as T, conflicts };
}

function mergeFields(base: Fields, mine: Fields, theirs: Fields, path: string): ThreeWayMergeResult<Fields> {
  const object: Fields = {};
  const conflicts: string[] = [];
  for (const name of new Set([...Object.keys(theirs), ...Object.keys(mine)])) {
    const merged = mergeThreeWay(base[name], mine[name], theirs[name], path === '' ? name : `${path}.${name}`);
    conflicts.push(...merged.conflicts);
    if (merged.object !== undefined) object[name] = merged.object;
  }
  return { object, conflicts };
}

/** Returns the items of a list by name, as containers and volumes have them; undefined if the items have no unique names. */
function byName(list: unknown): Fields | undefined {
  if (!Array.isArray(list) || !list.every((item) => isRecord(item) && typeof item['name'] === 'string'))
    return undefined;
  const fields = Object.fromEntries(list.map((item: Fields) => [String(item['name']), item]));
  return Object.keys(fields).length === list.length ? fields : undefined;
}

export function isSameJsonValue(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true;
  if (Array.isArray(a) && Array.isArray(b))
    return a.length === b.length && a.every((item, at) => isSameJsonValue(item, b[at]));
  if (!isRecord(a) || !isRecord(b)) return false;
  const names = Object.keys(a);
  return (
    names.length === Object.keys(b).length && names.every((name) => name in b && isSameJsonValue(a[name], b[name]))
  );
}
