/**
 * The records that clusters exchange about objects that run in several of them.
 *
 *   objects/KEY          the object and the policy that selects it; written by its owner cluster (`home`)
 *   placements/KEY       the clusters that run it, with their replicas; written by the federation's leader
 *   shares/CLUSTER/KEY   its status in one cluster; written by that cluster
 *
 * KEY is KIND.GROUP/NAMESPACE/NAME, with `-` for no namespace.
 */
import type { KubeObject } from '#src/api/object.ts';
import { type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { getClusterRecord } from '#src/cluster/record-data.ts';
import type { PropagatedCopyHealth } from '../placement/health.ts';
import type { OverridePolicy } from '../placement/overrides.ts';
import type { PropagationSpec } from '../placement/policy.ts';
import type { ClusterAuthorId } from '#src/federation/identities.ts';
import {
  type ClusterName,
  FEDERATION_COPY_STATUS_PREFIX,
  FEDERATION_OBJECTS_PREFIX,
  FEDERATION_PLACEMENTS_PREFIX,
  federationPrefixRangeEnd,
} from '#src/federation/shared-records.ts';

export type PropagatedObjectKey = string;
/** A type in the form `apiVersion/kind`. */
export type ApiVersionKind = string;
export const apiVersionKindOf = ({ apiVersion = '', kind = '' }: KubeObject): ApiVersionKind => `${apiVersion}/${kind}`;

export interface PropagatedObjectRecord {
  home: ClusterName;
  /** The object without its status and without the fields that a cluster adds by itself. */
  object: KubeObject;
  uid: string;
  generation: number;
  /**
   * The policy that selects the object. If absent, the object is only placed wherever the objects that depend on it
   * are.
   */
  policy?: { uid: string; name: string; namespace?: string; spec: PropagationSpec };
  /** The changes made to copies in other clusters, as merge patches, kept until the original has them (edit-log.ts). */
  edits?: object[];
  /**
   * For each cluster, the id of the last change to its copy that this shared record contains
   * (`src/api/policy-selection.ts`).
   */
  heard?: Record<ClusterName, string>;
  /**
   * The edits that could not be applied to the original object, kept until that object changes. Clusters of earlier
   * releases read this field.
   */
  refused?: object[];
  /** The owner cluster's override policies that apply to the object. */
  overrides: OverridePolicy[];
  /**
   * The number of replicas that were available in the owner cluster when a policy first selected the object. They keep
   * running until their replacements are available.
   */
  began?: number;
  /** The confidential part of a Secret, encrypted (sealed-secrets.ts). `object` then has only its name. */
  sealed?: { key: string; text: string };
  /** Set if the owner cluster gives this cluster no key for `sealed`. Never stored. */
  isWithheld?: true;
  /** The objects that depend on this object. It is placed wherever they are. */
  neededBy?: PropagatedObjectKey[];
}

/**
 * An object's record as stored in the shared state (envelope.ts). Earlier releases write none of the extra fields, but
 * keep them when they add an edit.
 */
export interface StoredPropagatedObject extends PropagatedObjectRecord {
  /** The other clusters that may run and change the object. */
  sites?: ClusterName[];
  access?: SecretKeyAccess;
  /** The owner cluster's signature. */
  signature?: string;
}

/** The key of a Secret, masked for each cluster that may have it (sealed-secrets.ts). */
export interface SecretKeyAccess {
  readers: Record<ClusterAuthorId, string>;
  /** The masked keys for standby clusters, keyed by the standby cluster and then by its helper. */
  standby: Record<ClusterAuthorId, Record<ClusterAuthorId, string>>;
  hidesOverrides: boolean;
  /** The digest of the Secret's content. */
  digest: string;
}

export interface ClusterReplicaShare {
  replicas: number;
}

export interface ClusterPlacementRecord {
  /** The `uid` and `generation` of the object that this placement was planned for. */
  uid: string;
  generation: number;
  shares: Record<ClusterName, ClusterReplicaShare>;
  /**
   * The clusters that were unreachable for too long, with the replicas that they had. Their copies are not deleted;
   * that is decided when they are reachable again.
   */
  lost?: Record<ClusterName, ClusterReplicaShare>;
  /** The clusters that the object has left because it failed there. */
  failed?: Record<ClusterName, ApplicationFailure>;
  /** The clusters that reject the object, whose replicas other clusters run instead. */
  refused?: ClusterName[];
  /** Labels for the copies, taken from the status of a failed copy. */
  preserved?: Record<string, string>;
  /**
   * The first ordinal of a StatefulSet in each cluster that has ever had a share. An ordinal range is never given to
   * another cluster.
   */
  ordinals?: Record<ClusterName, number>;
  reason: 'Success' | 'NoClusterFit' | 'Unschedulable';
  message?: string;
  affinityName?: string;
  /** When the placement was planned, in RFC 3339. */
  plannedAt: string;
}

export interface ApplicationFailure {
  /** When the failure was detected, in RFC 3339. */
  at: string;
  replicas: number;
  /** A digest of the spec that failed. If the spec changes, the object may be placed in that cluster again. */
  form: string;
  /** True while the old copy still runs. */
  isKept: boolean;
  /** Set if the old copy becomes an ordinary object of its cluster, for users to inspect and delete. */
  isReleased?: true;
}

export interface CopyStatusRecord {
  type: ApiVersionKind;
  /** The `uid` and `generation` of the object version that is in effect in that cluster. */
  uid: string;
  generation: number;
  applied: boolean;
  /** The reason why the object was not applied. */
  message?: string;
  /** Set if the cluster rejects the object and has no copy of it. */
  isRefused?: true;
  health: PropagatedCopyHealth;
  /** Since when the copy has been `Unhealthy`, in RFC 3339; absent otherwise. */
  unhealthySince?: string;
  /** The number of replicas that are available now. */
  available: number;
  /** The warnings about the copy's Pods, from the Events of that cluster. */
  warnings?: CopyStatusWarning[];
  status?: Record<string, unknown>;
}

export interface CopyStatusWarning {
  reason: string;
  /** The warning's message, including the kind and name of the object that it is about. */
  message: string;
}

export function propagatedObjectKeyOf({ apiVersion = '', kind = '', metadata = {} }: KubeObject): PropagatedObjectKey {
  const slash = apiVersion.indexOf('/');
  const group = slash === -1 ? '' : apiVersion.slice(0, slash);
  return `${kind}.${group}/${metadata.namespace ?? '-'}/${metadata.name}`;
}

/** A cache of decoded shared records. Each reconciliation round reads all records, and few change between rounds. */
const decoded = new WeakMap<Uint8Array, object>();

/**
 * Reads all records with a key prefix. The returned objects are cached and shared by all readers, so they must never be
 * modified.
 */
export function readCachedFederationRecords<T extends object>(view: StoreView, prefix: string): Map<string, T> {
  const found = new Map<string, T>();
  for (const { key, value } of view.range({
    from: prefix,
    to: federationPrefixRangeEnd(prefix),
    ...UNLIMITED_RANGE_READ,
  }).items) {
    let record = decoded.get(value.bytes) as T | undefined;
    if (record === undefined) {
      // The `revision` field, which the store adds to each record, is removed.
      const { revision: _own, ...rest } = getClusterRecord<T & { revision?: unknown }>(view, key)!;
      record = rest as unknown as T;
      decoded.set(value.bytes, record);
    }
    found.set(key.slice(prefix.length), record);
  }
  return found;
}

/** Reads all object records without verifying them; `Envelope.open` does that. */
export const readPropagatedObjectRecords = (view: StoreView): Map<PropagatedObjectKey, StoredPropagatedObject> =>
  readCachedFederationRecords(view, FEDERATION_OBJECTS_PREFIX);
export const readClusterPlacementRecords = (view: StoreView): Map<PropagatedObjectKey, ClusterPlacementRecord> =>
  readCachedFederationRecords(view, FEDERATION_PLACEMENTS_PREFIX);
export const readCopyStatusRecords = (
  view: StoreView,
  cluster: ClusterName,
): Map<PropagatedObjectKey, CopyStatusRecord> =>
  readCachedFederationRecords(view, `${FEDERATION_COPY_STATUS_PREFIX}${cluster}/`);

/** Memoizes results by object key. A result is recomputed only if one of its inputs has changed. */
export class KeyedMemo<T> {
  readonly #cache = new Map<string, { inputs: readonly unknown[]; result: T }>();

  /**
   * Returns the cached result, or computes it. `inputs` are compared by identity, because records and objects are never
   * modified, only replaced.
   */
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

  /** Drops the cached results of all keys that are not in `keys`. */
  keep(keys: { has(key: string): boolean }): void {
    for (const key of this.#cache.keys()) if (!keys.has(key)) this.#cache.delete(key);
  }
}

/** Keeps the previous value while the new one is equal, so that it can be compared by identity. */
export class StableValue<T> {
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

export const haveIdenticalItems = <T>(a: readonly T[], b: readonly T[]): boolean =>
  a.length === b.length && a.every((one, i) => one === b[i]);
