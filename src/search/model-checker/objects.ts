/**
 * The interned objects, tables and writes of the model checker. Each value exists once and has a number, so a state is
 * a few numbers, and whatever was computed from a value can be memoized under it.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';
import * as resources from '#src/api/resources.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { assert } from '#src/base/errors.ts';
import { fnvText } from '#src/base/fnv1a.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { Write, WriteOptions } from '#src/client/client.ts';
import { namespacedCacheKey } from '#src/client/object-copy.ts';
import type { CommittedLogEntry } from '#src/search/worlds/federation/log.ts';
import type { StoryKinds } from './kinds.ts';

/** The kinds that controllers watch. Each has a lane: its part of the store, its cache, and the changes between. */
export const LANE_RESOURCES = {
  Node: resources.NODES,
  Deployment: resources.DEPLOYMENTS,
  ReplicaSet: resources.REPLICA_SETS,
  StatefulSet: resources.STATEFUL_SETS,
  ControllerRevision: resources.CONTROLLER_REVISIONS,
  PersistentVolumeClaim: resources.VOLUME_CLAIMS,
  Job: resources.JOBS,
  Pod: resources.PODS,
  Service: resources.SERVICES,
  EndpointSlice: resources.ENDPOINT_SLICES,
  Endpoints: resources.ENDPOINTS,
  DaemonSet: resources.DAEMON_SETS,
  PodDisruptionBudget: resources.DISRUPTION_BUDGETS,
  CronJob: resources.CRON_JOBS,
  HorizontalPodAutoscaler: resources.AUTOSCALERS,
  PersistentVolume: resources.PERSISTENT_VOLUMES,
} satisfies Record<string, ResourceRef>;
export type LaneKind = keyof typeof LANE_RESOURCES;
export const LANE_KINDS = Object.keys(LANE_RESOURCES) as LaneKind[];
export const laneOfKind = (kind: LaneKind): number => LANE_KINDS.indexOf(kind);
export const POD_LANE = LANE_KINDS.indexOf('Pod');
export const CLAIM_LANE = LANE_KINDS.indexOf('PersistentVolumeClaim');
export const VOLUME_LANE = LANE_KINDS.indexOf('PersistentVolume');
export const NODE_LANE = LANE_KINDS.indexOf('Node');
/** The lane of all other kinds together. No controller watches them, so its cache is its store. */
export const OTHER_LANE = LANE_KINDS.length;
export const LANE_COUNT = OTHER_LANE + 1;

/** Returns the number of a resource's own lane, or -1. */
export const laneOfResource = ({ group, resource }: ResourceRef): number =>
  Object.values(LANE_RESOURCES).findIndex((one) => one.group === group && one.resource === resource);

/** The place of one name in the store. */
export interface ObjectSlot {
  readonly id: number;
  readonly lane: number;
  readonly kind: string;
  readonly resource: ApiKind;
  readonly namespace: string | undefined;
  readonly name: string;
  /** The key in a cache and in a controller's queue. */
  readonly key: string;
  /** `Kind/name`, as the user is told. */
  readonly title: string;
}

/**
 * The content of an object at some time. Its `resourceVersion` is a hash of that content, so two runs that reach the
 * same objects by different numbers of writes reach the same state. A user's reconciler may compare two of them, so in
 * its stories they count the object's writes.
 */
export interface ObjectVersion {
  readonly id: number;
  readonly slot: ObjectSlot;
  readonly object: KubeObject;
  readonly mentions: Mentions;
  /** A log whose store holds this version, and the real `resourceVersion` and the managers that it has there. */
  readonly stored: {
    readonly entries: readonly CommittedLogEntry[];
    readonly resourceVersion: string;
    readonly managedFields: NonNullable<ObjectMeta['managedFields']>;
  };
  /** The number of writes that led to it, in a search without reductions or with a reconciler; otherwise 0. */
  readonly serial: number;
}

export interface ObjectChange {
  readonly slot: ObjectSlot;
  /** Undefined for a deletion. */
  readonly to: ObjectVersion | undefined;
}

/** The uids and slots to which a value refers. A name or uid may be given out again once nothing mentions it. */
export type Mentions = ReadonlySet<string | ObjectSlot>;

export type ApplyOptions = Pick<WriteOptions, 'fieldManager' | 'force' | 'dryRun'>;

