/** Computes the amounts that counters lose when they are reset. */
import { STALE_MARKER } from './series.ts';

/**
 * Fills `losses` with one entry per value: the previous value if the counter was reset there, otherwise 0. Staleness
 * markers are ignored.
 */
export function fillValuesBeforeCounterResets(
  values: Float64Array,
  losses: Float64Array = new Float64Array(values.length),
): Float64Array {
  let before = -Infinity;
  for (let at = 0; at < values.length; at++) {
    const value = values[at] ?? 0;
    losses[at] = value !== STALE_MARKER && value < before ? before : 0;
    if (value !== STALE_MARKER) before = value;
  }
  return losses;
}
