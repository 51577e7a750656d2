/**
 * One member of the Raft group. It connects the Raft core (raft), the durable log (wal), the links to the other members
 * (wire) and the state machine (store).
 * Owns: the path of writes and reads to the leader and back, the loop that drives the core, snapshots, membership
 * changes.
 * Imports: base, ports, raft, wal, wire, store. Never: Kubernetes types, HTTP.
 * Read next: parts.ts, then one folder per component: writes/ (writes.ts), consensus/ (consensus.ts), state/
 * (state.ts), reads/ (reads.ts) and members/ (members.ts).
 */
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import type { Wal } from '#src/consensus/wal/wal.ts';
import { RaftDriver } from './consensus/consensus.ts';
import type { LeaderLossEvent } from './consensus/lost-leaders.ts';
import { type ObservedRaftEvent, RaftObserver } from './consensus/observer.ts';
import { plantReplicaBugs } from './mutations.ts';
import type { ReplicaContext, ReplicaCoverageMark } from './parts.ts';
import { MembershipManager, type RaftMembership } from './members/members.ts';
import { type RecoveredReplica, recoverReplica, type ReplicaOptions } from './recovery.ts';
import { ReplicaReader } from './reads/reads.ts';
import { resolveReplicaSettings, type ReplicaSettings } from './settings.ts';
import { readDivergenceMarker } from './state/refill.ts';
import type { RevisionAtTime } from './state/retention.ts';
import { ReplicaStateMachine } from './state/state.ts';
import { ReplicaWriter } from './writes/writes.ts';

export { replicaLimitsForMemory, type ReplicaSettings } from './settings.ts';
export type { LeaderLossEvent } from './consensus/lost-leaders.ts';
export type { RaftMembership } from './members/members.ts';
export type { ReplicaStatus } from './members/status.ts';
export type { ReplicaOptions } from './recovery.ts';
export { REPLICA_PLANTED_BUGS, type ReplicaPlantedBug } from './mutations.ts';
export { type RecoveredReplica, recoverReplica } from './recovery.ts';

/** The interval for checking deadlines, retries and periodic work. */
const HOUSEKEEPING_MS = 20;
/**
 * The time limit for closing the log, so that a hung disk does not block process exit. Writes that are not durable were
 * never acknowledged.
 */
const CLOSE_TIMEOUT_MS = 2000;

/** The interface through which a node uses its member of the Raft group. */
export interface Replica {
  readonly writes: Pick<ReplicaWriter, 'propose' | 'proposeEncoded'>;
  readonly reads: Pick<ReplicaReader, keyof StoreReader>;
  readonly members: Pick<MembershipManager, keyof RaftMembership>;
  /** The state machine itself, for backups and checkers that need its hashes and applied index. */
  readonly store: KeyValueStore;
  /** The consensus core itself, for checkers that compare nodes. */
  readonly raft: Raft;
  /**
   * The driver of the core, through which the simulator reads the election timer and makes it expire. A replica around an
   * experiment's own core has none.
   */
  readonly consensus?: Pick<RaftDriver, 'drive' | 'ticker' | 'stalled'>;
  /**
   * Operations that remove old data from disk and memory, and the snapshot receiver, which the simulator's search
   * inspects.
   */
  readonly state: Pick<ReplicaStateMachine, 'purge' | 'forgetHistory' | 'snapshotReceiver'>;
  /** False before `start`, and from the moment that the replica fails or begins to stop. */
  readonly isRunning: boolean;
  /**
   * Returns samples of the store's past revisions, oldest first: one for each second in which something was written.
   */
  revisionTimes(): readonly RevisionAtTime[];
  /** Returns the leader losses that this process has observed, oldest first. */
  lostLeaders(): readonly LeaderLossEvent[];
  /** Sets the one listener for roles, votes and overwritten entries, and calls it with the present state. */
  observe(listener: (event: ObservedRaftEvent) => void): void;
  /** Starts ticking, voting and responding to other members. */
  start(): void;
  /**
   * The first step of a clean shutdown, while this member still serves. If it was leader, another member leads and can
   * write by the time this resolves. This member does not lead again unless the others elect it. The promise also
   * resolves if there is no successor or the transfer fails, and does so within a bounded time.
   */
  handOver(): Promise<void>;
  /** Stops the replica cleanly within a bounded time. With `transfer`, a leader first transfers its leadership. */
  stop(options: { transfer: boolean }): Promise<void>;
}

/**
 * Recovers a replica from disk; it joins the group once `start` is called.
 * @throws those of openWal (WAL_CORRUPT, WAL_FOREIGN …).
 */
export async function createReplica(options: ReplicaOptions): Promise<Replica> {
  const found = await recoverReplica(options);
  return new Member(options, found, await readDivergenceMarker(options.ports.disk, options.directory));
}

