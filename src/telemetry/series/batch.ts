/**
 * The series of one metric that a selector found, with the blocks that hold their values. The counters of a batch can
 * be summed while they are decoded, so `sum(rate(x[5m]))` computes its windows once for the sum rather than for each
 * series.
 */
import {
  NON_DECREASING_FINITE_MARKER,
  NON_DECREASING_FIELD,
  SERIES_OFFSET_FIELD_COUNT,
  type SeriesOffsets,
  TIME_COLUMN_FIELD,
  VALUES_OFFSET_FIELD,
} from './block.ts';
import { addCounterIncreases, columnEndValues } from './increases.ts';
import type { CounterSumRequest, ScratchBuffer, SummableCounters } from './series.ts';
import type { StoredSeries } from './stored-series.ts';

export class SeriesBatch implements SummableCounters {
  readonly blocks: readonly SeriesOffsets[];
  /** The series, in the order of their entries in the blocks. */
  readonly series: StoredSeries[] = [];

  constructor(blocks: readonly SeriesOffsets[]) {
    this.blocks = blocks;
  }

  wholeTimes(place: number): { times: Float64Array; counts: Float64Array | undefined } {
    return this.series[place]!.joined.whole;
  }

  firstValues(place: number, count: number, room: ScratchBuffer): Float64Array {
    return this.series[place]!.decode(room, count);
  }

  addIncreases(asked: CounterSumRequest): Int32Array {
    const addition = new Addition(this, asked);
    for (const block of this.blocks) addition.addBlock(block);
    addition.addOpen();
    return addition.result();
  }
}

/** Sums several series that have the same timestamps, block by block. */
class Addition {
  readonly #batch: SeriesBatch;
  readonly #asked: CounterSumRequest;
  /**
   * For each series, the sample index before which it may be near zero (see `#nearZeroUntil`), or -1 if it is not
   * added.
   */
  readonly #until: Int32Array;
  /** The last value of each series so far. */
  readonly #last: Float64Array;
  /** The first value of each series in each block. */
  readonly #firsts: Float64Array;
  /** The index of the first sample of each block. */
  readonly #starts: number[] = [];
  /** The index of the next sample. */
  #at = 0;

  constructor(batch: SeriesBatch, asked: CounterSumRequest) {
    this.#batch = batch;
    this.#asked = asked;
    const { members } = asked;
    this.#until = new Int32Array(members.length);
    for (let member = 0; member < members.length; member++)
      if (!this.#countsUp(members[member] ?? 0)) this.#until[member] = -1;
    this.#last = new Float64Array(members.length);
    this.#firsts = new Float64Array(members.length * (batch.blocks.length + 1));
  }

  /**
   * Whether a counter has only integer or decimal values, and no reset within a block or in memory. These properties
   * are recorded per block rather than per time range, which does not affect a query's result.
   */
  #countsUp(place: number): boolean {
    const { series, blocks } = this.#batch;
    if (series[place]?.openRises !== true) return false;
    const entry = place * SERIES_OFFSET_FIELD_COUNT;
    for (const { entries } of blocks)
      if (
        entries[entry + NON_DECREASING_FIELD] !== NON_DECREASING_FINITE_MARKER &&
        (entries[entry + VALUES_OFFSET_FIELD] ?? -1) >= 0
      )
        return false;
    return true;
  }

