/**
 * Gives this process a root directory that holds only what it needs, each part at its usual path. So a program below a
 * home folder of mode 0700 still loads, and the engine's socket and the node's files are not even there.
 *
 * The machine's own mounts are detached afterwards. A copy of them would keep the file systems of volumes in use after
 * the node has unmounted them.
 */
import {
  closeSync,
  existsSync,
  fstatSync,
  lstatSync,
  mkdirSync,
  openSync,
  readFileSync,
  readlinkSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { isReadOnly } from './own-folder.ts';
import { descriptorPath, errnoOf, MNT_DETACH, MS, O_PATH, type Syscall } from './syscalls.ts';

const CLONE_NEWNS = 0x2_0000;

/** The mount point at which the new root is assembled. Any directory that exists everywhere would do. */
const STAGE = '/dev';
/** The process's root is one level below that of its namespace: the kernel refuses user namespaces to such a process. */
const INNER = '/confined';
const ROOT = STAGE + INNER;

const LIBRARIES = ['/usr', '/bin', '/sbin', '/lib', '/lib64', '/nix/store'];
/** These are bound with the mounts below them, such as cgroups and a container's /etc/hosts. */
const WITH_SUBMOUNTS = ['/etc', '/proc', '/sys'];
const DEVICES = ['/dev/null', '/dev/zero', '/dev/random', '/dev/urandom'];
const NODE_SETTINGS = '/etc/kontiki';
const LINKS_MAX = 40;

export interface PrivateRoot {
  readable: readonly string[];
  writable: readonly string[];
  /** A directory that appears empty, apart from what is listed, even if it lies below a visible one. */
  hidden: string;
  links: Readonly<Record<string, string>>;
  /** Files that exist only in the new root, by path. */
  files: ReadonlyMap<string, Buffer>;
}

type Access = 'read' | 'write' | 'unchanged';

export function enterPrivateRoot(call: Syscall, { readable, writable, hidden, links, files }: PrivateRoot): void {
  call('unshare', CLONE_NEWNS);
  call('mount', 'none', '/', '', MS.REC | MS.PRIVATE, '');
  // Everything is opened first, because the stage covers some of it.
  const opened = (paths: readonly string[]): [string, number][] =>
    paths.filter((path) => existsSync(path)).map((path) => [path, openSync(path, O_PATH)]);
  const systemLinks = LIBRARIES.filter(isLink);
  const system = opened(LIBRARIES.filter((path) => !isLink(path)));
  const kernel = opened([...WITH_SUBMOUNTS, ...DEVICES]);
  const own = opened([...resolverFiles(), ...loadedLibraryFolders(), ...readable]);
  const written = opened(writable);

  const umask = process.umask(0o022);
  mountEmpty(call, STAGE);
  mkdirSync(ROOT);
  for (const path of systemLinks) symlinkSync(readlinkSync(path), ROOT + path);
  for (const source of system) bind(call, source, 'read');
  for (const source of kernel) bind(call, source, 'unchanged');
  for (const path of [NODE_SETTINGS, hidden]) if (existsSync(path)) mountEmpty(call, mountPoint(call, path, true));
  for (const source of own) bind(call, source, 'read');
  for (const source of written) bind(call, source, isReadOnly(descriptorPath(source[1])) ? 'read' : 'write');
  for (const [path, target] of Object.entries(links)) symlinkSync(target, placeFor(call, path));
  for (const [path, content] of files) writeFileSync(placeFor(call, path), content);
  for (const [, descriptor] of [...system, ...kernel, ...own, ...written]) closeSync(descriptor);
  process.umask(umask);

  // See "NOTES" in pivot_root(2): the old root ends up on top of the new one, from where it is detached.
  process.chdir(STAGE);
  call('pivot_root', '.', '.');
  call('umount2', '.', MNT_DETACH);
  call('chroot', INNER);
  process.chdir('/');
}

const isLink = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;

const mountEmpty = (call: Syscall, at: string): number =>
  call('mount', 'tmpfs', at, 'tmpfs', MS.NOSUID | MS.NODEV | MS.NOEXEC, 'mode=0755,size=16m');

function bind(call: Syscall, [path, descriptor]: [string, number], access: Access): void {
  const source = fstatSync(descriptor);
  const target = mountPoint(call, path, source.isDirectory());
  const visible = statSync(target);
  if (access === 'read' && visible.dev === source.dev && visible.ino === source.ino) return;
  const attach = (flags: number): void =>
    void call('mount', descriptorPath(descriptor), target, '', MS.BIND | flags, '');
  if (access === 'unchanged') return attach(MS.REC);
  // In a user namespace, a mount cannot be separated from those below it, and keeps the flag noexec.
  orElse('EINVAL', attach, MS.REC);
  const limits = MS.NOSUID | MS.NODEV | (access === 'read' ? MS.RDONLY : MS.NOEXEC);
  orElse('EPERM', (more) => call('mount', 'none', target, '', MS.REMOUNT | MS.BIND | limits | more, ''), MS.NOEXEC);
}

/** Tries a call without further flags, and with them if it fails with this error. */
function orElse(errno: string, attempt: (flags: number) => void, flags: number): void {
  try {
    attempt(0);
  } catch (error) {
    if (errnoOf(error) !== errno) throw error;
    attempt(flags);
  }
}

/** Returns the place of `path` in the new root, which is created if it is missing. */
function mountPoint(call: Syscall, path: string, isDirectory: boolean): string {
  const place = placeFor(call, path);
  if (existsSync(place)) return place;
  if (isDirectory) mkdirSync(place);
  else writeFileSync(place, '');
  return place;
}

/**
 * Resolves `path` within the new root, and creates the directories that lead to it. A directory on the way that other
 * users may not enter is covered with an empty one.
 */
function placeFor(call: Syscall, path: string, linksLeft = LINKS_MAX): string {
  const names = path.split('/').filter((name) => name !== '');
  let here = '/';
  for (const [at, name] of names.entries()) {
    const next = join(here, name);
    const found = lstatSync(ROOT + next, { throwIfNoEntry: false });
    if (found?.isSymbolicLink() === true) {
      if (linksLeft === 0) throw new Error(`${path} has too many levels of symbolic links`);
      return placeFor(call, resolve(here, readlinkSync(ROOT + next), ...names.slice(at + 1)), linksLeft - 1);
    }
    here = next;
    if (at === names.length - 1) break;
    if (found === undefined) mkdirSync(ROOT + here);
    else if ((found.mode & 0o001) === 0) mountEmpty(call, ROOT + here);
  }
  return ROOT + here;
}

/** Where /etc/resolv.conf leads. Programs such as systemd-resolved replace that file, so its folder is needed. */
function resolverFiles(): string[] {
  if (!isLink('/etc/resolv.conf')) return [];
  const file = resolve('/etc', readlinkSync('/etc/resolv.conf'));
  const isInTopFolder = dirname(dirname(file)) === '/';
  return [isInTopFolder || isLink(file) ? file : dirname(file)];
}

/** The folders of the shared libraries that Node has loaded, which need not be those of the system. */
function loadedLibraryFolders(): string[] {
  const libraries = readFileSync('/proc/self/maps', 'utf8').match(/\/.*\.so(\.\d+)*$/gm) ?? [];
  return [...new Set(libraries.map((path) => dirname(path)))];
}
