/**
 * The records that clusters exchange about the objects that run in several of them.
 *
 *   objects/KEY          the object as it was written, by its home cluster, with the policy that decides about it
 *   placements/KEY       where it runs, and how much of it, by the cluster that leads the federation
 *   shares/CLUSTER/KEY   what became of it there, by that cluster
 *
 * KEY is KIND.GROUP/NAMESPACE/NAME, with `-` for no namespace.
 */
import type { KubeObject } from '#src/api/object.ts';
import { type StoreView, WHOLE_RANGE } from '#src/base/store/view.ts';
import { getRecord } from '#src/cluster/record-data.ts';
import type { Health } from '../placement/health.ts';
import type { OverridePolicy } from '../placement/overrides.ts';
import type { PropagationSpec } from '../placement/policy.ts';
import type { Author } from '#src/federation/identities.ts';
import { type ClusterName, endOf, OBJECTS, PLACEMENTS, SHARES } from '#src/federation/shared-records.ts';

export type ObjectKey = string;
/** `apiVersion/kind` */
export type TypeName = string;
export const typeOf = ({ apiVersion = '', kind = '' }: KubeObject): TypeName => `${apiVersion}/${kind}`;

export interface ObjectRecord {
  home: ClusterName;
  /** Without status and what a cluster adds by itself. */
  object: KubeObject;
  uid: string;
  generation: number;
  /** Absent: no policy selects it, and it only goes where the objects are that need it. */
  policy?: { uid: string; name: string; namespace?: string; spec: PropagationSpec };
  /** Changes that were made to copies in other clusters, as merge patches, until the object at home has them (edit-log.ts). */
  edits?: object[];
  /** For each cluster, the id of its copy's last change that this record contains (`src/api/claims.ts`). */
  heard?: Record<ClusterName, string>;
  /** Edits that the object at home refused, kept until it changes. Clusters of earlier releases read this. */
  refused?: object[];
  /** The overrides of the home cluster that name it. */
  overrides: OverridePolicy[];
  /** Replicas that were available at home when a policy first selected it; they stay until others are available. */
  began?: number;
  /** The confidential part of a Secret, encrypted (sealed-secrets.ts). `object` then has only its name. */
  sealed?: { key: string; text: string };
  /** Never stored: the home gives this cluster no key for `sealed`. */
  isWithheld?: true;
  /** The objects that depend on it, and whose placements it follows. */
  neededBy?: ObjectKey[];
}

/** As it is in the shared state (envelope.ts). Earlier releases write none of these fields, and keep them when they add an edit. */
export interface StoredRecord extends ObjectRecord {
  /** The other clusters that may run and change it. */
  sites?: ClusterName[];
  access?: Access;
  /** Of the home. */
  signature?: string;
}

/** The key of a Secret, masked for each cluster that may have it (sealed-secrets.ts). */
export interface Access {
  readers: Record<Author, string>;
  /** By the cluster on standby, then by its helper. */
  standby: Record<Author, Record<Author, string>>;
  hidesOverrides: boolean;
  /** Of the content. */
  digest: string;
}

export interface Share {
  replicas: number;
}

export interface PlacementRecord {
  /** `uid` and `generation` of the object that this was planned for. */
  uid: string;
  generation: number;
  shares: Record<ClusterName, Share>;
  /**
   * Clusters that were silent for too long, with the replicas they had. Their copies are not deleted; that is decided when
   * they are reachable again.
   */
  lost?: Record<ClusterName, Share>;
  /** Clusters that it has left because it did not work there. */
  failed?: Record<ClusterName, Failure>;
  /** Clusters that do not accept it, while others have their replicas. */
  refused?: ClusterName[];
  /** Labels of the copies, from the status of one that has failed. */
  preserved?: Record<string, string>;
  /** The first ordinal of a StatefulSet in each cluster that has had a share. Numbers are never given to another one. */
  ordinals?: Record<ClusterName, number>;
  reason: 'Success' | 'NoClusterFit' | 'Unschedulable';
  message?: string;
  affinityName?: string;
  /** RFC 3339 */
  plannedAt: string;
}

