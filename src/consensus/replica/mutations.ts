/**
 * Bugs that tests and the simulator can plant in a replica (docs/developers/raft-traps.md), in addition to those in its
 * Raft core, log and store. Each replaces a method of one component.
 */
import { RAFT_MUTATIONS, type RaftMutation } from '#src/consensus/raft/raft.ts';
import { STORE_PLANTED_BUGS, type StorePlantedBug } from '#src/consensus/store/store.ts';
import { WAL_PLANTED_BUGS, type WalPlantedBug } from '#src/consensus/wal/mutations.ts';
import type { RaftDriver } from './consensus/consensus.ts';
import type { MembershipManager } from './members/members.ts';
import type { ReplicaReader } from './reads/reads.ts';
import type { ReplicaWriter } from './writes/writes.ts';

interface Parts {
  readonly consensus: RaftDriver;
  readonly writes: ReplicaWriter;
  readonly reads: ReplicaReader;
  readonly members: MembershipManager;
}

const MISTAKES = {
  /** Planted bug: a linearizable read is answered without confirmation by the leader. */
  'stale-read': ({ reads }) => {
    const confirm = reads.confirm.bind(reads);
    reads.confirm = (freshness, options) =>
      confirm(freshness.type === 'linearizable' ? { type: 'atLeast', revision: 0 } : freshness, options);
  },
  /**
   * Planted bug: a membership change is treated as done when its index is applied, whatever the term of the entry at
   * that index (A3.20).
   */
  'result-by-index-only': ({ members }) => {
    members.isApplied = (place, entry) => place.index === entry.index;
  },
  /** Planted bug: a store lease is revoked without the condition on the leader's term (A3.22). */
  'old-leader-revoke': ({ writes }) => {
    const propose = writes.propose.bind(writes);
    writes.propose = (transactions, options) =>
      propose(
        transactions.map((one) =>
          one.operations[0]?.type === 'revokeLease' && one.conditions[0]?.type === 'entryTerm'
            ? { ...one, conditions: [] }
            : one,
        ),
        options,
      );
  },
  /** Planted bug: a leader whose disk hangs keeps leading (A3.19). */
  'disk-hang-ignored': ({ consensus }) => {
    consensus.pauseForDisk = () => false;
  },
  /** Planted bug: entries sent by a voter are written while a snapshot is being installed (A3.30). */
  'missing-during-snapshot': ({ consensus }) => {
    consensus.writesToLog = ({ type }) => type === 'append';
  },
  /**
   * Planted bug: a due election always waits for a punctual timer, so it never starts on a machine where every timer is
   * late.
   */
  'late-timers-wait-for-ever': ({ consensus }) => {
    consensus.ticker.isPutOff = () => true;
  },
} satisfies Record<string, (parts: Parts) => void>;

export type ReplicaComponentPlantedBug = keyof typeof MISTAKES;
/** The name of any planted bug that the simulator must find in a replica. */
export type ReplicaPlantedBug = RaftMutation | StorePlantedBug | ReplicaComponentPlantedBug | WalPlantedBug;

const OWN_MUTATIONS = Object.keys(MISTAKES) as readonly ReplicaComponentPlantedBug[];
export const REPLICA_PLANTED_BUGS: readonly ReplicaPlantedBug[] = [
  ...RAFT_MUTATIONS,
  ...STORE_PLANTED_BUGS,
  ...OWN_MUTATIONS,
  ...WAL_PLANTED_BUGS,
];

export function plantReplicaBugs(parts: Parts, mutations: ReadonlySet<ReplicaPlantedBug> = new Set()): void {
  for (const name of OWN_MUTATIONS) if (mutations.has(name)) MISTAKES[name](parts);
}
