/**
 * What a cluster keeps in its own store of the federation that it belongs to. The Kubernetes API does not show it.
 *
 *   /kontiki/federation/self     who this cluster is in which federation, and its key
 *   /kontiki/federation/others   certificates and addresses of the other clusters, for every node of this one
 *   /kontiki/federation/disk/    the disk of the cluster's member (disk/cluster-disk.ts)
 *
 * A backup has all of it. But a cluster that is restored, or recovered from what was left of it, may have forgotten a vote or an entry that
 * it had acknowledged. It has a new id then, and takes no part under the old bond: like a member with an empty disk it is removed by the
 * others and joins again under a new name in the group.
 */
import { getRecord } from '#src/cluster/record-data.ts';
import type { StoreView } from '#src/base/store/command.ts';
import type { ReplicaSettings } from '#src/consensus/replica/replica.ts';

const PREFIX = '/kontiki/federation/';
export const SELF_KEY = `${PREFIX}self`;
export const OTHERS_KEY = `${PREFIX}others`;
export const DISK_PREFIX = `${PREFIX}disk/`;

/** A cluster of the federation, as this cluster sees it. */
export interface ClusterView extends Place {
  name: ClusterName;
  labels: Record<string, string>;
  isSelf: boolean;
  /** It leads the federation, as far as this cluster knows. */
  isLeader: boolean;
  /** It votes; a cluster that has just joined does so when it has caught up. */
  isVoter: boolean;
  /** It runs nothing and only votes. */
  isWitness: boolean;
  /** Absent until the cluster has told it. */
  capacity?: Capacity;
  /** The time since this cluster last heard it, in milliseconds; 0 for itself. Infinity: never since this member was opened. */
  lastHeardMs: number;
  /** How many entries of the shared log it lacks; only the leader of the federation knows. */
  lagEntries?: number;
  release: string;
}

/** Who this is in which federation. */
export interface Bond {
  federationId: string;
  federationName: string;
  /** This cluster's name. */
  cluster: ClusterName;
  /** The member's name in the group; it is never used twice. */
  member: string;
  /** It has begun the federation. */
  isFounder?: boolean;
  /** The certificate with which it joined. */
  certificatePem?: string;
}

export interface SelfRecord extends Bond {
  /** The id that the cluster had when it joined. */
  clusterId: string;
  /** The certificate of the cluster's authority for links, which the others have pinned. */
  certificatePem: string;
  /** The authority with its private key, sealed with the cluster's key, in hex. */
  sealedAuthority: string;
  place: Place;
  /** HOST:PORT where other clusters reach this one, when the operator knows better than its nodes. */
  addresses?: string[];
  /** The others have removed this cluster, and say so. */
  removed?: string;
}

/** Another cluster, as the links need it. */
export interface Other {
  cluster: ClusterName;
  certificatePem: string;
  addresses: string[];
  /** It was removed from the federation. It may still connect, to be told so. */
  isRemoved?: boolean;
}

/** By the member's name in the group. */
export type Others = Record<string, Other>;

export function selfOf(view: StoreView): SelfRecord | undefined {
  return getRecord<SelfRecord>(view, SELF_KEY);
}

export function othersOf(view: StoreView): Others {
  return getRecord<{ others: Others }>(view, OTHERS_KEY)?.others ?? {};
}

/** Returns true while the cluster takes part in a federation. */
export function isFederated(view: StoreView, clusterId: string): boolean {
  const self = view.get(SELF_KEY) === undefined ? undefined : selfOf(view);
  return self !== undefined && endedBond(self, clusterId) === undefined;
}

/** Why this cluster takes no part in the federation that it has a bond with; undefined when it does. */
export function endedBond(self: SelfRecord, clusterId: string): string | undefined {
  if (self.removed !== undefined) return self.removed;
  if (self.clusterId === clusterId) return undefined;
  return (
    `this cluster was restored from an older state, and may have forgotten what it had promised to the federation ${self.federationName}; ` +
    `run 'kontiki federation remove ${self.cluster}' on another cluster, 'kontiki federation leave --force' here, and join again`
  );
}

// Keys and content of the records that all clusters of a federation share. Pure. Each record is JSON (`putRecord` and `getRecord` of
// cluster/record-data.ts write and read it).
//
//   members/CLUSTER      who belongs to the federation, and what it tells of itself
//   removed/MEMBER       who belonged to it, to be told so
//   invites/HASH         who may join
//   objects/…            what is to run in several clusters
//   placements/…         which cluster runs how much of it
//   shares/CLUSTER/…     what a cluster tells of its share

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
  /** What the Pods of all ready nodes may use. */
  allocatable: Room;
  /** What the Pods that are placed have asked for. */
  requested: Room;
}

