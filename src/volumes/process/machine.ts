/**
 * The interfaces for everything that the volume process uses on its host. The rest of this folder only makes decisions,
 * so the simulator runs it unchanged.
 * The Linux implementation is in linux.ts.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import type { VolumeNetwork } from '#src/base/ports/volume-network.ts';
import type { SharesHost } from '#src/volumes/shared/ports.ts';
import type { Shares } from '#src/volumes/shared/shares.ts';
import type * as device from './device.ts';
import type { FileRequests, FuseFile } from './fuse.ts';
import type { handOver } from './handover.ts';
import type * as mountPoints from './mount-points.ts';

export interface Storage {
  disk: VolumeDisk;
  clock: Clock;
}

export interface Machine extends Storage {
  network: VolumeNetwork;
  kernel: Kernel;
  pid: number;
  handOver: typeof handOver;
  /** Creates the manager of shared volumes, which have their own FUSE mounts and processes. */
  createShares(folder: string, host: SharesHost): SharedVolumes;
}

export type SharedVolumes = Pick<Shares, keyof Shares>;

/** The file through which the kernel reads and writes a volume. */
export type KernelFile = Omit<Pick<FuseFile, keyof FuseFile>, 'ended'>;

type Devices = Pick<
  typeof device,
  | 'missingHere'
  | 'mountFuse'
  | 'attach'
  | 'format'
  | 'growUnmounted'
  | 'mountDevice'
  | 'grow'
  | 'trim'
  | 'syncDevice'
  | 'unmount'
  | 'detach'
  | 'cleanUp'
>;

/** The kernel operations for FUSE, loop devices and mounts. */
export interface Kernel extends Devices, Pick<typeof mountPoints, keyof typeof mountPoints> {
  openFuse(): number;
  /** Closes a FUSE descriptor that was not passed to `fileOf`. */
  closeFuse(descriptor: number): void;
  fileOf(descriptor: number, bytes: number, requests: FileRequests): KernelFile;
}
