/**
 * Evaluates a syntax tree for all steps of a query at once. Each subexpression yields rows (vector) or one value per
 * step (scalar).
 * Owns: the tree traversal.
 * Read next: read-series.ts (reads the series), operators.ts (operators between vectors), call.ts (functions).
 */
import { aggregate, countValues, streamed } from './aggregate.ts';
import { callFunction } from './call.ts';
import { typeOf } from './check.ts';
import { type Context, warnOfQuantile } from './context.ts';
import { combineSets, combineVectors } from './matching.ts';
import { combine, withScalar } from './operators.ts';
import { readVector } from './read-series.ts';
import { ABSENT, type Row, unnamed } from './rows.ts';
import { summedRanges } from './summed.ts';
import {
  type Aggregate,
  type Arithmetic,
  ARITHMETIC,
  bare,
  type Binary,
  type Comparison,
  COMPARISONS,
  type Expression,
  isOneOf,
  SET_OPERATORS,
} from './tree.ts';
import { type Grid, secondsOf } from './windows.ts';

/** The evaluation context without its `vector` and `scalar` functions. */
export type Shared = Omit<Context, 'vector' | 'scalar'>;

/** Creates the context of a whole query. */
export function createContext(shared: Shared): Context {
  return partsOf(shared).context;
}

/** Creates the context for evaluating the children of one node. `done` releases the budget that their results hold. */
function partsOf(shared: Shared): { context: Context; done: () => void } {
  let cells = 0;
  const context: Context = {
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
async function vectorOf(expression: Expression, grid: Grid, shared: Shared): Promise<Row[]> {
  const { context, done } = partsOf(shared);
  const rows = await vectorNode(bare(expression), grid, context);
  const cells = rows.length * grid.steps;
  shared.budget.hold(cells);
  done();
  await shared.budget.pause(cells);
  return rows;
}

async function vectorNode(node: Expression, grid: Grid, context: Context): Promise<Row[]> {
  switch (node.type) {
    case 'selector':
      return readVector(node, grid, context);
    case 'unary': {
      const rows = await context.vector(node.body, grid);
      if (node.operator === '+') return rows;
      return unnamed(rows.map(({ labels, values }) => ({ labels, values: values.map(negative) })));
    }
    case 'binary':
      return binary(node, grid, context);
    case 'aggregate':
      return aggregated(node, grid, context);
    case 'call':
      return callFunction(node, grid, context);
    default:
      throw new Error(`${node.type} is no vector`);
  }
}

const negative = (value: number): number => (value === ABSENT ? ABSENT : -value);

async function scalarOf(expression: Expression, grid: Grid, context: Context): Promise<Float64Array> {
  const node = bare(expression);
  switch (node.type) {
    case 'number':
      return new Float64Array(grid.steps).fill(node.value);
    case 'unary': {
      const values = await context.scalar(node.body, grid);
      return node.operator === '+' ? values : values.map((value) => -value);
    }
    case 'binary': {
      const [left, right] = await Promise.all([context.scalar(node.left, grid), context.scalar(node.right, grid)]);
      const compute = combine(node.operator as Arithmetic | Comparison, node.bool);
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
  arg: Expression | undefined,
  grid: Grid,
  context: Context,
): Promise<Float64Array> {
  if (name === 'pi') return new Float64Array(grid.steps).fill(Math.PI);
  if (name === 'time' || arg === undefined) return secondsOf(grid);
  // scalar() gives the value of the only element, or NaN when there is not exactly one.
  const result = new Float64Array(grid.steps).fill(ABSENT);
  for (const { values } of await context.vector(arg, grid))
    for (const [step, value] of values.entries())
      if (value !== ABSENT) result[step] = result[step] === ABSENT ? value : NaN;
  return result.map((value) => (value === ABSENT ? NaN : value));
}

async function binary(node: Binary, grid: Grid, context: Context): Promise<Row[]> {
  const { operator, bool, matching } = node;
  const { steps } = grid;
  // Both sides are evaluated concurrently, so that the requests to other nodes run in parallel.
  if (typeOf(node.left) === 'scalar' || typeOf(node.right) === 'scalar') {
    const vector = typeOf(node.left) === 'scalar' ? 'right' : 'left';
    const [rows, scalar] = await Promise.all([
      context.vector(vector === 'left' ? node.left : node.right, grid),
      context.scalar(vector === 'left' ? node.right : node.left, grid),
    ]);
    return withScalar({ operator: operator as Arithmetic | Comparison, bool, scalar, vector }, rows);
  }
  const [left, right] = await Promise.all([context.vector(node.left, grid), context.vector(node.right, grid)]);
  if (isOneOf(SET_OPERATORS, operator)) return combineSets({ operator, matching, steps }, left, right);
  if (isOneOf(ARITHMETIC, operator) || isOneOf(COMPARISONS, operator))
    return combineVectors({ operator, bool, matching, steps }, left, right);
  throw new Error(`unknown operator ${String(operator)}`);
}

async function aggregated(node: Aggregate, grid: Grid, context: Context): Promise<Row[]> {
  const { operator, parameter } = node;
  const { steps } = grid;
  const grouping = { without: node.without, labels: node.labels };
  if (operator === 'count_values') {
    const label = parameter === undefined ? undefined : bare(parameter);
    const name = label?.type === 'string' ? label.value : '';
    return countValues({ label: name, grouping, steps }, await context.vector(node.body, grid));
  }
  const summed = (await summedRanges(node, grid, context)) ?? (await streamed(node, grid, context));
  if (summed !== undefined) return summed;
  const [rows, values] = await Promise.all([
    context.vector(node.body, grid),
    parameter === undefined ? new Float64Array(steps) : context.scalar(parameter, grid),
  ]);
  if (operator === 'quantile') warnOfQuantile(values, context);
  return aggregate({ operator, grouping, steps }, rows, values);
}
