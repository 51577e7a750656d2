/** emptyDir volumes in memory: one tmpfs per volume, shared by the Pod's containers. Needs root. */
import { readFileSync, existsSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import type { Log } from '#src/base/ports/clock.ts';
import { messageOf, Fault } from '#src/base/fault.ts';
import { findProgram, run } from '../system/commands.ts';
import { createHash } from 'node:crypto';
import { join, resolve } from 'node:path';
import { statfs } from 'node:fs/promises';
import type { DiskSpace } from '#src/base/ports/volumes.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NO_TMPFS: ExpiringProblemKind = {
  part: 'volumes',
  effect: 'An emptyDir of medium Memory is stored on disk.',
  afterMs: 0,
  expiresMs: 3_600_000,
};

export interface MemoryVolumes {
  /** Mounts a tmpfs. If that fails, the volume stays on disk, and the log says so. Idempotent. */
  mount(path: string, sizeBytes: number | undefined): Promise<void>;
  unmountBelow(directory: string): Promise<void>;
}

/** Mount points in order of their mounting. */
export function mountsBelow(directory: string): string[] {
  if (process.platform !== 'linux') return [];
  return readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .flatMap((line) => line.split(' ')[4]?.replaceAll('\\040', ' ') ?? [])
    .filter((path) => path === directory || path.startsWith(`${directory}/`));
}

export function createMemoryVolumes(log: Log): MemoryVolumes {
  return {
    async mount(path, sizeBytes) {
      if (mountsBelow(path).length > 0) return;
      const mount = findProgram('mount');
      const size = sizeBytes === undefined ? [] : [`size=${sizeBytes}`];
      try {
        await run(mount ?? 'mount', ['-t', 'tmpfs', '-o', ['mode=1777', ...size].join(','), 'tmpfs', path]);
      } catch (error) {
        log.warn(
          'an emptyDir of medium Memory lies on disk: it cannot be mounted',
          { error: messageOf(error) },
          NO_TMPFS,
        );
      }
    },
    async unmountBelow(directory) {
      for (const path of mountsBelow(directory).toReversed())
        await run(findProgram('umount') ?? 'umount', ['-l', path]);
    },
  };
}

// The memory in which the Secrets and tokens of a node's Pods lie: one tmpfs for all, so that a Pod costs no mount of its own. A disk that
// is stolen or given away has none of them. Needs root on Linux; without it they are files in the data directory. The tmpfs is outside of
// that directory, which can so be deleted when its node has been killed.

const PLACE = '/run/kontiki';
const ID_LENGTH = 16;
/** Files of Docker and Podman in each of their containers. */
const OF_CONTAINERS = ['/.dockerenv', '/run/.containerenv'];
const OPTIONS = 'mode=0711,nosuid,nodev';

export interface SecretMemory {
  /** Where files may be written; undefined: on the disk. */
  folder(): Promise<string | undefined>;
}

/** Where the Secrets are whose other volumes lie in the folder `volumes`. */
export const secretFolderOf = (volumes: string): string =>
  join(PLACE, createHash('sha256').update(resolve(volumes)).digest('hex').slice(0, ID_LENGTH));

/**
 * `isEngineApart`: containers are made by an engine, which sees no mounts of a node that runs in a container itself. There everything is
 * on the disk, which both see.
 */
export function createSecretMemory(of: { volumes: string; isEngineApart: boolean; log?: Log }): SecretMemory {
  const folder = secretFolderOf(of.volumes);
  let ready: Promise<string | undefined> | undefined;
  const isPossible = process.platform === 'linux' && process.getuid?.() === 0;
  const isHidden = (): boolean => of.isEngineApart && OF_CONTAINERS.some((file) => existsSync(file));

  async function mounted(): Promise<string | undefined> {
    if (!isPossible || isHidden()) return undefined;
    try {
      mkdirSync(folder, { recursive: true, mode: 0o711 });
      if (!mountsBelow(folder).includes(folder)) await mountAt(folder);
      // A data directory that was deleted has left its Pods here.
      for (const podUid of readdirSync(folder))
        if (!existsSync(join(of.volumes, podUid))) rmSync(join(folder, podUid), { recursive: true, force: true });
      return folder;
    } catch (error) {
      of.log?.info('Secrets of Pods lie on the disk: no memory can be mounted', { error: messageOf(error) });
      return undefined;
    }
  }

  return { folder: () => (ready ??= mounted()) };
}

/** Kernels before 6.4 cannot keep a tmpfs out of the swap space. */
async function mountAt(folder: string): Promise<void> {
  const mount = findProgram('mount') ?? 'mount';
  const asked = (options: string): Promise<unknown> => run(mount, ['-t', 'tmpfs', '-o', options, 'tmpfs', folder]);
  await asked(`${OPTIONS},noswap`).catch(() => asked(OPTIONS));
}

/** Gives the memory back when the node and its containers have ended. */
export async function removeSecretMemory(volumes: string): Promise<void> {
  const folder = secretFolderOf(volumes);
  if (mountsBelow(folder).includes(folder)) await run(findProgram('umount') ?? 'umount', ['-l', folder]);
  rmSync(folder, { recursive: true, force: true });
}

// Measures the file system that holds a path: volumes of Pods may be file systems of their own.

/** A volume whose server is gone answers never, and holds one of the few threads for files until then. */
const PENDING_MAX = 2;
const ANSWER_MS = 1000;
const pending = new Set<string>();

/** Faults: RUNTIME_VOLUME when it does not answer. */
export async function diskSpace(hostPath: string): Promise<DiskSpace> {
  const late = (): Fault => new Fault('RUNTIME_VOLUME', `the file system of ${hostPath} does not answer`, 'later');
  if (pending.has(hostPath) || pending.size >= PENDING_MAX) throw late();
  pending.add(hostPath);
  const asked = statfs(hostPath).finally(() => pending.delete(hostPath));
  const waited = Promise.withResolvers<never>();
  const timer = setTimeout(() => waited.reject(late()), ANSWER_MS);
  try {
    const { bsize, blocks, bavail, files, ffree } = await Promise.race([asked, waited.promise]);
    return {
      bytes: blocks * bsize,
      availableBytes: bavail * bsize,
      inodes: files,
      inodesFree: files === 0 ? 0 : ffree,
    };
  } finally {
    clearTimeout(timer);
    asked.catch(() => undefined); // The race reports the error, or it comes too late.
  }
}
