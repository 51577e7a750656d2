/**
 * Opens paths inside a volume that containers write to: they may hold links that lead to the host. Each step is taken from the
 * directory that the step before has opened, as openat2(2) does with RESOLVE_BENEATH, so that no link can be put in the way
 * meanwhile (CVE-2021-25741).
 */
import {
  chmodSync,
  closeSync,
  constants,
  fstatSync,
  mkdirSync,
  openSync,
  readlinkSync,
  realpathSync,
  statSync,
  existsSync,
  readdirSync,
  rmdirSync,
  unlinkSync,
} from 'node:fs';
import { join, relative } from 'node:path';
import { Fault, messageOf } from '#src/base/fault.ts';
import type { Log } from '#src/base/ports/clock.ts';
import type { ContainerMount } from '#src/base/ports/runtime.ts';
import { findProgram, run } from '../system/commands.ts';
import { mountsBelow } from './tmpfs.ts';
import { makeMountPoint } from './host-path.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const MOUNT_STAYS: ExpiringProblemKind = {
  part: 'volumes',
  effect: 'Deleting the data directory would also delete the files behind that mount.',
  remedy: 'Unmount it by hand.',
  afterMs: 0,
  expiresMs: 3_600_000,
};

/** A flag that Node's constants lack. It names a file without opening it, so that no right to read it is needed. */
const O_PATH = 0o10000000;
const LINKS_MAX = 40;

export interface OpenedPath {
  /** The current path; programs that write to the volume may lead it elsewhere. */
  path: string;
  /** A handle of what was found, whatever happens to the path; undefined where the system has no such thing. */
  handle: string | undefined;
  isDirectory: boolean;
  close(): void;
}

function leaves(root: string, subPath: string): Fault {
  return new Fault('RUNTIME_VOLUME', `subPath '${subPath}' leads out of its volume (${root})`, 'never');
}

/** Opens `subPath` below `root`; missing directories are made with the mode of `root`. Faults: RUNTIME_VOLUME. */
export function openSubPath(root: string, subPath: string): OpenedPath {
  return process.platform === 'linux' ? walk(root, subPath) : look(root, subPath);
}

function walk(root: string, subPath: string): OpenedPath {
  const { mode } = statSync(root);
  const way = [openSync(root, O_PATH | constants.O_DIRECTORY)];
  const todo = partsOf(subPath);
  let links = 0;
  try {
    for (let part = todo.shift(); part !== undefined; part = todo.shift()) {
      if (part === '..') {
        if (way.length === 1) throw leaves(root, subPath);
        closeSync(way.pop() ?? -1);
        continue;
      }
      const at = `/proc/self/fd/${way.at(-1)}/${part}`;
      const next = openOrMake(at, mode & 0o7777);
      if (!fstatSync(next).isSymbolicLink()) {
        way.push(next);
        continue;
      }
      closeSync(next);
      const target = readlinkSync(at);
      links += 1;
      if (target.startsWith('/') || links > LINKS_MAX) throw leaves(root, subPath);
      todo.unshift(...partsOf(target));
    }
  } catch (error) {
    for (const opened of way) closeSync(opened);
    if (error instanceof Fault) throw error;
    const { code = '' } = error as NodeJS.ErrnoException;
    throw new Fault('RUNTIME_VOLUME', `subPath '${subPath}' of ${root} cannot be opened (${code})`, 'later', error);
  }
  const last = way.pop() ?? -1;
  for (const opened of way) closeSync(opened);
  return {
    path: readlinkSync(`/proc/self/fd/${last}`),
    handle: `/proc/${process.pid}/fd/${last}`,
    isDirectory: fstatSync(last).isDirectory(),
    close: () => closeSync(last),
  };
}

const partsOf = (path: string): string[] => path.split('/').filter((part) => part !== '' && part !== '.');

function openOrMake(path: string, mode: number): number {
  const flags = O_PATH | constants.O_NOFOLLOW;
  try {
    return openSync(path, flags);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    mkdirSync(path);
    // Set the mode regardless of this process's umask: containers that may write to the volume use the directory.
    chmodSync(path, mode);
    return openSync(path, flags);
  }
}

/** Checks a path on a system without /proc, as it is now. */
function look(root: string, subPath: string): OpenedPath {
  const base = realpathSync(root);
  if (partsOf(subPath).includes('..')) throw leaves(root, subPath);
  mkdirSync(join(base, subPath), { recursive: true });
  const path = realpathSync(join(base, subPath));
  if (relative(base, path).split('/')[0] === '..') throw leaves(root, subPath);
  return { path, handle: undefined, isDirectory: statSync(path).isDirectory(), close: () => undefined };
}

export interface SubPaths {
  /** The same mounts without subPath; `key` names them until the container has a name. */
  open(mounts: ContainerMount[], at: { podUid: string; key: string }): Promise<ContainerMount[]>;
  close(key: string): Promise<void>;
  keepFor(containerId: string, key: string): void;
  closeOf(containerId: string): Promise<void>;
  /** Unmount what an earlier life of this node left of a Pod. */
  clear(podUid: string): Promise<void>;
}

/**
 * A container's mounts with a subPath. The engine is told a path, which it follows itself, later, and as root. So what
 * was opened safely is bound to a path that no container can write to; it is let go once the container has its own
 * mounts. A node without root cannot bind: there the engine gets the path as it was found.
 */
