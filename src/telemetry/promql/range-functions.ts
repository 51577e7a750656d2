/**
 * Functions of the samples in a window, such as `max_over_time(x[1h])`. Each returns one number, or `ABSENT_SAMPLE_VALUE`.
 * Read next: extrapolate.ts (rate, increase and delta).
 */
import { PromqlQueryError } from './problems.ts';
import { ABSENT_SAMPLE_VALUE } from './rows.ts';
import { KahanSum, meanOf, quantileOf, varianceOf } from './sums.ts';

/**
 * The samples of one window, from index `from` up to but excluding `to`. There is at least one. The object is reused
 * for the next window.
 */
export interface SampleWindow {
  times: Float64Array;
  values: Float64Array;
  from: number;
  to: number;
  startMs: number;
  endMs: number;
  /** The time of the query step, which an `offset` does not shift. */
  stepMs: number;
  /** True if any value in the series is lower than the previous one. Only then can a counter have been reset. */
  falls: boolean;
  /** The scalar arguments at this step. */
  args: number[];
}

export type RangeFunction = (window: SampleWindow) => number;

export const RANGE_FUNCTIONS: ReadonlyMap<string, RangeFunction> = new Map<string, RangeFunction>([
  ['irate', (window) => lastDifference(window, true)],
  ['idelta', (window) => lastDifference(window, false)],
  ['avg_over_time', ({ values, from, to }) => meanOf(values, from, to)],
  ['sum_over_time', sum],
  ['count_over_time', ({ from, to }) => to - from],
  ['present_over_time', () => 1],
  ['first_over_time', ({ values, from }) => values[from] ?? NaN],
  ['last_over_time', ({ values, to }) => values[to - 1] ?? NaN],
  ['max_over_time', ({ values, from, to }) => extreme(values, from, to, 1)],
  ['min_over_time', ({ values, from, to }) => extreme(values, from, to, -1)],
  ['ts_of_first_over_time', ({ times, from }) => (times[from] ?? NaN) / 1000],
  ['ts_of_last_over_time', ({ times, to }) => (times[to - 1] ?? NaN) / 1000],
  ['ts_of_max_over_time', (window) => timeOf(window, extreme(window.values, window.from, window.to, 1))],
  ['ts_of_min_over_time', (window) => timeOf(window, extreme(window.values, window.from, window.to, -1))],
  ['stddev_over_time', ({ values, from, to }) => Math.sqrt(varianceOf(values, from, to))],
  ['stdvar_over_time', ({ values, from, to }) => varianceOf(values, from, to)],
  ['quantile_over_time', ({ values, from, to, args }) => quantileOf(args[0] ?? NaN, values.slice(from, to))],
  ['mad_over_time', medianDeviation],
  ['changes', changes],
  ['resets', resets],
  [
    'deriv',
    (window) =>
      window.to - window.from < 2 ? ABSENT_SAMPLE_VALUE : line(window, window.times[window.from] ?? 0).slope,
  ],
  ['predict_linear', predict],
  ['double_exponential_smoothing', smoothed],
]);

/** The functions that read only the first or the last sample of a window. */
export const FIRST_OR_LAST_SAMPLE_FUNCTIONS: ReadonlySet<string> = new Set([
  ...['first_over_time', 'last_over_time', 'present_over_time', 'ts_of_first_over_time', 'ts_of_last_over_time'],
]);

/** The functions that keep the metric's name. */
export const NAME_PRESERVING_FUNCTIONS: ReadonlySet<string> = new Set(['first_over_time', 'last_over_time']);

/** Returns the difference between the last two samples: per second for a counter, otherwise absolute. */
function lastDifference({ times, values, from, to }: SampleWindow, isCounter: boolean): number {
  if (to - from < 2) return ABSENT_SAMPLE_VALUE;
  const last = values[to - 1] ?? 0;
  const before = values[to - 2] ?? 0;
  if (!isCounter) return last - before;
  const seconds = ((times[to - 1] ?? 0) - (times[to - 2] ?? 0)) / 1000;
  return (last < before ? last : last - before) / seconds;
}

