/** Tests that range queries with cached earlier steps give the same results as queries evaluated in full. */
import test from 'ava';
import { createRangeQueryCache } from '#src/telemetry/api/query-cache.ts';
import {
  evaluatePromql,
  PROMQL_QUERY_LIMITS,
  PromqlQueryError,
  type PromqlResult,
} from '#src/telemetry/promql/promql.ts';
import { parsePromql } from '#src/telemetry/promql/read.ts';
import type { SeriesSource } from '#src/telemetry/series/series.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { END_MS, makeSeries, memorySource, START_MS } from '#test/telemetry/promql-data.ts';
import { equal } from '#test/support/equal.ts';
import { EXPRESSIONS } from '#test/telemetry/promql-expressions.ts';

const MINUTE = 60_000;
const STEP_MS = 2 * MINUTE;

function lab(missing: string[] = []) {
  const hand = byHand();
  const series = memorySource(makeSeries(1), missing);
  const read: number[] = [];
  const source: SeriesSource = {
    select(matchers, fromMs, toMs) {
      read.push(toMs - fromMs);
      return series.select(matchers, fromMs, toMs);
    },
  };
  const memory = createRangeQueryCache(hand.clock);
  const limits = {
    ...PROMQL_QUERY_LIMITS,
    clock: { ...hand.clock, soon: (fire: () => void) => void setImmediate(fire) },
  };
  const outcome = async (work: Promise<PromqlResult>): Promise<unknown> => {
    try {
      return await work;
    } catch (error) {
      if (error instanceof PromqlQueryError) return error.message;
      throw error;
    }
  };
  hand.move(END_MS - 30 * MINUTE);
  return {
    hand,
    read,
    /** Evaluates a query over the last hour, both with the cache and in full. */
    ask: async (query: string) => {
      const endMs = Math.floor(hand.clock.wallMs() / STEP_MS) * STEP_MS;
      const time = { startMs: Math.max(START_MS, endMs - 60 * MINUTE), endMs, stepMs: STEP_MS };
      const expression = parsePromql(query);
      read.length = 0;
      const remembered = await outcome(memory.evaluate({ expression, query, scope: '', time, source, limits }));
      return { remembered, whole: await outcome(evaluatePromql(expression, time, series, limits)) };
    },
  };
}

test('every expression gives the same result with the range cache as without, as time advances', async (t) => {
  const { ask, hand } = lab();
  for (let round = 0; round < 2; round += 1) {
    for (const query of [...EXPRESSIONS, 'up @ end()', 'sum(rate(up[5m] @ start()))']) {
      const { remembered, whole } = await ask(query);
      equal(t, remembered, whole, query);
    }
    hand.move(7 * MINUTE);
  }
});

test('a cached range query re-reads only the last minutes, unless a node did not respond or the query has a negative offset', async (t) => {
  const spans = async (query: string, missing: string[] = []): Promise<number> => {
    const { ask, hand, read } = lab(missing);
    await ask(query);
    hand.move(MINUTE);
    await ask(query);
    return read[0] ?? 0;
  };
  t.true((await spans('{__name__=~".+"}')) < 15 * MINUTE);
  t.true((await spans('{__name__=~".+"} offset -5m')) > 60 * MINUTE);
  t.true((await spans('{__name__=~".+"}', ['n3'])) > 60 * MINUTE);
});

test('a cached range query is re-read in full after ten minutes, since old samples may have arrived late', async (t) => {
  const { ask, hand, read } = lab([]);
  for (let minute = 0; minute < 10; minute += 1) {
    await ask('{__name__=~".+"}');
    t.true(minute === 0 || (read[0] ?? 0) < 15 * MINUTE, String(minute));
    hand.move(MINUTE);
  }
  await ask('{__name__=~".+"}');
  t.true((read[0] ?? 0) > 60 * MINUTE);
});

test('the range cache serves no steps from the future after the clock is set back', async (t) => {
  const hand = byHand();
  let wallMs = END_MS;
  const memory = createRangeQueryCache({ ...hand.clock, wallMs: () => wallMs });
  const limits = { ...PROMQL_QUERY_LIMITS, clock: hand.clock };
  const time = { startMs: START_MS, endMs: END_MS, stepMs: STEP_MS };
  const ask = async (value: number): Promise<PromqlResult> => {
    const source = memorySource([
      { labels: { __name__: 'x' }, times: Float64Array.of(START_MS), values: Float64Array.of(value) },
    ]);
    return await memory.evaluate({ expression: parsePromql('x'), query: 'x', scope: '', time, source, limits });
  };
  const first = await ask(1);
  t.deepEqual(await ask(2), first);
  wallMs = START_MS + 10 * MINUTE;
  t.notDeepEqual(await ask(2), first);
});
