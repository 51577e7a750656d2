/** The contents of an image as a volume (KEP-4639): a view of its layers, which containerd keeps and `ctr` mounts. */
import { mkdirSync, readFileSync } from 'node:fs';
import { Fault } from '#src/base/fault.ts';
import { runCtr } from '../engines/ctr.ts';
import { mountsBelow } from '../volumes/tmpfs.ts';

/** The type of what is mounted at a path. */
function typeAt(path: string): string | undefined {
  const escaped = path.replaceAll(' ', '\\040');
  const line = readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .find((one) => one.split(' ')[4] === escaped);
  return line === undefined ? undefined : / - (\S+) /.exec(line)?.[1];
}

/** `ctr` keeps what it mounts for a day. With this label the layers stay as long as the view of them. */
const keep = async (socketPath: string, target: string): Promise<unknown> =>
  await runCtr(socketPath, ['snapshots', 'label', target, 'containerd.io/gc.root=volume']);

/** `image`: its whole name; present. Idempotent. Faults: RUNTIME_VOLUME. */
export async function mountImage(socketPath: string, image: string, target: string): Promise<void> {
  if (mountsBelow(target).length > 0) {
    await keep(socketPath, target).catch(() => undefined); // Its view has gone; what is mounted is there.
    return;
  }
  mkdirSync(target, { recursive: true });
  // After a power cut the snapshot exists and the mount does not.
  await runCtr(socketPath, ['snapshots', 'rm', target]).catch(() => undefined);
  try {
    await runCtr(socketPath, ['images', 'mount', image, target]);
    await keep(socketPath, target);
  } catch (error) {
    throw new Fault(
      'RUNTIME_VOLUME',
      `the image ${image} cannot be mounted: ${(error as Error).message}`,
      'later',
      error,
    );
  }
}

/** The topmost layers of what is mounted, by whichever node of this machine. `listing`: of `ctr snapshots ls`. Pure. */
export function layersOfViews(listing: string): Set<string> {
  // The name of such a view is its path; that of a container's is a number.
  return new Set([...listing.matchAll(/^\/.*\s(\S+)\s+View\s*$/gm)].map(([, parent = '']) => parent));
}

/** Unmounts images before the directory is removed: the mounted files are the engine's. */
export async function unmountImages(socketPath: string, directory: string): Promise<void> {
  for (const path of mountsBelow(directory).toReversed())
    if (typeAt(path) !== 'tmpfs') await runCtr(socketPath, ['images', 'unmount', '--rm', path]);
}
