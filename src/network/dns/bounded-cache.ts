/**
 * Results of look-ups, for as long as they hold. They are kept in two generations: when the younger one is full, the older one is
 * dropped with all entries that were not read since. So reading an entry that is in use moves nothing.
 */

export interface BoundedCache<T, K = string> {
  get(key: K): T | undefined;
  set(key: K, value: T): void;
  clear(): void;
  readonly size: number;
}

export function createBoundedCache<T, K = string>(entriesMax: number): BoundedCache<T, K> {
  const generationMax = Math.ceil(entriesMax / 2);
  let young = new Map<K, T>();
  let old = new Map<K, T>();

  function put(key: K, value: T): void {
    if (young.size >= generationMax && !young.has(key)) {
      old = young;
      young = new Map();
    }
    young.set(key, value);
  }

  return {
    get(key) {
      const value = young.get(key);
      if (value !== undefined) return value;
      const kept = old.get(key);
      if (kept === undefined) return undefined;
      old.delete(key);
      put(key, kept);
      return kept;
    },
    set(key, value) {
      old.delete(key);
      put(key, value);
    },
    clear() {
      young.clear();
      old.clear();
    },
    get size() {
      return young.size + old.size;
    },
  };
}
