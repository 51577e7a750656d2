/** Tests of the dashboard's usage charts against the metric series that a node really produces. */
import test from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import type { PodStats } from '#src/kubelet/stats/measurements.ts';
import { resourceUsageQueries } from '#src/page/object/usage-queries.ts';
import { emitCadvisorMetrics, type MetricSampleSink } from '#src/kubelet/stats/text.ts';
import { emitHostMetrics } from '#src/telemetry/own/machine.ts';
import { nodeExporterLabels } from '#src/telemetry/own/own.ts';
import { evaluatePromql, PROMQL_QUERY_LIMITS } from '#src/telemetry/promql/promql.ts';
import type { SeriesLabels, TimeSeries } from '#src/telemetry/series/series.ts';
import { memorySource } from '#test/telemetry/promql-data.ts';

const MB = 1024 ** 2;
const SECONDS = [0, 30, 60, 90, 120];
const PODS = ['web-685c5bcdf8-5cnrc', 'web-685c5bcdf8-stq5h', 'web-api-x7k2p', 'db.eu-0', 'dbxeu-0', 'job-2-bcdfg'];

/** Builds a Pod sample in which each container uses half a CPU and 10 MB. */
const podAt =
  (seconds: number) =>
  (name: string): PodStats =>
    ({
      pod: { metadata: { name, namespace: 'shop', uid: name }, spec: { containers: [{ name: 'main' }] } },
      network: undefined,
      containers: [
        {
          state: { id: name, name: 'main', image: 'any', createdAtMs: 0 },
          usage: { containerId: name, cpuMicros: seconds * 500_000, memoryBytes: 10 * MB },
        },
      ],
    }) as unknown as PodStats;

function seriesOfNode(): TimeSeries[] {
  const found = new Map<string, { labels: SeriesLabels; times: number[]; values: number[] }>();
  for (const seconds of SECONDS) {
    const add = (labels: SeriesLabels, value: number | undefined): void => {
      if (value === undefined) return;
      const key = JSON.stringify(labels);
      const one = found.get(key) ?? { labels, times: [], values: [] };
      found.set(key, one);
      one.times.push(seconds * 1000);
      one.values.push(value);
    };
    const figures: MetricSampleSink = {
      add: ([name], labels, value) => add({ job: 'kubelet', ...labels, __name__: name }, value),
    };
    const machine = { cpuMillis: 2000, memoryBytes: 100 * MB };
    const none = { own: undefined, disk: undefined, network: undefined };
    emitCadvisorMetrics({ ...none, atMs: seconds * 1000, machine, pods: PODS.map(podAt(seconds)) }, figures);
    const ticks = seconds * 100;
    const texts = {
      // One CPU: a quarter in user mode, a quarter in the kernel, and the rest idle or waiting.
      '/proc/stat': `cpu0 ${ticks / 4} 0 ${ticks / 4} ${ticks / 4} ${ticks / 4} 0 0 0 0 0\n`,
      '/proc/meminfo': 'MemTotal: 102400 kB\nMemAvailable: 81920 kB\n',
    };
    emitHostMetrics(texts, (name, labels, value) =>
      add({ ...nodeExporterLabels('n1'), ...labels, __name__: name }, value),
    );
  }
  return [...found.values()].map(({ labels, times, values }) => ({
    labels,
    times: Float64Array.from(times),
    values: Float64Array.from(values),
  }));
}

const source = memorySource(seriesOfNode());

for (const [kind, name, cores, megabytes] of [
  ['Node', 'n1', 0.5, 20],
  ['Pod', 'web-685c5bcdf8-5cnrc', 0.5, 10],
  ['Deployment', 'web', 1, 20],
  ['ReplicaSet', 'web-685c5bcdf8', 1, 20],
  ['DaemonSet', 'web-api', 0.5, 10],
  ['StatefulSet', 'db.eu', 0.5, 10],
  ['Job', 'job', 0.5, 10],
] as const)
  test(`the usage chart of the ${kind} ${name} shows its CPU and memory use`, async (t) => {
    const queries = resourceUsageQueries({ kind, metadata: { name, namespace: 'shop' } });
    const valueOf = async (query: string): Promise<number> => {
      const answer = await evaluatePromql(query, { timeMs: 120_000 }, source, {
        ...PROMQL_QUERY_LIMITS,
        clock: createClock(),
      });
      return answer.resultType === 'vector' ? Number(answer.result[0]?.value[1]) : NaN;
    };
    // Rates have floating-point rounding errors, as in Prometheus.
    t.is((await valueOf(queries.cores)).toFixed(9), cores.toFixed(9));
    t.is(await valueOf(queries.bytes), megabytes * MB);
  });
