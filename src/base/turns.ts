/** Fair use of the event loop by many callers, such as open watches. */
import { FairEventLoopQueue } from './fair-turns.ts';
import type { Clock } from './ports/clock.ts';

/**
 * A queue that limits how many waiting callers resume per event-loop turn, so that other work can run in between. The
 * order is first come, first served, so that the watches of one connection stay together and share its frames.
 */
export class EventLoopTurnQueue {
  readonly #clock: Clock;
  readonly #perTurn: number;
  #waiting: (() => void)[] = [];
  /** The index of the first entry in `waiting` that has not been resumed. */
  #next = 0;
  #taken = 0;
  #isScheduled = false;

  constructor(clock: Clock, perTurn: number) {
    this.#clock = clock;
    this.#perTurn = perTurn;
  }

  /**
   * Calls `resume` immediately if there is budget left, and queues it otherwise. The budget is renewed only when it is
   * used up, because renewing it takes a turn.
   */
  take(resume: () => void): void {
    if (this.#taken < this.#perTurn && this.#next === this.#waiting.length) {
      this.#taken += 1;
      resume();
    } else {
      this.#waiting.push(resume);
      this.#schedule();
    }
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
    // Trim resumed entries even while others still wait: with thousands of watches and many events, the queue is never
    // empty.
    if (this.#next * 2 >= this.#waiting.length) {
      this.#waiting = this.#waiting.slice(this.#next);
      this.#next = 0;
    }
  }
}

/**
 * Returns a function that waits for a later event-loop turn. In each turn at most `perTurn` callers resume, and only
 * until they have used one time slice. Flows are served round-robin. Each clock represents one thread, and has its own
 * queue.
 */
export function createEventLoopTurnQueue(perTurn: number): (clock: Clock, flow?: string) => Promise<void> {
  const queues = new WeakMap<Clock, FairEventLoopQueue>();
  return (clock, flow = '') => {
    const queue = queues.get(clock) ?? new FairEventLoopQueue(clock, perTurn);
    queues.set(clock, queue);
    return queue.wait(flow);
  };
}
