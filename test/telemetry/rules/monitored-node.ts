/**
 * A node whose condition a test sets, and the built-in rules over its series. Every metric name and label comes from the
 * code that produces it on a real node; only what that code would measure is given here.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { NODE_PROBLEM_CONDITION } from '#src/api/node-problems.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ContainerStatus } from '#src/api/objects/pod.ts';
import { createMetrics } from '#src/base/metrics.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { collectKubeletGauges } from '#src/kubelet/metrics/node-text.ts';
import { createCertificateMetricsWriter } from '#src/network/ingress/certificate-expiry.ts';
import { exportCertificateMetrics } from '#src/node/credentials/certificate-metrics.ts';
import { exportNodeMetrics } from '#src/health/metrics.ts';
import { createVolumeBackupGauges } from '#src/backups/gauges.ts';
import { LAST_BACKUP_TIME_GAUGE, NEXT_BACKUP_TIME_GAUGE } from '#src/node/recovery/backups.ts';
import { exportMissingCopiesMetric } from '#src/node/storage/copy-summaries.ts';
import { KubeStateMetrics } from '#src/telemetry/kube-state/kube-state.ts';
import { emitFilesystemMetrics, emitHostMetrics } from '#src/telemetry/own/machine.ts';
import {
  collectBuiltinMetrics,
  type KnownMetricNameCounts,
  nodeExporterLabels,
  type NodeMetricsReport,
} from '#src/telemetry/own/own.ts';
import { SeriesSet } from '#src/telemetry/own/series-set.ts';
import { parsePromql } from '#src/telemetry/promql/read.ts';
import { emitTelemetryReceiverMetrics } from '#src/telemetry/receiver-state.ts';
import type { Alert } from '#src/telemetry/rules/alerts.ts';
import { BUILTIN_METRIC_RULES } from '#src/telemetry/rules/built-in.ts';
import { createPrometheusRuleEvaluator } from '#src/telemetry/rules/evaluator.ts';
import { parsePrometheusRuleGroups } from '#src/telemetry/rules/groups.ts';
import { createScraper } from '#src/telemetry/scrape/scraper.ts';
import { SCRAPE_LIMITS, type ScrapeTarget } from '#src/telemetry/scrape/target.ts';
import type { MetricSample } from '#src/telemetry/series/series.ts';
import { openSeriesStore } from '#src/telemetry/series/store.ts';
import type { Some } from '#test/consensus/replica/parts.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';

export const START_MS = Date.parse('2026-11-23T12:00:00Z');
const BYTES = 1e9;

/** A condition that raises no alert. Its numbers are just on the good side of the thresholds. */
const HEALTHY = {
  ready: 'True',
  problem: 'False',
  diskFree: 0.11,
  fstype: 'ext4',
  isDiskReadOnly: false,
  memoryFree: 0.06,
  clockAheadMs: 1000 as number | undefined,
  renewalOverdueMs: 3_600_000,
  voters: ['n1', 'n2', 'n3'],
  silentVoter: '',
  isReceiverFailing: false,
  droppedLines: 0,
  lastBackupMs: undefined as number | undefined,
  nextBackupMs: 0,
  volumeBackupDeadlineMs: Date.UTC(2100, 0, 1),
  damagedBackups: 0,
  /** When the site's certificate of 90 days expires. */
  siteCertificateEndMs: Date.UTC(2100, 0, 1),
  answeringTargets: 1,
  container: { running: {} } as ContainerStatus['state'],
  initContainer: { running: {} } as ContainerStatus['state'],
  claimFree: 0.11,
  claimLabels: {} as Record<string, string>,
  lostCopy: '',
  hasNewLeader: false,
};
export type Condition = typeof HEALTHY;

export interface MonitoredNode {
  /** Collects and evaluates once, a minute later. Returns the alerts that fire. Throws if a rule fails. */
  passMinute(changes: Partial<Condition>): Promise<Alert[]>;
  close(): void;
}

