/** Reads what a replica has on its disk, and makes log, state machine and consensus core of it. */
import type { Peers } from '#src/base/ports/peers.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import {
  bootstrapState,
  Raft,
  RAFT_DEFAULTS,
  RAFT_MUTATIONS,
  type RaftMutation,
  type RaftRules,
} from '#src/consensus/raft/raft.ts';
import { isFault, type Fault } from '#src/base/fault.ts';
import {
  createStore,
  SnapshotReader,
  STORE_MUTATIONS,
  type Store,
  type StoreMutation,
} from '#src/consensus/store/store.ts';
import type { CommandRange } from '#src/consensus/store/codec.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { openWal, type Recovered, type Wal, type WalOptions } from '#src/consensus/wal/wal.ts';
import { LEASE_OF_ELECTION, RESTING_HEARTBEATS, settingsFor, type ReplicaSettings } from './settings.ts';
import { WAL_MUTATIONS, type WalMutation } from '#src/consensus/wal/safeguards.ts';
import type { Consensus } from './consensus/consensus.ts';
import type { Members } from './members/members.ts';
import type { Reads } from './reads/reads.ts';
import type { Writes } from './writes/writes.ts';

export interface ReplicaConfig {
  /** Settings that differ from DEFAULT_SETTINGS. */
  settings?: Partial<ReplicaSettings>;
  /** The group that the first node of a cluster begins. It is used only when the log is empty. */
  bootstrap?: { voters: NodeId[]; addresses: Record<NodeId, string> };
  /** For experiments: rules of the core that differ from today's. */
  rules?: Partial<RaftRules> | undefined;
  /** The size of the log's segments; tests use small ones. */
  walSegmentBytes?: number;
}

export interface ReplicaOptions {
  ports: Pick<Ports, 'clock' | 'random' | 'disk' | 'log'>;
  /** The bytes that the log and its snapshots take on the disk. */
  directory: string;
  clusterId: string;
  self: NodeId;
  peers: Peers;
  config: ReplicaConfig;
  mutations?: ReadonlySet<ReplicaMutation>;
  /** Tests of mixed releases: the command versions of the release that this replica plays. */
  release?: { commands: CommandRange };
  /** For the simulator's coverage: called with the name of a rare situation, from the `parts.ts` of raft, wal, store or replica. */
  mark?: ((mark: string) => void) | undefined;
  /** This replica has stopped by itself: its disk failed or an entry could not be applied. The process should end. */
  onFatal: (fault: Fault) => void;
}

/** The state that a start finds on its disk. */
export interface Found {
  wal: Wal;
  store: Store;
  raft: Raft;
  recovered: Recovered;
}

/** The part of a start that reads the disk; checkers use it to ask what a start would find. Faults: those of openWal. */
export async function recoverReplica(
  options: Omit<ReplicaOptions, 'ports' | 'peers' | 'onFatal'> & {
    ports: Pick<Ports, 'clock' | 'disk' | 'log'> & { random: Pick<Ports['random'], 'below'> };
  },
): Promise<Found> {
  const { ports, self, config } = options;
  const settings = settingsFor(ports.clock, config.settings);
  const mutations = options.mutations ?? new Set();
  const walOptions: WalOptions = {
    disk: ports.disk,
    log: ports.log,
    directory: options.directory,
    clusterId: options.clusterId,
    nodeId: self,
    clock: ports.clock,
    mutations,
    mark: options.mark,
    ...(config.walSegmentBytes === undefined ? {} : { segmentBytes: config.walSegmentBytes }),
  };
  const store = createStore({
    mutations: storeMutations(mutations),
    mark: options.mark,
    ...(options.release === undefined ? {} : { commands: options.release.commands }),
  });
  const opened = await openAndRestore(walOptions, store);
  const { wal } = opened;
  const recovered = await bootstrapped(wal, opened.recovered, config);
  const ticks = (ms: number): number => Math.max(1, Math.round(ms / settings.tickMs));
  const raft = new Raft({
    id: self,
    config: {
      ...RAFT_DEFAULTS,
      electionTimeoutTicks: ticks(settings.electionMs),
      electionSpread: settings.electionSpread,
      heartbeatTicks: ticks(settings.heartbeatMs),
      // One heartbeat may be lost before the leader doubts its quorum, which has two election timeouts to answer.
      restingHeartbeatTicks: Math.min(RESTING_HEARTBEATS * ticks(settings.heartbeatMs), ticks(settings.electionMs)),
      appendBytesMax: settings.appendBytesMax,
      uncommittedBytesMax: settings.uncommittedBytesMax,
      readMode: settings.reads,
      leaseMs: settings.electionMs * LEASE_OF_ELECTION,
      doubtTicks: ticks(settings.doubtMs),
      rules: config.rules,
      mutations: raftMutations(mutations),
    },
    randomBelow: (bound) => ports.random.below(bound),
    recovered,
    mark: options.mark,
  });
  return { wal, store, raft, recovered };
}

