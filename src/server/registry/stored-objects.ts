/**
 * Finds the stored objects that writes are checked against: policies, webhooks, quotas, limits, classes and accounts.
 * Each version is decoded once, and a result is reused until the store changes, because every write of a batch makes
 * the same lookups. The returned objects are shared and must not be modified.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { objectKeyRange, objectStoreKey } from './keys.ts';
import type { DecodedObjectCache, NamedObject } from './reads/raw.ts';

export class StoredObjectCache {
  readonly #decoded: DecodedObjectCache;
  #view: StoreView | undefined;
  #revision = -1;
  /** Results by kind, then by namespace; '' means all namespaces. */
  readonly #found = new Map<ApiKind, Map<string, readonly NamedObject[]>>();

  constructor(decoded: DecodedObjectCache) {
    this.#decoded = decoded;
  }

  /**
   * Returns the objects of a kind in key order. Admission must apply every rule, so only a caller that reports an
   * overlong list may set the limit `most`.
   */
  all(
    view: StoreView,
    kind: ApiKind,
    { namespace, most = 0 }: { namespace?: string | undefined; most?: number } = {},
  ): readonly NamedObject[] {
    if (view !== this.#view || view.revision !== this.#revision) {
      this.#found.clear();
      this.#view = view;
      this.#revision = view.revision;
    }
    let found = this.#found.get(kind);
    if (found === undefined) this.#found.set(kind, (found = new Map<string, readonly NamedObject[]>()));
    let objects = found.get(namespace ?? '');
    if (objects === undefined) {
      const { items } = view.range({
        ...objectKeyRange(kind, namespace),
        limit: most,
        bytesMax: Infinity,
        uncounted: true,
      });
      objects = items.map(({ value }) => this.#decoded.peek(kind, value));
      found.set(namespace ?? '', objects);
    }
    return objects;
  }

  one(view: StoreView, kind: ApiKind, namespace: string | undefined, name: string): NamedObject | undefined {
    const value = view.get(objectStoreKey(kind, namespace, name));
    return value === undefined ? undefined : this.#decoded.peek(kind, value);
  }
}
