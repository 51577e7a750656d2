/**
 * Builds a container's root directory in this process's own mount namespace, and enters it. The root is a tmpfs with the
 * host's files bound read-only in place of an image, and the volumes at their mount paths.
 *
 * A mount point cannot be created in a read-only directory. So each directory on the way to one is *split*: it becomes
 * a directory of the tmpfs, in which the host's entries are bound one by one. An overlay would be shorter, but in a user
 * namespace the kernel refuses it for a directory with mounts below it.
 */
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join, resolve } from 'node:path';
import { errnoOf, MNT_DETACH, MS, type Syscall } from '../../confinement/syscalls.ts';
import type { ContainerRootPlan } from './plan.ts';

/** What a container may write outside its volumes. It takes memory. */
const ROOT_SIZE = '1g';
/** These start empty: programs expect to write there, and the host has its daemons' sockets and removable disks there. */
const OWN_DIRECTORIES = ['/dev', '/dev/pts', '/media', '/mnt', '/run', '/var', '/var/cache', '/var/lib', '/var/log'];
const TEMPORARY_DIRECTORIES = ['/tmp', '/var/tmp', '/dev/shm'];
const DEVICES = ['/dev/null', '/dev/zero', '/dev/full', '/dev/random', '/dev/urandom', '/dev/tty'];
const LINKS = {
  '/var/run': '/run',
  '/dev/ptmx': 'pts/ptmx',
  '/dev/fd': '/proc/self/fd',
  '/dev/stdin': '/proc/self/fd/0',
  '/dev/stdout': '/proc/self/fd/1',
  '/dev/stderr': '/proc/self/fd/2',
};
/** The kernel changes their entries, so they are never split. */
const KERNEL_DIRECTORIES = ['/proc', '/sys'];
/** The errors of a host's file that has just been removed, is closed to this user, or is on a broken mount. */
const UNREACHABLE = ['ENOENT', 'EACCES', 'ENOTCONN', 'ESTALE'];
const LINKS_MAX = 40;
const SYS_MOUNT_SETATTR = 442;
const AT_RECURSIVE = 0x80_00;
const MOUNT_ATTR_RDONLY = 1n;

export function enterContainerRoot(call: Syscall, { stage, hidden, mounts, programs }: ContainerRootPlan): void {
  const umask = process.umask(0o022);
  const root = new RootBuilder(call, stage);
  root.hide(hidden);
  const outerFirst = mounts.toSorted(
    (a, b) => resolve('/', a.containerPath).length - resolve('/', b.containerPath).length,
  );
  const readOnly = outerFirst.flatMap((mount) => {
    const at = root.bind(mount.hostPath, mount.containerPath);
    return mount.readOnly ? [at] : [];
  });
  for (const path of programs) if (existsSync(path) && !root.has(path)) readOnly.push(root.bind(path, path));
  // Only now, since the mount point of an inner volume is created in the outer one.
  for (const at of readOnly) makeReadOnly(call, stage + at, 0);
  process.umask(umask);
  // See "NOTES" in pivot_root(2): the old root ends up on top of the new one, from where it is detached.
  process.chdir(stage);
  call('pivot_root', '.', '.');
  call('umount2', '.', MNT_DETACH);
  process.chdir('/');
}

/** Paths are those that the container will see. */
class RootBuilder {
  readonly #call: Syscall;
  readonly #stage: string;
  /** The directories of the host that are bound whole. */
  readonly #unsplit = new Set<string>();

  constructor(call: Syscall, stage: string) {
    this.#call = call;
    this.#stage = stage;
    // A mount that the host makes later would arrive writable.
    call('mount', 'none', '/', '', MS.REC | MS.PRIVATE, '');
    call('mount', 'tmpfs', stage, 'tmpfs', MS.NOSUID | MS.NODEV, `mode=0755,size=${ROOT_SIZE}`);
    // The stage lies below one of the host's directories, and would be bound into itself.
    call('mount', 'none', stage, '', MS.UNBINDABLE, '');
    for (const path of [...OWN_DIRECTORIES, ...TEMPORARY_DIRECTORIES]) mkdirSync(stage + path);
    for (const path of TEMPORARY_DIRECTORIES) chmodSync(stage + path, 0o1777);
    for (const [path, target] of Object.entries(LINKS)) symlinkSync(target, stage + path);
    call('mount', 'devpts', `${stage}/dev/pts`, 'devpts', MS.NOSUID, 'newinstance,ptmxmode=0666');
    for (const path of DEVICES) this.#showHostEntry(path);
    for (const name of readdirSync('/')) if (!this.has(`/${name}`)) this.#showHostEntry(`/${name}`);
  }

