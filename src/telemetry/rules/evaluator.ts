/**
 * Evaluates rule groups, each at its own interval and its rules in order. One node does this for the whole cluster. The
 * results of recording rules and the state of alerts are stored as series on that node.
 * Read next: alerts.ts.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { ClusterSeriesSource, PrefetchingSeriesSource } from '../api/all-nodes-source.ts';
import type { PrometheusRuleGroupView } from '../api/views.ts';
import { evaluatePromql, PROMQL_QUERY_LIMITS, type PromqlQueryLimits } from '../promql/promql.ts';
import type { PromqlExpression } from '../promql/tree.ts';
import {
  type MetricSample,
  type SeriesLabels,
  type SeriesSource,
  type SeriesStore,
  STALE_MARKER,
} from '../series/series.ts';
import type { AlertTemplateData } from './alert-texts.ts';
import {
  type Alert,
  alertKey,
  ALERTS_FOR_STATE_METRIC,
  alertsAfterEvaluation,
  alertStateSamples,
  type PreviousAlertState,
  type PrometheusRuleSample,
} from './alerts.ts';
import type { PrometheusRule, PrometheusRuleGroup } from './groups.ts';
import { type PrometheusRuleHealth, toPrometheusRuleView } from './rule-view.ts';
import { createAlertTemplateQueries, toPrometheusRuleSamples } from './text-queries.ts';

const SAMPLES_MAX = 8_000_000;
/** The maximum age of an alert state recorded by another node that is still restored. */
const KNOWN_MS_MAX = 10 * 60_000;
/** How long an alert keeps firing while nodes are unresponsive, because its series may be on those nodes. */
const UNSURE_MS_MAX = 10 * 60_000;

interface RuleState extends PrometheusRuleHealth {
  rule: PrometheusRule<PromqlExpression>;
  alerts: Map<string, Alert>;
  /** The samples that the rule stored in its last evaluation, keyed by labels. */
  stored: Map<string, MetricSample>;
}

/** The alerts of a rule whose end no evaluator has recorded. */
interface EarlierAlerts {
  of: (labels: SeriesLabels) => PreviousAlertState | undefined;
  /** The last time at which one of them was firing. */
  lastMs: number | undefined;
  /** The series of those that had not fired yet. */
  pending: SeriesLabels[];
}

export interface PrometheusRuleEvaluator {
  use(groups: readonly PrometheusRuleGroup<PromqlExpression>[]): void;
  views(): PrometheusRuleGroupView[];
  /** Returns all alerts that are firing or were recently resolved. */
  alerts(): Alert[];
  stop(): void;
}

interface EvaluatorOptions {
  clock: Clock;
  source: SeriesSource & Partial<Pick<ClusterSeriesSource, 'inRounds'>>;
  store: Pick<SeriesStore, 'append'>;
  /** Returns the external labels and URL that alert templates may use. */
  texts?: () => Pick<AlertTemplateData, 'externalLabels' | 'externalUrl'>;
  /** Called after each evaluation of a group that has alerting rules. */
  changed: () => void;
}

export function createPrometheusRuleEvaluator(options: EvaluatorOptions): PrometheusRuleEvaluator {
  let groups = new Map<string, GroupLoop>();
  return {
    use(given) {
      const next = new Map<string, GroupLoop>();
      for (const group of given) {
        const key = JSON.stringify([group.file, group.name]);
        const known = groups.get(key);
        // An unchanged rule keeps its state, even if its group has changed.
        next.set(key, known?.isLike(group) === true ? known : new GroupLoop(options, group, known));
      }
      for (const [key, loop] of groups) if (next.get(key) !== loop) loop.stop(next.has(key));
      groups = next;
    },
    views: () => [...groups.values()].map((loop) => loop.view()),
    alerts: () => [...groups.values()].flatMap((loop) => loop.alerts()).filter(({ state }) => state !== 'pending'),
    stop() {
      for (const loop of groups.values()) loop.stop(true);
      groups = new Map();
    },
  };
}

class GroupLoop {
  readonly #options: EvaluatorOptions;
  readonly #source: SeriesSource & Partial<PrefetchingSeriesSource>;
  readonly #group: PrometheusRuleGroup<PromqlExpression>;
  readonly #text: string;
  readonly #rules: RuleState[];
  readonly #limits: PromqlQueryLimits;
  readonly #loop: PeriodicLoop;
  #isOver = false;
  /** True while alerts of a previous evaluator may not have been restored yet. */
  #isFirst: boolean;
  #asksAgain = false;
  readonly #beganMs: number;
  #atMs = 0;
  #seconds = 0;

