/**
 * Counters, gauges and histograms with labels, exposed in Prometheus' text format 0.0.4.
 * Cardinality is bounded: beyond `seriesMax` series of one metric, further label values are merged into one series. So
 * a metric whose labels name objects must remove their series when the objects are deleted (`Metric.remove`).
 */

/** The default limit on the series of one metric. kube-apiserver's largest histogram has a few thousand. */
export const METRIC_SERIES_MAX_DEFAULT = 2_000;
/** The label value for series beyond the limit. */
const OTHER = 'other';

export type MetricLabels = Readonly<Record<string, string>>;

export interface Metric {
  /** Adds `by` to the series. For a counter it must not be negative. */
  add(labels: MetricLabels, by?: number): void;
  set(labels: MetricLabels, value: number): void;
  /** Records an observation; for histograms only. */
  observe(labels: MetricLabels, value: number): void;
  value(labels: MetricLabels): number;
  /** Returns the series for these labels, looked up once. It is for callers that write the same series repeatedly. */
  of(labels: MetricLabels): MetricSeries;
  /**
   * Removes the series of deleted objects. Writes through handles that `of` returned for them are ignored from then on.
   */
  remove(isGone: (labels: MetricLabels) => boolean): void;
}

export interface MetricSeries {
  /** Adds `by` to the series. For a counter it must not be negative. */
  add(by?: number): void;
  /** Records an observation; for histograms only. */
  observe(value: number): void;
}

export interface Metrics {
  counter(name: string, help: string, labels?: readonly string[]): Metric;
  gauge(name: string, help: string, labels?: readonly string[]): Metric;
  /** Registers a histogram. `buckets` are the upper bounds in ascending order, without +Inf. */
  histogram(name: string, help: string, labels: readonly string[], buckets: readonly number[]): Metric;
  /** Registers a function that runs before each scrape, to set gauges for values that are counted elsewhere. */
  onCollect(collect: () => void): void;
  /** Runs the `onCollect` functions now. */
  collect(): void;
  text(): string;
  /**
   * Returns all metric samples as numbers instead of text, for frequent readers. Each sample keeps its index, and new
   * samples are appended. `from` is the first index whose name the caller does not have yet. When a series is removed,
   * all remaining samples get new indexes, above those used before.
   */
  sampleSnapshot(from: number): MetricSampleSnapshot;
  /**
   * Returns the changes since the last call, to be added to the metrics of another process. Gauges that `onCollect`
   * sets are included only after `collect`.
   */
  seriesDeltas(): MetricSeriesDelta[];
  /** Adds the changes that another process has reported. */
  add(deltas: readonly MetricSeriesDelta[]): void;
}

/** The changes of one series. */
export interface MetricSeriesDelta extends Pick<Family, 'name' | 'help' | 'type' | 'labelNames' | 'bounds'> {
  labels: MetricLabels;
  value: number;
  count: number;
  buckets: number[] | undefined;
}

export interface MetricSampleSnapshot {
  /**
   * The index of the first sample value. When it changes, the caller must discard the sample names that it has cached.
   */
  first: number;
  /** The sample names with their labels, as in the text format, for the indexes from `from` on. */
  names: string[];
  /** The metadata of the metric families that have new names. */
  families: { name: string; help: string; type: string }[];
  /** The values of all samples. */
  values: Float64Array;
}

interface Series {
  named: MetricLabels;
  /** The labels in text format. */
  labels: string;
  value: number;
  buckets: number[] | undefined;
  count: number;
}

interface Family {
  name: string;
  help: string;
  type: 'counter' | 'gauge' | 'histogram';
  labelNames: readonly string[];
  bounds: readonly number[];
  series: Map<string, Series>;
  places: Places;
}

interface Places {
  first: number;
  /** All series of all families, in order of creation. */
  order: { family: Family; series: Series }[];
}

