/**
 * Stores the series of one node in one file.
 *
 *   append ─▶ open samples in memory ─▶ journal, every minute ─▶ blocks, every half hour ─▶ downsampled, after two hours ─▶ deleted
 *
 * A crash loses the samples since the last journal entry. A damaged file is moved aside, and a new one is started.
 * While the disk is full, the store still serves queries and keeps the newest samples in memory.
 * Read next: open-samples.ts, block.ts, database.ts, retention.ts.
 */
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { ClockReading } from '#src/base/stored-time.ts';
import { type CatalogSeries, SeriesCatalog } from './catalog.ts';
import { SampleHistory } from './history.ts';
import { LateSamples } from './late-samples.ts';
import { ScrapeAppender } from './open-samples.ts';
import { selectSeries } from './select.ts';
import type {
  MetricSample,
  QueryWindowEdges,
  SampleRejectionReason,
  SeriesLabelMatcher,
  SeriesLabels,
  SeriesSelection,
  SeriesStore,
  SeriesStoreStats,
} from './series.ts';
import { runWithYields } from './time-slices.ts';

const REPORT_MS = 10_000;
const TOO_MANY_SERIES: ExpiringProblemKind = {
  part: 'metric-history',
  effect: 'Samples of new series are dropped.',
  remedy: 'Drop metrics by relabeling, or scrape fewer targets.',
  afterMs: 0,
  expiresMs: 120_000,
};

export interface SeriesStoreOptions {
  /** The path of the database file. Its folder must exist. */
  path: string;
  log: Log;
  /** How long samples are retained. */
  ageMsMax?: number;
  /** The maximum size of the file in bytes. The oldest samples are deleted first. */
  bytesMax?: number;
  /** The maximum number of series at one time, including those that ended in the last day. */
  seriesMax?: number;
}

const HOUR_MS = 3_600_000;
/** The maximum number of late samples, for closed windows, that are buffered until the next check. */
const LATE_MAX = 50_000;
export const SERIES_STORE_DEFAULTS = { ageMsMax: 24 * HOUR_MS, bytesMax: 512 << 20, seriesMax: 100_000 };
/**
 * The extra capacity beyond `seriesMax` that is reserved for essential series, so that Pod churn cannot crowd out the
 * series that alerts need.
 */
const RESERVE_SHARE = 0.1;
/**
 * Matches the essential metrics: the health of targets, hosts, Kontiki, Nodes and workloads, and the reasons why
 * containers fail.
 */
const ESSENTIAL =
  /^(up$|ALERTS|kontiki_|node_|kube_(node|deployment|statefulset|daemonset|persistentvolume)|kube_pod_container_status_waiting_reason$)/;

const isEssential = ({ __name__: name = '', reason }: SeriesLabels): boolean =>
  ESSENTIAL.test(name) && reason !== 'ContainerCreating' && reason !== 'PodInitializing';

export function openSeriesStore(options: SeriesStoreOptions): SeriesStore {
  return new Store({ ...SERIES_STORE_DEFAULTS, ...options });
}

class Store implements SeriesStore {
  readonly #options: Required<SeriesStoreOptions>;
  readonly #catalog = new SeriesCatalog();
  readonly #history: SampleHistory;
  readonly #late = new LateSamples();
  #outOfOrder = 0;
  #refused = 0;
  #saidRefused = false;
  #refusedMs = -Infinity;

  constructor(options: Required<SeriesStoreOptions>) {
    this.#options = options;
    this.#history = new SampleHistory(options, this.#catalog);
  }

  append(timeMs: number, samples: Iterable<MetricSample>): void {
    if (timeMs >= this.#history.openFromMs) this.#add(timeMs, samples);
    // Old scraped samples are dropped. Otherwise a target with its own timestamps would make old blocks be rewritten
    // again and again.
    else for (const _ of samples) this.#outOfOrder++;
  }

  #add(
    timeMs: number,
    samples: Iterable<MetricSample>,
    refused?: (sample: MetricSample, why: SampleRejectionReason) => void,
  ): void {
    const scrape = new ScrapeAppender(timeMs);
    this.#history.saw(timeMs);
    for (const sample of samples) {
      const { labels, value } = sample;
      const series = this.#seriesFor(labels, timeMs);
      if (series === undefined) {
        refused?.(sample, 'one series too many');
        continue;
      }
      series.open ??= scrape.begin();
      if (scrape.add(series.open, value)) series.untilMs = Math.max(series.untilMs, timeMs);
      else {
        this.#outOfOrder++;
        if (refused !== undefined && !series.open.has(timeMs, value))
          refused(sample, 'older than the last one of its series');
      }
    }
  }

