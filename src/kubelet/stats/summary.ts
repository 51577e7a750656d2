/** /stats/summary: `Summary` of k8s.io/kubelet/pkg/apis/stats/v1alpha1. Values that were not measured are left out. Pure. */
import { formatTime } from '#src/api/object.ts';
import type { InterfaceTraffic } from '#src/base/ports/runtime.ts';
import type { DiskSpace } from '#src/base/ports/volumes.ts';
import type { VolumeStats } from './disk-meter.ts';
import type { ContainerStats, NodeStats, PodStats } from './measurements.ts';

const NANOS_A_MICRO = 1000;

interface Usage {
  cpuMicros: number;
  memoryBytes: number;
  cpuNanos: number | undefined;
  memory?: { usageBytes: number; rssBytes: number } | undefined;
}

function usagePart(time: string, { cpuMicros, memoryBytes, cpuNanos, memory }: Usage): { cpu: object; memory: object } {
  return {
    cpu: {
      time,
      ...(cpuNanos === undefined ? {} : { usageNanoCores: cpuNanos }),
      usageCoreNanoSeconds: cpuMicros * NANOS_A_MICRO,
    },
    memory: {
      time,
      ...(memory ? { usageBytes: memory.usageBytes, rssBytes: memory.rssBytes } : {}),
      workingSetBytes: memoryBytes,
    },
  };
}

function networkPart(time: string, interfaces: readonly InterfaceTraffic[] | undefined): object {
  const all = (interfaces ?? []).map(({ name, received, sent }) => ({
    name,
    rxBytes: received.bytes,
    rxErrors: received.errors,
    txBytes: sent.bytes,
    txErrors: sent.errors,
  }));
  // The default interface is eth0, or else the first interface.
  const main = all.find(({ name }) => name === 'eth0') ?? all[0];
  return main === undefined ? {} : { network: { time, ...main, interfaces: all } };
}

/** Returns a file system's statistics, with `usedBytes` set to the share of one Pod, container or volume. */
const usedPart = (time: string, room: DiskSpace | undefined, usedBytes: number): object => ({
  ...(room ? diskPart(time, room) : { time }),
  usedBytes,
});

/** Containers are on the engine's image disk, logs and volumes on the node's data disk. */
function podDisk({ disk: own, imageDisk }: NodeStats, { pod, disk }: PodStats): object {
  if (disk === undefined) return {};
  const time = formatTime(disk.atMs);
  const { namespace } = pod.metadata;
  const sources = new Map((pod.spec?.volumes ?? []).map((volume) => [volume.name, volume]));
  // A memory-backed emptyDir uses no disk space.
  const isLocal = ({ name, claim }: VolumeStats): boolean =>
    claim === undefined && sources.get(name)?.emptyDir?.medium !== 'Memory';
  const written = [...disk.containers.values()].map((one) => (one.writtenBytes ?? 0) + one.logBytes);
  const usedBytes = total([...written, ...disk.volumes.filter(isLocal).map((volume) => volume.usedBytes)]);
  return {
    volume: disk.volumes.map(({ name, claim, space, usedBytes: used }) => ({
      ...usedPart(time, space, used),
      ...(claim === undefined
        ? {}
        : { inodesUsed: space.inodes - space.inodesFree, pvcRef: { name: claim, namespace } }),
      name,
    })),
    'ephemeral-storage': usedPart(time, own ?? imageDisk, usedBytes),
  };
}

function containerDisk({ disk: own, imageDisk = own }: NodeStats, { disk }: PodStats, name: string): object {
  const found = disk?.containers.get(name);
  if (disk === undefined || found === undefined) return {};
  const time = formatTime(disk.atMs);
  return {
    ...(found.writtenBytes === undefined ? {} : { rootfs: usedPart(time, imageDisk, found.writtenBytes) }),
    logs: usedPart(time, own, found.logBytes),
  };
}

const total = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0);

function podPart(stats: NodeStats, found: PodStats): object {
  const { pod, containers, network } = found;
  const time = formatTime(stats.atMs);
  const { name, namespace, uid } = pod.metadata;
  const averages = stats.report.pods.find((one) => one.uid === uid)?.containers ?? [];
  const averageOf = ({ state }: ContainerStats): number | undefined =>
    averages.find((one) => one.name === state.name)?.cpuNanos;
  const known = containers.map(averageOf);
  return {
    podRef: { name, namespace, uid },
    startTime: pod.status?.startTime ?? pod.metadata.creationTimestamp,
    containers: containers.map((container) => {
      const { state, usage } = container;
      const startTime = formatTime(state.startedAtMs ?? state.createdAtMs);
      return {
        name: state.name,
        startTime,
        ...usagePart(time, { ...usage, cpuNanos: averageOf(container) }),
        ...containerDisk(stats, found, state.name),
      };
    }),
    ...usagePart(time, {
      cpuMicros: total(containers.map(({ usage }) => usage.cpuMicros)),
      memoryBytes: total(containers.map(({ usage }) => usage.memoryBytes)),
      cpuNanos: known.includes(undefined) ? undefined : total(known.map((nanos) => nanos ?? 0)),
    }),
    ...networkPart(time, network),
    ...podDisk(stats, found),
  };
}

const diskPart = (time: string, { bytes, availableBytes, inodes, inodesFree }: DiskSpace): object => ({
  time,
  availableBytes,
  capacityBytes: bytes,
  inodesFree,
  inodes,
});

export function buildStatsSummary(stats: NodeStats): object {
  const { own, disk, imageDisk, report, machine } = stats;
  const time = formatTime(stats.atMs);
  const node = own && usagePart(time, { ...own, cpuNanos: report.node?.cpuNanos });
  const availableBytes = own && Math.max(0, machine.memoryBytes - own.memoryBytes);
  const fs = disk && {
    ...diskPart(time, disk),
    usedBytes: disk.bytes - disk.availableBytes,
    inodesUsed: disk.inodes - disk.inodesFree,
  };
  return {
    node: {
      nodeName: stats.nodeName,
      startTime: formatTime(stats.startedAtMs),
      ...(node ? { cpu: node.cpu, memory: { ...node.memory, availableBytes } } : {}),
      ...networkPart(time, stats.network),
      ...(fs ? { fs } : {}),
      // `usedBytes` is omitted, because here it means the size of the images, which is not measured.
      ...(imageDisk ? { runtime: { imageFs: diskPart(time, imageDisk) } } : {}),
    },
    pods: stats.pods.map((pod) => podPart(stats, pod)),
  };
}
