/**
 * PromQL, the query language of Prometheus, for float series. The semantics are those of Prometheus 3, in which a range
 * excludes its left boundary.
 * Owns: parsing, evaluation and formatting of expressions.
 * Never: the store; samples are read only through a `Source`.
 * Read next: read.ts (text → tree), evaluate.ts (tree → rows), call.ts (functions).
 */
import { RegexpError } from '#src/base/re2.ts';
import { SelectorProblem } from '../series/matchers.ts';
import type { Source } from '../series/series.ts';
import { matrixAnswer, pointAt, type QueryResult, vectorAnswer } from './answer.ts';
import { typeOf } from './check.ts';
import { Budget, type Context, type QueryLimits } from './context.ts';
import { createContext } from './evaluate.ts';
import { QueryProblem } from './problems.ts';
import { rangeReading, readRanges } from './read-series.ts';
import { readExpression } from './read.ts';
import { bare, type Expression } from './tree.ts';
import { type Grid, windowsOf } from './windows.ts';

export { formatQuery } from './format.ts';
export { QUERY_LIMITS, type QueryLimits } from './context.ts';
export { QueryProblem } from './problems.ts';
export { readExpression, type Expression };

/** The time of an instant query, or of a range query with both ends included. */
export type QueryTime = { timeMs: number } | { startMs: number; endMs: number; stepMs: number };

export type Answer = QueryResult & {
  warnings: string[];
  /** The nodes that did not respond, whose series may be missing. */
  missing: string[];
};

/**
 * Evaluates a query, given as text or, as for rules, already parsed.
 * @throws QueryProblem with the error type of Prometheus' HTTP API
 */
export async function evaluate(
  query: string | Expression,
  time: QueryTime,
  source: Source,
  limits: QueryLimits,
): Promise<Answer> {
  const grid = gridOf(time, limits);
  const expression = typeof query === 'string' ? readExpression(query) : query;
  const context = createContext({
    source,
    limits,
    budget: new Budget(limits),
    times: 'timeMs' in time ? { startMs: time.timeMs, endMs: time.timeMs } : time,
    missing: new Set<string>(),
    warnings: new Set<string>(),
  });
  try {
    context.budget.check();
    const result = await resultOf(expression, grid, { context, isRange: !('timeMs' in time) });
    return { ...result, warnings: [...context.warnings], missing: [...context.missing].toSorted() };
  } catch (error) {
    if (error instanceof RegexpError || error instanceof SelectorProblem)
      throw new QueryProblem('execution', error.message);
    throw error;
  }
}

function gridOf(time: QueryTime, { stepsMax }: QueryLimits): Grid {
  if ('timeMs' in time) return { startMs: time.timeMs, stepMs: 0, steps: 1 };
  const { startMs, endMs, stepMs } = time;
  if (!(endMs >= startMs)) throw new QueryProblem('bad_data', 'end timestamp must not be before start time');
  if (!(stepMs > 0))
    throw new QueryProblem(
      'bad_data',
      'zero or negative query resolution step widths are not accepted. Try a positive integer',
    );
  const steps = Math.floor((endMs - startMs) / stepMs) + 1;
  if (steps - 1 > stepsMax)
    throw new QueryProblem(
      'bad_data',
      `exceeded maximum resolution of ${stepsMax} points per timeseries. Try decreasing the query resolution (?step=XX)`,
    );
  return { startMs, stepMs, steps };
}

async function resultOf(
  expression: Expression,
  grid: Grid,
  { context, isRange }: { context: Context; isRange: boolean },
): Promise<QueryResult> {
  const type = typeOf(expression);
  if (isRange) {
    if (type === 'vector') return matrixAnswer(await context.vector(expression, grid), grid);
    if (type === 'scalar') return matrixAnswer([{ labels: {}, values: await context.scalar(expression, grid) }], grid);
    const name = type === 'matrix' ? 'range vector' : type;
    throw new QueryProblem(
      'bad_data',
      `invalid expression type "${name}" for range query, must be Scalar or instant Vector`,
    );
  }
  const node = bare(expression);
  switch (type) {
    case 'vector':
      return vectorAnswer(await context.vector(expression, grid), grid);
    case 'scalar':
      return {
        resultType: 'scalar',
        result: pointAt(grid.startMs, (await context.scalar(expression, grid))[0] ?? NaN),
      };
    case 'string':
      return { resultType: 'string', result: [grid.startMs / 1000, node.type === 'string' ? node.value : ''] };
    case 'matrix':
      return samplesOf(node, grid, context);
  }
}

/** Returns the raw samples, as an instant query for `x[5m]` does. */
async function samplesOf(node: Expression, grid: Grid, context: Context): Promise<QueryResult> {
  if (node.type !== 'selector' && node.type !== 'subquery') throw new Error(`${node.type} is no range`);
  const reading = rangeReading(node, grid, context);
  const result: Extract<QueryResult, { resultType: 'matrix' }>['result'] = [];
  for (const { labels, times, values } of await readRanges(node, grid, context)) {
    context.budget.hold(times.length);
    const { from, to } = windowsOf(times, reading);
    const first = from[0] ?? 0;
    const points = Array.from(times.subarray(first, to[0]), (ms, at) => pointAt(ms, values[first + at] ?? NaN));
    if (points.length > 0) result.push({ metric: labels, values: points });
  }
  return { resultType: 'matrix', result };
}
