/**
 * Presents the series of all nodes as one source. Most series are on a single node. Series that moved between nodes,
 * such as those that only the current leader's node stores, are merged by timestamp.
 */
import type { NodeTelemetryResponses } from '#src/telemetry/telemetry.ts';
import { fillValuesBeforeCounterResets } from '../series/losses.ts';
import {
  ScratchBuffer,
  type SeriesLabelMatcher,
  type SeriesLabels,
  type SeriesSelection,
  type SeriesSource,
  type SeriesStore,
  STALE_MARKER,
  type TimeSeries,
} from '../series/series.ts';
import { unpackJson, unpackResponseBatch, unpackSeries } from './pack.ts';
import type { SeriesSelectRequest } from './peer-handlers.ts';
import type { PartialResultGuard } from './partial-result-guard.ts';

type AskOthers = (question: string, body: unknown, options: { timeoutMs: number }) => Promise<NodeTelemetryResponses>;

export interface ClusterSeriesSource extends SeriesSource {
  labelNames(matchers: readonly SeriesLabelMatcher[], fromMs: number, toMs: number): Promise<Names>;
  labelValues(name: string, matchers: readonly SeriesLabelMatcher[], fromMs: number, toMs: number): Promise<Names>;
  seriesOf(
    matchers: readonly SeriesLabelMatcher[],
    fromMs: number,
    toMs: number,
  ): Promise<{ found: SeriesLabels[]; missing: string[] }>;
  /** Returns a variant of this source for a caller that repeats the same queries. */
  inRounds(): PrefetchingSeriesSource;
}

/**
 * A series source for rule evaluation. Rules select the same series at every evaluation, so all of them are fetched
 * from the other nodes together when an evaluation begins.
 */
export interface PrefetchingSeriesSource extends SeriesSource {
  begin(atMs: number): Promise<void>;
}

interface Names {
  found: string[];
  missing: string[];
}

interface EverywhereOptions {
  store: SeriesStore;
  askOthers: AskOthers;
  timeoutMs: number;
  confine?: readonly SeriesLabelMatcher[];
  /** Samples older than this time are excluded. */
  sinceMs?: number | undefined;
  /**
   * Rejects selections that may be missing series. If absent, such selections are returned with the names of the nodes
   * that did not respond.
   */
  silence?: PartialResultGuard;
  /** If true, nodes that store no telemetry are not reported as missing. */
  onlySilent?: boolean;
}

