/**
 * Manages the mounts, loop devices and file systems of volumes with the system's programs. Each runs as a child process with
 * a timeout: this process must keep serving the FUSE requests that they cause.
 */
import { spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { mkdir, readFile, rmdir, stat, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { NODE_CONTAINER_ENV } from '#src/drivers/system/node-container.ts';
import { FILE_SYSTEM_COMMAND_MS, runVolumeCommand, VOLUME_COMMAND_MS } from '../commands.ts';
import { checkExt4, isExt4Sound } from './e2fsck.ts';
import { canExt4Grow, ext4Bytes, isExt4 } from './ext4.ts';
import { FILE_SYSTEM_FORMATTERS } from './formats.ts';
import { FUSE_DISK_FILE_NAME, FUSE_DISK_READ_OPTION } from './fuse.ts';
import { prepareRootFolder } from './root-folder.ts';

const RELEASE_MS = 3000;
const RELEASE_POLL_MS = 50;
/** The unit of sizes in /sys/block. */
const SECTOR_BYTES = 512;
/** Where the kernel lists FUSE connections. */
const CONNECTIONS = '/sys/fs/fuse/connections';

export interface MountPoint {
  /** `major:minor` of the device. */
  device: string;
  path: string;
  type: string;
}

/** Lists the mount points in the order in which they were mounted. */
export function listMountPoints(): MountPoint[] {
  return readFileSync('/proc/self/mountinfo', 'utf8')
    .trimEnd()
    .split('\n')
    .map((line) => {
      const fields = line.split(' ');
      const path = fields[4]!.replaceAll(/\\(\d{3})/g, (_, code: string) => String.fromCharCode(parseInt(code, 8)));
      return { device: fields[2]!, path, type: fields[fields.indexOf('-') + 1]! };
    });
}

/** Returns a message about what this host lacks for replicated volumes, or undefined if nothing is missing. */
export function missingHere(): string | undefined {
  if (process.platform !== 'linux') return `${FIXED_TEXTS.volumePrerequisite} Linux`;
  if (process.getuid?.() !== 0) return `${FIXED_TEXTS.volumePrerequisite} root`;
  const refused = process.env[NODE_CONTAINER_ENV.noReplicatedVolumes];
  if (refused !== undefined)
    return `${FIXED_TEXTS.volumePrerequisite} loop devices and shared mounts in the nodes' container: ${refused}`;
  if (!existsSync('/dev/fuse')) return `${FIXED_TEXTS.volumePrerequisite} /dev/fuse: load the kernel module fuse`;
  if (!existsSync('/dev/loop-control'))
    return `${FIXED_TEXTS.volumePrerequisite} loop devices: load the kernel module loop`;
  return undefined;
}

/** Mounts a FUSE connection. A `max_read` in `more` replaces that of disks. */
export async function mountFuse(descriptor: number, folder: string, ...more: string[]): Promise<void> {
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const options = ['fd=3,rootmode=40000,user_id=0,group_id=0,allow_other', FUSE_DISK_READ_OPTION, ...more].join(',');
  const child = spawn('mount', ['-i', '-t', 'fuse', '-o', options, 'kontiki-volumes', folder], {
    stdio: ['ignore', 'ignore', 'pipe', descriptor],
    timeout: VOLUME_COMMAND_MS,
  });
  let said = '';
  child.stderr!.setEncoding('utf8').on('data', (text: string) => (said += text));
  const code = await new Promise((resolve, reject) => child.on('error', reject).on('close', resolve));
  if (code !== 0)
    throw new KontikiError('VOLUME_COMMAND', `FUSE cannot be mounted at ${folder}: ${said.trim()}`, 'later');
}

/** Attaches a loop device to the file that is served in this folder, and returns the device. */
export async function attach(folder: string): Promise<string> {
  // Direct I/O, since the file system on the device already has a cache.
  return (
    await runVolumeCommand('losetup', ['--find', '--show', '--direct-io=on', join(folder, FUSE_DISK_FILE_NAME)])
  ).trim();
}

/** Lists the loop devices that are backed by files below this folder. */
export function loopDevicesBelow(folder: string): { device: string; file: string; number: string }[] {
  const found = [];
  for (const name of readdirSync('/sys/block')) {
    if (!name.startsWith('loop')) continue;
    try {
      const file = readFileSync(`/sys/block/${name}/loop/backing_file`, 'utf8').trimEnd();
      const number = readFileSync(`/sys/block/${name}/dev`, 'utf8').trim();
      if (file.startsWith(`${folder}/`)) found.push({ device: `/dev/${name}`, file, number });
    } catch {
      // This loop device is not in use.
    }
  }
  return found;
}

export const VOLUME_FILE_SYSTEMS = Object.keys(FILE_SYSTEM_FORMATTERS);

export async function format(device: string, type: string): Promise<void> {
  await FILE_SYSTEM_FORMATTERS[type]!(device, runVolumeCommand);
}

/**
 * Grows the file system to the device's size, if that was not possible while it was mounted. `first` is the device's first
 * block.
 */
export async function growUnmounted(device: string, type: string, first: Buffer, bytes: number): Promise<void> {
  // If the device is smaller than the file system, e2fsck would treat the missing part as damage and record that in the
  // superblock.
  if (type === 'ext4' && isExt4(first) && ext4Bytes(first) > bytes)
    throw new KontikiError(
      'VOLUME_SMALL',
      `the file system has ${ext4Bytes(first)} bytes and its volume only ${bytes}: enlarge the claim to that size`,
      'later',
    );
  if (type !== 'ext4' || !isExt4(first) || !canExt4Grow(first, bytes)) return;
  await checkExt4(device, { isForced: false });
  if (!(await isExt4Sound(device))) await checkExt4(device, { isForced: true });
  // A read-only check leaves no date in the superblock, so without -f resize2fs would ask for another one.
  await runVolumeCommand('resize2fs', ['-f', device], FILE_SYSTEM_COMMAND_MS);
}

export async function mountDevice(device: string, type: string, path: string, flags: readonly string[]): Promise<void> {
  await mkdir(path, { recursive: true, mode: 0o750 });
  if (type === 'ext4') await checkExt4(device, { isForced: false });
  // A clone has the UUID of its source, and XFS refuses to mount both without `nouuid`. For the ext4 option see
  // formats.ts.
  const options = [...flags, ...(type === 'xfs' ? ['nouuid'] : ['noinit_itable'])];
  await runVolumeCommand('mount', ['-t', type, ...(options.length > 0 ? ['-o', options.join(',')] : []), device, path]);
  // XFS grows only while it is mounted.
  if (type === 'xfs') await runVolumeCommand('xfs_growfs', [path]);
  if (!flags.some((flag) => flag.split(',').includes('ro'))) await prepareRootFolder(path);
}

/** Grows the device to the size of its file, and the file system on it. */
export async function grow(
  folder: string,
  device: string,
  bytes: number,
  mounted?: { path: string; type: string },
): Promise<void> {
  // The loop device takes the file size that the kernel last cached.
  await stat(join(folder, FUSE_DISK_FILE_NAME));
  await runVolumeCommand('losetup', ['-c', device]);
  // Verify that the device grew. Otherwise resize2fs would find nothing to do, and report success.
  const has = SECTOR_BYTES * Number(await readFile(`/sys/block/${basename(device)}/size`, 'utf8'));
  if (has < bytes) throw new KontikiError('VOLUME_SMALL', `${device} still has ${has} bytes, not ${bytes}`, 'later');
  if (mounted?.type === 'ext4')
    await runVolumeCommand('resize2fs', [device], FILE_SYSTEM_COMMAND_MS).catch((error: unknown) => {
      const said = errorMessageOf(error);
      const hint = 'a mounted ext4 grows only for a process with the capability SYS_RESOURCE';
      if (!said.includes('Permission denied')) throw error;
      throw new KontikiError(
        'VOLUME_COMMAND',
        `${said} (${hint}; it grows when the volume is next mounted)`,
        'later',
        error,
      );
    });
  if (mounted?.type === 'xfs') await runVolumeCommand('xfs_growfs', [mounted.path]);
}

/** A block device, or the file system that is mounted at `path`. */
export type SyncTarget = { device: string } | { path: string };

/** Without -d, the sync of uutils (Ubuntu since 25.10) ignores the device and flushes the whole machine. */
export const syncArgumentsOf = (target: SyncTarget): string[] =>
  'device' in target ? ['-d', target.device] : ['-f', target.path];

/** Flushes the kernel's cache for the target. */
export async function syncDevice(target: SyncTarget): Promise<void> {
  await runVolumeCommand('sync', syncArgumentsOf(target));
}

/**
 * Discards the unused blocks in a range of the file system, and returns how many bytes that were. Gaps below 1 MiB
 * are skipped unless `includesSmallGaps` is set. The range may lie beyond the end of a file system that has not been grown yet.
 */
export async function trim(
  path: string,
  { offset, length, includesSmallGaps }: { offset: number; length: number; includesSmallGaps?: boolean },
): Promise<number> {
  const range = ['--offset', String(offset), '--length', String(length)];
  const output = await runVolumeCommand('fstrim', [
    '--verbose',
    '--minimum',
    includesSmallGaps === true ? '0' : '1M',
    ...range,
    path,
  ]).catch((error: unknown) => {
    if (offset === 0 || !errorMessageOf(error).includes('Invalid argument')) throw error;
    return '';
  });
  return Number(/\((\d+) bytes\)/.exec(output)?.[1] ?? 0);
}

/**
 * Undoes `mountFuse` and `attach` once the device is unused. Containers without mount propagation that started while
 * the volume was mounted still hold its file system. The mount is removed from those containers, because otherwise no
 * other node could use the volume until they exit.
 */
export async function detach(folder: string): Promise<void> {
  for (const { device } of loopDevicesBelow(folder)) await detachLoop(device, folder);
  await unmountUnused(folder).catch(async (error: unknown) => {
    if (!isBusy(error)) throw error;
    await cleanUp(folder);
  });
}

/**
 * Detaches a loop device, if it is still backed by a file below this folder.
 *
 * A device that was busy at an earlier attempt detaches itself when its last user closes it, which may be just now, and
 * the next volume then gets its number. An open device keeps its file, so it is held open from the check to the detach.
 * A child process does that, because the last close waits for FUSE requests that this process serves.
 */
async function detachLoop(device: string, folder: string): Promise<void> {
  const script = 'exec 3<"$1"; read -r file <"$2"; case $file in "$3"/*) losetup -d "$1" ;; esac';
  const backingFile = `/sys/block/${basename(device)}/loop/backing_file`;
  await runVolumeCommand('sh', ['-ec', script, 'detach', device, backingFile, folder]).catch((error: unknown) => {
    if (loopDevicesBelow(folder).some((one) => one.device === device)) throw error;
  });
}

const isBusy = (error: unknown): boolean => errorMessageOf(error).includes('busy');

/**
 * Unmounts a path, retrying while it is busy. The kernel releases a device and its file only shortly after the last
 * user closes it, or after a killed process that had it open exits.
 */
export async function unmountUnused(path: string): Promise<void> {
  for (const untilMs = performance.now() + RELEASE_MS; ;)
    try {
      await unmount(path);
      return;
    } catch (error) {
      if (!isBusy(error) || performance.now() > untilMs) throw error;
      await new Promise((resolve) => setTimeout(resolve, RELEASE_POLL_MS));
    }
}

export async function unmount(path: string, ...how: string[]): Promise<void> {
  if (listMountPoints().some((point) => point.path === path)) await runVolumeCommand('umount', [...how, path]);
}

/** Fails all requests that wait for this folder's FUSE server. */
async function abort({ device }: MountPoint): Promise<void> {
  if (!existsSync(CONNECTIONS)) return;
  if (readdirSync(CONNECTIONS).length === 0)
    await runVolumeCommand('mount', ['-t', 'fusectl', 'fusectl', CONNECTIONS]).catch(() => undefined);
  // The connection is gone once no process holds the descriptor.
  await writeFile(join(CONNECTIONS, device.split(':')[1]!, 'abort'), '1').catch(() => undefined);
}

/**
 * Removes the leftovers of FUSE files in this folder: connections, mounts of their file systems, loop devices and
 * folders.
 */
export async function cleanUp(folder: string): Promise<string[]> {
  const isOurs = ({ path }: MountPoint): boolean => path === folder || path.startsWith(`${folder}/`);
  const files = listMountPoints().filter((point) => point.type === 'fuse' && isOurs(point));
  for (const point of files) await abort(point);
  const removed: string[] = [];
  // The mounts are listed together with the devices, because a device's number may pass to another volume later.
  const mounts = listMountPoints().toReversed();
  for (const { device, number } of loopDevicesBelow(folder)) {
    for (const point of mounts.filter((one) => one.device === number)) {
      await unmountLazily(point);
      removed.push(point.path);
    }
    await detachLoop(device, folder);
  }
  for (const point of files.toReversed()) {
    await unmountLazily(point);
    await rmdir(point.path).catch(() => undefined);
  }
  return removed;
}

/** Removes a mount, unless it has gone meanwhile: with a peer of its propagation group, or by another removal. */
async function unmountLazily({ device, path }: MountPoint): Promise<void> {
  const isMounted = (): boolean => listMountPoints().some((point) => point.path === path && point.device === device);
  if (!isMounted()) return;
  await runVolumeCommand('umount', ['-l', path]).catch((error: unknown) => {
    if (isMounted()) throw error;
  });
}
