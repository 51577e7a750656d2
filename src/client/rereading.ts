/**
 * A client for work that reads the same objects repeatedly. The first read of an object, and any read of a missing
 * object, is confirmed by the leader. Later reads use this node's applied state, which is never older than that first
 * read. An idle cluster therefore sends no messages for such work.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Client } from './client.ts';

export function createRepeatedReadClient(client: Client): Client {
  /**
   * For each object, this node's applied revision at the time when the object was read. An object without an entry is
   * read with the leader's confirmation.
   */
  const seen = new BoundedCache<string, string>({ bytesMax: MIB });

  function note(key: string): void {
    const revision = client.revision();
    seen.delete(key);
    // An agent's client has no revision, because it switches between servers.
    if (revision > 0) seen.set(key, String(revision));
  }

  return {
    ...client,
    async get<T extends KubeObject>(
      resource: ResourceRef,
      name: string,
      options: { namespace?: string; resourceVersion?: string } = {},
    ): Promise<T> {
      const key = [resource.group, resource.resource, options.namespace, name].join('/');
      const resourceVersion = options.resourceVersion ?? seen.get(key);
      try {
        const found = await client.get<T>(resource, name, { ...options, ...(resourceVersion && { resourceVersion }) });
        note(key);
        return found;
      } catch (error) {
        if (isApiError(error, 'NotFound')) note(key);
        else seen.delete(key);
        throw error;
      }
    },
  };
}
