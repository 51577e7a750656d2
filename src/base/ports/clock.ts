/** Time. Real: `drivers/clock.ts`; virtual: `sim/clock.ts`. */

export interface Timer {
  /** After this the callback does not run. Idempotent. */
  cancel(): void;
}

export interface Clock {
  /** Milliseconds from an arbitrary start; never goes back; for durations. */
  monotonicMs(): number;
  /**
   * Whether `monotonicMs` also counts the time in which this machine is paused. No real machine's clock does: it stops while
   * the machine is suspended or its virtual machine is paused, and no program on it can detect that. So leases of consensus
   * are for simulated time only.
   */
  readonly neverStops?: true;
  /** The part of `monotonicMs` in which this thread worked and did not wait for events. Absent where work takes no time. */
  busyMs?(): number;
  /** Milliseconds since the Unix epoch; may jump; for displayed timestamps. */
  wallMs(): number;
  /** Timers fire in the order of (due time, creation). A delay of 0 fires in a later turn. */
  after(delayMs: number, fire: () => void): Timer;
  /**
   * Returns the pause near this one that ends when other regular work is done, too: an idle process then wakes once for all of it. Absent
   * where to wake costs nothing.
   */
  shared?(pauseMs: number): number;
  /** Runs `fire` in a later turn of the event loop, after waiting I/O was seen. Long work is done in slices with it. */
  soon(fire: () => void): void;
  /**
   * Runs `fire` at the end of this turn of the event loop, after all that is handled in it. Links send one frame a turn with it.
   */
  endOfTurn(fire: () => void): void;
}
