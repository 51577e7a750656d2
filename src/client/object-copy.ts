/**
 * A cache of objects by key and by index, with a callback for every change. An informer fills it, and views read it.
 */
import type { KubeObject } from '#src/api/object.ts';
import { labelMapMatcher } from '#src/api/selectors.ts';
import { indexByNamespace } from './indices.ts';

export type ChangeType = 'ADDED' | 'MODIFIED' | 'DELETED';

/**
 * A callback for a change in the cache. `previous` is the previously cached object, undefined for ADDED. For DELETED,
 * `object` is the last known state.
 */
export type ChangeHandler<T> = (type: ChangeType, object: T, previous: T | undefined) => void;

/** Returns the keys that an object is found under, e.g. the name of its node. */
export type IndexFunction<T> = (object: T) => readonly string[];

/** Returns an object's cache key: `namespace/name`, or `name` for an object without a namespace. */
export function objectCacheKey(object: KubeObject): string {
  return namespacedCacheKey(object.metadata?.namespace, object.metadata?.name ?? '');
}

export function namespacedCacheKey(namespace: string | undefined, name: string): string {
  return namespace === undefined || namespace === '' ? name : `${namespace}/${name}`;
}

/**
 * The maximum number of label names that get an index. Each index adds a little cost to every change, and only a few,
 * such as `app`, are needed.
 */
export const LABEL_INDICES_MAX = 16;

export class IndexedObjectCache<T extends KubeObject> {
  /** The objects in the order in which they were first seen. */
  readonly #objects = new Map<string, T>();
  readonly #indices = new Map<IndexFunction<T>, Map<string, Map<string, T>>>();
  /** The indices of labels, by the name of the label. */
  readonly #byLabel = new Map<string, IndexFunction<T>>();
  readonly #handlers = new Set<ChangeHandler<T>>();
  readonly #onThrow: (error: unknown) => void;

  constructor(onThrow: (error: unknown) => void) {
    this.#onThrow = onThrow;
  }

  get(key: string): T | undefined {
    return this.#objects.get(key);
  }

  list(): T[] {
    return [...this.#objects.values()];
  }

  entries(): IterableIterator<[string, T]> {
    return this.#objects.entries();
  }

  /** Adds an index. Readers that pass the same function share one index. */
  addIndex(keysOf: IndexFunction<T>): void {
    if (this.#indices.has(keysOf)) return;
    const index = new Map<string, Map<string, T>>();
    this.#indices.set(keysOf, index);
    for (const [key, object] of this.#objects) for (const value of keysOf(object)) enter(index, value, key, object);
  }

  byIndex(keysOf: IndexFunction<T>, value: string): T[] {
    return [...(this.#indices.get(keysOf)?.get(value)?.values() ?? [])];
  }

  /**
   * Returns the objects of a namespace that have all of these labels. It scans only the objects that have the rarest of
   * the labels.
   */
  withLabels(namespace: string, labels: Record<string, string>): T[] {
    let fewest: ReadonlyMap<string, T> | undefined;
    for (const [name, value] of Object.entries(labels)) {
      const index = this.#labelIndex(name);
      if (index === undefined) continue;
      const found = index.get(namespacedCacheKey(namespace, value));
      if (found === undefined) return [];
      if (fewest === undefined || found.size < fewest.size) fewest = found;
    }
    const matcher = labelMapMatcher(labels);
    const among = fewest === undefined ? this.#ofNamespace(namespace) : [...fewest.values()];
    return among.filter(({ metadata }) => matcher.matches(metadata?.labels));
  }

  #ofNamespace(namespace: string): T[] {
    this.addIndex(indexByNamespace);
    return this.byIndex(indexByNamespace, namespace);
  }

  /**
   * Returns the index of a label, creating it on first use. Returns undefined if the maximum number of label indices
   * has been reached.
   */
  #labelIndex(name: string): ReadonlyMap<string, ReadonlyMap<string, T>> | undefined {
    let keysOf = this.#byLabel.get(name);
    if (keysOf === undefined) {
      if (this.#byLabel.size === LABEL_INDICES_MAX) return undefined;
      keysOf = ({ metadata }) => {
        const value = metadata?.labels?.[name];
        return value === undefined ? [] : [namespacedCacheKey(metadata?.namespace, value)];
      };
      this.#byLabel.set(name, keysOf);
      this.addIndex(keysOf);
    }
    return this.#indices.get(keysOf);
  }

  /**
   * Calls the handler for every change, and at once for every object that is already there. Returns a function that removes it.
   */
  onChange(handler: ChangeHandler<T>): () => void {
    this.#handlers.add(handler);
    for (const object of this.#objects.values()) this.#call(handler, 'ADDED', object, undefined);
    return () => this.#handlers.delete(handler);
  }

  put(object: T): void {
    const key = objectCacheKey(object);
    const previous = this.#objects.get(key);
    if (previous !== undefined && previous.metadata?.resourceVersion === object.metadata?.resourceVersion) return;
    if (previous !== undefined && previous.metadata?.uid !== object.metadata?.uid) {
      this.drop(key);
      this.put(object);
      return;
    }
    this.#objects.set(key, object);
    for (const [keysOf, index] of this.#indices) {
      const values = keysOf(object);
      if (previous !== undefined)
        for (const value of keysOf(previous)) if (!values.includes(value)) leave(index, value, key);
      for (const value of values) enter(index, value, key, object);
    }
    this.#emit(previous === undefined ? 'ADDED' : 'MODIFIED', object, previous);
  }

  drop(key: string, last?: T): void {
    const previous = this.#objects.get(key);
    if (previous === undefined) return;
    this.#objects.delete(key);
    for (const [keysOf, index] of this.#indices) for (const value of keysOf(previous)) leave(index, value, key);
    this.#emit('DELETED', last ?? previous, previous);
  }

  #emit(type: ChangeType, object: T, previous: T | undefined): void {
    for (const handler of this.#handlers) this.#call(handler, type, object, previous);
  }

  #call(handler: ChangeHandler<T>, type: ChangeType, object: T, previous: T | undefined): void {
    try {
      handler(type, object, previous);
    } catch (error) {
      this.#onThrow(error);
    }
  }
}

function enter<T>(index: Map<string, Map<string, T>>, value: string, key: string, object: T): void {
  const bucket = index.get(value);
  if (bucket === undefined) index.set(value, new Map([[key, object]]));
  else bucket.set(key, object);
}

function leave<T>(index: Map<string, Map<string, T>>, value: string, key: string): void {
  const bucket = index.get(value);
  bucket?.delete(key);
  if (bucket?.size === 0) index.delete(value);
}
