/**
 * Measures a Pod's disk usage: the files that its containers have written, their logs, and its volumes. Measuring is
 * expensive for the container engine and the disk, so results are cached for a minute, as in Kubernetes.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Volume } from '#src/api/objects/volume.ts';
import { claimNameOf } from '#src/api/volume-binding.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import type { DiskSpace, Volumes } from '#src/base/ports/volumes.ts';

const DISK_FRESH_MS = 60_000;

export interface VolumeStats {
  name: string;
  /** The name of the volume's PersistentVolumeClaim; undefined if it has none. */
  claim: string | undefined;
  space: DiskSpace;
  /** The bytes used. For a volume with its own file system, this is the usage of that whole file system. */
  usedBytes: number;
}

export interface PodDiskUsage {
  atMs: number;
  /** The bytes used by each container, keyed by container name. */
  containers: Map<string, { writtenBytes?: number; logBytes: number }>;
  volumes: VolumeStats[];
}

interface Measured {
  pod: Pod;
  /** Container ids by name. */
  containerIds: Map<string, string>;
  /** The paths of the volumes on this host, by name. */
  volumePaths: Map<string, string>;
}

export interface PodDiskUsageMeter {
  measure(asked: Measured): Promise<PodDiskUsage>;
  /** Measures only the PersistentVolumeClaim volumes, bypassing the cache. Used for alerts about full volumes. */
  claims(asked: Omit<Measured, 'containerIds'>): Promise<VolumeStats[]>;
}

const isKubeletManaged = ({ configMap, secret, downwardAPI, projected, emptyDir }: Volume): boolean =>
  [configMap, secret, downwardAPI, projected, emptyDir].some((source) => source !== undefined);

interface DiskSources {
  runtime: Pick<Runtime, 'diskParts'>;
  volumes: Pick<Volumes, 'diskSpace' | 'emptyDirBytes'>;
  clock: Clock;
}

export function createPodDiskUsageMeter({ runtime, volumes: places, clock }: DiskSources): PodDiskUsageMeter {
  const known = new Map<string, { untilMs: number; disk: Promise<PodDiskUsage> }>();

  /** Turns a failed measurement into undefined: an unresponsive or deleted volume has no statistics. */
  const orNothing = async <T>(asked: Promise<T> | undefined): Promise<T | undefined> =>
    await asked?.catch(() => undefined);

  async function volumes(
    { pod, volumePaths }: Omit<Measured, 'containerIds'>,
    isWanted: (claim: string | undefined) => boolean,
  ): Promise<VolumeStats[]> {
    const found: VolumeStats[] = [];
    const devices = new Set(
      pod.spec?.containers.flatMap(({ volumeDevices = [] }) => volumeDevices.map(({ name }) => name)),
    );
    // Volumes are measured sequentially, so that hung volumes cannot occupy all file I/O threads.
    for (const volume of pod.spec?.volumes ?? []) {
      const path = volumePaths.get(volume.name);
      const claim = claimNameOf(pod, volume);
      // A hostPath directory does not count towards the Pod's usage.
      if (path === undefined || !isWanted(claim) || (claim === undefined && !isKubeletManaged(volume))) continue;
      // A block volume has no file system to measure.
      if (devices.has(volume.name)) continue;
      const space = await orNothing(places.diskSpace?.(path));
      if (space === undefined) continue;
      const own = { podUid: pod.metadata.uid ?? '', name: volume.name };
      const usedBytes =
        claim === undefined ? await orNothing(places.emptyDirBytes(own)) : space.bytes - space.availableBytes;
      if (usedBytes !== undefined) found.push({ name: volume.name, claim, space, usedBytes });
    }
    return found;
  }

  async function measure(asked: Measured): Promise<PodDiskUsage> {
    const containers: PodDiskUsage['containers'] = new Map();
    for (const [name, id] of asked.containerIds) {
      const parts = await orNothing(runtime.diskParts?.(id));
      if (parts !== undefined) containers.set(name, parts);
    }
    return { atMs: clock.wallMs(), containers, volumes: await volumes(asked, () => true) };
  }

  return {
    async measure(asked) {
      const nowMs = clock.monotonicMs();
      for (const [uid, { untilMs }] of known) if (untilMs <= nowMs) known.delete(uid);
      const { uid = '' } = asked.pod.metadata;
      const entry = known.get(uid) ?? { untilMs: nowMs + DISK_FRESH_MS, disk: measure(asked) };
      known.set(uid, entry);
      return await entry.disk;
    },
    claims: (asked) => volumes(asked, (claim) => claim !== undefined),
  };
}

export interface PodWithVolumePaths {
  pod: Pod;
  /** The paths of the volumes on this host, by name. */
  volumePaths: Map<string, string>;
}

export interface DiskCapacity {
  bytes: number;
  availableBytes: number;
  /** The total number of inodes; 0 if inodes are not counted. */
  inodes: number;
  inodesFree: number;
}

/** The free resources of the machine. */
export interface HostFreeResources {
  memoryAvailableBytes: number;
  /** The disk with the node's data. */
  disk?: DiskCapacity;
  /** The disk with the container engine's images and containers; absent if it is the node's data disk, or unknown. */
  imageDisk?: DiskCapacity;
  pids?: { max: number; used: number };
}
