/** Reads selectors and subqueries: finds the samples that each step sees. */
import { lossesBetween } from '../series/losses.ts';
import { type Labels, Room, type Series, STALE } from '../series/series.ts';
import type { Context, Times } from './context.ts';
import { QueryProblem } from './problems.ts';
import { ABSENT, isEmpty, type Row } from './rows.ts';
import type { Selector, Shift, Subquery } from './tree.ts';
import { type Grid, type Reading, rememberingWindows } from './windows.ts';

/** The samples of one series, without stale markers. */
export interface Samples {
  readonly labels: Labels;
  readonly unnamed?: number | undefined;
  readonly times: Float64Array;
  readonly values: Float64Array;
  /** True if any value in the series is lower than the previous one. */
  readonly falls: boolean;
  /**
   * Present if samples were omitted. For each remaining sample, the number of original samples since the previous one,
   * including itself.
   */
  readonly counts?: Float64Array | undefined;
  /**
   * For each sample, the sum of the counter values lost to resets since the previous sample. Present only when reading
   * window edges, and only if the series has a reset.
   */
  readonly losses?: Float64Array | undefined;
}

function readingOf(shift: Shift, rangeMs: number, grid: Grid, times: Times): Reading {
  const { at, offsetMs } = shift;
  const fixedMs =
    at === undefined ? undefined : at.type === 'time' ? at.ms : at.type === 'start' ? times.startMs : times.endMs;
  return {
    firstMs: (fixedMs ?? grid.startMs) - offsetMs,
    stepMs: fixedMs === undefined ? grid.stepMs : 0,
    steps: grid.steps,
    rangeMs,
  };
}

/** Selects the series of a selector over the time range that all steps together read. */
export async function select(
  selector: Selector,
  reading: Reading,
  context: Context,
  needs: 'all' | 'edges',
): Promise<Series[]> {
  const { firstMs, stepMs, steps, rangeMs } = reading;
  const { series, missing } = await context.source.select(
    selector.matchers,
    firstMs - rangeMs + 1,
    firstMs + (steps - 1) * stepMs,
    needs === 'edges' ? reading : undefined,
  );
  for (const node of missing) context.missing.add(node);
  const { seriesMax } = context.limits;
  if (series.length > seriesMax)
    throw new QueryProblem(
      'execution',
      `a selector finds ${series.length} series, more than ${seriesMax}: choose fewer by more labels`,
    );
  return series;
}

/** Reads the newest sample of each step, if it is not too old and the series has not ended. */
export async function readVector(selector: Selector, grid: Grid, context: Context): Promise<Row[]> {
  return newest(selector, grid, context, 'value');
}

/** Reads the time at which the newest sample of each step was taken, as `timestamp(x)` gives it. */
export async function readTimestamps(selector: Selector, grid: Grid, context: Context): Promise<Row[]> {
  return newest(selector, grid, context, 'seconds');
}

async function newest(selector: Selector, grid: Grid, context: Context, what: 'value' | 'seconds'): Promise<Row[]> {
  const rows: Row[] = [];
  const take: Taking['take'] = ({ labels }, values) => {
    context.budget.hold(grid.steps);
    rows.push({ labels, values });
  };
  await eachNewest(selector, grid, context, { take }, what);
  context.budget.release(rows.length * grid.steps);
  return rows;
}

/**
 * A consumer of series, called once for each series that has a value at any step. If the buffer `room` is given, the
 * values are overwritten when the next series is read.
 */
export interface Taking {
  take: (series: { labels: Labels; unnamed?: number | undefined }, values: Float64Array) => void;
  room?: Float64Array;
}

