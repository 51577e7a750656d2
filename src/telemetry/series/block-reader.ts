/**
 * Reads the blocks that hold the selected series. If a block's outline (its summary, see outline.ts) has all samples at
 * the edges of the query's windows, only the outline is read.
 */
import { TimeColumnCache, findSeriesInBlock, type BlockTimeColumn, type SeriesOffsets } from './block.ts';
import type { BlockSummaryRow, SeriesBlockRow, SeriesDatabase } from './database.ts';
import {
  findSeriesInBlockSummary,
  blockSummaryCoversWindowEdges,
  BLOCK_SUMMARY_INTERVAL_MS,
  type BlockSummaryColumn,
} from './outline.ts';
import type { QueryWindowEdges } from './series.ts';
import { firstWindowOfDownsampledBlock, SERIES_BLOCK_WINDOW_MS, WINDOWS_PER_DOWNSAMPLED_BLOCK } from './window.ts';

interface Asked {
  metric: number;
  /** The ids of the series, in ascending order. */
  ids: readonly number[];
  /** The first and the last storage window to read. */
  first: number;
  last: number;
}

export class SeriesBlockReader {
  readonly #edges: QueryWindowEdges | undefined;
  readonly #times = new TimeColumnCache<BlockTimeColumn>();
  readonly #columns = new TimeColumnCache<BlockSummaryColumn>();
  readonly #fitting = new Map<BlockSummaryColumn, boolean>();

  constructor(edges: QueryWindowEdges | undefined) {
    // Block outlines do not help if the query step is not a multiple of their 5-minute slots, or for a single short
    // window, because window edges then fall inside every block.
    const isWorth =
      edges !== undefined &&
      (edges.steps === 1
        ? edges.rangeMs > WINDOWS_PER_DOWNSAMPLED_BLOCK * SERIES_BLOCK_WINDOW_MS
        : edges.stepMs % BLOCK_SUMMARY_INTERVAL_MS === 0);
    this.#edges = isWorth ? edges : undefined;
  }

  /** Finds the series of one metric, oldest block first. @throws DamagedSeriesBlockError */
  read(database: SeriesDatabase, { metric, ids, first, last }: Asked): SeriesOffsets[] {
    // A downsampled block covers a span of several storage windows. Any other block that starts before the first
    // requested window is too old.
    const isWanted = ({ level, window }: { level: number; window: number }): boolean => level > 0 || window >= first;
    const whole = (from: number, to: number): SeriesOffsets[] =>
      database
        .rows<SeriesBlockRow>('blocks', metric, from, to)
        .filter(isWanted)
        .map(({ data }) => findSeriesInBlock(data, ids, this.#times));
    if (this.#edges === undefined) return whole(firstWindowOfDownsampledBlock(first), last);
    return database
      .rows<BlockSummaryRow>('outlines', metric, firstWindowOfDownsampledBlock(first), last)
      .flatMap(({ window, data }): SeriesOffsets[] => {
        const outline = data === null ? undefined : findSeriesInBlockSummary(data, ids, this.#columns);
        return outline?.columns.every((column) => this.#fits(column)) ? [outline] : whole(window, window);
      });
  }

  #fits(column: BlockSummaryColumn): boolean {
    let fits = this.#fitting.get(column);
    if (fits === undefined) {
      fits = this.#edges !== undefined && blockSummaryCoversWindowEdges(column, this.#edges);
      this.#fitting.set(column, fits);
    }
    return fits;
  }
}
