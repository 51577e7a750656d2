/**
 * Opens paths inside a volume that containers write to, and which may hold symlinks to the host. Each step starts from the
 * directory that the previous one opened, as openat2(2) does with RESOLVE_BENEATH, so that no symlink can be swapped in
 * meanwhile (CVE-2021-25741).
 */
import {
  chmodSync,
  closeSync,
  constants,
  fstatSync,
  lstatSync,
  mkdirSync,
  openSync,
  readlinkSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { join, relative } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { isUnfinishedFolder, UNFINISHED_FOLDER_MODE } from './unfinished-folder.ts';

/**
 * The open flag O_PATH, which Node's constants lack. It refers to a file without opening it, so no read permission is
 * needed.
 */
const O_PATH = 0o10000000;
const LINKS_MAX = 40;

export interface OpenedSubPath {
  /** The resolved path. Programs that write to the volume may later redirect it with a symbolic link. */
  path: string;
  /**
   * A stable reference to the opened file, whatever happens to the path; undefined on systems that do not support that.
   */
  handle: string | undefined;
  isDirectory: boolean;
  close(): void;
}

function leaves(root: string, subPath: string): KontikiError {
  return new KontikiError('RUNTIME_VOLUME', `subPath '${subPath}' leads out of its volume (${root})`, 'never');
}

/**
 * Opens `subPath` below `root`. Missing directories are created with the mode of `root`, unless `mustExist` is set.
 * @throws RUNTIME_VOLUME.
 */
export function openSubPath(root: string, subPath: string, { mustExist = false } = {}): OpenedSubPath {
  return process.platform === 'linux' ? walk(root, subPath, mustExist) : resolveWithoutProc(root, subPath, mustExist);
}

function walk(root: string, subPath: string, mustExist: boolean): OpenedSubPath {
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
      const next = mustExist ? openSync(at, O_PATH | constants.O_NOFOLLOW) : openOrMake(at, mode & 0o7777);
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
    if (error instanceof KontikiError) throw error;
    const { code = '' } = error as NodeJS.ErrnoException;
    throw new KontikiError(
      'RUNTIME_VOLUME',
      `subPath '${subPath}' of ${root} cannot be opened (${code})`,
      'later',
      error,
    );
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
  const isNew = lstatSync(path, { throwIfNoEntry: false }) === undefined;
  if (isNew) mkdirSync(path, UNFINISHED_FOLDER_MODE);
  const opened = openSync(path, O_PATH | constants.O_NOFOLLOW);
  try {
    const stats = fstatSync(opened);
    // Some file systems ignore the mode of mkdir.
    if (isNew ? stats.isDirectory() : isUnfinishedFolder(stats)) chmodSync(`/proc/self/fd/${opened}`, mode);
    return opened;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EROFS') return opened;
    closeSync(opened);
    throw error;
  }
}

/** Resolves a subPath on a system without /proc, where the result can only reflect the current state. */
function resolveWithoutProc(root: string, subPath: string, mustExist: boolean): OpenedSubPath {
  const base = realpathSync(root);
  if (partsOf(subPath).includes('..')) throw leaves(root, subPath);
  if (!mustExist) mkdirSync(join(base, subPath), { recursive: true });
  const path = realpathSync(join(base, subPath));
  if (relative(base, path).split('/')[0] === '..') throw leaves(root, subPath);
  return { path, handle: undefined, isDirectory: statSync(path).isDirectory(), close: () => undefined };
}
