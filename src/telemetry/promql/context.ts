/** The context that all parts of an evaluation share. */
import type { SeriesSource } from '../series/series.ts';
import type { PromqlRow } from './rows.ts';
import { PromqlQueryError } from './problems.ts';
import type { PromqlExpression } from './tree.ts';
import type { QueryStepGrid } from './windows.ts';
import { TimeSlicer } from '#src/base/slices.ts';
import type { Clock } from '#src/base/ports/clock.ts';

export interface PromqlQueryBounds {
  readonly startMs: number;
  readonly endMs: number;
}

export interface PromqlContext {
  readonly source: SeriesSource;
  readonly limits: PromqlQueryLimits;
  readonly budget: PromqlQueryBudget;
  /** The time range of the whole query, for `@ start()` and `@ end()`. */
  readonly times: PromqlQueryBounds;
  /** The cluster nodes that did not respond. */
  readonly missing: Set<string>;
  readonly warnings: Set<string>;
  /** Evaluates an expression of type instant vector. */
  vector(expression: PromqlExpression, grid: QueryStepGrid): Promise<PromqlRow[]>;
  /** Evaluates an expression of type scalar, giving one value per step. */
  scalar(expression: PromqlExpression, grid: QueryStepGrid): Promise<Float64Array>;
}

export function warnIfInvalidQuantile(values: Float64Array, context: PromqlContext): void {
  const wrong = values.find((value) => !(value >= 0 && value <= 1));
  if (wrong !== undefined)
    context.warnings.add(`PromQL warning: quantile value should be between 0 and 1, got ${wrong}`);
}

/** The number of cells (values of one series at one step) that are computed between two clock checks. */
const CELLS_A_SLICE = 200_000;

/**
 * Enforces the limits of a running query: how many values it holds at once, how long it runs, and how long it may block
 * the event loop.
 */
export class PromqlQueryBudget {
  readonly #limits: PromqlQueryLimits;
  readonly #slices: TimeSlicer;
  readonly #beganMs: number;
  #numbers = 0;

  constructor(limits: PromqlQueryLimits) {
    this.#limits = limits;
    this.#slices = new TimeSlicer(limits.clock, CELLS_A_SLICE);
    this.#beganMs = limits.clock.monotonicMs();
  }

  /** Adds to the number of values that the query holds. @throws PromqlQueryError if there are too many */
  hold(numbers: number): void {
    this.#numbers += numbers;
    if (this.#numbers > this.#limits.samplesMax)
      throw new PromqlQueryError(
        'execution',
        `query processing would load too many samples into memory in query execution (more than ${this.#limits.samplesMax}): ` +
          'choose fewer series by more labels, a shorter range or a larger step',
      );
  }

  release(numbers: number): void {
    this.#numbers -= numbers;
  }

  /**
   * Yields to the event loop when due. Call it after each piece of work. It returns undefined if no pause is due, so
   * that short queries need no promises.
   */
  pause(cells: number): Promise<void> | undefined {
    if (!this.#slices.isOver(cells)) return undefined;
    this.check();
    return this.#slices.next();
  }

  /** Checks that the query may continue. @throws PromqlQueryError if it was canceled or has timed out */
  check(): void {
    const { clock, signal, timeoutMs } = this.#limits;
    if (signal?.aborted) throw new PromqlQueryError('canceled', 'query was canceled in expression evaluation');
    if (clock.monotonicMs() - this.#beganMs > timeoutMs)
      throw new PromqlQueryError('timeout', `query timed out in expression evaluation after ${timeoutMs / 1000} s`);
  }
}

/** The resource limits of one query. */
export interface PromqlQueryLimits {
  /** The clock for the timeout, and for letting other work run during long queries. */
  clock: Clock;
  /** Cancels the query, for instance when the client disconnects. */
  signal?: AbortSignal;
  /** The maximum number of values that one query may hold at once, counting samples read and points computed. */
  samplesMax: number;
  /** The maximum number of series that one selector may match. */
  seriesMax: number;
  /** The maximum number of points per series in a range query. */
  stepsMax: number;
  timeoutMs: number;
  /** How far back a selector looks for the newest sample. */
  lookbackMs: number;
  /** The step of a subquery that specifies none, which is the default rule interval. */
  subqueryStepMs: number;
}

export const PROMQL_QUERY_LIMITS: Omit<PromqlQueryLimits, 'clock'> = {
  samplesMax: 10_000_000,
  seriesMax: 200_000,
  stepsMax: 11_000,
  timeoutMs: 120_000,
  lookbackMs: 300_000,
  subqueryStepMs: 60_000,
};
