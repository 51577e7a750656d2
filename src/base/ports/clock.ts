/** The clock port. Real: `drivers/clock.ts`; virtual: `sim/clock.ts`. */

export interface Timer {
  /** Cancels the timer, so that its callback does not run. Idempotent. */
  cancel(): void;
}

export interface Clock {
  /** Milliseconds since an arbitrary start. It never goes back; use it for durations. */
  monotonicMs(): number;
  /**
   * True if `monotonicMs` also counts the time for which this machine is paused. No real clock does: it stops while the
   * machine is suspended or its virtual machine is paused, and no program on it can detect that. So consensus leases
   * are safe only in simulated time.
   */
  readonly neverStops?: true;
  /**
   * The part of `monotonicMs` in which this thread was working rather than waiting for events. Absent on clocks where
   * work takes no time.
   */
  busyMs?(): number;
  /** Milliseconds since the Unix epoch; may jump; for displayed timestamps. */
  wallMs(): number;
  /** Timers fire in the order of (due time, creation). A delay of 0 fires in a later turn. */
  after(delayMs: number, fire: () => void): Timer;
  /**
   * Adjusts a pause so that it ends at the same time as other periodic work (timer coalescing), so that an idle process
   * wakes only once. Absent on clocks where waking costs nothing.
   */
  shared?(pauseMs: number): number;
  /** Runs `fire` in a later event-loop turn, after pending I/O has been handled. Long work uses it to run in slices. */
  soon(fire: () => void): void;
  /**
   * Runs `fire` at the end of this event-loop turn, after everything else in it. Peer links use it to send one frame
   * per turn.
   */
  endOfTurn(fire: () => void): void;
}
