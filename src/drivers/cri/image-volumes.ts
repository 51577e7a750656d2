/** The contents of an image as a volume (KEP-4639): a view of its layers, which containerd keeps and `ctr` mounts. */
import { mkdirSync, readFileSync } from 'node:fs';
import { KontikiError } from '#src/base/errors.ts';
import { runCtr } from '../engines/ctr.ts';
import { listMountsBelow } from '../volumes/tmpfs.ts';

/** The file system type of the mount at a path. */
function typeAt(path: string): string | undefined {
  const escaped = path.replaceAll(' ', '\\040');
  const line = readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .find((one) => one.split(' ')[4] === escaped);
  return line === undefined ? undefined : / - (\S+) /.exec(line)?.[1];
}

/**
 * `ctr` keeps a mounted snapshot for only a day. With this label the layers are kept for as long as the view exists.
 */
const keep = async (socketPath: string, target: string): Promise<unknown> =>
  await runCtr(socketPath, ['snapshots', 'label', target, 'containerd.io/gc.root=volume']);

/**
 * Mounts an image at `target`. `image` is the full name of an image that is present. Idempotent.
 * @throws RUNTIME_VOLUME.
 */
export async function mountImageVolume(socketPath: string, image: string, target: string): Promise<void> {
  if (listMountsBelow(target).length > 0) {
    await keep(socketPath, target).catch(() => undefined); // The snapshot view may no longer exist, but the mounted files are still there.
    return;
  }
  mkdirSync(target, { recursive: true });
  // Remove a leftover containerd snapshot first: after a power failure the snapshot still exists, but its mount does
  // not.
  await runCtr(socketPath, ['snapshots', 'rm', target]).catch(() => undefined);
  try {
    await runCtr(socketPath, ['images', 'mount', image, target]);
    await keep(socketPath, target);
  } catch (error) {
    throw new KontikiError(
      'RUNTIME_VOLUME',
      `the image ${image} cannot be mounted: ${(error as Error).message}`,
      'later',
      error,
    );
  }
}

/**
 * The top layers of the images that any node on this machine has mounted. `listing` is the output of `ctr snapshots
 * ls`. Pure.
 */
export function parseMountedImageLayers(listing: string): Set<string> {
  // The view of an image volume is named by its path, whereas a container's snapshot is named by a number.
  return new Set([...listing.matchAll(/^\/.*\s(\S+)\s+View\s*$/gm)].map(([, parent = '']) => parent));
}

/** Unmounts the images below a directory before it is removed, because the mounted files belong to the engine. */
export async function unmountImageVolumes(socketPath: string, directory: string): Promise<void> {
  for (const path of listMountsBelow(directory).toReversed())
    if (typeAt(path) !== 'tmpfs') await runCtr(socketPath, ['images', 'unmount', '--rm', path]);
}
