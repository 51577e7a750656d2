/**
 * Finds the stored objects that writes are checked against: policies, webhooks, quotas, limits, classes, accounts. Each version is
 * decoded once, and a result is reused as long as the store has not changed, since every write of a batch asks the same. The
 * objects are shared: never change one.
 */
import type { Kind } from '#src/api/kinds.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { objectKey, objectRange } from './keys.ts';
import type { DecodedCache, NamedObject } from './raw.ts';

export class Lookups {
  readonly #decoded: DecodedCache;
  #view: StoreView | undefined;
  #revision = -1;
  /** Results by kind, then by namespace; '' means all namespaces. */
  readonly #found = new Map<Kind, Map<string, readonly NamedObject[]>>();

  constructor(decoded: DecodedCache) {
    this.#decoded = decoded;
  }

  /** In the order of their keys. Rules must all be applied, so only a caller that reports a longer list may name `most`. */
  all(
    view: StoreView,
    kind: Kind,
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
        ...objectRange(kind, namespace),
        limit: most,
        bytesMax: Infinity,
        uncounted: true,
      });
      objects = items.map(({ value }) => this.#decoded.peek(kind, value));
      found.set(namespace ?? '', objects);
    }
    return objects;
  }

  one(view: StoreView, kind: Kind, namespace: string | undefined, name: string): NamedObject | undefined {
    const value = view.get(objectKey(kind, namespace, name));
    return value === undefined ? undefined : this.#decoded.peek(kind, value);
  }
}
