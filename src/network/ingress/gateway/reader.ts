/** Reads the Secrets and ConfigMaps that Ingresses and Gateways name, one by one, since a node needs few of those in a cluster. */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';

export interface ObjectReader<T> {
  /** As `load`, and forgets all others. */
  read(wanted: Iterable<string>): Promise<void>;
  /**
   * Reads the `wanted` objects (NAMESPACE/NAME) that are not known yet or have changed. One that cannot be decrypted stays as it was, or
   * counts as missing, and is read again the next time. Throws the API's other errors except 404.
   */
  load(wanted: Iterable<string>): Promise<void>;
  get(namespace: string, name: string): T | undefined;
  /** Returns why the object is not in its newest form; undefined if it is. */
  spoiled(namespace: string, name: string): string | undefined;
  /** Whether the object has to be read again. */
  isDue(key: string): boolean;
  /** An object has changed. Returns whether it was wanted. */
  forget(key: string): boolean;
  /** The object is no longer needed. */
  drop(key: string): void;
}

/** What is kept of an object: its newest form, or an earlier one and why that is better. */
export interface Kept<T> {
  object: T;
  why?: string;
}

export function createObjectReader<T extends KubeObject>(
  client: Client,
  resource: ResourceRef,
  choose: (now: T, before: T | undefined) => Kept<T> = (object) => ({ object }),
): ObjectReader<T> {
  /** `object` is undefined for one that does not exist. */
  const known = new Map<string, Partial<Kept<T>> & { isStale: boolean }>();
  let reading: string | undefined;
  /** The object changed while it was read: the answer may be older than the change. */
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
      // The objects of others must be served nevertheless.
      else if (!isApiError(error, 'InternalError')) throw error;
      else if (before?.object !== undefined)
        known.set(key, { ...before, isStale: true, why: 'cannot be decrypted, and is used as it was before' });
      else known.delete(key);
    } finally {
      reading = undefined;
    }
  }

  const reader: ObjectReader<T> = {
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
