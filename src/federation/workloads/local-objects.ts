/** Caches of the local objects that policies and placements refer to, for the kinds in use only. */
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { type CacheSetup, createServerCache, type ServerCache } from '#src/client/cache.ts';
import type { Informer } from '#src/client/informer.ts';
import type { OverridePolicy } from '../placement/overrides.ts';
import type { PropagationPolicy } from '../placement/policy.ts';
import {
  type ApiVersionKind,
  apiVersionKindOf,
  type PropagatedObjectKey,
  propagatedObjectKeyOf,
  haveIdenticalItems,
  StableValue,
} from './records.ts';

export const KARMADA_POLICY_GROUP = 'policy.karmada.io/v1alpha1';
const POLICIES = ['PropagationPolicy', 'ClusterPropagationPolicy'];
const OVERRIDES = ['OverridePolicy', 'ClusterOverridePolicy'];
export const KARMADA_CLUSTER_TYPE = 'cluster.karmada.io/v1alpha1/Cluster';
export const KARMADA_POLICY_TYPES = [...POLICIES, ...OVERRIDES].map((kind) => `${KARMADA_POLICY_GROUP}/${kind}`);
/** The maximum number of kinds that a federation propagates; each needs a cache in memory. */
const KINDS_MAX = 100;

/** The timeout for a watch to catch up. */
const CATCH_UP_MS = 5_000;

const typesOf = (kinds: readonly string[]): ApiVersionKind[] => kinds.map((kind) => `${KARMADA_POLICY_GROUP}/${kind}`);

export class LocalObjectCache {
  readonly #setup: CacheSetup;
  readonly #cache: ServerCache;
  readonly #changed: () => void;
  readonly #informers = new Map<ApiVersionKind, Informer<KubeObject>>();
  readonly #policies = new StableValue<KubeObject[]>(haveIdenticalItems);
  readonly #overrides = new StableValue<KubeObject[]>(haveIdenticalItems);
  /** Maps each object that was listed without `apiVersion` and `kind` to a copy that has these fields. */
  readonly #typed = new WeakMap<KubeObject, KubeObject>();

  /** `changed` is called after each change of an object that is watched. */
  constructor(setup: CacheSetup, changed: () => void) {
    this.#setup = setup;
    this.#cache = createServerCache(setup);
    this.#changed = changed;
  }

  /** Watches these types from now on, and no others. Returns true when all of them have been listed. */
  use(types: Iterable<ApiVersionKind>): boolean {
    const wanted = new Set([...types].slice(0, KINDS_MAX));
    const served = new Map(this.#setup.client.kinds().map((kind) => [apiVersionKindOf(kind), kind]));
    for (const [type, informer] of this.#informers) {
      if (wanted.has(type) && served.has(type)) continue;
      informer.stop();
      this.#informers.delete(type);
    }
    for (const type of wanted) {
      const kind = served.get(type);
      if (kind !== undefined && !this.#informers.has(type)) this.#informers.set(type, this.#begin(kind));
    }
    return [...this.#informers.values()].every((informer) => informer.isSynced());
  }

  /**
   * Waits until the caches are as new as this node's store was at the time of the call. Returns false if that takes too
   * long.
   */
  async catchUp(): Promise<boolean> {
    const late = Promise.withResolvers<boolean>();
    const timer = this.#setup.clock.after(CATCH_UP_MS, () => late.resolve(false));
    const all = Promise.all([...this.#informers.values()].map((informer) => informer.caughtUp()));
    const isInTime = await Promise.race([all.then(() => true), late.promise]);
    timer.cancel();
    return isInTime;
  }

  #begin(kind: ResourceRef): Informer<KubeObject> {
    const informer = this.#cache.whole(kind);
    informer.onChange(this.#changed);
    informer.start();
    return informer;
  }

  stop(): void {
    for (const informer of this.#informers.values()) informer.stop();
    this.#informers.clear();
  }

  /** Whether the cache of a type has synced. */
  has(type: ApiVersionKind): boolean {
    return this.#informers.get(type)?.isSynced() === true;
  }

  /** The resource of a type; undefined when this cluster does not serve it. */
  resourceOf(type: ApiVersionKind): ResourceRef | undefined {
    return this.#informers.get(type)?.resource;
  }

  /** All propagation policies. The same array is returned as long as no policy has changed. */
  policies(): PropagationPolicy[] {
    return this.#policies.of(this.#all(typesOf(POLICIES))) as PropagationPolicy[];
  }

  /** All override policies. The same array is returned as long as no override has changed. */
  overrides(): OverridePolicy[] {
    return this.#overrides.of(this.#all(typesOf(OVERRIDES))) as OverridePolicy[];
  }

  objects(): Map<PropagatedObjectKey, KubeObject> {
    const types = [...this.#informers.keys()].filter(
      (type) => type !== KARMADA_CLUSTER_TYPE && !type.startsWith(KARMADA_POLICY_GROUP),
    );
    return new Map(this.#all(types).map((object) => [propagatedObjectKeyOf(object), object]));
  }

  of<T extends KubeObject>(type: ApiVersionKind): T[] {
    return this.#all([type]) as T[];
  }

  #all(types: readonly ApiVersionKind[]): KubeObject[] {
    return types.flatMap((type) => {
      const slash = type.lastIndexOf('/');
      const head = { apiVersion: type.slice(0, slash), kind: type.slice(slash + 1) };
      return (this.#informers.get(type)?.list() ?? []).map((object) => this.#withType(object, head));
    });
  }

  #withType(object: KubeObject, head: { apiVersion: string; kind: string }): KubeObject {
    if (object.kind !== undefined && object.apiVersion !== undefined) return object;
    let typed = this.#typed.get(object);
    if (typed === undefined) this.#typed.set(object, (typed = { ...object, ...head }));
    return typed;
  }
}
