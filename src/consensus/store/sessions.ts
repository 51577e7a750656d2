/**
 * Exactly once: the outcomes of each session's recent sequences, part of the replicated state
 * (Raft §8). Everything is decided by the order of the log, so all replicas agree.
 */
import { assert } from '#src/base/fault.ts';
import type { Outcome } from '#src/base/store/command.ts';
import { ByteReader, ByteWriter } from './bytes.ts';
import { readOutcome, UNKNOWN, writeOutcome } from './outcome.ts';

/** The store remembers this many sequences of a session; a proposer keeps fewer in flight. */
export const SESSION_WINDOW_SEQUENCES = 1024;
/**
 * Proposers stay far below this. The leader moves the window of an abandoned session by a sequence from here on
 * (replica/state/state.ts).
 */
export const SEQUENCES_MAX = 2 ** 40;
/** The store remembers this many transaction results of a session, whatever the number of sequences. */
export const SESSION_RESULTS_MAX = 16_384;
/**
 * The store remembers this many sessions; above it the one that was used longest ago is forgotten. One proposer process opens one or a few.
 */
export const SESSIONS_MAX = 512;

/** An outcome as outcome.ts writes it, and the number of results in it. */
export type SavedOutcome = { results: number; bytes: Uint8Array };

export type Session = {
  /** Sequences below this are answered `unknown`. */
  low: number;
  /** The number of transaction results in `outcomes`. */
  results: number;
  /** The log index of the last use, for forgetting. */
  usedAt: number;
  outcomes: Map<number, SavedOutcome>;
};

export class Sessions {
  readonly #sessions = new Map<string, Session>();
  readonly #writer = new ByteWriter();

  get size(): number {
    return this.#sessions.size;
  }

  [Symbol.iterator](): Iterator<[string, Readonly<Session>]> {
    return this.#sessions.entries();
  }

  /** Opening a session again changes nothing: a repeated openSession must not forget outcomes. */
  open(session: string, index: number): void {
    const known = this.#sessions.get(session);
    if (known !== undefined) {
      known.usedAt = index;
      return;
    }
    if (this.#sessions.size >= SESSIONS_MAX) this.#forgetOldest();
    this.#sessions.set(session, { low: 1, results: 0, usedAt: index, outcomes: new Map() });
  }

  /** The answer to a sequence that is not to be executed; undefined: execute it and `record` its outcome. */
  judge(session: string, sequence: number): Outcome | undefined {
    const known = this.#sessions.get(session);
    if (known === undefined || sequence < known.low) return UNKNOWN;
    const saved = known.outcomes.get(sequence);
    return saved === undefined ? undefined : readOutcome(new ByteReader(saved.bytes));
  }

  record(options: { session: string; sequence: number; outcome: Outcome; index: number }): void {
    const session = this.#sessions.get(options.session);
    assert(session !== undefined, 'session % is not open', options.session);
    session.usedAt = options.index;
    const { outcome } = options;
    const results = outcome.type === 'done' ? outcome.results.length : 0;
    writeOutcome(this.#writer, outcome);
    session.outcomes.set(options.sequence, { results, bytes: this.#writer.take() });
    session.results += results;
    slide(session, Math.max(session.low, options.sequence - SESSION_WINDOW_SEQUENCES + 1));
    // The newest outcome always stays: its proposer is waiting for it.
    while (session.results > SESSION_RESULTS_MAX && session.outcomes.size > 1) slide(session, session.low + 1);
  }

  /** The sessions in the order in which they were opened. The outcomes are copied, so that the caller may encode them later. */
  capture(): { id: string; session: Session }[] {
    const captured: { id: string; session: Session }[] = [];
    for (const [id, session] of this.#sessions) {
      captured.push({ id, session: { ...session, outcomes: new Map(session.outcomes) } });
    }
    return captured;
  }

  /** Take over a session from a snapshot. */
  adopt(id: string, session: Session): void {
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

/** Make the window begin at `low`. A far jump goes through the outcomes in memory, not through all the numbers that it skips. */
function slide(session: Session, low: number): void {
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

function drop(session: Session, sequence: number, { results }: SavedOutcome): void {
  session.outcomes.delete(sequence);
  session.results -= results;
}
