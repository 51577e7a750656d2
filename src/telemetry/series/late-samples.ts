/**
 * Samples for windows that are already closed, as sent by agents that were disconnected for a while. They are buffered
 * in memory and merged into their blocks together, because each affected block must be rewritten.
 */
import {
  decodeSeriesValues,
  type EncodedSeries,
  encodeSeriesBlock,
  readSeriesBlock,
  type SeriesSampleRange,
} from './block.ts';
import type { SeriesCatalog } from './catalog.ts';
import type { SeriesBlockRow, SeriesDatabase } from './database.ts';
import { normalizedSeriesKey } from './labels.ts';
import type { SeriesLabels } from './series.ts';
import { downsampleBlocks } from './retention.ts';
import { firstWindowOfDownsampledBlock, seriesBlockWindowAt, WINDOWS_PER_DOWNSAMPLED_BLOCK } from './window.ts';

interface Waiting {
  labels: SeriesLabels;
  /** The sample values, keyed by timestamp. */
  samples: Map<number, number>;
}

/** The samples of one series in one window, in ascending time order. */
interface Late {
  id: number;
  times: number[];
  values: number[];
}

export class LateSamples {
  #waiting = new Map<string, Waiting>();
  count = 0;

  add(timeMs: number, labels: SeriesLabels, value: number): void {
    const key = normalizedSeriesKey(labels);
    const known = this.#waiting.get(key) ?? { labels, samples: new Map<number, number>() };
    this.#waiting.set(key, known);
    if (known.samples.has(timeMs)) return;
    known.samples.set(timeMs, value);
    this.count++;
  }

  /**
   * Looks up the series of the buffered late samples, and returns a function that writes them inside a transaction. Do
   * not keep the function, because series get new ids when the database is reopened.
   */
  prepare(catalog: SeriesCatalog): (database: SeriesDatabase) => void {
    const byMetric = new Map<string, Map<number, Late[]>>();
    for (const { labels, samples } of this.#waiting.values()) {
      const times = [...samples.keys()].toSorted((a, b) => a - b);
      const [first = 0, last = 0] = [times[0], times.at(-1)];
      const series = catalog.find(labels) ?? catalog.create(labels, first);
      if (first < series.sinceMs || last > series.untilMs) {
        series.sinceMs = Math.min(series.sinceMs, first);
        series.untilMs = Math.max(series.untilMs, last);
        catalog.unsaved.push(series);
      }
      const metric = series.labels['__name__'] ?? '';
      const windows = byMetric.get(metric) ?? new Map<number, Late[]>();
      byMetric.set(metric, windows);
      for (const [window, own] of Map.groupBy(times, seriesBlockWindowAt)) {
        const late = { id: series.id, times: own, values: own.map((time) => samples.get(time) ?? 0) };
        const others = windows.get(window);
        if (others === undefined) windows.set(window, [late]);
        else others.push(late);
      }
    }
    return (database) => {
      for (const [name, windows] of byMetric) {
        const metric = database.ensureMetric(name);
        for (const [window, late] of windows) putLate(database, { metric, name, window }, late);
      }
    };
  }

  clear(): void {
    this.#waiting = new Map();
    this.count = 0;
  }
}

function putLate(
  database: SeriesDatabase,
  { metric, name, window }: { metric: number; name: string; window: number },
  late: readonly Late[],
): void {
  const span = firstWindowOfDownsampledBlock(window);
  const rows = database.rows<SeriesBlockRow>('blocks', metric, span, span + WINDOWS_PER_DOWNSAMPLED_BLOCK - 1);
  // A downsampled time span is stored as exactly one block, so late samples must be merged into that block.
  const whole = rows.find(({ level }) => level > 0);
  const before = whole ?? rows.find((row) => row.window === window);
  const parts = merged(before === undefined ? [] : readSeriesBlock(before.data), late);
  if (whole === undefined) database.putBlock({ metric, window, level: 0 }, parts);
  else
    database.putBlock(
      { metric, window: span, level: whole.level },
      downsampleBlocks(readSeriesBlock(encodeSeriesBlock(parts)), name),
    );
}

/** Merges late samples into those of a block. A timestamp that the block already has keeps its value. */
function merged(before: readonly EncodedSeries[], late: readonly Late[]): SeriesSampleRange[] {
  const known = new Map(before.map((stored) => [stored.id, stored]));
  // Series of one scrape keep sharing their timestamps.
  const shared = new Map<string, Float64Array>();
  const places = new Map<Float64Array, number>();
  const parts = new Map<number, SeriesSampleRange>();
  for (const stored of before) {
    const { id, times } = stored;
    if (!places.has(times)) places.set(times, places.size);
    parts.set(id, { id, times, values: decodeSeriesValues(stored), from: 0, to: times.length });
  }
  for (const { id, times, values } of late) {
    const stored = known.get(id);
    const all = new Map<number, number>(times.map((time, at) => [time, values[at] ?? 0]));
    const old = parts.get(id);
    for (const [at, time] of old?.times.entries() ?? []) all.set(time, old?.values[at] ?? 0);
    const key = `${stored === undefined ? '' : places.get(stored.times)} ${times.join(' ')}`;
    const sorted = shared.get(key) ?? Float64Array.from(all.keys()).toSorted();
    shared.set(key, sorted);
    parts.set(id, {
      id,
      times: sorted,
      values: Float64Array.from(sorted, (time) => all.get(time) ?? 0),
      from: 0,
      to: sorted.length,
    });
  }
  return [...parts.values()].toSorted((a, b) => a.id - b.id);
}
