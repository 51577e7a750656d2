/** Keeps the ConfigMaps that the annotation `custom-headers` names. */
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { MetadataOnlyObject, ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';
import { createReferencedObjectReader } from './gateway/reader.ts';

const CONFIG_MAPS: ResourceRef = { group: '', version: 'v1', resource: 'configmaps' };

export interface CustomHeaderMaps {
  /** Records which ConfigMap an Ingress names, if any, and reads it. Both are `NAMESPACE/NAME`. Throws the API's errors. */
  use(ingress: string, configMap: string | undefined): Promise<void>;
  get(namespace: string, name: string): ConfigMap | undefined;
  stop(): void;
}

/** `changed` is called with the Ingresses whose ConfigMap has changed. */
export function createCustomHeaderMaps(
  { cache, client }: { cache: ServerCache; client: Client },
  changed: (ingresses: readonly string[]) => void,
): CustomHeaderMaps {
  const reader = createReferencedObjectReader<ConfigMap>(client, CONFIG_MAPS);
  /** The ConfigMap of each Ingress that names one. */
  const named = new Map<string, string>();
  /** Clusters have many ConfigMaps, so they are watched only while an Ingress names one. */
  let watch: Informer<MetadataOnlyObject> | undefined;

  const usersOf = (configMap: string): string[] => [...named].flatMap(([user, one]) => (one === configMap ? user : []));

  function forget(configMap: string): void {
    if (reader.forget(configMap)) changed(usersOf(configMap));
  }

  function startWatch(): Informer<MetadataOnlyObject> {
    const started = cache.metadata(CONFIG_MAPS);
    started.onChange((_, { metadata }) => forget(`${metadata?.namespace}/${metadata?.name}`));
    started.start();
    // What was read before the watch began may have changed unseen.
    void started.synced().then(() => new Set(named.values()).forEach(forget));
    return started;
  }

  function stop(): void {
    watch?.stop();
    watch = undefined;
  }

  return {
    async use(ingress, configMap) {
      const before = named.get(ingress);
      if (configMap === undefined) named.delete(ingress);
      else named.set(ingress, configMap);
      if (before !== undefined && before !== configMap && usersOf(before).length === 0) reader.drop(before);
      if (named.size === 0) stop();
      else watch ??= startWatch();
      if (configMap !== undefined) await reader.load([configMap]);
    },
    get: (namespace, name) => reader.get(namespace, name),
    stop,
  };
}
