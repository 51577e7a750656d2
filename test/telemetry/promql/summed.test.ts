/**
 * Tests that sums of rates, which add up counters while reading them, give the same results as queries that evaluate
 * each series.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import { createPrng } from '#src/sim/random.ts';
import { evaluatePromql, PROMQL_QUERY_LIMITS, type QueryTime } from '#src/telemetry/promql/promql.ts';
import { STALE_MARKER, type MetricSample, type SeriesSource } from '#src/telemetry/series/series.ts';
import { openSeriesStore } from '#src/telemetry/series/store.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { steadyAt } from '#test/support/clock-reading.ts';

const START_MS = Date.UTC(2026, 0, 1);
const MINUTE_MS = 60_000;
const MINUTES = 170;
const SCRAPE_MS = 30_000;

/** The counter behaviours. Each computes the next value from the current value and the minute. */
const KINDS: ((value: number, minute: number, below: (max: number) => number) => number)[] = [
  (value, _, below) => value + (below(80) === 0 ? 1 : 0),
  (value, _, below) => value + below(5000),
  (value, _, below) => Math.round((value + below(1000) / 1000) * 1000) / 1000,
  // A counter with occasional steps that need more bytes than the others in the same block.
  (value, _, below) => value + (below(50) === 0 ? 1e9 : below(40)),
  // A counter that resets between two blocks, and later within a block.
  (value, minute, below) => (minute === 60 || minute === 100 ? below(3) : value + below(70)),
  // A counter that resets between the last block and the samples in memory.
  (value, minute, below) => (minute === 150 ? 0 : value + below(9)),
  (_, minute, below) => (minute === 40 ? NaN : below(1000) / 7),
  (value, minute, below) => (minute === 45 ? STALE_MARKER : value === STALE_MARKER ? 3 : value + below(4)),
  // A counter that is constant for a long time, then jumps to many times its value.
  (value, minute) => (minute === 120 ? value + 100_000 : Math.max(value, 3)),
];

test('summing counters while reading gives the same result as summing their individual rates', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-summed-'));
  const store = openSeriesStore({ path: join(directory, 'metrics.db'), log: memoryLog() });
  t.teardown(() => {
    store.close();
    rmSync(directory, { recursive: true, force: true });
  });
  const prng = createPrng(11);
  const all: MetricSample[] = Array.from({ length: KINDS.length * 6 }, (_, at) => ({
    labels: {
      __name__: at % 12 < 6 ? 'x_total' : 'y_total',
      kind: String(at % KINDS.length),
      at: String(at),
      half: String(at % 2),
    },
    value: at < KINDS.length * 3 ? 0 : at * 1000,
  }));
  for (let time = START_MS; time < START_MS + MINUTES * MINUTE_MS; time += SCRAPE_MS) {
    const minute = (time - START_MS) / MINUTE_MS;
    for (const [at, sample] of all.entries())
      sample.value = KINDS[at % KINDS.length]?.(sample.value, minute, (max) => prng.below(max)) ?? 0;
    // One series begins later than the others.
    store.append(time, minute < 70 ? all.slice(1) : all);
    store.check(steadyAt(time));
  }
  let added = 0;
  let single = 0;
  const adding: SeriesSource = {
    async select(...asked) {
      const found = await store.select(...asked);
      for (const counters of new Set(found.series.map((series) => series.counters)))
        if (counters !== undefined) {
          const add = counters.addIncreases.bind(counters);
          counters.addIncreases = (members) => {
            const until = add(members);
            for (const one of until) if (one < 0) single++;
            added += until.length;
            return until;
          };
        }
      return found;
    },
  };
  const plain: SeriesSource = {
    async select(matchers, fromMs, toMs) {
      const { series, missing } = await store.select(matchers, fromMs, toMs);
      return { series: series.map(({ labels, times, values }) => ({ labels, times, values })), missing };
    },
  };
  const limits = { ...PROMQL_QUERY_LIMITS, clock: createClock() };
  const lastMs = START_MS + MINUTES * MINUTE_MS - SCRAPE_MS;
  const times: QueryTime[] = [
    { startMs: START_MS, endMs: lastMs, stepMs: 5 * MINUTE_MS },
    { startMs: START_MS + 17_000, endMs: lastMs, stepMs: 2 * MINUTE_MS },
    { timeMs: lastMs },
  ];
  // Round the results, because sums in a different order differ in the last digits.
  const rounded = (answer: unknown): string =>
    JSON.stringify(answer, (_, value: unknown) =>
      typeof value === 'string' && /^-?[\d.]+(e[-+]?\d+)?$/.test(value) ? Number(value).toPrecision(9) : value,
    );
  for (const text of [
    'sum(rate(x_total[5m]))',
    'sum by (half) (increase({__name__=~".+",kind!~"6|7"}[5m]))',
    'avg by (half) (rate({__name__=~".+"}[2m]))',
    'sum by (kind) (increase({__name__=~".+"}[10m]))',
    'sum by (kind) (rate(y_total[1h]))',
  ])
    for (const time of times) {
      const want = await evaluatePromql(text, time, plain, limits);
      const got = await evaluatePromql(text, time, adding, limits);
      t.is(rounded(got), rounded(want), `${text}, ${JSON.stringify(time)}`);
      t.true('result' in want && want.result.length > 0, `${text}: there is an answer`);
    }
  t.true(added > 500 && single > 50 && single < added / 2, `${added} series were to be added up, ${single} were not`);
});
