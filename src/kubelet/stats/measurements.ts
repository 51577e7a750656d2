/** The measurements of a node, before they are formatted. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { NodeUsageReport } from '#src/api/usage.ts';
import type { ContainerUsage, InterfaceTraffic, RuntimeContainerState } from '#src/base/ports/runtime.ts';
import type { HostFreeResources, PodDiskUsage } from './disk-meter.ts';
import type { NodeCpuAndMemoryUsage } from './usage.ts';

export interface ContainerStats {
  state: RuntimeContainerState;
  usage: ContainerUsage;
}

export interface PodStats {
  pod: Pod;
  containers: ContainerStats[];
  /** The traffic of the Pod's network; undefined if it has the network of the host, or none. */
  network: InterfaceTraffic[] | undefined;
  /** The disk space of the Pod; absent if it was not requested. */
  disk?: PodDiskUsage;
}

/** The subset of a node's statistics for which history is recorded. */
export interface NodeHistoryStats {
  atMs: number;
  machine: { cpuMillis: number; memoryBytes: number };
  own: NodeCpuAndMemoryUsage | undefined;
  disk: HostFreeResources['disk'] | undefined;
  network: InterfaceTraffic[] | undefined;
  pods: PodStats[];
}

export interface NodeStats extends NodeHistoryStats {
  nodeName: string;
  startedAtMs: number;
  imageDisk: HostFreeResources['imageDisk'] | undefined;
  /** The average usage between two samples. */
  report: NodeUsageReport;
}
