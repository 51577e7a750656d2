/**
 * The metrics subsystem of a server, which collects and stores metrics and serves queries. On the leader's node it also
 * evaluates rules and sends alerts.
 * Read next: collecting.ts (the part that agents share), ../api/prometheus.ts, ../rules/evaluator.ts.
 */
import { createHash } from 'node:crypto';
import { errorMessageOf } from '#src/base/fault.ts';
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
import { parsePromql } from '../promql/read.ts';
import { createPrometheusRuleEvaluator, type PrometheusRuleEvaluator } from '../rules/evaluator.ts';
import { parsePrometheusRuleGroups, PROMETHEUS_RULES_MAX, type PrometheusRuleSource } from '../rules/groups.ts';
import { createScrapeRequester } from '../scrape/request.ts';
import { startMetricsCollector } from './collecting.ts';
import type { TelemetrySubsystem, TelemetrySubsystemOptions } from '#src/telemetry/telemetry.ts';
import type { PrometheusRuleGroupSpec, PrometheusRuleSpec } from '#src/telemetry/settings-object.ts';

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
    receivers: () => [...notifier.states(), ...router.states()],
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

const alert = (
  name: string,
  severity: 'warning' | 'critical',
  rule: { expr: string; for?: string; summary: string; help: string },
): PrometheusRuleSpec => ({
  alert: name,
  expr: rule.expr,
  ...(rule.for !== undefined && { for: rule.for }),
  labels: { severity },
  annotations: { summary: rule.summary, description: rule.help },
});

/** Selects file systems on disks, excluding in-memory ones. */
const DISKS = '{job="node-exporter",fstype!="tmpfs"}';
const FREE = `node_filesystem_avail_bytes${DISKS} / node_filesystem_size_bytes${DISKS}`;
const CLAIM_FREE = 'kubelet_volume_stats_available_bytes / kubelet_volume_stats_capacity_bytes';
const BACKUP = 'cluster:kontiki_backup_timestamp_seconds:max';

/**
 * The built-in rules. Their alerts warn an operator of problems before users notice them. They work without
 * kube-prometheus' rules, and do not replace them. docs/reference/metrics.md lists them.
 */
