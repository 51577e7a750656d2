/**
 * A fast path for `sum by (…) (rate(x[5m]))` and similar queries. Counters with the same timestamps are added sample by
 * sample, and the windows are computed once for the sum. No row is kept per series, and most series are never evaluated
 * individually.
 */
import { ScratchBuffer, type SummableCounters, type SeriesLabels, type TimeSeries } from '../series/series.ts';
import type { PromqlContext } from './context.ts';
import { createRateExtrapolator, EXTRAPOLATED_FUNCTIONS, ExtrapolationFactors } from './extrapolate.ts';
import { decodeSeriesSamples, rangeVectorWindows, selectPromqlSeries } from './read-series.ts';
import {
  ABSENT_SAMPLE_VALUE,
  areAllSamplesAbsent,
  labelKeyWith,
  METRIC_NAME_LABEL,
  pickSeriesLabels,
  type PromqlRow,
  requireDistinctWithoutMetricName,
} from './rows.ts';
import { QueryStepTotals } from './totals.ts';
import { stripParentheses, type AggregateExpression } from './tree.ts';
import { findWindowIndexRanges, type QueryStepGrid, type SelectorWindows, type WindowIndexRanges } from './windows.ts';

/** How many numbers are read between two clock checks. */
const CELLS_A_TURN = 200_000;
/** The maximum number of values in the sums of all groups. */
const SUMS_MAX = 2_000_000;

interface Group {
  readonly labels: SeriesLabels;
  readonly totals: QueryStepTotals;
}

/**
 * Evaluates an aggregation over a range function by the fast path. Returns undefined for any other form of expression.
 */
export async function aggregateSummedCounters(
  { operator, without, labels, body }: AggregateExpression,
  grid: QueryStepGrid,
  context: PromqlContext,
): Promise<PromqlRow[] | undefined> {
  const node = stripParentheses(body);
  if (
    (operator !== 'sum' && operator !== 'avg') ||
    without ||
    labels.includes(METRIC_NAME_LABEL) ||
    node.type !== 'call'
  )
    return undefined;
  const extrapolation = EXTRAPOLATED_FUNCTIONS.get(node.name);
  const range = node.args[0] === undefined ? undefined : stripParentheses(node.args[0]);
  if (extrapolation === undefined || range?.type !== 'selector') return undefined;
  const reading = rangeVectorWindows(range, grid, context);
  const groups = new Map<string, Group>();
  const byTimes = new Map<Float64Array, Alike>();
  for (const series of await selectPromqlSeries(range, reading, context, 'edges')) {
    const key = labelKeyWith(series.labels, labels);
    let group = groups.get(key);
    if (group === undefined)
      groups.set(
        key,
        (group = { labels: pickSeriesLabels(series.labels, labels), totals: new QueryStepTotals(grid.steps) }),
      );
    let alike = byTimes.get(series.times);
    if (alike === undefined) byTimes.set(series.times, (alike = { series: [], groups: [] }));
    alike.series.push(series);
    alike.groups.push(group);
  }
  const seen: TimeSeries[] = [];
  const rooms = [new ScratchBuffer(), new ScratchBuffer()] as const;
  const row = new Float64Array(grid.steps);
  const seconds = extrapolation.isRate ? reading.rangeMs / 1000 : 1;
  const compute = createRateExtrapolator(extrapolation, reading);
  for (const [times, alike] of byTimes) {
    const windows = findWindowIndexRanges(times, reading);
    const left = extrapolation.isCounter ? await addedUp(alike, { reading, seconds, context, seen }) : alike;
    for (const [index, series] of left.series.entries()) {
      const samples = decodeSeriesSamples(series, 'edges', rooms);
      const values = compute(
        samples,
        samples.times === times ? windows : findWindowIndexRanges(samples.times, reading),
        row,
      );
      if (!areAllSamplesAbsent(values)) {
        seen.push(series);
        left.groups[index]?.totals.add(values);
      }
      const pause = context.budget.pause(times.length + grid.steps);
      if (pause !== undefined) await pause;
    }
  }
  requireDistinctWithoutMetricName(seen);
  return Array.from(groups.values(), ({ labels: own, totals }) => ({
    labels: own,
    values: operator === 'sum' ? totals.sum() : totals.mean(),
  })).filter(({ values }) => !areAllSamplesAbsent(values));
}

/** A set of series that share the same timestamps, with the aggregation group of each series. */
interface Alike {
  readonly series: TimeSeries[];
  readonly groups: Group[];
}

