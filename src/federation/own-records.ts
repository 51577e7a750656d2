/**
 * The records about its federation that a cluster keeps in its own store. The Kubernetes API does not show them.
 *
 *   /kontiki/federation/self     this cluster's identity in its federation, and its key
 *   /kontiki/federation/others   certificates and addresses of the other clusters, for every node of this one
 *   /kontiki/federation/disk/    the disk of the cluster's member (disk/cluster-disk.ts)
 *
 * A backup contains all of them. But a cluster that is restored, or recovered after a lost quorum, may have forgotten a
 * vote or an entry that it had acknowledged. If it resumed as the same member, it could vote twice in one term, or help
 * elect a leader that lacks a committed entry. Such a cluster gets a new cluster id, which invalidates the stored
 * membership. Like a member with an empty disk, it must be removed by the others and join again under a new name in the
 * Raft group.
 */
import type { StoreView } from '#src/base/store/view.ts';
import { getClusterRecord } from '#src/cluster/record-data.ts';
import type { ClusterCapacity, ClusterLocation, ClusterName } from './shared-records.ts';

const PREFIX = '/kontiki/federation/';
export const FEDERATION_SELF_KEY = `${PREFIX}self`;
export const FEDERATION_PEER_CLUSTERS_KEY = `${PREFIX}others`;
export const FEDERATION_DISK_PREFIX = `${PREFIX}disk/`;

/** A cluster of the federation, as this cluster sees it. */
export interface FederatedClusterView extends ClusterLocation {
  name: ClusterName;
  labels: Record<string, string>;
  isSelf: boolean;
  /** True if the cluster leads the federation, as far as this cluster knows. */
  isLeader: boolean;
  /** Whether the cluster is a Raft voter in the federation. A new cluster becomes one once it has caught up. */
  isVoter: boolean;
  /** True for a witness, which only votes and runs nothing. */
  isWitness: boolean;
  /** The cluster's capacity; absent until it has reported it. */
  capacity?: ClusterCapacity;
  /**
   * The time in ms since the last message from the cluster: 0 for the local cluster, and Infinity if no message has
   * arrived since the local federation member started.
   */
  lastHeardMs: number;
  /** How many entries of the shared log the cluster lacks. Known only on the federation's leader. */
  lagEntries?: number;
  release: string;
}

/** The identity of this cluster in its federation. */
export interface FederationMembership {
  federationId: string;
  federationName: string;
  /** This cluster's name. */
  cluster: ClusterName;
  /** The member's name in the Raft group; it is never reused. */
  member: string;
  /** Whether this cluster created the federation. */
  isFounder?: boolean;
  /** The certificate with which this cluster joined. */
  certificatePem?: string;
}

export interface FederationSelfRecord extends FederationMembership {
  /** The id that the cluster had when it joined. */
  clusterId: string;
  /** The certificate of the cluster's link CA, which the other clusters have pinned. */
  certificatePem: string;
  /** The link CA with its private key, encrypted with the cluster key, in hex. */
  sealedAuthority: string;
  place: ClusterLocation;
  /** The HOST:PORT at which other clusters reach this one, if the operator overrides the nodes' addresses. */
  addresses?: string[];
  /** The reason that the other clusters gave for removing this cluster from the federation. */
  removed?: string;
}

/** The certificate and addresses of another cluster, as the links need them. */
export interface PeerCluster {
  cluster: ClusterName;
  certificatePem: string;
  addresses: string[];
  /** True if the cluster was removed from the federation. It may still connect, to be notified of its removal. */
  isRemoved?: boolean;
}

/** The other clusters, keyed by their member names in the Raft group. */
export type PeerClusters = Record<string, PeerCluster>;

export function readFederationSelf(view: StoreView): FederationSelfRecord | undefined {
  return getClusterRecord<FederationSelfRecord>(view, FEDERATION_SELF_KEY);
}

export function readPeerClusters(view: StoreView): PeerClusters {
  return getClusterRecord<{ others: PeerClusters }>(view, FEDERATION_PEER_CLUSTERS_KEY)?.others ?? {};
}

/** Whether the cluster is an active member of a federation. */
export function isFederated(view: StoreView, clusterId: string): boolean {
  const self = view.get(FEDERATION_SELF_KEY) === undefined ? undefined : readFederationSelf(view);
  return self !== undefined && membershipEndReason(self, clusterId) === undefined;
}

/** The reason why this cluster's membership is no longer valid; undefined if it is valid. */
export function membershipEndReason(self: FederationSelfRecord, clusterId: string): string | undefined {
  if (self.removed !== undefined) return self.removed;
  if (self.clusterId === clusterId) return undefined;
  return (
    `this cluster was restored from an older state, and may have forgotten what it had promised to the federation ${self.federationName}; ` +
    `run 'kontiki federation remove ${self.cluster}' on another cluster, 'kontiki federation leave --force' here, and join again`
  );
}
