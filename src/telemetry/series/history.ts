/**
 * Persists samples to disk: the journal, the closing of windows, and the handling of a full disk or a damaged file.
 * Read next: retention.ts (downsampling and deletion).
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind, ProblemKind } from '#src/base/ports/problems.ts';
import { CLOCK_TRUSTED_AFTER_MS, type ClockReading } from '#src/base/stored-time.ts';
import type { SeriesBlockReader } from './block-reader.ts';
import { encodeSeriesBlock, readSeriesBlock, type SeriesOffsets, type SeriesSampleRange } from './block.ts';
import { DamagedSeriesBlockError } from './bytes.ts';
import type { CatalogSeries, SeriesCatalog } from './catalog.ts';
import { classifySeriesDbError, freeDiskMb, quarantineSeriesDatabase, SeriesDatabase } from './database.ts';
import { replaySampleJournal, unjournaledSamples } from './journal.ts';
import type { LateSamples } from './late-samples.ts';
import { ScrapeAppender } from './open-samples.ts';
import { PUSHED_SAMPLE_AHEAD_MS_MAX } from './series.ts';
import { SeriesRetention, type SeriesRetentionLimits } from './retention.ts';
import {
  firstWindowOfDownsampledBlock,
  sampleIndexAfter,
  SERIES_BLOCK_WINDOW_MS,
  seriesBlockWindowAt,
  WINDOWS_PER_DOWNSAMPLED_BLOCK,
} from './window.ts';

const NOT_WRITTEN: ProblemKind = {
  part: 'metric-history',
  effect: 'New samples stay in memory, and are lost at a restart.',
  remedy: 'Check the free space and the permissions of the data directory.',
  afterMs: 0,
};

const CLOCK_SET_BACK: ExpiringProblemKind = {
  part: 'metric-history',
  effect: 'Metrics from the time when the clock was ahead are lost.',
  remedy: 'Run a time service on this machine.',
  afterMs: 0,
  expiresMs: 600_000,
};

const DAMAGED: ExpiringProblemKind = {
  part: 'metric-history',
  effect: 'Older metrics of this node are lost.',
  remedy: 'Check the disk.',
  afterMs: 0,
  expiresMs: 3_600_000,
};

/** The interval at which new samples are written to the journal. A crash loses the samples since the last write. */
const JOURNAL_MS = 60_000;
/**
 * The delay between the end of a storage window and the writing of its block, so that samples of slow scrapes are still
 * included.
 */
const LATE_MS = 60_000;
/** The maximum number of storage windows whose samples stay in memory while nothing can be written to disk. */
const OPEN_WINDOWS_MAX = 4;
/**
 * Samples that are further ahead of the clock than this were taken before the clock was set back. Such samples are
 * never accepted from senders.
 */
const AHEAD_MS = PUSHED_SAMPLE_AHEAD_MS_MAX + 60_000;
/** How long the clock must stay behind before future-dated samples are deleted. It may be wrong only briefly. */
const BEHIND_MS = 600_000;

export interface SampleHistoryOptions extends SeriesRetentionLimits {
  path: string;
  log: Log;
}

interface BlocksAsked {
  fromMs: number;
  toMs: number;
  reader: SeriesBlockReader;
}

export class SampleHistory {
  readonly #options: SampleHistoryOptions;
  readonly #catalog: SeriesCatalog;
  readonly #upkeep: SeriesRetention;
  #database: SeriesDatabase | undefined;
  #problem: string | undefined;
  #isClosed = false;
  #journalMs = -Infinity;
  #newestMs = -Infinity;
  #behindSinceMs: number | undefined;
  #checkedMs = Infinity;
  /** The last time seen before the clock jumped forward. It is set while the clock may still jump back. */
  #jumpedFromMs: number | undefined;
  /** The first storage window that is still open for new samples. */
  #openWindow = -Infinity;

