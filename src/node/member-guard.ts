/**
 * Keeps out processes of a removed member, and those started from a copy of a data directory that may lack what the member
 * has acknowledged (docs/developers/raft-traps.md A3.12). Such peers are refused here, and this node exits if it is refused
 * for that reason.
 */
import { Fault } from '#src/base/fault.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import { followsOn, markCopy } from '#src/cluster/identity.ts';
import type { Records } from '#src/cluster/records.ts';
import type { Membership } from '#src/consensus/replica/replica.ts';
import { type Caller, COPY, type Relative, type Wire } from '#src/consensus/wire/wire.ts';

/** The part of a refusal that tells a process to exit. */
const OLDER_COPY = 'an older copy, which may lack what the node has promised,';
/** The refusal itself is truncated to fit a WebSocket close frame. */
const OLD_COPY_ADVICE =
  "the data directory is an older copy, or its file 'boots' is damaged, and may lack what this node has promised; " +
  "restore the newest one, or remove this member and rejoin ('kontiki join --anew')";
export interface MemberGuard {
  /** The reason why a process must not come in, as far as this node knows. */
  refusalOf(name: string, process: Caller): string | undefined;
  /** Whether a process of another cluster may come in: an agent of the one from which this cluster was restored. */
  isKin(relative: Relative): boolean;
  /** Members that belong to another cluster now, which was restored from this one, or this one from it. */
  estranged(): string[];
  admitted(name: string, process: Caller): void;
  /** Whether the certificate of a client with this fingerprint was withdrawn, as far as this node knows. */
  isWithdrawn(fingerprint: string): boolean;
  /** Ends this node when another says that it is the copy. */
  watch(wire: Wire): void;
}

export function createMemberGuard(options: {
  disk: Disk;
  /** The cluster's members and records; undefined until this node knows its cluster. */
  known: () => { replica: Membership; records: Records } | undefined;
  onFatal: (fault: Fault) => void;
}): MemberGuard {
  const { disk, known, onFatal } = options;
  /** The newest process of each peer that has come in here; as many as there are members. */
  const meetings = new Map<string, { boots: number; run: string | undefined }>();

  /** Bounded by the names that certificates of this cluster's authority have. */
  const estranged = new Set<string>();

  /** Noted first: the process that it is a copy of may be gone when it is started again. */
  async function endAsCopy(why: string): Promise<void> {
    try {
      await markCopy(disk, why);
    } finally {
      onFatal(
        new Fault('CLUSTER_COPY', `this data directory is a copy of one in use, so the node stops: ${why}`, 'never'),
      );
    }
  }

  function refusalOf(name: string, process: Caller): string | undefined {
    const cluster = known();
    if (cluster === undefined) return undefined;
    const { replica, records } = cluster;
    const { removed, leaving } = replica.status();
    if (removed.includes(name) && !leaving.includes(name))
      return `${name} was removed from this cluster; its node can rejoin ('kontiki join --anew' keeps its volumes)`;
    // A process may have been met and have ended before it could register.
    const recorded = records.localBoots(name);
    if (recorded.isPast)
      return `${name} was removed from this cluster; its node can rejoin ('kontiki join --anew' keeps its volumes)`;
    const met = meetings.get(name);
    const seen = met !== undefined && met.boots > recorded.boots ? met : recorded;
    const isSame = process.boots === seen.boots && process.incarnation === seen.run;
    if (isSame || followsOn(process, seen)) return undefined;
    return `${name} comes with a data directory of its start ${process.boots}, ${OLDER_COPY} of the one that was seen at start ${seen.boots}`;
  }

  return {
    refusalOf,
    estranged: () => [...estranged],
    isKin({ name, clusterId, isAgent }) {
      const records = known()?.records;
      if (!isAgent) estranged.add(name);
      if (!isAgent || records?.localFormer().includes(clusterId) !== true) return false;
      return records.localAgents().some(({ member }) => member === name);
    },
    isWithdrawn: (fingerprint) => known()?.records.access.isWithdrawn(fingerprint) === true,
    admitted: (name, { boots, incarnation }) => void meetings.set(name, { boots, run: incarnation }),
    watch(wire) {
      // A removed node may never apply the record of its removal.
      wire.onDisconnect((name, reason) => {
        if (reason.includes(OLDER_COPY))
          onFatal(new Fault('CLUSTER_OLD_COPY', `${name} refuses this node: ${OLD_COPY_ADVICE}`, 'never'));
        if (reason.includes(COPY)) void endAsCopy(`${name} says: ${reason}`);
      });
    },
  };
}
