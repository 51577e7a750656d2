/**
 * The replicated state of this member: committed entries are applied to it, snapshots save it, and it is replaced when it is not to be
 * trusted.
 * Read next: checks.ts (applying, and comparing with the others), snapshots.ts (saving), snapshot-stream.ts (members that are behind),
 * refill.ts (a state that differs).
 */
import { pause } from '#src/base/loop.ts';
import type { Entry, NodeId, SnapshotMeta } from '#src/consensus/raft/types.ts';
import { Fault } from '#src/base/fault.ts';
import type { AppliedItem, SnapshotReader } from '#src/consensus/store/store.ts';
import type { Shared } from '../parts.ts';
import type { Consensus } from '../consensus/consensus.ts';
import { Applier } from './applier.ts';
import { Checks } from './checks.ts';
import { Refill } from './refill.ts';
import { type Moment, Retention } from './retention.ts';
import { Snapshots } from './snapshots.ts';
import { SnapshotGiver, SnapshotReceiver } from './snapshot-stream.ts';
import { encodeCommand } from '#src/consensus/store/codec.ts';
import { SEQUENCES_MAX } from '#src/consensus/store/sessions.ts';
import type { BatchItem, LeaseId, Proposer, Transaction } from '#src/base/store/command.ts';
import { LEASE_LOOK_MS, LEASE_REVOKE_DEADLINE_MS, LEASE_REVOKES_MAX } from '../settings.ts';

const PURGE_LOOK_MS = 100;

/** The parts that depend on this one: what it notifies them of. Some of its own work is a write like those of callers. */
interface Parts extends Shared {
  readonly consensus: Consensus;
  readonly state: State;
  readonly writes: Proposer & { applied(items: readonly AppliedItem[], index: number): void; installed(): void };
  readonly reads: { applied(): void };
  readonly members: {
    readonly versions: { installed(): void };
    applied(entries: readonly Entry[], index: number): void;
    announceAddresses(): void;
    transferLeadership(): Promise<NodeId>;
  };
}

