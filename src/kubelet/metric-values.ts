/**
 * Provides the kubelet's metrics as structured values, so that the metrics history need not render and parse
 * Prometheus text on every read.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { MetricSampleSnapshot } from '#src/base/metrics.ts';
import type { KubeletMetrics } from './metrics/kubelet-metrics.ts';
import { collectKubeletGauges, type KubeletGaugeSources } from './metrics/node-text.ts';
import type { NodeHistoryStats } from './stats/measurements.ts';
import { collectNodeStats, type NodeStatsOptions } from './stats/stats.ts';

/** The number of metric series whose names the caller already has. */
export interface KnownMetricSeriesCounts {
  own: number;
  probes: number;
}

export interface KubeletMetricsReport {
  /**
   * The values of /metrics. `own` holds the counters since startup. `present` holds the current gauges, whose positions
   * in the list change between reports.
   */
  own: MetricSampleSnapshot;
  present: MetricSampleSnapshot;
  probes: MetricSampleSnapshot;
  /** The values of /metrics/cadvisor. Its Pods contain only the fields from which labels are built. */
  node: NodeHistoryStats;
}

export type KubeletMetricsReporter = (known: KnownMetricSeriesCounts) => Promise<KubeletMetricsReport>;

export function createKubeletMetricsReporter({
  metrics,
  present,
  measured,
}: {
  metrics: Pick<KubeletMetrics, 'own' | 'probes'>;
  present: () => Promise<KubeletGaugeSources>;
  measured: NodeStatsOptions;
}): KubeletMetricsReporter {
  return async (known) => {
    const { atMs, machine, own, disk, network, pods } = await collectNodeStats(measured);
    return {
      own: metrics.own.sampleSnapshot(known.own),
      present: (await collectKubeletGauges(await present())).sampleSnapshot(0),
      probes: metrics.probes.sampleSnapshot(known.probes),
      // Only the plain values are copied, because the settings that they come from contain functions.
      node: {
        atMs,
        machine: { cpuMillis: machine.cpuMillis, memoryBytes: machine.memoryBytes },
        own,
        disk,
        network,
        pods: pods.map((one) => ({ ...one, pod: leanPod(one.pod) })),
      },
    };
  };
}

function leanPod({ metadata, spec }: Pod): Pod {
  const { name, namespace, uid } = metadata;
  const lean = (containers: NonNullable<Pod['spec']>['containers'] = []): typeof containers =>
    containers.map((one) => ({ name: one.name, resources: one.resources }) as (typeof containers)[number]);
  return {
    metadata: { name, namespace, uid },
    spec: {
      containers: lean(spec?.containers),
      initContainers: lean(spec?.initContainers),
      resources: spec?.resources,
    },
  } as Pod;
}
