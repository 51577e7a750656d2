/**
 * Compensated sums, and the statistics built on them. The rounding error of each addition is carried along (Kahan
 * summation, Neumaier's variant).
 */

/** A sum that compensates for rounding errors (Kahan summation). */
export class KahanSum {
  #sum = 0;
  #lost = 0;

  add(value: number): void {
    const next = this.#sum + value;
    // An infinite sum has no rounding error to carry, and computing one would give NaN.
    if (!Number.isFinite(next)) this.#lost = 0;
    else if (Math.abs(this.#sum) >= Math.abs(value)) this.#lost += this.#sum - next + value;
    else this.#lost += value - next + this.#sum;
    this.#sum = next;
  }

  get total(): number {
    return this.#sum + this.#lost;
  }
}

export function meanOf(values: Float64Array, from: number, to: number): number {
  const sum = new KahanSum();
  for (let at = from; at < to; at++) sum.add(values[at] ?? 0);
  const count = to - from;
  const total = sum.total;
  if (Number.isFinite(total) || Number.isNaN(total)) return total / count;
  // The mean is computed incrementally, because the sum of large numbers can overflow even if their mean does not.
  let mean = 0;
  for (let at = from; at < to; at++) mean += (values[at] ?? 0) / count;
  return mean;
}

export function varianceOf(values: Float64Array, from: number, to: number): number {
  const mean = meanOf(values, from, to);
  const squares = new KahanSum();
  for (let at = from; at < to; at++) squares.add(((values[at] ?? 0) - mean) ** 2);
  return squares.total / (to - from);
}

/** Returns the φ-quantile, interpolated linearly between the two nearest values. Sorts `values` in place. */
export function quantileOf(phi: number, values: Float64Array): number {
  if (values.length === 0 || Number.isNaN(phi)) return NaN;
  if (phi < 0) return -Infinity;
  if (phi > 1) return Infinity;
  sortNaNFirst(values);
  const rank = phi * (values.length - 1);
  const lower = Math.floor(rank);
  const upper = Math.min(values.length - 1, lower + 1);
  const weight = rank - lower;
  return (values[lower] ?? NaN) * (1 - weight) + (values[upper] ?? NaN) * weight;
}

function sortNaNFirst(values: Float64Array): void {
  values.sort();
  // Typed arrays sort NaN to the end.
  let numbers = values.length;
  while (numbers > 0 && Number.isNaN(values[numbers - 1])) numbers--;
  if (numbers === values.length) return;
  values.copyWithin(values.length - numbers, 0, numbers);
  values.fill(NaN, 0, values.length - numbers);
}
