/**
 * Metadata informers for all custom resources, used by the garbage collector. There is one per storage prefix, started
 * and stopped as CustomResourceDefinitions change.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { MetadataOnlyObject, ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';

/**
 * A listener for a new informer. The function that it returns is called when the informer stops, because its kind is no
 * longer served or has another version.
 */
type Follow = (kind: ApiKind, informer: Informer<MetadataOnlyObject>) => () => void;

export interface CustomInformers {
  /** Registers a listener that is called for each current and future informer, before the informer is filled. */
  follow(listener: Follow): void;
  /** Returns true if all informers have completed their list. A kind whose conversion fails never does. */
  isSynced(): boolean;
  /** Resolves when the current informers have seen everything that this node's store had at the time of the call. */
  caughtUp(): Promise<unknown>;
  stop(): void;
}

export function createCustomInformers(setup: {
  client: Client;
  cache: ServerCache;
  /** The informer for CustomResourceDefinitions. */
  definitions: Informer<KubeObject>;
}): CustomInformers {
  const { client, cache, definitions } = setup;
  const listeners: Follow[] = [];
  const running = new Map<string, { kind: ApiKind; informer: Informer<MetadataOnlyObject>; ended: (() => void)[] }>();

  const begin = (kind: ApiKind) => {
    const informer = cache.metadata(kind);
    running.set(kind.storagePrefix, { kind, informer, ended: listeners.map((listener) => listener(kind, informer)) });
    informer.start();
  };

  definitions.onChange(() => {
    const wanted = uniqueKindsByStorage(client.kinds().filter((kind) => kind.custom !== undefined));
    const names = new Map(wanted.map((kind) => [kind.storagePrefix, kind.apiVersion]));
    for (const [prefix, { kind, informer, ended }] of running) {
      if (names.get(prefix) === kind.apiVersion) continue;
      informer.stop();
      running.delete(prefix);
      for (const end of ended) end();
    }
    for (const kind of wanted) if (!running.has(kind.storagePrefix)) begin(kind);
  });

  return {
    follow(listener) {
      listeners.push(listener);
      for (const { kind, informer, ended } of running.values()) ended.push(listener(kind, informer));
    },
    isSynced: () => [...running.values()].every(({ informer }) => informer.isSynced()),
    caughtUp: () => Promise.all([...running.values()].map(({ informer }) => informer.caughtUp())),
    stop() {
      for (const { informer } of running.values()) informer.stop();
      running.clear();
    },
  };
}

/** Returns one kind for each storage prefix, in the preferred version. */
export function uniqueKindsByStorage(kinds: readonly ApiKind[]): ApiKind[] {
  const found = new Map<string, ApiKind>();
  for (const kind of kinds) if (!found.has(kind.storagePrefix)) found.set(kind.storagePrefix, kind);
  return [...found.values()];
}
