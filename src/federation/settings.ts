/** A federation's limits and Raft timing. */
import type { ReplicaSettings } from '#src/consensus/replica/replica.ts';

/** The timing settings that an operator may change, in milliseconds. */
export interface FederationTimes {
  /** The heartbeat interval of the federation's leader. */
  federationHeartbeatMs: number;
  /** The shortest election timeout; the longest is twice that. It is longer than an election inside a cluster. */
  federationElectionMs: number;
  /** The time after which an unreachable cluster's replicas are moved to other clusters. */
  clusterGraceMs: number;
}

export const FEDERATION_TIMES: FederationTimes = {
  federationHeartbeatMs: 200,
  federationElectionMs: 2500,
  clusterGraceMs: 60_000,
};

/**
 * The size of a WAL segment. It is small because the federation's log is kept in the clusters' own stores, and must
 * stay short.
 */
export const FEDERATION_WAL_SEGMENT_BYTES = 64 * 1024;

export function federationReplicaSettings({
  federationHeartbeatMs,
  federationElectionMs,
}: Omit<FederationTimes, 'clusterGraceMs'>): Partial<ReplicaSettings> {
  return {
    tickMs: 50,
    heartbeatMs: federationHeartbeatMs,
    electionMs: federationElectionMs,
    // How long to wait for log entries that a torn write may have lost. The wait can be short: the federation's log is
    // synced by one atomic proposal to the cluster's store, so a torn write was never acknowledged.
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

/** The timeout of a request to another cluster. */
export const FEDERATION_REQUEST_TIMEOUT_MS = 10_000;
/** The timeout of a request that needs a majority of the clusters. */
export const FEDERATION_QUORUM_DEADLINE_MS = 20_000;
/** The maximum number of clusters. A federation is small, since its clusters form a full mesh. */
export const FEDERATION_CLUSTERS_MAX = 50;
