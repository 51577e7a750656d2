/**
 * The mount points through which Pods see a volume. A container must never find a writable host folder there, so an
 * empty file replaces the folder while the volume is not mounted.
 */
import { lstat, mkdir, rename, rm, rmdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { runVolumeCommand } from '../commands.ts';
import { listMountPoints, unmount } from '../devices/device.ts';
import { undefinedIfPathMissing } from '../folders.ts';

/**
 * Removing a path that is a mount point only in other mount namespaces detaches those mounts (Linux 3.18,
 * mount_namespaces(7)). The mount and the folder therefore disappear in one step, and the underlying folder is never
 * visible.
 */
const UNMOUNT_AND_REMOVE = 'umount -l "$0" && rm -d "$0"';

export const isMounted = (path: string): boolean => listMountPoints().some((point) => point.path === path);

/** Bind-mounts a file system, or the device itself as a file. @throws VOLUME_UNSTAGED. */
export async function bind(source: string, path: string, how: { isReadOnly: boolean; isFile: boolean }): Promise<void> {
  if (!how.isFile && !isMounted(source))
    throw new KontikiError('VOLUME_UNSTAGED', `nothing is mounted at ${source}`, 'later');
  if (isMounted(path)) return;
  await mkdir(dirname(path), { recursive: true, mode: 0o750 });
  if (how.isFile) await writeFile(path, '', { mode: 0o600 });
  else {
    // Remove the placeholder file. This fails for a folder, which is then used as it is.
    await rm(path, { force: true }).catch(() => undefined);
    await mkdir(path, { recursive: true, mode: 0o750 });
  }
  await runVolumeCommand('mount', ['--bind', source, path]);
  if (how.isReadOnly) await runVolumeCommand('mount', ['-o', 'remount,bind,ro', path]);
}

/**
 * Unmounts a volume that Pods still need, and blocks the path with an empty file until the next `bind`. Processes that
 * have the volume open keep the old file system. Files underneath the mount are handled as in `unbind`. Throws if the
 * path is not blocked afterwards.
 */
export async function seal(path: string, leftOver: string): Promise<string | undefined> {
  if (isMounted(path))
    await runVolumeCommand('unshare', [
      '--mount',
      '--propagation',
      'private',
      'sh',
      '-c',
      UNMOUNT_AND_REMOVE,
      path,
    ]).catch(() => unmount(path, '-l'));
  if (isMounted(path)) throw new KontikiError('VOLUME_COMMAND', `${path} is still mounted`, 'later');
  // The path is already blocked.
  if ((await undefinedIfPathMissing(lstat(path)))?.isFile() === true) return undefined;
  const kept = await removeBelow(path, leftOver);
  // The Pod's folder may no longer exist.
  await undefinedIfPathMissing(writeFile(path, '', { mode: 0o000, flag: 'wx' }));
  return kept;
}

/**
 * Unmounts a path, and removes the underlying file or folder. Files in that folder were meant for the volume, so they
 * are moved into `leftOver`. Returns their new location, or undefined if there were none.
 */
export async function unbind(path: string, leftOver: string): Promise<string | undefined> {
  await unmount(path);
  return await removeBelow(path, leftOver);
}

async function removeBelow(path: string, leftOver: string): Promise<string | undefined> {
  try {
    await rmdir(path);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOTDIR') await rm(path);
    else if (code === 'ENOTEMPTY') return await moveInto(leftOver, path);
    else if (code !== 'ENOENT') throw error;
  }
  return undefined;
}

async function moveInto(folder: string, path: string): Promise<string> {
  const kept = join(folder, new Date().toISOString());
  await mkdir(folder, { recursive: true, mode: 0o700 });
  try {
    await rename(path, kept);
  } catch (error) {
    // Rename fails across devices, and the volumes may be on a separate disk.
    if ((error as NodeJS.ErrnoException).code !== 'EXDEV') throw error;
    await runVolumeCommand('mv', [path, kept]);
  }
  return kept;
}

/**
 * Probes whether a file system accepts writes, without changing any content. ext4 and XFS refuse writes permanently
 * once a write to their journal has failed.
 */
export async function takesWrites(path: string): Promise<boolean> {
  // It is touched twice, because the write that makes ext4 notice its failed journal still succeeds.
  return await runVolumeCommand('touch', ['--no-create', '--reference', path, path, path]).then(
    () => true,
    // A file system that is only slow does not count as failed.
    (error: Error) => !/Read-only file system|Input\/output error/.test(error.message),
  );
}
