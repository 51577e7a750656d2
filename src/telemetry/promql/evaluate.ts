/**
 * Evaluates a syntax tree for all steps of a query at once. Each subexpression yields rows (vector) or one value per
 * step (scalar).
 * Owns: the tree traversal.
 * Read next: read-series.ts (reads the series), operators.ts (operators between vectors), call.ts (functions).
 */
import { aggregatePromqlRows, aggregateSeriesStreaming, promqlCountValues } from './aggregate.ts';
import { callPromqlFunction } from './call.ts';
import { promqlTypeOf } from './check.ts';
import { type PromqlContext, warnIfInvalidQuantile } from './context.ts';
import { applyPromqlSetOperator, applyPromqlVectorOperator } from './matching.ts';
import { binaryOperatorFunction, combineVectorAndScalar } from './operators.ts';
import { readInstantVector } from './read-series.ts';
import { ABSENT_SAMPLE_VALUE, dropMetricName, type PromqlRow } from './rows.ts';
import { aggregateSummedCounters } from './summed.ts';
import {
  type AggregateExpression,
  ARITHMETIC_OPERATORS,
  type ArithmeticOperator,
  COMPARISON_OPERATORS,
  type ComparisonOperator,
  isOperatorIn,
  type PromqlBinaryExpression,
  type PromqlExpression,
  SET_OPERATORS,
  stripParentheses,
} from './tree.ts';
import { type QueryStepGrid, stepTimesInSeconds } from './windows.ts';

/** The evaluation context without its `vector` and `scalar` functions. */
export type SharedPromqlQueryState = Omit<PromqlContext, 'vector' | 'scalar'>;

/** Creates the context of a whole query. */
export function createPromqlContext(shared: SharedPromqlQueryState): PromqlContext {
  return partsOf(shared).context;
}

/**
 * Creates the context for evaluating the children of one syntax tree node. `done` releases the query budget that their
 * results hold.
 */
function partsOf(shared: SharedPromqlQueryState): { context: PromqlContext; done: () => void } {
  let cells = 0;
  const context: PromqlContext = {
    ...shared,
    async vector(expression, grid) {
      const rows = await vectorOf(expression, grid, shared);
      cells += rows.length * grid.steps;
      return rows;
    },
    scalar: (expression, grid) => scalarOf(expression, grid, context),
  };
  return { context, done: () => shared.budget.release(cells) };
}

/** Evaluates an expression of type instant vector. Its rows stay counted in the budget until the caller releases them. */
async function vectorOf(
  expression: PromqlExpression,
  grid: QueryStepGrid,
  shared: SharedPromqlQueryState,
): Promise<PromqlRow[]> {
  const { context, done } = partsOf(shared);
  const rows = await vectorNode(stripParentheses(expression), grid, context);
  const cells = rows.length * grid.steps;
  shared.budget.hold(cells);
  done();
  await shared.budget.pause(cells);
  return rows;
}

async function vectorNode(node: PromqlExpression, grid: QueryStepGrid, context: PromqlContext): Promise<PromqlRow[]> {
  switch (node.type) {
    case 'selector':
      return readInstantVector(node, grid, context);
    case 'unary': {
      const rows = await context.vector(node.body, grid);
      if (node.operator === '+') return rows;
      return dropMetricName(rows.map(({ labels, values }) => ({ labels, values: values.map(negative) })));
    }
    case 'binary':
      return binary(node, grid, context);
    case 'aggregate':
      return aggregated(node, grid, context);
    case 'call':
      return callPromqlFunction(node, grid, context);
    default:
      throw new Error(`${node.type} is no vector`);
  }
}

const negative = (value: number): number => (value === ABSENT_SAMPLE_VALUE ? ABSENT_SAMPLE_VALUE : -value);

