/** Sums rows step by step, one row at a time, carrying along the rounding error of each addition. */
import { ABSENT_SAMPLE_VALUE } from './rows.ts';

export class QueryStepTotals {
  readonly counts: Int32Array;
  readonly #totals: Float64Array;
  readonly #lost: Float64Array;

  constructor(steps: number) {
    this.counts = new Int32Array(steps);
    // Start with -0, so that the sum is -0 only if nothing but -0 was added.
    this.#totals = new Float64Array(steps).fill(-0);
    this.#lost = new Float64Array(steps);
  }

  /** Adds a row. `members` is the number of series that `values` is the sum of. */
  add(values: Float64Array, members = 1): void {
    const { counts } = this;
    const totals = this.#totals;
    const lost = this.#lost;
    for (let step = 0; step < counts.length; step++) {
      const value = values[step] ?? ABSENT_SAMPLE_VALUE;
      if (value === ABSENT_SAMPLE_VALUE) continue;
      counts[step] = (counts[step] ?? 0) + members;
      // A zero is skipped unless it is the first value. Zeros are frequent, because most counters are constant most of
      // the time.
      if (value === 0 && (counts[step] ?? 0) > members) continue;
      const total = totals[step] ?? 0;
      const next = total + value;
      const added = next - total;
      lost[step] = (lost[step] ?? 0) + (total - (next - added)) + (value - added);
      totals[step] = next;
    }
  }

  sum(): Float64Array {
    return this.#totals.map((total, step) => {
      if (this.counts[step] === 0) return ABSENT_SAMPLE_VALUE;
      // An infinite sum needs no rounding correction.
      const lost = this.#lost[step] ?? 0;
      return lost === 0 || !Number.isFinite(total) ? total : total + lost;
    });
  }

  mean(): Float64Array {
    return this.sum().map((total, step) =>
      total === ABSENT_SAMPLE_VALUE ? ABSENT_SAMPLE_VALUE : total / (this.counts[step] ?? 1),
    );
  }
}
