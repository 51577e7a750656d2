/**
 * Computes rate, increase and delta for all steps of a series at once. The window boundaries depend only on the
 * timestamps, which many series share, so a step costs two values of the series and a few operations.
 * Source: promql/functions.go (extrapolatedRate) of Prometheus 3.
 */
import type { SeriesSamples } from './read-series.ts';
import { ABSENT_SAMPLE_VALUE } from './rows.ts';
import type { SelectorWindows, WindowIndexRanges } from './windows.ts';

/**
 * The factors by which the increase in each window is extrapolated to the window's boundaries. Series with the same
 * timestamps share one instance.
 */
export class ExtrapolationFactors {
  /**
   * The extrapolation factor for each window when the gaps to both of its boundaries are extrapolated. For a rate, it
   * is divided by the window length.
   */
  readonly whole: Float64Array;
  /** The largest number of samples in a window. */
  longest = 0;
  /**
   * The largest amount by which a counter is extrapolated back to the start of a window, as a fraction of its increase
   * in that window.
   */
  ratio = 0;
  /**
   * The seconds of each window that its samples cover. The next two fields hold the extrapolated gaps to its
   * boundaries.
   */
  readonly #covered: Float64Array;
  readonly #toStart: Float64Array;
  readonly #toEnd: Float64Array;
  readonly #seconds: number;

  /**
   * A gap to a window boundary that is not much larger than the average sample interval is extrapolated in full. A
   * larger gap is extrapolated by only half an interval, because the series probably starts or ends there.
   */
  constructor(
    { times, counts }: Pick<SeriesSamples, 'times' | 'counts'>,
    { from, to }: WindowIndexRanges,
    { firstMs, stepMs, rangeMs, seconds }: SelectorWindows & { seconds: number },
  ) {
    const steps = from.length;
    this.#seconds = seconds;
    this.#covered = new Float64Array(steps);
    this.#toStart = new Float64Array(steps);
    this.#toEnd = new Float64Array(steps);
    this.whole = new Float64Array(steps);
    for (let step = 0; step < steps; step++) {
      const at = from[step] ?? 0;
      const last = (to[step] ?? 0) - 1;
      if (last <= at) continue;
      const endMs = firstMs + step * stepMs;
      const covered = ((times[last] ?? 0) - (times[at] ?? 0)) / 1000;
      const average = covered / (counts === undefined ? last - at : sumAfter(counts, at, last));
      const filled = (gapMs: number): number => (gapMs / 1000 >= average * 1.1 ? average / 2 : gapMs / 1000);
      const toStart = filled((times[at] ?? 0) - (endMs - rangeMs));
      const toEnd = filled(endMs - (times[last] ?? 0));
      this.#covered[step] = covered;
      this.#toStart[step] = toStart;
      this.#toEnd[step] = toEnd;
      this.whole[step] = (covered + toStart + toEnd) / covered / seconds;
      this.longest = Math.max(this.longest, last - at + 1);
      this.ratio = Math.max(this.ratio, (toStart / covered) * 1.001);
    }
  }

  /** Returns the factor for a counter, which is never extrapolated below zero. */
  factor(step: number, first: number, increase: number): number {
    const covered = this.#covered[step] ?? 0;
    const toStart = this.#toStart[step] ?? 0;
    // Division is slow, so it is done only for the few windows in which the counter is close to zero.
    if (increase > 0 && first >= 0 && first * covered <= increase * toStart * 1.001) {
      const toZero = covered * (first / increase);
      if (toZero < toStart) return (covered + toZero + (this.#toEnd[step] ?? 0)) / covered / this.#seconds;
    }
    return this.whole[step] ?? 1;
  }
}

function sumAfter(numbers: Float64Array, from: number, last: number): number {
  let sum = 0;
  for (let at = from + 1; at <= last; at++) sum += numbers[at] ?? 0;
  return sum;
}

/**
 * Computes all steps of one series. A step without a result is `ABSENT_SAMPLE_VALUE`. The result is written to the buffer `room` if
 * one is given.
 */
export type PerSeriesRangeEvaluator = (
  series: SeriesSamples,
  windows: WindowIndexRanges,
  room?: Float64Array,
) => Float64Array;

export interface RateExtrapolationMode {
  isCounter: boolean;
  isRate: boolean;
}

export const EXTRAPOLATED_FUNCTIONS: ReadonlyMap<string, RateExtrapolationMode> = new Map([
  ['rate', { isCounter: true, isRate: true }],
  ['increase', { isCounter: true, isRate: false }],
  ['delta', { isCounter: false, isRate: false }],
]);

/** Returns a function that computes all steps of a series, to be called for one series after another. */
export function createRateExtrapolator(
  { isCounter, isRate }: RateExtrapolationMode,
  reading: SelectorWindows,
): PerSeriesRangeEvaluator {
  let known: { windows: WindowIndexRanges; stretch: ExtrapolationFactors } | undefined;
  const seconds = isRate ? reading.rangeMs / 1000 : 1;
  return ({ times, values, counts, losses = NONE }, windows, room) => {
    if (known?.windows !== windows)
      known = { windows, stretch: new ExtrapolationFactors({ times, counts }, windows, { ...reading, seconds }) };
    const result = room ?? new Float64Array(windows.from.length);
    if (isCounter) increases({ values, losses }, windows, known.stretch, result);
    else differences(values, windows, known.stretch, result);
    return result;
  };
}

const NONE = new Float64Array();

function increases(
  { values, losses }: { values: Float64Array; losses: Float64Array },
  { from, to }: WindowIndexRanges,
  stretch: ExtrapolationFactors,
  result: Float64Array,
): void {
  const falls = losses.length > 0;
  for (let step = 0; step < result.length; step++) {
    const at = from[step] ?? 0;
    const last = (to[step] ?? 0) - 1;
    if (last <= at) {
      result[step] = ABSENT_SAMPLE_VALUE;
      continue;
    }
    const first = values[at] ?? 0;
    let difference = (values[last] ?? 0) - first;
    if (falls) for (let next = at + 1; next <= last; next++) difference += losses[next] ?? 0;
    result[step] = difference * stretch.factor(step, first, difference);
  }
}

function differences(
  values: Float64Array,
  { from, to }: WindowIndexRanges,
  { whole }: ExtrapolationFactors,
  result: Float64Array,
): void {
  for (let step = 0; step < result.length; step++) {
    const at = from[step] ?? 0;
    const last = (to[step] ?? 0) - 1;
    result[step] = last <= at ? ABSENT_SAMPLE_VALUE : ((values[last] ?? 0) - (values[at] ?? 0)) * (whole[step] ?? 1);
  }
}
