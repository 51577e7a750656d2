/**
 * The node's copy of the stored objects. Each resource is listed, watched and decoded once, however many parts read it, so that
 * memory grows with the objects alone. Readers have views, with indices of their own and, if they like, of some of the objects
 * only.
 * The objects are shared by all readers: never change one. They come without managedFields, which no reader needs and which are
 * half of an object; an update without them leaves them as they are.
 * Owns: one informer for each resource, for as long as it has a reader.
 * Imports: std, ports, api, the Client.
 * Read next: informer.ts, indices.ts.
 */
import type { NetworkPod } from '#src/api/network-pod.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import { assert } from '#src/base/fault.ts';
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
import type { Client } from './client.ts';
import { byNode } from './indices.ts';
import { createInformer, type Informer, reportThrows } from './informer.ts';
import { type ChangeHandler, type IndexFunction, keyOf, ObjectCopy } from './object-copy.ts';

type NotHeld = 'only metadata is held: ask the cache for whole()';

/** These members do not exist; they are declared so that the compiler stops code that reads or casts them. */
export interface MetadataOnly extends KubeObject {
  readonly spec: NotHeld;
  readonly status: NotHeld;
  readonly data: NotHeld;
}

export interface ViewOptions<T extends KubeObject> {
  indices?: Record<string, IndexFunction<T>>;
  /** Only the objects that `index` puts under `key`. */
  only?: Only<T>;
}

interface Only<T> {
  index: IndexFunction<T>;
  key: string;
}

/** Resources of which every node holds all objects, since they concern its Pods wherever others run. */
const SHARED = {
  services: SERVICES,
  endpointSlices: ENDPOINT_SLICES,
  networkPolicies: { group: 'networking.k8s.io', version: 'v1', resource: 'networkpolicies' },
  namespaces: NAMESPACES,
  nodes: NODES,
} as const satisfies Record<string, ResourceRef>;

/**
 * The copies that every node has, agents too. Each method names its scope: an object that is missing in `podsOf` may run
 * elsewhere, and what `networkPods` gives of it is all that this node may see. The API distinguishes the two: 404 for an
 * object that does not exist, 403 for one that is not for this node (registry/node-view.ts).
 */
export interface NodeCache {
  shared<T extends KubeObject>(name: keyof typeof SHARED, options?: ViewOptions<T>): Informer<T>;
  /** The Pods that are bound to this node, with all their fields. */
  podsOf(nodeName: string): Informer<Pod>;
  /** The Pods of the whole cluster, as far as packet rules and names need them. */
  networkPods(options?: ViewOptions<NetworkPod>): Informer<NetworkPod>;
  /** The volumes that are directories of this node; on servers all volumes. */
  volumesOf(nodeName: string): Informer<PersistentVolume>;
}

/** The copies of a server, which holds the whole state. */
export interface Cache extends NodeCache {
  /** Objects with all their fields. Ask for this before anything starts: it decides what is kept in memory. */
  whole<T extends KubeObject>(resource: ResourceRef, options?: ViewOptions<T>): Informer<T>;
  /** Names, owners and finalizers, for readers of every kind. Secrets, for example, need no second copy on each node. */
  metadata(resource: ResourceRef): Informer<MetadataOnly>;
}

export interface CacheSetup {
  /** The identity of this client may read everything. */
  client: Client;
  clock: Clock;
  log: Log;
  random: Random;
}

export function createCache(setup: CacheSetup): Cache {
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
  const whole = <T extends KubeObject>(resource: ResourceRef, options: ViewOptions<T> = {}): View<T> => {
    const source = sourceOf(resource);
    source.hold((options.only as Only<KubeObject> | undefined) ?? 'all');
    return new View<T>(source, options);
  };
  return {
    whole,
    shared: (name, options) => whole(SHARED[name], options),
    podsOf: (nodeName) => whole<Pod>(PODS, { only: { index: byNode, key: nodeName } }),
    networkPods: (options) => whole<NetworkPod>(PODS, options),
    volumesOf: () => whole<PersistentVolume>(PERSISTENT_VOLUMES),
    metadata: (resource) => new View<MetadataOnly>(sourceOf(resource), {}),
  };
}

