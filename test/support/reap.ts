/** Removes what dead end-to-end runs left behind: processes, namespaces, cgroups, mounts and directories. */
import { execFileSync } from 'node:child_process';
import { existsSync, globSync, readdirSync, readFileSync, rmdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findProgram } from '#src/drivers/system/commands.ts';
import { secretFolderOf } from '#src/drivers/volumes/secret-memory.ts';
import { loopDevicesBelow } from '#src/volumes/process/devices/device.ts';

/** The prefix of the names of all of a run's resources, followed by the pid of its test file. */
export const PREFIX = 'kt-e2e-';
const CGROUPS = '/sys/fs/cgroup';
/** Where a test's drivers, nodes and local clusters keep the volumes of Pods. */
const VOLUME_FOLDERS = '{,*/,*/*/,*/*/*/}{,runtime/}volumes';

function childrenOf(path: string): string[] {
  return readdirSync(path, { withFileTypes: true }).flatMap((entry) => (entry.isDirectory() ? [entry.name] : []));
}

/** Removes a run's cgroups, which an engine leaves behind empty. */
export function removeCgroups(name: string): void {
  const remove = (path: string): void => {
    for (const entry of readdirSync(path, { withFileTypes: true }))
      if (entry.isDirectory()) remove(join(path, entry.name));
    rmdirSync(path);
  };
  for (const controller of existsSync(CGROUPS) ? readdirSync(CGROUPS) : []) {
    const path = controller === name ? join(CGROUPS, name) : join(CGROUPS, controller, name);
    if (existsSync(path)) remove(path);
  }
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'; // It exists, and belongs to another user.
  }
}

/**
 * Runs one step of reaping. Its failure must not fail the test that happens to start: other tests remove the same things
 * at the same time, and an ordinary user cannot remove what root left.
 */
function attempt<T>(step: () => T): T | undefined {
  try {
    return step();
  } catch {
    return undefined; // The next run tries again.
  }
}

/** Removes what dead runs left behind: namespaces, their processes, and directories. */
export function reap(): void {
  const netnsDirectory = '/run/netns';
  const owned = (name: string): number => Number(/^kt-e2e-(\d+)-/.exec(name)?.[1] ?? 0);
  const dead = (name: string): boolean => owned(name) > 0 && !isAlive(owned(name));
  killWhere((environment) =>
    [...environment.matchAll(/KONTIKI_LAB=(kt-e2e-\d+-\w+)/g)].some((match) => dead(match[1] ?? '')),
  );
  for (const name of existsSync(netnsDirectory) ? readdirSync(netnsDirectory) : []) {
    if (dead(name)) attempt(() => execFileSync(findProgram('ip') ?? 'ip', ['netns', 'del', name]));
  }
  // In cgroup v2 the root also contains files, so list only directories.
  const groups = existsSync(CGROUPS) ? childrenOf(CGROUPS) : [];
  const inGroups = groups.flatMap((group) => [group, ...(attempt(() => childrenOf(join(CGROUPS, group))) ?? [])]);
  for (const name of new Set(inGroups)) if (dead(name)) attempt(() => removeCgroups(name));
  for (const name of readdirSync(tmpdir())) {
    if (dead(name)) attempt(() => removeTree(join(tmpdir(), name)));
  }
}

/** Kills every process whose environment matches. A lab's child processes inherit its id. */
export function killWhere(fits: (environment: string) => boolean): void {
  for (const entry of readdirSync('/proc')) {
    const pid = Number(entry);
    if (!Number.isInteger(pid) || pid <= 1 || pid === process.pid) continue;
    try {
      if (fits(readFileSync(`/proc/${pid}/environ`, 'latin1'))) process.kill(pid, 'SIGKILL');
    } catch {
      // The process has exited, or we may not read its environment.
    }
  }
}

/**
 * Removes a directory along with anything still mounted under it, such as the volumes of Pods whose node was killed.
 * Such a node also leaves the tmpfs of its Secrets, which is outside.
 */
export function removeTree(directory: string): void {
  const mounts = existsSync('/proc/mounts') ? readFileSync('/proc/mounts', 'utf8').split('\n') : [];
  const below = mounts.map((line) => line.split(' ')[1] ?? '').filter((path) => path.startsWith(`${directory}/`));
  // Find the devices first, because they cannot be found once their folder is gone.
  const devices = below.length > 0 ? loopDevicesBelow(directory) : [];
  for (const path of below.toReversed()) execFileSync('umount', ['-l', path]);
  for (const { device } of devices) execFileSync('losetup', ['-d', device], { timeout: 10_000 });
  for (const volumes of globSync(VOLUME_FOLDERS, { cwd: directory })) {
    const secrets = secretFolderOf(join(directory, volumes));
    if (mounts.some((line) => line.includes(` ${secrets} `))) execFileSync('umount', ['-l', secrets]);
    if (existsSync(secrets)) rmSync(secrets, { recursive: true, force: true });
  }
  rmSync(directory, { recursive: true, force: true });
}
