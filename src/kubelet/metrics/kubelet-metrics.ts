/**
 * Counters of a kubelet's own work, under the names of Kubernetes' kubelet, which alerts and dashboards use. The values that
 * are read only on request are in node-text.ts.
 * Source: Kubernetes 1.36 pkg/kubelet/metrics, pkg/volume/util/metrics.go.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { createMetrics, type Metrics } from '#src/base/metrics.ts';
import type { Clock } from '#src/base/ports/clock.ts';

const SECONDS = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];
const START_SECONDS = [
  0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 180, 240, 300, 360, 480, 600, 900, 1200, 1800,
];
const OPERATION_SECONDS = Array.from({ length: 14 }, (_, at) => Number((0.005 * 2.5 ** at).toPrecision(6)));
const STORAGE_SECONDS = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 15, 25, 50, 120, 300, 600];

export interface ProbeResult {
  probe_type: string;
  container: string;
  pod: string;
  namespace: string;
  pod_uid: string;
  result: 'successful' | 'failed' | 'unknown';
}

export interface KubeletMetrics {
  readonly own: Metrics;
  readonly probes: Metrics;
  /** Measures a call to the container engine. */
  operation<T>(type: string, work: () => Promise<T>): Promise<T>;
  /** Measures one listing of everything in the container engine. */
  relist<T>(work: () => Promise<T>): Promise<T>;
  /** Measures the duration of a Pod worker's operation, and returns the operation's result. */
  pod<T>(type: 'create' | 'update' | 'sync', work: () => T): T;
  volume<T>(plugin: string, operation: string, work: () => Promise<T>): Promise<T>;
  podStarted(seconds: { sinceSeen: number; sinceCreated: number }): void;
  evicted(signal: string): void;
  probed(probe: ProbeResult, seconds: number): void;
  /** Removes the series of Pods that have left the node. */
  keepPods(pods: readonly Pod[]): void;
}

export function createKubeletMetrics(clock: Clock): KubeletMetrics {
  const own = createMetrics();
  const probes = createMetrics();
  const TYPE = ['operation_type'];
  const calls = own.counter('kubelet_runtime_operations_total', 'Calls to the container engine', TYPE);
  const failures = own.counter('kubelet_runtime_operations_errors_total', 'Calls to the engine that failed', TYPE);
  const took = own.histogram(
    'kubelet_runtime_operations_duration_seconds',
    'How long calls to the engine took',
    TYPE,
    OPERATION_SECONDS,
  );
  const relists = own.histogram(
    'kubelet_pleg_relist_duration_seconds',
    'How long listing the containers of the engine took',
    [],
    SECONDS,
  );
  const pauses = own.histogram('kubelet_pleg_relist_interval_seconds', 'From one look to the next', [], SECONDS);
  const lastSeen = own.gauge(
    'kubelet_pleg_last_seen_seconds',
    'When the engine was looked at last, seconds since 1970',
  );
  const workers = own.histogram('kubelet_pod_worker_duration_seconds', 'How long a Pod was worked on', TYPE, SECONDS);
  const started = own.histogram(
    'kubelet_pod_start_duration_seconds',
    'From the first sight of a Pod until it ran',
    [],
    START_SECONDS,
  );
  const whole = own.histogram(
    'kubelet_pod_start_total_duration_seconds',
    'From the creation of a Pod until it ran',
    [],
    START_SECONDS,
  );
  const evictions = own.counter('kubelet_evictions', 'Pods that were evicted, by what ran short', ['eviction_signal']);
  const STORAGE = ['volume_plugin', 'operation_name', 'status', 'migrated'];
  const storage = own.histogram(
    'storage_operation_duration_seconds',
    'How long work on a volume took',
    STORAGE,
    STORAGE_SECONDS,
  );
  const broken = own.counter('storage_operation_errors_total', 'Work on volumes that failed', STORAGE.slice(0, 2));
  const results = probes.counter('prober_probe_total', 'Probes of containers by result', [
    'probe_type',
    'result',
    'container',
    'pod',
    'namespace',
    'pod_uid',
  ]);
  const answers = probes.histogram(
    'prober_probe_duration_seconds',
    'How long a probe took',
    ['probe_type', 'container', 'pod', 'namespace'],
    SECONDS,
  );
  let lookedAtMs: number | undefined;

  async function timed<T>(work: () => Promise<T>, done: (seconds: number, hasFailed: boolean) => void): Promise<T> {
    const fromMs = clock.monotonicMs();
    let hasFailed = true;
    try {
      const result = await work();
      hasFailed = false;
      return result;
    } finally {
      done((clock.monotonicMs() - fromMs) / 1000, hasFailed);
    }
  }

  return {
    own,
    probes,
    operation: (type, work) =>
      timed(work, (seconds, hasFailed) => {
        const labels = { operation_type: type };
        calls.add(labels);
        took.observe(labels, seconds);
        if (hasFailed) failures.add(labels);
      }),
    relist(work) {
      const nowMs = clock.monotonicMs();
      if (lookedAtMs !== undefined) pauses.observe({}, (nowMs - lookedAtMs) / 1000);
      lookedAtMs = nowMs;
      return timed(work, (seconds, hasFailed) => {
        relists.observe({}, seconds);
        if (!hasFailed) lastSeen.set({}, clock.wallMs() / 1000);
      });
    },
    pod(type, work) {
      const fromMs = clock.monotonicMs();
      const done = (): void => workers.observe({ operation_type: type }, (clock.monotonicMs() - fromMs) / 1000);
      const result = work();
      if (result instanceof Promise) void result.then(done, done);
      else done();
      return result;
    },
    volume: (plugin, operation, work) =>
      timed(work, (seconds, hasFailed) => {
        const labels = { volume_plugin: plugin, operation_name: operation };
        const status = hasFailed ? 'fail-unknown' : 'success';
        storage.observe({ ...labels, status, migrated: 'false' }, seconds);
        if (hasFailed) broken.add(labels);
      }),
    podStarted({ sinceSeen, sinceCreated }) {
      started.observe({}, sinceSeen);
      whole.observe({}, sinceCreated);
    },
    evicted: (signal) => evictions.add({ eviction_signal: signal }),
    probed(probe, seconds) {
      results.add({ ...probe });
      answers.observe({ ...probe }, seconds);
    },
    keepPods(pods) {
      const uids = new Set(pods.map(({ metadata }) => metadata.uid));
      const names = new Set(pods.map(({ metadata }) => `${metadata.namespace}/${metadata.name}`));
      results.remove(({ pod_uid: uid }) => !uids.has(uid));
      answers.remove(({ namespace, pod }) => !names.has(`${namespace}/${pod}`));
    },
  };
}
