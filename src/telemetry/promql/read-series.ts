/** Reads the data of selectors and subqueries, finding the samples for each query step. */
import { fillValuesBeforeCounterResets } from '../series/losses.ts';
import { ScratchBuffer, type SeriesLabels, STALE_MARKER, type TimeSeries } from '../series/series.ts';
import type { PromqlContext, PromqlQueryBounds } from './context.ts';
import { PromqlQueryError } from './problems.ts';
import { ABSENT_SAMPLE_VALUE, areAllSamplesAbsent, type PromqlRow } from './rows.ts';
import type { PromqlSelector, Subquery, TimeShiftModifiers } from './tree.ts';
import { memoizeWindowRanges, type QueryStepGrid, type SelectorWindows } from './windows.ts';

/** The samples of one series, without stale markers. */
export interface SeriesSamples {
  readonly labels: SeriesLabels;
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

function readingOf(
  shift: TimeShiftModifiers,
  rangeMs: number,
  grid: QueryStepGrid,
  times: PromqlQueryBounds,
): SelectorWindows {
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

/** Selects the series that match a selector, over the combined time range of all query steps. */
export async function selectPromqlSeries(
  selector: PromqlSelector,
  reading: SelectorWindows,
  context: PromqlContext,
  needs: 'all' | 'edges',
): Promise<TimeSeries[]> {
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
    throw new PromqlQueryError(
      'execution',
      `a selector finds ${series.length} series, more than ${seriesMax}: choose fewer by more labels`,
    );
  return series;
}

/** Reads the newest sample of each step, if it is not too old and the series has not ended. */
export async function readInstantVector(
  selector: PromqlSelector,
  grid: QueryStepGrid,
  context: PromqlContext,
): Promise<PromqlRow[]> {
  return newest(selector, grid, context, 'value');
}

/** Reads the time at which the newest sample of each step was taken, as `timestamp(x)` gives it. */
export async function readSampleTimestamps(
  selector: PromqlSelector,
  grid: QueryStepGrid,
  context: PromqlContext,
): Promise<PromqlRow[]> {
  return newest(selector, grid, context, 'seconds');
}

async function newest(
  selector: PromqlSelector,
  grid: QueryStepGrid,
  context: PromqlContext,
  what: 'value' | 'seconds',
): Promise<PromqlRow[]> {
  const rows: PromqlRow[] = [];
  const take: SeriesConsumer['take'] = ({ labels }, values) => {
    context.budget.hold(grid.steps);
    rows.push({ labels, values });
  };
  await streamInstantVector(selector, grid, context, { take }, what);
  context.budget.release(rows.length * grid.steps);
  return rows;
}

/**
 * A consumer of series, called once for each series that has a value at any step. If the buffer `room` is given, the
 * values are overwritten when the next series is read.
 */
export interface SeriesConsumer {
  take: (series: { labels: SeriesLabels; unnamed?: number | undefined }, values: Float64Array) => void;
  room?: Float64Array;
}

export async function streamInstantVector(
  selector: PromqlSelector,
  grid: QueryStepGrid,
  context: PromqlContext,
  { take, room }: SeriesConsumer,
  what: 'value' | 'seconds' = 'value',
): Promise<void> {
  const reading = readingOf(selector.shift, context.limits.lookbackMs, grid, context.times);
  const windowsOf = memoizeWindowRanges(reading);
  const valuesRoom = new ScratchBuffer();
  for (const series of await selectPromqlSeries(selector, reading, context, 'edges')) {
    const { times } = series;
    const values = series.valuesIn?.(valuesRoom) ?? series.values;
    const { from, to } = windowsOf(times);
    const found = room ?? new Float64Array(grid.steps);
    for (let step = 0; step < grid.steps; step++) {
      const last = (to[step] ?? 0) - 1;
      const value = last < (from[step] ?? 0) ? ABSENT_SAMPLE_VALUE : (values[last] ?? ABSENT_SAMPLE_VALUE);
      found[step] = what === 'value' || value === ABSENT_SAMPLE_VALUE ? value : (times[last] ?? 0) / 1000;
    }
    if (!areAllSamplesAbsent(found)) take(series, found);
    const pause = context.budget.pause(times.length + grid.steps);
    if (pause !== undefined) await pause;
  }
}

/**
 * Reads `x[5m]` or `x[1h:5m]`. The values of a series are overwritten when the next one is read. A caller that `needs`
 * only the window edges may get series without their other samples.
 */
export async function readRangeVector(
  node: PromqlSelector | Subquery,
  grid: QueryStepGrid,
  context: PromqlContext,
  needs: 'all' | 'edges' = 'all',
): Promise<Iterable<SeriesSamples>> {
  const reading = rangeVectorWindows(node, grid, context);
  if (node.type === 'selector') return samplesOf(await selectPromqlSeries(node, reading, context, needs), needs);
  const inner = innerGrid(reading, node.stepMs ?? context.limits.subqueryStepMs);
  if (inner.steps < 1) return [];
  if (inner.steps > context.limits.samplesMax)
    throw new PromqlQueryError('execution', `the subquery has ${inner.steps} steps: choose a larger one`);
  const times = new Float64Array(inner.steps).map((_, step) => inner.startMs + step * inner.stepMs);
  const rows = await context.vector(node.body, inner);
  return samplesOf(
    rows.map(({ labels, values }) => ({ labels, times, values })),
    needs,
  );
}

export function rangeVectorWindows(
  node: PromqlSelector | Subquery,
  grid: QueryStepGrid,
  context: PromqlContext,
): SelectorWindows {
  return readingOf(node.shift, node.rangeMs ?? 0, grid, context.times);
}

/** Returns the steps of a subquery. They are multiples of its step since 1970, regardless of when the query starts. */
function innerGrid({ firstMs, stepMs, steps, rangeMs }: SelectorWindows, innerMs: number): QueryStepGrid {
  const startMs = (Math.floor((firstMs - rangeMs) / innerMs) + 1) * innerMs;
  const endMs = firstMs + (steps - 1) * stepMs;
  return { startMs, stepMs: innerMs, steps: Math.floor((endMs - startMs) / innerMs) + 1 };
}

function* samplesOf(all: readonly TimeSeries[], needs: 'all' | 'edges'): Generator<SeriesSamples, void> {
  const rooms = [new ScratchBuffer(), new ScratchBuffer()] as const;
  for (const series of all) yield decodeSeriesSamples(series, needs, rooms);
}

/**
 * Decodes the samples of one series. The two buffers hold its values and its counter-reset losses until they are
 * reused.
 */
export function decodeSeriesSamples(
  series: TimeSeries,
  needs: 'all' | 'edges',
  [room, lossesRoom]: readonly [ScratchBuffer, ScratchBuffer],
): SeriesSamples {
  const { labels, unnamed, times, counts } = series;
  const values = series.valuesIn?.(room) ?? series.values;
  if (series.rises === true) return { labels, unnamed, times, values, counts, falls: false };
  const { falls, markers } = scanValues(values);
  const losses =
    needs === 'all' || !(falls || counts !== undefined)
      ? undefined
      : ((counts && series.lossesIn?.(values, lossesRoom)) ??
        fillValuesBeforeCounterResets(values, lossesRoom.take(values.length)));
  const samples = { labels, unnamed, times, values, falls, counts, losses };
  return markers ? withoutMarkers(samples) : samples;
}

function scanValues(values: Float64Array): { falls: boolean; markers: boolean } {
  let falls = false;
  let markers = false;
  let before = -Infinity;
  for (let at = 0; at < values.length; at++) {
    const value = values[at] ?? 0;
    if (value === STALE_MARKER) markers = true;
    else {
      if (value < before) falls = true;
      before = value;
    }
  }
  return { falls, markers };
}

function withoutMarkers({ labels, unnamed, times, values, falls, counts, losses }: SeriesSamples): SeriesSamples {
  const isKept = (_: number, at: number): boolean => values[at] !== STALE_MARKER;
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
