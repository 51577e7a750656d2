/**
 * Caches the results of range queries, except for the most recent steps. A dashboard repeats its queries every half
 * minute, and then only the last steps are evaluated. Steps are evaluated independently, so cached and fresh parts can
 * be concatenated.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { QueryResultPoint } from '../promql/answer.ts';
import { evaluatePromql, type PromqlQueryLimits, type PromqlResult } from '../promql/promql.ts';
import type { PromqlExpression } from '../promql/tree.ts';
import { seriesKeyOf } from '../series/labels.ts';
import type { SeriesLabels, SeriesSource } from '../series/series.ts';

/** Steps newer than this are always evaluated again, because samples may arrive late and a node may have been slow. */
const UNSURE_MS = 5 * 60_000;
/**
 * The time after which all steps are evaluated again, because an agent that was disconnected may deliver samples from
 * hours ago.
 */
const REMEMBERED_MS_MAX = 10 * 60_000;
const BYTES_MAX = 20 * MIB;
const POINT_BYTES = 100;
/** Estimates the memory of a cached series: its key, labels, wrapper objects and points. */
const seriesBytes = (key: string, points: number): number => 200 + 4 * key.length + points * POINT_BYTES;
/** Queries longer than this are not cached. */
const QUERY_CHARS_MAX = 10_000;

export interface QueryTimeRange {
  startMs: number;
  endMs: number;
  stepMs: number;
}

interface Remembered {
  /** The time when all steps were evaluated. */
  evaluatedMs: number;
  /** The first and the last step. */
  fromMs: number;
  toMs: number;
  series: ReadonlyMap<string, { metric: SeriesLabels; values: QueryResultPoint[] }>;
}

export interface RangeQueryCache {
  /**
   * Evaluates a range query. `scope` identifies everything that affects the result other than the query and its time
   * range. @throws PromqlQueryError
   */
  evaluate(asked: {
    expression: PromqlExpression;
    query: string;
    scope: string;
    time: QueryTimeRange;
    source: SeriesSource;
    limits: PromqlQueryLimits;
  }): Promise<PromqlResult>;
}

export function createRangeQueryCache(clock: Clock): RangeQueryCache {
  const all = new BoundedCache<string, Remembered>({ bytesMax: BYTES_MAX, idle: { clock, ms: REMEMBERED_MS_MAX } });

  function keep(key: string, answer: PromqlResult, { startMs, stepMs }: QueryTimeRange, evaluatedMs: number): void {
    all.delete(key);
    const untilMs = clock.wallMs() - UNSURE_MS;
    const toMs = startMs + Math.floor((untilMs - startMs) / stepMs) * stepMs;
    // A result that lacks some nodes is not cached, because it would stay wrong after they return.
    if (answer.resultType !== 'matrix' || answer.missing.length > 0 || answer.warnings.length > 0 || toMs < startMs)
      return;
    const series: Remembered['series'] = new Map(
      answer.result.map(({ metric, values }) => [
        seriesKeyOf(metric),
        { metric, values: between(values, startMs, toMs) },
      ]),
    );
    const bytes = series.entries().reduce((sum, [labels, { values }]) => sum + seriesBytes(labels, values.length), 0);
    all.set(key, { evaluatedMs, fromMs: startMs, toMs, series }, bytes);
  }

  return {
    async evaluate({ expression, query, scope, time, source, limits }) {
      const { startMs, endMs, stepMs } = time;
      const steps = (endMs - startMs) / stepMs;
      // An invalid range is left to the evaluator, which rejects it.
      const isRange = steps >= 0 && steps <= limits.stepsMax;
      if (!isRange || query.length > QUERY_CHARS_MAX || !isRepeatable(expression))
        return await evaluatePromql(expression, time, source, limits);
      const key = JSON.stringify([query, scope, stepMs, startMs % stepMs]);
      const known = all.get(key);
      const nowMs = clock.wallMs();
      // If the clock was set back, the cache may hold steps that are now in the future.
      const isUsable =
        known !== undefined &&
        known.fromMs <= startMs &&
        known.toMs >= startMs &&
        known.toMs <= nowMs &&
        nowMs - known.evaluatedMs < REMEMBERED_MS_MAX;
      const nextMs = isUsable ? known.toMs + stepMs : startMs;
      if (isUsable && nextMs > endMs) return joined(known, undefined, time);
      const fresh = await evaluatePromql(expression, { ...time, startMs: nextMs }, source, limits);
      const answer = isUsable ? joined(known, fresh, time) : fresh;
      keep(key, answer, time, isUsable ? known.evaluatedMs : nowMs);
      return answer;
    },
  };
}

/**
 * Whether a query gives the same result for a step whenever it is evaluated. With `@` the result depends on the query's
 * range, and with a negative offset on later samples.
 */
function isRepeatable(node: unknown): boolean {
  if (typeof node !== 'object' || node === null) return true;
  const { shift } = node as { shift?: { offsetMs: number; at?: unknown } };
  if (shift !== undefined && (shift.at !== undefined || shift.offsetMs < 0)) return false;
  return Object.values(node).every((part) => isRepeatable(part));
}

/** The points from one time to another, both included. */
function between(values: readonly QueryResultPoint[], fromMs: number, toMs: number): QueryResultPoint[] {
  return values.filter(([seconds]) => seconds * 1000 >= fromMs - 0.5 && seconds * 1000 <= toMs + 0.5);
}

/** Prepends the cached steps to the fresh ones. The series are sorted by labels, as in every range query. */
function joined(known: Remembered, fresh: PromqlResult | undefined, { startMs, endMs }: QueryTimeRange): PromqlResult {
  const series = new Map(
    Array.from(known.series, ([key, { metric, values }]) => [key, { metric, values: between(values, startMs, endMs) }]),
  );
  for (const one of fresh?.resultType === 'matrix' ? fresh.result : []) {
    const key = seriesKeyOf(one.metric);
    const before = series.get(key);
    if (before === undefined) series.set(key, one);
    else before.values.push(...one.values);
  }
  const result = [...series]
    .filter(([, { values }]) => values.length > 0)
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([, one]) => one);
  return { resultType: 'matrix', result, warnings: fresh?.warnings ?? [], missing: fresh?.missing ?? [] };
}
