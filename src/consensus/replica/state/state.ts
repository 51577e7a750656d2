/**
 * This member's replicated state. Committed entries are applied to it, snapshots save it, and it is replaced if it
 * cannot be trusted.
 * Read next: applier.ts (applying), checks.ts (comparing with other members), snapshots.ts (saving), snapshot-stream.ts
 * (members that are behind), refill.ts (a diverged state).
 */
import { pause } from '#src/base/loop.ts';
import type { NodeId, RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { AppliedBatchItem, StoreSnapshotReader } from '#src/consensus/store/store.ts';
import type { ReplicaContext } from '../parts.ts';
import type { RaftDriver } from '../consensus/consensus.ts';
import { CommittedEntryApplier } from './applier.ts';
import { StateDivergenceChecker } from './checks.ts';
import { DivergedStateRepair } from './refill.ts';
import { HistoryRetention, type RevisionAtTime } from './retention.ts';
import { StateSnapshotter } from './snapshots.ts';
import { RaftSnapshotReceiver, RaftSnapshotSender } from './snapshot-stream.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { PROPOSER_SEQUENCE_MAX } from '#src/consensus/store/sessions.ts';
import type { LeaseId, Proposer, Transaction, TransactionBatchItem } from '#src/base/store/command.ts';
import { LEASE_EXPIRY_CHECK_MS, LEASE_REVOKE_DEADLINE_MS, LEASE_REVOKES_MAX } from '../settings.ts';

const PURGE_POLL_MS = 100;

/**
 * The other replica components that the state machine notifies. It also uses `writes` to propose commands of its own.
 */
interface Parts extends ReplicaContext {
  readonly consensus: RaftDriver;
  readonly state: ReplicaStateMachine;
  readonly writes: Proposer & { applied(items: readonly AppliedBatchItem[], index: number): void; installed(): void };
  readonly reads: { applied(): void };
  readonly members: {
    readonly versions: { installed(): void };
    applied(entries: readonly RaftEntry[], index: number): void;
    announceAddresses(): void;
    transferLeadership(): Promise<NodeId>;
  };
}

export class ReplicaStateMachine {
  readonly applier: CommittedEntryApplier;
  readonly checks: StateDivergenceChecker;
  readonly refill: DivergedStateRepair;
  readonly snapshots: StateSnapshotter;
  readonly snapshotReceiver: RaftSnapshotReceiver;
  readonly #snapshotGiver: RaftSnapshotSender;
  readonly #retention: HistoryRetention;
  readonly #leases: StoreLeaseExpirer;
  readonly #sessions: SessionSweep;
  readonly #parts: Parts;
  /** True if a snapshot is needed for a reason other than the size of the log. */
  #isSnapshotOwed = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.applier = new CommittedEntryApplier(parts, parts.raft.appliedIndex);
    this.checks = new StateDivergenceChecker(parts);
    this.refill = new DivergedStateRepair(parts);
    this.snapshots = new StateSnapshotter(parts);
    this.snapshotReceiver = new RaftSnapshotReceiver(parts);
    this.#snapshotGiver = new RaftSnapshotSender(parts);
    this.#retention = new HistoryRetention(parts);
    this.#leases = new StoreLeaseExpirer(parts);
    this.#sessions = new SessionSweep(parts);
  }

  get revisionTimes(): readonly RevisionAtTime[] {
    return this.#retention.revisionTimes;
  }

  // ── readiness ───────────────────────────────────────────────────────────────────────────────

  /** The reason why this state cannot be trusted, or undefined if it can. */
  get alarm(): string | undefined {
    return this.refill.reason;
  }

  /** Returns why this state cannot be read right now, or undefined if it can. */
  notReady(): string | undefined {
    const { installing } = this.snapshotReceiver;
    if (installing !== undefined) {
      return `${this.#parts.self} is installing a snapshot at index ${installing.meta.index} from ${installing.from}; ask another node`;
    }
    return this.alarm === undefined ? undefined : `${this.alarm}; ask another node`;
  }

  /** The reason why this node currently applies nothing although the other members continue. */
  get stalled(): string | undefined {
    return this.#parts.consensus.stalled ?? this.snapshotReceiver.lacking(this.applier.appliedIndex);
  }

  /**
   * The reason why this leader cannot send a snapshot that members need. Unreachable members are not counted, since a
   * snapshot alone would not help them.
   */
  get withholds(): string | undefined {
    const { raft } = this.#parts;
    const waiting = [...this.snapshots.awaitedBy].filter((id) => {
      const { matchIndex = Infinity } = raft.progress.get(id) ?? {};
      return matchIndex < raft.log.firstIndex - 1 && raft.hears(id);
    });
    if (waiting.length === 0) return undefined;
    return `DISK_FULL: there is no room here to save the snapshot without which ${waiting.join(', ')} cannot follow; free some, and it resumes automatically`;
  }

  /**
   * Whether appends are refused because a snapshot is being installed; new entries would not follow the log on disk.
   */
  refusesAppends(term: number): boolean {
    return this.snapshotReceiver.refusesAppends(term);
  }

  // ── notifications from other components ─────────────────────────────────────────────────────

  /** Called after the applier has applied entries. `items` are the outcomes of the proposals in them. */
  applied({ items, entries }: { items: AppliedBatchItem[]; entries: readonly RaftEntry[] }): void {
    const { consensus, raft, writes, reads, members } = this.#parts;
    const index = this.applier.appliedIndex;
    raft.applied(index);
    writes.applied(items, index);
    reads.applied();
    members.applied(entries, index);
    this.snapshots.applied(entries);
    consensus.applied();
  }

  /** Called with the term in which this member leads, or undefined when it stops leading; see `Leadership`. */
  leads(term: number | undefined): void {
    this.#leases.leads(term);
    this.checks.leads(term);
    this.#sessions.leads(term);
  }

  tick(): void {
    const { clock, raft, wal } = this.#parts;
    const nowMs = clock.monotonicMs();
    this.#leases.tick();
    this.checks.tick();
    this.#sessions.tick();
    if (!this.isSaving && this.alarm === undefined) {
      // The write-ahead log accepts only a snapshot that is newer than its current snapshot.
      const isDue = this.#isSnapshotOwed && this.applier.appliedIndex > wal.snapshotIndex;
      if (isDue) void this.snapshots.take();
      else this.snapshots.tick(nowMs);
      if (isDue) this.#isSnapshotOwed = false;
    }
    this.#retention.tick(nowMs, raft.role === 'leader');
  }

  stop(): void {
    this.applier.stop();
    this.snapshots.stop();
    this.snapshotReceiver.stop();
    this.refill.stop();
    this.checks.stop();
  }

  // ── snapshots ───────────────────────────────────────────────────────────────────────────────

  /** Whether a snapshot is being taken or received. */
  get isSaving(): boolean {
    return this.snapshots.isTaking || this.snapshotReceiver.installing !== undefined;
  }

  snapshotSoon(): void {
    this.#isSnapshotOwed = true;
  }

  /** Compacts the history up to this revision earlier than usual. It has an effect only on the leader. */
  forgetHistory(revision: number): void {
    if (this.#parts.raft.role === 'leader') this.#retention.forget(revision);
  }

  /**
   * Saves a snapshot and removes everything older from the disk, including files that the log would reuse. Returns
   * false if that is not possible right now.
   */
  async purge(): Promise<boolean> {
    const { wal, clock } = this.#parts;
    if (!(await wal.renewFiles())) return false;
    const { lastIndex } = wal;
    // The write-ahead log accepts only a snapshot that is newer than its current snapshot.
    const isDue = (): boolean =>
      !this.isSaving && this.applier.appliedIndex >= lastIndex && this.applier.appliedIndex > wal.snapshotIndex;
    while (this.#parts.isRunning && !isDue()) await pause(clock, PURGE_POLL_MS);
    if (!this.#parts.isRunning || this.alarm !== undefined) return false;
    await this.snapshots.take();
    return wal.snapshotIndex >= lastIndex && !this.snapshots.foundNoRoom;
  }

  /** Sends a snapshot to a member that needs entries which are no longer in the in-memory log. */
  async giveSnapshot(to: NodeId): Promise<void> {
    const isGiven = await this.#snapshotGiver.give(to);
    if (this.#parts.isRunning) this.#parts.consensus.drive((raft) => raft.snapshotSent(to, isGiven));
  }

  /**
   * Installs a durable snapshot from the leader, updating the store, the applier and the core in one turn. Returns
   * false if the snapshot is already out of date.
   */
  install(meta: SnapshotMeta, reader: StoreSnapshotReader, from: NodeId): boolean {
    const { raft, consensus } = this.#parts;
    const isWanted = meta.index > raft.commitIndex;
    if (isWanted) this.#replace(reader, meta.index);
    consensus.drive((core) => core.snapshotInstalled(from, meta));
    if (isWanted) this.#installed();
    return isWanted;
  }

  // ── repair of a corrupt or diverged state ───────────────────────────────────────────────────

  /**
   * Handles a checksum mismatch in the in-memory state. If there is another voter, that voter's state replaces this
   * node's state. Otherwise this node still has its log and last snapshot, which a restart reads again.
   */
  rotten(fault: KontikiError): void {
    if (!this.#parts.isRunning) return;
    this.#parts.mark('replica: state found rotten by its checksums');
    if (this.isOnlyVoter())
      this.#parts.fail(new KontikiError(fault.code, `${fault.message}; start this node again`, 'later', fault));
    else this.refill.begin(this.applier.appliedIndex, `lost a byte: ${fault.message}`);
  }

  /** Returns true if there is no other voter that could provide its state. */
  isOnlyVoter(): boolean {
    const { raft, self } = this.#parts;
    // A damaged log may list outdated voters.
    if (raft.impaired) return false;
    const { voters, votersOutgoing } = raft.configuration;
    return ![...voters, ...votersOutgoing].some((id) => id !== self);
  }

  /** Replaces this state with the leader's. The log is kept, because only the state built from it was wrong. */
  refilled(reader: StoreSnapshotReader, index: number): void {
    this.#replace(reader, index);
    this.#parts.consensus.drive((raft) => raft.applied(index));
    this.#installed();
  }

  /**
   * Resumes applying after the state was repaired. The snapshot on disk may have been taken from the diverged state, so
   * a new snapshot is scheduled.
   */
  soundAgain(): void {
    this.snapshots.distrustSaved();
    this.#isSnapshotOwed = true;
    this.applier.resume();
  }

  #replace(reader: StoreSnapshotReader, index: number): void {
    this.#parts.store.install(reader, { isDoubtful: this.alarm !== undefined });
    this.applier.skipTo(index);
    this.#parts.members.versions.installed();
    this.checks.replaced();
    this.#retention.replaced();
  }

  /**
   * Notifies the other components once the core also has the new state. The entries that it covers may include
   * membership changes.
   */
  #installed(): void {
    const { members, writes, reads } = this.#parts;
    members.announceAddresses();
    writes.installed();
    reads.applied();
  }
}

/** The number of times that the leader checks the sessions within `sessionIdleMs`. */
const POLLS = 4;

/**
 * Discards the stored outcomes of abandoned proposer sessions. Each process that has exited leaves a session with up to
 * a thousand outcomes in every member's memory and snapshots. The leader finds unused sessions and moves their sequence
 * window far ahead, with a batch item that has no transactions. A writer that was merely idle gets the outcome
 * `unknown` for its next sequence number, and opens a new session.
 */
class SessionSweep {
  readonly #parts: Parts;
  #leads = false;
  #lookedAt = 0;
  /** For each session, the time since which this leader has seen it unused. */
  #unused = new Map<string, { usedAt: number; sinceMs: number }>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Called with the term in which this member leads, or undefined when it stops leading; see `Leadership`. */
  leads(term: number | undefined): void {
    this.#leads = term !== undefined;
    this.#unused.clear();
  }

  tick(): void {
    const { clock, consensus, mark, settings, store } = this.#parts;
    const now = clock.monotonicMs();
    if (!this.#leads || now - this.#lookedAt < settings.sessionIdleMs / POLLS) return;
    this.#lookedAt = now;
    const unused = new Map<string, { usedAt: number; sinceMs: number }>();
    const items: TransactionBatchItem[] = [];
    for (const [session, { usedAt, low, results }] of store.sessions) {
      if (results === 0) continue;
      const before = this.#unused.get(session);
      const sinceMs = before?.usedAt === usedAt ? before.sinceMs : now;
      unused.set(session, { usedAt, sinceMs });
      if (now - sinceMs >= settings.sessionIdleMs) {
        // Use a sequence number that no writer can reach, or a writer could mistake this item's outcome for its own.
        items.push({ session, sequence: low + PROPOSER_SEQUENCE_MAX, transactions: [] });
      }
    }
    this.#unused = unused;
    if (items.length === 0) return;
    mark('replica: outcomes of a session that was left forgotten');
    consensus.propose(encodeStoreCommand({ version: 1, type: 'batch', items }));
  }
}

type Watched = { renewedAt: number; expiresAt: number; ttlMs: number };

/**
 * Expires store leases that are not kept alive (docs/developers/raft-traps.md A3.22).
 *
 * Applying an entry must not depend on a clock, so only the leader times leases. It uses its monotonic clock, starting
 * when it saw the last renewal applied, and a new leader gives every lease its full time again. An expired lease is
 * revoked by a proposal with two conditions. The first is this leader's term: a proposal can be retried through a later
 * leader, and a former leader must not revoke a lease that its successor considers alive. The second is the renewal
 * that this leader saw, so that a keep-alive that reached the log first wins.
 */
export class StoreLeaseExpirer {
  readonly #parts: Parts;
  #term: number | undefined;
  #watched = new Map<LeaseId, Watched>();
  #lookedAt = 0;
  #revoking = false;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Called with the term in which this member leads, or undefined when it stops leading; see `Leadership`. */
  leads(term: number | undefined): void {
    this.#term = term;
    this.#watched.clear();
    this.#lookedAt = this.#parts.clock.monotonicMs();
  }

  tick(): void {
    const now = this.#parts.clock.monotonicMs();
    const elapsed = now - this.#lookedAt;
    if (this.#term === undefined || elapsed < LEASE_EXPIRY_CHECK_MS) return;
    this.#lookedAt = now;
    const { leases } = this.#parts.store;
    if (leases.size === 0 && this.#watched.size === 0) return;
    // Exclude the time in which this process was paused, because it could not receive keep-alives then. An idle replica
    // may skip one check, which is not a pause.
    const pause = elapsed > 3 * LEASE_EXPIRY_CHECK_MS ? elapsed - LEASE_EXPIRY_CHECK_MS : 0;
    if (pause > 0) this.#parts.mark('replica: pause of the leader not counted against leases');
    const expired: Transaction[] = [];
    const watched = new Map<LeaseId, Watched>();
    for (const [id, { ttlMs, renewedAt }] of leases) {
      const before = this.#watched.get(id);
      const isSame = before !== undefined && before.renewedAt === renewedAt;
      const expiresAt = isSame ? before.expiresAt + pause : now + ttlMs;
      watched.set(id, { renewedAt, ttlMs, expiresAt });
      if (expiresAt <= now && expired.length < LEASE_REVOKES_MAX)
        expired.push(this.#revokeOf(id, renewedAt, this.#term));
    }
    this.#watched = watched;
    if (expired.length > 0) void this.#revoke(expired);
  }

  #revokeOf(lease: LeaseId, index: number, term: number): Transaction {
    const operations: Transaction['operations'] = [{ type: 'revokeLease', lease }];
    return {
      conditions: [
        { type: 'entryTerm', term },
        { type: 'leaseRenewed', lease, index },
      ],
      operations,
    };
  }

  async #revoke(transactions: Transaction[]): Promise<void> {
    if (this.#revoking) return;
    this.#revoking = true;
    this.#parts.mark('replica: lease revoke proposed');
    try {
      await this.#parts.writes.propose(transactions, { deadlineMs: LEASE_REVOKE_DEADLINE_MS });
    } catch {
      // There is no leader, or the queue is full. The next check revokes the leases that are still expired.
    } finally {
      this.#revoking = false;
    }
  }
}
