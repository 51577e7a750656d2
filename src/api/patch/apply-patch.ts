/** Computes the patch of a client-side `kubectl apply`. test/api/apply-patch.integration.test.ts compares it with kubectl. */
import { isRecord } from '#src/base/is-record.ts';
import { type FieldSchema, findTypeSchema, type TypeSchema } from '../facts/facts.ts';
import { typeNameOf } from '../kinds.ts';
import type { KubeObject } from '../object.ts';

type Fields = Record<string, unknown>;

/**
 * The patch sets all that `manifest` has, removes what only `lastApplied` had, and keeps the rest. Unlike kubectl's it
 * also names the fields that are right already, so it does not depend on the stored object.
 */
export function computeApplyPatch(
  lastApplied: KubeObject | undefined,
  manifest: KubeObject,
): { type: 'strategic' | 'merge'; body: Fields } {
  const typeName = typeNameOf(manifest.apiVersion ?? '', manifest.kind ?? '');
  const type = typeName === undefined ? undefined : findTypeSchema(typeName);
  const body = patchOfFields({ ...lastApplied }, withAnnotations(manifest, lastApplied), type);
  return { type: type === undefined ? 'merge' : 'strategic', body };
}

/** kubectl always has an annotation of its own, so it never removes the whole map with those of controllers. */
function withAnnotations(manifest: KubeObject, lastApplied: KubeObject | undefined): Fields {
  return {
    ...manifest,
    metadata: { ...(lastApplied?.metadata?.annotations && { annotations: {} }), ...manifest.metadata },
  };
}

function patchOfFields(before: Fields, after: Fields, type: TypeSchema | undefined): Fields {
  const patch: Fields = Object.fromEntries(Object.keys(before).map((key) => [key, null]));
  for (const [key, value] of Object.entries(after)) {
    const field = type?.byName.get(key);
    const old = before[key];
    if (Array.isArray(value) && hasStrategy(field, 'merge'))
      Object.assign(patch, patchOfList(key, { before: Array.isArray(old) ? old : [], after: value, field: field! }));
    else patch[key] = isRecord(value) && !hasStrategy(field, 'replace') ? patchOfItem(old, value, field) : value;
  }
  return patch;
}

function patchOfItem(before: unknown, after: Fields, field: FieldSchema | undefined): Fields {
  const type = field === undefined || field.shape === 'map' ? undefined : findTypeSchema(field.type);
  const patch = patchOfFields(isRecord(before) ? before : {}, after, type);
  // In a union, the new member also replaces one that was only a default, as `Recreate` does `rollingUpdate`.
  const keys = Object.keys(after);
  return hasStrategy(field, 'retainKeys') && keys.length > 0 ? { $retainKeys: keys, ...patch } : patch;
}

function patchOfList(
  name: string,
  { before, after, field }: { before: unknown[]; after: unknown[]; field: FieldSchema },
): Fields {
  const key = field.mergeKey;
  if (key === undefined) {
    const removed = before.filter((item) => !after.includes(item));
    return { [name]: after, ...(removed.length > 0 && { [`$deleteFromPrimitiveList/${name}`]: removed }) };
  }
  const byKey = (items: unknown[]) => new Map(items.filter(isRecord).map((item) => [item[key], item]));
  const old = byKey(before);
  const now = byKey(after);
  // The key does not tell the items apart, as with a port for both TCP and UDP.
  if (now.size < after.length || old.size < before.length) return { [name]: [{ $patch: 'replace' }, ...after] };
  const removed = [...old.keys()].filter((value) => !now.has(value));
  return {
    [`$setElementOrder/${name}`]: [...now.keys()].map((value) => ({ [key]: value })),
    [name]: [
      ...[...now].map(([value, item]) => patchOfItem(old.get(value), item, field)),
      ...removed.map((value) => ({ [key]: value, $patch: 'delete' })),
    ],
  };
}

const hasStrategy = (field: FieldSchema | undefined, name: string): boolean =>
  field?.patchStrategy?.split(',').includes(name) === true;
