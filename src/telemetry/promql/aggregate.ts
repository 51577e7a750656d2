/** Aggregations, such as `sum by (pod) (x)`. */
import { type Accumulator, ACCUMULATORS } from './accumulators.ts';
import { eachRange, isOverRange } from './call.ts';
import type { Context } from './context.ts';
import { plainValueText } from './literals.ts';
import { QueryProblem } from './problems.ts';
import { NAME_KEEPERS } from './range-functions.ts';
import { eachNewest, type Taking } from './read-series.ts';
import {
  ABSENT,
  absentRow,
  isEmpty,
  keyOf,
  keyWith,
  NAME,
  only,
  refuseSameUnnamed,
  type Row,
  withLabel,
  without,
} from './rows.ts';
import { quantileOf } from './sums.ts';
import { Totals } from './totals.ts';
import { type Aggregate, bare } from './tree.ts';
import type { Grid } from './windows.ts';

/** Evaluates an aggregation one series at a time. Returns undefined if the expression cannot be evaluated that way. */
export async function streamed(node: Aggregate, grid: Grid, context: Context): Promise<Row[] | undefined> {
  const { operator, without, labels } = node;
  const create = ACCUMULATORS.get(operator);
  const body = bare(node.body);
  if (create === undefined || without) return undefined;
  const groups = new Map<string, { labels: Row['labels']; values: Accumulator }>();
  const seen: Parameters<Taking['take']>[0][] = [];
  const take: Taking['take'] = (series, values) => {
    const key = keyWith(series.labels, labels);
    let group = groups.get(key);
    if (group === undefined) {
      context.budget.hold(grid.steps);
      groups.set(key, (group = { labels: only(series.labels, labels), values: create(grid.steps) }));
    }
    group.values.add(values);
    seen.push(series);
  };
  const room = new Float64Array(grid.steps);
  if (body.type === 'selector') await eachNewest(body, grid, context, { take, room });
  else if (body.type === 'call' && isOverRange(body.name) && !labels.includes(NAME)) {
    await eachRange(body, grid, context, { take, room });
    if (!NAME_KEEPERS.has(body.name)) refuseSameUnnamed(seen);
  } else return undefined;
  context.budget.release(groups.size * grid.steps);
  return Array.from(groups.values(), (group) => ({ labels: group.labels, values: group.values.row() })).filter(
    ({ values }) => !isEmpty(values),
  );
}

interface Grouping {
  readonly without: boolean;
  readonly labels: readonly string[];
}

interface Group {
  labels: Row['labels'];
  rows: Row[];
}

/** Computes one value per step from all rows of a group. */
type Fold = (rows: readonly Row[], steps: number, parameter: Float64Array) => Float64Array;

const FOLDS: ReadonlyMap<string, Fold> = new Map<string, Fold>([
  ...Array.from(ACCUMULATORS, ([operator, create]): [string, Fold] => [
    operator,
    (rows, steps) => {
      const all = create(steps);
      for (const { values } of rows) all.add(values);
      return all.row();
    },
  ]),
  ['stdvar', variance],
  ['stddev', (rows, steps) => variance(rows, steps).map((value) => (value === ABSENT ? ABSENT : Math.sqrt(value)))],
  ['quantile', quantile],
]);

/** Evaluates `sum by (job) (…)` and the other operators that combine many elements into one, or select some of them. */
export function aggregate(
  { operator, grouping, steps }: { operator: string; grouping: Grouping; steps: number },
  rows: readonly Row[],
  parameter: Float64Array,
): Row[] {
  const groups = groupsOf(rows, grouping);
  const fold = FOLDS.get(operator);
  if (fold === undefined) return choose(operator, groups, parameter);
  return groups
    .map((group) => ({ labels: group.labels, values: fold(group.rows, steps, parameter) }))
    .filter((row) => !isEmpty(row.values));
}

function groupsOf(rows: readonly Row[], grouping: Grouping): Group[] {
  const excluded = new Set([...grouping.labels, NAME]);
  const groups = new Map<string, Group>();
  for (const row of rows) {
    const left = grouping.without ? without(row.labels, excluded) : undefined;
    const key = left === undefined ? keyWith(row.labels, grouping.labels) : keyOf(left);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, { labels: left ?? only(row.labels, grouping.labels), rows: [row] });
    else group.rows.push(row);
  }
  return [...groups.values()];
}

