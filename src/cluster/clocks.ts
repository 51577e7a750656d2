/**
 * Compares the clocks of machines. Raft does not depend on them, but a token or certificate issued by one machine is
 * validated with another machine's clock. Pure.
 */
import { KontikiError } from '#src/base/errors.ts';

/**
 * The largest clock difference with which a node may join; beyond it, other nodes would reject its tokens. Tokens have
 * a leeway of 60 s, and two clocks may be wrong in opposite directions.
 */
export const JOIN_CLOCK_SKEW_MS_MAX = 30_000;
/**
 * The clock difference above which an alarm is raised. Machines with time synchronization differ by a few hundredths of
 * a second.
 */
const REPORT_APART_MS = 5000;
const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

const REMEDY = "synchronize both clocks with NTP: 'timedatectl' shows whether a machine is synchronized";

/** Formats a clock offset, such as `10 min ahead of` or `45 s behind`. */
export function formatClockOffset(aheadMs: number): string {
  const ms = Math.abs(aheadMs);
  const [unit, name] =
    ms >= 2 * DAY_MS
      ? [DAY_MS, 'days']
      : ms >= 2 * HOUR_MS
        ? [HOUR_MS, 'h']
        : ms >= 2 * MINUTE_MS
          ? [MINUTE_MS, 'min']
          : [1000, 's'];
  return `${Math.round(ms / unit)} ${name} ${aheadMs > 0 ? 'ahead of' : 'behind'}`;
}

/**
 * Returns how far this node's clock is ahead of most other clocks. It uses the median of `others`, which lists how far
 * each other clock is ahead of this node's. Of two middle values the larger difference is used, because it is unknown
 * which of two clocks is wrong. Returns undefined if no other clock was measured.
 */
export function medianClockOffsetMs(others: readonly number[]): number | undefined {
  if (others.length === 0) return undefined;
  const all = [0, ...others].toSorted((a, b) => a - b);
  const [low = 0, high = 0] = [all[Math.floor((all.length - 1) / 2)], all[Math.floor(all.length / 2)]];
  const middle = Math.abs(low) > Math.abs(high) ? low : high;
  return middle === 0 ? 0 : -middle;
}

/**
 * Returns the alarm for a node's clock; undefined if the clock is accurate. The text begins with a stable name, as all
 * alarms do.
 */
export function clockSkewAlarm(aheadMs: number | undefined): string | undefined {
  if (aheadMs === undefined || Math.abs(aheadMs) < REPORT_APART_MS) return undefined;
  const effect = 'tokens and certificates may be rejected, and timestamps misread';
  return `CLOCK_APART: its clock is ${formatClockOffset(aheadMs)} those of the other nodes; ${effect}; ${REMEDY}`;
}

/**
 * Rejects a join if the clocks differ too much. `aheadMs` is how far the joining node's clock is ahead of the clock of
 * `server`.
 * @throws CLUSTER_CLOCK.
 */
export function requireClocksInSync(aheadMs: number, server: string): void {
  if (Math.abs(aheadMs) <= JOIN_CLOCK_SKEW_MS_MAX) return;
  const message = `the clock of the node that wants to join is ${formatClockOffset(aheadMs)} that of ${server}; ${REMEDY}, then start the node again`;
  throw new KontikiError('CLUSTER_CLOCK', message, 'never');
}
