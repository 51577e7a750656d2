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
import { DiskThread } from './volume-disk-thread.ts';
import { type PageCache, pageCacheFor } from './volume-page-cache.ts';
import { READ_AHEAD_BYTES, ReadAhead } from './volume-read-ahead.ts';

const FILE_MODE = 0o600;
const FOLDER_MODE = 0o700;
/** The unit of `blocks` in stat(2). */
const BLOCK_BYTES = 512;

const openFile = promisify(fs.open);
const closeFile = promisify(fs.close);

const { O_CREAT, O_EXCL, O_RDWR } = fs.constants;
const FLAGS: Record<VolumeFileOpenMode, number> = {
  existing: O_RDWR,
  new: O_RDWR | O_CREAT | O_EXCL,
  any: O_RDWR | O_CREAT,
};

/**
 * The size of Node's thread pool in the volume process. Reads and syncs leave some of its threads free, because a hung
 * disk would otherwise take them all, and no volume could be mounted or unmounted.
 */
export const VOLUME_THREAD_POOL_SIZE = 16;
const FILE_CALLS_MAX = VOLUME_THREAD_POOL_SIZE - 4;

/** The sync thread exits after one to two of these periods without a call. */
const SYNC_THREAD_IDLE_MS = 30_000;

/** Writes have a thread of their own, so that a long sync delays none of another volume. */
const writeThread = new DiskThread();
const syncThread = new DiskThread();
let syncThreadUse: { isRecent: boolean } | undefined;

function keepSyncThread(): void {
  if (syncThreadUse !== undefined) {
    syncThreadUse.isRecent = true;
    return;
  }
  const use: { isRecent: boolean } = { isRecent: true };
  syncThreadUse = use;
  syncThread.start();
  const timer = setInterval(() => {
    if (!use.isRecent && syncThread.stopIfFree()) {
      clearInterval(timer);
      syncThreadUse = undefined;
    }
    use.isRecent = false;
  }, SYNC_THREAD_IDLE_MS).unref();
}

export const volumeDisk: VolumeDisk = {
  bootId: () => fs.readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim(),
  async open(path, mode, options) {
    const descriptor = await openFile(path, FLAGS[mode], FILE_MODE);
    return new SystemFile(descriptor, options?.hasCachedReads === true ? pageCacheFor(descriptor) : undefined);
  },
  write(calls, done) {
    const hasSync = calls.some((call) => 'isSync' in call);
    if (hasSync) keepSyncThread();
    (hasSync ? syncThread : writeThread).submit(
      calls.map((call) => ({ descriptor: (call.file as SystemFile).acquire(), call })),
      (error, finished) => {
        for (const { file } of calls) (file as SystemFile).release();
        done(error, finished);
      },
    );
  },
  canSyncWithWrites() {
    keepSyncThread();
    return syncThread.isFree;
  },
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

/** The number of reads and syncs in the thread pool, and those that wait for a thread. */
let fileCalls = 0;
const waitingCalls: (() => void)[] = [];
/** The target of all read-ahead, which is only meant to fill the page cache. */
let discardedBytes: WeakRef<Buffer> | undefined;

/**
 * An invalid descriptor that replaces a closed one, so that late calls fail with EBADF. The system reuses the real
 * number for the next file.
 */
const CLOSED = 2 ** 31 - 1;

class SystemFile implements VolumeFileHandle {
  #descriptor: number;
  /** The number of unfinished calls. The descriptor stays open until they have finished. */
  #running = 0;
  #idle: (() => void) | undefined;
  readonly #pageCache: PageCache | undefined;
  readonly #ahead = new ReadAhead();

  constructor(descriptor: number, pageCache: PageCache | undefined) {
    this.#descriptor = descriptor;
    this.#pageCache = pageCache;
  }

  /** Returns the descriptor, which stays open until `release` is called. */
  acquire(): number {
    this.#running += 1;
    return this.#descriptor;
  }

  release(): void {
    this.#running -= 1;
    if (this.#running === 0) this.#idle?.();
  }

  read(into: Uint8Array, at: number, done: (error: SystemError | null, count: number) => void): void {
    this.#inPool((descriptor, ended) => fs.read(descriptor, into, 0, into.length, at, ended), done);
    this.#readAhead(at, into.length);
  }

  readCached(into: Uint8Array, at: number): boolean {
    if (this.#pageCache?.read(this.#descriptor, into, at) !== true) return false;
    this.#readAhead(at, into.length);
    return true;
  }

  #readAhead(at: number, length: number): void {
    const from = this.#pageCache && this.#ahead.after(at, length);
    if (from === undefined || fileCalls >= FILE_CALLS_MAX / 2) return;
    if (this.#pageCache!.has(this.#descriptor, from, READ_AHEAD_BYTES)) return;
    const into = discardedBytes?.deref() ?? Buffer.allocUnsafeSlow(READ_AHEAD_BYTES);
    discardedBytes = new WeakRef(into);
    // An error shows when the bytes are needed.
    this.#inPool(
      (descriptor, ended) => fs.read(descriptor, into, 0, into.length, from, ended),
      () => undefined,
    );
  }

  sync(done: (error: SystemError | null) => void): void {
    this.#inPool(fs.fdatasync, done);
  }

  #inPool(
    call: (descriptor: number, ended: (error: SystemError | null, count?: number) => void) => void,
    done: (error: SystemError | null, count: number) => void,
  ): void {
    const descriptor = this.acquire();
    const begin = (): void => {
      fileCalls += 1;
      call(descriptor, (error, count = 0) => {
        fileCalls -= 1;
        waitingCalls.shift()?.();
        this.release();
        done(error, count);
      });
    };
    if (fileCalls < FILE_CALLS_MAX) begin();
    else waitingCalls.push(begin);
  }

  async stat(): Promise<VolumeFileStat> {
    return factsOf(await promisify(fs.fstat)(this.#descriptor));
  }

  async close(): Promise<void> {
    const descriptor = this.#descriptor;
    if (descriptor === CLOSED) return;
    this.#descriptor = CLOSED;
    if (this.#running > 0) await new Promise<void>((resolve) => (this.#idle = resolve));
    await closeFile(descriptor);
  }
}
