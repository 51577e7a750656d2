/**
 * The interfaces of time series, which the store, the collectors and the queries share.
 * A stale marker ("this series ended here") is the ordinary number `STALE`, for JavaScript may lose the bits of the NaN that Prometheus
 * uses. Code that reads or writes Prometheus' own formats translates it (`STALE_NAN_BITS`).
 * Owns: the interfaces, and no data.
 * Read next: store.ts (the store behind them), ../promql/promql.ts (PromQL, which reads a `Source`).
 */
import type { ClockReading } from '#src/base/stored-time.ts';

/** All labels of a series, its name as `__name__`. A label that is empty equals one that is missing, and is not stored. */
export type Labels = Readonly<Record<string, string>>;

/** The bits of the denormal number spell "Stale"; no metric has it as its value. */
export const STALE = 0x5374616c65 * Number.MIN_VALUE;
/** The NaN that stands for a stale marker in Prometheus' exposition, remote write and blocks. */
export const STALE_NAN_BITS = 0x7ff0000000000002n;

export interface Series {
  readonly labels: Labels;
  /** Equal for series that differ only by the metric's name, and hardly ever for others. */
  readonly unnamed?: number;
  /** The times in milliseconds since 1970, ascending. Series of one scrape may share the array: do not write to it. */
  readonly times: Float64Array;
  /**
   * One value for each time. A stored series decodes them at each access: read the property once, and by its name (`{ ...series }` has
   * none).
   */
  readonly values: Float64Array;
  /**
   * The same values, in memory that the next series with the same `room` reuses; for a reader of one series at a time. If
   * this function is absent, there is nothing to decode.
   */
  valuesIn?(room: Room): Float64Array;
  /**
   * True if it is known that no value is below its predecessor or a stale marker, which saves scanning them. A stored series knows
   * this once its values were read.
   */
  readonly rises?: boolean;
  /**
   * Present when samples were left out that are at no edge of the reader's windows: for each that is there, their number since the one before,
   * itself included. Series with the same `times` share the array.
   */
  readonly counts?: Float64Array | undefined;
  /**
   * With `counts`, if values fall: for each sample, the sum of the values after which a counter began again since the one before. `values` are
   * those of the series.
   */
  lossesIn?(values: Float64Array, room: Room): Float64Array;
  /** The series that can be added up with this one, and its place among them. */
  readonly counters?: Counters;
  readonly place?: number;
}

/** Series of one metric that can be added up while they are read, sample by sample. */
export interface Counters {
  /** All times of the series at this place, also those outside of the time that was asked for. */
  wholeTimes(place: number): { times: Float64Array; counts?: Float64Array | undefined };
  /** The values for these times, of which only the first `count` are read; the others are any numbers. */
  firstValues(place: number, count: number, room: Room): Float64Array;
  /**
   * Adds the increases between samples. Returns for each member -1 if it was not added, since it began again or has values of another kind;
   * else the place of the sample before which a window may begin so low that zero lies within `ratio` times its increase.
   */
  addIncreases(asked: CountersAsked): Int32Array;
}

export interface CountersAsked {
  /** The places of series that have the same times. */
  members: Int32Array;
  /** For each member the sums to which it is added, by the places of the samples. */
  sums: readonly Float64Array[];
  ratio: number;
  /** The most samples of a window. */
  longest: number;
}

/** The windows of a reader that needs only the first and the last sample of each: those after `end - rangeMs` up to `end`. */
export interface Edges {
  /** The end of the first window. */
  readonly firstMs: number;
  /** The distance of the windows; 0 when all are the same. */
  readonly stepMs: number;
  readonly steps: number;
  readonly rangeMs: number;
}

/** Memory for the values of one series at a time. */
export class Room {
  #numbers = new Float64Array(0);
  #taken = this.#numbers;

  /** Returns `count` numbers of any value. */
  take(count: number): Float64Array {
    if (this.#numbers.length < count) this.#numbers = new Float64Array(Math.ceil(count * 1.25));
    // Most series have as many samples as the one before.
    if (this.#taken.length !== count || this.#taken.buffer !== this.#numbers.buffer)
      this.#taken = this.#numbers.subarray(0, count);
    return this.#taken;
  }
}

export interface Matcher {
  name: string;
  type: '=' | '!=' | '=~' | '!~';
  value: string;
}

export interface Selection {
  series: Series[];
  /** Nodes that did not answer. */
  missing: string[];
}

/** The series that a query reads: those of this node's store, or of the stores of all nodes merged. */
export interface Source {
  /**
   * Samples with `fromMs` ≤ time ≤ `toMs`. With `edges`, samples that the reader does not need may be left out (see `counts`).
   * @throws SelectorProblem for an invalid regular expression
   */
  select(matchers: readonly Matcher[], fromMs: number, toMs: number, edges?: Edges): Promise<Selection>;
}

export interface Sample {
  /** The store remembers the object: a collector that passes the same one at each scrape saves most of the work. */
  labels: Labels;
  value: number;
}

/** Why a received sample is not kept. */
export type Refused = 'older than the last one of its series' | 'one series too many' | 'the disk has no room';

/** The time by which samples that others send may be ahead of this clock, as with Prometheus. */
export const SENT_AHEAD_MS_MAX = 600_000;

export interface StoreStats {
  series: number;
  samples: number;
  /** The size of the file. */
  bytes: number;
  /** The time from which on there are samples, to half an hour. */
  sinceMs: number;
  /** The samples dropped since the start because they were older than the last one of their series, or than the open window. */
  outOfOrder: number;
  /** The samples refused since the start because their series would have been one too many. */
  refused: number;
  /** The reason why nothing is written at present, such as a full disk. */
  problem?: string;
}

export interface SeriesStore extends Source {
  /** Adds the samples of one scrape. Samples out of order or too old are dropped and counted. */
  append(timeMs: number, samples: Iterable<Sample>): void;
  /**
   * Adds samples that were sent by others, which may be as old as the history. Calls `refused` for those that are not kept; one that is there
   * already, with the same value, is no such one.
   */
  appendSent(timeMs: number, samples: Iterable<Sample>, refused: (sample: Sample, why: Refused) => void): void;
  labelNames(matchers: readonly Matcher[], fromMs: number, toMs: number): Promise<string[]>;
  labelValues(name: string, matchers: readonly Matcher[], fromMs: number, toMs: number): Promise<string[]>;
  seriesOf(matchers: readonly Matcher[], fromMs: number, toMs: number): Promise<Labels[]>;
  stats(): StoreStats;
  /** Call it every few seconds: it writes what is new, thins, and deletes by age and size. */
  check(now: ClockReading): void;
  /** Writes what is new, and closes the file. */
  close(): void;
}