export function createMetrics(options: { seriesMax?: number } = {}): Metrics {
  const seriesMax = options.seriesMax ?? METRIC_SERIES_MAX_DEFAULT;
  const families = new Map<string, Family>();
  const collectors: (() => void)[] = [];
  const places: Places = { first: 0, order: [] };
  /** The values that `seriesDeltas` has already reported. */
  const reported = new WeakMap<Series, Pick<Series, 'value' | 'count' | 'buckets'>>();

  const register = (family: Omit<Family, 'series' | 'places'>): Metric => {
    const known = families.get(family.name);
    const made: Family = known ?? { ...family, series: new Map(), places };
    families.set(family.name, made);
    return metricOf(made, seriesMax);
  };
  const collectAll = (): void => {
    for (const collect of collectors) collect();
  };
  return {
    collect: collectAll,
    counter: (name, help, labelNames = []) => register({ name, help, type: 'counter', labelNames, bounds: [] }),
    gauge: (name, help, labelNames = []) => register({ name, help, type: 'gauge', labelNames, bounds: [] }),
    histogram: (name, help, labelNames, bounds) => register({ name, help, type: 'histogram', labelNames, bounds }),
    onCollect: (collect) => void collectors.push(collect),
    text() {
      collectAll();
      return [...families.values()]
        .toSorted((a, b) => (a.name < b.name ? -1 : 1))
        .map((family) => textOf(family))
        .join('');
    },
    sampleSnapshot(from) {
      collectAll();
      return figuresOf(places, from);
    },
    seriesDeltas: () => places.order.flatMap((one) => changeOf(one, reported) ?? []),
    add(deltas) {
      for (const { labels, value, count, buckets, ...family } of deltas) {
        register(family);
        const series = seriesOf(families.get(family.name)!, labels, seriesMax);
        series.value += value;
        series.count += count;
        buckets?.forEach((by, at) => (series.buckets![at]! += by));
      }
    },
  };
}

const KEY_SEPARATOR = '\u0000';

/**
 * Finds or creates a series. Series are looked up many times per request, so the text of their labels is built only
 * once.
 */
function seriesOf(family: Family, labels: MetricLabels, seriesMax: number): Series {
  let key = '';
  for (const name of family.labelNames) key += `${labels[name] ?? ''}${KEY_SEPARATOR}`;
  const known = family.series.get(key);
  if (known !== undefined) return known;
  const full = family.series.size >= seriesMax;
  const shown = full ? family.labelNames.map(() => `${OTHER}${KEY_SEPARATOR}`).join('') : key;
  const overflow = family.series.get(shown);
  if (overflow !== undefined) return overflow;
  const buckets = family.type === 'histogram' ? family.bounds.map(() => 0) : undefined;
  const named = Object.fromEntries(family.labelNames.map((name) => [name, full ? OTHER : (labels[name] ?? '')]));
  const made: Series = { named, labels: labelText(Object.entries(named)), value: 0, buckets, count: 0 };
  family.series.set(shown, made);
  family.places.order.push({ family, series: made });
  return made;
}

function changeOf(
  { family, series }: Places['order'][number],
  reported: WeakMap<Series, Pick<Series, 'value' | 'count' | 'buckets'>>,
): MetricSeriesDelta | undefined {
  const { value, count, buckets } = series;
  const before = reported.get(series) ?? { value: 0, count: 0, buckets: undefined };
  if (value === before.value && count === before.count) return undefined;
  reported.set(series, { value, count, buckets: buckets && [...buckets] });
  const { name, help, type, labelNames, bounds } = family;
  return {
    name,
    help,
    type,
    labelNames,
    bounds,
    labels: series.named,
    value: value - before.value,
    count: count - before.count,
    buckets: buckets?.map((sum, at) => sum - (before.buckets?.[at] ?? 0)),
  };
}

function metricOf(family: Family, seriesMax: number): Metric {
  const find = (labels: MetricLabels): Series => seriesOf(family, labels, seriesMax);
  return {
    add(labels, by = 1) {
      find(labels).value += by;
    },
    set(labels, value) {
      find(labels).value = value;
    },
    observe: (labels, value) => observe(family, find(labels), value),
    value: (labels) => find(labels).value,
    remove: (isGone) => removeSeries(family, isGone),
    of(labels) {
      const series = find(labels);
      return {
        add(by = 1) {
          series.value += by;
        },
        observe: (value) => observe(family, series, value),
      };
    },
  };
}

