/** Finds the objects that name a custom kind as their owner. */
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Informer } from '#src/client/informer.ts';
import type { MetadataOnlyObject } from '#src/client/cache.ts';
import type { Informers } from './informers.ts';

/**
 * Returns a function that reports whether the garbage collector still has work for owners of the given versions of one
 * kind. That function scans all informers.
 */
export function createKindDependentsCheck(informers: Informers): (versions: readonly ApiKind[]) => boolean {
  const copies = new Set<Informer<MetadataOnlyObject>>(informers.collected.map(({ informer }) => informer));
  informers.custom.follow((_kind, informer) => {
    copies.add(informer);
    return () => void copies.delete(informer);
  });
  return (versions) => {
    const isDependent = ({ metadata: { ownerReferences, deletionTimestamp, namespace } = {} }: KubeObject): boolean =>
      deletionTimestamp === undefined &&
      ownerReferences?.some((owner) =>
        versions.some(
          ({ apiVersion, kind, namespaced }) =>
            owner.kind === kind && owner.apiVersion === apiVersion && (!namespaced || namespace !== undefined),
        ),
      ) === true;
    return copies.values().some((copy) => copy.list().some(isDependent));
  };
}