export function createSubPaths(directory: string, log: Log): SubPaths {
  const bound = new Map<string, string[]>();
  const keys = new Map<string, string>();
  const mount = findProgram('mount');
  const canBind = process.platform === 'linux' && process.getuid?.() === 0 && mount !== undefined;

  async function bind(one: ContainerMount, target: string): Promise<string> {
    const opened = openSubPath(one.hostPath, one.subPath ?? '');
    try {
      if (!canBind || opened.handle === undefined) return opened.path;
      if (opened.isDirectory) mkdirSync(target, { mode: 0o700 });
      else closeSync(openSync(target, 'w'));
      await run(mount ?? 'mount', ['--no-canonicalize', '--bind', opened.handle, target]);
      return target;
    } finally {
      opened.close();
    }
  }

  async function release(targets: string[]): Promise<void> {
    for (const target of targets) {
      if (mountsBelow(target).length > 0) await run(findProgram('umount') ?? 'umount', ['-l', target]);
      removeEmpty(target);
    }
  }

  async function close(key: string): Promise<void> {
    const targets = bound.get(key) ?? [];
    bound.delete(key);
    await release(targets);
  }

  async function clear(podUid: string): Promise<void> {
    const own = join(directory, podUid);
    if (!existsSync(own)) return;
    await release(readdirSync(own).map((name) => join(own, name)));
    removeEmpty(own);
  }

  // A node that died between making a container and starting it left these mounts. Removing its directory by hand would remove what
  // they lead to.
  if (canBind && existsSync(directory))
    for (const podUid of readdirSync(directory))
      clear(podUid).catch((error: unknown) =>
        log.warn('a mount stays', { pod: podUid, error: messageOf(error) }, MOUNT_STAYS),
      );

  return {
    async open(mounts, { podUid, key }) {
      const own = join(directory, podUid);
      const result: ContainerMount[] = [];
      for (const [index, one] of mounts.entries()) {
        const { subPath, ...whole } = one;
        if (subPath === undefined || subPath === '') {
          result.push(whole);
          continue;
        }
        const target = join(own, `${key}-${index}`);
        if (canBind) {
          mkdirSync(own, { recursive: true, mode: 0o700 });
          bound.set(key, [...(bound.get(key) ?? []), target]);
        }
        result.push({ ...whole, hostPath: await bind(one, target) });
      }
      return result;
    },
    close,
    clear,
    keepFor: (containerId, key) => void (bound.has(key) && keys.set(containerId, key)),
    async closeOf(containerId) {
      const key = keys.get(containerId);
      keys.delete(containerId);
      if (key !== undefined) await close(key);
    },
  };
}

/** Never by force: while something is mounted there, that would delete the volume. */
function removeEmpty(path: string): void {
  for (const remove of [rmdirSync, unlinkSync]) {
    try {
      remove(path);
      return;
    } catch {
      // The entry is a file, in use, or gone.
    }
  }
}

// Places for mounts inside other mounts. The engine makes them itself where it may write; in a volume that a container has
// read-only it cannot, and the container would never start.

type Inner = Pick<ContainerMount, 'hostPath' | 'containerPath'>;

/** Images have `/var/run` as a link to `/run`. */
function namesOf(path: string): string[] {
  const parts = path.split('/').filter((part) => part !== '' && part !== '.');
  return parts[0] === 'var' && parts[1] === 'run' ? parts.slice(1) : parts;
}

/**
 * `mounts` are those of the Pod, `opened` the same without subPath, and `files` those that the node adds. Only volumes in
 * `folders`, which hold the Pod's own, are written to: claims and paths of the host are data of others.
 */
export function makeMountPoints({
  mounts,
  opened,
  files,
  folders,
}: {
  mounts: readonly ContainerMount[];
  opened: readonly ContainerMount[];
  files: readonly Inner[];
  folders: readonly string[];
}): void {
  const outers = mounts
    .map((mount, index) => ({ mount, hostPath: opened[index]?.hostPath ?? '', parts: namesOf(mount.containerPath) }))
    .toSorted((a, b) => b.parts.length - a.parts.length);
  for (const inner of [...files, ...opened]) {
    const parts = namesOf(inner.containerPath);
    const outer = outers.find(
      (one) => one.parts.length < parts.length && one.parts.every((part, i) => part === parts[i]),
    );
    if (!outer?.mount.readOnly || !folders.some((folder) => outer.mount.hostPath.startsWith(join(folder, '/'))))
      continue;
    const path = parts.slice(outer.parts.length).join('/');
    // The engine reports a source that is missing.
    const kind = (statSync(inner.hostPath, { throwIfNoEntry: false })?.isDirectory() ?? true) ? 'directory' : 'file';
    if (outer.mount.isWritten && !outer.mount.subPath) makeMountPoint(outer.hostPath, path, kind);
    else makeInside(outer.hostPath, path, kind);
  }
}

/** Containers may have written links into it. Faults: RUNTIME_VOLUME. */
function makeInside(root: string, path: string, kind: 'directory' | 'file'): void {
  const cut = kind === 'directory' ? path.length : path.lastIndexOf('/') + 1;
  const opened = openSubPath(root, path.slice(0, cut));
  try {
    if (kind === 'directory') return;
    const { O_CREAT, O_NOFOLLOW, O_RDONLY } = constants;
    closeSync(openSync(join(opened.handle ?? opened.path, path.slice(cut)), O_CREAT | O_NOFOLLOW | O_RDONLY, 0o644));
  } finally {
    opened.close();
  }
}
