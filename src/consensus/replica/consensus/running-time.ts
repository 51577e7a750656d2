/**
 * Measures the time in which this process was able to receive disk completions. A monotonic clock also advances while
 * the process is stopped or its thread is busy. The process cannot receive a completion then, so that time must not be
 * attributed to the disk.
 */
import type { Clock } from '#src/base/ports/clock.ts';

/**
 * The longest gap between samples that counts as running time. While a write is in flight, a replica samples every two
 * ticks, which a loaded machine delays by tens of milliseconds.
 */
const RUNNING_MS_MAX = 250;
/**
 * The longest gap between two wake-ups that counts fully towards `pollingMs`, unless `POLLING_TICKS_MAX` ticks are
 * longer. In a longer gap the thread was doing other work.
 */
const POLLING_MS_MAX = 50;
const POLLING_TICKS_MAX = 3;

export interface ProcessRunningTimeSample {
  /** The elapsed time, excluding pauses of the process. */
  readonly runningMs: number;
  /** The elapsed time, also excluding long event-loop turns. A write needs several turns, however fast the disk is. */
  readonly pollingMs: number;
}

export class ProcessRunningTime {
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

  /** Samples the elapsed times. They are exact as long as samples and wake-ups are frequent. */
  sample(): ProcessRunningTimeSample {
    const nowMs = this.#clock.monotonicMs();
    this.#runningMs += Math.min(nowMs - this.#lookedMs, RUNNING_MS_MAX);
    this.#lookedMs = nowMs;
    const pollingMs = this.#pollingMs + Math.min(nowMs - this.#wokeMs, this.#pollingMsMax);
    return { runningMs: this.#runningMs, pollingMs };
  }

  /** Must be called when the replica's timer fires, which happens at most once per event-loop turn. */
  woke(): void {
    this.#pollingMs = this.sample().pollingMs;
    this.#wokeMs = this.#lookedMs;
  }
}