  addBlock({ data, entries, columns }: SeriesOffsets): void {
    const { members, sums } = this.#asked;
    const until = this.#until;
    const last = this.#last;
    const at = this.#at;
    const any = (members[0] ?? 0) * SERIES_OFFSET_FIELD_COUNT;
    // Checking one series is enough: all have the same timestamps, and therefore the same time columns.
    if ((entries[any + VALUES_OFFSET_FIELD] ?? -1) < 0) return;
    const length = columns[entries[any + TIME_COLUMN_FIELD] ?? 0]?.times.length ?? 0;
    const row = this.#starts.length * members.length;
    for (let member = 0; member < members.length; member++) {
      if ((until[member] ?? 0) < 0) continue;
      const own = sums[member]!;
      const place = entries[(members[member] ?? 0) * SERIES_OFFSET_FIELD_COUNT + VALUES_OFFSET_FIELD] ?? 0;
      addCounterIncreases(data, place, length, own, at, 1);
      const first = columnEndValues[0] ?? 0;
      if (at > 0 && first < (last[member] ?? 0)) {
        addCounterIncreases(data, place, length, own, at, -1);
        this.#takeAway(member);
        continue;
      }
      if (at > 0) own[at] = (own[at] ?? 0) + first - (last[member] ?? 0);
      this.#firsts[row + member] = first;
      last[member] = columnEndValues[1] ?? 0;
    }
    this.#starts.push(at);
    this.#at = at + length;
  }

  /** Adds the samples that are still in memory. */
  addOpen(): void {
    const { members, sums } = this.#asked;
    const { series } = this.#batch;
    const at = this.#at;
    const count = series[members[0] ?? 0]?.openCount ?? 0;
    if (count === 0) return;
    const row = this.#starts.length * members.length;
    for (let member = 0; member < members.length; member++) {
      const values = series[members[member] ?? 0]?.open;
      if (values === undefined || (this.#until[member] ?? 0) < 0) continue;
      const own = sums[member]!;
      const first = values[0] ?? 0;
      let before = at > 0 ? (this.#last[member] ?? 0) : first;
      if (first < before) {
        this.#takeAway(member);
        continue;
      }
      for (let next = 0; next < count; next++) {
        const value = values[next] ?? 0;
        if (value !== before) own[at + next] = (own[at + next] ?? 0) + value - before;
        before = value;
      }
      this.#firsts[row + member] = first;
      this.#last[member] = before;
    }
    this.#starts.push(at);
    this.#at = at + count;
  }

  /** Subtracts a counter from the sums again, because it was reset between two blocks. */
  #takeAway(member: number): void {
    const entry = (this.#asked.members[member] ?? 0) * SERIES_OFFSET_FIELD_COUNT;
    const own = this.#asked.sums[member]!;
    let at = 0;
    let last = 0;
    for (const { data, entries, columns } of this.#batch.blocks) {
      const place = entries[entry + VALUES_OFFSET_FIELD] ?? -1;
      if (place < 0) continue;
      if (at === this.#at) break;
      const length = columns[entries[entry + TIME_COLUMN_FIELD] ?? 0]?.times.length ?? 0;
      addCounterIncreases(data, place, length, own, at, -1);
      if (at > 0) own[at] = (own[at] ?? 0) - ((columnEndValues[0] ?? 0) - last);
      last = columnEndValues[1] ?? 0;
      at += length;
    }
    this.#until[member] = -1;
  }

  result(): Int32Array {
    const until = this.#until;
    for (let member = 0; member < until.length; member++)
      if (until[member] === 0) until[member] = this.#nearZeroUntil(member);
    return until;
  }

  /**
   * Returns the sample index before which the counter may be near zero at the start of a query window, meaning at most
   * `ratio` times its increase in that window.
   */
  #nearZeroUntil(member: number): number {
    const { ratio, longest, members } = this.#asked;
    const firsts = this.#firsts;
    const starts = this.#starts;
    const last = this.#last[member] ?? 0;
    const lowest = firsts[member] ?? 0;
    if (lowest >= ratio * (last - lowest)) return 0;
    let beyond = starts.length;
    for (let block = starts.length - 1; block >= 0; block--) {
      const end = starts[block + 1] ?? this.#at;
      // Find the first block that no query window starting in this block can reach.
      while (beyond > block + 1 && (starts[beyond - 1] ?? 0) >= end + longest) beyond--;
      const first = firsts[block * members.length + member] ?? 0;
      const highest = beyond < starts.length ? (firsts[beyond * members.length + member] ?? 0) : last;
      if (first < ratio * (highest - first)) return end;
    }
    return 0;
  }
}
