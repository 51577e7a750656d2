/**
 * The rows that a query computes with: for each series one number a step, all steps at once. A step without a sample holds `ABSENT`. Labels
 * are compared by keys: names and values in the order of the names.
 */
import { keyOf } from '../series/labels.ts';
import { type Labels, STALE } from '../series/series.ts';
import { QueryProblem } from './problems.ts';

/** The number for a step without a value. It is the stale marker, which has the same meaning; no computation gives it. */
export const ABSENT = STALE;

export interface Row {
  labels: Labels;
  values: Float64Array;
}

export { keyOf };
export const NAME = '__name__';
const VALUE_END = '\u0001';

/** The key of some labels only; a missing one counts as empty. `names` must be the same list for all keys that are compared. */
export function keyWith(labels: Labels, names: readonly string[]): string {
  let key = '';
  for (const name of names) key += (labels[name] ?? '') + VALUE_END;
  return key;
}

/** The key of all labels but some. */
export function keyWithout(labels: Labels, names: ReadonlySet<string>): string {
  return keyOf(without(labels, names));
}

export function only(labels: Labels, names: readonly string[]): Labels {
  const kept: Record<string, string> = {};
  for (const name of names.toSorted()) {
    const value = labels[name];
    if (value !== undefined && value !== '') kept[name] = value;
  }
  return kept;
}

export function without(labels: Labels, names: ReadonlySet<string>): Labels {
  const kept: Record<string, string> = {};
  for (const name in labels) if (!names.has(name)) kept[name] = labels[name] ?? '';
  return kept;
}

/** Returns the labels with another value for one of them; an empty value removes the label. */
export function withLabel(labels: Labels, name: string, value: string): Labels {
  const changed: Record<string, string> = { ...labels };
  if (value === '') delete changed[name];
  else changed[name] = value;
  return changed;
}

export function labelsText(labels: Labels): string {
  const { [NAME]: name = '', ...others } = labels;
  const list = Object.keys(others)
    .toSorted()
    .map((label) => `${label}=${JSON.stringify(others[label])}`);
  return list.length === 0 && name !== '' ? name : `${name}{${list.join(', ')}}`;
}

const NAME_ONLY: ReadonlySet<string> = new Set([NAME]);

/**
 * Removes the metric's name, as most functions do.
 * @param apart two series that are the same without it are an error even if they never have a value at one step
 * @throws QueryProblem when two series are the same without it
 */
export function unnamed(rows: readonly Row[], apart = false): Row[] {
  const name = rows[0]?.labels[NAME];
  const differ = rows.some((row) => row.labels[NAME] !== name);
  const bare = rows.map(({ labels, values }) => ({ labels: without(labels, NAME_ONLY), values }));
  if (!differ) return bare;
  const merged = joined(bare);
  if (apart && merged.length < bare.length) throw sameLabels();
  return merged;
}

/** @throws QueryProblem when two series differ only by the metric's name, which the result does not have */
export function refuseSameUnnamed(all: readonly { labels: Labels; unnamed?: number | undefined }[]): void {
  const name = all[0]?.labels[NAME];
  if (all.every(({ labels }) => labels[NAME] === name)) return;
  if (all.every(({ unnamed }) => unnamed !== undefined)) {
    const sorted = Float64Array.from(all, ({ unnamed = 0 }) => unnamed).sort();
    if (sorted.every((number, at) => at === 0 || number !== sorted[at - 1])) return;
  }
  const keys = new Set<string>();
  for (const { labels } of all) keys.add(keyOf(labels, NAME));
  if (keys.size < all.length) throw sameLabels();
}

/** Joins rows with equal labels. @throws QueryProblem when two of them have a value at one step */
export function joined(rows: readonly Row[]): Row[] {
  const byKey = new Map<string, Row>();
  for (const row of rows) {
    const key = keyOf(row.labels);
    const other = byKey.get(key);
    if (other === undefined) {
      byKey.set(key, row);
      continue;
    }
    const values = other.values.slice();
    for (const [step, value] of row.values.entries()) {
      if (value === ABSENT) continue;
      if (values[step] !== ABSENT) throw sameLabels();
      values[step] = value;
    }
    byKey.set(key, { labels: other.labels, values });
  }
  return [...byKey.values()];
}

export function sameLabels(): QueryProblem {
  return new QueryProblem('execution', 'vector cannot contain metrics with the same labelset');
}

export function isEmpty(values: Float64Array): boolean {
  for (let step = 0; step < values.length; step++) if (values[step] !== ABSENT) return false;
  return true;
}

export function absentRow(steps: number): Float64Array {
  return new Float64Array(steps).fill(ABSENT);
}
