/** Finds the samples of a selector, in blocks and in memory. Values are decoded only when they are read. */
import { SeriesBatch } from './batch.ts';
import { SeriesBlockReader } from './block-reader.ts';
import {
  type BlockTimeColumn,
  SERIES_OFFSET_FIELD_COUNT,
  type SeriesOffsets,
  TIME_COLUMN_FIELD,
  VALUES_OFFSET_FIELD,
} from './block.ts';
import type { CatalogSeries, SeriesCatalog } from './catalog.ts';
import type { SampleHistory } from './history.ts';
import type { QueryWindowEdges, SeriesLabelMatcher, TimeSeries } from './series.ts';
import { type JoinedSeriesTimes, StoredSeries } from './stored-series.ts';

interface Wanted {
  matchers: readonly SeriesLabelMatcher[];
  fromMs: number;
  toMs: number;
  edges?: QueryWindowEdges | undefined;
}

/**
 * Selects the matching series, yielding between metrics. Each metric is read in one go, so that its blocks are
 * consistent with its samples in memory.
 */
export function* selectSeries(
  catalog: SeriesCatalog,
  history: SampleHistory,
  { matchers, fromMs, toMs, edges }: Wanted,
): Generator<void, TimeSeries[]> {
  const found: TimeSeries[] = [];
  const reader = new SeriesBlockReader(edges);
  const joinedOf = joining(fromMs, toMs);
  for (const [metric, group] of catalog.select(matchers, fromMs, toMs)) {
    const blocks = history.blocksOf(metric, group, { fromMs, toMs, reader });
    const batch = new SeriesBatch(blocks);
    for (let index = 0; index < group.length; index++) {
      const series = group[index]!;
      const joined = joinedOf(series, blocks, index);
      const stored = new StoredSeries(series, joined, batch, index);
      batch.series.push(stored);
      if (joined.times.length > 0) found.push(stored);
    }
    yield;
  }
  return found;
}

/**
 * Returns a function that joins a series' timestamps across blocks. Series of one scrape have the same timestamps in
 * all blocks, and share one array.
 */
function joining(
  fromMs: number,
  toMs: number,
): (series: CatalogSeries, blocks: readonly SeriesOffsets[], index: number) => JoinedSeriesTimes {
  let last:
    | {
        joined: JoinedSeriesTimes;
        columns: readonly (BlockTimeColumn | undefined)[];
        open: Float64Array | undefined;
        count: number;
      }
    | undefined;
  return ({ open: samples }, blocks, index) => {
    const open = samples?.column.times;
    const count = samples?.count ?? 0;
    if (last?.count === count && last.open === open && last.columns.length === blocks.length) {
      let at = 0;
      while (at < blocks.length && last.columns[at] === columnIn(blocks[at], index)) at++;
      if (at === blocks.length) return last.joined;
    }
    const columns = blocks.map((block) => columnIn(block, index));
    const joined = joinedTimes(columns, open?.subarray(0, count), { fromMs, toMs });
    last = { joined, columns, open, count };
    return joined;
  };
}

function columnIn(block: SeriesOffsets | undefined, index: number): BlockTimeColumn | undefined {
  if (block === undefined || block.only !== undefined) return block?.only;
  const { entries, columns } = block;
  return (entries[index * SERIES_OFFSET_FIELD_COUNT + VALUES_OFFSET_FIELD] ?? -1) < 0
    ? undefined
    : columns[entries[index * SERIES_OFFSET_FIELD_COUNT + TIME_COLUMN_FIELD] ?? 0];
}

function joinedTimes(
  columns: readonly (BlockTimeColumn | undefined)[],
  open: Float64Array | undefined,
  { fromMs, toMs }: { fromMs: number; toMs: number },
): JoinedSeriesTimes {
  const length = columns.reduce((sum, column) => sum + (column?.times.length ?? 0), open?.length ?? 0);
  const times = new Float64Array(length);
  const isOutline = columns.some((column) => column?.counts !== undefined);
  const counts = isOutline ? new Float64Array(length).fill(1) : undefined;
  let at = 0;
  for (const column of columns) {
    if (column === undefined) continue;
    times.set(column.times, at);
    if (column.counts !== undefined) counts?.set(column.counts, at);
    at += column.times.length;
  }
  if (open !== undefined) times.set(open, at);
  let skipped = 0;
  while (skipped < length && (times[skipped] ?? 0) < fromMs) skipped++;
  let end = length;
  while (end > skipped && (times[end - 1] ?? 0) > toMs) end--;
  return {
    times: times.subarray(skipped, end),
    counts: counts?.subarray(skipped, end),
    whole: { times, counts },
    skipped,
  };
}