function removeSeries({ series, places }: Family, isGone: (labels: MetricLabels) => boolean): void {
  const gone = new Set<Series>();
  for (const [key, one] of series) {
    if (!isGone(one.named)) continue;
    series.delete(key);
    gone.add(one);
  }
  if (gone.size === 0) return;
  places.first += places.order.reduce((sum, one) => sum + placesOf(one.series), 0);
  places.order = places.order.filter((one) => !gone.has(one.series));
}

function observe({ bounds }: Family, series: Series, value: number): void {
  series.value += value;
  series.count += 1;
  let at = 0;
  while (at < bounds.length && value > bounds[at]!) at += 1;
  if (series.buckets !== undefined && at < bounds.length) series.buckets[at] = (series.buckets[at] ?? 0) + 1;
}

function labelText(pairs: readonly (readonly [string, string])[]): string {
  return pairs.map(([name, value]) => `${name}="${escaped(value)}"`).join(',');
}

function escaped(value: string): string {
  return value.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n');
}

function textOf(family: Family): string {
  const { name, type } = family;
  const help = family.help.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');
  const lines = [`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`];
  for (const series of family.series.values()) {
    if (series.buckets === undefined) lines.push(`${name}${braced(series.labels)} ${numberText(series.value)}`);
    else lines.push(...histogramLines(family, series, series.buckets));
  }
  return `${lines.join('\n')}\n`;
}

/** The number of a histogram's samples besides its buckets: +Inf, sum and count. */
const MORE_THAN_BUCKETS = 3;

const placesOf = ({ buckets }: Series): number => (buckets ? buckets.length + MORE_THAN_BUCKETS : 1);

function figuresOf({ first, order }: Places, from: number): MetricSampleSnapshot {
  const sizes = order.map(({ series }) => placesOf(series));
  const values = new Float64Array(sizes.reduce((sum, size) => sum + size, 0));
  const names: string[] = [];
  const named = new Set<Family>();
  let at = 0;
  for (const [i, { family, series }] of order.entries()) {
    const isNew = first + at >= from;
    if (isNew) {
      named.add(family);
      names.push(...namesOf(family, series));
    }
    if (series.buckets === undefined) values[at] = series.value;
    else fill(values, at, series, series.buckets);
    at += sizes[i] ?? 1;
  }
  return { first, names, values, families: [...named].map(({ name, help, type }) => ({ name, help, type })) };
}

function fill(values: Float64Array, at: number, { count, value }: Series, buckets: readonly number[]): void {
  let sum = 0;
  for (const [i, bucket] of buckets.entries()) {
    sum += bucket;
    values[at + i] = sum;
  }
  values.set([count, value, count], at + buckets.length);
}

function namesOf(family: Family, series: Series): string[] {
  const { name, bounds } = family;
  if (series.buckets === undefined) return [`${name}${braced(series.labels)}`];
  const comma = series.labels === '' ? '' : ',';
  return [
    ...[...bounds, Infinity].map((bound) => `${name}_bucket{${series.labels}${comma}le="${numberText(bound)}"}`),
    `${name}_sum${braced(series.labels)}`,
    `${name}_count${braced(series.labels)}`,
  ];
}

function histogramLines({ name, bounds }: Family, series: Series, buckets: readonly number[]): string[] {
  const comma = series.labels === '' ? '' : ',';
  let sum = 0;
  const lines = bounds.map((bound, at) => {
    sum += buckets[at] ?? 0;
    return `${name}_bucket{${series.labels}${comma}le="${numberText(bound)}"} ${sum}`;
  });
  return [
    ...lines,
    `${name}_bucket{${series.labels}${comma}le="+Inf"} ${series.count}`,
    `${name}_sum${braced(series.labels)} ${numberText(series.value)}`,
    `${name}_count${braced(series.labels)} ${series.count}`,
  ];
}

function braced(labels: string): string {
  return labels === '' ? '' : `{${labels}}`;
}

function numberText(value: number): string {
  if (value === Number.POSITIVE_INFINITY) return '+Inf';
  return value === Number.NEGATIVE_INFINITY ? '-Inf' : String(value);
}
