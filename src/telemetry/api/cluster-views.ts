/** The targets, rules and alerts of the whole cluster. Each node knows its own targets; the leader's node evaluates the rules. */
import type { NodeTelemetryResponses } from '#src/telemetry/telemetry.ts';
import type { MetricMetadata } from '../scrape/exposition.ts';
import { compileSeriesLabelMatchers } from '../series/matchers.ts';
import type { SeriesLabels } from '../series/series.ts';
import { METRICS_RESPONSE_MS_MAX, type PrometheusResponseData, truncateToLimit } from './data.ts';
import { unpackJson } from './pack.ts';
import { parseSeriesSelector, PrometheusParams } from './params.ts';
import type { AlertView, PrometheusRuleGroupView, ScrapeTargetsView } from './views.ts';

/** This node's own targets, rules and metadata, and the function that queries the other nodes. */
export interface ClusterPrometheusViewSources {
  askOthers: (question: string, body: unknown, how: { timeoutMs: number }) => Promise<NodeTelemetryResponses>;
  targets: () => ScrapeTargetsView;
  /** The rule groups, if this node evaluates them. */
  groups: () => PrometheusRuleGroupView[] | undefined;
  /** The metadata of this node's metrics, keyed by metric name. */
  metadata: () => ReadonlyMap<string, MetricMetadata>;
  /** The metrics of this node's targets. */
  targetsMetadata: () => Promise<ScrapeTargetMetadata[]>;
}

export type ScrapeTargetMetadata = MetricMetadata & { target: SeriesLabels; metric: string };

export interface ClusterPrometheusViews {
  targets(params: PrometheusParams, namespace: string | undefined): Promise<PrometheusResponseData>;
  rules(params: PrometheusParams, namespace: string | undefined): Promise<PrometheusResponseData>;
  alerts(namespace: string | undefined): Promise<PrometheusResponseData>;
  metadata(params: PrometheusParams): Promise<PrometheusResponseData>;
  targetsMetadata(params: PrometheusParams, namespace: string | undefined): Promise<PrometheusResponseData>;
  pools(namespace: string | undefined): Promise<PrometheusResponseData>;
}

