/**
 * Reads the Secrets and ConfigMaps that Ingresses and Gateways refer to, one by one, because a node needs only a few of
 * the cluster's.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';

export interface ReferencedObjectReader<T> {
  /** Loads the wanted objects, like `load`, and drops all other objects from the cache. */
  read(wanted: Iterable<string>): Promise<void>;
  /**
   * Reads the `wanted` objects (NAMESPACE/NAME) that are not cached yet or have changed. An object that cannot be
   * decrypted keeps its previous version or is treated as missing, and is read again next time. Throws the API's other
   * errors except 404.
   */
  load(wanted: Iterable<string>): Promise<void>;
  get(namespace: string, name: string): T | undefined;
  /** Returns the reason why an older version of the object is in use; undefined if the newest is. */
  spoiled(namespace: string, name: string): string | undefined;
  /** Whether the object has to be read again. */
  isDue(key: string): boolean;
  /** Marks an object as changed. Returns true if it is one of the wanted objects. */
  forget(key: string): boolean;
  /** Forgets an object that is no longer needed. */
  drop(key: string): void;
}

/** The cached version of an object: its newest version, or an earlier one with the reason for keeping it. */
export interface RetainedObjectVersion<T> {
  object: T;
  why?: string;
}

export function createReferencedObjectReader<T extends KubeObject>(
  client: Client,
  resource: ResourceRef,
  choose: (now: T, before: T | undefined) => RetainedObjectVersion<T> = (object) => ({ object }),
): ReferencedObjectReader<T> {
  /** The cached objects. `object` is undefined for an object that does not exist. */
  const known = new Map<string, Partial<RetainedObjectVersion<T>> & { isStale: boolean }>();
  let reading: string | undefined;
  /** True if the object changed while it was being read, so that the response may be outdated. */
  let isOvertaken = false;

  async function readOne(key: string): Promise<void> {
    const before = known.get(key);
    const [namespace = '', name = ''] = key.split('/');
    reading = key;
    isOvertaken = false;
    try {
      const now = await client.get<T>(resource, name, { namespace });
      known.set(key, { ...choose(now, before?.object), isStale: isOvertaken });
    } catch (error) {
      if (isApiError(error, 'NotFound')) known.set(key, { isStale: isOvertaken });
      // An object that cannot be decrypted must not prevent the other objects from being served.
      else if (!isApiError(error, 'InternalError')) throw error;
      else if (before?.object !== undefined)
        known.set(key, { ...before, isStale: true, why: 'cannot be decrypted, and is used as it was before' });
      else known.delete(key);
    } finally {
      reading = undefined;
    }
  }

  const reader: ReferencedObjectReader<T> = {
    async read(wanted) {
      const keys = new Set(wanted);
      for (const key of known.keys()) if (!keys.has(key)) known.delete(key);
      await reader.load(keys);
    },
    async load(wanted) {
      for (const key of wanted) if (reader.isDue(key)) await readOne(key);
    },
    get: (namespace, name) => known.get(`${namespace}/${name}`)?.object,
    spoiled: (namespace, name) => known.get(`${namespace}/${name}`)?.why,
    isDue: (key) => known.get(key)?.isStale !== false,
    forget(key) {
      if (key === reading) isOvertaken = true;
      const one = known.get(key);
      if (one !== undefined) one.isStale = true;
      return one !== undefined || key === reading;
    },
    drop: (key) => void known.delete(key),
  };
  return reader;
}