/** Creates the cluster-wide source. The matchers in `confine` are added to every selector, regardless of the query. */
export function createClusterSeriesSource(options: EverywhereOptions): ClusterSeriesSource {
  const { store, askOthers, timeoutMs, confine = [], sinceMs = -Infinity, silence, onlySilent = false } = options;

  async function names(question: string, selected: SeriesSelectRequest, own: Promise<string[]>): Promise<Names> {
    const [mine, { answers, away }] = await Promise.all([own, askOthers(question, selected, { timeoutMs })]);
    const all = new Set(mine);
    for (const { answer } of answers) for (const name of unpackJson(answer) as string[]) all.add(name);
    return { found: [...all].toSorted(), missing: away.map(({ node }) => node) };
  }

  return {
    async select(asked, askedMs, toMs, askedEdges) {
      const fromMs = Math.max(askedMs, sinceMs);
      const edges = fromMs === askedMs ? askedEdges : undefined;
      if (toMs < sinceMs) return { series: [], missing: [] };
      const matchers = [...asked, ...confine];
      const [own, { answers, away }] = await Promise.all([
        store.select(matchers, fromMs, toMs, edges),
        askOthers('metrics.select', { matchers, fromMs, toMs, edges }, { timeoutMs }),
      ]);
      const others = answers.map(({ answer }) => unpackSeries(answer as Uint8Array));
      silence?.check(matchers, new Map(answers.map(({ node }, at) => [node, others[at]?.series.length ?? 0])), away);
      const series = merged([own, ...others]);
      // If two nodes have overlapping samples of one series, the omitted samples are needed to merge them, so select
      // again without `edges`.
      if (series === undefined) return await this.select(asked, fromMs, toMs);
      return {
        series,
        missing: [
          ...own.missing,
          ...away.filter(({ keepsNone }) => !(onlySilent && keepsNone)).map(({ node }) => node),
        ],
      };
    },
    labelNames(asked, askedMs, toMs) {
      const fromMs = Math.max(askedMs, sinceMs);
      if (toMs < sinceMs) return Promise.resolve({ found: [], missing: [] });
      const matchers = [...asked, ...confine];
      return names('metrics.names', { matchers, fromMs, toMs }, store.labelNames(matchers, fromMs, toMs));
    },
    labelValues(name, asked, askedMs, toMs) {
      const fromMs = Math.max(askedMs, sinceMs);
      if (toMs < sinceMs) return Promise.resolve({ found: [], missing: [] });
      const matchers = [...asked, ...confine];
      const own = store.labelValues(name, matchers, fromMs, toMs);
      return names('metrics.values', { matchers, fromMs, toMs, name }, own);
    },
    async seriesOf(asked, askedMs, toMs) {
      const fromMs = Math.max(askedMs, sinceMs);
      if (toMs < sinceMs) return { found: [], missing: [] };
      const matchers = [...asked, ...confine];
      const [own, { answers, away }] = await Promise.all([
        store.seriesOf(matchers, fromMs, toMs),
        askOthers('metrics.series', { matchers, fromMs, toMs }, { timeoutMs }),
      ]);
      const found = new Map<string, SeriesLabels>();
      for (const labels of [...own, ...answers.flatMap(({ answer }) => unpackJson(answer) as SeriesLabels[])])
        found.set(labelSetKey(labels), labels);
      return { found: [...found.values()], missing: away.map(({ node }) => node) };
    },
    inRounds() {
      const rounds = new Rounds(askOthers, timeoutMs);
      const source = createClusterSeriesSource({ ...options, askOthers: (...asked) => rounds.ask(...asked) });
      return { select: (...asked) => source.select(...asked), begin: (atMs) => rounds.begin(atMs) };
    },
  };
}

/** The maximum number of selections in one batched request. */
const TOGETHER_MAX = 500;

/**
 * At the start of a rule evaluation round, prefetches from the other nodes everything that the previous round selected,
 * with the time ranges shifted to the new round.
 */
class Rounds {
  readonly #askOthers: AskOthers;
  readonly #timeoutMs: number;
  #atMs = 0;
  /** The selections of this rule evaluation round, keyed with times relative to the round's evaluation time. */
  #asked = new Map<string, SeriesSelectRequest>();
  #known = new Map<string, NodeTelemetryResponses>();

  constructor(askOthers: AskOthers, timeoutMs: number) {
    this.#askOthers = askOthers;
    this.#timeoutMs = timeoutMs;
  }

  async begin(atMs: number): Promise<void> {
    const questions = Array.from(this.#asked, ([key, one]) => ({ key, asked: moved(one, atMs) })).slice(
      0,
      TOGETHER_MAX,
    );
    this.#atMs = atMs;
    this.#asked = new Map();
    this.#known = new Map();
    if (questions.length < 2) return;
    const selected = questions.map(({ asked }) => asked);
    // If the prefetch fails, each selection is requested separately later.
    const replies = await this.#askOthers('metrics.selects', selected, { timeoutMs: this.#timeoutMs }).catch(
      () => undefined,
    );
    // A node of an earlier release does not support batched requests.
    if (replies === undefined || replies.away.some(({ isOlder }) => isOlder)) return;
    const { answers, away } = replies;
    const parts = answers.map(({ node, answer }) => ({ node, each: unpackResponseBatch(answer as Uint8Array) }));
    for (const [at, { key }] of questions.entries()) {
      const own = parts.flatMap(({ node, each }) => (each[at] === undefined ? [] : { node, answer: each[at] }));
      if (own.length === parts.length) this.#known.set(key, { answers: own, away });
    }
  }

  async ask(...[question, body, how]: Parameters<AskOthers>): Promise<NodeTelemetryResponses> {
    if (question !== 'metrics.select') return await this.#askOthers(question, body, how);
    const asked = moved(body as SeriesSelectRequest, -this.#atMs);
    const key = JSON.stringify(asked);
    this.#asked.set(key, asked);
    return this.#known.get(key) ?? (await this.#askOthers(question, body, how));
  }
}

