/**
 * The benchmark's samples, and a program that runs Kontiki's series store with them in its own process. telemetry.ts
 * starts it.
 * - `node telemetry-store.ts FILE SERIES HOURS` prints the costs as a line of JSON.
 * - `node telemetry-store.ts FILE 0 HOURS` runs only the queries, on a file that was filled before.
 * - `node telemetry-store.ts FILE 0 HOURS NUMBER` runs only that entry of QUERIES.
 */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { createClock } from '#src/drivers/clock.ts';
import { createPrng } from '#src/sim/random.ts';
import { createRangeQueryCache } from '#src/telemetry/api/query-cache.ts';
import { evaluatePromql, PROMQL_QUERY_LIMITS, type QueryTime } from '#src/telemetry/promql/promql.ts';
import { parsePromql } from '#src/telemetry/promql/read.ts';
import type { MetricSample, SeriesStore } from '#src/telemetry/series/series.ts';
import { openSeriesStore } from '#src/telemetry/series/store.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { steadyAt } from '#test/support/clock-reading.ts';
import { median } from './load.ts';

export const SCRAPE_MS = 15_000;
export const START_MS = Date.UTC(2026, 0, 1);

/**
 * Creates series that resemble Pod metrics: half of them rarely change, most others are counters, and a few are
 * fractions.
 */
export function createSamples(series: number): { samples: MetricSample[]; scrape: () => void } {
  const prng = createPrng(1);
  const samples = Array.from({ length: series }, (_, at) => ({
    labels: {
      __name__: `container_metric_${at % 100}_total`,
      container: 'main',
      instance: '10.0.0.1:10250',
      job: 'kubelet',
      // This label keeps the series distinct when their names are dropped.
      metric: String(at % 100),
      namespace: `team-${Math.floor(at / 100) % 10}`,
      pod: `app-${Math.floor(at / 100)}-7d9f8b6c5-x2x4z`,
    },
    value: 0,
  }));
  return {
    samples,
    scrape() {
      for (const [at, sample] of samples.entries()) {
        const kind = at % 20;
        if (kind < 10) sample.value += prng.below(200) === 0 ? 1 : 0;
        else if (kind < 16) sample.value += prng.below(5000);
        else if (kind < 18) sample.value = Math.round((sample.value + prng.below(1000) / 1000) * 1000) / 1000;
        else sample.value = prng.uint32() / 2 ** 32;
      }
    },
  };
}

const ALL = '{__name__=~"container_metric_.*"}';

/** `hours` is how far back the query goes from the last scrape. */
export const QUERIES = [
  {
    title: 'one metric, a day, in steps of 5 minutes',
    text: 'sum by (namespace) (rate(container_metric_12_total[5m]))',
    hours: 24,
    stepMs: 300_000,
  },
  { title: 'rate, now', text: `sum by (namespace) (rate(${ALL}[5m]))`, hours: 0, stepMs: 0 },
  {
    title: 'rate, an hour, in steps of a minute',
    text: `sum by (namespace) (rate(${ALL}[5m]))`,
    hours: 1,
    stepMs: 60_000,
  },
  {
    title: 'rate, a day, in steps of 5 minutes',
    text: `sum by (namespace) (rate(${ALL}[5m]))`,
    hours: 24,
    stepMs: 300_000,
  },
  {
    title: 'rate, a day, in steps of 2 minutes',
    text: `sum by (namespace) (rate(${ALL}[2m]))`,
    hours: 24,
    stepMs: 120_000,
  },
  {
    title: 'newest value, a day, in steps of 5 minutes',
    text: `sum by (namespace) (${ALL})`,
    hours: 24,
    stepMs: 300_000,
  },
  {
    title: 'max_over_time, a day, in steps of 5 minutes',
    text: `max by (namespace) (max_over_time(${ALL}[5m]))`,
    hours: 24,
    stepMs: 300_000,
  },
] as const;
export type Query = (typeof QUERIES)[number];

/**
 * Returns the time range of a query that ends at the last scrape, `lastMs`. Its steps are aligned to multiples of the
 * step size, as in dashboards.
 */
