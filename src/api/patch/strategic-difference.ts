/**
 * Computes the strategic merge patch that turns one value into another. Lists are compared item by item where the type
 * table names a key.
 */
import { isRecord } from '#src/base/is-record.ts';
import { findTypeSchema, type FieldSchema, type TypeSchema } from '../facts/facts.ts';
import { deepEqual } from '../object.ts';

type JsonValue = Record<string, unknown>;

/** Reads an own property only, because a label may have the name of an inherited property such as `constructor`. */
const own = (value: JsonValue, key: string): unknown => (Object.hasOwn(value, key) ? value[key] : undefined);

/**
 * Computes the strategic merge patch from `from` to `to`; undefined if they are equal. `applyStrategicMerge` can apply
 * it even to a value that was changed elsewhere meanwhile.
 */
export function computeStrategicMergePatch(from: JsonValue, to: JsonValue, typeName: string): JsonValue | undefined {
  return deepEqual(from, to) ? undefined : differenceOf(from, to, findTypeSchema(typeName));
}

function differenceOf(from: JsonValue, to: JsonValue, type: TypeSchema | undefined): JsonValue {
  const patch: JsonValue = {};
  for (const key of new Set([...Object.keys(from), ...Object.keys(to)])) {
    const before = own(from, key);
    const after = own(to, key);
    if (deepEqual(before, after)) continue;
    if (after === undefined) patch[key] = null;
    else Object.assign(patch, changeOf(key, { before, after, field: type?.byName.get(key) }));
  }
  return patch;
}

interface Change {
  before: unknown;
  after: unknown;
  field: FieldSchema | undefined;
}

function changeOf(key: string, { before, after, field }: Change): JsonValue {
  if (isRecord(before) && isRecord(after) && field?.patchStrategy !== 'replace') {
    return { [key]: differenceOf(before, after, field?.shape === 'single' ? findTypeSchema(field.type) : undefined) };
  }
  const merges = field?.patchStrategy?.split(',').includes('merge') === true;
  if (!merges || !Array.isArray(after)) return { [key]: after };
  const old: unknown[] = Array.isArray(before) ? before : [];
  const items = field.mergeKey === undefined ? undefined : itemChanges(old, after, { ...field, key: field.mergeKey });
  if (items !== undefined) return { [`$setElementOrder/${key}`]: items.order, [key]: items.changes };
  if (after.every(isRecord)) return { [key]: [{ $patch: 'replace' }, ...after] };
  const removed = old.filter((item) => !after.includes(item));
  return { [key]: after, ...(removed.length === 0 ? {} : { [`$deleteFromPrimitiveList/${key}`]: removed }) };
}

/**
 * Returns the patch items for a keyed list; undefined if the key does not distinguish the items, as with a port listed
 * for both TCP and UDP.
 */
function itemChanges(
  before: unknown[],
  after: unknown[],
  { key, type }: { key: string; type: string },
): { changes: JsonValue[]; order: JsonValue[] } | undefined {
  const old = byKey(before, key);
  const now = byKey(after, key);
  if (old === undefined || now === undefined) return undefined;
  const changes: JsonValue[] = [];
  for (const [value, item] of now) {
    const known = old.get(value);
    if (known === undefined) changes.push(item);
    else if (!deepEqual(known, item))
      changes.push({ [key]: value, ...differenceOf(known, item, findTypeSchema(type)) });
  }
  for (const value of old.keys()) if (!now.has(value)) changes.push({ [key]: value, $patch: 'delete' });
  return { changes, order: [...now.keys()].map((value) => ({ [key]: value })) };
}

function byKey(items: unknown[], key: string): Map<unknown, JsonValue> | undefined {
  const found = new Map(items.filter(isRecord).map((item) => [item[key], item]));
  return found.size === items.length && !found.has(undefined) ? found : undefined;
}
