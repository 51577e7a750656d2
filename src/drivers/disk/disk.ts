/**
 * Implements the Disk port on a node's data directory in the machine's file system.
 * Owns: the mapping of errno to KontikiErrors that name the path and the remedy.
 * Imports: ports, base.
 * Read next: lock.ts (how one process holds the directory).
 */
import { createHash } from 'node:crypto';
import { constants, fdatasyncSync, statfsSync, writevSync } from 'node:fs';
import { access, type FileHandle, mkdir, open, readdir, rename, rm } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { assert, errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import { lockDataDirectory } from './lock.ts';
import { DiskSyncPacer } from './sync-pace.ts';

/** The log and the snapshots hold secrets: only the owner may read them. */
const fileMode = 0o600;
const directoryMode = 0o700;

/** The real Disk. `unlock` lets another instance in this process take the directory after an orderly stop. */
export interface DataDirectory extends Disk {
  readonly root: string;
  unlock(): Promise<void>;
}

/** Creates a Disk rooted at `root`. A missing root is created on the first use of `makeDirectory` or `lock`. */
export function createDisk(root: string): DataDirectory {
  const base = resolve(root);
  const at = (path: string): string => join(base, checked(path));
  let release: (() => Promise<void>) | undefined;
  return {
    root: base,
    open: (path, options) => openFile(path, at(path), options),
    exists: (path) =>
      access(at(path)).then(
        () => true,
        (error: unknown) => (codeOf(error) === 'ENOENT' ? false : rethrow('look for', at(path), true)(error)),
      ),
    list: (directory) => listDirectory(at(directory)),
    makeDirectory: async (directory) => {
      await mkdir(at(directory), { recursive: true, mode: directoryMode }).catch(rethrow('make', at(directory)));
    },
    rename: (from, to) => rename(at(from), at(to)).catch(rethrow('rename', at(from))),
    remove: (path) => rm(at(path), { force: true }).catch(rethrow('remove', at(path))),
    syncDirectory: (directory) => syncDirectory(at(directory)),
    sha256: () => {
      const hash = createHash('sha256');
      return { update: (bytes) => void hash.update(bytes), digest: () => hash.digest() };
    },
    // The call is synchronous, because the kernel answers at once and a round trip to the thread pool would take
    // longer.
    freeBytes: async () => {
      try {
        const { bavail, bsize } = statfsSync(base);
        return bavail * bsize;
      } catch (error) {
        return rethrow('measure', base)(error);
      }
    },
    lock: async (lost) => {
      await mkdirDurably(base);
      release = await lockDataDirectory(base, lost).catch(rethrow('lock', base));
    },
    unlock: async () => {
      await release?.();
      release = undefined;
    },
  };
}

/**
 * Creates a directory with its parents, and syncs their directory entries. Otherwise a crash could lose a synced file
 * together with its directory.
 */
export async function mkdirDurably(path: string): Promise<void> {
  const first = await mkdir(path, { recursive: true, mode: directoryMode }).catch(rethrow('make', path));
  if (first === undefined) return;
  for (let made = path; made.length >= first.length; made = dirname(made)) await syncDirectory(dirname(made));
}

/**
 * Asserts that a path stays inside the data directory. Paths come from Kontiki's own code, so a path outside it is a
 * bug.
 */
function checked(path: string): string {
  assert(!path.startsWith('/') && !path.split('/').includes('..'), `disk path ${path} leaves the data directory`);
  return path;
}

async function openFile(path: string, full: string, { create = false, readOnly = false } = {}): Promise<DiskFile> {
  const flags = (readOnly ? constants.O_RDONLY : constants.O_RDWR) | (create ? constants.O_CREAT : 0);
  const handle = await open(full, flags, fileMode).catch(rethrow('open', full, readOnly));
  const pace = new DiskSyncPacer();
  return {
    path,
    size: async () => (await handle.stat().catch(rethrow('measure', full))).size,
    write: (offset, chunks) => {
      pace.wrote(chunks);
      return writeAll(handle, offset, chunks).catch(rethrow('write', full));
    },
    sync: () => syncPaced(handle, pace).catch(rethrow('sync', full)),
    read: (offset, length) => readUpTo(handle, offset, length).catch(rethrow('read', full)),
    truncate: (size) => handle.truncate(size).catch(rethrow('truncate', full)),
    close: () => handle.close().catch(rethrow('close', full)),
  };
}

async function syncPaced(handle: FileHandle, pace: DiskSyncPacer): Promise<void> {
  const began = performance.now();
  if (pace.inPlace) {
    fdatasyncSync(handle.fd);
    pace.held(performance.now() - began);
  } else {
    await handle.datasync();
    pace.pooled(performance.now() - began);
  }
}

/**
 * Writes up to this size are synchronous: they reach the page cache in tens of microseconds, faster than a round trip to the
 * thread pool.
 */
const inPlaceBytesMax = 128 * 1024;

/**
 * Writes all chunks. The kernel may accept fewer bytes than requested (a signal, a nearly full disk), so the write
 * continues where it stopped.
 */
async function writeAll(handle: FileHandle, offset: number, chunks: Uint8Array[]): Promise<void> {
  let position = offset;
  let rest = chunks.filter((chunk) => chunk.length > 0);
  const inPlace = rest.reduce((sum, chunk) => sum + chunk.length, 0) <= inPlaceBytesMax;
  while (rest.length > 0) {
    const bytesWritten = inPlace
      ? writevSync(handle.fd, rest, position)
      : (await handle.writev(rest, position)).bytesWritten;
    if (bytesWritten === 0) throw new Error('the file took no bytes');
    position += bytesWritten;
    rest = after(rest, bytesWritten);
  }
}

function after(chunks: Uint8Array[], written: number): Uint8Array[] {
  let left = written;
  let first = 0;
  while (first < chunks.length && left >= (chunks[first]?.length ?? 0)) {
    left -= chunks[first]?.length ?? 0;
    first += 1;
  }
  const rest = chunks.slice(first);
  if (left > 0 && rest[0] !== undefined) rest[0] = rest[0].subarray(left);
  return rest;
}

async function readUpTo(handle: FileHandle, offset: number, length: number): Promise<Uint8Array> {
  // The buffer is not zeroed, which for a large file would double this thread's work. Only the bytes that were read are
  // returned.
  const bytes = new Uint8Array(Buffer.allocUnsafeSlow(length).buffer);
  let filled = 0;
  while (filled < length) {
    const { bytesRead } = await handle.read(bytes, filled, length - filled, offset + filled);
    if (bytesRead === 0) break;
    filled += bytesRead;
  }
  return filled === length ? bytes : bytes.slice(0, filled);
}

async function listDirectory(full: string): Promise<string[]> {
  try {
    return (await readdir(full)).toSorted();
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return [];
    return rethrow('list', full, true)(error);
  }
}

async function syncDirectory(full: string): Promise<void> {
  const handle = await open(full, constants.O_RDONLY | constants.O_DIRECTORY).catch(rethrow('open', full));
  try {
    await handle.sync().catch((error: unknown) => {
      // Some file systems cannot sync directories (9p, shared folders of virtual machines). There is no way to make
      // their entries more durable, so the error is ignored.
      if (codeOf(error) !== 'EINVAL') rethrow('sync', full)(error);
    });
  } finally {
    await handle.close();
  }
}

function codeOf(error: unknown): string | undefined {
  return error instanceof Error && 'code' in error ? String(error.code) : undefined;
}

/** Returns a handler for `.catch` that throws the KontikiError for an errno: what was tried, what happened and what helps. */
function rethrow(verb: string, full: string, onlyReads = false): (error: unknown) => never {
  return (error) => {
    if (error instanceof KontikiError) throw error;
    const tried = `could not ${verb} ${full}`;
    switch (codeOf(error)) {
      case 'ENOSPC':
      case 'EDQUOT':
        throw new KontikiError('DISK_FULL', `${tried}: the disk or quota is full; free space there`, 'later', error);
      case 'EROFS':
        throw new KontikiError(
          'DISK_PERMISSION',
          `${tried}: the file system is read-only; the kernel remounts it after a disk error; see dmesg`,
          'never',
          error,
        );
      case 'EACCES':
      case 'EPERM': {
        const right = onlyReads ? 'read access' : 'write access or choose another data directory';
        const remedy = `give user ${process.getuid?.() ?? ''} ${right}`;
        throw new KontikiError('DISK_PERMISSION', `${tried}: ${errorMessageOf(error)}; ${remedy}`, 'never', error);
      }
      case 'ENOENT':
      case 'ENOTDIR':
        throw new KontikiError('DISK_NOT_FOUND', `${tried}: there is no such file or directory`, 'never', error);
      case 'EMFILE':
      case 'ENFILE':
        throw new KontikiError('DISK_IO', `${tried}: too many open files; raise the limit (ulimit -n)`, 'later', error);
      default:
        throw new KontikiError(
          'DISK_IO',
          `${tried}: ${errorMessageOf(error)}; check the disk and the kernel's log`,
          'never',
          error,
        );
    }
  };
}