export interface Failure {
  /** RFC 3339 */
  at: string;
  replicas: number;
  /** A digest of what failed: another form gets another chance. */
  form: string;
  /** The old copy still runs. */
  isKept: boolean;
  /** The old copy becomes an ordinary object of its cluster, for users to inspect and delete. */
  isReleased?: true;
}

export interface ShareRecord {
  type: TypeName;
  /** `uid` and `generation` of the object whose form is in force there. */
  uid: string;
  generation: number;
  applied: boolean;
  /** Why it was not applied. */
  message?: string;
  /** The cluster does not accept it, and has nothing of it. */
  isRefused?: true;
  health: Health;
  /** RFC 3339; while it is `Unhealthy`. */
  unhealthySince?: string;
  /** Replicas that are available now. */
  available: number;
  /** What goes wrong with its Pods, from the Events of that cluster. */
  warnings?: ShareWarning[];
  status?: Record<string, unknown>;
}

export interface ShareWarning {
  reason: string;
  /** With the kind and name of the object that it is about. */
  message: string;
}

export function keyOfObject({ apiVersion = '', kind = '', metadata = {} }: KubeObject): ObjectKey {
  const slash = apiVersion.indexOf('/');
  const group = slash === -1 ? '' : apiVersion.slice(0, slash);
  return `${kind}.${group}/${metadata.namespace ?? '-'}/${metadata.name}`;
}

/** A round reads all records, and few of them have changed since the last one. */
const decoded = new WeakMap<Uint8Array, object>();

/** They are shared by all readers: never change one. */
export function records<T extends object>(view: StoreView, prefix: string): Map<string, T> {
  const found = new Map<string, T>();
  for (const { key, value } of view.range({ from: prefix, to: endOf(prefix), ...WHOLE_RANGE }).items) {
    let record = decoded.get(value.bytes) as T | undefined;
    if (record === undefined) {
      // The store adds the revision to each record.
      const { revision: _own, ...rest } = getRecord<T & { revision?: unknown }>(view, key)!;
      record = rest as unknown as T;
      decoded.set(value.bytes, record);
    }
    found.set(key.slice(prefix.length), record);
  }
  return found;
}

/** Nothing in them is verified; `Envelope.open` does that. */
export const objectRecords = (view: StoreView): Map<ObjectKey, StoredRecord> => records(view, OBJECTS);
export const placementRecords = (view: StoreView): Map<ObjectKey, PlacementRecord> => records(view, PLACEMENTS);
export const shareRecords = (view: StoreView, cluster: ClusterName): Map<ObjectKey, ShareRecord> =>
  records(view, `${SHARES}${cluster}/`);

/** Memoizes results by object key. A round recomputes one only if an input has changed. */
export class Remembered<T> {
  readonly #cache = new Map<string, { inputs: readonly unknown[]; result: T }>();

  /** `inputs` are compared by identity: records and objects are never changed, only replaced. */
  of(key: string, inputs: readonly unknown[], make: () => T): T {
    const known = this.#cache.get(key);
    if (known?.inputs.length === inputs.length && known.inputs.every((one, i) => one === inputs[i]))
      return known.result;
    const result = make();
    this.#cache.set(key, { inputs, result });
    return result;
  }

  forget(key: string): void {
    this.#cache.delete(key);
  }

  /** Forgets all keys but these. */
  keep(keys: { has(key: string): boolean }): void {
    for (const key of this.#cache.keys()) if (!keys.has(key)) this.#cache.delete(key);
  }
}

/** Keeps the previous value while the new one is equal, so that it can be compared by identity. */
export class Steady<T> {
  #value: T | undefined;
  readonly #isSame: (a: T, b: T) => boolean;

  constructor(isSame: (a: T, b: T) => boolean) {
    this.#isSame = isSame;
  }

  of(value: T): T {
    if (this.#value === undefined || !this.#isSame(this.#value, value)) this.#value = value;
    return this.#value;
  }
}

export const sameItems = <T>(a: readonly T[], b: readonly T[]): boolean =>
  a.length === b.length && a.every((one, i) => one === b[i]);
