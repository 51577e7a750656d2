/**
 * The in-memory storage for the Secrets and tokens of a node's Pods, so that a stolen or discarded disk contains none
 * of them. One tmpfs serves all Pods, so a Pod needs no extra mount. It needs root on Linux; otherwise they are files
 * in the data directory. The tmpfs is outside that directory, so that the directory can be deleted after its node was
 * killed.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readlinkSync, rmSync, statfsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { errorMessageOf } from '#src/base/fault.ts';
import type { Log } from '#src/base/ports/log.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { listMountsBelow } from './tmpfs.ts';

const PLACE = '/run/kontiki';
const ID_LENGTH = 16;
/** The marker files that Docker and Podman create in each of their containers. */
const OF_CONTAINERS = ['/.dockerenv', '/run/.containerenv'];
const OPTIONS = 'mode=0711,nosuid,nodev';
const TMPFS_MAGIC = 0x01_02_19_94;

export interface SecretTmpfs {
  /** The tmpfs folder to write files to; undefined if they must go on disk. */
  folder(): Promise<string | undefined>;
}

/** The folder for the Secrets of Pods whose other volumes are in `volumes`. */
export const secretFolderOf = (volumes: string): string =>
  join(PLACE, createHash('sha256').update(resolve(volumes)).digest('hex').slice(0, ID_LENGTH));

/**
 * `isEngineApart` is true if a separate engine creates the containers. Such an engine cannot see the mounts of a node
 * that itself runs in a container, so in that case everything goes on disk, which both can see. A node that only has
 * its own mount namespace shares /run with the engine, and uses that if it is a tmpfs.
 */
export function createSecretTmpfs(of: { volumes: string; isEngineApart: boolean; log?: Log }): SecretTmpfs {
  const folder = secretFolderOf(of.volumes);
  let ready: Promise<string | undefined> | undefined;
  const isPossible = process.platform === 'linux' && process.getuid?.() === 0;
  const isHidden = (): boolean => of.isEngineApart && OF_CONTAINERS.some((file) => existsSync(file));

  async function mounted(): Promise<string | undefined> {
    if (!isPossible || isHidden()) return undefined;
    try {
      mkdirSync(folder, { recursive: true, mode: 0o711 });
      if (of.isEngineApart && hasOwnMountNamespace()) {
        if (statfsSync(folder).type !== TMPFS_MAGIC) throw new Error('the node has its own mount namespace');
      } else if (!listMountsBelow(folder).includes(folder)) await mountAt(folder);
      // Removes the folders of Pods that were left behind when a data directory was deleted.
      for (const podUid of readdirSync(folder))
        if (!existsSync(join(of.volumes, podUid))) rmSync(join(folder, podUid), { recursive: true, force: true });
      return folder;
    } catch (error) {
      of.log?.info('Secret volumes are stored on disk: tmpfs cannot be mounted', { error: errorMessageOf(error) });
      return undefined;
    }
  }

  return { folder: () => (ready ??= mounted()) };
}

function hasOwnMountNamespace(): boolean {
  try {
    return readlinkSync('/proc/self/ns/mnt') !== readlinkSync('/proc/1/ns/mnt');
  } catch {
    return false; // Process 1 may be hidden from this one.
  }
}

/** Mounts the tmpfs, with `noswap` if possible. Kernels before 6.4 do not support that option. */
async function mountAt(folder: string): Promise<void> {
  const mount = findProgram('mount') ?? 'mount';
  const asked = (options: string): Promise<unknown> =>
    runSystemCommand(mount, ['-t', 'tmpfs', '-o', options, 'tmpfs', folder]);
  await asked(`${OPTIONS},noswap`).catch(() => asked(OPTIONS));
}

/** Unmounts the tmpfs and frees its memory, once the node and its containers have stopped. */
export async function removeSecretTmpfs(volumes: string): Promise<void> {
  const folder = secretFolderOf(volumes);
  if (listMountsBelow(folder).includes(folder))
    await runSystemCommand(findProgram('umount') ?? 'umount', ['-l', folder]);
  rmSync(folder, { recursive: true, force: true });
}
