/**
 * Detects replicas whose state has diverged.
 *
 * Raft guarantees equal logs, but not equal states: a nondeterministic bug or a memory error can change one replica,
 * which would then serve wrong data and pass it on in snapshots. So the leader puts a checkpoint into the log, and
 * every replica reports the hash of its state at that entry. A state that differs from that of a majority of the voters
 * has diverged. A `deep` checkpoint hashes all bytes, in time slices, since the running hash cannot see memory
 * corruption that happens later. It also verifies each value's checksum, so that a replica detects its own corrupted
 * memory.
 */
import { type KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import { configurationMembers } from '#src/consensus/raft/configuration.ts';
import type { NodeId, RaftEntry } from '#src/consensus/raft/types.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { FullStateHash } from '#src/consensus/store/hash.ts';
import type { AppliedBatchItem, StateHashCheckpoint } from '#src/consensus/store/store.ts';
import type { RaftDriver } from '../consensus/consensus.ts';
import type { ReplicaContext } from '../parts.ts';
import { type DivergenceCheckMessage, validateDivergenceCheckMessage } from '../message-validation.ts';
import { DIVERGENCE_CHECK_TIMEOUT_MS, DIVERGENCE_CHECKS_MAX, FULL_STATE_HASH_PAUSE_MS } from '../settings.ts';

export const DIVERGENCE_CHECK_CHANNEL = 'replica.check';

/** The reports for one checkpoint. `isReported` is true once a difference has been logged. */
type Round = { term: number; sinceMs: number; reports: Map<NodeId, string>; isReported: boolean };

/** The dependencies of the state comparison. */
export interface DivergenceCheckDependencies extends ReplicaContext {
  readonly consensus: RaftDriver;
  readonly state: {
    readonly refill: { begin(index: number, why: string): void };
    applied(done: { items: AppliedBatchItem[]; entries: readonly RaftEntry[] }): void;
    rotten(fault: KontikiError): void;
  };
}

export class StateDivergenceChecker {
  /** A description of the state differences that this leader knows of, or undefined if all states agree. */
  alarm: string | undefined;
  readonly #parts: DivergenceCheckDependencies;
  #term: number | undefined;
  #checkedAt = 0;
  #checkedIndex = 0;
  #deepAt = 0;
  #hashing = false;
  #stopped = false;
  /**
   * The number of times that the state was replaced. A hash that was started before a replacement says nothing about
   * the new state.
   */
  #generation = 0;
  /**
   * The state hashes that this replica has recently reported, by index. The leader may later declare any of them wrong.
   */
  #mine = new Map<number, { term: number; hash: string }>();
  #rounds = new Map<number, Round>();

  constructor(parts: DivergenceCheckDependencies) {
    this.#parts = parts;
    parts.store.onCheckpoint((checkpoint) => this.#reached(checkpoint));
    parts.peers.onMessage(DIVERGENCE_CHECK_CHANNEL, (from, message) =>
      this.receive(from, validateDivergenceCheckMessage(message)),
    );
  }

  /** Called with the term in which this member leads, or undefined when it stops leading; see `Leadership`. */
  leads(term: number | undefined): void {
    this.alarm = undefined;
    this.#term = term;
    this.#rounds.clear();
    const now = this.#parts.clock.monotonicMs();
    this.#checkedAt = now;
    this.#deepAt = now;
  }

  /** Discards this replica's earlier reports after its state was replaced. */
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
    for (const [index, round] of this.#rounds)
      if (now - round.sinceMs >= DIVERGENCE_CHECK_TIMEOUT_MS) this.#close(index, round);
    const { checkMs, checkEntries, deepCheckMs } = this.#parts.settings;
    const { store, raft, consensus } = this.#parts;
    const news = store.appliedIndex - this.#checkedIndex;
    if (news <= 0 || (now - this.#checkedAt < checkMs && news < checkEntries)) return;
    if (store.commandVersion < 2 || configurationMembers(raft.configuration).length < 2) return;
    const deep = now - this.#deepAt >= deepCheckMs;
    this.#checkedAt = now;
    this.#checkedIndex = this.#parts.store.appliedIndex;
    if (deep) this.#deepAt = now;
    consensus.propose(encodeStoreCommand({ version: 2, type: 'checkpoint', deep }));
  }

  receive(from: NodeId, message: DivergenceCheckMessage): void {
    if (this.#stopped) return;
    if (message.type === 'report') {
      this.#reported(from, message);
      return;
    }
    // Accept a divergence verdict only from the leader, and only for a hash that this replica really reported.
    const mine = this.#mine.get(message.index);
    if (this.#parts.consensus.leader?.id !== from || mine?.term !== message.term || mine.hash !== message.hash) return;
    this.#parts.state.refill.begin(
      message.index,
      `hash ${message.hash} at index ${message.index}, a majority has ${message.expected}`,
    );
  }

  #reached({ index, term, hash, deep }: StateHashCheckpoint): void {
    this.#checkedIndex = index;
    const running = hash.toString(16).padStart(8, '0');
    if (deep) void this.#reportDeep(index, term, running);
    else this.#report(index, term, running);
  }

  /**
   * Computes and reports a deep hash, one at a time. A checkpoint that arrives in the meantime is not reported, and so
   * not compared.
   */
  async #reportDeep(index: number, term: number, running: string): Promise<void> {
    if (this.#hashing) return;
    this.#hashing = true;
    const generation = this.#generation;
    const capture = this.#parts.store.snapshot();
    try {
      const deep = new FullStateHash();
      for (const chunk of capture.chunks()) {
        deep.update(chunk);
        await pause(this.#parts.clock, FULL_STATE_HASH_PAUSE_MS);
        if (this.#stopped || generation !== this.#generation) return;
      }
      this.#report(index, term, `${running}-${deep.digest()}`);
    } catch (error) {
      if (!isKontikiError(error, 'STATE_ROTTEN')) throw error;
      this.#parts.state.rotten(error);
    } finally {
      capture.release();
      this.#hashing = false;
    }
  }

  #report(index: number, term: number, hash: string): void {
    this.#mine.set(index, { term, hash });
    for (const old of this.#mine.keys()) if (this.#mine.size > DIVERGENCE_CHECKS_MAX) this.#mine.delete(old);
    const { self, peers, consensus } = this.#parts;
    const { leader } = consensus;
    if (leader === undefined) return;
    const message = { type: 'report', index, term, hash } as const;
    if (leader.id === self) this.#reported(self, message);
    else peers.send(leader.id, DIVERGENCE_CHECK_CHANNEL, message);
  }

  #reported(from: NodeId, { index, term, hash }: DivergenceCheckMessage & { type: 'report' }): void {
    if (this.#term === undefined || !configurationMembers(this.#parts.raft.configuration).includes(from)) return;
    let round = this.#rounds.get(index);
    if (round === undefined) {
      round = { term, sinceMs: this.#parts.clock.monotonicMs(), reports: new Map(), isReported: false };
      this.#rounds.set(index, round);
      for (const old of this.#rounds.keys()) if (this.#rounds.size > DIVERGENCE_CHECKS_MAX) this.#rounds.delete(old);
    }
    if (round.term !== term) return;
    round.reports.set(from, hash);
    this.#judge(index, round);
  }

  #judge(index: number, round: Round): void {
    const { reports } = round;
    const expected = this.#majority(reports);
    const all = configurationMembers(this.#parts.raft.configuration).every((id) => reports.has(id));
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
    const message = `STATE_DIVERGED: the data hash of ${who} at Raft index ${index} differs from the majority's (${expected})`;
    if (!round.isReported)
      this.#parts.log.error(message, { diverged: odd.map((one) => one.join(' ')).join(', '), expected });
    round.isReported = true;
    this.alarm = message;
    for (const [id, hash] of odd) {
      if (id === this.#parts.self)
        this.#parts.state.refill.begin(index, `hash ${hash} at index ${index}, a majority has ${expected}`);
      else
        this.#parts.peers.send(id, DIVERGENCE_CHECK_CHANNEL, {
          type: 'diverged',
          index,
          term: round.term,
          hash,
          expected,
        });
    }
  }

  /**
   * Ends a comparison without waiting for more reports. Without a majority the correct state is unknown, so an alarm is
   * raised and no state is discarded.
   */
  #close(index: number, { reports }: Round): void {
    this.#rounds.delete(index);
    const hashes = new Set(reports.values());
    if (hashes.size < 2 || this.#majority(reports) !== undefined) return;
    this.#parts.mark('replica: states differ without a majority');
    const message = `STATE_DIVERGED: the members' data hashes differ at Raft index ${index} and no majority agrees; no member's data is replaced`;
    this.#parts.log.error(message, { reports: [...reports].map((one) => one.join(' ')).join(', ') });
    this.alarm = message;
  }

  /** Returns the hash that more than half of all voters reported, if any. */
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
