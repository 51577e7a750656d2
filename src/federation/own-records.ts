/**
 * What a cluster stores about its federation in its own store. The Kubernetes API does not show it.
 *
 *   /kontiki/federation/self     who this cluster is in which federation, and its key
 *   /kontiki/federation/others   certificates and addresses of the other clusters, for every node of this one
 *   /kontiki/federation/disk/    the disk of the cluster's member (disk/cluster-disk.ts)
 *
 * A backup has all of it. But a cluster that is restored, or recovered after a lost quorum, may have forgotten a vote or an entry that
 * it had acknowledged. It has a new id then, and cannot use the old membership: like a member with an empty disk it is removed by the
 * others and joins again under a new name in the group.
 */
import type { StoreView } from '#src/base/store/view.ts';
import { getRecord } from '#src/cluster/record-data.ts';
import type { Capacity, ClusterName, Place } from './shared-records.ts';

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
  /** Whether it votes; a new cluster does once it has caught up. */
  isVoter: boolean;
  /** It runs nothing and only votes. */
  isWitness: boolean;
  /** Absent until the cluster has reported it. */
  capacity?: Capacity;
  /** The time since this cluster last heard from it, in ms: 0 for itself, Infinity if never since this member was opened. */
  lastHeardMs: number;
  /** How many entries of the shared log it lacks; only the leader of the federation knows. */
  lagEntries?: number;
  release: string;
}

/** The identity of this cluster in its federation. */
export interface Membership {
  federationId: string;
  federationName: string;
  /** This cluster's name. */
  cluster: ClusterName;
  /** The member's name in the group; it is never used twice. */
  member: string;
  /** Whether it created the federation. */
  isFounder?: boolean;
  /** The certificate with which it joined. */
  certificatePem?: string;
}

export interface SelfRecord extends Membership {
  /** The id that the cluster had when it joined. */
  clusterId: string;
  /** The certificate of the cluster's authority for links, which the others have pinned. */
  certificatePem: string;
  /** The CA with its private key, encrypted with the cluster key, in hex. */
  sealedAuthority: string;
  place: Place;
  /** The HOST:PORT at which other clusters reach this one, if the operator overrides the nodes' addresses. */
  addresses?: string[];
  /** The others have reported that they removed this cluster. */
  removed?: string;
}

/** Another cluster, as the links need it. */
export interface Other {
  cluster: ClusterName;
  certificatePem: string;
  addresses: string[];
  /** It was removed from the federation, and may still connect to learn that. */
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

/** Whether the cluster is an active member of a federation. */
export function isFederated(view: StoreView, clusterId: string): boolean {
  const self = view.get(SELF_KEY) === undefined ? undefined : selfOf(view);
  return self !== undefined && endedMembership(self, clusterId) === undefined;
}

/** Why this cluster's membership is no longer valid; undefined if it is. */
export function endedMembership(self: SelfRecord, clusterId: string): string | undefined {
  if (self.removed !== undefined) return self.removed;
  if (self.clusterId === clusterId) return undefined;
  return (
    `this cluster was restored from an older state, and may have forgotten what it had promised to the federation ${self.federationName}; ` +
    `run 'kontiki federation remove ${self.cluster}' on another cluster, 'kontiki federation leave --force' here, and join again`
  );
}
