/**
 * The series of one target. The text of a sample maps to the labels under which it is stored, which are built once,
 * when the series is new. When a series is missing from a scrape, a staleness marker is stored.
 */
import type { Relabel } from '#src/telemetry/relabel.ts';
import { type MetricSample, type SeriesLabels, STALE_MARKER } from '../series/series.ts';
import { ExpositionParseError, normalizeNumericLabels, parseExpositionLabels } from './exposition.ts';
import type { ScrapeLimits } from './target.ts';

interface Known {
  /** The stored sample; undefined when relabelling drops it. */
  sample: MetricSample | undefined;
  /** The sequence numbers of the first and the last scrape that had the series. */
  since: number;
  page: number;
  hasOwnTime: boolean;
}

export interface ScrapedSeriesCacheOptions {
  labels: SeriesLabels;
  honorLabels: boolean;
  relabel: Relabel;
  limits: ScrapeLimits;
}

export class ScrapedSeriesCache {
  readonly #options: ScrapedSeriesCacheOptions;
  readonly #known = new Map<string, Known>();
  #page = 0;
  /** The type of the metric whose samples are being read. */
  type = '';
  /** The number of samples in the current scrape, before and after relabeling. */
  scraped = 0;
  kept = 0;

  constructor(options: ScrapedSeriesCacheOptions) {
    this.#options = options;
  }

  begin(): void {
    this.#page += 1;
    this.scraped = 0;
    this.kept = 0;
  }

  /** Returns the stored form of a sample, or undefined when it is dropped. @throws ExpositionParseError beyond a limit. */
  take(series: string, value: number, hasOwnTime: boolean): MetricSample | undefined {
    let known = this.#known.get(series);
    if (known === undefined) {
      // The key must be a copy, because a substring would keep the whole page in memory.
      known = { sample: this.#made(series), since: this.#page, page: this.#page, hasOwnTime };
      this.#known.set(ownCopy(series), known);
    }
    this.scraped += 1;
    known.page = this.#page;
    known.hasOwnTime = hasOwnTime;
    if (known.sample === undefined) return undefined;
    this.kept += 1;
    if (this.kept > this.#options.limits.samplesMax)
      throw new ExpositionParseError(`it has more than ${this.#options.limits.samplesMax} samples (sampleLimit)`);
    known.sample.value = value;
    return known.sample;
  }

  /**
   * Rejects the current scrape, and forgets the series that appeared only in it, because nothing was stored for them.
   */
  refuse(): void {
    for (const [series, { since }] of this.#known) if (since === this.#page) this.#known.delete(series);
    this.begin();
  }

  /**
   * Yields a staleness marker for each series that the current scrape lacks. Series with their own timestamps get none,
   * and expire by themselves.
   */
  *gone(): Generator<MetricSample> {
    for (const [series, known] of this.#known) {
      if (known.page === this.#page) continue;
      this.#known.delete(series);
      if (known.sample === undefined || known.hasOwnTime) continue;
      known.sample.value = STALE_MARKER;
      yield known.sample;
    }
  }

  #made(series: string): MetricSample | undefined {
    const { labels: ofTarget, honorLabels, relabel, limits } = this.#options;
    const labels = normalizeNumericLabels(parseExpositionLabels(series), this.type);
    for (const [name, value] of Object.entries(ofTarget)) {
      const own = labels[name];
      if (own === undefined || own === '') labels[name] = value;
      else if (!honorLabels) {
        let exported = `exported_${name}`;
        while (labels[exported] !== undefined) exported = `exported_${exported}`;
        labels[exported] = own;
        labels[name] = value;
      }
    }
    const last = relabel(labels);
    if (last === undefined) return undefined;
    const stored = Object.fromEntries(Object.entries(last).filter(([, value]) => value !== ''));
    checkLimits(stored, limits);
    return { labels: stored, value: 0 };
  }
}

function checkLimits(labels: SeriesLabels, limits: ScrapeLimits): void {
  const names = Object.keys(labels);
  const fail = (what: string, limit: number, field: string): never => {
    throw new ExpositionParseError(`${labels['__name__']?.slice(0, 100)} has ${what} than ${limit} (${field})`);
  };
  if (names.length > limits.labelsMax) fail('more labels', limits.labelsMax, 'labelLimit');
  for (const name of names) {
    if (name.length > limits.labelNameLengthMax)
      fail('a label with a longer name', limits.labelNameLengthMax, 'labelNameLengthLimit');
    if ((labels[name]?.length ?? 0) > limits.labelValueLengthMax)
      fail('a label with a longer value', limits.labelValueLengthMax, 'labelValueLengthLimit');
  }
}

const ownCopy = (text: string): string => Buffer.from(text).toString();
