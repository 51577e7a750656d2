/**
 * The interfaces for everything that the volume process uses on its host. The rest of this folder only makes decisions,
 * so the simulator runs it unchanged.
 * The Linux implementation is in linux.ts.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { PodFencePort } from '#src/base/ports/pod-fence.ts';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import type { VolumeNetwork } from '#src/base/ports/volume-network.ts';
import type { SharedVolumesHost } from '#src/volumes/shared/ports.ts';
import type { SharedVolumeManager } from '#src/volumes/shared/shares.ts';
import type * as device from './devices/device.ts';
import type { repairExt4 } from './devices/e2fsck.ts';
import type { FuseFile, FuseFileRequestHandler } from './devices/fuse.ts';
import type { handOverVolumes } from './handover.ts';
import type * as mountPoints from './mounts/mount-points.ts';
import type { openSyncer } from './devices/syncer.ts';

export interface VolumeStoragePorts {
  disk: VolumeDisk;
  clock: Clock;
  /** Returns a hash of 64 bits, from which the checksums of blocks are made. */
  hashBlock: (block: Uint8Array) => bigint;
}

export interface VolumeProcessPorts extends VolumeStoragePorts {
  network: VolumeNetwork;
  kernel: VolumeKernel;
  pid: number;
  handOver: typeof handOverVolumes;
  pods: PodFencePort;
  /** Creates the manager of shared volumes, which have their own FUSE mounts and processes. */
  createShares(folder: string, host: SharedVolumesHost): SharedVolumes;
}

export type SharedVolumes = Pick<SharedVolumeManager, keyof SharedVolumeManager>;

/** The file through which the kernel reads and writes a volume. */
export type VolumeFuseFile = Omit<Pick<FuseFile, keyof FuseFile>, 'ended'>;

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

/** The kernel operations that the volume process uses: loop devices, mounts and FUSE files. */
export interface VolumeKernel extends Devices, Pick<typeof mountPoints, keyof typeof mountPoints> {
  repairExt4: typeof repairExt4;
  openSyncer: typeof openSyncer;
  openFuse(): number;
  /** Closes a FUSE descriptor that was not passed to `fileOf`. */
  closeFuse(descriptor: number): void;
  fileOf(descriptor: number, bytes: number, requests: FuseFileRequestHandler): VolumeFuseFile;
}
