/**
 * The files that are mutated, and the simulated worlds whose search must detect their mutants. Paths are relative to
 * the checkout.
 */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const ROOT = fileURLToPath(new URL('../../../', import.meta.url));

/** The simulated worlds to search for each path prefix. The first matching prefix wins. */
const WORLDS_BY_PREFIX: Readonly<Record<string, readonly string[]>> = {
  'src/consensus/raft/': ['core', 'replicas'],
  'src/consensus/store/': ['store', 'replicas'],
  'src/consensus/wal/': ['log', 'replicas'],
  'src/consensus/wire/': ['wire'],
  'src/consensus/': ['replicas'],
  'src/volumes/process/': ['volume/process'],
  'src/volumes/records/': ['volume/process'],
  'src/volumes/shared/': ['volume/shared'],
  'src/volumes/': ['volume/replication', 'volume/process'],
};

/**
 * Files that no simulated world is meant to run, with the reason. They are left out of the sample of mutants, and every
 * report lists them.
 */
export const OUTSIDE: Readonly<Record<string, string>> = {
  'src/volumes/process/devices/fuse.ts': 'driver: FUSE',
  'src/volumes/process/linux.ts': 'driver: puts the real drivers together',
  'src/volumes/process/mounts/csi.ts': 'driver: gRPC',
  'src/volumes/process/handover.ts': 'driver: starts the next process',
  'src/volumes/process/devices/device.ts': 'driver: loop devices and mounts',
  'src/volumes/process/commands.ts': "driver: the system's programs",
  'src/volumes/process/devices/e2fsck.ts': 'driver: e2fsck',
  'src/volumes/process/devices/ext4.ts': 'driver: the superblock of ext4',
  'src/volumes/process/devices/formats.ts': 'driver: mkfs',
  'src/volumes/process/devices/root-folder.ts': 'driver: the root of a mounted file system',
  'src/volumes/process/mounts/mount-points.ts': 'driver: mounts',
  'src/volumes/shared/linux/fuse-connection.ts': 'driver: FUSE',
  'src/volumes/shared/linux/home-process.ts': 'driver: a child process',
  'src/volumes/shared/linux/libc.ts': 'driver: calls of libc',
  'src/volumes/shared/linux/machine.ts': 'driver: mounts',
};

/** These files hold the planted bugs of `--mutation`, which a node never runs. */
const PLANTED = /\/mutations\.ts$/;

export function worldsOf(file: string): readonly string[] {
  const prefix = Object.keys(WORLDS_BY_PREFIX).find((one) => file.startsWith(one));
  if (prefix === undefined) throw new Error(`no world searches ${file}; name a path in src/consensus or src/volumes`);
  return WORLDS_BY_PREFIX[prefix]!;
}

/** Lists the source files under these paths, including those in OUTSIDE. */
export function filesIn(paths: readonly string[]): string[] {
  const files = paths.flatMap((path) =>
    statSync(join(ROOT, path)).isDirectory()
      ? readdirSync(join(ROOT, path), { recursive: true, encoding: 'utf8' }).map((name) => join(path, name))
      : [join(path)],
  );
  return [...new Set(files)].filter((file) => file.endsWith('.ts') && !PLANTED.test(file)).sort();
}
