/** Finds the samples of a series that each step reads: those after `end - range` up to `end`. */

/** The evenly spaced timestamps at which a query is evaluated. */
export interface QueryStepGrid {
  readonly startMs: number;
  readonly stepMs: number;
  readonly steps: number;
}

/** The time of each step in seconds, as `time()` gives it. */
export function stepTimesInSeconds({ startMs, stepMs, steps }: QueryStepGrid): Float64Array {
  return new Float64Array(steps).map((_, step) => (startMs + step * stepMs) / 1000);
}

/** The windows that a selector reads for each step, shifted by `offset` or fixed by `@`. */
export interface SelectorWindows {
  readonly firstMs: number;
  /** The interval between steps, or 0 if `@` fixes the time. */
  readonly stepMs: number;
  readonly steps: number;
  readonly rangeMs: number;
}

/** For each step, the index of the first sample and the index after the last one. */
export interface WindowIndexRanges {
  readonly from: Int32Array;
  readonly to: Int32Array;
}

export function findWindowIndexRanges(times: Float64Array, reading: SelectorWindows): WindowIndexRanges {
  const { firstMs, stepMs, steps, rangeMs } = reading;
  const from = new Int32Array(steps);
  const to = new Int32Array(steps);
  let low = 0;
  let high = 0;
  for (let step = 0; step < steps; step++) {
    const end = firstMs + step * stepMs;
    low = firstTimeIndexAfter(times, end - rangeMs, low);
    high = firstTimeIndexAfter(times, end, Math.max(low, high));
    from[step] = low;
    to[step] = high;
  }
  return { from, to };
}

/** Returns the index of the first timestamp after `ms`, searching from index `low`. */
export function firstTimeIndexAfter(times: Float64Array, ms: number, low = 0): number {
  // Consecutive steps are close to each other, so the search begins near `low`.
  let width = 8;
  while (low + width < times.length && (times[low + width] ?? Infinity) <= ms) {
    low += width;
    width *= 2;
  }
  let high = Math.min(low + width, times.length);
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((times[middle] ?? Infinity) <= ms) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * Returns a memoized window function. Series that are read together mostly share one array of timestamps, so their
 * windows are computed once.
 */
export function memoizeWindowRanges(reading: SelectorWindows): (times: Float64Array) => WindowIndexRanges {
  let known: Float64Array | undefined;
  let windows: WindowIndexRanges | undefined;
  return (times) => {
    if (windows === undefined || times !== known) {
      known = times;
      windows = findWindowIndexRanges(times, reading);
    }
    return windows;
  };
}
