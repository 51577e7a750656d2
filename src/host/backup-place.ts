/**
 * Finds the file system of a backup directory: one on the disk of the data is lost with it, and a share that is not mounted
 * is an empty directory there.
 */
import { readFileSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import type { HostFacts } from '#src/node/options.ts';

export const placeOf =
  (data: string): NonNullable<HostFacts['placeOf']> =>
  async (path) => {
    const unmounted = unmountedIn(textOf('/etc/fstab'), textOf('/proc/self/mounts'), path);
    const own = await stat(data);
    const its = await stat(await nearestOf(path));
    return { isOnDataDisk: own.dev === its.dev, ...(unmounted === undefined ? {} : { unmounted }) };
  };

/** The mount point of /etc/fstab at or above the path where nothing is mounted now. */
export function unmountedIn(fstab: string, mounts: string, path: string): string | undefined {
  const pointsIn = (text: string): string[] =>
    text
      .split('\n')
      .filter((line) => !line.trimStart().startsWith('#'))
      .flatMap((line) => line.trim().split(/\s+/)[1] ?? [])
      // Both files write a blank as \040.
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
    return ''; // Containers and other systems have no such file.
  }
}

/** The directory itself, or the one in which it will be made. */
async function nearestOf(path: string): Promise<string> {
  const isThere = await stat(path).then(
    () => true,
    () => false,
  );
  return isThere || path === dirname(path) ? path : await nearestOf(dirname(path));
}
