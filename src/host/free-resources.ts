/**
 * Measures the free resources of this machine: memory, space on the disks with the node's data and the engine's images,
 * and process ids.
 */
import { readFileSync, statfsSync } from 'node:fs';
import { stat, statfs } from 'node:fs/promises';
import { freemem } from 'node:os';
import type { DiskCapacity, HostFreeResources } from '#src/kubelet/stats/disk-meter.ts';

/** After its first round, the kernel gives out no process id below this. */
const RESERVED_PIDS = 300;

interface MeasuredDisk {
  /** The device number. */
  device: number;
  room: DiskCapacity;
}

/**
 * Measures the machine's free resources. `images` is the directory of the container engine's images, if it is known.
 */
export async function measureHostFreeResources(data: string, images?: string): Promise<HostFreeResources> {
  const [own, other] = await Promise.all([
    diskAt(data),
    // This user may have no access to the directory, or it may have moved.
    images === undefined ? undefined : diskAt(images).catch(() => undefined),
  ]);
  const pids = measureHostPids();
  return {
    // The available memory includes what the kernel could reclaim.
    memoryAvailableBytes: freemem(),
    disk: own.room,
    ...(other && !isSameDisk(own, other) ? { imageDisk: other.room } : {}),
    ...(pids ? { pids } : {}),
  };
}

async function diskAt(path: string): Promise<MeasuredDisk> {
  const [{ dev }, { bsize, blocks, bavail, files, ffree }] = await Promise.all([stat(path), statfs(path)]);
  return {
    device: dev,
    room: {
      bytes: blocks * bsize,
      availableBytes: bavail * bsize,
      inodes: files,
      // Some file systems do not count inodes.
      inodesFree: files === 0 ? 0 : ffree,
    },
  };
}

/**
 * Whether two paths are on the same disk. Btrfs subvolumes have their own device numbers but share the space of their
 * disk, so the sizes are compared too.
 */
export const isSameDisk = (a: MeasuredDisk, b: MeasuredDisk): boolean =>
  a.device === b.device || (a.room.bytes === b.room.bytes && a.room.availableBytes === b.room.availableBytes);

export function hostDiskBytes(data: string): number {
  const { blocks, bsize } = statfsSync(data);
  return blocks * bsize;
}

export function measureHostPids(): HostFreeResources['pids'] {
  try {
    const read = (name: string): string => readFileSync(`/proc/${name}`, 'utf8');
    const max = Math.min(Number(read('sys/kernel/pid_max')) - RESERVED_PIDS, Number(read('sys/kernel/threads-max')));
    const used = Number(/\/(\d+) /.exec(read('loadavg'))?.[1]);
    return max > 0 && used > 0 ? { max, used } : undefined;
  } catch {
    return undefined; // This system is not Linux.
  }
}
