/** What counters lose when they begin again. */
import { STALE } from './series.ts';

/** Writes to `losses`, for each value, the one before it if the counter began again there, else 0. Stale markers do not count. */
export function lossesBetween(
  values: Float64Array,
  losses: Float64Array = new Float64Array(values.length),
): Float64Array {
  let before = -Infinity;
  for (let at = 0; at < values.length; at++) {
    const value = values[at] ?? 0;
    losses[at] = value !== STALE && value < before ? before : 0;
    if (value !== STALE) before = value;
  }
  return losses;
}
