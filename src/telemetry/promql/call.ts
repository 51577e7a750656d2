/** Evaluates calls of the PromQL functions that return a vector. */
import { type PromqlContext, warnIfInvalidQuantile } from './context.ts';
import { createRateExtrapolator, EXTRAPOLATED_FUNCTIONS, type PerSeriesRangeEvaluator } from './extrapolate.ts';
import { bucketFraction, bucketQuantile, mapHistograms } from './histogram.ts';
import { labelJoin, labelReplace, sortByLabels } from './label-functions.ts';
import {
  FIRST_OR_LAST_SAMPLE_FUNCTIONS,
  NAME_PRESERVING_FUNCTIONS,
  RANGE_FUNCTIONS,
  type RangeFunction,
  type SampleWindow,
} from './range-functions.ts';
import { rangeVectorWindows, readRangeVector, readSampleTimestamps, type SeriesConsumer } from './read-series.ts';
import {
  ABSENT_SAMPLE_VALUE,
  absentSampleRow,
  areAllSamplesAbsent,
  dropMetricName,
  METRIC_NAME_LABEL,
  type PromqlRow,
} from './rows.ts';
import {
  type PromqlCall,
  type PromqlExpression,
  type PromqlSelector,
  stripParentheses,
  type Subquery,
} from './tree.ts';
import { memoizeWindowRanges, type QueryStepGrid, type SelectorWindows, stepTimesInSeconds } from './windows.ts';

export async function callPromqlFunction(
  node: PromqlCall,
  grid: QueryStepGrid,
  context: PromqlContext,
): Promise<PromqlRow[]> {
  const { name, args } = node;
  const first = args[0];
  if (isRangeFunction(name)) return overRange(node, grid, context);
  const valueFunction = VALUE_FUNCTIONS.get(name);
  if (valueFunction !== undefined) {
    // Without an argument, functions such as `hour()` take the time of the step.
    const input =
      first === undefined ? [{ labels: {}, values: stepTimesInSeconds(grid) }] : await context.vector(first, grid);
    const scalars = await scalarsOf(args.slice(1), grid, context);
    const atStep: number[] = [];
    const rows = input.map(({ labels, values }) => ({
      labels,
      values: values.map((value, step) => {
        if (value === ABSENT_SAMPLE_VALUE) return ABSENT_SAMPLE_VALUE;
        for (let index = 0; index < scalars.length; index++) atStep[index] = scalars[index]?.[step] ?? NaN;
        return valueFunction(value, atStep);
      }),
    }));
    return dropMetricName(rows.filter(({ values }) => !areAllSamplesAbsent(values)));
  }
  if (first === undefined) return [];
  const strings = args.slice(1).map((arg) => textOf(arg));
  switch (name) {
    case 'vector':
      return [{ labels: {}, values: await context.scalar(first, grid) }];
    case 'timestamp':
      return timestamps(first, grid, context);
    case 'absent':
      return absent(first, presence(await context.vector(first, grid), grid.steps));
    case 'absent_over_time':
      return absentOverTime(first, grid, context);
    case 'label_replace':
      return labelReplace(await context.vector(first, grid), strings);
    case 'label_join':
      return labelJoin(await context.vector(first, grid), strings);
    case 'sort':
    case 'sort_desc':
      return sorted(await context.vector(first, grid), name === 'sort' ? 1 : -1);
    case 'sort_by_label':
    case 'sort_by_label_desc':
      return sortByLabels(await context.vector(first, grid), strings, name === 'sort_by_label' ? 1 : -1);
    case 'histogram_quantile':
    case 'histogram_fraction':
      return ofBuckets(node, grid, context);
    default:
      throw new Error(`function ${name} has a signature and no work`);
  }
}

/** Whether a function computes one number from the samples of each window. */
export function isRangeFunction(name: string): boolean {
  return EXTRAPOLATED_FUNCTIONS.has(name) || RANGE_FUNCTIONS.has(name);
}

function textOf(arg: PromqlExpression): string {
  const inner = stripParentheses(arg);
  return inner.type === 'string' ? inner.value : '';
}

function scalarsOf(
  args: readonly PromqlExpression[],
  grid: QueryStepGrid,
  context: PromqlContext,
): Promise<Float64Array[]> {
  return Promise.all(args.map((arg) => context.scalar(arg, grid)));
}

function matrixOf(args: readonly PromqlExpression[]): { range: PromqlSelector | Subquery; others: PromqlExpression[] } {
  const inner = args.map((arg) => stripParentheses(arg));
  const range = inner.find((arg) => arg.type === 'subquery' || (arg.type === 'selector' && arg.rangeMs !== undefined));
  if (range?.type !== 'subquery' && range?.type !== 'selector') throw new Error('no range vector among the arguments');
  return { range, others: inner.filter((arg) => arg !== range) };
}

