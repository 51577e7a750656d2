/**
 * The metrics subsystem of a server, which collects and stores metrics and serves queries. On the leader's node it also
 * evaluates rules and sends alerts.
 * Read next: collecting.ts (the part that agents share), ../api/prometheus.ts, ../rules/evaluator.ts.
 */
import { createHash } from 'node:crypto';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import type { PrometheusRuleErrors, TelemetryClusterView } from '#src/telemetry/cluster/watch.ts';
import { createClusterSeriesSource } from '../api/all-nodes-source.ts';
import { packJson } from '../api/pack.ts';
import { createPrometheusApi, type PrometheusRequest } from '../api/prometheus.ts';
import { KubeStateMetrics, type KubeStateObjectChange } from '../kube-state/kube-state.ts';
import { createNotificationDelivery } from '../notify/destinations.ts';
import { createAlertNotifier } from '../notify/notify.ts';
import { createAlertRouter } from '../notify/router.ts';
import { createNotificationOutboxes } from '../notify/services/outbox.ts';
import { parsePromql } from '../promql/read.ts';
import { BUILTIN_METRIC_RULES } from '../rules/built-in.ts';
import { createPrometheusRuleEvaluator, type PrometheusRuleEvaluator } from '../rules/evaluator.ts';
import { parsePrometheusRuleGroups, PROMETHEUS_RULES_MAX, type PrometheusRuleSource } from '../rules/groups.ts';
import { createScrapeRequester } from '../scrape/request.ts';
import { startMetricsCollector } from './collecting.ts';
import type { TelemetrySubsystem, TelemetrySubsystemOptions } from '#src/telemetry/telemetry.ts';

const OTHERS_MS_MAX = 15_000;
const STATE_LABELS = { job: 'kube-state-metrics', instance: 'kontiki' };
const OBJECTS_OMITTED: ProblemKind = {
  part: 'metric-history',
  effect:
    'These objects have no kube_* series, so sums over them are too low. Nodes, workloads and failing Pods are kept first.',
  remedy: 'For a cluster of this size, run kube-state-metrics and a Prometheus of your own.',
  afterMs: 0,
};

export function createMetricsSubsystem(options: TelemetrySubsystemOptions): TelemetrySubsystem {
  const { clock, log, askOthers } = options;
  let view: TelemetryClusterView = { targets: [], dropped: [] };
  let evaluator: PrometheusRuleEvaluator | undefined;
  const notifier = createAlertNotifier({ clock, log });
  const outboxes = createNotificationOutboxes({ clock, log, nodeName: options.nodeName });
  const requester = createScrapeRequester();
  const router = createAlertRouter({
    clock,
    log,
    deliver: createNotificationDelivery({ send: (asked) => requester.send(asked) }),
    hash: (text) => createHash('sha256').update(text).digest('hex'),
  });
  const collecting = startMetricsCollector(options, {
    after(atMs) {
      reportOrClearProblem(log.problems, OBJECTS_OMITTED, state.omitted());
      if (view.rules !== undefined)
        append(atMs, [...state.samples(), { labels: { ...STATE_LABELS, __name__: 'up' }, value: 1 }]);
    },
    receivers: () => [...notifier.states(), ...router.states(), ...outboxes.states()],
  });
  const { store, append, targets } = collecting;
  const state = new KubeStateMetrics(STATE_LABELS, collecting.explain);

  function use(next: TelemetryClusterView): PrometheusRuleErrors {
    view = next;
    collecting.use(next);
    if (next.rules === undefined) {
      evaluator?.stop();
      evaluator = undefined;
      state.clear();
      notifier.use([], {});
      router.stop();
      return {};
    }
    const { externalLabels = {}, externalUrl = '', alerts = [] } = next.settings ?? {};
    notifier.use(alerts, externalLabels);
    router.use(next.routings ?? [], { external: externalLabels, externalUrl });
    evaluator ??= createPrometheusRuleEvaluator({
      clock,
      store: { append },
      source: createClusterSeriesSource({ store, askOthers, timeoutMs: OTHERS_MS_MAX, onlySilent: true }),
      texts: () => {
        const { externalLabels: labels, externalUrl } = view.settings ?? {};
        return { ...(labels && { externalLabels: labels }), ...(externalUrl && { externalUrl }) };
      },
      changed() {
        const now = evaluator?.alerts() ?? [];
        notifier.update(now);
        router.update(now);
      },
    });
    const { groups, problems } = readRules([...ownRules(next), ...next.rules]);
    evaluator.use(groups);
    return problems;
  }

  const groups = (): ReturnType<PrometheusRuleEvaluator['views']> | undefined => evaluator?.views();
  const api = createPrometheusApi({
    clock,
    store,
    askOthers,
    version: options.version,
    targets,
    groups,
    metadata: collecting.metadata,
    targetsMetadata: collecting.targetsMetadata,
    status: {
      startedMs: clock.wallMs(),
      limits: options.settings,
      settings: () => view.settings ?? {},
      stats: () => store.stats(),
    },
  });

  return {
    questions: {
      ...collecting.questions,
      ...outboxes.questions,
      async 'metrics.api'(question) {
        const { body, ...answer } = await api(question as PrometheusRequest);
        return { ...answer, body: Buffer.from(body) };
      },
      'metrics.use': (next) => use(next as TelemetryClusterView),
      'metrics.state'(body) {
        const { isFirst, changes } = body as { isFirst: boolean; changes: KubeStateObjectChange[] };
        if (isFirst) state.clear();
        for (const change of changes) state.take(change);
        return { wantsAll: state.hasRoomAgain };
      },
      'metrics.groups': () => packJson(groups()),
    },
    close() {
      evaluator?.stop();
      notifier.stop();
      router.stop();
      outboxes.stop();
      requester.close();
      collecting.close();
    },
  };
}

/** Returns the built-in rules and the rules from the settings. */
function ownRules({ settings = {} }: TelemetryClusterView): PrometheusRuleSource[] {
  const given = settings.rules ?? [];
  return [
    ...(settings.ownRules === false ? [] : [{ file: 'kube-system/kontiki', groups: BUILTIN_METRIC_RULES }]),
    ...(given.length === 0 ? [] : [{ file: 'kube-system/telemetry', groups: given }]),
  ];
}

function readRules(objects: readonly PrometheusRuleSource[]): {
  groups: ReturnType<typeof groupsFrom>;
  problems: PrometheusRuleErrors;
} {
  const problems: PrometheusRuleErrors = {};
  const groups: ReturnType<typeof groupsFrom> = [];
  let count = 0;
  for (const object of objects)
    try {
      const found = groupsFrom(object);
      count += found.reduce((sum, { rules }) => sum + rules.length, 0);
      if (count > PROMETHEUS_RULES_MAX)
        throw new Error(`${object.file}: there are more than ${PROMETHEUS_RULES_MAX} rules in the cluster`);
      groups.push(...found);
    } catch (error) {
      problems[object.file] = errorMessageOf(error);
    }
  return { groups, problems };
}

const groupsFrom = (object: PrometheusRuleSource) => parsePrometheusRuleGroups(object, (query) => parsePromql(query));
