/** Quantiles and fractions of classic histograms: one series for each upper bound, in the label `le`, with cumulative counts. */
import {
  ABSENT_SAMPLE_VALUE,
  absentSampleRow,
  areAllSamplesAbsent,
  METRIC_NAME_LABEL,
  omitSeriesLabels,
  type PromqlRow,
} from './rows.ts';
import { seriesKeyOf } from '../series/labels.ts';

interface Buckets {
  labels: PromqlRow['labels'];
  /** The upper bounds, in ascending order. */
  bounds: number[];
  rows: Float64Array[];
}

const NOT_OF_HISTOGRAM: ReadonlySet<string> = new Set([METRIC_NAME_LABEL, 'le']);
/**
 * Two bucket counts whose difference, relative to their sum, is below this value are treated as equal apart from
 * rounding.
 */
const ROUNDING = 1e-12;

/**
 * Calls `compute` with the bounds and counts of each histogram at each step. The counts never decrease, and no bound
 * occurs twice.
 */
export function mapHistograms(
  rows: readonly PromqlRow[],
  steps: number,
  compute: (step: number, bounds: readonly number[], counts: readonly number[]) => number,
): PromqlRow[] {
  const result: PromqlRow[] = [];
  for (const { labels, bounds, rows: counted } of histogramsIn(rows)) {
    const values = absentSampleRow(steps);
    for (let step = 0; step < steps; step++) {
      const stepBounds: number[] = [];
      const counts: number[] = [];
      for (const [index, bound] of bounds.entries()) {
        const count = counted[index]?.[step] ?? ABSENT_SAMPLE_VALUE;
        if (count === ABSENT_SAMPLE_VALUE) continue;
        // The same bound may be written as 1 and as 1.0, for instance by two versions of a program.
        if (stepBounds.at(-1) === bound) counts[counts.length - 1] = (counts.at(-1) ?? 0) + count;
        else {
          stepBounds.push(bound);
          counts.push(count);
        }
      }
      if (counts.length === 0) continue;
      rising(counts);
      values[step] = compute(step, stepBounds, counts);
    }
    if (!areAllSamplesAbsent(values)) result.push({ labels, values });
  }
  return result;
}

function histogramsIn(rows: readonly PromqlRow[]): Buckets[] {
  const found = new Map<string, { labels: PromqlRow['labels']; buckets: { bound: number; values: Float64Array }[] }>();
  for (const row of rows) {
    const bound = boundOf(row.labels['le'] ?? '');
    if (bound === undefined) continue;
    const labels = omitSeriesLabels(row.labels, NOT_OF_HISTOGRAM);
    const key = seriesKeyOf(labels);
    const histogram = found.get(key) ?? { labels, buckets: [] };
    histogram.buckets.push({ bound, values: row.values });
    found.set(key, histogram);
  }
  return [...found.values()].map(({ labels, buckets }) => {
    buckets.sort((a, b) => (a.bound === b.bound ? 0 : a.bound - b.bound));
    return { labels, bounds: buckets.map(({ bound }) => bound), rows: buckets.map(({ values }) => values) };
  });
}

function boundOf(text: string): number | undefined {
  if (/^\+?inf$/i.test(text)) return Infinity;
  const bound = text.trim() === '' ? NaN : Number(text);
  return Number.isNaN(bound) ? undefined : bound;
}

/**
 * Makes the counts monotonic. Programs are not scraped at the same instant, so counts can appear to fall from one bound
 * to the next.
 */
function rising(counts: number[]): void {
  let before = counts[0] ?? 0;
  for (let index = 1; index < counts.length; index++) {
    const count = counts[index] ?? 0;
    const same = Math.abs(count - before) < ROUNDING * (Math.abs(count) + Math.abs(before));
    if (count < before || same) counts[index] = before;
    else before = count;
  }
}

/** The φ-quantile, by linear interpolation in the bucket that holds it. */
export function bucketQuantile(phi: number, bounds: readonly number[], counts: readonly number[]): number {
  if (Number.isNaN(phi)) return NaN;
  if (phi < 0) return -Infinity;
  if (phi > 1) return Infinity;
  const last = bounds.length - 1;
  const observations = counts[last] ?? 0;
  if (bounds[last] !== Infinity || last === 0 || observations === 0 || Number.isNaN(observations)) return NaN;
  const rank = phi * observations;
  let bucket = 0;
  while (bucket < last && !((counts[bucket] ?? 0) >= rank)) bucket++;
  if (bucket === last) return bounds[last - 1] ?? NaN;
  const end = bounds[bucket] ?? NaN;
  if (bucket === 0 && end <= 0) return end;
  const start = bucket === 0 ? 0 : (bounds[bucket - 1] ?? 0);
  const below = bucket === 0 ? 0 : (counts[bucket - 1] ?? 0);
  return start + (end - start) * ((rank - below) / ((counts[bucket] ?? 0) - below));
}

/** The share of observations between two values. */
export function bucketFraction(
  { lower, upper }: { lower: number; upper: number },
  bounds: readonly number[],
  counts: readonly number[],
): number {
  const observations = counts.at(-1) ?? 0;
  if (bounds.at(-1) !== Infinity || observations === 0 || Number.isNaN(lower) || Number.isNaN(upper)) return NaN;
  if (lower >= upper) return 0;
  return (countBelow(upper, bounds, counts) - countBelow(lower, bounds, counts)) / observations;
}

function countBelow(value: number, bounds: readonly number[], counts: readonly number[]): number {
  const bucket = bounds.findIndex((bound) => value < bound);
  if (bucket < 0) return counts.at(-1) ?? 0;
  const below = bucket === 0 ? 0 : (counts[bucket - 1] ?? 0);
  const end = bounds[bucket] ?? Infinity;
  const start = bucket > 0 ? (bounds[bucket - 1] ?? 0) : end > 0 ? 0 : -Infinity;
  if (end === Infinity || start === -Infinity || value <= start) return below;
  return below + ((counts[bucket] ?? 0) - below) * ((value - start) / (end - start));
}