/** The one copy of a resource, which all its views read. */
class Source {
  readonly resource: ResourceRef;
  readonly copy: ObjectCopy<KubeObject>;
  readonly informer: Informer<KubeObject>;
  readonly #end: () => void;
  /** The objects that are kept with all fields; of the others only metadata is kept. */
  #whole: 'all' | Only<KubeObject>[] = [];
  #readers = 0;

  constructor(setup: CacheSetup, resource: ResourceRef, end: () => void) {
    this.resource = resource;
    this.#end = end;
    this.copy = new ObjectCopy(reportThrows({ ...setup, resource }));
    const options = { isLean: true, keep: (object: KubeObject) => this.#keep(object) };
    this.informer = createInformer({ ...setup, resource, options, copy: this.copy });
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

  #keep(object: KubeObject): KubeObject {
    const isWhole = this.#whole === 'all' || this.#whole.some((only) => isIn(object, only));
    return isWhole ? withoutManagedFields(object) : metadataOnly(object);
  }
}

class View<T extends KubeObject> implements Informer<T> {
  readonly resource: ResourceRef;
  readonly #source: Source;
  readonly #copy: ObjectCopy<T>;
  readonly #indices: Record<string, IndexFunction<T>>;
  readonly #only: Only<T> | undefined;
  readonly #removals = new Set<() => void>();
  #state: 'new' | 'running' | 'stopped' = 'new';

  constructor(source: Source, { indices = {}, only }: ViewOptions<T>) {
    this.#source = source;
    this.resource = source.resource;
    // This view reads objects that are whole, or has a type that says they are not.
    this.#copy = source.copy as unknown as ObjectCopy<T>;
    this.#indices = indices;
    this.#only = only;
    for (const keysOf of Object.values(indices)) this.#copy.addIndex(keysOf);
    if (only !== undefined) this.#copy.addIndex(only.index);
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
    const object = this.#copy.get(keyOf(namespace, name));
    return object !== undefined && this.#has(object) ? object : undefined;
  }

  list(): T[] {
    return this.#only === undefined ? this.#copy.list() : this.#copy.byIndex(this.#only.index, this.#only.key);
  }

  byIndex(index: string, key: string): T[] {
    const keysOf = this.#indices[index];
    assert(keysOf !== undefined, `there is no index '${index}' of ${this.resource.resource}`);
    const found = this.#copy.byIndex(keysOf, key);
    return this.#only === undefined ? found : found.filter((object) => this.#has(object));
  }

  withLabels(namespace: string, labels: Record<string, string>): T[] {
    const found = this.#copy.withLabels(namespace, labels);
    return this.#only === undefined ? found : found.filter((object) => this.#has(object));
  }

  onChange(handler: ChangeHandler<T>): () => void {
    const end = this.#copy.onChange(this.#only === undefined ? handler : this.#selected(handler));
    this.#removals.add(end);
    return () => {
      this.#removals.delete(end);
      end();
    };
  }

  #has(object: T): boolean {
    return this.#only === undefined || isIn(object, this.#only);
  }

  /** An object that enters the selection is ADDED and one that leaves it is DELETED, as in watches with a selector. */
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

/** The metrics of Secrets report their creation time and type. */
function metadataOnly({ apiVersion, kind, metadata = {}, type }: KubeObject & { type?: unknown }): KubeObject {
  const { name, namespace, uid, resourceVersion, ownerReferences, finalizers } = metadata;
  const { creationTimestamp, deletionTimestamp } = metadata;
  const times = { creationTimestamp, deletionTimestamp };
  const kept = { name, namespace, uid, resourceVersion, ownerReferences, finalizers, ...times };
  const set = Object.fromEntries(Object.entries(kept).filter(([, value]) => value !== undefined));
  return {
    ...(apiVersion === undefined ? {} : { apiVersion }),
    ...(kind === undefined ? {} : { kind }),
    ...(typeof type === 'string' ? { type } : {}),
    metadata: set,
  };
}
