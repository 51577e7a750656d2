/**
 * Reads the blocks of a selection. If a block's outline has all samples at the edges of the query's windows, only the
 * outline is read.
 */
import { ColumnPool, findInBlock, type Column, type Places } from './block.ts';
import type { BlockRow, Database, OutlineRow } from './database.ts';
import { findInOutline, hasEdges, SLOT_MS, type OutlineColumn } from './outline.ts';
import type { Edges } from './series.ts';
import { SPAN_WINDOWS, spanOf, WINDOW_MS } from './window.ts';

interface Asked {
  metric: number;
  /** The ids of the series, in ascending order. */
  ids: readonly number[];
  /** The first and the last storage window to read. */
  first: number;
  last: number;
}

export class BlockReader {
  readonly #edges: Edges | undefined;
  readonly #times = new ColumnPool<Column>();
  readonly #columns = new ColumnPool<OutlineColumn>();
  readonly #fitting = new Map<OutlineColumn, boolean>();

  constructor(edges: Edges | undefined) {
    // Outlines do not help if the step is not a multiple of a slot, or for a single short window, because then every
    // block has window edges.
    const isWorth =
      edges !== undefined &&
      (edges.steps === 1 ? edges.rangeMs > SPAN_WINDOWS * WINDOW_MS : edges.stepMs % SLOT_MS === 0);
    this.#edges = isWorth ? edges : undefined;
  }

  /** Finds the series of one metric, oldest block first. @throws DamagedBlock */
  read(database: Database, { metric, ids, first, last }: Asked): Places[] {
    // A downsampled block covers a whole span. Other blocks before the first window are too old.
    const isWanted = ({ level, window }: { level: number; window: number }): boolean => level > 0 || window >= first;
    const whole = (from: number, to: number): Places[] =>
      database
        .rows<BlockRow>('blocks', metric, from, to)
        .filter(isWanted)
        .map(({ data }) => findInBlock(data, ids, this.#times));
    if (this.#edges === undefined) return whole(spanOf(first), last);
    return database.rows<OutlineRow>('outlines', metric, spanOf(first), last).flatMap(({ window, data }): Places[] => {
      const outline = data === null ? undefined : findInOutline(data, ids, this.#columns);
      return outline?.columns.every((column) => this.#fits(column)) ? [outline] : whole(window, window);
    });
  }

  #fits(column: OutlineColumn): boolean {
    let fits = this.#fitting.get(column);
    if (fits === undefined) {
      fits = this.#edges !== undefined && hasEdges(column, this.#edges);
      this.#fitting.set(column, fits);
    }
    return fits;
  }
}
