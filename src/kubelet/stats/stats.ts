/**
 * Serves node and container statistics in the three formats of Kubernetes' kubelet: /stats/summary for programs, and
 * /metrics/cadvisor and /metrics/resource for Prometheus. The kubelet's own metrics are in metrics/. Measurements are
 * taken only on request.
 */
import type { InterfaceTraffic, Runtime } from '#src/base/ports/runtime.ts';
import type { HostFreeResources, PodWithVolumePaths, PodDiskUsageMeter } from './disk-meter.ts';
import type { NodeStats, PodStats } from './measurements.ts';
import { buildStatsSummary } from './summary.ts';
import { formatCadvisorMetrics, formatResourceMetrics } from './text.ts';
import type { ResourceUsageMeter } from './usage.ts';

export interface NodeStatsOptions {
  runtime: Pick<Runtime, 'traffic'>;
  meter: ResourceUsageMeter;
  disk: PodDiskUsageMeter;
  pods: () => PodWithVolumePaths[];
  nodeName: string;
  startedAtMs: number;
  machine: NodeStats['machine'];
  measureFreeResources: (() => Promise<HostFreeResources>) | undefined;
}

export async function collectNodeStats(
  options: NodeStatsOptions,
  { withDisk } = { withDisk: false },
): Promise<NodeStats> {
  const { runtime, meter, nodeName, machine, startedAtMs } = options;
  const { report, sample } = await meter.latest();
  const traffic = async (pid: number | 'self'): Promise<InterfaceTraffic[] | undefined> => await runtime.traffic?.(pid);
  const pods = await Promise.all(
    options.pods().map(async ({ pod, volumePaths }): Promise<PodStats> => {
      const containers = sample.containers
        .filter(({ podUid }) => podUid === pod.metadata.uid)
        .map(({ used, ...state }) => ({ state, usage: used }));
      const pid = containers.find(({ state }) => state.pid !== undefined)?.state.pid;
      const network = pid === undefined ? undefined : await traffic(pid);
      if (!withDisk || containers.length === 0) return { pod, containers, network };
      const containerIds = new Map(containers.map(({ state }) => [state.name, state.id]));
      return { pod, containers, network, disk: await options.disk.measure({ pod, containerIds, volumePaths }) };
    }),
  );
  // Values that could not be measured are omitted.
  const free = await options.measureFreeResources?.().catch(() => undefined);
  return {
    nodeName,
    machine,
    startedAtMs,
    report,
    atMs: Math.round(sample.wallMs),
    own: sample.own,
    disk: free?.disk,
    imageDisk: free?.imageDisk,
    network: await traffic('self'),
    pods: pods.filter(({ containers }) => containers.length > 0),
  };
}

/** Creates the handler for statistics requests. The handler returns undefined for any other path. */
export function createStatsHandler(
  options: NodeStatsOptions,
): (path: string) => Promise<{ type: string; body: string } | undefined> {
  return async (path) => {
    const [wanted] = path.split('?');
    if (wanted === '/stats/summary')
      return {
        type: 'application/json',
        body: JSON.stringify(buildStatsSummary(await collectNodeStats(options, { withDisk: true }))),
      };
    const texts = { '/metrics/cadvisor': formatCadvisorMetrics, '/metrics/resource': formatResourceMetrics };
    if (wanted !== '/metrics/cadvisor' && wanted !== '/metrics/resource') return undefined;
    const type = 'text/plain; version=0.0.4; charset=utf-8';
    return { type, body: texts[wanted](await collectNodeStats(options)) };
  };
}
