/**
 * Writes the files of a local cluster and of its nodes so that a power cut leaves each file intact. Earlier releases
 * could leave an empty file if the power failed soon after the first start, so an empty file counts as not written.
 */
import { linkSync, statSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { TEMP_FILE_SUFFIX, writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import { createDisk, mkdirDurably } from '#src/drivers/disk/disk.ts';
import { gitIgnoreDirectory } from './git-ignore.ts';

/** Returns true if the file exists and has content. */
export function isNonEmptyFile(path: string): boolean {
  return (statSync(path, { throwIfNoEntry: false })?.size ?? 0) > 0;
}

/**
 * Like existsSync, but throws for a path that this user may not access, instead of reporting it as absent.
 * @throws CLI_FORBIDDEN.
 */
export function pathExistsOrThrow(path: string): boolean {
  try {
    statSync(path);
    return true;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return false;
    const remedy = 'use the user who started the cluster, or name another directory';
    throw new KontikiError(
      'CLI_FORBIDDEN',
      `${path} is not accessible: ${errorMessageOf(error)}; ${remedy}`,
      'never',
      error,
    );
  }
}

/** Atomically writes a file that only its owner can read. Its directory must exist. */
export async function writePrivateFileAtomically(path: string, content: Uint8Array | string): Promise<void> {
  await writeFileAtomic(createDisk(dirname(path)), basename(path), content);
}

/**
 * Writes a file only if it does not exist. Returns false if another process has written it in the meantime; that file
 * is kept.
 */
export async function writeFileIfAbsent(path: string, text: string): Promise<boolean> {
  const disk = createDisk(dirname(path));
  const draft = `${basename(path)}.${process.pid}${TEMP_FILE_SUFFIX}`;
  await writeFileAtomic(disk, draft, text);
  try {
    linkSync(`${dirname(path)}/${draft}`, path);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    return false;
  } finally {
    await disk.remove(draft);
    await disk.syncDirectory('');
  }
}

/** Creates a data directory that git ignores. */
export async function createGitIgnoredDirectory(path: string): Promise<void> {
  await mkdirDurably(path);
  gitIgnoreDirectory(path);
}
