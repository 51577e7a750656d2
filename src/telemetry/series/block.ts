/**
 * A block stores the samples of many series as one database value. Series that were scraped together have the same
 * timestamps, which are written only once.
 *
 *   block   = version, columns of times, series
 *   times   = count, first time, length in bytes, differences from one time to the next (numbers.ts)
 *   series  = count; for each: id (difference to the previous one), column, length in bytes × 2 + 1 if the values only rise;
 *             then all their values (numbers.ts)
 */
import { BlockByteCursor, BlockByteWriter, DamagedSeriesBlockError } from './bytes.ts';
import { isDecimalColumnEncoding, readNumberColumn, writeNumberColumn } from './numbers.ts';
import { STALE_MARKER } from './series.ts';

/** The block format version. Version 1, which had fewer column encodings, can still be read. */
const VERSION = 2;
/**
 * The maximum number of timestamps in all columns of a block. A damaged block could otherwise request more memory than
 * exists.
 */
const TIMES_MAX = 2 ** 24;

/**
 * The samples of a series from index `from` up to but excluding `to`. Ranges with equal timestamps should share one
 * array.
 */
export interface SeriesSampleRange {
  readonly id: number;
  readonly times: Float64Array;
  readonly values: Float64Array;
  readonly from: number;
  readonly to: number;
}

/** Encodes a block. `parts` must be sorted by id, and each must have at least one sample. */
export function encodeSeriesBlock(parts: readonly SeriesSampleRange[]): Uint8Array {
  const columns = new Columns();
  const directory = new BlockByteWriter();
  const all = new BlockByteWriter();
  let lastId = 0;
  for (const { id, times, values, from, to } of parts) {
    const start = all.length;
    writeNumberColumn(all, values, from, to);
    directory.varint(id - lastId);
    directory.varint(columns.indexOf(times, from, to));
    directory.varint((all.length - start) * 2 + Number(isNonDecreasingSeries(values, from, to)));
    lastId = id;
  }
  const block = new BlockByteWriter();
  block.octet(VERSION);
  columns.write(block);
  block.varint(parts.length);
  block.append(directory);
  block.append(all);
  return block.take();
}

/** Whether the values never decrease and contain no staleness marker. */
export function isNonDecreasingSeries(values: Float64Array, from: number, to: number): boolean {
  let before = -Infinity;
  for (let at = from; at < to; at++) {
    const value = values[at] ?? 0;
    if (value < before || value === STALE_MARKER) return false;
    before = value;
  }
  return true;
}

class Columns {
  readonly #found = new Map<Float64Array, Map<number, number>>();
  readonly #list: { times: Float64Array; from: number; to: number }[] = [];
  #last = -1;

  indexOf(times: Float64Array, from: number, to: number): number {
    // Most series have the same timestamps as the previous one.
    const last = this.#list[this.#last];
    if (last !== undefined && last.times === times && last.from === from && last.to === to) return this.#last;
    const known = this.#found.get(times) ?? new Map<number, number>();
    this.#found.set(times, known);
    const key = from * 2 ** 24 + to;
    const index = known.get(key) ?? this.#list.push({ times, from, to }) - 1;
    known.set(key, index);
    this.#last = index;
    return index;
  }

  write(block: BlockByteWriter): void {
    block.varint(this.#list.length);
    const numbers = new BlockByteWriter();
    for (const { times, from, to } of this.#list) {
      const differences = new Float64Array(to - from - 1);
      for (let at = from + 1; at < to; at++) differences[at - from - 1] = (times[at] ?? 0) - (times[at - 1] ?? 0);
      numbers.length = 0;
      writeNumberColumn(numbers, differences, 0, differences.length);
      block.varint(to - from);
      block.varint(times[from] ?? 0);
      block.varint(numbers.length);
      block.append(numbers);
    }
  }
}

/** One series of a block that has been read. Its values are still encoded. */
export interface EncodedSeries {
  readonly id: number;
  readonly times: Float64Array;
  readonly data: Uint8Array;
  readonly at: number;
}

/**
 * A cache of decoded time columns. The blocks of all metrics from one scrape have equal time columns. These are decoded
 * into one shared object, so that results computed from it can be reused for all their series.
 */
export class TimeColumnCache<Column> {
  /** The columns with their encoded bytes, keyed by first timestamp and length. */
  readonly #known = new Map<number, { code: Uint8Array; column: Column }>();

