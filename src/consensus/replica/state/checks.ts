/**
 * Compares the states of the replicas. The leader puts a checkpoint into the log, and every replica tells it the hash of its state at that
 * entry. A state that a majority of the voters does not share has diverged. A `deep` checkpoint hashes all bytes, in slices, since the
 * running hash cannot see what a broken memory changes later. Each value is compared with its checksum on the way, so that a replica
 * finds by itself what its memory has lost.
 */
import { pause } from '#src/base/loop.ts';
import type { NodeId, Entry } from '#src/consensus/raft/types.ts';
import { isFault, assert, type Fault } from '#src/base/fault.ts';
import { encodeCommand } from '#src/consensus/store/codec.ts';
import { DeepHash } from '#src/consensus/store/hash.ts';
import type { Checkpoint, AppliedItem } from '#src/consensus/store/store.ts';
import { membersOf } from '#src/consensus/raft/configuration.ts';
import type { Shared } from '../parts.ts';
import type { Consensus } from '../consensus/consensus.ts';
import { checkedCheck, type CheckMessage } from '../received.ts';
import { CHECK_REPORT_REST_MS, CHECK_ROUND_MS, CHECK_ROUNDS_MAX, APPLY_SLICE_MS } from '../settings.ts';

export const CHECK_CHANNEL = 'replica.check';

/** The reports about one checkpoint; `told`: the difference was logged. */
type Round = { term: number; sinceMs: number; reports: Map<NodeId, string>; told: boolean };

/** The state that is compared and applied to. */
interface Parts extends Shared {
  readonly consensus: Consensus;
  readonly state: {
    readonly refill: { begin(index: number, why: string): void };
    applied(done: { items: AppliedItem[]; entries: readonly Entry[] }): void;
    rotten(fault: Fault): void;
  };
}

export class Checks {
  /** The differences that this leader knows of; undefined when all states agree. */
  alarm: string | undefined;
  readonly #parts: Parts;
  #term: number | undefined;
  #checkedAt = 0;
  #checkedIndex = 0;
  #deepAt = 0;
  #hashing = false;
  #stopped = false;
  /** Counts replacements of the state: a hash that was begun before one says nothing about the new state. */
  #generation = 0;
  /** The hashes that this replica has reported lately, by index: a leader may find that one of them is wrong. */
  #mine = new Map<number, { term: number; hash: string }>();
  #rounds = new Map<number, Round>();

