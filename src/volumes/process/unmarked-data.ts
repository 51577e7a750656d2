/**
 * Repairs the region marks (version numbers) of a volume copy whose files come from elsewhere, such as a backup. A
 * backup may have read `marks` before `data`. A region without a mark is treated as zeros, so its data would be neither
 * compared nor sent to a new copy.
 */
import { Fault } from '#src/base/fault.ts';
import type { VolumeCopyHeader } from '#src/volumes/replication/copy.ts';
import { type DiskError, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { UNKNOWN_COPY_SYNC_MARK } from '#src/volumes/replication/proof.ts';
import { releaseReadBuffer, type VolumeCopyFiles } from './copy-files.ts';

type Result = { data?: Uint8Array; error?: DiskError };

/** Gives the lowest mark to each region that has data and no mark. Faults: VOLUME_FAILED. */
export async function initializeMissingRegionMarks(files: VolumeCopyFiles<VolumeCopyHeader>): Promise<void> {
  const { head, marks } = files.stored!;
  const zeros = Buffer.alloc(VOLUME_REGION_BYTES);
  const found: [region: number, mark: number][] = [];
  for (const [region, mark] of marks.entries()) {
    if (mark > 0) continue;
    const { data } = await new Promise<Result>((resolve) =>
      files.read(region * VOLUME_REGION_BYTES, VOLUME_REGION_BYTES, resolve),
    );
    if (data === undefined || !zeros.equals(data)) found.push([region, UNKNOWN_COPY_SYNC_MARK]);
    if (data !== undefined) releaseReadBuffer(data);
  }
  if (found.length === 0) return;
  const { error } = await new Promise<Result>((resolve) => files.note(head, found, resolve));
  if (error !== undefined)
    throw new Fault('VOLUME_FAILED', `the marks in ${files.folder} cannot be written (${error})`, 'later');
  for (const [region, mark] of found) marks[region] = mark;
}