function totalsOf(rows: readonly Row[], steps: number): Totals {
  const totals = new Totals(steps);
  for (const { values } of rows) totals.add(values);
  return totals;
}

function variance(rows: readonly Row[], steps: number): Float64Array {
  const means = totalsOf(rows, steps).mean();
  const squares = rows.map(({ labels, values }) => ({
    labels,
    values: values.map((value, step) => (value === ABSENT ? ABSENT : (value - (means[step] ?? 0)) ** 2)),
  }));
  return totalsOf(squares, steps).mean();
}

function quantile(rows: readonly Row[], steps: number, parameter: Float64Array): Float64Array {
  const result = absentRow(steps);
  for (let step = 0; step < steps; step++) {
    const present = rows.map(({ values }) => values[step] ?? ABSENT).filter((value) => value !== ABSENT);
    if (present.length > 0) result[step] = quantileOf(parameter[step] ?? NaN, Float64Array.from(present));
  }
  return result;
}

/** Computes topk, bottomk and limitk: at each step they choose some rows of each group. An instant query gets them in order. */
function choose(operator: string, groups: readonly Group[], parameter: Float64Array): Row[] {
  const steps = parameter.length;
  const chosen = new Map<Row, Float64Array>();
  const sign = operator === 'limitk' ? 0 : operator === 'topk' ? 1 : -1;
  for (let step = 0; step < steps; step++) {
    const limit = parameter[step] ?? NaN;
    if (Number.isNaN(limit)) throw new QueryProblem('execution', 'Parameter value is NaN');
    for (const group of groups)
      for (const row of best(group.rows, step, Math.trunc(limit), sign)) {
        const values = chosen.get(row) ?? absentRow(steps);
        values[step] = row.values[step] ?? ABSENT;
        chosen.set(row, values);
      }
  }
  return Array.from(chosen, ([{ labels }, values]) => ({ labels, values }));
}

/** With a larger limit than this, sorting all rows at once is cheaper than inserting them one by one. */
const INSERTED_MAX = 64;

/** Returns the top-ranked rows at one step. NaN ranks below every number. */
function best(rows: readonly Row[], step: number, limit: number, sign: number): Row[] {
  if (limit < 1) return [];
  const rank = (row: Row): number => {
    const value = (row.values[step] ?? ABSENT) * sign;
    return Number.isNaN(value) ? -Infinity : value;
  };
  const present = rows.filter(({ values }) => values[step] !== ABSENT);
  if (sign === 0) return present.slice(0, limit);
  if (limit > INSERTED_MAX)
    return present
      .map((row) => ({ row, rank: rank(row) }))
      .toSorted((a, b) => (a.rank === b.rank ? 0 : b.rank - a.rank))
      .slice(0, limit)
      .map(({ row }) => row);
  const found: Row[] = [];
  const ranks: number[] = [];
  for (const row of present) {
    const own = rank(row);
    if (found.length === limit && !(own > (ranks.at(-1) ?? -Infinity))) continue;
    let place = ranks.length;
    while (place > 0 && own > (ranks[place - 1] ?? 0)) place--;
    found.splice(place, 0, row);
    ranks.splice(place, 0, own);
    if (found.length > limit) {
      found.pop();
      ranks.pop();
    }
  }
  return found;
}

/** Counts the elements that have each value; the value becomes a label. */
export function countValues(
  { label, grouping, steps }: { label: string; grouping: Grouping; steps: number },
  rows: readonly Row[],
): Row[] {
  const counts = new Map<string, Row>();
  const excluded = new Set([...grouping.labels, NAME]);
  for (const row of rows)
    for (let step = 0; step < steps; step++) {
      const value = row.values[step] ?? ABSENT;
      if (value === ABSENT) continue;
      const all = withLabel(row.labels, label, plainValueText(value));
      const labels = grouping.without ? without(all, excluded) : only(all, [...grouping.labels, label]);
      const key = keyOf(labels);
      const counter = counts.get(key) ?? { labels, values: absentRow(steps) };
      counts.set(key, counter);
      counter.values[step] = counter.values[step] === ABSENT ? 1 : (counter.values[step] ?? 0) + 1;
    }
  return [...counts.values()];
}
