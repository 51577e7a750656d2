/** Reading, syncing and deleting the folders of copies, so that neither an error nor a crash is mistaken for missing data. */
import { dirname, join } from 'node:path';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { isKontikiError } from '#src/base/errors.ts';

/**
 * Returns undefined if the path does not exist. Only ENOENT means that, and any other error is rethrown. Callers delete
 * or overwrite what they consider missing, so treating an I/O error as a missing file would make a good copy count as
 * empty.
 */
export async function undefinedIfPathMissing<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return undefined;
    throw error;
  }
}

/** Returns undefined if the files are damaged. A transient error is rethrown. */
export async function undefinedIfFilesDamaged<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    if (isKontikiError(error, 'VOLUME_DAMAGED')) return undefined;
    throw error;
  }
}

export const pathExists = async (disk: VolumeDisk, path: string): Promise<boolean> =>
  (await undefinedIfPathMissing(disk.stat(path))) !== undefined;

export const listFolderIfExists = async (disk: VolumeDisk, folder: string): Promise<string[]> =>
  (await undefinedIfPathMissing(disk.list(folder))) ?? [];

/**
 * Deletes a folder. `proofs` are the files that mark the folder as complete. They are deleted first, so that an
 * interrupted deletion leaves nothing that looks complete and is not.
 */
export async function deleteFolder(disk: VolumeDisk, folder: string, ...proofs: string[]): Promise<void> {
  for (const proof of proofs)
    await undefinedIfPathMissing(disk.remove(join(folder, proof)).then(() => disk.syncFolder(folder)));
  await disk.remove(folder);
}

/** The two files with a copy's metadata (copies/marks-files.ts). Either marks its folder as complete. */
export const MARKS_FILES = ['regions', 'marks'] as const;

export const deleteVolumeCopyFolder = (disk: VolumeDisk, folder: string): Promise<void> =>
  deleteFolder(disk, folder, ...MARKS_FILES);

/**
 * Moves a folder durably. After a power cut the copy must not reappear in its old location, because the record has
 * changed since.
 */
export async function moveVolumeCopyFolder(disk: VolumeDisk, from: string, to: string): Promise<void> {
  await disk.makeFolder(dirname(to));
  await disk.rename(from, to);
  for (const path of [dirname(to), dirname(dirname(to)), dirname(from)]) await disk.syncFolder(path);
}
