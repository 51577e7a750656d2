/** The Linux implementation of the host interface that the volume process uses. */
import { closeSync } from 'node:fs';
import loadXxhash from 'xxhash-wasm';
import type { Clock } from '#src/base/ports/clock.ts';
import { createPodFencePort } from '#src/drivers/pod-fence/pod-fence.ts';
import { volumeDisk } from '#src/drivers/volume-disk.ts';
import { createVolumeNetwork } from '#src/drivers/volume-network.ts';
import { createSharedVolumePorts } from '#src/volumes/shared/linux/machine.ts';
import { SharedVolumeManager } from '#src/volumes/shared/shares.ts';
import * as device from './devices/device.ts';
import { repairExt4 } from './devices/e2fsck.ts';
import { FuseFile, openFuse } from './devices/fuse.ts';
import { handOverVolumes } from './handover.ts';
import { VOLUME_LINK_PROTOCOL } from './links/links.ts';
import type { VolumeProcessPorts, VolumeStoragePorts } from './machine.ts';
import { bind, isMounted, seal, takesWrites, unbind } from './mounts/mount-points.ts';
import { openSyncer } from './devices/syncer.ts';

export async function createLinuxVolumeStoragePorts(clock: Clock): Promise<VolumeStoragePorts> {
  // Checksums also decide which blocks a resync may skip. A CRC cannot, because all pages that end with their own CRC,
  // as some databases write them, have the same one.
  const hasher = await loadXxhash();
  return { clock, disk: volumeDisk, hashBlock: (block) => hasher.h64Raw(block) };
}

export async function createLinuxVolumeProcessPorts(clock: Clock, directory: string): Promise<VolumeProcessPorts> {
  return {
    ...(await createLinuxVolumeStoragePorts(clock)),
    network: createVolumeNetwork(VOLUME_LINK_PROTOCOL),
    kernel: {
      ...device,
      bind,
      isMounted,
      seal,
      takesWrites,
      unbind,
      repairExt4,
      openSyncer,
      openFuse,
      closeFuse: closeSync,
      fileOf: (descriptor, bytes, requests) => new FuseFile(descriptor, bytes, requests),
    },
    pid: process.pid,
    handOver: handOverVolumes,
    pods: createPodFencePort(directory),
    createShares: (folder, host) => new SharedVolumeManager(folder, host, createSharedVolumePorts()),
  };
}