  constructor(parts: Parts) {
    this.#parts = parts;
    parts.store.onCheckpoint((checkpoint) => this.#reached(checkpoint));
    parts.peers.onMessage(CHECK_CHANNEL, (from, message) => this.receive(from, checkedCheck(message)));
  }

  /** See `Leadership`: the term in which this member leads, or undefined. */
  leads(term: number | undefined): void {
    this.alarm = undefined;
    this.#term = term;
    this.#rounds.clear();
    const now = this.#parts.clock.monotonicMs();
    this.#checkedAt = now;
    this.#deepAt = now;
  }

  /** The state was replaced: reports about the one before are void. */
  replaced(): void {
    this.#generation++;
    this.#mine.clear();
  }

  stop(): void {
    this.#stopped = true;
  }

  tick(): void {
    if (this.#term === undefined) return;
    const now = this.#parts.clock.monotonicMs();
    for (const [index, round] of this.#rounds) if (now - round.sinceMs >= CHECK_ROUND_MS) this.#close(index, round);
    const { checkMs, checkEntries, deepCheckMs } = this.#parts.settings;
    const { store, raft, consensus } = this.#parts;
    const news = store.appliedIndex - this.#checkedIndex;
    if (news <= 0 || (now - this.#checkedAt < checkMs && news < checkEntries)) return;
    if (store.commandVersion < 2 || membersOf(raft.configuration).length < 2) return;
    const deep = now - this.#deepAt >= deepCheckMs;
    this.#checkedAt = now;
    this.#checkedIndex = this.#parts.store.appliedIndex;
    if (deep) this.#deepAt = now;
    consensus.propose(encodeCommand({ version: 2, type: 'checkpoint', deep }));
  }

  receive(from: NodeId, message: CheckMessage): void {
    if (this.#stopped) return;
    if (message.type === 'report') {
      this.#reported(from, message);
      return;
    }
    // Only the leader judges, and only what this replica has reported itself.
    const mine = this.#mine.get(message.index);
    if (this.#parts.consensus.leader?.id !== from || mine?.term !== message.term || mine.hash !== message.hash) return;
    this.#parts.state.refill.begin(
      message.index,
      `hash ${message.hash} at index ${message.index}, a majority has ${message.expected}`,
    );
  }

  #reached({ index, term, hash, deep }: Checkpoint): void {
    this.#checkedIndex = index;
    const running = hash.toString(16).padStart(8, '0');
    if (deep) void this.#reportDeep(index, term, running);
    else this.#report(index, term, running);
  }

  /** Reports go one at a time. A checkpoint that comes meanwhile is not reported, and so not judged. */
  async #reportDeep(index: number, term: number, running: string): Promise<void> {
    if (this.#hashing) return;
    this.#hashing = true;
    const generation = this.#generation;
    const capture = this.#parts.store.snapshot();
    try {
      const deep = new DeepHash();
      for (const chunk of capture.chunks()) {
        deep.update(chunk);
        await pause(this.#parts.clock, CHECK_REPORT_REST_MS);
        if (this.#stopped || generation !== this.#generation) return;
      }
      this.#report(index, term, `${running}-${deep.digest()}`);
    } catch (error) {
      if (!isFault(error, 'STATE_ROTTEN')) throw error;
      this.#parts.state.rotten(error);
    } finally {
      capture.release();
      this.#hashing = false;
    }
  }

  #report(index: number, term: number, hash: string): void {
    this.#mine.set(index, { term, hash });
    for (const old of this.#mine.keys()) if (this.#mine.size > CHECK_ROUNDS_MAX) this.#mine.delete(old);
    const { self, peers, consensus } = this.#parts;
    const { leader } = consensus;
    if (leader === undefined) return;
    const message = { type: 'report', index, term, hash } as const;
    if (leader.id === self) this.#reported(self, message);
    else peers.send(leader.id, CHECK_CHANNEL, message);
  }

  #reported(from: NodeId, { index, term, hash }: CheckMessage & { type: 'report' }): void {
    if (this.#term === undefined || !membersOf(this.#parts.raft.configuration).includes(from)) return;
    let round = this.#rounds.get(index);
    if (round === undefined) {
      round = { term, sinceMs: this.#parts.clock.monotonicMs(), reports: new Map(), told: false };
      this.#rounds.set(index, round);
      for (const old of this.#rounds.keys()) if (this.#rounds.size > CHECK_ROUNDS_MAX) this.#rounds.delete(old);
    }
    if (round.term !== term) return;
    round.reports.set(from, hash);
    this.#judge(index, round);
  }

  #judge(index: number, round: Round): void {
    const { reports } = round;
    const expected = this.#majority(reports);
    const all = membersOf(this.#parts.raft.configuration).every((id) => reports.has(id));
    if (expected === undefined) {
      if (all) this.#close(index, round);
      return;
    }
    const odd = [...reports].filter(([, hash]) => hash !== expected);
    if (odd.length > 0) this.#differ(index, round, expected, odd);
    if (all) {
      this.#parts.mark('replica: states compared');
      if (odd.length === 0) this.alarm = undefined;
      this.#rounds.delete(index);
    }
  }

  #differ(index: number, round: Round, expected: string, odd: [NodeId, string][]): void {
    this.#parts.mark('replica: states differ');
    const who = odd.map(([id]) => id).join(', ');
    const message = `STATE_DIVERGED: the state of ${who} at index ${index} is not what a majority has (${expected})`;
    if (!round.told) this.#parts.log.error(message, { odd: odd.map((one) => one.join(' ')).join(', '), expected });
    round.told = true;
    this.alarm = message;
    for (const [id, hash] of odd) {
      if (id === this.#parts.self)
        this.#parts.state.refill.begin(index, `hash ${hash} at index ${index}, a majority has ${expected}`);
      else this.#parts.peers.send(id, CHECK_CHANNEL, { type: 'diverged', index, term: round.term, hash, expected });
    }
  }

  /** No more reports are awaited. Without a majority nobody can say which state is right: there is an alarm, and no state is thrown away. */
  #close(index: number, { reports }: Round): void {
    this.#rounds.delete(index);
    const hashes = new Set(reports.values());
    if (hashes.size < 2 || this.#majority(reports) !== undefined) return;
    this.#parts.mark('replica: states differ without a majority');
    const message = `STATE_DIVERGED: states differ at index ${index} and no majority agrees; nothing is thrown away`;
    this.#parts.log.error(message, { reports: [...reports].map((one) => one.join(' ')).join(', ') });
    this.alarm = message;
  }

  /** The hash that more than half of all voters have. */
  #majority(reports: ReadonlyMap<NodeId, string>): string | undefined {
    const { voters } = this.#parts.raft.configuration;
    const counts = new Map<string, number>();
    for (const id of voters) {
      const hash = reports.get(id);
      if (hash !== undefined) counts.set(hash, (counts.get(hash) ?? 0) + 1);
    }
    for (const [hash, count] of counts) if (count * 2 > voters.length) return hash;
    return undefined;
  }
}

/** The clock is read after this many entries … */
const ENTRIES_PER_LOOK = 8;
/** … or this many bytes: under load one entry holds hundreds of transactions. */
const BYTES_PER_LOOK = 64 * 1024;
/** A slice ends here whatever the clock says: in virtual time it stands still during a turn. */
const SLICE_ENTRIES_MAX = 512;

/** Applies committed entries to the store, in order and in slices, so that a long run of them delays no heartbeat. */
export class Applier {
  readonly #parts: Parts;
  #queue: Entry[] = [];
  #at = 0;
  #appliedIndex: number;
  #running = false;
  #paused = false;
  #stopped = false;

  constructor(parts: Parts, appliedIndex: number) {
    this.#parts = parts;
    this.#appliedIndex = appliedIndex;
  }

  /** The last entry that was applied; entries that are no commands count. */
  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  /** The number of entries that wait. */
  get waiting(): number {
    return this.#queue.length - this.#at;
  }

  /** Take committed entries, which follow those given before. The first slice runs at once, or in the next turn when they `mayWait`. */
  enqueue(entries: readonly Entry[], { mayWait = false } = {}): void {
    for (const entry of entries) {
      // Entries that an installed snapshot covers may still come.
      if (entry.index > this.#appliedIndex) this.#queue.push(entry);
    }
    if (this.#running || this.#paused) return;
    if (mayWait) this.#sliceLater();
    else this.#slice();
  }

  /** The store was replaced by a snapshot up to this index. */
  skipTo(index: number): void {
    this.#queue = this.#queue.slice(this.#at).filter((entry) => entry.index > index);
    this.#at = 0;
    this.#appliedIndex = index;
  }

  /** Apply nothing until `resume`; entries wait. */
  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    if (!this.#running) this.#slice();
  }

  stop(): void {
    this.#stopped = true;
  }

  #sliceLater(): void {
    this.#running = true;
    this.#parts.clock.soon(() => this.#slice());
  }

  #slice(): void {
    this.#running = false;
    if (this.#stopped || this.#paused || this.#at >= this.#queue.length) return;
    const started = this.#parts.clock.monotonicMs();
    const items: AppliedItem[] = [];
    const first = this.#at;
    let [unlooked, bytes] = [0, 0];
    try {
      while (this.#at < this.#queue.length && this.#at - first < SLICE_ENTRIES_MAX) {
        const entry = this.#queue[this.#at]!;
        this.#apply(entry, items);
        this.#at++;
        unlooked++;
        bytes += entry.data.length;
        if (unlooked < ENTRIES_PER_LOOK && bytes < BYTES_PER_LOOK) continue;
        if (this.#parts.clock.monotonicMs() - started >= APPLY_SLICE_MS) break;
        [unlooked, bytes] = [0, 0];
      }
    } catch (error) {
      this.#stopped = true;
      this.#parts.fail(error);
      return;
    }
    const entries = this.#queue.slice(first, this.#at);
    if (this.#at === this.#queue.length) {
      this.#queue = [];
      this.#at = 0;
    } else {
      // Under load the queue is not empty for hours, and applied entries must not stay in memory that long.
      if (this.#at >= SLICE_ENTRIES_MAX && this.#at * 2 >= this.#queue.length) {
        this.#queue = this.#queue.slice(this.#at);
        this.#at = 0;
      }
      this.#sliceLater();
    }
    this.#parts.state.applied({ items, entries });
  }

  #apply(entry: Entry, items: AppliedItem[]): void {
    assert(
      entry.index === this.#appliedIndex + 1,
      'entry % is committed, % was applied',
      entry.index,
      this.#appliedIndex,
    );
    if (entry.type === 'command') {
      for (const item of this.#parts.store.apply(entry)) items.push(item);
    }
    this.#appliedIndex = entry.index;
  }
}