  has(path: string): boolean {
    return lstatSync(this.#stage + path, { throwIfNoEntry: false }) !== undefined;
  }

  /** Detaches a directory. Covering it would keep the file systems of other Pods' volumes in use. */
  hide(path: string): void {
    if (this.has(path)) this.#detach(this.#prepareParents(path));
  }

  /** Returns the mount point, with its links resolved. */
  bind(hostPath: string, path: string): string {
    const at = this.#prepareParents(path);
    this.#detach(at);
    this.#attach(hostPath, at, statSync(hostPath).isDirectory());
    return at;
  }

  #attach(hostPath: string, at: string, isDirectory: boolean): void {
    if (isDirectory) mkdirSync(this.#stage + at, { recursive: true });
    else if (!this.has(at)) writeFileSync(this.#stage + at, '');
    this.#call('mount', hostPath, this.#stage + at, '', MS.BIND | MS.REC, '');
  }

  /** Returns false if no directory of the host is bound there. */
  #detach(path: string): boolean {
    if (!this.#unsplit.delete(path)) return false;
    this.#call('umount2', this.#stage + path, MNT_DETACH);
    return true;
  }

  #showHostEntry(path: string): void {
    const found = unlessUnreachable(() => {
      const stats = lstatSync(path);
      if (stats.isSymbolicLink()) symlinkSync(readlinkSync(path), this.#stage + path);
      else this.#attach(path, path, stats.isDirectory());
      return stats;
    });
    if (found === undefined || found.isSymbolicLink()) return;
    // Any failure here ends the start, since the entry is writable until then.
    makeReadOnly(this.#call, this.#stage + path, AT_RECURSIVE);
    if (found.isDirectory() && !KERNEL_DIRECTORIES.includes(path)) this.#unsplit.add(path);
  }

  /** Resolves the links of a path within the new root, and splits or creates the directories that lead to it. */
  #prepareParents(path: string, linksLeft = LINKS_MAX): string {
    const names = resolve('/', path).split('/').slice(1);
    let here = '/';
    for (const [at, name] of names.entries()) {
      if (this.#detach(here)) this.#split(here);
      else if (!this.has(here)) mkdirSync(this.#stage + here);
      const next = join(here, name);
      if (lstatSync(this.#stage + next, { throwIfNoEntry: false })?.isSymbolicLink() === true) {
        if (linksLeft === 0) throw new Error(`${path} has too many levels of symbolic links`);
        const target = resolve(here, readlinkSync(this.#stage + next), ...names.slice(at + 1));
        return this.#prepareParents(target, linksLeft - 1);
      }
      here = next;
    }
    return here;
  }

  #split(directory: string): void {
    // A home directory stays closed to the Pods of other users.
    chmodSync(this.#stage + directory, statSync(directory).mode | 0o700);
    for (const name of unlessUnreachable(() => readdirSync(directory)) ?? [])
      this.#showHostEntry(join(directory, name));
  }
}

/** mount_setattr(2), of Linux 5.12. Unlike a remount it keeps the flags that a user namespace may not change. */
function makeReadOnly(call: Syscall, path: string, flags: number): void {
  const attributes = BigUint64Array.of(MOUNT_ATTR_RDONLY, 0n, 0n, 0n).buffer;
  const name = Uint8Array.from(Buffer.from(`${path}\0`)).buffer;
  call('syscall', SYS_MOUNT_SETATTR, 0, name, flags, attributes, attributes.byteLength);
}

function unlessUnreachable<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (UNREACHABLE.includes(errnoOf(error))) return undefined;
    throw error;
  }
}