export interface PooledWrite {
  readonly id: number;
  readonly write: Write;
  readonly options: ApplyOptions;
  /** Kontiki's controllers call the registry directly. The objects of all others are decoded first, as over HTTP. */
  readonly isOfController: boolean;
  readonly resource: ApiKind;
  readonly lane: number;
  /** Undefined for a create whose name the server generates. */
  readonly slot: ObjectSlot | undefined;
  /** The `resourceVersion` that the object must still have, if the write is conditional. */
  readonly requires: string | undefined;
  readonly mentions: Mentions;
}

const UID = /[\da-f]{8}-0000-4000-8000-\d{12}/g;

/** Returns the uid of an object. Objects of one name that anything could confuse have different incarnations. */
export function uidOf({ kind, key }: ObjectSlot, incarnation: number): string {
  const hash = (fnvText(`${kind} ${key}`) >>> 0).toString(16).padStart(8, '0');
  return `${hash}-0000-4000-8000-${String(incarnation).padStart(12, '0')}`;
}

export const uidsIn = (text: string): string[] => text.match(UID) ?? [];

/** Returns the value of a key, which `create` computes the first time. */
export function remembered<K, V>(map: Map<K, V>, key: K, create: () => V): V {
  let value = map.get(key);
  if (value === undefined) map.set(key, (value = create()));
  return value;
}

/** The objects of one lane in the store or in a cache, ordered by key. */
export class ObjectTable {
  readonly id: number;
  readonly versions: readonly ObjectVersion[];
  readonly #pool: ObjectPool;
  readonly #changed = new Map<ObjectVersion | ObjectSlot, ObjectTable>();

  constructor(pool: ObjectPool, id: number, versions: readonly ObjectVersion[]) {
    this.#pool = pool;
    this.id = id;
    this.versions = versions;
  }

  get(slot: ObjectSlot): ObjectVersion | undefined {
    for (const version of this.versions) if (version.slot === slot) return version;
    return undefined;
  }

  /** Returns the table in which the slot has this version, or is empty. */
  with(slot: ObjectSlot, version: ObjectVersion | undefined): ObjectTable {
    const known = this.#changed.get(version ?? slot);
    if (known !== undefined) return known;
    const others = this.versions.filter((one) => one.slot !== slot);
    const all = version === undefined ? others : [...others, version];
    const table = this.#pool.table(all.sort((a, b) => compareSlots(a.slot, b.slot)));
    this.#changed.set(version ?? slot, table);
    return table;
  }
}

export const compareSlots = (a: ObjectSlot, b: ObjectSlot): number =>
  (a.key === b.key ? a.resource.storagePrefix < b.resource.storagePrefix : a.key < b.key) ? -1 : 1;

export class ObjectPool {
  readonly kinds: StoryKinds;
  readonly countsWrites: boolean;
  readonly #laneKinds: readonly ApiKind[];
  readonly #slots = new Map<ApiKind, Map<string, ObjectSlot>>();
  readonly #versions = new Map<string, ObjectVersion>();
  readonly #hashes = new Set<string>();
  readonly #tables = new Map<string, ObjectTable>();
  readonly #writes = new Map<string, PooledWrite>();
  #slotCount = 0;

  constructor(kinds: StoryKinds, { countsWrites = false } = {}) {
    this.countsWrites = countsWrites;
    this.kinds = kinds;
    this.#laneKinds = Object.values(LANE_RESOURCES).map((resource) => kinds.ofResource(resource)!);
  }

  slot(lane: number, namespace: string | undefined, name: string): ObjectSlot {
    const resource = this.#laneKinds[lane];
    assert(resource !== undefined, `the kind of ${name} has a lane of its own`);
    return this.slotOf(resource, namespace, name);
  }

