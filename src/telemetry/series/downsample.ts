/** Chooses which samples are kept when old data is downsampled. */
import { STALE_MARKER } from './series.ts';

/** Matches the name suffixes of counters. Series with other names are classified by their values. */
const COUNTER = /_(total|count|sum|bucket)$/;
/**
 * A series without a counter suffix is treated as a counter if at most one value in this many is lower than the
 * previous one.
 */
const FALLS_OF_A_GAUGE = 8;
/**
 * A series with a counter suffix is not treated as a counter if it resets more often than once in this many samples,
 * and more than a few times in total.
 */
const FALLS_OF_NO_COUNTER = 4;
const FALLS_OF_ANY_COUNTER = 10;

/**
 * Returns the indices of the samples to keep: the last one of each interval, so that a counter loses none of its
 * increase; the samples just before and after a counter reset; and staleness markers with the sample before them.
 * Intervals are aligned to 1970, so that series of one scrape keep the same timestamps.
 */
export function selectDownsampledIndices(
  { name, times, values }: { name: string; times: Float64Array; values: Float64Array },
  intervalMs: number,
): Uint32Array {
  const keepsFalls = isCounter(name, values);
  const kept: number[] = [];
  const last = times.length - 1;
  for (let at = 0; at <= last; at++) {
    const value = values[at] ?? 0;
    const next = values[at + 1] ?? 0;
    const endsInterval = at === last || slot(times[at], intervalMs) !== slot(times[at + 1], intervalMs);
    const borders = value === STALE_MARKER || (at < last && next === STALE_MARKER) || values[at - 1] === STALE_MARKER;
    const resets = keepsFalls && ((at < last && next < value) || (at > 0 && value < (values[at - 1] ?? 0)));
    if (endsInterval || borders || resets) kept.push(at);
  }
  return Uint32Array.from(kept);
}

function isCounter(name: string, values: Float64Array): boolean {
  const count = falls(values);
  if (!COUNTER.test(name)) return count * FALLS_OF_A_GAUGE <= values.length;
  return count <= FALLS_OF_ANY_COUNTER || count * FALLS_OF_NO_COUNTER <= values.length;
}

/**
 * Returns the interval number of a sample. A sample exactly at the end of an interval belongs to it, because query
 * windows include their right edge.
 */
function slot(time: number | undefined, intervalMs: number): number {
  return Math.ceil((time ?? 0) / intervalMs);
}

function falls(values: Float64Array): number {
  let count = 0;
  for (let at = 1; at < values.length; at++) if ((values[at] ?? 0) < (values[at - 1] ?? 0)) count++;
  return count;
}
