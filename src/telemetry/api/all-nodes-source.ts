/**
 * The series of all nodes as one source. Most series are on one node; those that moved, such as all series of the leader's node, are joined
 * by time.
 */
import type { Answers } from '#src/telemetry/telemetry.ts';
import { lossesBetween } from '../series/losses.ts';
import {
  type Labels,
  type Matcher,
  Room,
  type Selection,
  type Series,
  type SeriesStore,
  type Source,
  STALE,
} from '../series/series.ts';
import { unpackEach, unpackJson, unpackSeries } from './pack.ts';
import type { Selected } from './answers.ts';
import type { Silence } from './silence.ts';

type AskOthers = (question: string, body: unknown, options: { timeoutMs: number }) => Promise<Answers>;

export interface Everywhere extends Source {
  labelNames(matchers: readonly Matcher[], fromMs: number, toMs: number): Promise<Names>;
  labelValues(name: string, matchers: readonly Matcher[], fromMs: number, toMs: number): Promise<Names>;
  seriesOf(matchers: readonly Matcher[], fromMs: number, toMs: number): Promise<{ found: Labels[]; missing: string[] }>;
  /** The same source, for a caller that repeats the same queries. */
  inRounds(): RoundSource;
}

/** Rules ask for the same series in each round: other nodes are asked for all of them at once when it begins. */
export interface RoundSource extends Source {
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
  confine?: readonly Matcher[];
  /** Nothing older is found. */
  sinceMs?: number | undefined;
  /** Refuses selections that may lack series. Without it they are given, and name the nodes that did not answer. */
  silence?: Silence;
  /** True when nodes that keep no telemetry are not named as missing. */
  onlySilent?: boolean;
}

/** Creates the source. `confine` has matchers that are added to each selector, whatever the question says. */
export function everywhere(options: EverywhereOptions): Everywhere {
  const { store, askOthers, timeoutMs, confine = [], sinceMs = -Infinity, silence, onlySilent = false } = options;

  async function names(question: string, selected: Selected, own: Promise<string[]>): Promise<Names> {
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
      // Where two nodes have samples of one series at the same time, those that were left out are needed to put them in order.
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
      const found = new Map<string, Labels>();
      for (const labels of [...own, ...answers.flatMap(({ answer }) => unpackJson(answer) as Labels[])])
        found.set(keyOf(labels), labels);
      return { found: [...found.values()], missing: away.map(({ node }) => node) };
    },
    inRounds() {
      const rounds = new Rounds(askOthers, timeoutMs);
      const source = everywhere({ ...options, askOthers: (...asked) => rounds.ask(...asked) });
      return { select: (...asked) => source.select(...asked), begin: (atMs) => rounds.begin(atMs) };
    },
  };
}

/** The most questions that are asked together. */
const TOGETHER_MAX = 500;

/** Asks other nodes at the beginning of a round for all that was asked in the one before, at the same distance from its time. */
class Rounds {
  readonly #askOthers: AskOthers;
  readonly #timeoutMs: number;
  #atMs = 0;
  /** The questions of this round, by their times as seen from its own. */
  #asked = new Map<string, Selected>();
  #known = new Map<string, Answers>();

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
    // What is not known then is asked for by itself.
    const replies = await this.#askOthers('metrics.selects', selected, { timeoutMs: this.#timeoutMs }).catch(
      () => undefined,
    );
    // A node of an earlier release knows only single questions.
    if (replies === undefined || replies.away.some(({ isOlder }) => isOlder)) return;
    const { answers, away } = replies;
    const parts = answers.map(({ node, answer }) => ({ node, each: unpackEach(answer as Uint8Array) }));
    for (const [at, { key }] of questions.entries()) {
      const own = parts.flatMap(({ node, each }) => (each[at] === undefined ? [] : { node, answer: each[at] }));
      if (own.length === parts.length) this.#known.set(key, { answers: own, away });
    }
  }

  async ask(...[question, body, how]: Parameters<AskOthers>): Promise<Answers> {
    if (question !== 'metrics.select') return await this.#askOthers(question, body, how);
    const asked = moved(body as Selected, -this.#atMs);
    const key = JSON.stringify(asked);
    this.#asked.set(key, asked);
    return this.#known.get(key) ?? (await this.#askOthers(question, body, how));
  }
}

const moved = ({ edges, fromMs, toMs, ...asked }: Selected, byMs: number): Selected => ({
  ...asked,
  fromMs: fromMs + byMs,
  toMs: toMs + byMs,
  ...(edges && { edges: { ...edges, firstMs: edges.firstMs + byMs } }),
});

export function keyOf(labels: Labels): string {
  let key = '';
  for (const name of Object.keys(labels).toSorted()) key += `${name}\u0000${labels[name]}\u0000`;
  return key;
}

/** Returns undefined when series from which samples were left out cannot be joined. */
function merged(selections: readonly Selection[]): Series[] | undefined {
  if (selections.length === 1) return selections[0]?.series ?? [];
  const found = new Map<string, Series>();
  for (const { series } of selections)
    for (const one of series) {
      const key = keyOf(one.labels);
      const known = found.get(key);
      const both = known === undefined ? one : (joined(known, one) ?? appended(known, one) ?? appended(one, known));
      if (both === undefined) return undefined;
      found.set(key, both);
    }
  return [...found.values()];
}

/** Joins two series by time. Where both have a sample at one time, the value of `b` counts. */
function joined(a: Series, b: Series): Series | undefined {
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

/** Joins a series and its later part, of which samples may be left out. Returns undefined when `b` does not begin after the end of `a`. */
function appended(a: Series, b: Series): Series | undefined {
  if (!((a.times.at(-1) ?? -Infinity) < (b.times[0] ?? Infinity))) return undefined;
  const first = a.values;
  const second = b.values;
  const lossesOf = (series: Series, values: Float64Array): Float64Array =>
    (series.counts && series.lossesIn?.(values, new Room())) ?? lossesBetween(values);
  const losses = concatenated(lossesOf(a, first), lossesOf(b, second));
  const before = first.findLast((value) => value !== STALE) ?? -Infinity;
  const next = second.findIndex((value) => value !== STALE);
  if ((second[next] ?? Infinity) < before) losses[first.length + next] = before;
  const countsOf = ({ counts, times }: Series): Float64Array => counts ?? new Float64Array(times.length).fill(1);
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
