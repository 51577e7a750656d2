/**
 * Keys and content of the records that all clusters of a federation share. Pure. Each record is JSON (`putRecord` and `getRecord` of
 * cluster/record-data.ts write and read it).
 *
 *   members/CLUSTER      who belongs to the federation, and what it reports about itself
 *   removed/MEMBER       former members, to tell them of their removal
 *   invites/HASH         open invitations
 *   objects/…            what is to run in several clusters
 *   placements/…         which cluster runs how much of it
 *   shares/CLUSTER/…     what a cluster reports about its share
 */
import { type StoreView, WHOLE_RANGE } from '#src/base/store/view.ts';
import { getRecord } from '#src/cluster/record-data.ts';

export const MEMBERS = 'members/';
export const REMOVED = 'removed/';
export const INVITES = 'invites/';
export const OBJECTS = 'objects/';
export const PLACEMENTS = 'placements/';
export const SHARES = 'shares/';

/** The end of the range of all keys that begin with `prefix`. */
export const endOf = (prefix: string): string => `${prefix.slice(0, -1)}0`;

/** The name of a cluster in its federation: a DNS-1123 label. */
export type ClusterName = string;

export interface Room {
  cpuMillis: number;
  memoryBytes: number;
  pods: number;
}

export interface Capacity {
  /** The allocatable resources of all ready nodes. */
  allocatable: Room;
  /** The requests of all scheduled Pods. */
  requested: Room;
}

/** A cluster's location and labels, as set by its operator. */
export interface Place {
  region?: string;
  zone?: string;
  labels?: Record<string, string>;
}

export interface MemberRecord extends Place {
  /** The member's name in the Raft group; a cluster that joins again is another member. */
  member: string;
  /** It only votes: it runs nothing. */
  isWitness?: boolean;
  /** The HOST:PORT of the nodes that accept links; empty if this cluster cannot be dialed. */
  addresses: string[];
  /** The certificate that this cluster's nodes present. No other is accepted for its name. */
  certificatePem: string;
  /** The release of its program. */
  release: string;
  joinedAtMs: number;
  capacity?: Capacity;
}

/** A member that was removed, or has left. */
export interface RemovedRecord {
  cluster: ClusterName;
  certificatePem: string;
}

export interface InviteRecord {
  expiresMs: number;
  /** The certificate of the cluster that joined with it. That cluster may retry, since a response can be lost. */
  usedBy?: string;
}

/** All records whose keys begin with `prefix`, by the rest of the key. */
export function recordsIn<T>(view: StoreView, prefix: string): Map<string, T> {
  const { items } = view.range({ from: prefix, to: endOf(prefix), ...WHOLE_RANGE });
  return new Map(items.map(({ key }) => [key.slice(prefix.length), getRecord<T>(view, key)!]));
}

/** The records of all members by the names of their clusters. */
export function memberRecords(view: StoreView): Map<ClusterName, MemberRecord> {
  return recordsIn<MemberRecord>(view, MEMBERS);
}
