/**
 * The time series interfaces that the store, the collectors and the queries share.
 * A staleness marker ("this series ended here") is the ordinary number `STALE_MARKER`, because JavaScript may lose the bits of
 * the NaN that Prometheus uses. Code that reads or writes Prometheus' own formats translates it (`STALE_NAN_BITS`).
 * Owns: the interfaces, and no data.
 * Read next: store.ts (the store behind them), ../promql/promql.ts (PromQL, which reads a `SeriesSource`).
 */
import type { ClockReading } from '#src/base/stored-time.ts';

/**
 * All labels of a series, with the metric name as `__name__`. An empty label equals a missing one, and is not stored.
 */
export type SeriesLabels = Readonly<Record<string, string>>;

/** The staleness marker: a denormal number whose bits spell "Stale", and which no metric has as its value. */
export const STALE_MARKER = 0x5374616c65 * Number.MIN_VALUE;
/** The NaN that stands for a stale marker in Prometheus' exposition, remote write and blocks. */
export const STALE_NAN_BITS = 0x7ff0000000000002n;

export interface TimeSeries {
  readonly labels: SeriesLabels;
  /**
   * A hash of the labels without the metric name. It is equal for series that differ only by name, and almost never for
   * others.
   */
  readonly unnamed?: number;
  /** The times in milliseconds since 1970, ascending. Series of one scrape may share the array: do not write to it. */
  readonly times: Float64Array;
  /**
   * One value for each timestamp. A stored series decodes them on every access, so read the property only once. It is a
   * getter, which `{ ...series }` does not copy.
   */
  readonly values: Float64Array;
  /**
   * Returns the values in the buffer `room`, which the next series overwrites, for a caller that reads one series at a
   * time. If this function is absent, there is nothing to decode.
   */
  valuesIn?(room: ScratchBuffer): Float64Array;
  /**
   * True if the values are known to never decrease and to contain no staleness marker, which saves scanning them. A
   * stored series sets this once its values have been read.
   */
  readonly rises?: boolean;
  /**
   * Present if samples that are not at an edge of the query's windows were omitted. For each remaining sample, the
   * number of original samples since the previous one, including itself. Series with the same `times` share the array.
   */
  readonly counts?: Float64Array | undefined;
  /**
   * Present with `counts` if the series has resets. Returns, for each sample, the sum of the values lost to counter
   * resets since the previous sample. `values` must be those of this series.
   */
  lossesIn?(values: Float64Array, room: ScratchBuffer): Float64Array;
  /** The batch of series that this one can be summed with. `place` is its index in the batch. */
  readonly counters?: SummableCounters;
  readonly place?: number;
}

/** Series of one metric that can be summed sample by sample while they are decoded. */
export interface SummableCounters {
  /** Returns all timestamps of the series at this index, including those outside the requested range. */
  wholeTimes(place: number): { times: Float64Array; counts?: Float64Array | undefined };
  /**
   * Returns the values for the timestamps of `wholeTimes`. Only the first `count` are decoded, and the rest are
   * arbitrary.
   */
  firstValues(place: number, count: number, room: ScratchBuffer): Float64Array;
  /**
   * Adds each member series' increases between samples to its sums. Returns one number per member: -1 if it was skipped
   * because it has a reset or non-decimal values, otherwise the sample index before which the counter may be near zero
   * at the start of a window (at most `ratio` times its increase).
   */
  addIncreases(asked: CounterSumRequest): Int32Array;
}

export interface CounterSumRequest {
  /** The indices of series that have the same timestamps. */
  members: Int32Array;
  /** For each member, the array of sums that it is added to, indexed by sample. */
  sums: readonly Float64Array[];
  ratio: number;
  /** The maximum number of samples in a window. */
  longest: number;
}

/**
 * The windows of a query that needs only the first and the last sample of each. A window covers the time after `end -
 * rangeMs` up to `end`.
 */