const moved = ({ edges, fromMs, toMs, ...asked }: SeriesSelectRequest, byMs: number): SeriesSelectRequest => ({
  ...asked,
  fromMs: fromMs + byMs,
  toMs: toMs + byMs,
  ...(edges && { edges: { ...edges, firstMs: edges.firstMs + byMs } }),
});

export function labelSetKey(labels: SeriesLabels): string {
  let key = '';
  for (const name of Object.keys(labels).toSorted()) key += `${name}\u0000${labels[name]}\u0000`;
  return key;
}

/** Merges the selections of several nodes. Returns undefined if series with omitted samples cannot be merged. */
function merged(selections: readonly SeriesSelection[]): TimeSeries[] | undefined {
  if (selections.length === 1) return selections[0]?.series ?? [];
  const found = new Map<string, TimeSeries>();
  for (const { series } of selections)
    for (const one of series) {
      const key = labelSetKey(one.labels);
      const known = found.get(key);
      const both = known === undefined ? one : (joined(known, one) ?? appended(known, one) ?? appended(one, known));
      if (both === undefined) return undefined;
      found.set(key, both);
    }
  return [...found.values()];
}

/** Merges two series by time. Where both have a sample at the same time, the value of `b` wins. */
function joined(a: TimeSeries, b: TimeSeries): TimeSeries | undefined {
  if (a.counts !== undefined || b.counts !== undefined) return undefined;
  const ta = a.times;
  const tb = b.times;
  const va = a.values;
  const vb = b.values;
  const times = new Float64Array(ta.length + tb.length);
  const values = new Float64Array(times.length);
  let i = 0;
  let j = 0;
  let at = 0;
  while (i < ta.length || j < tb.length) {
    const x = ta[i] ?? Infinity;
    const y = tb[j] ?? Infinity;
    times[at] = Math.min(x, y);
    values[at] = (y <= x ? vb[j] : va[i]) ?? Number.NaN;
    if (x <= y) i += 1;
    if (y <= x) j += 1;
    at += 1;
  }
  return { labels: a.labels, times: times.subarray(0, at), values: values.subarray(0, at) };
}

/** Appends `b` to `a`; either may have omitted samples. Returns undefined unless `b` begins after `a` ends. */
function appended(a: TimeSeries, b: TimeSeries): TimeSeries | undefined {
  if (!((a.times.at(-1) ?? -Infinity) < (b.times[0] ?? Infinity))) return undefined;
  const first = a.values;
  const second = b.values;
  const lossesOf = (series: TimeSeries, values: Float64Array): Float64Array =>
    (series.counts && series.lossesIn?.(values, new ScratchBuffer())) ?? fillValuesBeforeCounterResets(values);
  const losses = concatenated(lossesOf(a, first), lossesOf(b, second));
  const before = first.findLast((value) => value !== STALE_MARKER) ?? -Infinity;
  const next = second.findIndex((value) => value !== STALE_MARKER);
  if ((second[next] ?? Infinity) < before) losses[first.length + next] = before;
  const countsOf = ({ counts, times }: TimeSeries): Float64Array => counts ?? new Float64Array(times.length).fill(1);
  return {
    labels: a.labels,
    times: concatenated(a.times, b.times),
    values: concatenated(first, second),
    counts: concatenated(countsOf(a), countsOf(b)),
    lossesIn: () => losses,
  };
}

function concatenated(a: Float64Array, b: Float64Array): Float64Array {
  const all = new Float64Array(a.length + b.length);
  all.set(a);
  all.set(b, a.length);
  return all;
}