  constructor(options: SampleHistoryOptions, catalog: SeriesCatalog) {
    this.#options = options;
    this.#catalog = catalog;
    this.#upkeep = new SeriesRetention(options, catalog);
    this.#open();
    // The clock may have jumped while the process was down.
    if (Number.isFinite(this.#newestMs)) this.#checkedMs = this.#newestMs;
  }

  /** The start of the first open window. Older samples belong to a window that is closed. */
  get openFromMs(): number {
    return this.#openWindow * SERIES_BLOCK_WINDOW_MS;
  }

  saw(timeMs: number): void {
    if (timeMs > this.#newestMs) this.#newestMs = timeMs;
  }

  /** Opens the series database file. The samples in memory are kept regardless of the file's content. */
  #open(): void {
    const held = [...this.#catalog.all()].filter(({ open }) => open !== undefined && open.count > 0);
    this.#catalog.clear();
    this.#database = this.#opened() ?? this.#opened();
    for (const series of held) this.#adopt(series);
  }

  /**
   * Opens the database. Returns undefined if the file is temporarily unusable, or was damaged and has been moved aside.
   */
  #opened(): SeriesDatabase | undefined {
    const { path } = this.#options;
    let database: SeriesDatabase | undefined;
    try {
      database = new SeriesDatabase(path);
      this.#load(database);
      return database;
    } catch (error) {
      database?.close();
      // The catalog may have been partly loaded from the file.
      this.#catalog.clear();
      const { kind, message } = classifySeriesDbError(error);
      if (kind === 'no room') this.#complain(message);
      else this.#putAside(message);
      return undefined;
    }
  }

  #putAside(reason: string): void {
    const { path, log } = this.#options;
    try {
      const file = quarantineSeriesDatabase(path);
      log.error('the metrics database is damaged; moved it aside and created a new one', { file, reason }, DAMAGED);
    } catch (error) {
      this.#complain(`${reason}; it cannot be moved aside: ${errorMessageOf(error)}`);
    }
  }

  /** Carries over a series whose samples were collected before the file was opened. */
  #adopt({ labels, open, sinceMs, untilMs }: CatalogSeries): void {
    const series = this.#catalog.find(labels) ?? this.#catalog.create(labels, sinceMs);
    series.untilMs = Math.max(series.untilMs, untilMs);
    if (open === undefined) return;
    if (series.open === undefined) {
      series.open = open;
      open.written = 0;
      return;
    }
    for (let at = 0; at < open.count; at++)
      new ScrapeAppender(open.column.times[at] ?? 0).add(series.open, open.values[at] ?? 0);
  }

  #load(database: SeriesDatabase): void {
    const byId = new Map<number, CatalogSeries>();
    for (const { id, key, since, until } of database.allSeries())
      byId.set(id, this.#catalog.add({ id, key, sinceMs: since, untilMs: until }));
    this.#openWindow = -Infinity;
    for (const { level, window } of database.rows<{ level: number; window: number }>('newest'))
      this.#openWindow = Math.max(this.#openWindow, window + (level === 0 ? 1 : WINDOWS_PER_DOWNSAMPLED_BLOCK));
    this.saw(this.openFromMs);
    for (const { data } of database.rows<{ data: Uint8Array }>('journal'))
      replaySampleJournal(readSeriesBlock(data), byId, this.openFromMs);
    for (const series of byId.values()) {
      if (series.open === undefined) continue;
      series.open.written = series.open.count;
      series.untilMs = Math.max(series.untilMs, series.open.lastMs);
      this.saw(series.open.lastMs);
    }
  }

