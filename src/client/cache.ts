/**
 * The node's shared cache of stored objects. Each resource is listed, watched and decoded once, however many components
 * read it, so memory grows only with the objects. Each reader gets a view with its own indices, optionally limited to a
 * subset of the objects.
 * The objects are shared by all readers: never modify one. They have no managedFields, which no reader needs and which
 * make up half of an object; an update without managedFields leaves the stored ones unchanged.
 * Owns: one informer per resource, for as long as it has a reader.
 * Imports: base, ports, api, the Client.
 * Read next: informer.ts, indices.ts.
 */
import type { PodNetworkView } from '#src/api/network-pod.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import { assert } from '#src/base/errors.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import {
  ENDPOINT_SLICES,
  NAMESPACES,
  NODES,
  PERSISTENT_VOLUMES,
  PODS,
  SERVICES,
  type ResourceRef,
} from '#src/api/resources.ts';
import type { Client, ListOptions } from './client.ts';
import { indexByName, indexByNodeName, indexByType } from './indices.ts';
import { createHandlerErrorLogger, createInformer, type Informer } from './informer.ts';
import { stripToCoreMetadata } from './metadata-only.ts';
import { type ChangeHandler, IndexedObjectCache, type IndexFunction, namespacedCacheKey } from './object-copy.ts';

type NotHeld = 'only metadata is held: ask the cache for whole()';

/**
 * An object of which only the metadata is cached. Its other members do not exist; they are declared so that the
 * compiler rejects code that reads or casts them.
 */
export interface MetadataOnlyObject extends KubeObject {
  readonly spec: NotHeld;
  readonly status: NotHeld;
  readonly data: NotHeld;
}

export interface CacheViewOptions<T extends KubeObject> {
  indices?: Record<string, IndexFunction<T>>;
  /** Limits the view to the objects that `index` lists under `key`. */
  only?: Only<T>;
}

interface Only<T> {
  index: IndexFunction<T>;
  key: string;
}

/** The resources that every node caches in full, because any object of them may affect the node's Pods. */
const SHARED = {
  services: SERVICES,
  endpointSlices: ENDPOINT_SLICES,
  networkPolicies: { group: 'networking.k8s.io', version: 'v1', resource: 'networkpolicies' },
  namespaces: NAMESPACES,
  nodes: NODES,
} as const satisfies Record<string, ResourceRef>;

/**
 * The caches that every node has, including agents. Each method has its own scope: a Pod that is missing from `podsOf`
 * may run on another node, and `networkPods` returns only the fields of that Pod that this node may see. The API
 * responds with 404 for an object that does not exist, and with 403 for an object that this node may not see
 * (registry/auth/node-view.ts).
 */
export interface NodeCache {
  shared<T extends KubeObject>(name: keyof typeof SHARED, options?: CacheViewOptions<T>): Informer<T>;
  /** The Pods that are bound to this node, with all their fields. */
  podsOf(nodeName: string): Informer<Pod>;
  /** The Pods of the whole cluster, with only the fields that packet rules and DNS names need. */
  networkPods(options?: CacheViewOptions<PodNetworkView>): Informer<PodNetworkView>;
  /** The PersistentVolumes that are directories on this node; on servers, all PersistentVolumes. */
  volumesOf(nodeName: string): Informer<PersistentVolume>;
}

/** The cache of a server, which has the whole cluster state. */
export interface ServerCache extends NodeCache {
  /**
   * Returns a view of objects with all their fields. Call this before any informer starts, because it decides what is
   * kept in memory.
   */
  whole<T extends KubeObject>(resource: ResourceRef, options?: CacheViewOptions<T>): Informer<T>;
  /**
   * Returns a view with only names, owners and finalizers, for readers that watch every kind. Secrets, for example,
   * then need no second copy on each node.
   */
  metadata(resource: ResourceRef): Informer<MetadataOnlyObject>;
}

export interface CacheSetup {
  /** A client whose identity may read everything. */
  client: Client;
  clock: Clock;
  log: Log;
  random: Random;
}

export function createServerCache(setup: CacheSetup): ServerCache {
  const sources = new Map<string, Source>();
  const sourceOf = (resource: ResourceRef): Source => {
    const name = `${resource.group}/${resource.version}/${resource.resource}`;
    const known = sources.get(name);
    if (known !== undefined) return known;
    const source = new Source(setup, resource, () => {
      if (sources.get(name) === source) sources.delete(name);
    });
    sources.set(name, source);
    return source;
  };
  const whole = <T extends KubeObject>(resource: ResourceRef, options: CacheViewOptions<T> = {}): View<T> => {
    const source = sourceOf(resource);
    source.hold((options.only as Only<KubeObject> | undefined) ?? 'all');
    return new View<T>(source, options);
  };
  return {
    whole,
    shared: (name, options) => whole(SHARED[name], options),
    podsOf: (nodeName) => whole<Pod>(PODS, { only: { index: indexByNodeName, key: nodeName } }),
    networkPods: (options) => whole<PodNetworkView>(PODS, options),
    volumesOf: () => whole<PersistentVolume>(PERSISTENT_VOLUMES),
    metadata: (resource) => new View<MetadataOnlyObject>(sourceOf(resource), {}),
  };
}

/** The single cached copy of a resource, which all its views read. */
class Source {
  readonly resource: ResourceRef;
  readonly cache: IndexedObjectCache<KubeObject>;
  readonly informer: Informer<KubeObject>;
  readonly #end: () => void;
  /** The objects that are cached with all fields. For all other objects only the metadata is cached. */
  #whole: 'all' | Only<KubeObject>[] = [];
  #readers = 0;