  /**
   * Returns the column at the cursor, from the cache if possible. Its encoding starts with the count, the first
   * timestamp and the length of the rest.
   */
  read(cursor: BlockByteCursor, decode: (cursor: BlockByteCursor) => Column): Column {
    const start = cursor.at;
    const count = cursor.varint();
    const first = cursor.varint();
    const length = cursor.varint();
    const end = cursor.at + length;
    const key = first * COUNTS + (count % COUNTS);
    const known = this.#known.get(key);
    if (known !== undefined && isEqual(known.code, cursor.data, start, end)) {
      cursor.at = end;
      return known.column;
    }
    cursor.at = start;
    const column = decode(cursor);
    this.#known.set(key, { code: cursor.data.subarray(start, end), column });
    return column;
  }
}

/** The times that some series of a block share. */
export interface BlockTimeColumn {
  readonly times: Float64Array;
  /**
   * Present only in a block outline (outline.ts). For each entry, the number of samples since the previous entry,
   * including the entry itself.
   */
  readonly counts?: Float64Array;
}

/** The locations in a block of the values of some series, indexed by each series' position in a list of ids. */
export interface SeriesOffsets<C extends BlockTimeColumn = BlockTimeColumn> {
  readonly data: Uint8Array;
  readonly columns: readonly C[];
  /** `SERIES_OFFSET_FIELD_COUNT` numbers for each series. */
  readonly entries: Int32Array;
  /** The column shared by all series, if every series is in the block and uses the same one. */
  readonly only: C | undefined;
  /** True if the data is a block outline, which also stores the amounts that counters lost to resets. */
  readonly hasLosses: boolean;
}

/**
 * The number of fields in an entry: the offset of the values (-1 if the series is not in the block), the column index,
 * whether the values rise, and the offset of the losses.
 */
export const SERIES_OFFSET_FIELD_COUNT = 4;
export const [VALUES_OFFSET_FIELD, TIME_COLUMN_FIELD, NON_DECREASING_FIELD, RESET_LOSSES_OFFSET_FIELD] = [
  0, 1, 2, 3,
] as const;
/**
 * The value of the `NON_DECREASING_FIELD` field for values that only rise and are integers or decimals, and therefore finite. It is 1
 * for other rising values, and 0 for values that fall.
 */
export const NON_DECREASING_FINITE_MARKER = 2;

/**
 * The multiplier in the time column cache's key, which combines a millisecond timestamp and a column length in one safe
 * integer.
 */
const COUNTS = 4096;

function isEqual(code: Uint8Array, data: Uint8Array, from: number, to: number): boolean {
  if (code.length !== to - from || to > data.length) return false;
  for (let at = 0; at < code.length; at++) if (code[at] !== data[from + at]) return false;
  return true;
}

/** Reads all series. @throws DamagedSeriesBlockError */
export function readSeriesBlock(
  data: Uint8Array,
  pool: TimeColumnCache<BlockTimeColumn> = new TimeColumnCache(),
): EncodedSeries[] {
  const cursor = new BlockByteCursor(data);
  const columns = readColumns(cursor, pool);
  const count = readBoundedCount(cursor, data.length);
  const found: { -readonly [K in keyof EncodedSeries]: EncodedSeries[K] }[] = [];
  let id = 0;
  let offset = 0;
  for (let index = 0; index < count; index++) {
    id += cursor.varint();
    const times = columns[cursor.varint()]?.times;
    const code = cursor.varint();
    if (times === undefined) throw new DamagedSeriesBlockError('a block has no times for a series');
    found.push({ id, times, data, at: offset });
    offset += Math.floor(code / 2);
  }
  if (cursor.at + offset > data.length) throw new DamagedSeriesBlockError('a block ends too early');
  for (const stored of found) stored.at += cursor.at;
  return found;
}

/** Finds the series with these ids, which must be in ascending order. @throws DamagedSeriesBlockError */
export function findSeriesInBlock(
  data: Uint8Array,
  ids: readonly number[],
  pool: TimeColumnCache<BlockTimeColumn>,
): SeriesOffsets {
  const cursor = new BlockByteCursor(data);
  return findSeriesOffsets(cursor, { ids, columns: readColumns(cursor, pool), hasLosses: false });
}

/** Reads the list of series that follows the columns. @throws DamagedSeriesBlockError */
export function findSeriesOffsets<C extends BlockTimeColumn>(
  cursor: BlockByteCursor,
  { ids, columns, hasLosses }: { ids: readonly number[]; columns: readonly C[]; hasLosses: boolean },
): SeriesOffsets<C> {
  const { data } = cursor;
  const entries = new Int32Array(ids.length * SERIES_OFFSET_FIELD_COUNT).fill(-1);
  const count = readBoundedCount(cursor, data.length);
  let id = 0;
  let offset = 0;
  let next = 0;
  let found = 0;
  let different = 0;
  for (let index = 0; index < count; index++) {
    id += cursor.varint();
    const column = cursor.varint();
    const code = cursor.varint();
    if (column >= columns.length) throw new DamagedSeriesBlockError('a block has no times for a series');
    if (code > data.length * 2) throw new DamagedSeriesBlockError('a block ends too early');
    while ((ids[next] ?? Infinity) < id) next++;
    const length = code >>> 1;
    if (ids[next] === id) {
      const entry = next * SERIES_OFFSET_FIELD_COUNT;
      entries[entry + VALUES_OFFSET_FIELD] = offset;
      entries[entry + TIME_COLUMN_FIELD] = column;
      entries[entry + NON_DECREASING_FIELD] = code & 1;
      entries[entry + RESET_LOSSES_OFFSET_FIELD] = offset + length;
      found++;
      if (column !== entries[TIME_COLUMN_FIELD]) different++;
    }
    offset += length;
    if (hasLosses && (code & 1) === 0) offset += cursor.varint();
  }
  const start = cursor.at;
  if (start + offset > data.length) throw new DamagedSeriesBlockError('a block ends too early');
  for (let entry = 0; entry < entries.length; entry += SERIES_OFFSET_FIELD_COUNT) {
    const place = entries[entry + VALUES_OFFSET_FIELD] ?? 0;
    if (place < 0) continue;
    entries[entry + VALUES_OFFSET_FIELD] = place + start;
    if (entries[entry + NON_DECREASING_FIELD] === 1 && isDecimalColumnEncoding(data[place + start] ?? 0))
      entries[entry + NON_DECREASING_FIELD] = NON_DECREASING_FINITE_MARKER;
    entries[entry + RESET_LOSSES_OFFSET_FIELD] = (entries[entry + RESET_LOSSES_OFFSET_FIELD] ?? 0) + start;
  }
  const isUniform = found === ids.length && different === 0;
  return { data, columns, entries, only: isUniform ? columns[entries[TIME_COLUMN_FIELD] ?? 0] : undefined, hasLosses };
}

/** Reads the version and the columns of times. */
function readColumns(cursor: BlockByteCursor, pool: TimeColumnCache<BlockTimeColumn>): BlockTimeColumn[] {
  const version = cursor.varint();
  if (version < 1 || version > VERSION) throw new DamagedSeriesBlockError('a block has an unknown version');
  let room = TIMES_MAX;
  return Array.from({ length: readBoundedCount(cursor, cursor.data.length) }, () => {
    const column = pool.read(cursor, (at) => ({ times: readTimes(at, room) }));
    room -= column.times.length;
    if (room < 0) throw new DamagedSeriesBlockError('a block has an impossible number of times');
    return column;
  });
}

function readTimes(cursor: BlockByteCursor, room: number): Float64Array {
  const count = cursor.varint();
  let time = cursor.varint();
  const length = cursor.varint();
  if (count < 1 || count > room) throw new DamagedSeriesBlockError('a block has an impossible number of times');
  const times = new Float64Array(count);
  readNumberColumn(cursor.data, cursor.at, count - 1, times, 1);
  cursor.at += length;
  times[0] = time;
  for (let at = 1; at < count; at++) times[at] = time += times[at] ?? 0;
  return times;
}

export function readBoundedCount(cursor: BlockByteCursor, max: number): number {
  const count = cursor.varint();
  if (count > max) throw new DamagedSeriesBlockError('a block has an impossible number of entries');
  return count;
}

export function decodeSeriesValues({ times, data, at }: EncodedSeries): Float64Array {
  const values = new Float64Array(times.length);
  readNumberColumn(data, at, times.length, values, 0);
  return values;
}