export function monitoredNode(): MonitoredNode {
  const now = { ...HEALTHY };
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-alerts-'));
  const store = openSeriesStore({ path: join(directory, 'series'), log: memoryLog() });
  // With a clock of their own, the rules run only after the minute's samples are stored.
  const collecting = byHand();
  const evaluating = byHand();
  for (const hand of [collecting, evaluating]) hand.jump(START_MS);
  const { clock } = collecting;
  const others = [hostAndReceiverSamples(now), objectSamples(now)];
  // The collector's first round precedes the test's condition, and would distort trends.
  const append = (atMs: number, samples: MetricSample[]): void => {
    if (atMs > START_MS) store.append(atMs, samples);
  };
  const collector = collectBuiltinMetrics({
    nodeName: 'n1',
    version: 'v1',
    clock,
    log: memoryLog(),
    // The disks and memory of the machine that runs the test are left out.
    store: {
      append: (atMs, samples) =>
        append(
          atMs,
          [...samples].filter(({ labels }) => !labels['__name__']?.startsWith('node_')),
        ),
    },
    ask: nodeReporter(now, clock),
    metadata: () => undefined,
    after: (atMs) =>
      append(
        atMs,
        others.flatMap((samples) => samples()),
      ),
  });
  const fetch = ({ url }: { url: string }) =>
    TARGETS.slice(0, now.answeringTargets).some((target) => target.url === url)
      ? Promise.resolve({ text: '', isOpenMetrics: false })
      : Promise.reject(new Error('connection refused'));
  const scraper = createScraper({ clock, store, fetcher: { fetch } });
  scraper.use(TARGETS);
  const evaluator = createPrometheusRuleEvaluator({
    clock: evaluating.clock,
    source: store,
    store,
    changed: () => undefined,
  });
  evaluator.use(
    parsePrometheusRuleGroups({ file: 'own', groups: BUILTIN_METRIC_RULES }, (query) => parsePromql(query)),
  );
  return {
    async passMinute(changes) {
      // The collector's first round starts by itself.
      await nextTurn();
      Object.assign(now, HEALTHY, changes);
      await runNextRound(collecting, () => [
        collector.state().lastMs,
        ...scraper.states().map((one) => one.lastScrapeMs),
      ]);
      await runNextRound(evaluating, () => evaluator.views().map((group) => Date.parse(group.lastEvaluation)));
      if (collector.state().error !== '') throw new Error(collector.state().error);
      const failed = evaluator
        .views()
        .flatMap(({ rules }) => rules)
        .find(({ health }) => health !== 'ok');
      if (failed !== undefined) throw new Error(`${failed.name}: ${failed.lastError}`);
      return evaluator.alerts().filter(({ state }) => state === 'firing');
    },
    close() {
      for (const part of [collector, scraper, evaluator]) part.stop();
      store.close();
      rmSync(directory, { recursive: true });
    },
  };
}

/** Lets a minute pass, and waits until every loop on this clock has run in it. */
async function runNextRound(hand: ReturnType<typeof byHand>, lastRunsMs: () => number[]): Promise<void> {
  const beforeMs = hand.clock.wallMs();
  hand.stand(60_000);
  for (let turns = 0; lastRunsMs().some((atMs) => atMs <= beforeMs); turns += 1) {
    if (turns > 1000) throw new Error('a loop did not run');
    hand.move(0);
    await nextTurn();
  }
}

const TARGETS = ['web-0', 'web-1'].map((instance): ScrapeTarget => ({
  pool: 'podMonitor/shop/web/0',
  url: `http://${instance}.invalid/metrics`,
  labels: { job: 'web', namespace: 'shop', instance },
  intervalMs: 30_000,
  timeoutMs: 1000,
  honorLabels: false,
  honorTimestamps: true,
  relabelings: [],
  limits: SCRAPE_LIMITS,
}));

/** Stands for a part of the node, of which a producer reads only these members. */
const partial = <T>(members: NoInfer<Some<T>>): T => members as T;

const spaceOf = (free: number) => ({
  bytes: BYTES,
  availableBytes: Math.round(free * BYTES),
  inodes: 1,
  inodesFree: 1,
});

function hostAndReceiverSamples(now: Condition): () => MetricSample[] {
  const series = new SeriesSet(nodeExporterLabels('n1'));
  const emit = series.add.bind(series);
  return () => {
    emitHostMetrics({ '/proc/meminfo': `MemTotal: 1000 kB\nMemAvailable: ${now.memoryFree * 1000} kB\n` }, emit);
    const disk = { device: '/dev/sda1', mountpoint: '/data', fstype: now.fstype, isReadOnly: now.isDiskReadOnly };
    emitFilesystemMetrics([{ ...disk, ...spaceOf(now.diskFree), freeBytes: BYTES / 2 }], emit);
    const receiver = { what: 'logs', receiver: 'loki:3100', waiting: 0, sent: 0 } as const;
    emitTelemetryReceiverMetrics(
      [{ ...receiver, dropped: now.droppedLines, isFailing: now.isReceiverFailing }],
      series,
    );
    return series.take();
  };
}

