/** Keys for label sets, and the normalized form in which the store keeps labels. */
import { FNV_OFFSET_BASIS, fnvStep } from '#src/base/fnv1a.ts';
import type { SeriesLabels } from './series.ts';

const NAME_END = '\u0000';
const VALUE_END = '\u0001';

/**
 * Returns a key that is equal for equal labels, regardless of their order. Keys sort as Prometheus sorts series.
 * @param except the name of a label to ignore
 */
export function seriesKeyOf(labels: SeriesLabels, except?: string): string {
  let key = '';
  let last = '';
  for (const name in labels) {
    if (name === except) continue;
    if (name < last) {
      const names = Object.keys(labels).filter((one) => one !== except);
      return keyOfNames(labels, names.toSorted());
    }
    last = name;
    key += name + NAME_END + labels[name] + VALUE_END;
  }
  return key;
}

function keyOfNames(labels: SeriesLabels, names: readonly string[]): string {
  let key = '';
  for (const name of names) key += name + NAME_END + (labels[name] ?? '') + VALUE_END;
  return key;
}

/**
 * Hashes a label key, ignoring the metric name. The hash is equal for series that differ only by name, and almost never
 * for others.
 */
export function hashLabelsWithoutName(key: string): number {
  const name = `__name__${NAME_END}`;
  const from = key.startsWith(name) ? 0 : key.indexOf(VALUE_END + name) + 1;
  const hasName = from > 0 || key.startsWith(name);
  const to = hasName ? key.indexOf(VALUE_END, from) + 1 : 0;
  let low = FNV_OFFSET_BASIS;
  let high = 0x9747b28c;
  for (let at = 0; at < key.length; at++) {
    if (at === from && hasName) at = to;
    const code = key.charCodeAt(at);
    low = fnvStep(low, code);
    high = Math.imul(high ^ code, 0x85ebca6b);
  }
  return (low >>> 0) + (high >>> 11) * 2 ** 32;
}

/**
 * Converts a label key back into labels, without empty ones. `share` returns the same string instance for equal texts,
 * which saves memory.
 */
export function labelsOfSeriesKey(key: string, share: (text: string) => string): SeriesLabels {
  const labels: Record<string, string> = {};
  for (const pair of key.split(VALUE_END)) {
    const end = pair.indexOf(NAME_END);
    if (end > 0 && end < pair.length - 1) labels[share(pair.slice(0, end))] = share(pair.slice(end + 1));
  }
  return labels;
}

/**
 * Returns the key under which the store keeps these labels. Empty labels are dropped, because they equal missing ones.
 */
export function normalizedSeriesKey(labels: SeriesLabels): string {
  for (const name in labels) {
    if (labels[name] !== '') continue;
    return seriesKeyOf(Object.fromEntries(Object.entries(labels).filter(([, value]) => value !== '')));
  }
  return seriesKeyOf(labels);
}
