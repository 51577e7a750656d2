/** Records the most recent transitions of a Pod's state machines, for `kontiki actors` and similar tools. */
import { formatTime } from '#src/api/object.ts';
import type { Clock } from '#src/base/ports/clock.ts';

const TRANSITIONS_KEPT = 20;

export interface PodJournalEntry {
  at: string;
  event: string;
  from: string;
  to: string;
}

export class PodTransitionJournal {
  readonly transitions: PodJournalEntry[] = [];
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  note(event: string, from: string, to: string): void {
    this.transitions.push({ at: formatTime(this.#clock.wallMs()), event, from, to });
    if (this.transitions.length > TRANSITIONS_KEPT) this.transitions.shift();
  }
}
