/**
 * One member of the consensus group: binds the core (raft), the durable log (wal), the links to the other members (wire) and the state
 * machine (store).
 * Owns: the way of writes and reads to the leader and back, the drive loop of the core, snapshots, changes of members.
 * Imports: std, ports, raft, wal, wire, store. Never: Kubernetes types, HTTP.
 * Read next: parts.ts, then a folder for each part: writes/ (writes.ts), consensus/ (consensus.ts), state/ (state.ts), reads/ (reads.ts)
 * and members/ (members.ts).
 */
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Reader } from '#src/base/store/view.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import type { Store } from '#src/consensus/store/store.ts';
import type { Wal } from '#src/consensus/wal/wal.ts';
import { Consensus } from './consensus/consensus.ts';
import type { LostLeader } from './consensus/lost-leaders.ts';
import { plantMistakes } from './mutations.ts';
import type { ReplicaMark, Shared } from './parts.ts';
import { Members, type Membership } from './members/members.ts';
import { type Found, recoverReplica, type ReplicaOptions } from './recovery.ts';
import { Reads } from './reads/reads.ts';
import { settingsFor, type ReplicaSettings } from './settings.ts';
import { notedDivergence } from './state/refill.ts';
import type { Moment } from './state/retention.ts';
import { State } from './state/state.ts';
import { Writes } from './writes/writes.ts';

export { type ReplicaSettings, settingsForMemory } from './settings.ts';
export type { LostLeader } from './consensus/lost-leaders.ts';
export type { Membership } from './members/members.ts';
export type { ReplicaStatus } from './members/status.ts';
export type { ReplicaOptions } from './recovery.ts';
export { REPLICA_MUTATIONS, type ReplicaMutation } from './mutations.ts';
export { type Found, recoverReplica } from './recovery.ts';

/** Deadlines, retries and duties are looked at this often. */
const HOUSEKEEPING_MS = 20;
/** A disk that hangs must not hold up the end of the process. Writes that are not durable were not promised. */
const CLOSE_TIMEOUT_MS = 2000;

/** The interface of a member of the group for its node. */
export interface Replica {
  readonly writes: Pick<Writes, 'propose' | 'proposeEncoded'>;
  readonly reads: Pick<Reads, keyof Reader>;
  readonly members: Pick<Members, keyof Membership>;
  /** The state machine itself, for backups and checkers: hashes, applied index. */
  readonly store: Store;
  /** The consensus core itself, for checkers that compare nodes. */
  readonly raft: Raft;
  /** The disk and the memory of the past; for the search, the snapshot that is being installed. */
  readonly state: Pick<State, 'purge' | 'forgetHistory' | 'snapshotReceiver'>;
  /** False before `start`, and from the moment that it fails or halts for its end. */
  readonly isRunning: boolean;
  /** The revisions of this state at moments of the past, the oldest first: one a second in which something was written. */
  moments(): readonly Moment[];
  /** The leaders that this process has seen lost and replaced, the oldest first. */
  lostLeaders(): readonly LostLeader[];
  /** Begin to tick, vote and answer. */
  start(): void;
  /**
   * The first step of a clean end, while this member still serves. When it resolves, another member leads and can write, if this one led.
   * This one does not lead again unless the others elect it. It resolves also without a successor and when it fails; bounded in time.
   */
  handOver(): Promise<void>;
  /** Clean end; `transfer`: hand leadership over first, if this member has it. Bounded in time. */
  stop(options: { transfer: boolean }): Promise<void>;
}

/** Recover what the disk holds; `start` makes the replica take part. Faults: those of openWal (WAL_CORRUPT, WAL_FOREIGN …). */
export async function createReplica(options: ReplicaOptions): Promise<Replica> {
  const found = await recoverReplica(options);
  return new Member(options, found, await notedDivergence(options.ports.disk, options.directory));
}

class Member implements Replica, Shared {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly random: Random;
  readonly disk: Disk;
  readonly log: Log;
  readonly directory: string;
  readonly peers: Peers;
  readonly settings: ReplicaSettings;
  readonly mark: (mark: ReplicaMark) => void;
  readonly raft: Raft;
  readonly wal: Wal;
  readonly store: Store;
  readonly consensus: Consensus;
  readonly writes: Writes;
  readonly reads: Reads;
  readonly state: State;
  readonly members: Members;
  readonly #onFatal: (fault: Fault) => void;
  /** Why an earlier process did not trust its state; undefined when it did. */
  readonly #diverged: string | undefined;
  #stage: 'created' | 'running' | 'stopped' = 'created';
  #tickedAt = 0;

  constructor(options: ReplicaOptions, { wal, store, raft, recovered }: Found, diverged: string | undefined) {
    const { clock, random, disk, log } = options.ports;
    this.self = options.self;
    this.clock = clock;
    this.random = random;
    this.disk = disk;
    this.log = log.scope('replica');
    this.directory = options.directory;
    this.peers = options.peers;
    this.settings = settingsFor(clock, options.config.settings);
    this.mark = options.mark ?? (() => undefined);
    this.raft = raft;
    this.wal = wal;
    this.store = store;
    this.#onFatal = options.onFatal;
    this.#diverged = diverged;
    this.members = new Members(this);
    this.consensus = new Consensus(this, recovered);
    this.writes = new Writes(this);
    this.reads = new Reads(this);
    this.state = new State(this);
    plantMistakes(this, options.mutations);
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

  moments(): readonly Moment[] {
    return this.state.moments;
  }

  lostLeaders(): readonly LostLeader[] {
    return this.consensus.lostLeaders.all;
  }

  handOver(): Promise<void> {
    return this.members.handover.beforeStop();
  }

  async stop({ transfer }: { transfer: boolean }): Promise<void> {
    if (this.#stage === 'stopped') return;
    if (transfer) await this.handOver();
    this.#halt(new Fault('REPLICA_STOPPED', `the replica of ${this.self} stopped`, 'elsewhere'));
    const closed = this.#closeLog().catch((error: unknown) => {
      this.log.warn('the log did not close', { why: messageOf(error) });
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
    this.members.versions.tick();
    this.state.tick();
    this.consensus.logTail.trim(this.state.applier.appliedIndex);
  }

  fail(error: unknown): void {
    if (this.#stage === 'stopped') return;
    this.log.error('this replica stops', { why: messageOf(error) });
    const message = `the replica of ${this.self} stops: ${messageOf(error)}`;
    const fault = new Fault('REPLICA_FAILED', message, 'elsewhere', error);
    this.#halt(fault);
    this.#onFatal(fault);
  }

  #halt(fault: Fault): void {
    this.#stage = 'stopped';
    this.consensus.stop();
    this.state.stop();
    this.members.stop();
    this.writes.stop(fault);
    this.reads.stop(fault);
  }

  /** Before this last write the log knows only what was committed at the write before. A reader of the directory then knows it all. */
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
