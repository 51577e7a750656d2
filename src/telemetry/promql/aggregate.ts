/** Aggregations, such as `sum by (pod) (x)`. */
import { AGGREGATION_ACCUMULATORS, type AggregationAccumulator } from './accumulators.ts';
import { isRangeFunction, streamRangeFunction } from './call.ts';
import type { PromqlContext } from './context.ts';
import { formatValueWithoutExponent } from './literals.ts';
import { PromqlQueryError } from './problems.ts';
import { NAME_PRESERVING_FUNCTIONS } from './range-functions.ts';
import { type SeriesConsumer, streamInstantVector } from './read-series.ts';
import {
  ABSENT_SAMPLE_VALUE,
  absentSampleRow,
  areAllSamplesAbsent,
  labelKeyWith,
  METRIC_NAME_LABEL,
  omitSeriesLabels,
  pickSeriesLabels,
  type PromqlRow,
  requireDistinctWithoutMetricName,
  withLabel,
} from './rows.ts';
import { seriesKeyOf } from '../series/labels.ts';
import { quantileOf } from './sums.ts';
import { QueryStepTotals } from './totals.ts';
import { type AggregateExpression, stripParentheses } from './tree.ts';
import type { QueryStepGrid } from './windows.ts';

/** Evaluates an aggregation one series at a time. Returns undefined if the expression cannot be evaluated that way. */
export async function aggregateSeriesStreaming(
  node: AggregateExpression,
  grid: QueryStepGrid,
  context: PromqlContext,
): Promise<PromqlRow[] | undefined> {
  const { operator, without, labels } = node;
  const create = AGGREGATION_ACCUMULATORS.get(operator);
  const body = stripParentheses(node.body);
  if (create === undefined || without) return undefined;
  const groups = new Map<string, { labels: PromqlRow['labels']; values: AggregationAccumulator }>();
  const seen: Parameters<SeriesConsumer['take']>[0][] = [];
  const take: SeriesConsumer['take'] = (series, values) => {
    const key = labelKeyWith(series.labels, labels);
    let group = groups.get(key);
    if (group === undefined) {
      context.budget.hold(grid.steps);
      groups.set(key, (group = { labels: pickSeriesLabels(series.labels, labels), values: create(grid.steps) }));
    }
    group.values.add(values);
    seen.push(series);
  };
  const room = new Float64Array(grid.steps);
  if (body.type === 'selector') await streamInstantVector(body, grid, context, { take, room });
  else if (body.type === 'call' && isRangeFunction(body.name) && !labels.includes(METRIC_NAME_LABEL)) {
    await streamRangeFunction(body, grid, context, { take, room });
    if (!NAME_PRESERVING_FUNCTIONS.has(body.name)) requireDistinctWithoutMetricName(seen);
  } else return undefined;
  context.budget.release(groups.size * grid.steps);
  return Array.from(groups.values(), (group) => ({ labels: group.labels, values: group.values.row() })).filter(
    ({ values }) => !areAllSamplesAbsent(values),
  );
}

interface Grouping {
  readonly without: boolean;
  readonly labels: readonly string[];
}

interface Group {
  labels: PromqlRow['labels'];
  rows: PromqlRow[];
}

/** Computes one value per step from all rows of a group. */
type Fold = (rows: readonly PromqlRow[], steps: number, parameter: Float64Array) => Float64Array;

const FOLDS: ReadonlyMap<string, Fold> = new Map<string, Fold>([
  ...Array.from(AGGREGATION_ACCUMULATORS, ([operator, create]): [string, Fold] => [
    operator,
    (rows, steps) => {
      const all = create(steps);
      for (const { values } of rows) all.add(values);
      return all.row();
    },
  ]),
  ['stdvar', variance],
  [
    'stddev',
    (rows, steps) =>
      variance(rows, steps).map((value) => (value === ABSENT_SAMPLE_VALUE ? ABSENT_SAMPLE_VALUE : Math.sqrt(value))),
  ],
  ['quantile', quantile],
]);

/** Evaluates `sum by (job) (…)` and the other operators that combine many elements into one, or select some of them. */
export function aggregatePromqlRows(
  { operator, grouping, steps }: { operator: string; grouping: Grouping; steps: number },
  rows: readonly PromqlRow[],
  parameter: Float64Array,
): PromqlRow[] {
  const groups = groupsOf(rows, grouping);
  const fold = FOLDS.get(operator);
  if (fold === undefined) return choose(operator, groups, parameter);
  return groups
    .map((group) => ({ labels: group.labels, values: fold(group.rows, steps, parameter) }))
    .filter((row) => !areAllSamplesAbsent(row.values));
}

