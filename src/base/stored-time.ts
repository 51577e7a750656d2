/**
 * How stored wall-clock times are read. The clock that wrote one may have been wrong: a bad NTP answer or a flat battery puts it
 * days ahead until it is corrected. So a part stores when something happened and derives what is due, and never waits for a time
 * that lies in the future.
 */

/** Clocks of healthy machines differ by less than this. */
export const CLOCK_SKEW_MS = 60_000;

/** Whether something is said to have happened later than now: the clock was ahead then, or is behind now. */
export const isInFuture = (atMs: number, nowMs: number): boolean => atMs - nowMs > CLOCK_SKEW_MS;

/** Whether work that was last done at `atMs` is due again. After a time in the future it is: to wait would stop the schedule. */
export const isDueAgain = (atMs: number, intervalMs: number, nowMs: number): boolean =>
  nowMs - atMs >= intervalMs || isInFuture(atMs, nowMs);