class Member implements Replica, ReplicaContext {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly random: Random;
  readonly disk: Disk;
  readonly log: Log;
  readonly directory: string;
  readonly peers: Peers;
  readonly settings: ReplicaSettings;
  readonly mark: (mark: ReplicaCoverageMark) => void;
  readonly raft: Raft;
  readonly wal: Wal;
  readonly store: KeyValueStore;
  readonly consensus: RaftDriver;
  readonly writes: ReplicaWriter;
  readonly reads: ReplicaReader;
  readonly state: ReplicaStateMachine;
  readonly members: MembershipManager;
  readonly #onFatal: (fault: KontikiError) => void;
  /** The reason why an earlier process distrusted its state, or undefined if it did not. */
  readonly #diverged: string | undefined;
  #stage: 'created' | 'running' | 'stopped' = 'created';
  #tickedAt = 0;

  constructor(
    options: ReplicaOptions,
    { wal, store, raft, recovered }: RecoveredReplica,
    diverged: string | undefined,
  ) {
    const { clock, random, disk, log } = options.ports;
    this.self = options.self;
    this.clock = clock;
    this.random = random;
    this.disk = disk;
    this.log = log.scope('replica');
    this.directory = options.directory;
    this.peers = options.peers;
    this.settings = resolveReplicaSettings(clock, options.config.settings);
    this.mark = options.mark ?? (() => undefined);
    this.raft = raft;
    this.wal = wal;
    this.store = store;
    this.#onFatal = options.onFatal;
    this.#diverged = diverged;
    this.members = new MembershipManager(this);
    this.consensus = new RaftDriver(this, recovered);
    this.writes = new ReplicaWriter(this);
    this.reads = new ReplicaReader(this);
    this.state = new ReplicaStateMachine(this);
    plantReplicaBugs(this, options.mutations);
  }

  get isRunning(): boolean {
    return this.#stage === 'running';
  }

  start(): void {
    if (this.#stage !== 'created') return;
    this.#stage = 'running';
    this.members.announceAddresses();
    if (this.#diverged !== undefined) this.state.refill.begin(this.state.applier.appliedIndex, this.#diverged);
    this.consensus.start();
  }

  revisionTimes(): readonly RevisionAtTime[] {
    return this.state.revisionTimes;
  }

  lostLeaders(): readonly LeaderLossEvent[] {
    return this.consensus.lostLeaders.all;
  }

  observe(listener: (event: ObservedRaftEvent) => void): void {
    this.consensus.observer = new RaftObserver(this.raft, listener);
  }

  handOver(): Promise<void> {
    return this.members.handover.beforeStop();
  }

  async stop({ transfer }: { transfer: boolean }): Promise<void> {
    if (this.#stage === 'stopped') return;
    if (transfer) await this.handOver();
    this.#halt(new KontikiError('REPLICA_STOPPED', `the replica of ${this.self} stopped`, 'elsewhere'));
    const closed = this.#closeLog().catch((error: unknown) => {
      this.log.warn('failed to close the Raft log', { error: errorMessageOf(error) });
    });
    await Promise.race([closed, pause(this.clock, CLOSE_TIMEOUT_MS)]);
  }

  tick(): void {
    const now = this.clock.monotonicMs();
    if (now < this.#tickedAt + HOUSEKEEPING_MS) return;
    this.#tickedAt = now;
    this.writes.tick();
    this.reads.tick();
    this.consensus.logRepair.tick();
    this.consensus.commitStall.tick(now);
    this.members.versions.tick();
    this.state.tick();
    this.consensus.logTail.trim(this.state.applier.appliedIndex);
  }

  fail(error: unknown): void {
    if (this.#stage === 'stopped') return;
    this.log.error('stopping Raft on this node after a fatal error', { error: errorMessageOf(error) });
    const message = `the replica of ${this.self} stops: ${errorMessageOf(error)}`;
    const fault = new KontikiError('REPLICA_FAILED', message, 'elsewhere', error);
    this.#halt(fault);
    this.#onFatal(fault);
  }

  #halt(fault: KontikiError): void {
    this.#stage = 'stopped';
    this.consensus.stop();
    this.state.stop();
    this.members.stop();
    this.writes.stop(fault);
    this.reads.stop(fault);
  }

  /**
   * Writes the final commit index and closes the log. Without this write, the log would record only the commit index as
   * of the previous write, and a tool that reads the directory would miss the last commits.
   */
  async #closeLog(): Promise<void> {
    const { currentTerm, votedFor, commitIndex, log } = this.raft;
    const hardState = { currentTerm, votedFor, commitIndex: Math.min(commitIndex, log.persistedIndex) };
    try {
      await this.wal.append({ hardState });
    } finally {
      await this.wal.close();
    }
  }
}