async function overRange(node: PromqlCall, grid: QueryStepGrid, context: PromqlContext): Promise<PromqlRow[]> {
  const rows: PromqlRow[] = [];
  const { steps } = grid;
  await streamRangeFunction(node, grid, context, {
    take({ labels }, values) {
      context.budget.hold(steps);
      rows.push({ labels, values });
    },
  });
  context.budget.release(rows.length * steps);
  if (NAME_PRESERVING_FUNCTIONS.has(node.name)) return rows;
  return dropMetricName(rows, true);
}

/** Evaluates a range function one series at a time, so that only one is in memory. */
export async function streamRangeFunction(
  node: PromqlCall,
  grid: QueryStepGrid,
  context: PromqlContext,
  { take, room }: SeriesConsumer,
): Promise<void> {
  const { range, others } = matrixOf(node.args);
  const scalars = await scalarsOf(others, grid, context);
  if (node.name === 'quantile_over_time' && scalars[0] !== undefined) warnIfInvalidQuantile(scalars[0], context);
  const reading = rangeVectorWindows(range, grid, context);
  const windowsOf = memoizeWindowRanges(reading);
  const extrapolation = EXTRAPOLATED_FUNCTIONS.get(node.name);
  const compute =
    extrapolation === undefined
      ? byWindow(RANGE_FUNCTIONS.get(node.name)!, { reading, grid, scalars })
      : createRateExtrapolator(extrapolation, reading);
  const needs = extrapolation !== undefined || FIRST_OR_LAST_SAMPLE_FUNCTIONS.has(node.name) ? 'edges' : 'all';
  for (const series of await readRangeVector(range, grid, context, needs)) {
    const values = compute(series, windowsOf(series.times), room);
    if (!areAllSamplesAbsent(values)) take(series, values);
    const pause = context.budget.pause(series.times.length + grid.steps);
    if (pause !== undefined) await pause;
  }
}

/** Calls a function for each window that has samples. */
function byWindow(
  compute: RangeFunction,
  { reading, grid, scalars }: { reading: SelectorWindows; grid: QueryStepGrid; scalars: readonly Float64Array[] },
): PerSeriesRangeEvaluator {
  const { startMs, stepMs } = grid;
  const none = new Float64Array();
  const window: SampleWindow = {
    times: none,
    values: none,
    from: 0,
    to: 0,
    startMs: 0,
    endMs: 0,
    stepMs: 0,
    falls: false,
    args: [],
  };
  return ({ times, values, falls }, { from, to }, room) => {
    const result = room ?? new Float64Array(from.length);
    window.times = times;
    window.values = values;
    window.falls = falls;
    for (let step = 0; step < from.length; step++) {
      window.from = from[step] ?? 0;
      window.to = to[step] ?? 0;
      if (window.from === window.to) {
        result[step] = ABSENT_SAMPLE_VALUE;
        continue;
      }
      window.endMs = reading.firstMs + step * reading.stepMs;
      window.startMs = window.endMs - reading.rangeMs;
      window.stepMs = startMs + step * stepMs;
      for (let index = 0; index < scalars.length; index++) window.args[index] = scalars[index]?.[step] ?? NaN;
      result[step] = compute(window);
    }
    return result;
  };
}

async function timestamps(arg: PromqlExpression, grid: QueryStepGrid, context: PromqlContext): Promise<PromqlRow[]> {
  const inner = stripParentheses(arg);
  if (inner.type === 'selector') return dropMetricName(await readSampleTimestamps(inner, grid, context));
  const seconds = stepTimesInSeconds(grid);
  const rows = await context.vector(inner, grid);
  return dropMetricName(
    rows.map(({ labels, values }) => ({
      labels,
      values: values.map((value, step) => (value === ABSENT_SAMPLE_VALUE ? ABSENT_SAMPLE_VALUE : (seconds[step] ?? 0))),
    })),
  );
}

function presence(rows: readonly PromqlRow[], steps: number): Uint8Array {
  const present = new Uint8Array(steps);
  for (const { values } of rows)
    for (let step = 0; step < steps; step++) if (values[step] !== ABSENT_SAMPLE_VALUE) present[step] = 1;
  return present;
}

/** Implements absent(): 1 at the steps where no series is present, with the labels of the selector's `=` matchers. */
function absent(arg: PromqlExpression, present: Uint8Array): PromqlRow[] {
  const values = absentSampleRow(present.length);
  for (const [step, isThere] of present.entries()) if (isThere === 0) values[step] = 1;
  if (areAllSamplesAbsent(values)) return [];
  const inner = stripParentheses(arg);
  const labels: Record<string, string> = {};
  if (inner.type === 'selector') {
    const seen = new Set<string>();
    for (const { name, type, value } of inner.matchers.toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
      if (name === METRIC_NAME_LABEL) continue;
      // A label that the selector names twice has no unambiguous value.
      if (type === '=' && !seen.has(name)) {
        seen.add(name);
        if (value !== '') labels[name] = value;
      } else delete labels[name];
    }
  }
  return [{ labels, values }];
}

