/** Implements the VolumeDisk port on the machine's file system. Only the owner may read what it creates. */
import * as fs from 'node:fs';
import * as files from 'node:fs/promises';
import { promisify } from 'node:util';
import type {
  SystemError,
  VolumeDisk,
  VolumeFileHandle,
  VolumeFileOpenMode,
  VolumeFileStat,
} from '#src/base/ports/volume-disk.ts';
import { loadFfi, type ForeignFunction } from './system/ffi.ts';

const FILE_MODE = 0o600;
const FOLDER_MODE = 0o700;
/** The unit of `blocks` in stat(2). */
const BLOCK_BYTES = 512;

const { O_CREAT, O_DSYNC, O_EXCL, O_RDWR } = fs.constants;
const FLAGS: Record<VolumeFileOpenMode, number> = {
  existing: O_RDWR,
  new: O_RDWR | O_CREAT | O_EXCL,
  any: O_RDWR | O_CREAT,
  durable: O_RDWR | O_DSYNC,
};

export const volumeDisk: VolumeDisk = {
  bootId: () => fs.readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim(),
  open: async (path, mode) => new SystemFile(await promisify(fs.open)(path, FLAGS[mode], FILE_MODE)),
  exists: (path) => fs.existsSync(path),
  stat: async (path) => factsOf(await files.stat(path)),
  async space(path) {
    const { bavail, blocks, bsize } = await files.statfs(path);
    return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
  },
  list: async (folder) => (await files.readdir(folder)).sort(),
  readFile: (path) => files.readFile(path),
  writeFile: (path, content, options) => files.writeFile(path, content, { mode: FILE_MODE, ...options }),
  truncate: (path, bytes) => files.truncate(path, bytes),
  setModified: (path, ms) => files.utimes(path, ms / 1000, ms / 1000),
  makeFolder: async (path) => void (await files.mkdir(path, { recursive: true, mode: FOLDER_MODE })),
  async syncFolder(path) {
    await using folder = await files.open(path);
    await folder.sync();
  },
  rename: (from, to) => files.rename(from, to),
  link: (from, to) => files.link(from, to),
  remove: (path) => files.rm(path, { recursive: true, force: true }),
  removeEmptyFolder: (path) => files.rmdir(path),
};

function factsOf({ size, blocks, mtimeMs, birthtimeMs, dev, ino }: fs.Stats): VolumeFileStat {
  return {
    bytes: size,
    usedBytes: blocks * BLOCK_BYTES,
    modifiedMs: mtimeMs,
    identity: `${dev}/${ino}`,
    // The file identity is the inode number plus the creation time, because device numbers change between boots and a
    // new file often reuses a deleted file's inode number.
    lastingIdentity: `${ino}/${birthtimeMs}`,
  };
}

/** The fallocate(2) flags KEEP_SIZE and PUNCH_HOLE. */
const KEEP_AND_PUNCH = 3;
let fallocate: ForeignFunction | false | undefined;

/**
 * An invalid descriptor that replaces a closed one, so that late calls fail with EBADF. The system reuses the real
 * number for the next file.
 */
const CLOSED = 2 ** 31 - 1;

class SystemFile implements VolumeFileHandle {
  #descriptor: number;
  /** The number of calls running in the thread pool. The descriptor stays open until they have finished. */
  #running = 0;
  #idle: (() => void) | undefined;

  constructor(descriptor: number) {
    this.#descriptor = descriptor;
  }

  read(into: Uint8Array, at: number, done: (error: SystemError | null, count: number) => void): void {
    fs.read(this.#descriptor, into, 0, into.length, at, this.#counted(done));
  }

  readSync(into: Uint8Array, at: number): number {
    return fs.readSync(this.#descriptor, into, 0, into.length, at);
  }

  write(data: Uint8Array, at: number, done: (error: SystemError | null, count: number) => void): void {
    fs.write(this.#descriptor, data, 0, data.length, at, this.#counted(done));
  }

  writeSync(data: Uint8Array, at: number): number {
    return fs.writeSync(this.#descriptor, data, 0, data.length, at);
  }

  sync(done: (error: SystemError | null) => void): void {
    fs.fdatasync(this.#descriptor, this.#counted(done));
  }

  syncSync(): void {
    fs.fdatasyncSync(this.#descriptor);
  }

  #counted(
    done: (error: SystemError | null, count: number) => void,
  ): (error: SystemError | null, count?: number) => void {
    this.#running += 1;
    return (error, count = 0) => {
      this.#running -= 1;
      if (this.#running === 0) this.#idle?.();
      done(error, count);
    };
  }

  punchHole(at: number, length: number): boolean {
    if (fallocate === false) return false;
    try {
      const about = { fallocate: { arguments: ['int32', 'int32', 'int64', 'int64'], return: 'int32' } };
      fallocate ??= loadFfi().dlopen(null, about).functions['fallocate']!;
      return Number(fallocate(this.#descriptor, KEEP_AND_PUNCH, BigInt(at), BigInt(length))) === 0;
    } catch {
      fallocate = false;
      return false;
    }
  }

  async stat(): Promise<VolumeFileStat> {
    return factsOf(await promisify(fs.fstat)(this.#descriptor));
  }

  async close(): Promise<void> {
    const descriptor = this.#descriptor;
    if (descriptor === CLOSED) return;
    this.#descriptor = CLOSED;
    if (this.#running > 0) await new Promise<void>((resolve) => (this.#idle = resolve));
    await promisify(fs.close)(descriptor);
  }
}
