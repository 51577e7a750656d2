/**
 * The file `checksum-epochs` of a copy. For each region it has the earliest epoch whose checksums are trusted
 * (checksum-page.ts), as a little-endian u16.
 *
 * Checksums lose their trust after a power cut, when a folder comes from a backup, and when a release that does not
 * maintain them has written the copy. Raising the epochs takes one write, however much data is affected. The file is
 * changed in place, so that this works on a full disk. A torn write harms nothing, because epochs only rise, and the
 * cause stays visible in the copy's header until this write has finished.
 */
import { join } from 'node:path';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { CHECKSUM_EPOCH_MAX } from './checksum-page.ts';
import { syncFile, writeFiles } from './file-io.ts';
import { pathExists, undefinedIfPathMissing } from './folders.ts';

export const CHECKSUMS_FILE = 'checksums';
export const CHECKSUM_EPOCHS_FILE = 'checksum-epochs';

export interface ChecksumEpochs {
  /** The epoch of new checksums. */
  epoch: number;
  trustedEpochOf(region: number): number;
}

/** The epochs of checksums that are synced together with their data. Only a missing checksum is tentative. */
export const FIXED_CHECKSUM_EPOCHS: ChecksumEpochs = { epoch: 1, trustedEpochOf: () => 1 };

/**
 * Reads a copy's epochs, and durably raises those of the regions for which `isDoubtful` is true. If the checksums are
 * missing, it raises those for which `isWritten` is true.
 */
export async function openChecksumEpochs(
  disk: VolumeDisk,
  folder: string,
  of: { regions: number; isDoubtful: (region: number) => boolean; isWritten: (region: number) => boolean },
): Promise<ChecksumEpochs> {
  const path = join(folder, CHECKSUM_EPOCHS_FILE);
  const checksums = join(folder, CHECKSUMS_FILE);
  const stored = await undefinedIfPathMissing(disk.readFile(path));
  const epochs = new Uint16Array(Math.max(of.regions, Math.ceil((stored?.length ?? 0) / 2)));
  const bytes = new Uint8Array(epochs.buffer);
  bytes.set(stored ?? []);
  let epoch = epochs.reduce((highest, one) => Math.max(highest, one), 0);
  // Without the epochs, nothing shows which checksums are outdated. They also start over when the epochs are used up.
  if (stored === undefined || epoch >= CHECKSUM_EPOCH_MAX) {
    await disk.remove(checksums);
    await disk.syncFolder(folder);
    epochs.fill((epoch = 0));
  }
  const hasChecksums = await pathExists(disk, checksums);
  const isRaised = (region: number): boolean => of.isDoubtful(region) || (!hasChecksums && of.isWritten(region));
  const before = epoch;
  for (let region = 0; region < epochs.length; region += 1) if (isRaised(region)) epochs[region] = epoch = before + 1;
  if (epoch > before || !hasChecksums) {
    const file = await disk.open(path, 'any');
    try {
      await writeFiles(disk, [{ file, at: 0, data: bytes }]);
      await syncFile(file);
    } finally {
      await file.close();
    }
    await disk.syncFolder(folder);
  }
  return { epoch, trustedEpochOf: (region) => epochs[region] ?? 0 };
}
