/**
 * Measures how long this process was able to receive its disk's answers. A monotonic clock advances while a process is stopped or
 * its thread is busy. The process cannot take the disk's answer in that time, so the time does not count against the disk.
 */
import type { Clock } from '#src/base/ports/clock.ts';

/** While a write is under way a replica looks every two ticks, and a loaded machine makes that late by tens of milliseconds. */
const RUNNING_MS_MAX = 250;
/** Wake-ups that are further apart than this, and than `POLLING_TICKS_MAX`, had other work of the thread between them. */
const POLLING_MS_MAX = 50;
const POLLING_TICKS_MAX = 3;

export interface Look {
  /** The time without the pauses of the process. */
  readonly runningMs: number;
  /** The time without long turns of the event loop, too. A write needs several turns, however fast the disk is. */
  readonly pollingMs: number;
}

export class RunningTime {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #pollingMsMax: number;
  #runningMs = 0;
  #pollingMs = 0;
  #lookedMs: number;
  #wokeMs: number;

  constructor(clock: Pick<Clock, 'monotonicMs'>, tickMs: number) {
    this.#clock = clock;
    this.#pollingMsMax = Math.min(RUNNING_MS_MAX, Math.max(POLLING_MS_MAX, POLLING_TICKS_MAX * tickMs));
    this.#lookedMs = this.#wokeMs = clock.monotonicMs();
  }

  /** The times so far. They are exact as long as looks and wake-ups follow each other closely. */
  look(): Look {
    const nowMs = this.#clock.monotonicMs();
    this.#runningMs += Math.min(nowMs - this.#lookedMs, RUNNING_MS_MAX);
    this.#lookedMs = nowMs;
    const pollingMs = this.#pollingMs + Math.min(nowMs - this.#wokeMs, this.#pollingMsMax);
    return { runningMs: this.#runningMs, pollingMs };
  }

  /** To be called when the replica's timer fires, which it does at most once in a turn of the event loop. */
  woke(): void {
    this.#pollingMs = this.look().pollingMs;
    this.#wokeMs = this.#lookedMs;
  }
}
