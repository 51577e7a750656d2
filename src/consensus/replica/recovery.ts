/** Reads a replica's files from disk, and builds its log, state machine and Raft core from them. */
import { type KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import {
  bootstrapState,
  Raft,
  RAFT_DEFAULTS,
  RAFT_MUTATIONS,
  type RaftConfig,
  type RaftMutation,
  type RaftRules,
} from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { CommandVersionRange } from '#src/consensus/store/codec.ts';
import {
  createStore,
  type KeyValueStore,
  STORE_PLANTED_BUGS,
  type StorePlantedBug,
  StoreSnapshotReader,
} from '#src/consensus/store/store.ts';
import { openWal, type RecoveredRaftState, type Wal, type WalOptions } from '#src/consensus/wal/wal.ts';
import type { ReplicaPlantedBug } from './mutations.ts';
import {
  IDLE_HEARTBEAT_FACTOR,
  LEADER_LEASE_FRACTION,
  type ReplicaSettings,
  resolveReplicaSettings,
} from './settings.ts';

export interface ReplicaConfig {
  /** Settings that differ from DEFAULT_REPLICA_SETTINGS. */
  settings?: Partial<ReplicaSettings>;
  /** The initial Raft group of a new cluster's first node. It is used only if the log is empty. */
  bootstrap?: { voters: NodeId[]; addresses: Record<NodeId, string> };
  /** For experiments: Raft rules that override the defaults. */
  rules?: Partial<RaftRules> | undefined;
  /** The size of the log's segments; tests use small ones. */
  walSegmentBytes?: number;
}

export interface ReplicaOptions {
  ports: Pick<Ports, 'clock' | 'random' | 'disk' | 'log'>;
  /** The directory that holds the log and its snapshots. */
  directory: string;
  clusterId: string;
  self: NodeId;
  peers: Peers;
  config: ReplicaConfig;
  mutations?: ReadonlySet<ReplicaPlantedBug>;
  /** For tests of mixed releases: the command versions of the release that this replica simulates. */
  release?: { commands: CommandVersionRange };
  /**
   * A callback for the simulator's coverage. It receives the name of each rare situation that the Raft core, log, store
   * or replica reaches.
   */
  mark?: ((mark: string) => void) | undefined;
  /**
   * Called when the replica has stopped itself because its disk failed or an entry could not be applied. The process
   * should exit.
   */
  onFatal: (fault: KontikiError) => void;
}

/** The log, store and Raft core as recovered from disk at startup. */
export interface RecoveredReplica {
  wal: Wal;
  store: KeyValueStore;
  raft: Raft;
  recovered: RecoveredRaftState;
}

/**
 * Recovers a replica's state from disk without starting it. Checkers use it to see what a restart would find.
 * @throws those of openWal.
 */
export async function recoverReplica(
  options: Omit<ReplicaOptions, 'ports' | 'peers' | 'onFatal'> & {
    ports: Pick<Ports, 'clock' | 'disk' | 'log'> & { random: Pick<Ports['random'], 'below'> };
  },
): Promise<RecoveredReplica> {
  const { ports, self, config } = options;
  const settings = resolveReplicaSettings(ports.clock, config.settings);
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
  const raft = new Raft({
    id: self,
    config: { ...raftConfigFromSettings(settings), rules: config.rules, mutations: raftMutations(mutations) },
    randomBelow: (bound) => ports.random.below(bound),
    recovered,
    mark: options.mark,
  });
  return { wal, store, raft, recovered };
}

/** Converts a replica's settings to the configuration of its Raft core, whose times are in ticks. */
export function raftConfigFromSettings(settings: ReplicaSettings): RaftConfig {
  const ticks = (ms: number): number => Math.max(1, Math.round(ms / settings.tickMs));
  return {
    ...RAFT_DEFAULTS,
    electionTimeoutTicks: ticks(settings.electionMs),
    electionSpread: settings.electionSpread,
    heartbeatTicks: ticks(settings.heartbeatMs),
    // One idle heartbeat may be lost without failing check-quorum, which allows two election timeouts for a response.
    restingHeartbeatTicks: Math.min(IDLE_HEARTBEAT_FACTOR * ticks(settings.heartbeatMs), ticks(settings.electionMs)),
    appendBytesMax: settings.appendBytesMax,
    uncommittedBytesMax: settings.uncommittedBytesMax,
    readMode: settings.reads,
    leaseMs: settings.electionMs * LEADER_LEASE_FRACTION,
    doubtTicks: ticks(settings.doubtMs),
  };
}

/** On the first node's first start, writes the group's configuration as the first log entry. */
async function bootstrapped(
  wal: Wal,
  recovered: RecoveredRaftState,
  config: ReplicaConfig,
): Promise<RecoveredRaftState> {
  const fresh = wal.lastIndex === 0 && recovered.hardState.currentTerm === 0;
  if (config.bootstrap === undefined || !fresh) return recovered;
  const { voters, addresses } = config.bootstrap;
  const begin = bootstrapState({ voters, votersOutgoing: [], learners: [], addresses });
  await wal.append(begin);
  return { ...begin, snapshot: undefined };
}

/**
 * Opens the log and restores the store, continuing despite damage that other members can repair
 * (docs/developers/raft-traps.md A3.18).
 */
async function openAndRestore(
  options: WalOptions,
  store: KeyValueStore,
): Promise<{ wal: Wal; recovered: RecoveredRaftState }> {
  const opened = await openWal({ ...options, repair: { distrustSnapshots: false } });
  try {
    await restoreStore(opened.wal, store, opened.recovered);
    return opened;
  } catch (error) {
    if (!isKontikiError(error, 'WAL_CORRUPT')) throw error;
  }
  await opened.wal.close();
  const repaired = await openWal({ ...options, repair: { distrustSnapshots: true } });
  // The reopened log still has a snapshot if the damage could be repaired.
  await restoreStore(repaired.wal, store, repaired.recovered);
  return repaired;
}

async function restoreStore(wal: Wal, store: KeyValueStore, recovered: RecoveredRaftState): Promise<void> {
  if (recovered.snapshot === undefined) return;
  const saved = await wal.openSnapshot();
  if (saved === undefined) return;
  const reader = new StoreSnapshotReader({ commands: store.commands });
  for await (const chunk of saved.read()) reader.push(chunk, { isGiven: true });
  store.install(reader);
}

function storeMutations(mutations: ReadonlySet<ReplicaPlantedBug>): ReadonlySet<StorePlantedBug> {
  return new Set(STORE_PLANTED_BUGS.filter((one) => mutations.has(one)));
}

function raftMutations(mutations: ReadonlySet<ReplicaPlantedBug>): ReadonlySet<RaftMutation> {
  return new Set(RAFT_MUTATIONS.filter((one) => mutations.has(one)));
}
