/**
 * Frees the space of deleted files in the copies of a mounted volume.
 *
 * Data that a snapshot still needs moves into that snapshot, and is freed with it.
 * The kernel's discards are acknowledged before that data has moved, so one pass over a large volume
 * would queue gigabytes of copying ahead of the Pod's writes. The volume is therefore trimmed in slices, and flushed
 * after each.
 */
import type { VolumeKernel } from '../machine.ts';

/** One block group of ext4, which remembers only of whole groups that they need no further trim. */
const SLICE_BYTES_WITH_SNAPSHOTS = 128 * 1024 ** 2;
const SLICE_BYTES = 16 * 1024 ** 3;

export interface TrimmedVolume {
  path: string;
  bytes: number;
  hasSnapshots(): boolean;
  /** Small gaps are usually skipped, but the gap of a deleted file may hold a lost block, which a discard cures. */
  hasLostBlocks: boolean;
  isMounted(): boolean;
  flush(): Promise<unknown>;
}

export async function trimVolume(kernel: Pick<VolumeKernel, 'trim'>, volume: TrimmedVolume): Promise<void> {
  for (let offset = 0; offset < volume.bytes && volume.isMounted();) {
    const length = volume.hasSnapshots() ? SLICE_BYTES_WITH_SNAPSHOTS : SLICE_BYTES;
    const trimmedBytes = await kernel.trim(volume.path, {
      offset,
      length,
      ...(volume.hasLostBlocks && { includesSmallGaps: true }),
    });
    if (trimmedBytes > 0 && volume.isMounted()) await volume.flush();
    offset += length;
  }
}
