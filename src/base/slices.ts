/** Divides long work into slices: the event loop is released after a number of units or a time, whichever comes first. */

/** The part of the Clock port that is needed here. */
interface Clock {
  monotonicMs(): number;
  soon(fire: () => void): void;
}

/**
 * The length of a time slice. It is well below the limit of 20 ms for one event-loop turn, because several slices may
 * run in the same turn (shared-slices.ts).
 */
export const TIME_SLICE_MS = 4;

interface SliceOptions {
  /** The length of a time slice; by default TIME_SLICE_MS. A process that does not run Raft may use longer slices. */
  lengthMs?: number;
  /** The length of the first time slice, if it differs from `lengthMs`. */
  firstMs?: number;
  /** Resolves when the next slice may begin. Default: in a later turn of the event loop. */
  wait?: () => Promise<void>;
}

/**
 * Tracks the time slices of long-running work. Call `if (slices.isOver(bytes)) await slices.next();` after each piece
 * of work. The unit limit ends a slice when the clock does not advance (virtual time); the time limit ends it when
 * pieces take longer than expected.
 */
export class TimeSlicer {
  readonly #clock: Clock;
  readonly #unitsMax: number;
  readonly #options: SliceOptions | undefined;
  #units = 0;
  #beganMs: number;
  #lengthMs: number;

  constructor(clock: Clock, unitsMax: number, options?: SliceOptions) {
    this.#clock = clock;
    this.#unitsMax = unitsMax;
    this.#options = options;
    this.#lengthMs = options?.firstMs ?? options?.lengthMs ?? TIME_SLICE_MS;
    this.#beganMs = clock.monotonicMs();
  }

  /** Counts a finished piece of work. True when the slice is over. */
  isOver(units: number): boolean {
    this.#units += units;
    return this.#units >= this.#unitsMax || this.#clock.monotonicMs() - this.#beganMs >= this.#lengthMs;
  }

  /** Lets other work run, and begins the next slice. */
  async next(): Promise<void> {
    await (this.#options?.wait?.() ?? new Promise<void>((resolve) => this.#clock.soon(resolve)));
    this.restart();
  }

  /** Starts a new slice after the caller has yielded to the event loop by other means. */
  restart(): void {
    this.#units = 0;
    this.#lengthMs = this.#options?.lengthMs ?? TIME_SLICE_MS;
    this.#beganMs = this.#clock.monotonicMs();
  }
}

/** Runs an iterator to completion, yielding to the event loop between time slices. */
export async function runInTimeSlices<T>(work: Iterator<unknown, T>, slices: TimeSlicer): Promise<T> {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
    if (slices.isOver(1)) await slices.next();
  }
}

/** Runs an iterator to completion without yielding, for callers that cannot wait. */
export function runToCompletion<T>(work: Iterator<unknown, T>): T {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}