  #complain(message: string): void {
    // SQLite reports a full disk through several different errors, so the free space is included.
    const problem = `${message}; the disk has ${freeDiskMb(this.#options.path)} MB free`;
    if (this.#problem === undefined)
      this.#options.log.warn('failed to write the metrics database; the newest samples stay in memory', {
        error: problem,
      });
    this.#problem = problem;
    this.#options.log.problems.failed(NOT_WRITTEN, problem);
  }

  /** Runs a write transaction. Returns false if nothing was written. */
  #write(work: (database: SeriesDatabase) => void): boolean {
    const database = this.#database;
    if (database === undefined) {
      // Series get new ids when the file is opened, so the data that was prepared for this write is useless.
      if (!this.#isClosed) this.#open();
      return false;
    }
    try {
      database.transaction(() => {
        for (const { id, key, sinceMs, untilMs } of this.#catalog.unsaved)
          database.run('addSeries', id, key, Math.floor(sinceMs), Math.floor(untilMs));
        work(database);
      });
    } catch (error) {
      this.#failed(error);
      return false;
    }
    this.#catalog.unsaved = [];
    if (this.#problem !== undefined) this.#options.log.info('resumed writing the metrics database');
    this.#problem = undefined;
    this.#options.log.problems.ended(NOT_WRITTEN);
    return true;
  }

  #failed(error: unknown): void {
    const { kind, message } = classifySeriesDbError(error);
    if (kind === 'no room') this.#complain(message);
    else if (kind === 'damaged' || error instanceof DamagedSeriesBlockError) this.#startAnew(message);
    else throw error;
  }

  #startAnew(reason: string): void {
    this.#database?.close();
    this.#database = undefined;
    this.#putAside(reason);
    this.#open();
  }

  /** Finds the series of one metric in its blocks, the oldest first. */
  blocksOf(metric: string, group: readonly CatalogSeries[], { fromMs, toMs, reader }: BlocksAsked): SeriesOffsets[] {
    const id = this.#database?.metricId(metric);
    if (this.#database === undefined || id === undefined || fromMs >= this.openFromMs) return [];
    try {
      const ids = group.map((series) => series.id);
      return reader.read(this.#database, {
        metric: id,
        ids,
        first: seriesBlockWindowAt(fromMs),
        last: seriesBlockWindowAt(toMs),
      });
    } catch (error) {
      this.#failed(error);
      return [];
    }
  }

  /** Writes late samples for closed windows. Samples that cannot be written now stay queued. */
  writeLate(late: LateSamples): void {
    if (late.count === 0) return;
    const write = late.prepare(this.#catalog);
    if (this.#write(write)) late.clear();
  }

  check(now: ClockReading): void {
    const { nowMs, steadyMs } = now;
    if (nowMs - this.#checkedMs > AHEAD_MS) this.#jumpedFromMs ??= this.#checkedMs;
    if (steadyMs >= CLOCK_TRUSTED_AFTER_MS) this.#jumpedFromMs = undefined;
    this.#checkedMs = nowMs;
    this.#checkClock(nowMs);
    // A journal time in the future means that the clock was set back.
    if (nowMs - this.#journalMs >= JOURNAL_MS || nowMs < this.#journalMs) this.#writeJournal(nowMs);
    // A closed storage window accepts no more samples, so after the clock jumps forward, closing is delayed by one
    // window length. If the clock jumps back after that delay, the window that was open before the jump has ended
    // anyway.
    if (this.#jumpedFromMs === undefined || steadyMs >= SERIES_BLOCK_WINDOW_MS) this.#closeWindows(nowMs);
    if (this.#problem === undefined && this.#database !== undefined)
      try {
        this.#upkeep.work(this.#database, now);
      } catch (error) {
        this.#failed(error);
      }
  }

  #writeJournal(nowMs: number): void {
    const { parts, untilMs } = unjournaledSamples(this.#catalog);
    if (parts.length > 0) {
      const data = encodeSeriesBlock(parts);
      if (!this.#write((database) => database.run('addJournal', Math.ceil(untilMs), data))) return;
    }
    for (const { open } of this.#catalog.all()) if (open !== undefined) open.written = open.count;
    this.#journalMs = nowMs;
  }

  #closeWindows(nowMs: number): void {
    const current = seriesBlockWindowAt(nowMs - LATE_MS);
    if (current <= this.#openWindow) return;
    for (let window = this.#oldestWindow(); window < current; window = this.#oldestWindow()) {
      const isWritten = this.#closeWindow(window);
      if (!isWritten && window > current - OPEN_WINDOWS_MAX) return;
      this.#catalog.cut((times, count) => [
        sampleIndexAfter(times, count, (window + 1) * SERIES_BLOCK_WINDOW_MS - 1),
        count,
      ]);
      this.#openWindow = window + 1;
    }
    this.#openWindow = current;
  }

  /** The oldest window that has samples in memory. */
  #oldestWindow(): number {
    let first = Infinity;
    for (const { open } of this.#catalog.all())
      if (open !== undefined && open.count > 0) first = Math.min(first, open.column.times[0] ?? Infinity);
    return seriesBlockWindowAt(first);
  }

  #closeWindow(window: number): boolean {
    const endMs = (window + 1) * SERIES_BLOCK_WINDOW_MS;
    const byMetric = new Map<string, SeriesSampleRange[]>();
    const seen: CatalogSeries[] = [];
    for (const series of this.#catalog.all()) {
      const { id, labels, open } = series;
      if (open === undefined || !((open.column.times[0] ?? 0) < endMs)) continue;
      const to = sampleIndexAfter(open.column.times, open.count, endMs - 1);
      if (to === 0) continue;
      seen.push(series);
      const metric = labels['__name__'] ?? '';
      const part = { id, times: open.column.times, values: open.values, from: 0, to };
      const parts = byMetric.get(metric);
      if (parts === undefined) byMetric.set(metric, [part]);
      else parts.push(part);
    }
    return this.#write((database) => {
      for (const [metric, parts] of byMetric)
        database.putBlock({ metric: database.ensureMetric(metric), window, level: 0 }, parts);
      for (const { id, untilMs } of seen) database.run('seenSeries', Math.floor(untilMs), id);
      database.run('removeJournal', endMs);
    });
  }

  /**
   * Handles a clock that was set back. New samples would otherwise be older than the latest stored ones until the clock
   * caught up.
   */
  #checkClock(nowMs: number): void {
    if (this.#newestMs <= nowMs + AHEAD_MS) {
      this.#behindSinceMs = undefined;
      return;
    }
    this.#behindSinceMs ??= nowMs;
    // Alerts see no samples while the store waits for the clock to recover, so the wait is skipped if the clock has
    // merely returned from a forward jump.
    const hasReturned = nowMs >= (this.#jumpedFromMs ?? Infinity);
    if (!hasReturned && nowMs - this.#behindSinceMs < BEHIND_MS) return;
    this.#options.log.warn(
      'the clock was set back: samples from the future are deleted',
      {
        newest: new Date(this.#newestMs).toISOString(),
      },
      CLOCK_SET_BACK,
    );
    const window = seriesBlockWindowAt(nowMs);
    const isWritten = this.#write((database) => {
      database.run('removeFrom', window, firstWindowOfDownsampledBlock(window));
      database.run('clearJournal');
    });
    if (!isWritten) return;
    this.#catalog.cut((times, count) => [0, sampleIndexAfter(times, count, nowMs)]);
    for (const series of this.#catalog.all()) {
      if (series.open !== undefined) series.open.written = 0;
      series.untilMs = Math.min(series.untilMs, nowMs);
      series.sinceMs = Math.min(series.sinceMs, nowMs);
    }
    this.#openWindow = Math.min(this.#openWindow, window);
    this.#newestMs = nowMs;
    this.#behindSinceMs = undefined;
    this.#jumpedFromMs = undefined;
  }

  stats(): { samples: number; bytes: number; sinceMs: number; problem: string | undefined } {
    let samples = 0;
    for (const { open } of this.#catalog.all()) samples += open?.count ?? 0;
    const stored = this.#database?.rows<{ samples: number }>('samples')[0]?.samples ?? 0;
    const [oldest] = this.#database?.rows<{ window: number }>('oldest') ?? [];
    return {
      samples: samples + stored,
      bytes: this.#database?.bytes() ?? 0,
      problem: this.#problem,
      sinceMs: Math.max(0, Math.min(oldest?.window ?? Infinity, this.#openWindow)) * SERIES_BLOCK_WINDOW_MS,
    };
  }

  close(): void {
    this.#writeJournal(this.#journalMs);
    this.#database?.close();
    this.#database = undefined;
    this.#isClosed = true;
  }
}
