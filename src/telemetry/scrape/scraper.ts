/**
 * Scrapes all targets at their intervals and stores their samples. Each target has its own offset within the interval,
 * so that the work is spread out. The offset stays the same when the process restarts.
 * Read next: exposition.ts, fetch-page.ts.
 */
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { compileRelabelings } from '#src/telemetry/relabel.ts';
import { STALE_MARKER, type MetricSample, type SeriesStore } from '../series/series.ts';
import { type MetricMetadata, parseExposition } from './exposition.ts';
import type { MetricsPageFetcher } from './fetch-page.ts';
import { ScrapedSeriesCache } from './page-series.ts';
import type { ScrapeTarget } from './target.ts';

export interface ScrapeTargetState {
  target: ScrapeTarget;
  health: 'up' | 'down' | 'unknown';
  lastError: string;
  lastScrapeMs: number;
  lastDurationSeconds: number;
}

export interface Scraper {
  /** Replaces the set of scraped targets. Targets that remain in the set keep their series. */
  use(targets: readonly ScrapeTarget[]): void;
  states(): ScrapeTargetState[];
  stop(): void;
}

/**
 * How far in the future a sample's timestamp may be. A later one is replaced by the current time, because the target's
 * clock is off.
 */
const AHEAD_MS_MAX = 60_000;

/** The metrics that describe each scrape. */
const REPORTS = [
  'up',
  'scrape_duration_seconds',
  'scrape_samples_scraped',
  'scrape_samples_post_metric_relabeling',
] as const;

export function createScraper(options: {
  clock: Clock;
  store: Pick<SeriesStore, 'append'>;
  fetcher: Pick<MetricsPageFetcher, 'fetch'>;
  metadata?: (name: string, change: Partial<MetricMetadata>) => void;
}): Scraper {
  const followed = new Map<string, Followed>();
  return {
    use(targets) {
      // Credentials are not part of a target's key: the next scrape uses the new ones, and the target's series
      // continue.
      const wanted = new Map(targets.map((target) => [JSON.stringify({ ...target, access: undefined }), target]));
      for (const [key, one] of followed) {
        if (wanted.has(key)) continue;
        one.stop();
        followed.delete(key);
      }
      for (const [key, target] of wanted) {
        const one = followed.get(key);
        if (one === undefined) followed.set(key, new Followed(options, target));
        else one.state.target = target;
      }
    },
    states: () => [...followed.values()].map(({ state }) => state),
    stop() {
      for (const one of followed.values()) one.stop();
      followed.clear();
    },
  };
}

/** The scrape loop of one target. */
class Followed {
  readonly state: ScrapeTargetState;
  readonly #options: Parameters<typeof createScraper>[0];
  readonly #series: ScrapedSeriesCache;
  readonly #reports: MetricSample[];
  readonly #loop: PeriodicLoop;
  #isOver = false;

  constructor(options: Parameters<typeof createScraper>[0], target: ScrapeTarget) {
    this.#options = options;
    this.state = { target, health: 'unknown', lastError: '', lastScrapeMs: 0, lastDurationSeconds: 0 };
    const { labels, honorLabels, limits, relabelings } = target;
    this.#series = new ScrapedSeriesCache({ labels, honorLabels, limits, relabel: compileRelabelings(relabelings) });
    this.#reports = REPORTS.map((name) => ({ labels: { ...labels, __name__: name }, value: 0 }));
    this.#loop = createLoop({
      clock: options.clock,
      pauseMs: target.intervalMs,
      run: async () => {
        await this.#scrape();
        return this.#waitMs();
      },
    });
    this.#loop.start(this.#waitMs());
  }

  /** Stops scraping and marks the target's series stale. */
  stop(): void {
    this.#isOver = true;
    this.#loop.stop();
    if (this.state.health === 'unknown') return;
    this.#series.begin();
    for (const report of this.#reports) report.value = STALE_MARKER;
    this.#options.store.append(this.#options.clock.wallMs(), [...this.#series.gone(), ...this.#reports]);
  }

  /** Returns the time until the next scrape, using the target's offset to spread out scrapes. */
  #waitMs(): number {
    const { intervalMs, url } = this.state.target;
    const nowMs = this.#options.clock.wallMs();
    const phase = phaseOf(url) % intervalMs;
    return intervalMs - ((((nowMs - phase) % intervalMs) + intervalMs) % intervalMs);
  }

  async #scrape(): Promise<void> {
    const { clock, fetcher, store } = this.#options;
    const { state } = this;
    const atMs = clock.wallMs();
    const beganMs = clock.monotonicMs();
    let samples: MetricSample[] = [];
    let error = '';
    try {
      const page = await fetcher.fetch(state.target);
      if (this.#isOver) return;
      samples = this.#read(page, atMs);
    } catch (problem) {
      error = errorMessageOf(problem) || 'it cannot be reached';
      if (this.#isOver) return;
      // The scrape failed, so all series of the target are marked stale.
      this.#series.refuse();
      samples = [...this.#series.gone()];
    }
    const seconds = (clock.monotonicMs() - beganMs) / 1000;
    Object.assign(state, { health: error === '' ? 'up' : 'down', lastError: error });
    Object.assign(state, { lastScrapeMs: atMs, lastDurationSeconds: seconds });
    const values = [error === '' ? 1 : 0, seconds, this.#series.scraped, this.#series.kept];
    for (const [i, report] of this.#reports.entries()) report.value = values[i] ?? 0;
    store.append(atMs, [...samples, ...this.#reports]);
  }

  /**
   * Parses a page. Stores the samples that have their own timestamps, and returns the others. @throws
   * ExpositionParseError.
   */
  #read({ text, isOpenMetrics }: { text: string; isOpenMetrics: boolean }, atMs: number): MetricSample[] {
    const { honorTimestamps } = this.state.target;
    const series = this.#series;
    const now: MetricSample[] = [];
    const own = new Map<number, MetricSample[]>();
    series.begin();
    parseExposition(text, isOpenMetrics, {
      sample(name, value, timeMs, type) {
        const hasOwnTime = honorTimestamps && timeMs !== undefined && timeMs !== atMs && timeMs <= atMs + AHEAD_MS_MAX;
        series.type = type;
        const sample = series.take(name, value, hasOwnTime);
        if (sample === undefined) return;
        const others = hasOwnTime ? own.get(timeMs) : now;
        if (others === undefined) own.set(timeMs!, [sample]);
        else others.push(sample);
      },
      ...(this.#options.metadata && { metadata: this.#options.metadata }),
    });
    for (const [timeMs, samples] of [...own].toSorted(([a], [b]) => a - b)) this.#options.store.append(timeMs, samples);
    return [...now, ...series.gone()];
  }
}

/** Returns a deterministic hash of a text. */
function phaseOf(text: string): number {
  let hash = 7;
  for (let at = 0; at < text.length; at += 1) hash = (hash * 31 + text.charCodeAt(at)) % 1_000_000_007;
  return hash;
}
