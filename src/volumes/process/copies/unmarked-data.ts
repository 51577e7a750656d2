/**
 * Repairs the region marks (version numbers) of a volume copy whose files come from elsewhere, such as a backup. A
 * backup may have read `marks` before `data`. A region without a mark is treated as zeros, so its data would be neither
 * compared nor sent to a new copy.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { VolumeDiskResult } from '#src/volumes/replication/messages.ts';
import { UNKNOWN_COPY_SYNC_MARK } from '#src/volumes/replication/proof.ts';
import type { VolumeCopyFiles } from './copy-files.ts';

/** Gives the lowest mark to each region that has data and no mark. @throws VOLUME_FAILED. */
export async function initializeMissingRegionMarks(files: VolumeCopyFiles): Promise<void> {
  const { head, marks } = files.stored!;
  const found: [region: number, mark: number][] = [];
  for (const [region, mark] of marks.entries()) {
    if (mark > 0) continue;
    if (!(await files.blocks.isZero(region).catch(() => false))) found.push([region, UNKNOWN_COPY_SYNC_MARK]);
  }
  if (found.length === 0) return;
  const { error } = await new Promise<VolumeDiskResult>((resolve) => files.writeMarks(head, found, resolve));
  if (error !== undefined)
    throw new KontikiError('VOLUME_FAILED', `the marks in ${files.folder} cannot be written (${error})`, 'later');
  for (const [region, mark] of found) marks[region] = mark;
}
