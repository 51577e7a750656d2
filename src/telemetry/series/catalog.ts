/** The catalog of all series in the store, indexed by labels and by metric. */
import { hashLabelsWithoutName, labelsOfSeriesKey, normalizedSeriesKey } from './labels.ts';
import { compileSeriesLabelMatcher, compileSeriesLabelMatchers } from './matchers.ts';
import type { SeriesLabelMatcher, SeriesLabels } from './series.ts';
import { type InMemorySamples, InMemorySampleTrimmer } from './open-samples.ts';

export interface CatalogSeries {
  readonly id: number;
  readonly key: string;
  readonly labels: SeriesLabels;
  /** The hash of the labels without the metric name. See `hashLabelsWithoutName`. */
  readonly unnamed: number;
  /** The first and the last time with samples, according to the written blocks. */
  sinceMs: number;
  untilMs: number;
  /** Samples that are not in a block yet. */
  open: InMemorySamples | undefined;
}

/** The maximum number of distinct label strings that are shared between series. */
const SHARED_MAX = 1_000_000;

export class SeriesCatalog {
  #byKey = new Map<string, CatalogSeries>();
  #byMetric = new Map<string, Set<CatalogSeries>>();
  /** The series keyed by labels object. A collector that passes the same object again avoids building the key. */
  #byObject = new WeakMap<SeriesLabels, CatalogSeries>();
  #texts = new Map<string, string>();
  /** The highest series id that was given out. */
  lastId = 0;
  /** Series that are not in the database yet. */
  unsaved: CatalogSeries[] = [];

  get size(): number {
    return this.#byKey.size;
  }

  find(labels: SeriesLabels): CatalogSeries | undefined {
    const known = this.#byObject.get(labels);
    if (known !== undefined) return known;
    const found = this.#byKey.get(normalizedSeriesKey(labels));
    if (found !== undefined) this.#byObject.set(labels, found);
    return found;
  }

  create(labels: SeriesLabels, timeMs: number): CatalogSeries {
    const series = this.add({
      id: this.lastId + 1,
      key: normalizedSeriesKey(labels),
      sinceMs: timeMs,
      untilMs: timeMs,
    });
    this.#byObject.set(labels, series);
    this.unsaved.push(series);
    return series;
  }

  /** Adds a series that was read from the database. */
  add({ id, key, sinceMs, untilMs }: Pick<CatalogSeries, 'id' | 'key' | 'sinceMs' | 'untilMs'>): CatalogSeries {
    const labels = labelsOfSeriesKey(key, (text) => this.#shared(text));
    const series: CatalogSeries = {
      id,
      key,
      labels,
      unnamed: hashLabelsWithoutName(key),
      sinceMs,
      untilMs,
      open: undefined,
    };
    this.lastId = Math.max(this.lastId, id);
    this.#byKey.set(key, series);
    const metric = labels['__name__'] ?? '';
    const group = this.#byMetric.get(metric);
    if (group === undefined) this.#byMetric.set(metric, new Set([series]));
    else group.add(series);
    return series;
  }

  remove(series: CatalogSeries): void {
    this.#byKey.delete(series.key);
    const metric = series.labels['__name__'] ?? '';
    const group = this.#byMetric.get(metric);
    group?.delete(series);
    if (group?.size === 0) this.#byMetric.delete(metric);
  }

  /** Empties the catalog. The maps are replaced, so that a loop over the series that is under way still sees the old ones. */
  clear(): void {
    this.#byKey = new Map();
    this.#byMetric = new Map();
    this.lastId = 0;
    this.unsaved = [];
    this.forgetObjects();
  }

  /** Clears the caches of labels objects and shared strings. Call it after series were removed. */
  forgetObjects(): void {
    this.#byObject = new WeakMap();
    this.#texts = new Map();
  }

  /** All series in the order of their ids. */
  all(): IterableIterator<CatalogSeries> {
    return this.#byKey.values();
  }

  /** Yields the matching series, grouped by metric and sorted by id. @throws SeriesSelectorError */
  *select(matchers: readonly SeriesLabelMatcher[], fromMs: number, toMs: number): Generator<[string, CatalogSeries[]]> {
    const names = matchers
      .filter(({ name }) => name === '__name__')
      .map((matcher) => compileSeriesLabelMatcher(matcher));
    const exact = matchers.find(({ name, type }) => name === '__name__' && type === '=');
    const fits = compileSeriesLabelMatchers(matchers.filter(({ name }) => name !== '__name__'));
    for (const metric of exact === undefined ? this.#byMetric.keys() : [exact.value]) {
      if (!names.every((name) => name(metric))) continue;
      const found: CatalogSeries[] = [];
      for (const series of this.#byMetric.get(metric) ?? [])
        if (series.untilMs >= fromMs && series.sinceMs <= toMs && fits(series.labels)) found.push(series);
      if (found.length > 0) yield [metric, found.toSorted((a, b) => a.id - b.id)];
    }
  }

  /** Trims the samples in memory, keeping those from index `from` up to but excluding `to`. */
  cut(keep: (times: Float64Array, count: number) => [from: number, to: number]): void {
    const cut = new InMemorySampleTrimmer();
    for (const series of this.all()) {
      const { open } = series;
      if (open === undefined) continue;
      const [from, to] = keep(open.column.times, open.count);
      if (from === 0 && to === open.count) continue;
      if (from >= to) series.open = undefined;
      else cut.keep(open, from, to);
    }
  }

  #shared(text: string): string {
    const known = this.#texts.get(text);
    if (known !== undefined) return known;
    if (this.#texts.size < SHARED_MAX) this.#texts.set(text, text);
    return text;
  }
}
