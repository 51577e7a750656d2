/**
 * The in-memory storage for the Secrets and tokens of a node's Pods, so that a stolen or discarded disk contains none
 * of them. One tmpfs serves all Pods, so a Pod needs no extra mount. It needs the right to mount on Linux; otherwise they are
 * files in the data directory. The tmpfs is outside that directory, so that the directory can be deleted after its node was
 * killed.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, readlinkSync, rmSync, statfsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { listMountsBelow } from './tmpfs.ts';

const PLACE = '/run/kontiki';
const ID_LENGTH = 16;
/** The marker files that Docker and Podman create in each of their containers. */
const OF_CONTAINERS = ['/.dockerenv', '/run/.containerenv'];
const OPTIONS = 'mode=0711,nosuid,nodev';
const TMPFS_MAGIC = 0x01_02_19_94;
const CAP_SYS_ADMIN = 21n;
export const SECRET_MOUNT_RETRY_MS = 60_000;

const ON_DISK: ProblemKind = {
  part: 'secrets',
  effect: "Whoever gets this node's disk can read the Secrets and tokens of those Pods.",
  remedy: 'Let the node mount a tmpfs below /run/kontiki, which it tries each minute; then delete those Pods.',
  afterMs: 0,
};

export interface SecretTmpfs {
  /** The tmpfs folder to write a Pod's files to; undefined if they must go on disk. */
  folder(podUid: string): Promise<string | undefined>;
}

/** The folder for the Secrets of Pods whose other volumes are in `volumes`. */
export const secretFolderOf = (volumes: string): string =>
  join(PLACE, createHash('sha256').update(resolve(volumes)).digest('hex').slice(0, ID_LENGTH));

/**
 * `isEngineApart` is true if a separate engine creates the containers. Such an engine cannot see the mounts of a node
 * that itself runs in a container, so in that case everything goes on disk, which both can see. A node that only has
 * its own mount namespace shares /run with the engine, and uses that if it is a tmpfs.
 */
export function createSecretTmpfs(of: { volumes: string; isEngineApart: boolean; log?: Log | undefined }): SecretTmpfs {
  const folder = secretFolderOf(of.volumes);
  const isPossible = mayMount() && !(of.isEngineApart && OF_CONTAINERS.some((file) => existsSync(file)));
  /** The last attempt to mount. It resolves to the cause if it has failed. */
  let attempt: Promise<string | undefined> | undefined;
  /** The Pods whose Secrets went to the disk after a failure. They stay there, since containers use that path. */
  const onDisk = new Set<string>();
  let retry: NodeJS.Timeout | undefined;

  async function mount(): Promise<string | undefined> {
    try {
      mkdirSync(folder, { recursive: true, mode: 0o711 });
      if (of.isEngineApart && hasOwnMountNamespace()) {
        if (statfsSync(folder).type !== TMPFS_MAGIC) throw new Error('the node has its own mount namespace');
      } else if (!listMountsBelow(folder).includes(folder)) await mountAt(folder);
      // Removes the folders of Pods that were left behind when a data directory was deleted.
      for (const podUid of readdirSync(folder))
        if (!existsSync(join(of.volumes, podUid))) rmSync(join(folder, podUid), { recursive: true, force: true });
      return undefined;
    } catch (error) {
      return errorMessageOf(error);
    }
  }

  function report(failure: string | undefined): void {
    const why =
      failure === undefined ? 'they started while no tmpfs could be mounted' : `no tmpfs can be mounted: ${failure}`;
    const cause = `the Secrets of ${onDisk.size} ${onDisk.size === 1 ? 'Pod' : 'Pods'} are on disk, because ${why}`;
    if (of.log !== undefined) reportOrClearProblem(of.log.problems, ON_DISK, onDisk.size > 0 ? cause : undefined);
    // The driver has no end, so the timer must not keep the process alive.
    if (failure !== undefined || onDisk.size > 0)
      retry ??= setTimeout(() => void tryAgain(), SECRET_MOUNT_RETRY_MS).unref();
  }

  async function tryAgain(): Promise<void> {
    if ((await attempt) !== undefined) attempt = mount();
    const failure = await attempt;
    for (const podUid of onDisk) if (!existsSync(join(of.volumes, podUid))) onDisk.delete(podUid);
    retry = undefined;
    report(failure);
  }

  return {
    async folder(podUid) {
      if (!isPossible) return undefined;
      const failure = await (attempt ??= mount());
      if (failure === undefined) return folder;
      onDisk.add(podUid);
      report(failure);
      return undefined;
    },
  };
}

/** False also for root in an ordinary container. */
function mayMount(): boolean {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return false;
  const [, effective = '0'] = /^CapEff:\s*(\w+)/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? [];
  return ((BigInt(`0x${effective}`) >> CAP_SYS_ADMIN) & 1n) === 1n;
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
