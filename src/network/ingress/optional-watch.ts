/** A watch of a kind whose CustomResourceDefinition may appear and disappear while the node runs. */
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';
import type { ChangeType } from '#src/client/object-copy.ts';

export const DEFINITIONS: ResourceRef = {
  group: 'apiextensions.k8s.io',
  version: 'v1',
  resource: 'customresourcedefinitions',
};

/** Returns a test of whether the API serves the kind of a watch now. */
export function servedWatchCheck(client: Client): (watch: { resource: ResourceRef }) => boolean {
  const keyOf = ({ group, version, resource }: ResourceRef): string => `${group}/${version}/${resource}`;
  const served = new Set(client.kinds().map(keyOf));
  return ({ resource }) => served.has(keyOf(resource));
}

/** Called with a single change, or without an argument when all objects may have changed. */
export type WatchHandler<T> = (one?: { type: ChangeType; now: T; before: T | undefined }) => void;

export interface OptionalWatch<T> {
  readonly resource: ResourceRef;
  follow(isWanted: boolean): void;
  /** Returns true if the watch has synced, or if nothing is being watched. */
  isReady(): boolean;
  list(): T[];
  get(namespace: string | undefined, name: string): T | undefined;
}

export function createOptionalWatch<T extends KubeObject>(
  cache: ServerCache,
  resource: ResourceRef,
  changed: WatchHandler<T>,
): OptionalWatch<T> {
  // The full objects are requested before anything starts. If the garbage collector requested this kind first, the
  // cache would keep only its metadata.
  let next = cache.whole<T>(resource);
  let running: Informer<T> | undefined;
  return {
    resource,
    follow(isWanted) {
      if (isWanted === (running !== undefined)) return;
      if (running !== undefined) {
        const last = running;
        running = undefined;
        next = cache.whole<T>(resource);
        last.stop();
        return;
      }
      running = next;
      const mine = running;
      mine.onChange((type, now, before) => {
        if (mine === running) changed({ type, now, before });
      });
      mine.start();
      void mine.synced().then(() => {
        if (mine === running) changed();
      });
    },
    isReady: () => running?.isSynced() !== false,
    list: () => running?.list() ?? [],
    get: (namespace, name) => running?.get(namespace, name),
  };
}
