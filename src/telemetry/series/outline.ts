/**
 * The outline of a block: the samples at the edges of its 5-minute slots, and the amounts that counters lost to resets
 * between them. For steps that are multiples of a slot, `rate`, `increase` and the newest value need no other samples,
 * and a day has only a tenth as many. Staleness markers and their neighboring samples are kept too, so that an outline
 * is read like a block.
 *
 *   outline = version, columns, series
 *   column  = count, first time, length in bytes, then with their lengths: times, counts, gaps (numbers.ts)
 *   series  = count; for each: id (difference to the previous one), column, length in bytes × 2 + 1 if the values only rise,
 *             otherwise also the length of the losses; then all their values and losses
 */
import {
  readBoundedCount,
  findSeriesOffsets,
  isNonDecreasingSeries,
  type BlockTimeColumn,
  type TimeColumnCache,
  type SeriesSampleRange,
  type SeriesOffsets,
} from './block.ts';
import { BlockByteCursor, BlockByteWriter, DamagedSeriesBlockError } from './bytes.ts';
import { readNumberColumn, writeNumberColumn } from './numbers.ts';
import { STALE_MARKER, type QueryWindowEdges } from './series.ts';

const VERSION = 1;
export const BLOCK_SUMMARY_INTERVAL_MS = 300_000;
const ENTRIES_MAX = 2 ** 20;

export interface BlockSummaryColumn extends BlockTimeColumn {
  readonly counts: Float64Array;
  /** For each entry, the time since the last omitted sample, or 0 if none was omitted since the previous entry. */
  readonly gapsMs: Float64Array;
}

/** Encodes the outline of a block. `parts` must be sorted by id. */
export function encodeSeriesBlockSummary(parts: readonly SeriesSampleRange[]): Uint8Array {
  const columns: BlockSummaryColumn[] = [];
  const directory = new BlockByteWriter();
  const all = new BlockByteWriter();
  const numbers = new BlockByteWriter();
  let lastId = 0;
  let last: { part: SeriesSampleRange; kept: Int32Array } | undefined;
  for (const part of parts) {
    const { id, times, values, from, to } = part;
    const rises = isNonDecreasingSeries(values, from, to);
    const markers = !rises && hasMarker(part);
    if (last === undefined || markers || last.part.times !== times || last.part.from !== from || last.part.to !== to) {
      const kept = keptOf(part);
      columns.push(columnOf(times, from, kept));
      last = { part, kept };
    }
    const { kept } = last;
    directory.varint(id - lastId);
    lastId = id;
    directory.varint(columns.length - 1);
    numbers.length = 0;
    writeNumberColumn(
      numbers,
      Float64Array.from(kept, (at) => values[at] ?? 0),
      0,
      kept.length,
    );
    directory.varint(numbers.length * 2 + Number(rises));
    all.append(numbers);
    if (rises) continue;
    numbers.length = 0;
    writeNumberColumn(numbers, lossesOf(part, kept), 0, kept.length);
    directory.varint(numbers.length);
    all.append(numbers);
    // The next series cannot reuse this choice of samples, because its staleness markers may be at other positions.
    if (markers) last = undefined;
  }
  const outline = new BlockByteWriter();
  outline.octet(VERSION);
  outline.varint(columns.length);
  for (const column of columns) writeColumn(outline, column);
  outline.varint(parts.length);
  outline.append(directory);
  outline.append(all);
  return outline.take();
}

function hasMarker({ values, from, to }: SeriesSampleRange): boolean {
  for (let at = from; at < to; at++) if (values[at] === STALE_MARKER) return true;
  return false;
}

function keptOf({ times, values, from, to }: SeriesSampleRange): Int32Array {
  const kept: number[] = [];
  // A sample exactly at the end of a slot belongs to it, because query windows include their right edge.
  const slotAt = (at: number): number => Math.ceil((times[at] ?? 0) / BLOCK_SUMMARY_INTERVAL_MS);
  const isMarker = (at: number): boolean => at >= from && at < to && values[at] === STALE_MARKER;
  for (let at = from; at < to; at++) {
    const isEdge = at === from || at === to - 1 || slotAt(at) !== slotAt(at - 1) || slotAt(at) !== slotAt(at + 1);
    if (isEdge || isMarker(at - 1) || isMarker(at) || isMarker(at + 1)) kept.push(at);
  }
  return Int32Array.from(kept);
}

