/** Fair use of the event loop by many callers, such as open watches. */
import { FairTurns } from './fair-turns.ts';
import type { Clock } from './ports/clock.ts';

/**
 * Shares the turns of the event loop. When many callers wait, a limited number continues in each turn, and then
 * other work runs. The order is first come, first served, so that watches of one connection stay together and share its frames.
 */
export class Turns {
  readonly #clock: Clock;
  readonly #perTurn: number;
  #waiting: (() => void)[] = [];
  /** The first entry of `waiting` that still waits. */
  #next = 0;
  #taken = 0;
  #isScheduled = false;

  constructor(clock: Clock, perTurn: number) {
    this.#clock = clock;
    this.#perTurn = perTurn;
  }

  /** Calls `goOn` at once while this turn has budget left. */
  take(goOn: () => void): void {
    this.#schedule();
    if (this.#taken < this.#perTurn && this.#next === this.#waiting.length) {
      this.#taken += 1;
      goOn();
    } else this.#waiting.push(goOn);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.soon(() => this.#turn());
  }

  #turn(): void {
    this.#isScheduled = false;
    this.#taken = 0;
    while (this.#next < this.#waiting.length && this.#taken < this.#perTurn) {
      this.#waiting[this.#next++]?.();
      this.#taken += 1;
    }
    if (this.#next < this.#waiting.length) this.#schedule();
    // The array is also cut while others wait: with thousands of watches and many events it is never empty.
    if (this.#next * 2 >= this.#waiting.length) {
      this.#waiting = this.#waiting.slice(this.#next);
      this.#next = 0;
    }
    // Further calls in this turn count towards its limit; the scheduled turn resets the count.
    if (this.#taken > 0) this.#schedule();
  }
}

/**
 * Returns a function that waits for a later turn of the event loop, in which at most `perTurn` of its callers continue, and only
 * until they have used one slice. Each clock stands for one thread, and has a queue of its own.
 */
export function createTurnQueue(perTurn: number): (clock: Clock) => Promise<void> {
  const queues = new WeakMap<Clock, FairTurns>();
  return (clock) => {
    const queue = queues.get(clock) ?? new FairTurns(clock, perTurn);
    queues.set(clock, queue);
    return queue.wait('');
  };
}
