/**
 * Rejects peers that belong to a removed member, or that were started from a copy of a data directory which may lack
 * what the member has acknowledged (docs/developers/raft-traps.md A3.12). If this node is itself rejected as such a
 * copy, it exits.
 */
import { KontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import { isSameOrLaterNodeStart, markDirectoryAsCopy } from '#src/cluster/identity.ts';
import type { ClusterRecords } from '#src/cluster/records.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { type ConnectingPeerProcess, type RelatedClusterProcess, type Wire } from '#src/consensus/wire/wire.ts';

/**
 * The advice that the rejected node prints. It cannot be sent in the rejection, which is truncated to fit a WebSocket
 * close frame.
 */
const OLD_COPY_ADVICE =
  "the data directory is an older copy, or its file 'boots' is damaged, and may lack what this node has promised; " +
  "restore the newest one, or remove this member and rejoin ('kontiki join --anew')";
export interface PeerAdmissionGuard {
  /** Returns the reason to reject a peer process, according to this node's local state; undefined if there is none. */
  refusalOf(name: string, process: ConnectingPeerProcess): string | undefined;
  /**
   * Whether to accept a process of another cluster. Only agents of the cluster from which this one was restored are
   * accepted.
   */
  acceptsCluster(relative: RelatedClusterProcess): boolean;
  /**
   * Returns the members that now belong to another cluster, because one of the two clusters was restored from the
   * other.
   */
  estranged(): string[];
  admitted(name: string, process: ConnectingPeerProcess): void;
  /** Whether the client certificate with this fingerprint was revoked, according to this node's local state. */
  isWithdrawn(fingerprint: string): boolean;
  /** Stops this node if a peer reports that its data directory is a copy. */
  watch(wire: Wire): void;
}

export function createPeerAdmissionGuard(options: {
  disk: Disk;
  /** The cluster's members and records; undefined until this node knows its cluster. */
  known: () => { replica: RaftMembership; records: ClusterRecords } | undefined;
  onFatal: (fault: KontikiError) => void;
}): PeerAdmissionGuard {
  const { disk, known, onFatal } = options;
  /** The newest process of each peer that has connected to this node; one entry per member. */
  const meetings = new Map<string, { boots: number; run: string | undefined }>();

  /**
   * The members that now belong to another cluster. The set is bounded by the names in certificates signed by this
   * cluster's CA.
   */
  const estranged = new Set<string>();

  /**
   * Marks the data directory as a copy, then stops the node. The mark is needed because the original process may be
   * gone when the copy is started again.
   */
  async function endAsCopy(why: string): Promise<void> {
    try {
      await markDirectoryAsCopy(disk, why);
    } finally {
      onFatal(
        new KontikiError(
          'CLUSTER_COPY',
          `this data directory is a copy of one in use, so the node stops: ${why}`,
          'never',
        ),
      );
    }
  }

  function refusalOf(name: string, process: ConnectingPeerProcess): string | undefined {
    const cluster = known();
    if (cluster === undefined) return undefined;
    const { replica, records } = cluster;
    const { removed, leaving } = replica.status();
    if (removed.includes(name) && !leaving.includes(name))
      return `${name} ${FIXED_TEXTS.memberRemoved}; its node can rejoin ('kontiki join --anew' keeps its volumes)`;
    // Both the stored record and this node's own observations are checked, because a process may have connected and
    // exited before it could register.
    const recorded = records.localBoots(name);
    if (recorded.isPast)
      return `${name} ${FIXED_TEXTS.memberRemoved}; its node can rejoin ('kontiki join --anew' keeps its volumes)`;
    const met = meetings.get(name);
    const seen = met !== undefined && met.boots > recorded.boots ? met : recorded;
    const isSame = process.boots === seen.boots && process.incarnation === seen.run;
    if (isSame || isSameOrLaterNodeStart(process, seen)) return undefined;
    return `${name} comes with a data directory of its start ${process.boots}, ${FIXED_TEXTS.olderDataDirectory} of the one that was seen at start ${seen.boots}`;
  }

  return {
    refusalOf,
    estranged: () => [...estranged],
    acceptsCluster({ name, clusterId, isAgent }) {
      const records = known()?.records;
      if (!isAgent) estranged.add(name);
      if (!isAgent || records?.localFormer().includes(clusterId) !== true) return false;
      return records.localAgents().some(({ member }) => member === name);
    },
    isWithdrawn: (fingerprint) => known()?.records.clientCertificates.isWithdrawn(fingerprint) === true,
    admitted: (name, { boots, incarnation }) => void meetings.set(name, { boots, run: incarnation }),
    watch(wire) {
      // The disconnect reason is checked, because a removed node may never apply the log entry that removes it.
      wire.onDisconnect((name, reason) => {
        if (reason.includes(FIXED_TEXTS.olderDataDirectory))
          onFatal(new KontikiError('CLUSTER_OLD_COPY', `${name} refuses this node: ${OLD_COPY_ADVICE}`, 'never'));
        if (reason.includes(FIXED_TEXTS.copiedDataDirectory)) void endAsCopy(`${name} says: ${reason}`);
      });
    },
  };
}
