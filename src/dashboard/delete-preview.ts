/**
 * GET /ui/api/along?uid=…&uid=…&in=…|namespace=…: previews the dependents that would be deleted together with the given
 * objects.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Identity } from '#src/client/client.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { DeletePreview } from './answers.ts';
import { createUserScopedLister } from './lists.ts';

const NAMES_MAX = 5;
/** The longest chain of owners that is followed; the usual one is CronJob, Job, Pod. */
const DEPTH_MAX = 5;

/**
 * Counts, by kind, the objects that the given owners own directly or indirectly. `namespace` is the owners' namespace,
 * outside of which they cannot own anything. Cluster-scoped owners may own objects in all namespaces.
 */
export async function countDependents(
  registry: Registry,
  identity: Identity,
  { uids, namespace }: { uids: readonly string[]; namespace: string },
): Promise<DeletePreview> {
  const lists = createUserScopedLister(registry, identity, namespace);
  const objects: KubeObject[] = [];
  for (const kind of ownedKinds(registry)) {
    if (namespace !== '' && !kind.namespaced) continue;
    const found = await lists.read(kind);
    // Skip objects without an owner, which are the majority. Add the kind to the rest, because list items do not
    // include it.
    for (const object of found)
      if (object.metadata?.ownerReferences?.length) objects.push({ kind: kind.kind, metadata: object.metadata });
  }
  return { ...findDependents(uids, objects), ...(lists.hidden.length === 0 ? {} : { isInPart: true }) };
}

/** The kinds that can be dependents. A kind with several versions or groups is listed once. */
function ownedKinds(registry: Registry): ApiKind[] {
  const kinds = new Map(registry.kinds.all().map((kind) => [kind.storagePrefix, kind]));
  return [...kinds.values()].filter(
    ({ verbs, resource }) => verbs.includes('list') && verbs.includes('delete') && resource !== 'events',
  );
}

/**
 * Finds the objects that are deleted with the given owners. An object with several owners remains as long as any of
 * them does.
 */
export function findDependents(uids: readonly string[], objects: readonly KubeObject[]): DeletePreview {
  const chosen = new Set(uids);
  const gone = new Set(uids);
  const owned = new Map<string, KubeObject>();
  for (let depth = 0, before = -1; depth < DEPTH_MAX && owned.size > before; depth += 1) {
    before = owned.size;
    for (const object of objects) {
      const { uid: own = '', ownerReferences = [] } = object.metadata ?? {};
      if (owned.has(own) || chosen.has(own) || ownerReferences.length === 0) continue;
      if (ownerReferences.every((owner) => gone.has(owner.uid))) owned.set(own, object);
    }
    for (const own of owned.keys()) gone.add(own);
  }
  const byKind = Map.groupBy(owned.values(), ({ kind = '' }) => kind);
  return {
    kinds: [...byKind].map(([kind, all]) => ({
      kind,
      count: all.length,
      names: all.slice(0, NAMES_MAX).map(({ metadata }) => metadata?.name ?? ''),
    })),
  };
}

/** Counts the objects in a namespace by kind, for those kinds that the user may list there. */
export function countNamespaceObjects(registry: Registry, identity: Identity, namespace: string): DeletePreview {
  const verbs = registry.verbsFor(identity);
  const counted = ownedKinds(registry).flatMap((kind) => {
    if (!kind.namespaced) return [];
    try {
      verbs.require(kind, 'list', { namespace });
    } catch {
      return [];
    }
    const count = registry.countOf(kind, namespace);
    return count === 0 ? [] : [{ kind: kind.kind, count, names: [] }];
  });
  return { kinds: counted.toSorted((a, b) => b.count - a.count) };
}
