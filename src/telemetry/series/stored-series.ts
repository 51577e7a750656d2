/** A series whose values are still encoded. */
import {
  NON_DECREASING_FIELD,
  RESET_LOSSES_OFFSET_FIELD,
  SERIES_OFFSET_FIELD_COUNT,
  type SeriesOffsets,
  TIME_COLUMN_FIELD,
  VALUES_OFFSET_FIELD,
} from './block.ts';
import type { CatalogSeries } from './catalog.ts';
import { readNumberColumn } from './numbers.ts';
import { ScratchBuffer, type SeriesLabels, STALE_MARKER, type SummableCounters, type TimeSeries } from './series.ts';

/** The timestamps of a series across all of its blocks and memory. */
export interface JoinedSeriesTimes {
  readonly times: Float64Array;
  readonly counts: Float64Array | undefined;
  /** The timestamps and counts before they were trimmed to the queried range. */
  readonly whole: { readonly times: Float64Array; readonly counts: Float64Array | undefined };
  /** The number of samples in the first block that are too old. */
  readonly skipped: number;
}

export class StoredSeries implements TimeSeries {
  readonly labels: SeriesLabels;
  readonly unnamed: number;
  readonly joined: JoinedSeriesTimes;
  readonly counters: SummableCounters & { readonly blocks: readonly SeriesOffsets[] };
  readonly place: number;
  /** The values in memory. The first `openCount` never change, but more may be appended. */
  readonly open: Float64Array | undefined;
  readonly openCount: number;
  readonly openRises: boolean;
  rises = false;

  /** `place` is the index of the series' entry in the blocks. */
  constructor(
    { labels, unnamed, open }: CatalogSeries,
    joined: JoinedSeriesTimes,
    counters: StoredSeries['counters'],
    place: number,
  ) {
    this.labels = labels;
    this.unnamed = unnamed;
    this.joined = joined;
    this.counters = counters;
    this.place = place;
    this.open = open?.values;
    this.openCount = open?.count ?? 0;
    this.openRises = open?.rises ?? true;
  }

  get times(): Float64Array {
    return this.joined.times;
  }

  get counts(): Float64Array | undefined {
    return this.joined.counts;
  }

  get values(): Float64Array {
    return this.valuesIn(new ScratchBuffer());
  }

  valuesIn(room: ScratchBuffer): Float64Array {
    const { skipped, times } = this.joined;
    const all = this.decode(room);
    return skipped === 0 && times.length === all.length ? all : all.subarray(skipped, skipped + times.length);
  }

  /**
   * Decodes all values, including those outside the requested range, and determines whether they only rise. Blocks that
   * start at or after `end` are skipped.
   */
  decode(room: ScratchBuffer, end = Infinity): Float64Array {
    const all = room.take(this.joined.whole.times.length);
    // Each block records whether its own values rise, so only block boundaries and the samples in memory are checked.
    let rises = true;
    let at = 0;
    const entry = this.place * SERIES_OFFSET_FIELD_COUNT;
    for (const { data, entries, columns } of this.counters.blocks) {
      const place = entries[entry + VALUES_OFFSET_FIELD] ?? -1;
      if (place < 0) continue;
      if (at >= end) return all;
      const length = columns[entries[entry + TIME_COLUMN_FIELD] ?? 0]?.times.length ?? 0;
      readNumberColumn(data, place, length, all, at);
      rises &&= entries[entry + NON_DECREASING_FIELD] !== 0 && (at === 0 || (all[at] ?? 0) >= (all[at - 1] ?? 0));
      at += length;
    }
    const { open, openCount } = this;
    if (open !== undefined && openCount > 0) {
      for (let index = 0; index < openCount; index++) all[at + index] = open[index] ?? 0;
      rises &&= this.openRises && (at === 0 || (all[at] ?? 0) >= (all[at - 1] ?? 0));
    }
    this.rises = rises;
    return all;
  }

  lossesIn(values: Float64Array, room: ScratchBuffer): Float64Array {
    const { skipped, whole } = this.joined;
    const all = whole.times.length;
    const losses = room.take(all).fill(0);
    const entry = this.place * SERIES_OFFSET_FIELD_COUNT;
    let at = 0;
    for (const { data, entries, columns, hasLosses } of this.counters.blocks) {
      if ((entries[entry + VALUES_OFFSET_FIELD] ?? -1) < 0) continue;
      const end = at + (columns[entries[entry + TIME_COLUMN_FIELD] ?? 0]?.times.length ?? 0);
      if (!hasLosses) addLosses(values, losses, { at, end, skipped });
      else {
        // A block outline stores the counter-reset losses within its block, but not a loss just before its first
        // sample.
        if (entries[entry + NON_DECREASING_FIELD] === 0)
          readNumberColumn(data, entries[entry + RESET_LOSSES_OFFSET_FIELD] ?? 0, end - at, losses, at);
        let first = at;
        while (first < end && values[first - skipped] === STALE_MARKER) first++;
        addLosses(values, losses, { at: first, end: Math.min(first + 1, end), skipped });
      }
      at = end;
    }
    addLosses(values, losses, { at, end: all, skipped });
    return skipped === 0 && values.length === all ? losses : losses.subarray(skipped, skipped + values.length);
  }
}

/**
 * Adds the counter reset loss before each sample from `at` up to but excluding `end`. `values` starts at the sample
 * with index `skipped`.
 */
function addLosses(
  values: Float64Array,
  losses: Float64Array,
  { at, end, skipped }: { at: number; end: number; skipped: number },
): void {
  let last = at - skipped - 1;
  while (last >= 0 && values[last] === STALE_MARKER) last--;
  let before = values[last] ?? -Infinity;
  for (let next = at; next < end; next++) {
    const value = values[next - skipped] ?? STALE_MARKER;
    if (value === STALE_MARKER) continue;
    if (value < before) losses[next] = (losses[next] ?? 0) + before;
    before = value;
  }
}
