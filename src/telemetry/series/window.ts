/**
 * Divides time into storage windows of half an hour. A block holds one window, and downsampling merges a span of four
 * windows into one block.
 */

export const SERIES_BLOCK_WINDOW_MS = 1_800_000;
export const WINDOWS_PER_DOWNSAMPLED_BLOCK = 4;

export function seriesBlockWindowAt(ms: number): number {
  return Math.floor(ms / SERIES_BLOCK_WINDOW_MS);
}

/** Returns the first window of the span that contains a window. */
export function firstWindowOfDownsampledBlock(window: number): number {
  return Math.floor(window / WINDOWS_PER_DOWNSAMPLED_BLOCK) * WINDOWS_PER_DOWNSAMPLED_BLOCK;
}

/** The index of the first time after `ms`, among the first `count` times. */
export function sampleIndexAfter(times: Float64Array, count: number, ms: number): number {
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((times[middle] ?? 0) <= ms) low = middle + 1;
    else high = middle;
  }
  return low;
}