export async function eachNewest(
  selector: Selector,
  grid: Grid,
  context: Context,
  { take, room }: Taking,
  what: 'value' | 'seconds' = 'value',
): Promise<void> {
  const reading = readingOf(selector.shift, context.limits.lookbackMs, grid, context.times);
  const windowsOf = rememberingWindows(reading);
  const valuesRoom = new Room();
  for (const series of await select(selector, reading, context, 'edges')) {
    const { times } = series;
    const values = series.valuesIn?.(valuesRoom) ?? series.values;
    const { from, to } = windowsOf(times);
    const found = room ?? new Float64Array(grid.steps);
    for (let step = 0; step < grid.steps; step++) {
      const last = (to[step] ?? 0) - 1;
      const value = last < (from[step] ?? 0) ? ABSENT : (values[last] ?? ABSENT);
      found[step] = what === 'value' || value === ABSENT ? value : (times[last] ?? 0) / 1000;
    }
    if (!isEmpty(found)) take(series, found);
    const pause = context.budget.pause(times.length + grid.steps);
    if (pause !== undefined) await pause;
  }
}

/**
 * Reads `x[5m]` or `x[1h:5m]`. The values of a series are overwritten when the next one is read. A caller that `needs`
 * only the window edges may get series without their other samples.
 */
export async function readRanges(
  node: Selector | Subquery,
  grid: Grid,
  context: Context,
  needs: 'all' | 'edges' = 'all',
): Promise<Iterable<Samples>> {
  const reading = rangeReading(node, grid, context);
  if (node.type === 'selector') return samplesOf(await select(node, reading, context, needs), needs);
  const inner = innerGrid(reading, node.stepMs ?? context.limits.subqueryStepMs);
  if (inner.steps < 1) return [];
  if (inner.steps > context.limits.samplesMax)
    throw new QueryProblem('execution', `the subquery has ${inner.steps} steps: choose a larger one`);
  const times = new Float64Array(inner.steps).map((_, step) => inner.startMs + step * inner.stepMs);
  const rows = await context.vector(node.body, inner);
  return samplesOf(
    rows.map(({ labels, values }) => ({ labels, times, values })),
    needs,
  );
}

export function rangeReading(node: Selector | Subquery, grid: Grid, context: Context): Reading {
  return readingOf(node.shift, node.rangeMs ?? 0, grid, context.times);
}

/** Returns the steps of a subquery. They are multiples of its step since 1970, regardless of when the query starts. */
function innerGrid({ firstMs, stepMs, steps, rangeMs }: Reading, innerMs: number): Grid {
  const startMs = (Math.floor((firstMs - rangeMs) / innerMs) + 1) * innerMs;
  const endMs = firstMs + (steps - 1) * stepMs;
  return { startMs, stepMs: innerMs, steps: Math.floor((endMs - startMs) / innerMs) + 1 };
}

function* samplesOf(all: readonly Series[], needs: 'all' | 'edges'): Generator<Samples, void> {
  const rooms = [new Room(), new Room()] as const;
  for (const series of all) yield samplesIn(series, needs, rooms);
}

/** Reads one series. The two buffers hold its values and losses until they are reused. */
export function samplesIn(series: Series, needs: 'all' | 'edges', [room, lossesRoom]: readonly [Room, Room]): Samples {
  const { labels, unnamed, times, counts } = series;
  const values = series.valuesIn?.(room) ?? series.values;
  if (series.rises === true) return { labels, unnamed, times, values, counts, falls: false };
  const { falls, markers } = lookAt(values);
  const losses =
    needs === 'all' || !(falls || counts !== undefined)
      ? undefined
      : ((counts && series.lossesIn?.(values, lossesRoom)) ?? lossesBetween(values, lossesRoom.take(values.length)));
  const samples = { labels, unnamed, times, values, falls, counts, losses };
  return markers ? withoutMarkers(samples) : samples;
}

function lookAt(values: Float64Array): { falls: boolean; markers: boolean } {
  let falls = false;
  let markers = false;
  let before = -Infinity;
  for (let at = 0; at < values.length; at++) {
    const value = values[at] ?? 0;
    if (value === STALE) markers = true;
    else {
      if (value < before) falls = true;
      before = value;
    }
  }
  return { falls, markers };
}

function withoutMarkers({ labels, unnamed, times, values, falls, counts, losses }: Samples): Samples {
  const isKept = (_: number, at: number): boolean => values[at] !== STALE;
  return {
    labels,
    unnamed,
    falls,
    times: times.filter(isKept),
    values: values.filter(isKept),
    counts: counts?.filter(isKept),
    losses: losses?.filter(isKept),
  };
}
