/**
 * Opens a backup directory, and finds its file system. A backup on the data disk is lost together with the data, and a
 * network share that is not mounted is just an empty directory on that disk.
 *
 * A backup directory is a path of the user's machine. Where the nodes run in a container, this file alone maps it: the
 * container's own files are replaced at each start.
 *
 * Any call here may hang with the share, so a node makes them only in a child process (backup-folders/).
 */
import { readFileSync, statSync } from 'node:fs';
import { lchown, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { localPathOfEngineHostFile, nodeContainerName } from '#src/drivers/system/node-container.ts';
import type { HostInfo } from '#src/node/options.ts';

/** @throws BACKUP_NO_PLACE if the nodes run in a container whose engine does not have the directory. */
export function openBackupDirectory(path: string): Disk {
  if (nodeContainerName() === undefined) return createDisk(path);
  const root = localPathOfEngineHostFile(path);
  // The directory is not created here, because on an engine in a virtual machine it would exist only there.
  const owner = statSync(root, { throwIfNoEntry: false });
  if (owner === undefined) {
    const message = `the nodes run in a container, and its engine has no folder ${path}`;
    throw new KontikiError(
      'BACKUP_NO_PLACE',
      `${message}; create it, share it with the engine, or use a bucket`,
      'never',
    );
  }
  return createDiskOwnedBy(root, owner);
}

/** Gives new files to the directory's owner, who could not otherwise read what root writes in the container. */
function createDiskOwnedBy(root: string, { uid, gid }: { uid: number; gid: number }): Disk {
  const disk = createDisk(root);
  const handOver = async (path: string): Promise<void> => {
    // A share of a virtual machine sets the owner itself, and may refuse any change.
    if ((await stat(join(root, path))).uid !== uid) await lchown(join(root, path), uid, gid);
  };
  return {
    ...disk,
    async makeDirectory(directory) {
      await disk.makeDirectory(directory);
      for (let path = directory; path !== '' && path !== '.'; path = dirname(path)) await handOver(path);
    },
    async open(path, options) {
      if (options?.create === true) {
        await (await disk.open(path, options)).close();
        await handOver(path);
      }
      return await disk.open(path, { readOnly: options?.readOnly === true });
    },
  };
}

export const createBackupDiskInspector =
  (data: string): NonNullable<HostInfo['placeOf']> =>
  async (path) => {
    const unmounted = findUnmountedFstabEntry(textOf('/etc/fstab'), textOf('/proc/self/mounts'), path);
    const own = await stat(data);
    const its = await stat(await nearestOf(localPathOfEngineHostFile(path)));
    return { isOnDataDisk: own.dev === its.dev, ...(unmounted === undefined ? {} : { unmounted }) };
  };

/** Finds a mount point from /etc/fstab, at or above the path, on which nothing is mounted now. */
export function findUnmountedFstabEntry(fstab: string, mounts: string, path: string): string | undefined {
  const pointsIn = (text: string): string[] =>
    text
      .split('\n')
      .filter((line) => !line.trimStart().startsWith('#'))
      .flatMap((line) => line.trim().split(/\s+/)[1] ?? [])
      // Both files write a space as \040.
      .map((point) => point.replaceAll(String.raw`\040`, ' '))
      .filter((point) => point.startsWith('/') && point !== '/');
  const isWithin = (point: string): boolean => resolve(path) === point || resolve(path).startsWith(`${point}/`);
  const mounted = new Set(pointsIn(mounts));
  return pointsIn(fstab).find((point) => isWithin(point) && !mounted.has(point));
}

function textOf(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return ''; // Containers and other operating systems have no such file.
  }
}

/** The directory itself if it exists, otherwise its nearest existing ancestor. */
async function nearestOf(path: string): Promise<string> {
  const isThere = await stat(path).then(
    () => true,
    () => false,
  );
  return isThere || path === dirname(path) ? path : await nearestOf(dirname(path));
}
