/** Reads the blocks of a selection, and only the outlines of those whose other samples are at no edge of the reader's windows. */
import { ColumnPool, findInBlock, type Column, type Places } from './block.ts';
import type { BlockRow, Database, OutlineRow } from './database.ts';
import { findInOutline, hasEdges, SLOT_MS, type OutlineColumn } from './outline.ts';
import type { Edges } from './series.ts';
import { SPAN_WINDOWS, spanOf, WINDOW_MS } from './window.ts';

interface Asked {
  metric: number;
  /** The ids of the series, in rising order. */
  ids: readonly number[];
  /** The first and the last window. */
  first: number;
  last: number;
}

export class BlockReader {
  readonly #edges: Edges | undefined;
  readonly #times = new ColumnPool<Column>();
  readonly #columns = new ColumnPool<OutlineColumn>();
  readonly #fitting = new Map<OutlineColumn, boolean>();

  constructor(edges: Edges | undefined) {
    // Steps that are no multiples of a slot have edges in all blocks, as has a single short window.
    const isWorth =
      edges !== undefined &&
      (edges.steps === 1 ? edges.rangeMs > SPAN_WINDOWS * WINDOW_MS : edges.stepMs % SLOT_MS === 0);
    this.#edges = isWorth ? edges : undefined;
  }

  /** Finds the series of one metric, in the oldest block first. @throws DamagedBlock */
  read(database: Database, { metric, ids, first, last }: Asked): Places[] {
    // A thinned block holds a whole span; the others before the first window are too old.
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
