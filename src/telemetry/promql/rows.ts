/**
 * The rows that a query computes with: one row per series, with one value per step. A step without a sample holds
 * `ABSENT_SAMPLE_VALUE`. Label sets are compared by keys, which list names and values sorted by name.
 */
import { seriesKeyOf } from '../series/labels.ts';
import { type SeriesLabels, STALE_MARKER } from '../series/series.ts';
import { PromqlQueryError } from './problems.ts';

/**
 * The value of a step that has no sample. It is the staleness marker, which has the same meaning and which no
 * computation produces.
 */
export const ABSENT_SAMPLE_VALUE = STALE_MARKER;

export interface PromqlRow {
  labels: SeriesLabels;
  values: Float64Array;
}

export { seriesKeyOf as keyOf };
export const METRIC_NAME_LABEL = '__name__';
const VALUE_END = '\u0001';

/**
 * Returns a key built from only the given labels. A missing label counts as empty. `names` must be the same list for
 * all keys that are compared.
 */
export function labelKeyWith(labels: SeriesLabels, names: readonly string[]): string {
  let key = '';
  for (const name of names) key += (labels[name] ?? '') + VALUE_END;
  return key;
}

/** Returns a key built from all labels except the given ones. */
export function labelKeyWithout(labels: SeriesLabels, names: ReadonlySet<string>): string {
  return seriesKeyOf(omitSeriesLabels(labels, names));
}

export function pickSeriesLabels(labels: SeriesLabels, names: readonly string[]): SeriesLabels {
  const kept: Record<string, string> = {};
  for (const name of names.toSorted()) {
    const value = labels[name];
    if (value !== undefined && value !== '') kept[name] = value;
  }
  return kept;
}

export function omitSeriesLabels(labels: SeriesLabels, names: ReadonlySet<string>): SeriesLabels {
  const kept: Record<string, string> = {};
  for (const name in labels) if (!names.has(name)) kept[name] = labels[name] ?? '';
  return kept;
}

/** Returns the labels with another value for one of them; an empty value removes the label. */
export function withLabel(labels: SeriesLabels, name: string, value: string): SeriesLabels {
  const changed: Record<string, string> = { ...labels };
  if (value === '') delete changed[name];
  else changed[name] = value;
  return changed;
}

export function formatSeriesLabels(labels: SeriesLabels): string {
  const { [METRIC_NAME_LABEL]: name = '', ...others } = labels;
  const list = Object.keys(others)
    .toSorted()
    .map((label) => `${label}=${JSON.stringify(others[label])}`);
  return list.length === 0 && name !== '' ? name : `${name}{${list.join(', ')}}`;
}

const NAME_ONLY: ReadonlySet<string> = new Set([METRIC_NAME_LABEL]);

/**
 * Removes the metric name, as most functions do.
 * @param apart if true, two series that become identical are an error even if they never have a value at the same step
 * @throws PromqlQueryError if two series become identical
 */
export function dropMetricName(rows: readonly PromqlRow[], apart = false): PromqlRow[] {
  const name = rows[0]?.labels[METRIC_NAME_LABEL];
  const differ = rows.some((row) => row.labels[METRIC_NAME_LABEL] !== name);
  const bare = rows.map(({ labels, values }) => ({ labels: omitSeriesLabels(labels, NAME_ONLY), values }));
  if (!differ) return bare;
  const merged = mergeRowsByLabels(bare);
  if (apart && merged.length < bare.length) throw duplicateLabelsetError();
  return merged;
}

/**
 * Checks that series stay distinct without their metric name, which the result drops. @throws PromqlQueryError if two
 * differ only by name
 */
export function requireDistinctWithoutMetricName(
  all: readonly { labels: SeriesLabels; unnamed?: number | undefined }[],
): void {
  const name = all[0]?.labels[METRIC_NAME_LABEL];
  if (all.every(({ labels }) => labels[METRIC_NAME_LABEL] === name)) return;
  if (all.every(({ unnamed }) => unnamed !== undefined)) {
    const sorted = Float64Array.from(all, ({ unnamed = 0 }) => unnamed).sort();
    if (sorted.every((number, at) => at === 0 || number !== sorted[at - 1])) return;
  }
  const keys = new Set<string>();
  for (const { labels } of all) keys.add(seriesKeyOf(labels, METRIC_NAME_LABEL));
  if (keys.size < all.length) throw duplicateLabelsetError();
}

/** Merges rows with equal labels. @throws PromqlQueryError if two of them have a value at the same step */
export function mergeRowsByLabels(rows: readonly PromqlRow[]): PromqlRow[] {
  const byKey = new Map<string, PromqlRow>();
  for (const row of rows) {
    const key = seriesKeyOf(row.labels);
    const other = byKey.get(key);
    if (other === undefined) {
      byKey.set(key, row);
      continue;
    }
    const values = other.values.slice();
    for (const [step, value] of row.values.entries()) {
      if (value === ABSENT_SAMPLE_VALUE) continue;
      if (values[step] !== ABSENT_SAMPLE_VALUE) throw duplicateLabelsetError();
      values[step] = value;
    }
    byKey.set(key, { labels: other.labels, values });
  }
  return [...byKey.values()];
}

export function duplicateLabelsetError(): PromqlQueryError {
  return new PromqlQueryError('execution', 'vector cannot contain metrics with the same labelset');
}

export function areAllSamplesAbsent(values: Float64Array): boolean {
  for (let step = 0; step < values.length; step++) if (values[step] !== ABSENT_SAMPLE_VALUE) return false;
  return true;
}

export function absentSampleRow(steps: number): Float64Array {
  return new Float64Array(steps).fill(ABSENT_SAMPLE_VALUE);
}