/** The place of a cluster, as its operator gives it. */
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
  /** HOST:PORT of nodes that take links; none when nobody can dial this cluster. */
  addresses: string[];
  /** The certificate that the nodes of this cluster show. No other is accepted for its name. */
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
  /** The certificate of the cluster that has joined with it. It may ask again, since an answer can be lost. */
  usedBy?: string;
}

/** All records whose keys begin with `prefix`, by the rest of the key. */
export function recordsIn<T>(view: StoreView, prefix: string): Map<string, T> {
  const { items } = view.range({ from: prefix, to: endOf(prefix), limit: 0 });
  return new Map(items.map(({ key }) => [key.slice(prefix.length), getRecord<T>(view, key)!]));
}

/** The records of all members by the names of their clusters. */
export function memberRecords(view: StoreView): Map<ClusterName, MemberRecord> {
  return recordsIn<MemberRecord>(view, MEMBERS);
}

// The named limits of a federation, and the pace of its group.

/** Times that an operator may change, in milliseconds. */
export interface FederationTimes {
  /** The leader of the federation is heard this often. */
  federationHeartbeatMs: number;
  /** Without it for this long, and up to as much again, another cluster asks for votes. It is longer than an election inside a cluster. */
  federationElectionMs: number;
  /** A cluster that is silent for this long loses its replicas to the others. */
  clusterGraceMs: number;
}

export const FEDERATION_TIMES: FederationTimes = {
  federationHeartbeatMs: 200,
  federationElectionMs: 2500,
  clusterGraceMs: 60_000,
};

/** The log of the federation lies in the clusters' own stores, so it is kept short. */
export const WAL_SEGMENT_BYTES = 64 * 1024;

export function replicaSettings({
  federationHeartbeatMs,
  federationElectionMs,
}: Omit<FederationTimes, 'clusterGraceMs'>): Partial<ReplicaSettings> {
  return {
    tickMs: 50,
    heartbeatMs: federationHeartbeatMs,
    electionMs: federationElectionMs,
    // A sync of this disk is one proposal, so a write that was cut off was never acknowledged.
    doubtMs: 1000,
    leaderWaitMs: 4 * federationElectionMs,
    retainBytes: 1024 * 1024,
    compactionIntervalMs: 60_000,
    snapshotEntries: 10_000,
    snapshotBytes: 2 * 1024 * 1024,
    trailingEntries: 1000,
    trailingBytes: 1024 * 1024,
    laggingBytes: 16 * 1024 * 1024,
    snapshotBytesPerSecond: 8 * 1024 * 1024,
    checkMs: 10 * 60_000,
    deepCheckMs: 24 * 60 * 60_000,
    uncommittedBytesMax: 8 * 1024 * 1024,
    appendBytesMax: 256 * 1024,
  };
}

/** The wait for an answer of another cluster. */
export const ASK_TIMEOUT_MS = 10_000;
/** The wait for a majority of the clusters. */
export const DEADLINE_MS = 20_000;
/** A federation has a handful of clusters; each hears every other. */
export const CLUSTERS_MAX = 50;

// The state of a federation, for people and tools. Pure.

/** A cluster that was heard within this time counts as up. */
export const HEARD_MS = 5000;

export type FederationStatus =
  | { isMember: false }
  | {
      isMember: true;
      federation: string;
      id: string;
      self: string;
      /** Why this cluster takes no part although it has joined. */
      ended?: string;
      /** Absent: none is known. */
      leader?: string;
      term?: number;
      /** Infinity is null. */
      members: (Omit<ClusterView, 'lastHeardMs'> & { lastHeardMs: number | null; isUp: boolean })[];
      /** The time since a majority of the clusters last confirmed the shared state; null: never since this node speaks for its cluster. */
      stateAgeMs: number | null;
      /** How many more clusters may fail before nothing can be decided; below 0: nothing can be now. */
      mayFail: number;
    };

/** A majority of all voters must be up. */
export function mayFail(members: readonly { isVoter: boolean; isUp: boolean }[]): number {
  const voters = members.filter(({ isVoter }) => isVoter);
  const majority = Math.floor(voters.length / 2) + 1;
  return voters.filter(({ isUp }) => isUp).length - majority;
}
