/**
 * The kubelet's /metrics page: its counters (kubelet-metrics.ts), and gauges that are read for each scrape.
 * Source: Kubernetes 1.36 pkg/kubelet/metrics, pkg/kubelet/volumemanager/metrics.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { createMetrics, type Metrics } from '#src/base/metrics.ts';
import type { ContainerRuntimeListing } from '../runtime-view.ts';
import type { PodWithVolumePaths, PodDiskUsageMeter, VolumeStats } from '../stats/disk-meter.ts';
import { pluginOfVolume } from './volume-plugin.ts';

const SPACE: [string, string, (volume: VolumeStats) => number][] = [
  ['capacity_bytes', 'Size of the volume', ({ space }) => space.bytes],
  ['available_bytes', 'What is left of the volume', ({ space }) => space.availableBytes],
  ['used_bytes', 'What the volume holds', ({ usedBytes }) => usedBytes],
  ['inodes', 'Files that the volume may hold', ({ space }) => space.inodes],
  ['inodes_free', 'Files that may still be made in the volume', ({ space }) => space.inodesFree],
  ['inodes_used', 'Files in the volume', ({ space }) => space.inodes - space.inodesFree],
];

function emitPods(metrics: Metrics, { sandboxes, containers }: ContainerRuntimeListing): void {
  const running = sandboxes.filter(({ state }) => state === 'ready');
  metrics
    .gauge('kubelet_running_pods', 'Pods that have a running sandbox')
    .set({}, new Set(running.map(({ podUid }) => podUid)).size);
  const states = metrics.gauge('kubelet_running_containers', 'Containers that the engine holds, by state', [
    'container_state',
  ]);
  for (const { state } of containers) states.add({ container_state: state });
}

function emitVolumes(metrics: Metrics, pods: readonly PodWithVolumePaths[]): void {
  const volumes = metrics.gauge('volume_manager_total_volumes', 'Volumes that Pods want, and those that are mounted', [
    'plugin_name',
    'state',
  ]);
  for (const { pod, volumePaths } of pods)
    for (const volume of pod.spec?.volumes ?? []) {
      const plugin = pluginOfVolume(volume);
      volumes.add({ plugin_name: plugin, state: 'desired_state_of_world' });
      volumes.add({ plugin_name: plugin, state: 'actual_state_of_world' }, volumePaths.has(volume.name) ? 1 : 0);
    }
}

/** Emits the statistics of claims. A claim that several Pods use counts as one volume. */
function emitClaims(metrics: Metrics, found: { pod: Pod; volumes: VolumeStats[] }[]): void {
  for (const [name, help, valueOf] of SPACE) {
    const gauge = metrics.gauge(`kubelet_volume_stats_${name}`, help, ['namespace', 'persistentvolumeclaim']);
    for (const { pod, volumes } of found)
      for (const volume of volumes)
        gauge.set(
          { namespace: pod.metadata.namespace ?? '', persistentvolumeclaim: volume.claim ?? '' },
          valueOf(volume),
        );
  }
}

export interface KubeletGaugeSources {
  nodeName: string;
  pods: readonly PodWithVolumePaths[];
  listing: ContainerRuntimeListing;
  disk: PodDiskUsageMeter;
}

export async function renderKubeletMetrics(from: KubeletGaugeSources & { own: Metrics }): Promise<string> {
  return from.own.text() + (await collectKubeletGauges(from)).text();
}

export async function collectKubeletGauges(from: KubeletGaugeSources): Promise<Metrics> {
  // The gauges are rebuilt each time, so that those of removed objects disappear.
  const now = createMetrics();
  now.gauge('kubelet_node_name', 'The name of this node', ['node']).set({ node: from.nodeName }, 1);
  emitPods(now, from.listing);
  emitVolumes(now, from.pods);
  const claims: { pod: Pod; volumes: VolumeStats[] }[] = [];
  for (const asked of from.pods) claims.push({ pod: asked.pod, volumes: await from.disk.claims(asked) });
  emitClaims(now, claims);
  return now;
}