  constructor(options: EvaluatorOptions, group: PrometheusRuleGroup<PromqlExpression>, before: GroupLoop | undefined) {
    this.#options = options;
    this.#source = options.source.inRounds?.() ?? options.source;
    this.#group = group;
    this.#text = textOf(group);
    this.#isFirst = before === undefined;
    this.#beganMs = options.clock.wallMs();
    const { clock } = options;
    this.#limits = {
      ...PROMQL_QUERY_LIMITS,
      clock,
      samplesMax: SAMPLES_MAX,
      timeoutMs: Math.max(group.intervalMs, 30_000),
    };
    const known = new Map((before === undefined ? [] : before.#rules).map((state) => [ruleText(state.rule), state]));
    this.#rules = group.rules.map((rule) => {
      const fresh = {
        alerts: new Map(),
        stored: new Map(),
        health: 'unknown',
        error: '',
        seconds: 0,
        atMs: 0,
      } as const;
      return { ...fresh, ...known.get(ruleText(rule)), rule };
    });
    this.#loop = createLoop({ clock, run: () => this.#round(), pauseMs: group.intervalMs });
    this.#loop.start(this.#waitMs());
  }

  isLike(group: PrometheusRuleGroup<PromqlExpression>): boolean {
    return textOf(group) === this.#text;
  }

  /**
   * Stops the group. `goesOn` means that its evaluation continues, either here with changed rules or on another node.
   */
  stop(goesOn: boolean): void {
    this.#isOver = true;
    this.#loop.stop();
    if (goesOn) return;
    const ended = this.#rules.flatMap(({ stored }) =>
      [...stored.values()].map(({ labels }) => ({ labels, value: STALE_MARKER })),
    );
    this.#options.store.append(this.#options.clock.wallMs(), ended);
  }

  alerts(): Alert[] {
    return this.#rules.flatMap(({ alerts }) => [...alerts.values()]);
  }

  /** Returns the time until the group's next evaluation. */
  #waitMs(): number {
    const { clock } = this.#options;
    const { intervalMs, name } = this.#group;
    // Each rule group has its own offset within the interval, so that the evaluations are spread out.
    const phase = (name.length * 7919) % intervalMs;
    return intervalMs - ((clock.wallMs() - phase + intervalMs) % intervalMs);
  }

  async #round(): Promise<number | void> {
    const { clock, changed } = this.#options;
    const beganMs = clock.monotonicMs();
    const nowMs = clock.wallMs();
    this.#asksAgain = false;
    await this.#source.begin?.(nowMs);
    for (const state of this.#rules) {
      const ruleMs = clock.monotonicMs();
      try {
        await this.#evaluate(state, nowMs);
        Object.assign(state, { health: 'ok', error: '' });
      } catch (error) {
        Object.assign(state, { health: 'err', error: errorMessageOf(error) });
      }
      if (this.#isOver) return;
      Object.assign(state, { atMs: nowMs, seconds: (clock.monotonicMs() - ruleMs) / 1000 });
    }
    this.#isFirst = this.#asksAgain && nowMs - this.#beganMs < KNOWN_MS_MAX;
    this.#atMs = nowMs;
    this.#seconds = (clock.monotonicMs() - beganMs) / 1000;
    if (this.#rules.some(({ rule }) => rule.isAlert)) changed();
    return this.#waitMs();
  }

  async #evaluate(state: RuleState, nowMs: number): Promise<void> {
    const { rule } = state;
    const { limit, offsetMs } = this.#group;
    const timeMs = nowMs - offsetMs;
    const answer = await evaluatePromql(rule.expression, { timeMs }, this.#source, this.#limits);
    const found = toPrometheusRuleSamples(answer);
    if (this.#isOver) return;
    if (limit > 0 && found.length > limit)
      throw new Error(`it yields ${found.length} series, more than the limit of ${limit}`);
    if (!rule.isAlert) {
      this.#store(state, timeMs, recorded(rule, found));
      return;
    }
    const earlier = this.#isFirst ? await this.#earlier(rule, nowMs) : undefined;
    // A pending alert that has ended meanwhile gets its stale marker here. Otherwise the next evaluator would restore it again.
    for (const labels of earlier?.pending ?? [])
      state.stored.getOrInsert(alertKey(labels), { labels, value: STALE_MARKER });
    if (earlier?.lastMs !== undefined) {
      // A receiver that got an alert must also get its resolution, which may have happened while the rule was not being
      // evaluated.
      const then = await evaluatePromql(rule.expression, { timeMs: earlier.lastMs }, this.#source, this.#limits);
      const at = { found: toPrometheusRuleSamples(then), nowMs: earlier.lastMs, earlier: earlier.of };
      const before = await this.#next(rule, new Map(), at);
      state.alerts = new Map([...before, ...state.alerts]);
      // Record the samples of these alerts as stored, so that their series are marked stale when they resolve.
      state.stored = new Map([
        ...alertStateSamples(before).map((one) => [alertKey(one.labels), one] as const),
        ...state.stored,
      ]);
    }
    if (this.#isOver) return;
    const keepFiringForMs = Math.max(rule.keepFiringForMs, answer.missing.length > 0 ? UNSURE_MS_MAX : 0);
    const at = { found, nowMs, ...(earlier && { earlier: earlier.of }) };
    const next = await this.#next({ ...rule, keepFiringForMs }, state.alerts, at);
    if (this.#isOver) return;
    state.alerts = next;
    this.#store(state, timeMs, alertStateSamples(state.alerts));
  }

  /** Returns the alerts after one evaluation, with the queries in their templates resolved. */
  async #next(
    rule: PrometheusRule<PromqlExpression>,
    before: ReadonlyMap<string, Alert>,
    at: Parameters<typeof alertsAfterEvaluation>[2],
  ): Promise<Map<string, Alert>> {
    const { texts } = this.#options;
    const { query, answer } = createAlertTemplateQueries(async (text) =>
      toPrometheusRuleSamples(await evaluatePromql(text, { timeMs: at.nowMs }, this.#source, this.#limits)),
    );
    for (;;) {
      const next = alertsAfterEvaluation(rule, before, { ...at, texts: { ...texts?.(), query } });
      if (!(await answer())) return next;
    }
  }

  /**
   * Restores the state of this rule's alerts from the previous evaluating node, or from this node before its restart.
   */
  async #earlier({ name, forMs }: PrometheusRule<PromqlExpression>, nowMs: number): Promise<EarlierAlerts> {
    const matchers = [
      { name: '__name__', type: '=', value: ALERTS_FOR_STATE_METRIC },
      { name: 'alertname', type: '=', value: name },
    ] as const;
    const { series, missing } = await this.#source.select(matchers, nowMs - KNOWN_MS_MAX, nowMs);
    // The node that has the state may be unreachable, for example because it failed.
    if (missing.length > 0) this.#asksAgain = true;
    const known = new Map<string, PreviousAlertState>();
    const pending: SeriesLabels[] = [];
    let lastMs: number | undefined;
    for (const { labels, times, values } of series) {
      const { __name__: _name, ...own } = labels;
      const last = values.at(-1) ?? STALE_MARKER;
      // An alert that has ended must not lend its start to the next one.
      if (last === STALE_MARKER) continue;
      const activeAtMs = last * 1000;
      const atMs = times.at(-1) ?? 0;
      const wasFiring = atMs - activeAtMs >= forMs;
      known.set(alertKey(own), { activeAtMs, wasFiring });
      if (!wasFiring) pending.push(labels);
      else if (atMs < this.#beganMs) lastMs = Math.max(lastMs ?? 0, atMs);
    }
    return { of: (labels) => known.get(alertKey(labels)), lastMs, pending };
  }

  /** Stores the samples of a rule, and a staleness marker for each series that the rule no longer yields. */
  #store(state: RuleState, timeMs: number, samples: readonly MetricSample[]): void {
    const next = new Map<string, MetricSample>();
    for (const sample of samples) {
      const key = alertKey(sample.labels);
      if (next.has(key)) throw new Error('two results have the same labels after the labels of the rule are applied');
      const known = state.stored.get(key) ?? sample;
      known.value = sample.value;
      next.set(key, known);
    }
    const ended = [...state.stored].flatMap(([key, { labels }]) =>
      next.has(key) ? [] : { labels, value: STALE_MARKER },
    );
    state.stored = next;
    this.#options.store.append(timeMs, [...next.values(), ...ended]);
  }

  view(): PrometheusRuleGroupView {
    const { name, file, intervalMs, limit } = this.#group;
    return {
      name,
      file,
      limit,
      interval: intervalMs / 1000,
      evaluationTime: this.#seconds,
      lastEvaluation: new Date(this.#atMs).toISOString(),
      rules: this.#rules.map((state) => toPrometheusRuleView(state)),
    };
  }
}

const textOf = ({ rules, ...group }: PrometheusRuleGroup<PromqlExpression>): string =>
  JSON.stringify([group, rules.map((rule) => ruleText(rule))]);

const ruleText = ({
  name,
  isAlert,
  query,
  labels,
  annotations,
  forMs,
  keepFiringForMs,
}: PrometheusRule<PromqlExpression>): string =>
  JSON.stringify([name, isAlert, query, labels, annotations, forMs, keepFiringForMs]);

const recorded = (
  { name, labels: own }: PrometheusRule<PromqlExpression>,
  found: readonly PrometheusRuleSample[],
): MetricSample[] =>
  found.map(({ labels, value }) => {
    const all = Object.entries({ ...labels, ...own, __name__: name }).filter(([, text]) => text !== '');
    return { labels: Object.fromEntries(all), value };
  });
