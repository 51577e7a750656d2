/**
 * The changes that the informers must have seen before an object is planned again: the newest revision written per
 * resource, and the objects deleted. A plan made from a stale cache would create or delete Pods twice. Revisions are
 * one counter for the whole store, so once the Pod informer has passed revision r, it has seen every Pod written up to
 * r.
 */
import type { KubeObject } from '#src/api/object.ts';
import { groupQualifiedResourceName, type ResourceRef } from '#src/api/resources.ts';
import type { Write } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';

/** Returns the informer for a resource, or undefined if this controller does not watch it. */
export type InformerFor = (resource: ResourceRef) => Informer<KubeObject> | undefined;

export interface Expectations {
  wrote(resource: ResourceRef, object: KubeObject): void;
  deleted(resource: ResourceRef, object: { namespace: string; name: string; uid: string }): void;
  /** Records a write whose response was `object`. */
  effectOf(write: Write, object: KubeObject): void;
  /** Drops the expectations that the informers have met, and returns true if none remain. */
  caughtUp(): boolean;
  /** Resolves when an awaited informer has finished relisting; undefined if none is relisting. */
  listed(): Promise<void> | undefined;
}

export function createExpectations(informerFor: InformerFor): Expectations {
  const revisions = new Map<string, { informer: Informer<KubeObject>; revision: number }>();
  const gone = new Map<string, { informer: Informer<KubeObject>; namespace: string; name: string }>();
  return {
    effectOf(write, object) {
      const { namespace = '', name = '', uid = '' } = object.metadata ?? {};
      if (write.verb === 'delete') this.deleted(write.resource, { namespace, name, uid });
      else if ('resource' in write) this.wrote(write.resource, object);
    },
    wrote(resource, object) {
      const informer = informerFor(resource);
      const revision = Number(object.metadata?.resourceVersion ?? 0);
      const key = groupQualifiedResourceName(resource);
      if (informer === undefined || (revisions.get(key)?.revision ?? 0) >= revision) return;
      revisions.set(key, { informer, revision });
    },
    deleted(resource, object) {
      const informer = informerFor(resource);
      if (informer !== undefined) gone.set(object.uid, { informer, namespace: object.namespace, name: object.name });
    },
    listed: () =>
      revisions
        .values()
        .find(({ informer }) => !informer.isSynced())
        ?.informer.synced(),
    caughtUp() {
      if (revisions.size === 0 && gone.size === 0) return true;
      for (const [key, { informer, revision }] of revisions) {
        if (Number(informer.resourceVersion()) >= revision) revisions.delete(key);
      }
      for (const [uid, { informer, namespace, name }] of gone) {
        const object = informer.get(namespace, name);
        const seen = object?.metadata?.uid !== uid || object.metadata.deletionTimestamp !== undefined;
        if (seen) gone.delete(uid);
      }
      return revisions.size === 0 && gone.size === 0;
    },
  };
}