  /** `resource` is one of `kinds`. */
  slotOf(resource: ApiKind, namespace: string | undefined, name: string): ObjectSlot {
    const key = namespacedCacheKey(namespace, name);
    const slots = remembered(this.#slots, resource, () => new Map<string, ObjectSlot>());
    return remembered(slots, key, () => {
      const { kind } = resource;
      const place = { lane: this.laneOf(resource), namespace: namespace || undefined, name, key };
      return { id: this.#slotCount++, kind, resource, ...place, title: `${kind}/${name}` };
    });
  }

  laneOf(resource: ApiKind): number {
    const lane = this.#laneKinds.indexOf(resource);
    return lane < 0 ? OTHER_LANE : lane;
  }

  slotOfKey(lane: number, key: string): ObjectSlot {
    const slash = key.indexOf('/');
    return this.slot(lane, slash < 0 ? undefined : key.slice(0, slash), key.slice(slash + 1));
  }

  /** Pools an object that the registry has returned from a store with this log. */
  version(
    slot: ObjectSlot,
    stored: KubeObject,
    { entries, serial }: { entries: readonly CommittedLogEntry[]; serial: number },
  ): ObjectVersion {
    const { resourceVersion = '', managedFields = [], ...metadata } = stored.metadata ?? {};
    // Kontiki's controllers never read the managers, and a user's reconciler may.
    const managers = this.countsWrites && managedFields.length > 0 && { managedFields };
    const text = `${serial} ${sortedJson({ ...stored, metadata: { ...metadata, ...managers } })}`;
    // Who owns a field decides what the next server-side apply removes or refuses, and matters to no other write.
    const owners = managedFields.some(({ operation }) => operation === 'Apply')
      ? sortedJson(managedFields.map(({ time: _time, ...entry }) => sortedJson(entry)).sort())
      : '';
    const key = text + owners;
    return remembered(this.#versions, key, () => {
      const hash = String((fnvText(key) >>> 0) * 2 ** 20 + (fnvText(key, key.length) >>> 12));
      assert(!this.#hashes.has(hash), `two versions have the hash ${hash}`);
      this.#hashes.add(hash);
      // The order of keys would otherwise depend on the path by which the version was first reached.
      const object = JSON.parse(text.slice(text.indexOf(' '))) as KubeObject;
      return {
        id: this.#versions.size,
        slot,
        object: frozen({
          ...object,
          metadata: { ...object.metadata, resourceVersion: this.countsWrites ? countedVersion(slot, serial) : hash },
        }),
        mentions: new Set([slot, ...uidsIn(text)]),
        stored: { entries, resourceVersion, managedFields },
        serial,
      };
    });
  }

  table(versions: readonly ObjectVersion[]): ObjectTable {
    const key = versions.map(({ id }) => id).join();
    return remembered(this.#tables, key, () => new ObjectTable(this, this.#tables.size, versions));
  }

  write(
    write: Write,
    { isOfController = false, ...options }: ApplyOptions & { isOfController?: boolean } = {},
  ): PooledWrite {
    // A whole kind may stand for its resource, and has functions and tables that do not belong into a key.
    const resource = this.kinds.ofResource('resource' in write ? write.resource : LANE_RESOURCES.Pod);
    assert(resource !== undefined, `a story writes only kinds that its API serves, not ${JSON.stringify(write)}`);
    const text = JSON.stringify([{ ...write, resource: resource.storagePrefix }, options, isOfController]);
    return remembered(this.#writes, text, () => {
      const metadata = 'object' in write ? write.object.metadata : undefined;
      const name = ('name' in write ? write.name : undefined) ?? metadata?.name;
      const slot = name ? this.slotOf(resource, write.namespace ?? metadata?.namespace, name) : undefined;
      const requires = conditionOf(write)?.resourceVersion || undefined;
      const mentions = new Set([...(slot === undefined ? [] : [slot]), ...uidsIn(text)]);
      return {
        id: this.#writes.size,
        write,
        options,
        isOfController,
        resource,
        lane: this.laneOf(resource),
        slot,
        requires,
        mentions,
      };
    });
  }
}

/** It grows with each write. Its last digits keep the versions of different objects apart. */
const countedVersion = ({ kind, key }: ObjectSlot, serial: number): string =>
  String((10_000 + serial) * 10_000 + ((fnvText(`${kind} ${key}`) >>> 0) % 10_000));

/** Returns the part of a write that may hold the `resourceVersion` on which it depends. */
export function conditionOf(write: Write): { resourceVersion?: string | undefined } | undefined {
  if (write.verb === 'update') return write.object.metadata;
  if (write.verb === 'patch' && Array.isArray(write.patch.body)) {
    const operations = write.patch.body as ({ path?: string; value?: string | undefined } | null)[];
    const conditions = operations.filter((one) => one?.path === '/metadata/resourceVersion');
    return {
      get resourceVersion() {
        return conditions[0]?.value;
      },
      set resourceVersion(value) {
        for (const one of conditions) one!.value = value;
      },
    };
  }
  if (write.verb === 'patch') return (write.patch.body as KubeObject).metadata;
  return write.verb === 'delete' ? write.options?.preconditions : undefined;
}

export function sortedJson(value: unknown): string {
  return JSON.stringify(value, (_, inner: unknown) => {
    if (!isRecord(inner)) return inner;
    return Object.fromEntries(Object.entries(inner).sort(([a], [b]) => (a < b ? -1 : 1)));
  });
}

/** A version is shared by many states, so a guard or an invariant that changes it must fail instead. */
function frozen<T>(value: T): T {
  if (typeof value === 'object' && value !== null) Object.values(Object.freeze(value)).forEach(frozen);
  return value;
}