export interface QueryWindowEdges {
  /** The end of the first window. */
  readonly firstMs: number;
  /** The interval between windows, or 0 if all windows are the same. */
  readonly stepMs: number;
  readonly steps: number;
  readonly rangeMs: number;
}

/** A reusable buffer for the values of one series at a time. */
export class ScratchBuffer {
  #numbers = new Float64Array(0);
  #taken = this.#numbers;

  /** Returns an array of `count` numbers with arbitrary content. */
  take(count: number): Float64Array {
    if (this.#numbers.length < count) this.#numbers = new Float64Array(Math.ceil(count * 1.25));
    // Most series have as many samples as the one before.
    if (this.#taken.length !== count || this.#taken.buffer !== this.#numbers.buffer)
      this.#taken = this.#numbers.subarray(0, count);
    return this.#taken;
  }
}

export interface SeriesLabelMatcher {
  name: string;
  type: '=' | '!=' | '=~' | '!~';
  value: string;
}

export interface SeriesSelection {
  series: TimeSeries[];
  /** The nodes that did not respond. */
  missing: string[];
}

/** The series that a query reads: those of this node's store, or of the stores of all nodes merged. */
export interface SeriesSource {
  /**
   * Selects the samples with `fromMs` ≤ time ≤ `toMs`. With `edges`, samples that the caller does not need may be
   * omitted (see `counts`).
   * @throws SeriesSelectorError for an invalid regular expression
   */
  select(
    matchers: readonly SeriesLabelMatcher[],
    fromMs: number,
    toMs: number,
    edges?: QueryWindowEdges,
  ): Promise<SeriesSelection>;
}

export interface MetricSample {
  /**
   * The labels of the series. The store caches by object identity, so a collector that passes the same object on each
   * scrape saves most of the work.
   */
  labels: SeriesLabels;
  value: number;
}

/** The reason why a received sample is rejected. */
export type SampleRejectionReason =
  | 'older than the last one of its series'
  | 'one series too many'
  | 'the disk has no room';

/** How far ahead of the local clock the timestamps of pushed samples may be, as in Prometheus. */
export const PUSHED_SAMPLE_AHEAD_MS_MAX = 600_000;

export interface SeriesStoreStats {
  series: number;
  samples: number;
  /** The size of the series database file in bytes. */
  bytes: number;
  /** The time of the oldest samples, accurate to half an hour. */
  sinceMs: number;
  /**
   * The number of samples dropped since startup because they were older than the last sample of their series, or than
   * the open storage window.
   */
  outOfOrder: number;
  /** The number of samples rejected since the start because the series limit was reached. */
  refused: number;
  /** The reason why nothing is written at present, such as a full disk. */
  problem?: string;
}

export interface SeriesStore extends SeriesSource {
  /** Adds the samples of one scrape. Samples out of order or too old are dropped and counted. */
  append(timeMs: number, samples: Iterable<MetricSample>): void;
  /**
   * Adds pushed samples, which may be as old as the retention period. Calls `refused` for each sample that is not
   * stored, except for exact duplicates of stored samples.
   */
  appendSent(
    timeMs: number,
    samples: Iterable<MetricSample>,
    refused: (sample: MetricSample, why: SampleRejectionReason) => void,
  ): void;
  labelNames(matchers: readonly SeriesLabelMatcher[], fromMs: number, toMs: number): Promise<string[]>;
  labelValues(name: string, matchers: readonly SeriesLabelMatcher[], fromMs: number, toMs: number): Promise<string[]>;
  seriesOf(matchers: readonly SeriesLabelMatcher[], fromMs: number, toMs: number): Promise<SeriesLabels[]>;
  stats(): SeriesStoreStats;
  /** Runs maintenance: writes new samples, downsamples, and deletes by age and size. Call it every few seconds. */
  check(now: ClockReading): void;
  /** Writes pending samples, and closes the file. */
  close(): void;
}
