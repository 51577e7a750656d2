/**
 * Exactly-once execution of writes (Raft §8).
 *
 * After a leader change, a proposer cannot know whether its write was committed, so it sends the write again. The log
 * may then contain it twice, and executing both copies would, for example, add to a counter twice or fail a create that
 * had succeeded. So the outcomes of each session's recent sequence numbers are part of the replicated state, and a
 * repeated sequence number gets its first outcome instead of being executed. A sequence number that is too old to have
 * an outcome is answered `unknown` and never executed. Everything, including what is forgotten, is decided by the log
 * order, so all replicas agree.
 */
import { assert } from '#src/base/errors.ts';
import type { BatchItemOutcome } from '#src/base/store/command.ts';
import { ByteReader, ByteWriter } from './bytes.ts';
import { readBatchItemOutcome, UNKNOWN_BATCH_ITEM_OUTCOME, writeBatchItemOutcome } from './outcome.ts';

/**
 * The number of sequence numbers per session whose outcomes the store remembers. A proposer keeps fewer than this in
 * flight.
 */
export const SESSION_WINDOW_SEQUENCES = 1024;
/**
 * An upper bound that proposers' sequence numbers stay far below. The leader moves an abandoned session's window with a
 * sequence number above it (replica/state/state.ts).
 */
export const PROPOSER_SEQUENCE_MAX = 2 ** 40;
/**
 * The maximum number of transaction results that the store remembers per session, regardless of the number of
 * sequences.
 */
export const SESSION_RESULTS_MAX = 16_384;
/**
 * The maximum number of proposer sessions; above it, the least recently used session is discarded. A proposer process
 * opens one or a few.
 */
export const PROPOSER_SESSIONS_MAX = 512;

/** An outcome as encoded by outcome.ts, and its number of results. */
export type EncodedBatchItemOutcome = { results: number; bytes: Uint8Array };

export type ProposerSession = {
  /** The start of the session's window. Lower sequence numbers are answered with `unknown`. */
  low: number;
  /** The number of transaction results in `outcomes`. */
  results: number;
  /** The log index of the session's last use, which decides the session to discard first. */
  usedAt: number;
  outcomes: Map<number, EncodedBatchItemOutcome>;
};

export class ProposerSessionTable {
  readonly #sessions = new Map<string, ProposerSession>();
  readonly #writer = new ByteWriter();

  get size(): number {
    return this.#sessions.size;
  }

  [Symbol.iterator](): Iterator<[string, Readonly<ProposerSession>]> {
    return this.#sessions.entries();
  }

  /** Opens a session. Opening it again keeps its outcomes, because openSession may be repeated. */
  open(session: string, index: number): void {
    const known = this.#sessions.get(session);
    if (known !== undefined) {
      known.usedAt = index;
      return;
    }
    if (this.#sessions.size >= PROPOSER_SESSIONS_MAX) this.#forgetOldest();
    this.#sessions.set(session, { low: 1, results: 0, usedAt: index, outcomes: new Map() });
  }

  /**
   * Returns the outcome for a sequence number that must not be executed. Undefined means that the caller executes it
   * and calls `record`.
   */
  judge(session: string, sequence: number): BatchItemOutcome | undefined {
    const known = this.#sessions.get(session);
    if (known === undefined || sequence < known.low) return UNKNOWN_BATCH_ITEM_OUTCOME;
    const saved = known.outcomes.get(sequence);
    return saved === undefined ? undefined : readBatchItemOutcome(new ByteReader(saved.bytes));
  }

  record(options: { session: string; sequence: number; outcome: BatchItemOutcome; index: number }): void {
    const session = this.#sessions.get(options.session);
    assert(session !== undefined, 'session % is not open', options.session);
    session.usedAt = options.index;
    const { outcome } = options;
    const results = outcome.type === 'done' ? outcome.results.length : 0;
    writeBatchItemOutcome(this.#writer, outcome);
    session.outcomes.set(options.sequence, { results, bytes: this.#writer.take() });
    session.results += results;
    slide(session, Math.max(session.low, options.sequence - SESSION_WINDOW_SEQUENCES + 1));
    // Always keep the newest outcome, because its proposer is waiting for it.
    while (session.results > SESSION_RESULTS_MAX && session.outcomes.size > 1) slide(session, session.low + 1);
  }

  /** The sessions in the order in which they were opened. The outcomes are copied, so that the caller may encode them later. */
  capture(): { id: string; session: ProposerSession }[] {
    const captured: { id: string; session: ProposerSession }[] = [];
    for (const [id, session] of this.#sessions) {
      captured.push({ id, session: { ...session, outcomes: new Map(session.outcomes) } });
    }
    return captured;
  }

  /** Adds a session from a snapshot. */
  adopt(id: string, session: ProposerSession): void {
    this.#sessions.set(id, session);
  }

  #forgetOldest(): void {
    let oldest: string | undefined;
    let usedAt = Infinity;
    for (const [id, session] of this.#sessions) {
      if (session.usedAt >= usedAt) continue;
      oldest = id;
      usedAt = session.usedAt;
    }
    if (oldest !== undefined) this.#sessions.delete(oldest);
  }
}

/**
 * Moves the window's start to `low`. For a long jump, it iterates over the stored outcomes rather than over all skipped
 * numbers.
 */
function slide(session: ProposerSession, low: number): void {
  if (low - session.low > session.outcomes.size) {
    for (const [sequence, outcome] of session.outcomes) {
      if (sequence < low) drop(session, sequence, outcome);
    }
  } else {
    for (let sequence = session.low; sequence < low; sequence++) {
      const outcome = session.outcomes.get(sequence);
      if (outcome !== undefined) drop(session, sequence, outcome);
    }
  }
  session.low = low;
}

function drop(session: ProposerSession, sequence: number, { results }: EncodedBatchItemOutcome): void {
  session.outcomes.delete(sequence);
  session.results -= results;
}
