/**
 * Measures how long this process has run. A monotonic clock goes on while a process is stopped or its machine stands still. A
 * process that waits for its disk cannot hear the answer in that time, so the time does not count against the disk.
 */
import type { Clock } from '#src/base/ports/clock.ts';

/**
 * At most this much counts from one look to the next. While a write is under way a replica looks every few ticks, and a loaded
 * machine makes that late by tens of milliseconds.
 */
const LOOK_MS_MAX = 250;

/**
 * Measures how long this process has run. A monotonic clock goes on while a process is stopped or its machine stands still. A
 * process that waits for its disk cannot hear the answer in that time, so the time does not count against the disk.
 */
export class RunningTime {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #ranMs = 0;
  #lookedMs: number;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
    this.#lookedMs = clock.monotonicMs();
  }

  /** The time run so far. It is exact as long as looks are less than LOOK_MS_MAX apart. */
  lookMs(): number {
    const nowMs = this.#clock.monotonicMs();
    this.#ranMs += Math.min(nowMs - this.#lookedMs, LOOK_MS_MAX);
    this.#lookedMs = nowMs;
    return this.#ranMs;
  }
}