function objectSamples(now: Condition): () => MetricSample[] {
  const series = new KubeStateMetrics({});
  const statusOf = (name: string, state: ContainerStatus['state']) => [{ name, state, image: 'i', imageID: 'i' }];
  return () => {
    const conditions = [
      { type: 'Ready', status: now.ready },
      ...(now.problem === 'True' ? [{ type: NODE_PROBLEM_CONDITION, status: 'True' }] : []),
    ];
    if (now.hasNewLeader) series.clear();
    const objects = {
      nodes: { metadata: { name: 'n1' }, status: { conditions } },
      persistentvolumeclaims: { metadata: { namespace: 'shop', name: 'data', labels: now.claimLabels } },
      pods: {
        metadata: { namespace: 'shop', name: 'web' },
        status: {
          containerStatuses: statusOf('app', now.container),
          initContainerStatuses: statusOf('migrate', now.initContainer),
        },
      },
    };
    for (const [resource, object] of Object.entries<KubeObject>(objects))
      series.take({ resource, key: resource, object });
    return [...series.samples()];
  };
}

function nodeReporter(now: Condition, clock: Clock): (known: KnownMetricNameCounts) => Promise<NodeMetricsReport> {
  const server = serverMetrics(now);
  const kubelet = createMetrics();
  exportCertificateMetrics(
    partial({
      ports: { clock, crypto: { describeCertificate: () => partial({ notAfterMs: START_MS + 86_400_000 }) } },
      own: { keys: { peer: {}, serving: {} } },
      kubelet: { metrics: kubelet },
      certificates: { failures: () => 0, overdueMs: () => now.renewalOverdueMs },
    }),
  );
  return async (known) => {
    const volume = { name: 'data', claim: 'data', space: spaceOf(now.claimFree), usedBytes: 0 };
    const present = await collectKubeletGauges({
      nodeName: 'n1',
      pods: [{ pod: { metadata: { namespace: 'shop' } }, volumePaths: new Map() }],
      listing: partial({ sandboxes: [], containers: [] }),
      disk: partial({ claims: () => Promise.resolve([volume]) }),
    });
    return {
      node: server.sampleSnapshot(known.node),
      kubelet: {
        own: kubelet.sampleSnapshot(known.kubelet.own),
        present: present.sampleSnapshot(0),
        probes: createMetrics().sampleSnapshot(0),
        node: partial({ machine: { cpuMillis: 1000, memoryBytes: BYTES }, pods: [] }),
      },
      pages: { ingress: siteCertificateMetrics(now.siteCertificateEndMs) },
      hostIp: '192.0.2.1',
      apiAddress: '192.0.2.1:6443',
    };
  };
}

function serverMetrics(now: Condition) {
  const metrics = createMetrics();
  const progressOf = (id: string) =>
    [id, { caughtUp: true, lastContactMs: id === now.silentVoter ? 60_000 : 0 }] as const;
  exportNodeMetrics(metrics, {
    replica: partial({
      store: memoryReplica().store,
      members: {
        status: () =>
          partial({
            self: 'n1',
            role: 'leader',
            voters: now.voters,
            votersOutgoing: [],
            learners: [],
            alarms: [],
            progress: Object.fromEntries(now.voters.map(progressOf)),
          }),
      },
    }),
    version: partial({}),
    processFacts: undefined,
    clockAheadMs: () => now.clockAheadMs,
  });
  const copies = ['n1', 'n2'].map((node) => ({ node, state: 'whole' as const }));
  exportMissingCopiesMetric(
    metrics,
    partial({ local: () => partial({ records: [{ id: 'pvc-1', wanted: 2, copies, snapshots: [] }] }) }),
    partial({
      claimNames: () => new Map([['pvc-1', 'shop/data']]),
      downtimeMs: (node) => (node === now.lostCopy ? 60_000 : 0),
    }),
  );
  metrics.onCollect(() => {
    if (now.lastBackupMs !== undefined) metrics.gauge(...LAST_BACKUP_TIME_GAUGE).set({}, now.lastBackupMs / 1000);
    metrics.gauge(...NEXT_BACKUP_TIME_GAUGE).set({}, now.nextBackupMs / 1000);
    const volume = { claim: 'shop/data', deadlineMs: now.volumeBackupDeadlineMs };
    createVolumeBackupGauges(metrics)([volume], now.damagedBackups);
  });
  return metrics;
}

function siteCertificateMetrics(notAfterMs: number): string {
  const write = createCertificateMetricsWriter({
    describeCertificate: () => partial({ notBeforeMs: notAfterMs - 90 * 86_400_000, notAfterMs }),
  });
  return write([{ secret: 'shop/tls', names: [], certificatePem: '', keyPem: '' }]);
}
