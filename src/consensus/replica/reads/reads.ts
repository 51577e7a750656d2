/**
 * Serves reads for callers on this node. The linearizable reads of one event-loop turn share one round: the leader is
 * asked for its commit index (Raft §8; Ongaro thesis §6.4), and the reads are answered once this node has applied
 * entries up to it.
 *
 * A read never joins a round that started before it (docs/developers/raft-traps.md A3.5). That round's index may have
 * been fixed before a write that was acknowledged just before the read arrived, so the read would miss the write and
 * break linearizability. Answering a hundred readers in bursts, so that some clients proceed while the others still
 * wait, makes none of them faster.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { ReplicaContext } from '../parts.ts';
import type { RaftDriver } from '../consensus/consensus.ts';
import type { ReplicaStateMachine } from '../state/state.ts';
import * as limits from '../settings.ts';
import type { ReadFreshness, StoreReader, StoreView } from '#src/base/store/view.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';

/** A pending read. */
type Waiting = {
  beganAt: number;
  deadlineAt: number;
  resolve: (view: StoreView) => void;
  reject: (fault: KontikiError) => void;
  settled: boolean;
};

interface Parts extends ReplicaContext {
  readonly consensus: RaftDriver;
  readonly state: ReplicaStateMachine;
}

export class ReplicaReader implements StoreReader {
  readonly #parts: Parts;
  readonly #confirmation: Confirmation;
  /** The reads that have not been assigned to a ReadIndex request yet. */
  #unasked: Waiting[] = [];
  /** The reads whose ReadIndex request the leader has not answered yet. */
  #asking: Waiting[] = [];
  /** Reads that wait until this node has applied the index that the leader has confirmed. */
  #byIndex: { index: number; readers: Waiting[] }[] = [];
  /** Reads that wait for a revision. */
  #byRevision: { revision: number; reader: Waiting }[] = [];
  #count = 0;
  #rounds = 0;
  #scheduled = false;
  #retryAt = 0;
  /** The number of leader changes so far. */
  #leaderChanges = 0;
  #lastTrouble = 'no round was begun';
  #stopped: KontikiError | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#confirmation = new Confirmation(parts);
  }

  local(): StoreView {
    return this.#parts.store;
  }

  ageMs(): number | undefined {
    return this.#confirmation.ageMs();
  }

  confirm(freshness: ReadFreshness, options: { deadlineMs: number }): Promise<StoreView> {
    const refusal = this.#refuse();
    if (refusal !== undefined) return Promise.reject(refusal);
    const { clock, state, store: view } = this.#parts;
    if (freshness.type === 'any') {
      if (state.applier.appliedIndex > 0) return Promise.resolve(view);
      return Promise.reject(
        new KontikiError('REPLICA_NOT_READY', 'this node has no state yet; ask another node', 'elsewhere'),
      );
    }
    if (freshness.type === 'atLeast' && view.revision >= freshness.revision) return Promise.resolve(view);
    if (state.stalled !== undefined)
      return Promise.reject(new KontikiError('REPLICA_NOT_READY', `${state.stalled}; ask another node`, 'elsewhere'));
    const beganAt = clock.monotonicMs();
    const deadlineAt = beganAt + options.deadlineMs;
    this.#count++;
    return new Promise((resolve, reject) => {
      const reader: Waiting = { beganAt, deadlineAt, resolve, reject, settled: false };
      if (freshness.type === 'atLeast') {
        this.#byRevision.push({ revision: freshness.revision, reader });
        // Rearm the ticker, because an idle replica could otherwise sleep well past this read's deadline.
        this.#parts.consensus.ticker.arm();
      } else {
        this.#unasked.push(reader);
        this.#roundLater();
      }
    });
  }

  get busy(): boolean {
    return this.#count > 0;
  }

  /** Resumes waiting reads after entries were applied or a snapshot was installed. */
  applied(): void {
    if (this.#count === 0) return;
    const { appliedIndex } = this.#parts.state.applier;
    const view = this.#parts.store;
    if (this.#byIndex.some(({ index }) => index <= appliedIndex)) {
      const ready = this.#byIndex.filter(({ index }) => index <= appliedIndex);
      this.#byIndex = this.#byIndex.filter(({ index }) => index > appliedIndex);
      for (const { readers } of ready) for (const reader of readers) this.#answer(reader, view);
    }
    if (this.#byRevision.some(({ revision }) => revision <= view.revision)) {
      const ready = this.#byRevision.filter(({ revision }) => revision <= view.revision);
      this.#byRevision = this.#byRevision.filter(({ revision }) => revision > view.revision);
      for (const { reader } of ready) this.#answer(reader, view);
    }
  }

  leaderChanged(): void {
    this.#retryAt = 0;
    this.#leaderChanges++;
    if (this.#unasked.length > 0) this.#roundLater();
  }

  tick(): void {
    this.#confirmation.note();
    if (this.#count === 0) return;
    const now = this.#parts.clock.monotonicMs();
    for (const reader of this.#unasked) this.#expire(reader, now);
    for (const reader of this.#asking) this.#expire(reader, now);
    for (const { readers } of this.#byIndex) for (const reader of readers) this.#expire(reader, now);
    for (const { revision, reader } of this.#byRevision) {
      // Create the fault lazily at the deadline rather than at every check, because thousands of reads may be waiting
      // on a lagging node.
      this.#expire(reader, now, () => {
        const message = `revision ${revision} was asked for, this node has ${this.#parts.store.revision}`;
        return new KontikiError('REPLICA_FUTURE_REVISION', message, 'later');
      });
    }
    this.#unasked = this.#unasked.filter(({ settled }) => !settled);
    this.#asking = this.#asking.filter(({ settled }) => !settled);
    this.#byIndex = this.#byIndex.filter(({ readers }) => readers.some(({ settled }) => !settled));
    this.#byRevision = this.#byRevision.filter(({ reader }) => !reader.settled);
    if (this.#unasked.length > 0 && now >= this.#retryAt) this.#roundLater();
  }

  stop(fault: KontikiError): void {
    this.#stopped = fault;
    const readers = [
      ...this.#unasked,
      ...this.#asking,
      ...this.#byIndex.flatMap((one) => one.readers),
      ...this.#byRevision.map((one) => one.reader),
    ];
    for (const reader of readers) this.#fail(reader, fault);
    [this.#unasked, this.#asking, this.#byIndex, this.#byRevision] = [[], [], [], []];
  }

  #refuse(): KontikiError | undefined {
    if (this.#stopped !== undefined) return this.#stopped;
    const notReady = this.#parts.state.notReady();
    if (notReady !== undefined) return new KontikiError('REPLICA_NOT_READY', notReady, 'elsewhere');
    if (this.#count < limits.PENDING_READS_MAX) return undefined;
    return new KontikiError(
      'REPLICA_OVERLOADED',
      `${this.#count} reads wait on this node already; try again later`,
      'later',
    );
  }

  #roundLater(): void {
    if (this.#scheduled || this.#rounds >= limits.READ_INDEX_ROUNDS_MAX) return;
    this.#scheduled = true;
    this.#parts.clock.endOfTurn(() => {
      this.#scheduled = false;
      if (this.#stopped === undefined && this.#unasked.length > 0) void this.#round();
    });
  }

  async #round(): Promise<void> {
    const readers = this.#unasked;
    this.#unasked = [];
    this.#asking = [...this.#asking, ...readers];
    this.#rounds++;
    const leaderChanges = this.#leaderChanges;
    let index: number | undefined;
    try {
      index = await this.#parts.consensus.readIndex();
    } catch (error) {
      // After any failure the readers retry until their deadline, and then get the last error.
      this.#lastTrouble = errorMessageOf(error);
    }
    this.#rounds--;
    const inRound = new Set(readers);
    this.#asking = this.#asking.filter((reader) => !inRound.has(reader));
    const left = readers.filter(({ settled }) => !settled);
    if (index === undefined) {
      this.#unasked = [...left, ...this.#unasked];
      // Retry immediately if there is a new leader, which has not been asked yet.
      if (leaderChanges !== this.#leaderChanges) this.#roundLater();
      else this.#retryAt = this.#parts.clock.monotonicMs() + limits.REPLICA_RETRY_DELAY_MS;
    } else if (left.length > 0) {
      this.#byIndex.push({ index, readers: left });
      this.applied();
      if (this.#unasked.length > 0) this.#roundLater();
    }
  }

  #answer(reader: Waiting, view: StoreView): void {
    if (reader.settled) return;
    reader.settled = true;
    this.#count--;
    reader.resolve(view);
  }

  #expire(reader: Waiting, now: number, fault?: () => KontikiError): void {
    // A read that waits for a revision does not depend on a leader, so it fails only at its deadline.
    const isOver = fault === undefined && this.#parts.consensus.leaderWait.isOver(reader.beganAt, now);
    if (reader.settled || (reader.deadlineAt > now && !isOver)) return;
    const message = `the read was not confirmed by a leader before the deadline (${this.#lastTrouble}); try again`;
    this.#fail(reader, fault?.() ?? new KontikiError('REPLICA_NO_LEADER', message, 'later'));
  }

  #fail(reader: Waiting, fault: KontikiError): void {
    if (reader.settled) return;
    reader.settled = true;
    this.#count--;
    reader.reject(fault);
  }
}

/**
 * A gap of this length between calls of `note`, which is called every few ticks, means that this process was paused.
 */
const STOOD_STILL_MS = 1000;
/**
 * The time after a process pause in which arriving messages are assumed to have been queued during the pause, so that
 * their age is unknown.
 */
const OLD_NEWS_MS = 100;

/**
 * Tracks how stale the local state may be: the time since a quorum last confirmed it, even while no leader is known.
 */
class Confirmation {
  readonly #parts: Parts;
  /** When a quorum last confirmed the state, in monotonic ms. */
  #at: number | undefined;
  #notedAt: number;
  /**
   * Leader contact before this time proves nothing, because ticks do not count the time in which this process was
   * paused.
   */
  #doubtedTo = -Infinity;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#notedAt = parts.clock.monotonicMs();
  }

  /** Returns the ms since the last confirmation, or undefined if there was none since this process started. */
  ageMs(): number | undefined {
    this.note();
    return this.#at === undefined ? undefined : this.#parts.clock.monotonicMs() - this.#at;
  }

  /**
   * Records the time of the last leader contact while the Raft core still has it; the core forgets it when the leader
   * is lost.
   */
  note(): void {
    const now = this.#parts.clock.monotonicMs();
    if (now - this.#notedAt > STOOD_STILL_MS) this.#doubtedTo = now + OLD_NEWS_MS;
    this.#notedAt = now;
    const { raft, settings } = this.#parts;
    const { role, leader, silentTicks, configuration } = raft;
    const follows = role !== 'leader' && leader !== undefined;
    const agoMs = follows ? silentTicks * settings.tickMs : msSinceQuorumConfirmed(raft, settings.tickMs);
    const isAlone = role === 'leader' && configuration.voters.length === 1;
    if (agoMs === undefined || (now - agoMs < this.#doubtedTo && !isAlone)) return;
    this.#at = Math.max(this.#at ?? -Infinity, now - agoMs);
  }
}

/**
 * Returns the ms since a quorum confirmed the state. On the leader, this is since the slowest member of the fastest
 * majority responded; on a follower, since the leader made contact.
 */
export function msSinceQuorumConfirmed(raft: Raft, tickMs: number): number | undefined {
  if (raft.role !== 'leader') return raft.leader === undefined ? undefined : raft.silentTicks * tickMs;
  const { voters } = raft.configuration;
  const contacts = voters.map((id) =>
    id === raft.id ? 0 : raft.progress.has(id) ? raft.contactTicks(id) * tickMs : Infinity,
  );
  const slowest = contacts.sort((a, b) => a - b)[Math.floor(voters.length / 2)];
  return slowest === undefined || slowest === Infinity ? undefined : slowest;
}
