/** Every custom resource, for the garbage collector: one copy per storage, as definitions come and go. */
import type { Kind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Cache, MetadataOnly } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';

/** The answered function is called when the copy ends: its kind is served no more, or in another version. */
type Follow = (kind: Kind, informer: Informer<MetadataOnly>) => () => void;

export interface CustomInformers {
  /** Called for each copy before it is filled, those to come included. */
  follow(listener: Follow): void;
  /** Returns true if all copies have been listed. A kind whose conversion fails is never listed. */
  isSynced(): boolean;
  /** Resolves when the present copies have all that this node's store had at the call. */
  caughtUp(): Promise<unknown>;
  stop(): void;
}

export function createCustomInformers(setup: {
  client: Client;
  cache: Cache;
  /** The copy of the definitions. */
  definitions: Informer<KubeObject>;
}): CustomInformers {
  const { client, cache, definitions } = setup;
  const listeners: Follow[] = [];
  const running = new Map<string, { kind: Kind; informer: Informer<MetadataOnly>; ended: (() => void)[] }>();

  const begin = (kind: Kind) => {
    const informer = cache.metadata(kind);
    running.set(kind.storagePrefix, { kind, informer, ended: listeners.map((listener) => listener(kind, informer)) });
    informer.start();
  };

  definitions.onChange(() => {
    const wanted = oncePerStorage(client.kinds().filter((kind) => kind.custom !== undefined));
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

/** The kinds without repetition: one for each storage, in the preferred version. */
export function oncePerStorage(kinds: readonly Kind[]): Kind[] {
  const found = new Map<string, Kind>();
  for (const kind of kinds) if (!found.has(kind.storagePrefix)) found.set(kind.storagePrefix, kind);
  return [...found.values()];
}
