/**
 * Measures what a Pod has on disk: the files that its containers have written, their logs, its volumes. Adding that up costs the
 * engine and the disk work, so a result holds for a minute, as in Kubernetes.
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
  /** The name of its PersistentVolumeClaim; undefined if it has none. */
  claim: string | undefined;
  space: DiskSpace;
  /** The bytes used; for a volume with a file system of its own, all that are in use there. */
  usedBytes: number;
}

export interface PodDisk {
  atMs: number;
  /** Bytes by the name of the container. */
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

export interface DiskMeter {
  measure(asked: Measured): Promise<PodDisk>;
  /** Measure the volumes of claims only, as they are now, for alerts about full volumes. */
  claims(asked: Omit<Measured, 'containerIds'>): Promise<VolumeStats[]>;
}

const isMade = ({ configMap, secret, downwardAPI, projected, emptyDir }: Volume): boolean =>
  [configMap, secret, downwardAPI, projected, emptyDir].some((source) => source !== undefined);

interface DiskSources {
  runtime: Pick<Runtime, 'diskParts'>;
  volumes: Pick<Volumes, 'diskSpace' | 'emptyDirBytes'>;
  clock: Clock;
}

export function createDiskMeter({ runtime, volumes: places, clock }: DiskSources): DiskMeter {
  const known = new Map<string, { untilMs: number; disk: Promise<PodDisk> }>();

  /** A volume that does not answer, or is gone, has no numbers. */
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
    // Volumes are measured one after another: those that hang must not take all threads for files.
    for (const volume of pod.spec?.volumes ?? []) {
      const path = volumePaths.get(volume.name);
      const claim = claimNameOf(pod, volume);
      // A directory of the host is not the Pod's.
      if (path === undefined || !isWanted(claim) || (claim === undefined && !isMade(volume))) continue;
      // A block volume has no file system that could be asked.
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

  async function measure(asked: Measured): Promise<PodDisk> {
    const containers: PodDisk['containers'] = new Map();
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

export interface MeasuredPod {
  pod: Pod;
  /** The paths of the volumes on this host, by name. */
  volumePaths: Map<string, string>;
}

export interface DiskRoom {
  bytes: number;
  availableBytes: number;
  /** 0: they are not counted. */
  inodes: number;
  inodesFree: number;
}

/** The free resources of the machine. */
export interface HostRoom {
  memoryAvailableBytes: number;
  /** The disk with the node's data. */
  disk?: DiskRoom;
  /** The disk with the engine's images and containers; absent if it is the same one, or unknown. */
  imageDisk?: DiskRoom;
  pids?: { max: number; used: number };
}
