/** The node's cache of Traefik's Middlewares and TLSOptions. It starts when the first Ingress names one. */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { MetadataOnlyObject, ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';
import { createOptionalWatch, DEFINITIONS, servedWatchCheck } from '../optional-watch.ts';
import { TRAEFIK_RESOURCES, type TraefikObject } from './traefik.ts';

const LIST_MS_MAX = 10_000;
const POLL_MS = 20;

export interface TraefikObjectCache {
  /** Waits for the objects, since a name may look harmless where its object is not. @throws INGRESS_NOT_LISTED */
  load(): Promise<void>;
  list(): TraefikObject[];
  stop(): void;
}

export function createTraefikObjectCache(
  { cache, client, clock }: { cache: ServerCache; client: Client; clock: Clock },
  changed: () => void,
): TraefikObjectCache {
  const watches = TRAEFIK_RESOURCES.map((resource) => createOptionalWatch<TraefikObject>(cache, resource, changed));
  let definitions: Informer<MetadataOnlyObject> | undefined;
  let isStopped = false;

  function reconcileWatches(): void {
    const isServed = servedWatchCheck(client);
    for (const watch of watches) watch.follow(!isStopped && isServed(watch));
  }

  return {
    async load() {
      if (definitions === undefined && !isStopped) {
        definitions = cache.metadata(DEFINITIONS);
        definitions.onChange(reconcileWatches);
        definitions.start();
        reconcileWatches();
      }
      const isListed = (): boolean =>
        isStopped || (definitions?.isSynced() === true && watches.every((one) => one.isReady()));
      for (let waitedMs = 0; !isListed(); waitedMs += POLL_MS) {
        if (waitedMs >= LIST_MS_MAX)
          throw new KontikiError('INGRESS_NOT_LISTED', "Traefik's Middlewares were not listed in time", 'later');
        await new Promise<void>((resolve) => clock.after(POLL_MS, resolve));
      }
    },
    list: () => watches.flatMap((watch) => watch.list()),
    stop() {
      isStopped = true;
      reconcileWatches();
      definitions?.stop();
    },
  };
}