function sum({ values, from, to }: SampleWindow): number {
  const total = new KahanSum();
  for (let at = from; at < to; at++) total.add(values[at] ?? 0);
  return total.total;
}

/** The largest value for a `sign` of 1, the smallest for -1; NaN only if all values are NaN. */
function extreme(values: Float64Array, from: number, to: number, sign: 1 | -1): number {
  let best = values[from] ?? NaN;
  for (let at = from + 1; at < to; at++) {
    const value = values[at] ?? NaN;
    if (value * sign > best * sign || Number.isNaN(best)) best = value;
  }
  return best;
}

/** The time in seconds of the last sample with this value. */
function timeOf({ times, values, from, to }: SampleWindow, value: number): number {
  for (let at = to - 1; at >= from; at--)
    if (values[at] === value || (Number.isNaN(value) && at === to - 1)) return (times[at] ?? NaN) / 1000;
  return (times[from] ?? NaN) / 1000;
}

function medianDeviation({ values, from, to }: SampleWindow): number {
  const own = values.slice(from, to);
  if (own.some(Number.isNaN)) return NaN;
  const median = quantileOf(0.5, own);
  return quantileOf(
    0.5,
    own.map((value) => Math.abs(value - median)),
  );
}

function changes({ values, from, to }: SampleWindow): number {
  let count = 0;
  for (let at = from + 1; at < to; at++) {
    const before = values[at - 1] ?? 0;
    const value = values[at] ?? 0;
    if (value !== before && !(Number.isNaN(value) && Number.isNaN(before))) count++;
  }
  return count;
}

function resets({ values, from, to, falls }: SampleWindow): number {
  let count = 0;
  if (falls) for (let at = from + 1; at < to; at++) if ((values[at] ?? 0) < (values[at - 1] ?? 0)) count++;
  return count;
}

/** Fits a least-squares line through the samples, and returns its slope per second and its value at `zeroMs`. */
function line({ times, values, from, to }: SampleWindow, zeroMs: number): { slope: number; value: number } {
  const first = values[from] ?? 0;
  if (values.subarray(from, to).every((value) => value === first))
    return Number.isFinite(first) ? { slope: 0, value: first } : { slope: NaN, value: NaN };
  const count = to - from;
  const x = new KahanSum();
  const y = new KahanSum();
  const xy = new KahanSum();
  const xx = new KahanSum();
  for (let at = from; at < to; at++) {
    const seconds = ((times[at] ?? 0) - zeroMs) / 1000;
    const value = values[at] ?? 0;
    x.add(seconds);
    y.add(value);
    xy.add(seconds * value);
    xx.add(seconds * seconds);
  }
  const slope = (xy.total - (x.total * y.total) / count) / (xx.total - (x.total * x.total) / count);
  return { slope, value: y.total / count - (slope * x.total) / count };
}

function predict(window: SampleWindow): number {
  if (window.to - window.from < 2) return ABSENT_SAMPLE_VALUE;
  const { slope, value } = line(window, window.stepMs);
  return slope * (window.args[0] ?? NaN) + value;
}

function smoothed({ values, from, to, args }: SampleWindow): number {
  const [smoothing = NaN, trend = NaN] = args;
  for (const [name, factor] of [
    ['smoothing', smoothing],
    ['trend', trend],
  ] as const)
    if (!(factor > 0 && factor < 1))
      throw new PromqlQueryError('execution', `invalid ${name} factor. Expected: 0 < factor < 1, got: ${factor}`);
  if (to - from < 2) return ABSENT_SAMPLE_VALUE;
  let before = 0;
  let now = values[from] ?? 0;
  let slope = (values[from + 1] ?? 0) - now;
  for (let at = from + 1; at < to; at++) {
    if (at > from + 1) slope = trend * (now - before) + (1 - trend) * slope;
    [before, now] = [now, smoothing * (values[at] ?? 0) + (1 - smoothing) * (now + slope)];
  }
  return now;
}