/** Sums the counters that qualify for the fast path, and returns the remaining series. */
async function addedUp(
  alike: Alike,
  {
    reading,
    seconds,
    context,
    seen,
  }: { reading: SelectorWindows; seconds: number; context: PromqlContext; seen: TimeSeries[] },
): Promise<Alike> {
  const { series, groups } = alike;
  const first = series[0];
  if (first?.counters === undefined) return alike;
  const whole = first.counters.wholeTimes(first.place ?? 0);
  const { length } = whole.times;
  const count = new Set(groups).size;
  // Evaluating a sum costs about as much as evaluating a series, so summing pays off only with few groups.
  if (count * 2 > series.length || count * length > SUMS_MAX) return alike;
  context.budget.hold(count * length);
  const windows = findWindowIndexRanges(whole.times, reading);
  const stretch = new ExtrapolationFactors(whole, windows, { ...reading, seconds });
  const sums = new Map<Group, Sums>();
  const sumsOf = (group: Group): Sums => {
    let found = sums.get(group);
    if (found === undefined) sums.set(group, (found = new Sums(length, stretch, windows)));
    return found;
  };
  const others: Alike = { series: [], groups: [] };
  const room = new ScratchBuffer();
  const most = Math.max(1, Math.floor(CELLS_A_TURN / length));
  for (let from = 0; from < series.length;) {
    const { counters } = series[from]!;
    let to = from + 1;
    while (to < series.length && to - from < most && series[to]?.counters === counters) to++;
    const members = series.slice(from, to);
    const own = groups.slice(from, to).map(sumsOf);
    const until = addMembers(counters, members, own, stretch);
    for (let index = 0; index < members.length; index++) {
      const member = members[index]!;
      const low = until?.[index] ?? -1;
      if (low < 0) {
        others.series.push(member);
        others.groups.push(groups[from + index]!);
        continue;
      }
      if (stretch.longest > 1) seen.push(member);
      own[index]!.added(member, low, room);
    }
    from = to;
    const pause = context.budget.pause(members.length * length);
    if (pause !== undefined) await pause;
  }
  for (const [{ totals }, sum] of sums) if (sum.members > 0) totals.add(sum.row(), sum.members);
  context.budget.release(count * length);
  return others;
}

function addMembers(
  counters: SummableCounters | undefined,
  members: readonly TimeSeries[],
  own: readonly Sums[],
  { ratio, longest }: ExtrapolationFactors,
): Int32Array | undefined {
  return counters?.addIncreases({
    members: Int32Array.from(members, ({ place = 0 }) => place),
    sums: own.map(({ increases }) => increases),
    ratio,
    longest,
  });
}

/** The sum of several counters that share the same timestamps. */
class Sums {
  /** For each sample, the summed increase since the previous sample. */
  readonly increases: Float64Array;
  members = 0;
  readonly #stretch: ExtrapolationFactors;
  readonly #windows: WindowIndexRanges;
  /** For each step, the correction for counters near zero, which are extrapolated less than the others. */
  #less: Float64Array | undefined;

  constructor(length: number, stretch: ExtrapolationFactors, windows: WindowIndexRanges) {
    this.increases = new Float64Array(length);
    this.#stretch = stretch;
    this.#windows = windows;
  }

  /**
   * Counts a series as a member; call it after adding the series' increases. In windows that begin before the sample
   * index `low`, the counter may be near zero and need a correction.
   */
  added(series: TimeSeries, low: number, room: ScratchBuffer): void {
    this.members++;
    if (low === 0) return;
    const { from, to } = this.#windows;
    const stretch = this.#stretch;
    const values = series.counters!.firstValues(series.place ?? 0, low + stretch.longest, room);
    this.#less ??= new Float64Array(from.length);
    for (let step = 0; step < from.length; step++) {
      const at = from[step] ?? 0;
      if (at >= low) break;
      const last = (to[step] ?? 0) - 1;
      if (last <= at) continue;
      const first = values[at] ?? 0;
      const increase = (values[last] ?? 0) - first;
      if (increase <= 0) continue;
      const factor = stretch.factor(step, first, increase);
      this.#less[step] = (this.#less[step] ?? 0) + increase * ((stretch.whole[step] ?? 0) - factor);
    }
  }

  row(): Float64Array {
    const { from, to } = this.#windows;
    const { increases } = this;
    const { whole } = this.#stretch;
    const less = this.#less;
    const row = new Float64Array(from.length);
    for (let step = 0; step < row.length; step++) {
      const at = from[step] ?? 0;
      const end = to[step] ?? 0;
      let sum = 0;
      for (let next = at + 1; next < end; next++) sum += increases[next] ?? 0;
      row[step] = end - at < 2 ? ABSENT_SAMPLE_VALUE : sum * (whole[step] ?? 1) - (less?.[step] ?? 0);
    }
    return row;
  }
}
