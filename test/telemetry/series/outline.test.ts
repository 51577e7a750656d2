/**
 * Tests that queries which read only the edges of their time windows return the same results as queries that read all
 * samples.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import { createSeriesRequestHandlers } from '#src/telemetry/api/peer-handlers.ts';
import { createClusterSeriesSource } from '#src/telemetry/api/all-nodes-source.ts';
import { createPrng } from '#src/sim/random.ts';
import { evaluatePromql, PROMQL_QUERY_LIMITS, type QueryTime } from '#src/telemetry/promql/promql.ts';
import { STALE_MARKER, type MetricSample, type SeriesSource } from '#src/telemetry/series/series.ts';
import { openSeriesStore } from '#src/telemetry/series/store.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { steadyAt } from '#test/support/clock-reading.ts';

const START_MS = Date.UTC(2026, 0, 1);
const MINUTE_MS = 60_000;
const HOURS = 5;

/** Fills the store with counters that reset, gauges, fractions, series that end and return, and failed scrapes. */
function fill(store: ReturnType<typeof openSeriesStore>): void {
  const prng = createPrng(7);
  const all = Array.from({ length: 24 }, (_, at) => ({
    labels: { __name__: at % 2 === 0 ? 'x_total' : 'y', pod: `p${at}`, kind: String(at % 6) },
    value: at,
  }));
  for (let time = START_MS; time < START_MS + HOURS * 60 * MINUTE_MS; time += 15_000) {
    const scraped: MetricSample[] = [];
    for (const [at, sample] of all.entries()) {
      const kind = at % 6;
      if (kind < 2) sample.value += prng.below(50) === 0 ? 1 : 0;
      else if (kind < 4) sample.value = prng.below(300) === 0 ? prng.below(3) : sample.value + prng.below(9000) / 10;
      else sample.value = prng.uint32() / 2 ** 32;
      const isAway = at >= 18 && Math.floor((time - START_MS) / (37 * MINUTE_MS)) % 3 === 2;
      const ends = at >= 18 && Math.floor((time + 15_000 - START_MS) / (37 * MINUTE_MS)) % 3 === 2;
      // Some scrapes fail, and some series miss one.
      if (isAway || (at % 5 === 0 && prng.below(40) === 0)) continue;
      scraped.push({ labels: sample.labels, value: ends ? STALE_MARKER : sample.value });
    }
    if (prng.below(60) !== 0) store.append(time, scraped);
    store.check(steadyAt(time));
  }
}

const TEXTS = [
  ...[
    'rate(x_total[5m])',
    'increase(x_total[10m])',
    'delta(y[5m15s])',
    'rate({kind=~".+"}[5m30s])',
    'rate(x_total[1h])',
  ],
  ...['sum by (kind) (rate(x_total[5m15s]))', 'x_total', 'sum(y)', 'timestamp(y)', 'last_over_time(y[15m])'],
  ...[
    'first_over_time(y[5m])',
    'present_over_time(y[5m])',
    'increase(x_total[150m])',
    'rate(x_total[2m])',
    'y offset 7m',
  ],
];
const END_MS = START_MS + HOURS * 60 * MINUTE_MS - 15_000;
const TIMES: [string, QueryTime][] = [
  ['steps of 5 minutes', { startMs: START_MS, endMs: END_MS, stepMs: 5 * MINUTE_MS }],
  ['steps of an hour', { startMs: START_MS + 60 * MINUTE_MS, endMs: END_MS, stepMs: 60 * MINUTE_MS }],
  ['steps that begin between slots', { startMs: START_MS + 100_000, endMs: END_MS, stepMs: 10 * MINUTE_MS }],
  ['steps of 2 minutes', { startMs: START_MS + 3 * 60 * MINUTE_MS, endMs: END_MS, stepMs: 2 * MINUTE_MS }],
  ['one time', { timeMs: END_MS - 100_000 }],
];

/**
 * Returns a source with the samples of two nodes. Some series moved from one node to the other, with or without a
 * period in which both had them.
 */
function ofTwo(store: ReturnType<typeof openSeriesStore>, overlapMs: number): SeriesSource {
  const movedMs = START_MS + 2.25 * 60 * MINUTE_MS;
  const part = (isFirst: boolean): ReturnType<typeof openSeriesStore> => ({
    ...store,
    async select(matchers, fromMs, toMs, edges) {
      const [from, to] = isFirst
        ? [fromMs, Math.min(toMs, movedMs + overlapMs)]
        : [Math.max(fromMs, movedMs + 1), toMs];
      return await store.select(matchers, from, to, edges);
    },
  });
  const answers = createSeriesRequestHandlers(part(true));
  return createClusterSeriesSource({
    store: part(false),
    timeoutMs: 1000,
    async askOthers(question, body) {
      return { answers: [{ node: 'n2', answer: await answers[question]?.(structuredClone(body)) }], away: [] };
    },
  });
}

test('queries that read only the edges of their time windows return the same results as queries that read all samples', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-outline-'));
  const store = openSeriesStore({ path: join(directory, 'metrics.db'), log: memoryLog() });
  t.teardown(() => {
    store.close();
    rmSync(directory, { recursive: true, force: true });
  });
  fill(store);
  let read = 0;
  let spared = 0;
  const whole: SeriesSource = { select: (matchers, fromMs, toMs) => store.select(matchers, fromMs, toMs) };
  const edges: SeriesSource = {
    async select(matchers, fromMs, toMs, asked) {
      const found = await store.select(matchers, fromMs, toMs, asked);
      for (const { counts, times } of found.series) {
        read += times.length;
        for (const count of counts ?? []) spared += count - 1;
      }
      return found;
    },
  };
  const limits = { ...PROMQL_QUERY_LIMITS, clock: createClock() };
  // Sums that are added up in a different order differ in their last digits.
  const rounded = (answer: unknown): string =>
    JSON.stringify(answer, (_, value: unknown) =>
      typeof value === 'string' && /^-?[\d.]+(e[-+]?\d+)?$/.test(value) ? Number(value).toPrecision(9) : value,
    );
  const same = (got: unknown, want: unknown, title: string): void => {
    if (!isDeepStrictEqual(got, want)) t.is(rounded(got), rounded(want), title);
  };
  for (const text of TEXTS)
    for (const [title, time] of TIMES) {
      const want = await evaluatePromql(text, time, whole, limits);
      const got = await evaluatePromql(text, time, edges, limits);
      same(got, want, `${text}, ${title}`);
      for (const overlapMs of [0, 10 * MINUTE_MS])
        same(await evaluatePromql(text, time, ofTwo(store, overlapMs), limits), want, `${text}, ${title}, two nodes`);
      t.true('result' in want && want.result.length > 0, `${text}, ${title}: there is an answer`);
    }
  t.true(spared > read / 2, `${spared} samples were not read, ${read} were`);
});
