/**
 * Rules for interpreting stored wall-clock times. The clock that wrote a time may have been wrong: a bad NTP response
 * or a flat battery can put it days ahead until it is corrected. Such a jump must never stop a schedule or delete data:
 *
 * - A component stores when something happened and derives what is due. It never waits for a stored time in the future
 *   (`isPeriodicWorkDue`).
 * - Code that deletes by age calls `expiryCutoffMs` with a reading from `watchClockJumps`.
 */
import type { Clock } from './ports/clock.ts';

/** The largest expected difference between the clocks of healthy machines. */
export const CLOCK_SKEW_MS = 60_000;

/** Whether a stored time lies in the future, which means that the clock was ahead then or is behind now. */
export const isInFuture = (atMs: number, nowMs: number): boolean => atMs - nowMs > CLOCK_SKEW_MS;

/**
 * Whether work that was last done at `atMs` is due again. If `atMs` lies in the future the work is due, because waiting
 * for that time would stall the schedule.
 */
export const isPeriodicWorkDue = (atMs: number, intervalMs: number, nowMs: number): boolean =>
  nowMs - atMs >= intervalMs || isInFuture(atMs, nowMs);

/**
 * Returns the time until work that was last done at `atMs` is due again. The result never exceeds the interval plus the
 * allowed clock skew.
 */
export const msUntilPeriodicWorkDue = (atMs: number, intervalMs: number, nowMs: number): number =>
  isPeriodicWorkDue(atMs, intervalMs, nowMs) ? 0 : atMs + intervalMs - nowMs;

/** After running this long without a jump, the wall clock is trusted, whatever time it shows. */
export const CLOCK_TRUSTED_AFTER_MS = 6 * 3_600_000;

/** A wall-clock reading, with a measure of how far it can be trusted. */
export interface ClockReading {
  readonly nowMs: number;
  /**
   * How long the clock has run without a jump. Process startup counts as a jump, because the machine may have booted
   * with a wrong clock.
   */
  readonly steadyMs: number;
}

/**
 * Returns a function that reads the wall clock and detects jumps. A jump is dated at the reading that notices it, so
 * infrequent readings only make the clock trusted later.
 */
export function watchClockJumps(clock: Pick<Clock, 'monotonicMs' | 'wallMs'>): () => ClockReading {
  let sinceMs = clock.monotonicMs();
  let offsetMs = clock.wallMs() - sinceMs;
  return () => {
    const monotonicMs = clock.monotonicMs();
    const nowMs = clock.wallMs();
    if (Math.abs(nowMs - monotonicMs - offsetMs) > CLOCK_SKEW_MS) sinceMs = monotonicMs;
    offsetMs = nowMs - monotonicMs;
    return { nowMs, steadyMs: monotonicMs - sinceMs };
  };
}

/**
 * Returns the cutoff for deletion by age: anything stored before it has been retained for `keptMs`. Returns -Infinity
 * while the clock is not trusted. Once the clock has been steady for `keptMs`, the result is right even if the clock is
 * wrong: newer timestamps come from the same clock, and anything earlier really is that old. For longer retention
 * times, the clock is trusted after CLOCK_TRUSTED_AFTER_MS.
 */
export const expiryCutoffMs = (keptMs: number, now: ClockReading): number =>
  untilTrustedMs(keptMs, now) > 0 ? -Infinity : now.nowMs - keptMs;

/** The time until something that was stored at `atMs` may be deleted, by the rule of `expiryCutoffMs`; 0 if it may be now. */
export const msUntilRetentionExpires = (atMs: number, keptMs: number, now: ClockReading): number =>
  Math.max(0, atMs + keptMs - now.nowMs, untilTrustedMs(keptMs, now));

/**
 * Whether a stored expiry time, such as a certificate's, has passed on a trusted clock, so that it is safe to delete or
 * replace the expired item.
 */
export const hasExpiredOnTrustedClock = (endMs: number, { nowMs, steadyMs }: ClockReading): boolean =>
  endMs <= nowMs && steadyMs >= CLOCK_TRUSTED_AFTER_MS;

const untilTrustedMs = (keptMs: number, { steadyMs }: ClockReading): number =>
  Math.min(keptMs, CLOCK_TRUSTED_AFTER_MS) - steadyMs;