  appendSent(
    timeMs: number,
    samples: Iterable<MetricSample>,
    refused: (sample: MetricSample, why: SampleRejectionReason) => void,
  ): void {
    if (timeMs >= this.#history.openFromMs) {
      this.#add(timeMs, samples, refused);
      return;
    }
    for (const sample of samples) {
      if (this.#late.count >= LATE_MAX) this.#history.writeLate(this.#late);
      if (this.#late.count >= LATE_MAX) refused(sample, 'the disk has no room');
      else if (this.#seriesFor(sample.labels, timeMs) === undefined) refused(sample, 'one series too many');
      else this.#late.add(timeMs, sample.labels, sample.value);
    }
  }

  #seriesFor(labels: SeriesLabels, timeMs: number): CatalogSeries | undefined {
    const known = this.#catalog.find(labels);
    if (known !== undefined) return known;
    const { seriesMax, log } = this.#options;
    const { size } = this.#catalog;
    if (size < seriesMax || (size - seriesMax < Math.floor(seriesMax * RESERVE_SHARE) && isEssential(labels)))
      return this.#catalog.create(labels, timeMs);
    this.#refused++;
    if (!this.#saidRefused)
      log.warn(`reached the limit of ${seriesMax} series; dropping the samples of new series`, {
        metric: labels['__name__'],
      });
    this.#saidRefused = true;
    // Reports are throttled, because thousands of samples are rejected at once and each report is a message to the
    // node.
    if (Math.abs(timeMs - this.#refusedMs) > REPORT_MS) {
      this.#refusedMs = timeMs;
      log.problems.failed(
        TOO_MANY_SERIES,
        `the limit of ${seriesMax} series is reached; dropped, for example: ${labels['__name__']}`,
      );
    }
    return undefined;
  }

  async select(
    matchers: readonly SeriesLabelMatcher[],
    fromMs: number,
    toMs: number,
    edges?: QueryWindowEdges,
  ): Promise<SeriesSelection> {
    const work = selectSeries(this.#catalog, this.#history, { matchers, fromMs, toMs, edges });
    return { series: await runWithYields(work), missing: [] };
  }

  seriesOf(matchers: readonly SeriesLabelMatcher[], fromMs: number, toMs: number): Promise<SeriesLabels[]> {
    return settled(() =>
      [...this.#catalog.select(matchers, fromMs, toMs)].flatMap(([, found]) => found.map(({ labels }) => labels)),
    );
  }

  async labelNames(matchers: readonly SeriesLabelMatcher[], fromMs: number, toMs: number): Promise<string[]> {
    const names = new Set<string>();
    for (const labels of await this.seriesOf(matchers, fromMs, toMs)) for (const name in labels) names.add(name);
    return [...names].toSorted();
  }

  async labelValues(
    name: string,
    matchers: readonly SeriesLabelMatcher[],
    fromMs: number,
    toMs: number,
  ): Promise<string[]> {
    const values = new Set<string>();
    for (const labels of await this.seriesOf(matchers, fromMs, toMs)) {
      const value = labels[name];
      if (value !== undefined) values.add(value);
    }
    return [...values].toSorted();
  }

  stats(): SeriesStoreStats {
    const { samples, bytes, sinceMs, problem } = this.#history.stats();
    const stats = {
      series: this.#catalog.size,
      samples,
      bytes,
      sinceMs,
      outOfOrder: this.#outOfOrder,
      refused: this.#refused,
    };
    return problem === undefined ? stats : { ...stats, problem };
  }

  check(now: ClockReading): void {
    this.#history.writeLate(this.#late);
    this.#history.check(now);
    if (this.#catalog.size < this.#options.seriesMax) this.#saidRefused = false;
  }

  close(): void {
    this.#history.writeLate(this.#late);
    this.#history.close();
  }
}

/** Turns an exception into a rejection, as callers of a promise expect. */
async function settled<T>(work: () => T): Promise<T> {
  return work();
}
