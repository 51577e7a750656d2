/** Reads the resource usage of a container, as the engine accounts for it. */
import type { ContainerStats } from 'dockerode';
import type { ContainerUsage } from '#src/base/ports/runtime.ts';
import { readCgroupUsageOfProcess } from '../engines/cgroup.ts';
import { isInCgroupOf } from '../engines/container-processes.ts';
import { callDockerOrDefault } from './engine.ts';
import { type DockerDriverState, inspectContainerCached } from './host.ts';

/** The resource usage of a container; undefined if it is not running. */
export async function readDockerContainerUsage(
  host: DockerDriverState,
  containerId: string,
): Promise<ContainerUsage | undefined> {
  const { engine } = host;
  const pid = (await inspectContainerCached(host, containerId).catch(() => undefined))?.State.Pid ?? 0;
  // Yields to the event loop between containers, because the kernel sums a whole cgroup tree for some of these files.
  await new Promise((resolve) => setImmediate(resolve));
  const found = isInCgroupOf(pid, containerId) ? readCgroupUsageOfProcess(pid, containerId) : undefined;
  if (found !== undefined) return found;
  // Without `one-shot` the engine takes two samples, a second apart.
  const asked = engine.calls.getContainer(containerId).stats({ stream: false, 'one-shot': true });
  const stats = await callDockerOrDefault(engine, 'stats', asked, undefined);
  return stats && parseDockerStats(containerId, stats);
}

/** Converts Docker's stats to a usage record. An exited container has no numbers or only zeros, and gives undefined. */
export function parseDockerStats(containerId: string, stats: Partial<ContainerStats>): ContainerUsage | undefined {
  const cpuNanos = stats.cpu_stats?.cpu_usage?.total_usage ?? 0;
  const { usage = 0, stats: kinds } = stats.memory_stats ?? {};
  if (cpuNanos === 0 || usage === 0) return undefined;
  // The working set excludes inactive file pages, which can be freed at once. The field names are those of cgroup v2
  // and v1.
  const { inactive_file: inactive, total_inactive_file: totalInactive } = (kinds ?? {}) as Record<string, number>;
  const idle = totalInactive ?? inactive ?? 0;
  const { anon, file, total_rss: rss = anon, total_cache: cache = file } = (kinds ?? {}) as Record<string, number>;
  const passed = (way: string): number =>
    (stats.blkio_stats?.io_service_bytes_recursive ?? [])
      .filter(({ op }) => op.toLowerCase() === way)
      .reduce((sum, { value }) => sum + value, 0);
  return {
    containerId,
    cpuMicros: Math.round(cpuNanos / 1000),
    memoryBytes: Math.max(0, usage - idle),
    ...(rss === undefined ? {} : { memory: { usageBytes: usage, rssBytes: rss, cacheBytes: cache ?? 0 } }),
    disk: { readBytes: passed('read'), writtenBytes: passed('write') },
    ...(stats.pids_stats?.current === undefined ? {} : { processes: stats.pids_stats.current }),
  };
}
