/**
 * Finds the file system of a backup directory. A backup on the data disk is lost together with the data, and a network
 * share that is not mounted is just an empty directory on that disk.
 */
import { readFileSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import type { HostInfo } from '#src/node/options.ts';

export const createBackupDiskInspector =
  (data: string): NonNullable<HostInfo['placeOf']> =>
  async (path) => {
    const unmounted = findUnmountedFstabEntry(textOf('/etc/fstab'), textOf('/proc/self/mounts'), path);
    const own = await stat(data);
    const its = await stat(await nearestOf(path));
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
