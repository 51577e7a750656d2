/**
 * Reads the blocks that hold the selected series. If a block's outline (its summary, see outline.ts) has all samples at
 * the edges of the query's windows, only the outline is read.
 */
import { ColumnPool, findInBlock, type BlockTimeColumn, type SeriesOffsets } from './block.ts';
import type { BlockRow, OutlineRow, SeriesDatabase } from './database.ts';
import { findInOutline, outlineCoversEdges, OUTLINE_SLOT_MS, type OutlineColumn } from './outline.ts';
import type { QueryWindowEdges } from './series.ts';
import { BLOCK_WINDOW_MS, firstWindowOfSpan, WINDOWS_PER_SPAN } from './window.ts';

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
  readonly #times = new ColumnPool<BlockTimeColumn>();
  readonly #columns = new ColumnPool<OutlineColumn>();
  readonly #fitting = new Map<OutlineColumn, boolean>();

  constructor(edges: QueryWindowEdges | undefined) {
    // Block outlines do not help if the query step is not a multiple of their 5-minute slots, or for a single short
    // window, because window edges then fall inside every block.
    const isWorth =
      edges !== undefined &&
      (edges.steps === 1 ? edges.rangeMs > WINDOWS_PER_SPAN * BLOCK_WINDOW_MS : edges.stepMs % OUTLINE_SLOT_MS === 0);
    this.#edges = isWorth ? edges : undefined;
  }

  /** Finds the series of one metric, oldest block first. @throws DamagedBlock */
  read(database: SeriesDatabase, { metric, ids, first, last }: Asked): SeriesOffsets[] {
    // A downsampled block covers a span of several storage windows. Any other block that starts before the first
    // requested window is too old.
    const isWanted = ({ level, window }: { level: number; window: number }): boolean => level > 0 || window >= first;
    const whole = (from: number, to: number): SeriesOffsets[] =>
      database
        .rows<BlockRow>('blocks', metric, from, to)
        .filter(isWanted)
        .map(({ data }) => findInBlock(data, ids, this.#times));
    if (this.#edges === undefined) return whole(firstWindowOfSpan(first), last);
    return database
      .rows<OutlineRow>('outlines', metric, firstWindowOfSpan(first), last)
      .flatMap(({ window, data }): SeriesOffsets[] => {
        const outline = data === null ? undefined : findInOutline(data, ids, this.#columns);
        return outline?.columns.every((column) => this.#fits(column)) ? [outline] : whole(window, window);
      });
  }

  #fits(column: OutlineColumn): boolean {
    let fits = this.#fitting.get(column);
    if (fits === undefined) {
      fits = this.#edges !== undefined && outlineCoversEdges(column, this.#edges);
      this.#fitting.set(column, fits);
    }
    return fits;
  }
}
