/**
 * Writes the files of a local cluster and of its nodes so that a power cut leaves each file whole. Earlier releases could leave
 * an empty file when the power went soon after the first start, so an empty file counts as not written.
 */
import { linkSync, statSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { Fault, messageOf } from '#src/base/fault.ts';
import { ASIDE, writeWhole } from '#src/base/ports/whole-file.ts';
import { createDisk, makeDurably } from '#src/drivers/disk/disk.ts';
import { ignoreDirectory } from './git-ignore.ts';

/** Returns true if the file exists and has content. */
export function isWritten(path: string): boolean {
  return (statSync(path, { throwIfNoEntry: false })?.size ?? 0) > 0;
}

/** Like existsSync, but a path that this user may not see is a fault instead of absent. Faults: CLI_FORBIDDEN. */
export function isThere(path: string): boolean {
  try {
    statSync(path);
    return true;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return false;
    const remedy = 'use the user who started the cluster, or name another directory';
    throw new Fault('CLI_FORBIDDEN', `${path} is not accessible: ${messageOf(error)}; ${remedy}`, 'never', error);
  }
}

/** The file is readable for its owner only. Its directory must exist. */
export async function writeClusterFile(path: string, content: Uint8Array | string): Promise<void> {
  await writeWhole(createDisk(dirname(path)), basename(path), content);
}

/** False: another process has written the file meanwhile, and that one stays. */
export async function writeNewClusterFile(path: string, text: string): Promise<boolean> {
  const disk = createDisk(dirname(path));
  const draft = `${basename(path)}.${process.pid}${ASIDE}`;
  await writeWhole(disk, draft, text);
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

/** Makes a data directory that git ignores. */
export async function makeClusterDirectory(path: string): Promise<void> {
  await makeDurably(path);
  ignoreDirectory(path);
}
