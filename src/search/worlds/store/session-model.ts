/** A minimal reference model of the proposers' sessions. */
import type { BatchItemOutcome } from '#src/base/store/command.ts';
import { PROPOSER_SESSIONS_MAX, SESSION_WINDOW_SEQUENCES } from '#src/consensus/store/sessions.ts';

export class ProposerSessionModel {
  readonly #sessions = new Map<string, { usedAt: number; newest: number; outcomes: Map<number, BatchItemOutcome> }>();

  get size(): number {
    return this.#sessions.size;
  }

  /** The highest sequence that the session has executed. */
  newestOf(id: string): number {
    return this.#sessions.get(id)?.newest ?? 0;
  }

  open(id: string, index: number): void {
    const known = this.#sessions.get(id);
    if (known === undefined && this.#sessions.size === PROPOSER_SESSIONS_MAX) {
      const [oldest] = [...this.#sessions].reduce((a, b) => (b[1].usedAt < a[1].usedAt ? b : a));
      this.#sessions.delete(oldest);
    }
    this.#sessions.set(id, { newest: 0, outcomes: new Map(), ...known, usedAt: index });
  }

  /** Returns the outcome of a sequence number; undefined if it has not been executed yet. */
  outcomeOf(id: string, sequence: number): BatchItemOutcome | undefined {
    const session = this.#sessions.get(id);
    if (session === undefined || sequence <= session.newest - SESSION_WINDOW_SEQUENCES) return { type: 'unknown' };
    return session.outcomes.get(sequence);
  }

  record(
    { session: id, sequence }: { session: string; sequence: number },
    outcome: BatchItemOutcome,
    index: number,
  ): void {
    const session = this.#sessions.get(id)!;
    session.usedAt = index;
    session.newest = Math.max(session.newest, sequence);
    session.outcomes.set(sequence, outcome);
  }
}
