/**
 * What a cluster keeps in its own store of the federation that it belongs to. The Kubernetes API does not show it.
 *
 *   /kontiki/federation/self     who this cluster is in which federation, and its key
 *   /kontiki/federation/others   certificates and addresses of the other clusters, for every node of this one
 *   /kontiki/federation/disk/    the disk of the cluster's member (disk/cluster-disk.ts)
 *
 * A backup has all of it. But a cluster that is restored, or recovered from what was left of it, may have forgotten a vote or an entry that
 * it had acknowledged. It has a new id then, and takes no part under the old membership: like a member with an empty disk it is removed by the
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
  /** It votes; a cluster that has just joined does so when it has caught up. */
  isVoter: boolean;
  /** It runs nothing and only votes. */
  isWitness: boolean;
  /** Absent until the cluster has reported it. */
  capacity?: Capacity;
  /** The time since this cluster last heard it, in milliseconds; 0 for itself. Infinity: never since this member was opened. */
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
  /** It has begun the federation. */
  isFounder?: boolean;
  /** The certificate with which it joined. */
  certificatePem?: string;
}

export interface SelfRecord extends Membership {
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
  /** It was removed from the federation. It may still connect, to be informed of it. */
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
  return self !== undefined && endedMembership(self, clusterId) === undefined;
}

/** Why this cluster takes no part in the federation that it has a membership in; undefined when it does. */
export function endedMembership(self: SelfRecord, clusterId: string): string | undefined {
  if (self.removed !== undefined) return self.removed;
  if (self.clusterId === clusterId) return undefined;
  return (
    `this cluster was restored from an older state, and may have forgotten what it had promised to the federation ${self.federationName}; ` +
    `run 'kontiki federation remove ${self.cluster}' on another cluster, 'kontiki federation leave --force' here, and join again`
  );
}