/** The first start of the first node writes the configuration of the group as its first entry. */
async function bootstrapped(wal: Wal, recovered: Recovered, config: ReplicaConfig): Promise<Recovered> {
  const fresh = wal.lastIndex === 0 && recovered.hardState.currentTerm === 0;
  if (config.bootstrap === undefined || !fresh) return recovered;
  const { voters, addresses } = config.bootstrap;
  const begin = bootstrapState({ voters, votersOutgoing: [], learners: [], addresses });
  await wal.append(begin);
  return { ...begin, snapshot: undefined };
}

/** A start goes on over damage that other members can make good (docs/developers/raft-traps.md A3.18). */
async function openAndRestore(options: WalOptions, store: Store): Promise<{ wal: Wal; recovered: Recovered }> {
  const opened = await openWal({ ...options, repair: { distrustSnapshots: false } });
  try {
    await restoreStore(opened.wal, store, opened.recovered);
    return opened;
  } catch (error) {
    if (!isFault(error, 'WAL_CORRUPT')) throw error;
  }
  await opened.wal.close();
  const repaired = await openWal({ ...options, repair: { distrustSnapshots: true } });
  // It has a snapshot when the damage could be mended.
  await restoreStore(repaired.wal, store, repaired.recovered);
  return repaired;
}

async function restoreStore(wal: Wal, store: Store, recovered: Recovered): Promise<void> {
  if (recovered.snapshot === undefined) return;
  const saved = await wal.openSnapshot();
  if (saved === undefined) return;
  const reader = new SnapshotReader({ commands: store.commands });
  for await (const chunk of saved.read()) reader.push(chunk, { isGiven: true });
  store.install(reader);
}

function storeMutations(mutations: ReadonlySet<ReplicaMutation>): ReadonlySet<StoreMutation> {
  return new Set(STORE_MUTATIONS.filter((one) => mutations.has(one)));
}

function raftMutations(mutations: ReadonlySet<ReplicaMutation>): ReadonlySet<RaftMutation> {
  return new Set(RAFT_MUTATIONS.filter((one) => mutations.has(one)));
}

// Mistakes that tests and the simulator plant in a replica (docs/developers/raft-traps.md), beside those in its core, its log and its store. Each takes
// the place of a method of one part.

interface Parts {
  readonly consensus: Consensus;
  readonly writes: Writes;
  readonly reads: Reads;
  readonly members: Members;
}

const MISTAKES = {
  /** A linearizable read is answered without asking the leader. */
  'stale-read': ({ reads }) => {
    const confirm = reads.confirm.bind(reads);
    reads.confirm = (freshness, options) =>
      confirm(freshness.type === 'linearizable' ? { type: 'atLeast', revision: 0 } : freshness, options);
  },
  /** A change of members counts as done when its index is applied, whatever the term of the entry there (A3.20). */
  'result-by-index-only': ({ members }) => {
    members.isApplied = (place, entry) => place.index === entry.index;
  },
  /** A lease is revoked without the condition on the leader's term (A3.22). */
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
  /** A leader whose disk hangs goes on (A3.19). */
  'disk-hang-ignored': ({ consensus }) => {
    consensus.pauseForDisk = () => false;
  },
  /** Entries of a voter are written while a snapshot is being installed (A3.30). */
  'missing-during-snapshot': ({ consensus }) => {
    consensus.writesToLog = ({ type }) => type === 'append';
  },
  /** Where every timer is late, an election that is due waits for a timer that is not. */
  'late-timers-wait-for-ever': ({ consensus }) => {
    consensus.ticker.isPutOff = () => true;
  },
} satisfies Record<string, (parts: Parts) => void>;

export type OwnMutation = keyof typeof MISTAKES;
/** Everything that the simulator must find. */
export type ReplicaMutation = RaftMutation | StoreMutation | OwnMutation | WalMutation;

const OWN_MUTATIONS = Object.keys(MISTAKES) as readonly OwnMutation[];
export const REPLICA_MUTATIONS: readonly ReplicaMutation[] = [
  ...RAFT_MUTATIONS,
  ...STORE_MUTATIONS,
  ...OWN_MUTATIONS,
  ...WAL_MUTATIONS,
];

export function plantMistakes(parts: Parts, mutations: ReadonlySet<ReplicaMutation> = new Set()): void {
  for (const name of OWN_MUTATIONS) if (mutations.has(name)) MISTAKES[name](parts);
}
