/** Reading, syncing and deleting the folders of copies, so that neither an error nor a crash is mistaken for missing data. */
import { join } from 'node:path';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { isFault } from '#src/base/fault.ts';

/**
 * Undefined if the path does not exist. Any other error is thrown, since callers delete or overwrite what they consider
 * missing.
 */
export async function unlessMissing<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return undefined;
    throw error;
  }
}

/** Undefined if the files are damaged. A transient error is thrown. */
export async function unlessDamaged<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    if (isFault(error, 'VOLUME_DAMAGED') || error instanceof SyntaxError) return undefined;
    throw error;
  }
}

export const namesIn = async (disk: VolumeDisk, folder: string): Promise<string[]> =>
  (await unlessMissing(disk.list(folder))) ?? [];

/**
 * `proof` is the file that marks the folder as complete. It is deleted first, so an interrupted deletion leaves nothing that
 * looks complete.
 */
export async function deleteFolder(disk: VolumeDisk, folder: string, proof: string): Promise<void> {
  await unlessMissing(disk.remove(join(folder, proof)).then(() => disk.syncFolder(folder)));
  await disk.remove(folder);
}

/** The folder of a copy is complete when it has `marks` (copy-files.ts). */
export const deleteCopy = (disk: VolumeDisk, folder: string): Promise<void> => deleteFolder(disk, folder, 'marks');
