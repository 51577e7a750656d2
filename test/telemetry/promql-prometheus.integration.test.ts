/**
 * Loads the same series into Prometheus and into our store. Every expression must give the same result, as an instant
 * and as a range query.
 * Debian has Prometheus 2. Where Prometheus 3 differs, the data avoid the case (promql-data.ts), and
 * promql/promql.test.ts covers it.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import { evaluatePromql, PROMQL_QUERY_LIMITS, PromqlQueryError, type QueryTime } from '#src/telemetry/promql/promql.ts';
import { seriesKeyOf } from '#src/telemetry/series/labels.ts';
import { openSeriesStore } from '#src/telemetry/series/store.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { END_MS, fillStore, makeSeries, openMetrics, START_MS } from './promql-data.ts';
import { EXPRESSIONS, WRONG_EXPRESSIONS } from './promql-expressions.ts';
import { generateExpressions } from './promql-generated.ts';
import { isLong, suiteSeed } from '#test/sim/seeds.ts';
import { hasPrometheus, startPrometheus, type Prometheus } from './promql-server.ts';

const GENERATED = isLong ? 300 : 25;
const SEED = suiteSeed;
/**
 * The tolerance for results. Sums in a different order differ in their last bits, and differences of close numbers by
 * more.
 */
const TOLERANCE = 1e-7;

const series = makeSeries(SEED);
const directory = mkdtempSync(join(tmpdir(), 'kt-promql-'));
const source = openSeriesStore({ path: join(directory, 'metrics.db'), log: memoryLog() });
fillStore(source, series);
test.after.always(() => {
  source.close();
  rmSync(directory, { recursive: true, force: true });
});
const limits = { ...PROMQL_QUERY_LIMITS, clock: createClock() };

// A query time that lies between two samples, and between two steps of every subquery.
const INSTANT = { timeMs: END_MS - 600_250 };
const RANGE = { startMs: START_MS + 1_800_250, endMs: END_MS - 600_000, stepMs: 300_000 };

type Outcome = { resultType: string; result: unknown } | { errorType: string };

async function ours(text: string, time: QueryTime): Promise<Outcome> {
  try {
    const { resultType, result } = await evaluatePromql(text, time, source, limits);
    return { resultType, result };
  } catch (error) {
    if (!(error instanceof PromqlQueryError)) throw error;
    return { errorType: error.errorType };
  }
}

async function theirs(prometheus: Prometheus, text: string, time: QueryTime): Promise<Outcome> {
  // Use the name that this function has in Prometheus 2.
  const query = text.replaceAll('double_exponential_smoothing', 'holt_winters');
  const { data, errorType } = await ('timeMs' in time
    ? prometheus.query('query', { query, time: String(time.timeMs / 1000) })
    : prometheus.query('query_range', {
        query,
        start: String(time.startMs / 1000),
        end: String(time.endMs / 1000),
        step: String(time.stepMs / 1000),
      }));
  return data === undefined ? { errorType: errorType ?? '' } : { resultType: data.resultType, result: data.result };
}

type Element = { metric: Record<string, string>; value?: [number, string] };

/**
 * Sorts a result by labels for comparison. If the query asks for an order, the sequence of values is compared too;
 * equal values may be in any order.
 */
function comparable(outcome: Outcome, text: string): unknown {
  if (!('result' in outcome) || (outcome.resultType !== 'vector' && outcome.resultType !== 'matrix')) return outcome;
  const result = outcome.result as Element[];
  const keyOf = ({ metric }: Element): string => seriesKeyOf(metric);
  const ordered = /^(sort|(topk|bottomk)\()/.test(text) ? result.map(({ value }) => value?.[1] ?? '') : [];
  return { ...outcome, result: result.toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1)), ordered };
}

/** Returns the path to the first difference. */
function difference(mine: unknown, other: unknown, path = ''): string | undefined {
  if (typeof mine === 'string' && typeof other === 'string') {
    if (mine === other) return undefined;
    const left = Number(mine);
    const right = Number(other);
    const isClose = Math.abs(left - right) <= TOLERANCE * Math.max(Math.abs(left), Math.abs(right), 1e-3);
    return isClose ? undefined : `${path}: ${mine}, not ${other}`;
  }
  if (typeof mine !== 'object' || typeof other !== 'object' || mine === null || other === null)
    return mine === other ? undefined : `${path}: ${JSON.stringify(mine)}, not ${JSON.stringify(other)}`;
  for (const key of new Set([...Object.keys(mine), ...Object.keys(other)])) {
    const found = difference(
      (mine as Record<string, unknown>)[key],
      (other as Record<string, unknown>)[key],
      `${path}/${key}`,
    );
    if (found !== undefined) return found;
  }
  return undefined;
}

needs('prometheus and promtool', hasPrometheus())(
  'PromQL expressions give the same results as a real Prometheus',
  async (t) => {
    t.timeout(120_000);
    const prometheus = await startPrometheus(openMetrics(series));
    t.teardown(() => prometheus.close());
    const differences: string[] = [];
    let answers = 0;
    for (const text of [...EXPRESSIONS, ...WRONG_EXPRESSIONS, ...generateExpressions(SEED, GENERATED)])
      for (const time of [INSTANT, RANGE]) {
        const [mine, other] = await Promise.all([ours(text, time), theirs(prometheus, text, time)]);
        const found = difference(comparable(mine, text), comparable(other, text));
        if (found !== undefined) differences.push(`${text}\n  ${'timeMs' in time ? 'instant' : 'range'} ${found}`);
        else if ('result' in mine && JSON.stringify(mine.result) !== '[]') answers++;
      }
    t.deepEqual(differences, []);
    t.true(answers > GENERATED, `only ${answers} answers were not empty`);
  },
);

test('every invalid PromQL expression gives an error with an errorType', async (t) => {
  for (const text of WRONG_EXPRESSIONS) t.true('errorType' in (await ours(text, INSTANT)), text);
});