  constructor(setup: CacheSetup, resource: ResourceRef, end: () => void) {
    this.resource = resource;
    this.#end = end;
    this.cache = new IndexedObjectCache(createHandlerErrorLogger({ ...setup, resource }));
    const options = {
      isLean: true,
      metadataOnly: () => this.#metadataOnly(),
      keep: (object: KubeObject) => this.#keep(object),
    };
    this.informer = createInformer({ ...setup, resource, options, cache: this.cache });
  }

  hold(what: 'all' | Only<KubeObject>): void {
    if (this.#whole === 'all') return;
    const { resource } = this.resource;
    assert(this.#readers === 0, `of ${resource} only metadata is held; ask for all of it before the cache starts`);
    if (what === 'all') this.#whole = 'all';
    else this.#whole.push(what);
  }

  start(): void {
    this.#readers += 1;
    if (this.#readers === 1) this.informer.start();
  }

  stop(): void {
    this.#readers -= 1;
    if (this.#readers > 0) return;
    this.informer.stop();
    this.#end();
  }

  /** Any index other than the name or the type needs the whole object to decide whether it is held. */
  #metadataOnly(): ListOptions['metadataOnly'] {
    const whole = this.#whole;
    if (whole === 'all' || whole.some(({ index }) => index !== indexByType && index !== indexByName)) return undefined;
    const keysOf = (wanted: IndexFunction<KubeObject>): string[] =>
      whole.filter(({ index }) => index === wanted).map(({ key }) => key);
    return { exceptTypes: keysOf(indexByType), exceptNames: keysOf(indexByName) };
  }

  #keep(object: KubeObject): KubeObject {
    const isWhole = this.#whole === 'all' || this.#whole.some((only) => isIn(object, only));
    return isWhole ? withoutManagedFields(object) : stripToCoreMetadata(object);
  }
}

class View<T extends KubeObject> implements Informer<T> {
  readonly resource: ResourceRef;
  readonly #source: Source;
  readonly #cache: IndexedObjectCache<T>;
  readonly #indices: Record<string, IndexFunction<T>>;
  readonly #only: Only<T> | undefined;
  readonly #removals = new Set<() => void>();
  #state: 'new' | 'running' | 'stopped' = 'new';

  constructor(source: Source, { indices = {}, only }: CacheViewOptions<T>) {
    this.#source = source;
    this.resource = source.resource;
    // The cast is safe: this view either reads complete objects or has the metadata-only type.
    this.#cache = source.cache as unknown as IndexedObjectCache<T>;
    this.#indices = indices;
    this.#only = only;
    for (const keysOf of Object.values(indices)) this.#cache.addIndex(keysOf);
    if (only !== undefined) this.#cache.addIndex(only.index);
  }

  start(): void {
    assert(this.#state !== 'stopped', `a view of ${this.resource.resource} that was stopped is not started again`);
    if (this.#state === 'running') return;
    this.#state = 'running';
    this.#source.start();
  }

  stop(): void {
    for (const remove of this.#removals) remove();
    this.#removals.clear();
    if (this.#state === 'running') this.#source.stop();
    this.#state = 'stopped';
  }

  synced(): Promise<void> {
    return this.#source.informer.synced();
  }

  isSynced(): boolean {
    return this.#source.informer.isSynced();
  }

  caughtUp(): Promise<void> {
    return this.#source.informer.caughtUp();
  }

  resourceVersion(): string {
    return this.#source.informer.resourceVersion();
  }

  get(namespace: string | undefined, name: string): T | undefined {
    const object = this.#cache.get(namespacedCacheKey(namespace, name));
    return object !== undefined && this.#has(object) ? object : undefined;
  }

  list(): T[] {
    return this.#only === undefined ? this.#cache.list() : this.#cache.byIndex(this.#only.index, this.#only.key);
  }

  byIndex(index: string, key: string): T[] {
    const keysOf = this.#indices[index];
    assert(keysOf !== undefined, `there is no index '${index}' of ${this.resource.resource}`);
    const found = this.#cache.byIndex(keysOf, key);
    return this.#only === undefined ? found : found.filter((object) => this.#has(object));
  }

  withLabels(namespace: string, labels: Record<string, string>): T[] {
    const found = this.#cache.withLabels(namespace, labels);
    return this.#only === undefined ? found : found.filter((object) => this.#has(object));
  }

  onChange(handler: ChangeHandler<T>): () => void {
    const end = this.#cache.onChange(this.#only === undefined ? handler : this.#selected(handler));
    this.#removals.add(end);
    return () => {
      this.#removals.delete(end);
      end();
    };
  }

  #has(object: T): boolean {
    return this.#only === undefined || isIn(object, this.#only);
  }

  /**
   * Wraps a handler so that an object that enters the selection is ADDED and an object that leaves it is DELETED, as in
   * a watch with a selector.
   */
  #selected(handler: ChangeHandler<T>): ChangeHandler<T> {
    return (type, object, previous) => {
      const before = previous !== undefined && this.#has(previous) ? previous : undefined;
      if (type !== 'DELETED' && this.#has(object)) handler(before === undefined ? 'ADDED' : 'MODIFIED', object, before);
      else if (before !== undefined) handler('DELETED', object, before);
    };
  }
}

const isIn = <T>(object: T, { index, key }: Only<T>): boolean => index(object).includes(key);

function withoutManagedFields(object: KubeObject): KubeObject {
  if (object.metadata?.managedFields === undefined) return object;
  const { managedFields: _theirs, ...metadata } = object.metadata;
  return { ...object, metadata };
}
