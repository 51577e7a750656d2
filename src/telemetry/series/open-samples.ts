/**
 * The samples of the last few minutes, held in memory until their block is written.
 * The series of one scrape share their timestamps: a `TimeColumn` belongs to all series that have had every sample so
 * far. A series that misses a sample continues with a copy.
 */

import { STALE_MARKER } from './series.ts';

const FIRST_ROOM = 8;

export class TimeColumn {
  times = new Float64Array(FIRST_ROOM);
  length = 0;

  push(timeMs: number): void {
    if (this.length === this.times.length) this.times = enlarged(this.times);
    this.times[this.length++] = timeMs;
  }

  copy(length: number): TimeColumn {
    const column = new TimeColumn();
    column.times = new Float64Array(Math.max(FIRST_ROOM, length * 2));
    column.times.set(this.times.subarray(0, length));
    column.length = length;
    return column;
  }
}

export class InMemorySamples {
  column: TimeColumn;
  values = new Float64Array(FIRST_ROOM);
  /** The number of values, which never exceeds the number of timestamps in the column. */
  count = 0;
  /** The number of values that are in the journal. */
  written = 0;
  /** True while every value is finite, is not a staleness marker, and is not lower than the previous one. */
  rises = true;

  constructor(column: TimeColumn) {
    this.column = column;
  }

  get lastMs(): number {
    return this.count === 0 ? -Infinity : (this.column.times[this.count - 1] ?? 0);
  }

  /** Whether a sample with exactly this time and value exists. */
  has(timeMs: number, value: number): boolean {
    const at = this.column.times.subarray(0, this.count).lastIndexOf(timeMs);
    return at >= 0 && Object.is(this.values[at], value);
  }

  push(value: number): void {
    if (this.count === this.values.length) this.values = enlarged(this.values);
    if (this.rises && !follows(value, this.values[this.count - 1])) this.rises = false;
    this.values[this.count++] = value;
  }
}

/** Whether a value can follow another in a counter without a reset. */
function follows(value: number, before = -Infinity): boolean {
  return value >= before && Number.isFinite(value) && value !== STALE_MARKER;
}

function enlarged(numbers: Float64Array): Float64Array<ArrayBuffer> {
  const larger = new Float64Array(numbers.length * 2);
  larger.set(numbers);
  return larger;
}

/** Appends the samples of one timestamp. */
export class ScrapeAppender {
  readonly #timeMs: number;
  /** The time column for series that start with this scrape. */
  #fresh: TimeColumn | undefined;
  /** The last copy of a column, which other series that missed the same samples share. */
  #copied: { from: TimeColumn; length: number; column: TimeColumn } | undefined;

  constructor(timeMs: number) {
    this.#timeMs = timeMs;
  }

  /** Creates the in-memory sample buffer for a series that has none. */
  begin(): InMemorySamples {
    this.#fresh ??= this.#startColumn();
    return new InMemorySamples(this.#fresh);
  }

  #startColumn(): TimeColumn {
    const column = new TimeColumn();
    column.push(this.#timeMs);
    return column;
  }

  /** Appends a value. Returns false if the sample is not newer than the series' last one. */
  add(samples: InMemorySamples, value: number): boolean {
    const { column, count } = samples;
    if (this.#timeMs <= samples.lastMs) return false;
    if (count === column.length) column.push(this.#timeMs);
    else if (column.times[count] !== this.#timeMs || count !== column.length - 1)
      samples.column = this.#copy(column, count);
    samples.push(value);
    return true;
  }

  #copy(from: TimeColumn, length: number): TimeColumn {
    const copied = this.#copied;
    if (copied?.from === from && copied.length === length) return copied.column;
    const column = from.copy(length);
    column.push(this.#timeMs);
    this.#copied = { from, length, column };
    return column;
  }
}

/** Trims samples from the start or end of many series, while keeping their time columns shared. */
export class InMemorySampleTrimmer {
  readonly #columns = new Map<TimeColumn, Map<number, TimeColumn>>();

  /** Keeps the samples from index `from` up to but excluding `to`. */
  keep(samples: InMemorySamples, from: number, to: number): void {
    const known = this.#columns.get(samples.column) ?? new Map<number, TimeColumn>();
    this.#columns.set(samples.column, known);
    const key = from * 2 ** 24 + to;
    let column = known.get(key);
    if (column === undefined) {
      column = new TimeColumn();
      for (let at = from; at < to; at++) column.push(samples.column.times[at] ?? 0);
      known.set(key, column);
    }
    const kept = samples.values.slice(from, to);
    samples.values = new Float64Array(Math.max(FIRST_ROOM, kept.length));
    samples.values.set(kept);
    samples.column = column;
    samples.count = kept.length;
    samples.rises = kept.every((value, at) => follows(value, kept[at - 1]));
    samples.written = Math.min(Math.max(0, samples.written - from), kept.length);
  }
}