async function absentOverTime(
  arg: PromqlExpression,
  grid: QueryStepGrid,
  context: PromqlContext,
): Promise<PromqlRow[]> {
  const { range } = matrixOf([arg]);
  const windowsOf = memoizeWindowRanges(rangeVectorWindows(range, grid, context));
  const present = new Uint8Array(grid.steps);
  for (const { times } of await readRangeVector(range, grid, context)) {
    const { from, to } = windowsOf(times);
    for (let step = 0; step < grid.steps; step++) if ((to[step] ?? 0) > (from[step] ?? 0)) present[step] = 1;
  }
  return absent(range, present);
}

/** Sorts the rows by value, with NaN last in both directions. Range query results are later sorted by labels anyway. */
function sorted(rows: readonly PromqlRow[], sign: 1 | -1): PromqlRow[] {
  const rank = ({ values }: PromqlRow): number => {
    const value = (values[0] ?? NaN) * sign;
    return Number.isNaN(value) ? Infinity : value;
  };
  return rows.toSorted((a, b) => {
    const ours = rank(a);
    const theirs = rank(b);
    if (ours !== theirs) return ours < theirs ? -1 : 1;
    return Number(Number.isNaN(a.values[0])) - Number(Number.isNaN(b.values[0]));
  });
}

async function ofBuckets(
  { name, args }: PromqlCall,
  grid: QueryStepGrid,
  context: PromqlContext,
): Promise<PromqlRow[]> {
  const buckets = args.at(-1);
  if (buckets === undefined) return [];
  const [[first, second], rows] = await Promise.all([
    scalarsOf(args.slice(0, -1), grid, context),
    context.vector(buckets, grid),
  ]);
  if (name === 'histogram_quantile') {
    if (first !== undefined) warnIfInvalidQuantile(first, context);
    return mapHistograms(rows, grid.steps, (step, bounds, counts) =>
      bucketQuantile(first?.[step] ?? NaN, bounds, counts),
    );
  }
  return mapHistograms(rows, grid.steps, (step, bounds, counts) =>
    bucketFraction({ lower: first?.[step] ?? NaN, upper: second?.[step] ?? NaN }, bounds, counts),
  );
}

/** Computes one value; `args` are the scalar arguments at this step. */
type ValueFunction = (value: number, args: readonly number[]) => number;

const date =
  (part: (date: Date) => number): ValueFunction =>
  (value) => {
    const moment = new Date(Math.trunc(value) * 1000);
    return part(moment);
  };

const DAY_MS = 86_400_000;

const DATE_FUNCTIONS: readonly [string, ValueFunction][] = [
  ['minute', date((moment) => moment.getUTCMinutes())],
  ['hour', date((moment) => moment.getUTCHours())],
  ['day_of_week', date((moment) => moment.getUTCDay())],
  ['day_of_month', date((moment) => moment.getUTCDate())],
  [
    'day_of_year',
    date((moment) => Math.floor((moment.getTime() - Date.UTC(moment.getUTCFullYear(), 0, 1)) / DAY_MS) + 1),
  ],
  [
    'days_in_month',
    date((moment) => new Date(Date.UTC(moment.getUTCFullYear(), moment.getUTCMonth() + 1, 0)).getUTCDate()),
  ],
  ['month', date((moment) => moment.getUTCMonth() + 1)],
  ['year', date((moment) => moment.getUTCFullYear())],
];

/** The functions that transform each value independently: arithmetic, rounding and date parts. */
const VALUE_FUNCTIONS: ReadonlyMap<string, ValueFunction> = new Map<string, ValueFunction>([
  ...(
    [
      'abs',
      'acos',
      'acosh',
      'asin',
      'asinh',
      'atan',
      'atanh',
      'ceil',
      'cos',
      'cosh',
      'exp',
      'floor',
      'log10',
      'log2',
      'sin',
      'sinh',
      'sqrt',
      'tan',
      'tanh',
    ] as const
  ).map((name): [string, ValueFunction] => [name, Math[name]]),
  ['ln', Math.log],
  ['sgn', (value) => (value === 0 ? value : Math.sign(value))],
  ['rad', (value) => (value * Math.PI) / 180],
  ['deg', (value) => (value * 180) / Math.PI],
  ['clamp', (value, [min = NaN, max = NaN]) => (max < min ? ABSENT_SAMPLE_VALUE : Math.max(min, Math.min(max, value)))],
  ['clamp_min', (value, [min = NaN]) => Math.max(min, value)],
  ['clamp_max', (value, [max = NaN]) => Math.min(max, value)],
  ['round', round],
  ...DATE_FUNCTIONS,
]);

/**
 * Rounds to a multiple of the unit, with halves rounded up. Using the inverse of the unit keeps units such as 0.1
 * exact.
 */
function round(value: number, [unit = 1]: readonly number[]): number {
  const inverse = 1 / unit;
  return Math.floor(value * inverse + 0.5) / inverse;
}
