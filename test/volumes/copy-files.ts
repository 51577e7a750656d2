/** Test fixture: the files of one volume copy on the real disk. */
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createChecksumPageCache } from '#src/volumes/process/checksums/checksum-file.ts';
import { VolumeCopyFiles } from '#src/volumes/process/copies/copy-files.ts';
import { CopyDamage } from '#src/volumes/process/checksums/damage.ts';
import { createLinuxVolumeStoragePorts } from '#src/volumes/process/linux.ts';
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';

/** Opens a copy of two regions. `overrides` replace parts of the real disk. */
export async function openCopyFiles(folder: string, overrides: Partial<VolumeDisk> = {}): Promise<VolumeCopyFiles> {
  const storage = await createLinuxVolumeStoragePorts(createClock());
  const damage = await CopyDamage.open(storage, folder, () => undefined);
  const context = { ...storage, disk: { ...storage.disk, ...overrides }, damage };
  const files = await VolumeCopyFiles.open(
    { ...context, checksumPages: createChecksumPageCache() },
    folder,
    2 * VOLUME_REGION_BYTES,
  );
  const close = files.close.bind(files);
  return Object.assign(files, { close: () => close().then(() => damage.close()) });
}