function groupsOf(rows: readonly PromqlRow[], grouping: Grouping): Group[] {
  const excluded = new Set([...grouping.labels, METRIC_NAME_LABEL]);
  const groups = new Map<string, Group>();
  for (const row of rows) {
    const left = grouping.without ? omitSeriesLabels(row.labels, excluded) : undefined;
    const key = left === undefined ? labelKeyWith(row.labels, grouping.labels) : seriesKeyOf(left);
    const group = groups.get(key);
    if (group === undefined)
      groups.set(key, { labels: left ?? pickSeriesLabels(row.labels, grouping.labels), rows: [row] });
    else group.rows.push(row);
  }
  return [...groups.values()];
}

function totalsOf(rows: readonly PromqlRow[], steps: number): QueryStepTotals {
  const totals = new QueryStepTotals(steps);
  for (const { values } of rows) totals.add(values);
  return totals;
}

function variance(rows: readonly PromqlRow[], steps: number): Float64Array {
  const means = totalsOf(rows, steps).mean();
  const squares = rows.map(({ labels, values }) => ({
    labels,
    values: values.map((value, step) =>
      value === ABSENT_SAMPLE_VALUE ? ABSENT_SAMPLE_VALUE : (value - (means[step] ?? 0)) ** 2,
    ),
  }));
  return totalsOf(squares, steps).mean();
}

function quantile(rows: readonly PromqlRow[], steps: number, parameter: Float64Array): Float64Array {
  const result = absentSampleRow(steps);
  for (let step = 0; step < steps; step++) {
    const present = rows
      .map(({ values }) => values[step] ?? ABSENT_SAMPLE_VALUE)
      .filter((value) => value !== ABSENT_SAMPLE_VALUE);
    if (present.length > 0) result[step] = quantileOf(parameter[step] ?? NaN, Float64Array.from(present));
  }
  return result;
}

/** Computes topk, bottomk and limitk: at each step they choose some rows of each group. An instant query gets them in order. */
function choose(operator: string, groups: readonly Group[], parameter: Float64Array): PromqlRow[] {
  const steps = parameter.length;
  const chosen = new Map<PromqlRow, Float64Array>();
  const sign = operator === 'limitk' ? 0 : operator === 'topk' ? 1 : -1;
  for (let step = 0; step < steps; step++) {
    const limit = parameter[step] ?? NaN;
    if (Number.isNaN(limit)) throw new PromqlQueryError('execution', 'Parameter value is NaN');
    for (const group of groups)
      for (const row of best(group.rows, step, Math.trunc(limit), sign)) {
        const values = chosen.get(row) ?? absentSampleRow(steps);
        values[step] = row.values[step] ?? ABSENT_SAMPLE_VALUE;
        chosen.set(row, values);
      }
  }
  return Array.from(chosen, ([{ labels }, values]) => ({ labels, values }));
}

/** With a larger limit than this, sorting all rows at once is cheaper than inserting them one by one. */
const INSERTED_MAX = 64;

/** Returns the top-ranked rows at one step. NaN ranks below every number. */
function best(rows: readonly PromqlRow[], step: number, limit: number, sign: number): PromqlRow[] {
  if (limit < 1) return [];
  const rank = (row: PromqlRow): number => {
    const value = (row.values[step] ?? ABSENT_SAMPLE_VALUE) * sign;
    return Number.isNaN(value) ? -Infinity : value;
  };
  const present = rows.filter(({ values }) => values[step] !== ABSENT_SAMPLE_VALUE);
  if (sign === 0) return present.slice(0, limit);
  if (limit > INSERTED_MAX)
    return present
      .map((row) => ({ row, rank: rank(row) }))
      .toSorted((a, b) => (a.rank === b.rank ? 0 : b.rank - a.rank))
      .slice(0, limit)
      .map(({ row }) => row);
  const found: PromqlRow[] = [];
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
export function promqlCountValues(
  { label, grouping, steps }: { label: string; grouping: Grouping; steps: number },
  rows: readonly PromqlRow[],
): PromqlRow[] {
  const counts = new Map<string, PromqlRow>();
  const excluded = new Set([...grouping.labels, METRIC_NAME_LABEL]);
  for (const row of rows)
    for (let step = 0; step < steps; step++) {
      const value = row.values[step] ?? ABSENT_SAMPLE_VALUE;
      if (value === ABSENT_SAMPLE_VALUE) continue;
      const all = withLabel(row.labels, label, formatValueWithoutExponent(value));
      const labels = grouping.without
        ? omitSeriesLabels(all, excluded)
        : pickSeriesLabels(all, [...grouping.labels, label]);
      const key = seriesKeyOf(labels);
      const counter = counts.get(key) ?? { labels, values: absentSampleRow(steps) };
      counts.set(key, counter);
      counter.values[step] = counter.values[step] === ABSENT_SAMPLE_VALUE ? 1 : (counter.values[step] ?? 0) + 1;
    }
  return [...counts.values()];
}
