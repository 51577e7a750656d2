/**
 * How stored wall-clock times are read. The clock that wrote one may have been wrong: a bad NTP answer or a flat battery puts it
 * days ahead until it is corrected. No such jump may stop a schedule or delete data:
 *
 * - A part stores when something happened, derives what is due, and never waits for a time in the future (`isDueAgain`).
 * - Whatever is deleted by age asks `expiredBeforeMs`, with a reading from `watchClock`.
 */
import type { Clock } from './ports/clock.ts';

/** Clocks of healthy machines differ by less than this. */
export const CLOCK_SKEW_MS = 60_000;

/** Whether something is said to have happened later than now: the clock was ahead then, or is behind now. */
export const isInFuture = (atMs: number, nowMs: number): boolean => atMs - nowMs > CLOCK_SKEW_MS;

/** Whether work that was last done at `atMs` is due again. After a time in the future it is: to wait would stop the schedule. */
export const isDueAgain = (atMs: number, intervalMs: number, nowMs: number): boolean =>
  nowMs - atMs >= intervalMs || isInFuture(atMs, nowMs);

/** The time until work that was last done at `atMs` is due again; never more than the interval and the skew of clocks. */
export const untilDueMs = (atMs: number, intervalMs: number, nowMs: number): number =>
  isDueAgain(atMs, intervalMs, nowMs) ? 0 : atMs + intervalMs - nowMs;

/** A clock that has run this long without a jump is believed, whatever it says. */
export const CLOCK_TRUSTED_MS = 6 * 3_600_000;

/** The wall clock, and how far it can be believed. */
export interface ClockReading {
  readonly nowMs: number;
  /** The time for which it has run without a jump. A start counts as one: the machine may have booted with a wrong clock. */
  readonly steadyMs: number;
}

/** Returns a function that reads the clock. A jump counts from the reading that notices it, so rare readings err on the safe side. */
export function watchClock(clock: Pick<Clock, 'monotonicMs' | 'wallMs'>): () => ClockReading {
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
 * What was stored before the returned time has been kept for `keptMs`, and may be deleted; -Infinity while the clock cannot tell.
 * Once the clock has been steady for `keptMs`, the answer is right even if the clock is wrong: whatever it stamped since is dated by
 * the same clock, and everything earlier is really that old. Longer ages are believed after CLOCK_TRUSTED_MS.
 */
export const expiredBeforeMs = (keptMs: number, now: ClockReading): number =>
  untilTrustedMs(keptMs, now) > 0 ? -Infinity : now.nowMs - keptMs;

/** The time until something that was stored at `atMs` may be deleted, by the rule of `expiredBeforeMs`; 0 if it may be now. */
export const untilExpiredMs = (atMs: number, keptMs: number, now: ClockReading): number =>
  Math.max(0, atMs + keptMs - now.nowMs, untilTrustedMs(keptMs, now));

/** Whether a stored end, such as that of a certificate, has passed so surely that something may be deleted or replaced for it. */
export const hasSurelyPassed = (endMs: number, { nowMs, steadyMs }: ClockReading): boolean =>
  endMs <= nowMs && steadyMs >= CLOCK_TRUSTED_MS;

const untilTrustedMs = (keptMs: number, { steadyMs }: ClockReading): number =>
  Math.min(keptMs, CLOCK_TRUSTED_MS) - steadyMs;