export function timeOf({ hours, stepMs }: Query, lastMs: number): QueryTime {
  if (stepMs === 0) return { timeMs: lastMs };
  const fromMs = Math.max(START_MS, lastMs - hours * 3_600_000);
  return { startMs: Math.ceil(fromMs / stepMs) * stepMs, endMs: lastMs, stepMs };
}

interface QueryCost {
  firstMs: number;
  /** The median of the later answers. Absent if the first was too slow to be repeated. */
  medianMs?: number;
}

/** The number of times that a query is measured after its first run. */
const ROUNDS = 4;
/** The total CPU time after which a query is not measured again. */
const SPENT_MS_MAX = 5000;

/** Measures a query by the CPU time that `spentMs` returns, because the machine may have background load. */
export async function costOf(query: () => Promise<unknown>, spentMs: () => number): Promise<QueryCost> {
  const times: number[] = [];
  let allMs = 0;
  while (times.length <= ROUNDS && allMs < SPENT_MS_MAX) {
    const began = spentMs();
    await query();
    const costMs = spentMs() - began;
    times.push(costMs);
    allMs += costMs;
  }
  const [firstMs = 0, ...others] = times;
  return { firstMs, ...(others.length > 0 && { medianMs: median(others) }) };
}

export interface StoreCost {
  cpuSeconds: number;
  memoryMb: number;
  /** The memory before the first sample. */
  emptyMb: number;
  samples: number;
  bytes: number;
  /** The memory after the queries. */
  askedMb: number;
  queries: QueryCost[];
  /** The time of the same query one step later, as when a dashboard refreshes. */
  againMs?: number;
}

const cpuMs = (): number => {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
};
const memoryMb = (): number => Number(/VmRSS:\s+(\d+)/.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]) / 1024;

async function run(path: string, series: number, hours: number, only?: Query): Promise<StoreCost> {
  const { samples, scrape } = createSamples(series);
  const emptyMb = memoryMb();
  const store = openSeriesStore({ path, log: memoryLog(), ageMsMax: 48 * 3_600_000 });
  const endMs = START_MS + hours * 3_600_000;
  let spentMs = 0;
  let count = 0;
  for (let time = START_MS; series > 0 && time < endMs; time += SCRAPE_MS) {
    scrape();
    const began = cpuMs();
    store.append(time, samples);
    store.check(steadyAt(time));
    spentMs += cpuMs() - began;
    count += series;
  }
  const memory = memoryMb();
  const { bytes } = store.stats();
  const queries = await asked(store, endMs, only ? [only] : QUERIES);
  const askedMb = memoryMb();
  const againMs = only ? undefined : await refreshed(store, endMs);
  store.close();
  return {
    cpuSeconds: spentMs / 1000,
    memoryMb: memory,
    emptyMb,
    askedMb,
    samples: count,
    bytes,
    queries,
    ...(againMs === undefined ? {} : { againMs }),
  };
}

async function asked(store: SeriesStore, endMs: number, queries: readonly Query[]): Promise<QueryCost[]> {
  const limits = { ...PROMQL_QUERY_LIMITS, clock: createClock() };
  const costs: QueryCost[] = [];
  for (const query of queries)
    costs.push(await costOf(() => evaluatePromql(query.text, timeOf(query, endMs - SCRAPE_MS), store, limits), cpuMs));
  return costs;
}

/** Returns the CPU time of a query whose earlier steps are cached. */
async function refreshed(store: SeriesStore, endMs: number): Promise<number> {
  const clock = createClock();
  const { text, stepMs } = QUERIES[3];
  let nowMs = endMs - 10 * stepMs;
  const memory = createRangeQueryCache({ ...clock, wallMs: () => nowMs });
  const times: number[] = [];
  for (; nowMs < endMs; nowMs += stepMs) {
    const began = cpuMs();
    await memory.evaluate({
      query: text,
      expression: parsePromql(text),
      scope: '',
      source: store,
      time: { startMs: START_MS, endMs: nowMs, stepMs },
      limits: { ...PROMQL_QUERY_LIMITS, clock },
    });
    times.push(cpuMs() - began);
  }
  // The first run is excluded, because it evaluates all steps.
  return median(times.slice(1));
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [path = '', series = '', hours = '', only = ''] = process.argv.slice(2);
  console.log(JSON.stringify(await run(path, Number(series), Number(hours), QUERIES[Number(only || NaN)])));
}