function columnOf(times: Float64Array, from: number, kept: Int32Array): BlockSummaryColumn {
  const counts = Float64Array.from(kept, (at, index) => at - (kept[index - 1] ?? from - 1));
  return {
    times: Float64Array.from(kept, (at) => times[at] ?? 0),
    counts,
    gapsMs: Float64Array.from(kept, (at, index) => (counts[index] === 1 ? 0 : (times[at] ?? 0) - (times[at - 1] ?? 0))),
  };
}

/** Returns, for each entry, the sum of the values that the counter lost to resets since the previous entry. */
function lossesOf({ values, from }: SeriesSampleRange, kept: Int32Array): Float64Array {
  const losses = new Float64Array(kept.length);
  let before = -Infinity;
  let at = from;
  for (let index = 0; index < kept.length; index++)
    for (; at <= (kept[index] ?? 0); at++) {
      const value = values[at] ?? 0;
      if (value === STALE_MARKER) continue;
      if (value < before) losses[index] = (losses[index] ?? 0) + before;
      before = value;
    }
  return losses;
}

function writeColumn(outline: BlockByteWriter, { times, counts, gapsMs }: BlockSummaryColumn): void {
  const content = new BlockByteWriter();
  const numbers = new BlockByteWriter();
  for (const column of [times, counts, gapsMs]) {
    numbers.length = 0;
    writeNumberColumn(numbers, column, 0, column.length);
    content.varint(numbers.length);
    content.append(numbers);
  }
  outline.varint(times.length);
  outline.varint(times[0] ?? 0);
  outline.varint(content.length);
  outline.append(content);
}

function readColumn(cursor: BlockByteCursor): BlockSummaryColumn {
  const count = cursor.varint();
  cursor.varint();
  const end = cursor.varint() + cursor.at;
  if (count < 1 || count > ENTRIES_MAX)
    throw new DamagedSeriesBlockError('an outline has an impossible number of times');
  const [times, counts, gapsMs] = [0, 1, 2].map(() => {
    const length = cursor.varint();
    const numbers = new Float64Array(count);
    readNumberColumn(cursor.data, cursor.at, count, numbers, 0);
    cursor.at += length;
    return numbers;
  }) as [Float64Array, Float64Array, Float64Array];
  cursor.at = end;
  return { times, counts, gapsMs };
}

/** Finds the series with these ids, which must be in ascending order. @throws DamagedSeriesBlockError */
export function findSeriesInBlockSummary(
  data: Uint8Array,
  ids: readonly number[],
  pool: TimeColumnCache<BlockSummaryColumn>,
): SeriesOffsets<BlockSummaryColumn> {
  const cursor = new BlockByteCursor(data);
  if (cursor.varint() !== VERSION) throw new DamagedSeriesBlockError('an outline has an unknown version');
  const columns = Array.from({ length: readBoundedCount(cursor, data.length) }, () => pool.read(cursor, readColumn));
  return findSeriesOffsets(cursor, { ids, columns, hasLosses: true });
}

/**
 * Whether the outline has the first and the last sample of every query window, meaning that no omitted sample is next
 * to a window edge.
 */
export function blockSummaryCoversWindowEdges(
  { times, counts, gapsMs }: BlockSummaryColumn,
  edges: QueryWindowEdges,
): boolean {
  const { firstMs, stepMs, steps, rangeMs } = edges;
  for (const [offsetMs, isLeft] of [
    [rangeMs, true],
    [0, false],
  ] as const) {
    let next = 0;
    for (let step = 0; step < steps; step++) {
      const edgeMs = firstMs + step * stepMs - offsetMs;
      while (next < times.length && (times[next] ?? 0) <= edgeMs) next++;
      if (next === times.length) break;
      if (counts[next] === 1) continue;
      if (!isLeft || (times[next] ?? 0) - (gapsMs[next] ?? 0) > edgeMs) return false;
    }
  }
  return true;
}