export class State {
  readonly applier: Applier;
  readonly checks: Checks;
  readonly refill: Refill;
  readonly snapshots: Snapshots;
  readonly snapshotReceiver: SnapshotReceiver;
  readonly #snapshotGiver: SnapshotGiver;
  readonly #retention: Retention;
  readonly #leases: LeaseClock;
  readonly #sessions: SessionSweep;
  readonly #parts: Parts;
  /** A snapshot is to be taken for a reason other than the size of the log. */
  #isSnapshotOwed = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.applier = new Applier(parts, parts.raft.appliedIndex);
    this.checks = new Checks(parts);
    this.refill = new Refill(parts);
    this.snapshots = new Snapshots(parts);
    this.snapshotReceiver = new SnapshotReceiver(parts);
    this.#snapshotGiver = new SnapshotGiver(parts);
    this.#retention = new Retention(parts);
    this.#leases = new LeaseClock(parts);
    this.#sessions = new SessionSweep(parts);
  }

  get moments(): readonly Moment[] {
    return this.#retention.moments;
  }

  // ── whether it can be used ──────────────────────────────────────────────────────────────────

  /** Why this state is not to be trusted; undefined when it is. */
  get alarm(): string | undefined {
    return this.refill.reason;
  }

  /** Why this state cannot be read now. */
  notReady(): string | undefined {
    const { installing } = this.snapshotReceiver;
    if (installing !== undefined) {
      return `${this.#parts.self} is installing a snapshot at index ${installing.meta.index} from ${installing.from}; ask another node`;
    }
    return this.alarm === undefined ? undefined : `${this.alarm}; ask another node`;
  }

  /** Why nothing is applied here now, though the other members continue. */
  get stalled(): string | undefined {
    return this.#parts.consensus.stalled ?? this.snapshotReceiver.lacking(this.applier.appliedIndex);
  }

  /** Why other members stay behind this leader. A member that is away waits for more than a snapshot. */
  get withholds(): string | undefined {
    const { raft } = this.#parts;
    const waiting = [...this.snapshots.awaitedBy].filter((id) => {
      const { matchIndex = Infinity } = raft.progress.get(id) ?? {};
      return matchIndex < raft.log.firstIndex - 1 && raft.hears(id);
    });
    if (waiting.length === 0) return undefined;
    return `DISK_FULL: there is no room here to save the snapshot without which ${waiting.join(', ')} cannot follow; free some, and it resumes automatically`;
  }

  /** While a snapshot is being installed, new entries are not taken: they would not fit to the log on disk. */
  refusesAppends(term: number): boolean {
    return this.snapshotReceiver.refusesAppends(term);
  }

  // ── what happens to it ──────────────────────────────────────────────────────────────────────

  /** The applier has applied some entries; `items` are the outcomes of proposals in them. */
  applied({ items, entries }: { items: AppliedItem[]; entries: readonly Entry[] }): void {
    const { consensus, writes, reads, members } = this.#parts;
    const index = this.applier.appliedIndex;
    consensus.drive((raft) => raft.applied(index));
    writes.applied(items, index);
    reads.applied();
    members.applied(entries, index);
    this.snapshots.applied(entries);
  }

  /** See `Leadership`: the term in which this member leads, or undefined. */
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
      // The log takes no snapshot that is not newer than the one it has.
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

  /** A snapshot is being taken or received. */
  get isSaving(): boolean {
    return this.snapshots.isTaking || this.snapshotReceiver.installing !== undefined;
  }

  snapshotSoon(): void {
    this.#isSnapshotOwed = true;
  }

  /** The leader gives up the history up to this revision, younger than it usually does. */
  forgetHistory(revision: number): void {
    if (this.#parts.raft.role === 'leader') this.#retention.forget(revision);
  }

  /**
   * Saves a snapshot and removes everything older from the disk, also files that the log would use again. Returns false when that was
   * not possible now.
   */
  async purge(): Promise<boolean> {
    const { wal, clock } = this.#parts;
    if (!(await wal.renewFiles())) return false;
    const { lastIndex } = wal;
    // The log takes no snapshot that is not newer than the one it has.
    const isDue = (): boolean =>
      !this.isSaving && this.applier.appliedIndex >= lastIndex && this.applier.appliedIndex > wal.snapshotIndex;
    while (this.#parts.isRunning && !isDue()) await pause(clock, PURGE_LOOK_MS);
    if (!this.#parts.isRunning || this.alarm !== undefined) return false;
    await this.snapshots.take();
    return wal.snapshotIndex >= lastIndex && !this.snapshots.foundNoRoom;
  }

  /** Give a snapshot to a member that needs entries which the log in memory no longer has. */
  async giveSnapshot(to: NodeId): Promise<void> {
    const isGiven = await this.#snapshotGiver.give(to);
    if (this.#parts.isRunning) this.#parts.consensus.drive((raft) => raft.snapshotSent(to, isGiven));
  }

  /** A snapshot from the leader is durable: store, applier and core change in one turn. False when it is no longer wanted. */
  install(meta: SnapshotMeta, reader: SnapshotReader, from: NodeId): boolean {
    const { raft, consensus } = this.#parts;
    const isWanted = meta.index > raft.commitIndex;
    if (isWanted) this.#replace(reader, meta.index);
    consensus.drive((core) => core.snapshotInstalled(from, meta));
    if (isWanted) this.#installed();
    return isWanted;
  }

  // ── a state that is not to be trusted ───────────────────────────────────────────────────────

  /**
   * A byte of this state was lost in memory. Another voter has a sound state. Without one, this node has its log and its last
   * snapshot, and a restart reads them again.
   */
  rotten(fault: Fault): void {
    if (!this.#parts.isRunning) return;
    this.#parts.mark('replica: state found rotten by its checksums');
    if (this.isOnlyVoter())
      this.#parts.fail(new Fault(fault.code, `${fault.message}; start this node again`, 'later', fault));
    else this.refill.begin(this.applier.appliedIndex, `lost a byte: ${fault.message}`);
  }

  /** Returns true if no other member could give its state. */
  isOnlyVoter(): boolean {
    const { raft, self } = this.#parts;
    // A damaged log may name the voters of long ago.
    if (raft.impaired) return false;
    const { voters, votersOutgoing } = raft.configuration;
    return ![...voters, ...votersOutgoing].some((id) => id !== self);
  }

  /** The leader's state takes the place of this one. The log stays: only what was made of it was wrong. */
  refilled(reader: SnapshotReader, index: number): void {
    this.#replace(reader, index);
    this.#parts.consensus.drive((raft) => raft.applied(index));
    this.#installed();
  }

  /** This state is sound again. The snapshot on disk may have been made of the state before, so another one is taken. */
  soundAgain(): void {
    this.snapshots.distrustSaved();
    this.#isSnapshotOwed = true;
    this.applier.resume();
  }

  #replace(reader: SnapshotReader, index: number): void {
    this.#parts.store.install(reader, { isDoubtful: this.alarm !== undefined });
    this.applier.skipTo(index);
    this.#parts.members.versions.installed();
    this.checks.replaced();
    this.#retention.replaced();
  }

  /** The core knows the new state, too. Changes of members may be among the entries that it covers. */
  #installed(): void {
    const { members, writes, reads } = this.#parts;
    members.announceAddresses();
    writes.installed();
    reads.applied();
  }
}

/** How often the leader looks within `sessionIdleMs`. */
const LOOKS = 4;

/**
 * Forgets the outcomes of writers that are gone. Each process that has ended leaves a session with up to a thousand outcomes, in the memory
 * and in the snapshots of every member. The leader sees which sessions are not used, and moves their window far ahead, by an item without
 * transactions. A writer that was only idle is told that its next sequence is unknown, and opens another session.
 */
class SessionSweep {
  readonly #parts: Parts;
  #leads = false;
  #lookedAt = 0;
  /** By session: since when it was not used, as far as this leader has seen. */
  #unused = new Map<string, { usedAt: number; sinceMs: number }>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** See `Leadership`: the term in which this member leads, or undefined. */
  leads(term: number | undefined): void {
    this.#leads = term !== undefined;
    this.#unused.clear();
  }

  tick(): void {
    const { clock, consensus, mark, settings, store } = this.#parts;
    const now = clock.monotonicMs();
    if (!this.#leads || now - this.#lookedAt < settings.sessionIdleMs / LOOKS) return;
    this.#lookedAt = now;
    const unused = new Map<string, { usedAt: number; sinceMs: number }>();
    const items: BatchItem[] = [];
    for (const [session, { usedAt, low, results }] of store.sessions) {
      if (results === 0) continue;
      const before = this.#unused.get(session);
      const sinceMs = before?.usedAt === usedAt ? before.sinceMs : now;
      unused.set(session, { usedAt, sinceMs });
      if (now - sinceMs >= settings.sessionIdleMs) {
        // A writer never gets as far as this sequence: it would take the outcome of this item for its own.
        items.push({ session, sequence: low + SEQUENCES_MAX, transactions: [] });
      }
    }
    this.#unused = unused;
    if (items.length === 0) return;
    mark('replica: outcomes of a session that was left forgotten');
    consensus.propose(encodeCommand({ version: 1, type: 'batch', items }));
  }
}

type Watched = { renewedAt: number; expiresAt: number; ttlMs: number };

/**
 * Ends leases of the store that are not kept alive (docs/developers/raft-traps.md A3.22). Only the leader watches them, on its monotonic clock, from
 * when it saw the last renewal applied; a new leader gives every lease its full time again. An expired lease is revoked by a proposal with
 * two conditions: the term of this leader, so that the revoke of an old leader changes nothing, and the renewal that it saw, so that a
 * keep-alive which was faster wins.
 */
export class LeaseClock {
  readonly #parts: Parts;
  #term: number | undefined;
  #watched = new Map<LeaseId, Watched>();
  #lookedAt = 0;
  #revoking = false;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** See `Leadership`: the term in which this member leads, or undefined. */
  leads(term: number | undefined): void {
    this.#term = term;
    this.#watched.clear();
    this.#lookedAt = this.#parts.clock.monotonicMs();
  }

  tick(): void {
    const now = this.#parts.clock.monotonicMs();
    const elapsed = now - this.#lookedAt;
    if (this.#term === undefined || elapsed < LEASE_LOOK_MS) return;
    this.#lookedAt = now;
    const { leases } = this.#parts.store;
    if (leases.size === 0 && this.#watched.size === 0) return;
    // While this process was paused it could not receive keep-alives, so that time does not count. An idle replica may miss one check.
    const pause = elapsed > 3 * LEASE_LOOK_MS ? elapsed - LEASE_LOOK_MS : 0;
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
      // There is no leader, or too much waits: the next look revokes leases that are still expired.
    } finally {
      this.#revoking = false;
    }
  }
}
