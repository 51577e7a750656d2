/** The time that a request spends waiting for other servers. */
import type { Clock } from '#src/base/ports/clock.ts';

/**
 * Measures how long one request has waited for other servers, such as webhooks. The server's latency objectives exclude
 * this time.
 */
export class ExternalWaitTimer {
  readonly #clock: Clock;
  #open = 0;
  #sinceMs = 0;
  #passedMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Adds the time that a promise is pending. Overlapping waits are counted once. */
  async during<T>(waiting: Promise<T>): Promise<T> {
    if (this.#open === 0) this.#sinceMs = this.#clock.monotonicMs();
    this.#open += 1;
    try {
      return await waiting;
    } finally {
      this.#open -= 1;
      if (this.#open === 0) this.#passedMs += this.#clock.monotonicMs() - this.#sinceMs;
    }
  }

  get isWaiting(): boolean {
    return this.#open > 0;
  }

  get totalMs(): number {
    return this.#passedMs + (this.#open === 0 ? 0 : this.#clock.monotonicMs() - this.#sinceMs);
  }
}