async function scalarOf(
  expression: PromqlExpression,
  grid: QueryStepGrid,
  context: PromqlContext,
): Promise<Float64Array> {
  const node = stripParentheses(expression);
  switch (node.type) {
    case 'number':
      return new Float64Array(grid.steps).fill(node.value);
    case 'unary': {
      const values = await context.scalar(node.body, grid);
      return node.operator === '+' ? values : values.map((value) => -value);
    }
    case 'binary': {
      const [left, right] = await Promise.all([context.scalar(node.left, grid), context.scalar(node.right, grid)]);
      const compute = binaryOperatorFunction(node.operator as ArithmeticOperator | ComparisonOperator, node.bool);
      return left.map((value, step) => compute(value, right[step] ?? NaN));
    }
    case 'call':
      return scalarCall(node.name, node.args[0], grid, context);
    default:
      throw new Error(`${node.type} is no scalar`);
  }
}

async function scalarCall(
  name: string,
  arg: PromqlExpression | undefined,
  grid: QueryStepGrid,
  context: PromqlContext,
): Promise<Float64Array> {
  if (name === 'pi') return new Float64Array(grid.steps).fill(Math.PI);
  if (name === 'time' || arg === undefined) return stepTimesInSeconds(grid);
  // scalar() gives the value of the only element, or NaN when there is not exactly one.
  const result = new Float64Array(grid.steps).fill(ABSENT_SAMPLE_VALUE);
  for (const { values } of await context.vector(arg, grid))
    for (const [step, value] of values.entries())
      if (value !== ABSENT_SAMPLE_VALUE) result[step] = result[step] === ABSENT_SAMPLE_VALUE ? value : NaN;
  return result.map((value) => (value === ABSENT_SAMPLE_VALUE ? NaN : value));
}

async function binary(node: PromqlBinaryExpression, grid: QueryStepGrid, context: PromqlContext): Promise<PromqlRow[]> {
  const { operator, bool, matching } = node;
  const { steps } = grid;
  // Both sides are evaluated concurrently, so that the requests to other nodes run in parallel.
  if (promqlTypeOf(node.left) === 'scalar' || promqlTypeOf(node.right) === 'scalar') {
    const vector = promqlTypeOf(node.left) === 'scalar' ? 'right' : 'left';
    const [rows, scalar] = await Promise.all([
      context.vector(vector === 'left' ? node.left : node.right, grid),
      context.scalar(vector === 'left' ? node.right : node.left, grid),
    ]);
    return combineVectorAndScalar(
      { operator: operator as ArithmeticOperator | ComparisonOperator, bool, scalar, vector },
      rows,
    );
  }
  const [left, right] = await Promise.all([context.vector(node.left, grid), context.vector(node.right, grid)]);
  if (isOperatorIn(SET_OPERATORS, operator)) return applyPromqlSetOperator({ operator, matching, steps }, left, right);
  if (isOperatorIn(ARITHMETIC_OPERATORS, operator) || isOperatorIn(COMPARISON_OPERATORS, operator))
    return applyPromqlVectorOperator({ operator, bool, matching, steps }, left, right);
  throw new Error(`unknown operator ${String(operator)}`);
}

async function aggregated(
  node: AggregateExpression,
  grid: QueryStepGrid,
  context: PromqlContext,
): Promise<PromqlRow[]> {
  const { operator, parameter } = node;
  const { steps } = grid;
  const grouping = { without: node.without, labels: node.labels };
  if (operator === 'count_values') {
    const label = parameter === undefined ? undefined : stripParentheses(parameter);
    const name = label?.type === 'string' ? label.value : '';
    return promqlCountValues({ label: name, grouping, steps }, await context.vector(node.body, grid));
  }
  const summed =
    (await aggregateSummedCounters(node, grid, context)) ?? (await aggregateSeriesStreaming(node, grid, context));
  if (summed !== undefined) return summed;
  const [rows, values] = await Promise.all([
    context.vector(node.body, grid),
    parameter === undefined ? new Float64Array(steps) : context.scalar(parameter, grid),
  ]);
  if (operator === 'quantile') warnIfInvalidQuantile(values, context);
  return aggregatePromqlRows({ operator, grouping, steps }, rows, values);
}
