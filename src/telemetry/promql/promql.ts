/**
 * PromQL, the query language of Prometheus, for float series. The semantics are those of Prometheus 3, in which a range
 * excludes its left boundary.
 * Owns: parsing, evaluation and formatting of expressions.
 * Never: the store; samples are read only through a `SeriesSource`.
 * Read next: read.ts (text → tree), evaluate.ts (tree → rows), call.ts (functions).
 */
import { RegexpError } from '#src/base/re2.ts';
import { SeriesSelectorError } from '../series/matchers.ts';
import type { SeriesSource } from '../series/series.ts';
import { type QueryResult, toMatrixResult, toQueryResultPoint, toVectorResult } from './answer.ts';
import { promqlTypeOf } from './check.ts';
import { type PromqlContext, PromqlQueryBudget, type PromqlQueryLimits } from './context.ts';
import { createPromqlContext } from './evaluate.ts';
import { PromqlQueryError } from './problems.ts';
import { rangeVectorWindows, readRangeVector } from './read-series.ts';
import { parsePromql } from './read.ts';
import { type PromqlExpression, stripParentheses } from './tree.ts';
import { findWindowIndexRanges, type QueryStepGrid } from './windows.ts';

export { formatPromqlQuery } from './format.ts';
export { PROMQL_QUERY_LIMITS, type PromqlQueryLimits } from './context.ts';
export { PromqlQueryError } from './problems.ts';
export { parsePromql as readExpression, type PromqlExpression as Expression };

/** The time of an instant query, or of a range query with both ends included. */
export type QueryTime = { timeMs: number } | { startMs: number; endMs: number; stepMs: number };

export type PromqlResult = QueryResult & {
  warnings: string[];
  /** The nodes that did not respond, whose series may be missing. */
  missing: string[];
};

/**
 * Evaluates a query, given as text or, as for rules, already parsed. @throws PromqlQueryError with the error type of
 * Prometheus' HTTP API
 */
export async function evaluatePromql(
  query: string | PromqlExpression,
  time: QueryTime,
  source: SeriesSource,
  limits: PromqlQueryLimits,
): Promise<PromqlResult> {
  const grid = gridOf(time, limits);
  const expression = typeof query === 'string' ? parsePromql(query) : query;
  const context = createPromqlContext({
    source,
    limits,
    budget: new PromqlQueryBudget(limits),
    times: 'timeMs' in time ? { startMs: time.timeMs, endMs: time.timeMs } : time,
    missing: new Set<string>(),
    warnings: new Set<string>(),
  });
  try {
    context.budget.check();
    const result = await resultOf(expression, grid, { context, isRange: !('timeMs' in time) });
    return { ...result, warnings: [...context.warnings], missing: [...context.missing].toSorted() };
  } catch (error) {
    if (error instanceof RegexpError || error instanceof SeriesSelectorError)
      throw new PromqlQueryError('execution', error.message);
    throw error;
  }
}

function gridOf(time: QueryTime, { stepsMax }: PromqlQueryLimits): QueryStepGrid {
  if ('timeMs' in time) return { startMs: time.timeMs, stepMs: 0, steps: 1 };
  const { startMs, endMs, stepMs } = time;
  if (!(endMs >= startMs)) throw new PromqlQueryError('bad_data', 'end timestamp must not be before start time');
  if (!(stepMs > 0))
    throw new PromqlQueryError(
      'bad_data',
      'zero or negative query resolution step widths are not accepted. Try a positive integer',
    );
  const steps = Math.floor((endMs - startMs) / stepMs) + 1;
  if (steps - 1 > stepsMax)
    throw new PromqlQueryError(
      'bad_data',
      `exceeded maximum resolution of ${stepsMax} points per timeseries. Try decreasing the query resolution (?step=XX)`,
    );
  return { startMs, stepMs, steps };
}

async function resultOf(
  expression: PromqlExpression,
  grid: QueryStepGrid,
  { context, isRange }: { context: PromqlContext; isRange: boolean },
): Promise<QueryResult> {
  const type = promqlTypeOf(expression);
  if (isRange) {
    if (type === 'vector') return toMatrixResult(await context.vector(expression, grid), grid);
    if (type === 'scalar')
      return toMatrixResult([{ labels: {}, values: await context.scalar(expression, grid) }], grid);
    const name = type === 'matrix' ? 'range vector' : type;
    throw new PromqlQueryError(
      'bad_data',
      `invalid expression type "${name}" for range query, must be Scalar or instant Vector`,
    );
  }
  const node = stripParentheses(expression);
  switch (type) {
    case 'vector':
      return toVectorResult(await context.vector(expression, grid), grid);
    case 'scalar':
      return {
        resultType: 'scalar',
        result: toQueryResultPoint(grid.startMs, (await context.scalar(expression, grid))[0] ?? NaN),
      };
    case 'string':
      return { resultType: 'string', result: [grid.startMs / 1000, node.type === 'string' ? node.value : ''] };
    case 'matrix':
      return samplesOf(node, grid, context);
  }
}

/** Returns the raw samples, as an instant query for `x[5m]` does. */
async function samplesOf(node: PromqlExpression, grid: QueryStepGrid, context: PromqlContext): Promise<QueryResult> {
  if (node.type !== 'selector' && node.type !== 'subquery') throw new Error(`${node.type} is no range`);
  const reading = rangeVectorWindows(node, grid, context);
  const result: Extract<QueryResult, { resultType: 'matrix' }>['result'] = [];
  for (const { labels, times, values } of await readRangeVector(node, grid, context)) {
    context.budget.hold(times.length);
    const { from, to } = findWindowIndexRanges(times, reading);
    const first = from[0] ?? 0;
    const points = Array.from(times.subarray(first, to[0]), (ms, at) =>
      toQueryResultPoint(ms, values[first + at] ?? NaN),
    );
    if (points.length > 0) result.push({ metric: labels, values: points });
  }
  return { resultType: 'matrix', result };
}
