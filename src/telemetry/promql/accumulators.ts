/** The aggregations that can consume their input one series at a time, each with its values for all steps. */
import { ABSENT_SAMPLE_VALUE, absentSampleRow } from './rows.ts';
import { QueryStepTotals } from './totals.ts';

export interface AggregationAccumulator {
  /** Adds a series, with one value per step. The caller may reuse the array afterwards. */
  add(values: Float64Array): void;
  /** Returns the aggregate of the series added so far, with one value per step. */
  row(): Float64Array;
}

export const AGGREGATION_ACCUMULATORS: ReadonlyMap<string, (steps: number) => AggregationAccumulator> = new Map([
  ['sum', (steps) => accumulating(new QueryStepTotals(steps), (totals) => totals.sum())],
  ['avg', (steps) => accumulating(new QueryStepTotals(steps), (totals) => totals.mean())],
  ['count', (steps) => accumulating(new Counts(steps), ({ counts }) => counts)],
  [
    'group',
    (steps) =>
      accumulating(new Counts(steps), ({ counts }) => counts.map((one) => (one === ABSENT_SAMPLE_VALUE ? one : 1))),
  ],
  ['max', (steps) => accumulating(new Extremes(steps, 1), ({ best }) => best)],
  ['min', (steps) => accumulating(new Extremes(steps, -1), ({ best }) => best)],
]);

function accumulating<T extends { add(values: Float64Array): void }>(
  all: T,
  row: (all: T) => Float64Array,
): AggregationAccumulator {
  return { add: (values) => all.add(values), row: () => row(all) };
}

class Counts {
  readonly counts: Float64Array;

  constructor(steps: number) {
    this.counts = absentSampleRow(steps);
  }

  add(values: Float64Array): void {
    const { counts } = this;
    for (let step = 0; step < counts.length; step++) {
      if (values[step] === ABSENT_SAMPLE_VALUE) continue;
      counts[step] = counts[step] === ABSENT_SAMPLE_VALUE ? 1 : (counts[step] ?? 0) + 1;
    }
  }
}

/** The largest or smallest value at each step; NaN only if all values are NaN. */
class Extremes {
  readonly best: Float64Array;
  readonly #sign: 1 | -1;

  constructor(steps: number, sign: 1 | -1) {
    this.best = absentSampleRow(steps);
    this.#sign = sign;
  }

  add(values: Float64Array): void {
    const { best } = this;
    const sign = this.#sign;
    for (let step = 0; step < best.length; step++) {
      const value = values[step] ?? ABSENT_SAMPLE_VALUE;
      const known = best[step] ?? ABSENT_SAMPLE_VALUE;
      if (value === ABSENT_SAMPLE_VALUE) continue;
      if (known === ABSENT_SAMPLE_VALUE || value * sign > known * sign || Number.isNaN(known)) best[step] = value;
    }
  }
}