export const BUILTIN_METRIC_RULES: PrometheusRuleGroupSpec[] = [
  {
    name: 'nodes',
    rules: [
      alert('NodeIsNotReady', 'critical', {
        expr: 'kube_node_status_condition{condition="Ready",status="true"} == 0',
        for: '5m',
        summary: 'Node {{ $labels.node }} is not ready',
        help: 'No Pods are placed there, and those that are there are replaced elsewhere. kontiki why node {{ $labels.node }} has details.',
      }),
      alert('NodeHasProblem', 'warning', {
        // This rule does not use kontiki_problem, because the problem may be that the node's own metrics are not
        // stored.
        expr: 'kube_node_status_condition{condition="KontikiProblem",status="true"} == 1',
        for: '2m',
        summary: 'A part of node {{ $labels.node }} keeps failing',
        help: 'kontiki why node {{ $labels.node }} names the part, the cause and what helps.',
      }),
      alert('DiskIsNearlyFull', 'warning', {
        expr: `${FREE} < 0.10 and node_filesystem_readonly${DISKS} == 0`,
        for: '10m',
        summary:
          'The disk at {{ $labels.mountpoint }} of {{ $labels.instance }} is {{ $value | humanizePercentage }} free',
        help: 'Below 10 %, unused images are removed; then Pods are evicted.',
      }),
      alert('DiskFillsUp', 'warning', {
        expr: `predict_linear(node_filesystem_avail_bytes${DISKS}[3h], 86400) < 0 and ${FREE} < 0.30 and node_filesystem_readonly${DISKS} == 0`,
        for: '1h',
        summary: 'The disk at {{ $labels.mountpoint }} of {{ $labels.instance }} will be full within a day',
        help: 'It fills as fast as in the last three hours.',
      }),
      alert('MemoryIsShort', 'warning', {
        expr: 'node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes < 0.05',
        for: '10m',
        summary: 'Node {{ $labels.instance }} has {{ $value | humanizePercentage }} of its memory left',
        help: 'Pods that use more than they requested are evicted first. kubectl top pods shows the largest.',
      }),
      alert('ClocksDiffer', 'warning', {
        expr: 'abs(kontiki_clock_ahead_seconds) > 1',
        for: '5m',
        summary: 'The clock of {{ $labels.instance }} differs from the others by {{ $value | humanizeDuration }}',
        help: 'Certificates and tokens may count too early or too late. Let the machine ask a time server.',
      }),
      alert('CertificateExpires', 'critical', {
        // A node renews its certificates when a third of their lifetime is left, and retries every few seconds.
        expr: 'max by (node) (kontiki_certificate_renewal_overdue_seconds) > 3600',
        for: '1h',
        summary:
          'Node {{ $labels.node }} has not renewed a certificate that was due {{ $value | humanizeDuration }} ago',
        help: 'Its log says why (subsystem certificates). kontiki certs status shows when the certificate ends; a restart of the node renews it, too.',
      }),
    ],
  },
  {
    name: 'cluster',
    rules: [
      alert('NoFurtherLossSurvived', 'critical', {
        expr: 'kontiki_raft_losses_survived < 1 and on (instance) kontiki_raft_is_leader == 1 and on (instance) kontiki_raft_voters > 2',
        for: '2m',
        summary: 'Without one more node the cluster takes no writes',
        help: 'kontiki status names the members that are away or behind.',
      }),
      alert('ReceiverFails', 'warning', {
        expr: 'max by (what, receiver) (kontiki_receiver_failing) > 0',
        for: '5m',
        summary: '{{ $labels.receiver }} takes no {{ $labels.what }}',
        help: 'They wait, as long as there is room. The logs of the nodes say why (subsystem telemetry); kontiki_receiver_waiting shows how many wait.',
      }),
      alert('ReceiverLosesData', 'warning', {
        expr: 'sum by (what, receiver) (increase(kontiki_receiver_dropped_total[15m])) > 0',
        summary: '{{ $labels.receiver }} does not get all {{ $labels.what }}',
        help: 'It rejected some permanently, or was down for too long. The logs of the nodes say why (subsystem telemetry).',
      }),
      {
        record: BACKUP,
        // Future timestamps are filtered out. One would remain the maximum and suppress the alert until it had passed.
        expr: `max((max_over_time(kontiki_backup_timestamp_seconds[10m]) or max_over_time(${BACKUP}[1d])) <= time() + 60)`,
      },
      alert('BackupIsOld', 'warning', {
        // The backup schedule may have an interval of more than two days.
        expr: `time() - ${BACKUP} > 2 * 86400 unless on () max(kontiki_backup_next_timestamp_seconds) > time()`,
        // Allow time for the next backup to finish.
        for: '1h',
        summary: 'The last backup is {{ $value | humanizeDuration }} old',
        help: 'kontiki status shows why a scheduled one failed; kontiki backup now makes one. Without a schedule, clusters that never had one are not reported.',
      }),
    ],
  },
  {
    name: 'workloads',
    rules: [
      alert('MetricsAreMissing', 'warning', {
        // A Pod may declare ports without metrics, so one responding target is enough.
        expr: 'max by (namespace, job) (up) == 0',
        for: '15m',
        summary: 'No target of the job {{ $labels.job }} gives its metrics',
        help: '/prometheus/api/v1/targets shows why (lastError). Alerts about this job cannot fire.',
      }),
      alert('ContainerCrashLoops', 'warning', {
        expr: 'max_over_time(kube_pod_container_status_waiting_reason{reason="CrashLoopBackOff"}[5m]) >= 1',
        for: '10m',
        summary: 'Container {{ $labels.container }} of {{ $labels.namespace }}/{{ $labels.pod }} keeps exiting',
        help: 'kubectl logs --previous shows what it said last.',
      }),
      alert('VolumeIsNearlyFull', 'warning', {
        expr: `${CLAIM_FREE} < 0.10 unless on (namespace, persistentvolumeclaim) kube_persistentvolumeclaim_labels{label_excluded_from_alerts="true"}`,
        for: '5m',
        summary:
          'Volume {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} is {{ $value | humanizePercentage }} free',
        help: 'Its claim can ask for more where the StorageClass allows it (allowVolumeExpansion).',
      }),
      alert('VolumeFillsUp', 'warning', {
        expr: `predict_linear(kubelet_volume_stats_available_bytes[3h], 86400) < 0 and ${CLAIM_FREE} < 0.30`,
        for: '1h',
        summary: 'Volume {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} will be full within a day',
        help: 'It fills as fast as in the last three hours. Its claim can ask for more where the StorageClass allows it.',
      }),
      alert('VolumeLacksCopy', 'warning', {
        // The alert's delay is longer than a node needs to restart and to resync the volume data that it missed.
        expr: 'max by (volume, namespace, persistentvolumeclaim) (kontiki_volume_copies_missing) > 0',
        for: '15m',
        summary:
          'Replicated volume {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} lacks {{ $value }} of its copies',
        help: 'The loss of one more node may lose its data. kontiki volume shows where the others are.',
      }),
    ],
  },
];