export function createClusterPrometheusViews(own: ClusterPrometheusViewSources): ClusterPrometheusViews {
  /** Collects the same view from each node. */
  async function views<T>(question: string, here: T): Promise<{ all: T[]; missing: string[] }> {
    const { answers, away } = await own.askOthers(question, null, { timeoutMs: METRICS_RESPONSE_MS_MAX });
    const others = answers.filter(({ answer }) => answer !== undefined).map(({ answer }) => unpackJson(answer) as T);
    return { all: [here, ...others], missing: away.map(({ node }) => node) };
  }

  async function targets(params: PrometheusParams, namespace: string | undefined): Promise<PrometheusResponseData> {
    const { all, missing } = await views('metrics.targets', own.targets());
    const isOurs = (own: Record<string, string>): boolean => namespace === undefined || own['namespace'] === namespace;
    const state = params.get('state') ?? 'any';
    const pool = params.get('scrapePool');
    const active = all.flatMap((one) => one.activeTargets).filter((one) => isOurs(one.labels));
    return {
      data: {
        activeTargets: state === 'dropped' ? [] : active.filter((one) => !pool || one.scrapePool === pool),
        droppedTargets:
          state === 'active'
            ? []
            : all.flatMap((one) => one.droppedTargets).filter((one) => isOurs(one.discoveredLabels)),
      },
      missing,
    };
  }

  async function groups(
    namespace: string | undefined,
  ): Promise<{ found: PrometheusRuleGroupView[]; missing: string[] }> {
    const known = own.groups();
    const { all, missing } = known ? { all: [known], missing: [] } : await views('metrics.groups', known);
    const found = all.find((one) => one !== undefined && one !== null) ?? [];
    return { found: namespace === undefined ? found : confined(found, namespace), missing };
  }

  async function rules(params: PrometheusParams, namespace: string | undefined): Promise<PrometheusResponseData> {
    const { found, missing } = await groups(namespace);
    const type = { alert: 'alerting', record: 'recording' }[params.get('type') ?? ''];
    const wants = (name: string, value: string): boolean => {
      const asked = params.all(name);
      return asked.length === 0 || asked.includes(value);
    };
    const shown = found
      .filter(({ name, file }) => wants('rule_group[]', name) && wants('file[]', file))
      .map((group) => ({
        ...group,
        rules: group.rules.filter(
          (rule) => (type === undefined || rule.type === type) && wants('rule_name[]', rule.name),
        ),
      }));
    return { data: { groups: shown.filter((group) => group.rules.length > 0) }, missing };
  }

  async function alerts(namespace: string | undefined): Promise<PrometheusResponseData> {
    const { found, missing } = await groups(namespace);
    const all = found.flatMap((group) => group.rules.flatMap((rule): AlertView[] => rule.alerts ?? []));
    return { data: { alerts: all }, missing };
  }

  async function metadata(params: PrometheusParams): Promise<PrometheusResponseData> {
    const wanted = params.get('metric') || undefined;
    const limit = params.limit() || Infinity;
    const perMetric = params.limit('limit_per_metric') || Infinity;
    const { all, missing } = await views('metrics.metadata', [...own.metadata()]);
    const found = new Map<string, Map<string, MetricMetadata>>();
    for (const [name, one] of all.flat()) {
      if (wanted !== undefined && name !== wanted) continue;
      const known = found.get(name) ?? new Map<string, MetricMetadata>();
      // Different programs may report different metadata for the same metric.
      if (known.size < perMetric && (found.has(name) || found.size < limit))
        found.set(name, known.set(JSON.stringify([one.type, one.help, one.unit]), one));
    }
    return { data: Object.fromEntries(Array.from(found, ([name, some]) => [name, [...some.values()]])), missing };
  }

  async function targetsMetadata(
    params: PrometheusParams,
    namespace: string | undefined,
  ): Promise<PrometheusResponseData> {
    const metric = params.get('metric') || undefined;
    const selector = params.get('match_target') || undefined;
    const fits = compileSeriesLabelMatchers(selector === undefined ? [] : parseSeriesSelector(selector));
    const { all, missing } = await views('metrics.targets-metadata', await own.targetsMetadata());
    const found = all
      .flat()
      .filter((one) => metric === undefined || one.metric === metric)
      .filter(({ target }) => (namespace === undefined || target['namespace'] === namespace) && fits(target))
      // The metric name is omitted when the request asks for a single metric.
      .map(({ metric: name, ...one }) => ({ ...one, ...(metric === undefined && { metric: name }) }));
    const cut = truncateToLimit(found, params);
    return { data: cut.found, warnings: cut.warnings, missing };
  }

  async function pools(namespace: string | undefined): Promise<PrometheusResponseData> {
    const { data, missing = [] } = await targets(new PrometheusParams([]), namespace);
    const { activeTargets } = data as ScrapeTargetsView;
    return { data: { scrapePools: [...new Set(activeTargets.map((one) => one.scrapePool))].toSorted() }, missing };
  }

  return { targets, rules, alerts, metadata, targetsMetadata, pools };
}

/**
 * Limits the rule groups to what a user of one namespace may see: the rules defined in that namespace, and the alerts
 * about it.
 */
function confined(groups: readonly PrometheusRuleGroupView[], namespace: string): PrometheusRuleGroupView[] {
  return groups.flatMap((group) => {
    const isOwn = group.file.startsWith(`${namespace}/`);
    const rules = group.rules.flatMap((rule) => {
      const alerts = rule.alerts?.filter(({ labels }) => labels['namespace'] === namespace);
      return isOwn || (alerts?.length ?? 0) > 0 ? { ...rule, ...(alerts && { alerts }) } : [];
    });
    return rules.length === 0 ? [] : { ...group, rules };
  });
}
