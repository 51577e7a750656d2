/**
 * The keys and contents of the records that all clusters of a federation share. Pure. Each record is JSON (`putRecord`
 * and `getClusterRecord` of cluster/record-data.ts write and read it).
 *
 *   members/CLUSTER      a member of the federation, and what it reports about itself
 *   removed/MEMBER       a former member, kept to notify it of its removal
 *   invites/HASH         an open invitation
 *   objects/…            an object that is propagated to several clusters
 *   placements/…         the clusters that run an object, with their replicas
 *   shares/CLUSTER/…     the status that a cluster reports for its share of an object
 */
import { type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { getClusterRecord } from '#src/cluster/record-data.ts';

export const FEDERATION_MEMBERS_PREFIX = 'members/';
export const FEDERATION_REMOVED_PREFIX = 'removed/';
export const FEDERATION_INVITES_PREFIX = 'invites/';
export const FEDERATION_OBJECTS_PREFIX = 'objects/';
export const FEDERATION_PLACEMENTS_PREFIX = 'placements/';
export const FEDERATION_COPY_STATUS_PREFIX = 'shares/';

/** The end of the range of all keys that begin with `prefix`. */
export const federationPrefixRangeEnd = (prefix: string): string => `${prefix.slice(0, -1)}0`;

/** The name of a cluster in its federation: a DNS-1123 label. */
export type ClusterName = string;

export interface ClusterResourceTotals {
  cpuMillis: number;
  memoryBytes: number;
  pods: number;
}

export interface ClusterCapacity {
  /** The allocatable resources of all ready nodes. */
  allocatable: ClusterResourceTotals;
  /** The requests of all scheduled Pods. */
  requested: ClusterResourceTotals;
}

/** A cluster's location and labels, as set by its operator. */
export interface ClusterLocation {
  region?: string;
  zone?: string;
  labels?: Record<string, string>;
}

export interface FederationMemberRecord extends ClusterLocation {
  /** The member's name in the Raft group. A cluster that rejoins is a different member. */
  member: string;
  /** True for a witness, which only votes and runs nothing. */
  isWitness?: boolean;
  /** The HOST:PORT of each node that accepts links; empty if this cluster cannot be dialled. */
  addresses: string[];
  /** The certificate that this cluster's nodes present. No other certificate is accepted for its name. */
  certificatePem: string;
  /** The Kontiki release that the cluster runs. */
  release: string;
  joinedAtMs: number;
  capacity?: ClusterCapacity;
}

/** A member that was removed, or has left. */
export interface RemovedClusterRecord {
  cluster: ClusterName;
  certificatePem: string;
}

export interface FederationInviteRecord {
  expiresMs: number;
  /**
   * The certificate of the cluster that joined with this invitation. That cluster may retry, since a response can be
   * lost.
   */
  usedBy?: string;
}

/** All records whose keys begin with `prefix`, keyed by the rest of the key. */
export function readFederationRecords<T>(view: StoreView, prefix: string): Map<string, T> {
  const { items } = view.range({ from: prefix, to: federationPrefixRangeEnd(prefix), ...UNLIMITED_RANGE_READ });
  return new Map(items.map(({ key }) => [key.slice(prefix.length), getClusterRecord<T>(view, key)!]));
}

/** The records of all members, keyed by cluster name. */
export function readFederationMembers(view: StoreView): Map<ClusterName, FederationMemberRecord> {
  return readFederationRecords<FederationMemberRecord>(view, FEDERATION_MEMBERS_PREFIX);
}
