/**
 * The file system port of the volume process. Real driver: `drivers/volume-disk.ts`; simulated:
 * `lab/sim/volumes/process/disk.ts`. Unlike the `Disk` port, it offers what the I/O path of a volume needs: callbacks
 * and blocking calls instead of promises, caller-supplied buffers, and sparse files. Paths are absolute.
 *
 * After a power failure, any bytes not covered by a completed sync may be lost, in any combination of 4 KiB pages. A
 * change to a directory entry is durable only after `syncFolder` on its directory. Killing the process loses nothing.
 * Errors carry the system error name, such as ENOENT, in `code`.
 */

export interface SystemError extends Error {
  code?: string | undefined;
}

export interface VolumeFileStat {
  bytes: number;
  /** The disk space that the file occupies, not counting holes. */
  usedBytes: number;
  modifiedMs: number;
  /** A file identifier that is equal for two paths, or a path and an open file, if they refer to the same file. */
  identity: string;
  /**
   * A file identifier that survives renames and reboots. A copy of the file gets a different identifier, even under the
   * same name.
   */
  lastingIdentity: string;
}

/** An open file stays usable when it is renamed or deleted. Buffers must not change until the call has finished. */
export interface VolumeFileHandle {
  /** Reads at an offset. At the end of the file, `count` is smaller than the buffer. */
  read(into: Uint8Array, at: number, done: (error: SystemError | null, count: number) => void): void;
  readSync(into: Uint8Array, at: number): number;
  /** Writes at an offset. `count` may be less than the data length; the next write then fails with the cause. */
  write(data: Uint8Array, at: number, done: (error: SystemError | null, count: number) => void): void;
  writeSync(data: Uint8Array, at: number): number;
  /** Makes all finished writes durable. After a failure they may be lost, even if the next sync succeeds. */
  sync(done: (error: SystemError | null) => void): void;
  syncSync(): void;
  /** Deallocates a byte range so that it reads as zeros. Returns false if the file system does not support this. */
  punchHole(at: number, length: number): boolean;
  stat(): Promise<VolumeFileStat>;
  close(): Promise<void>;
}

/**
 * How a file is opened. `existing` fails if the file is missing, `new` fails if it exists, and `any` creates it if
 * needed. `durable` is like `existing`, and each write is durable when it finishes.
 */
export type VolumeFileOpenMode = 'existing' | 'new' | 'any' | 'durable';

export interface VolumeDisk {
  /** Returns an id that changes at every boot of the machine. After a reboot, unsynced data may be lost. */
  bootId(): string;
  open(path: string, mode: VolumeFileOpenMode): Promise<VolumeFileHandle>;
  exists(path: string): boolean;
  stat(path: string): Promise<VolumeFileStat>;
  /** Returns the total and free bytes of the file system that contains the path. */
  space(path: string): Promise<{ freeBytes: number; totalBytes: number }>;
  /** The names in a folder, sorted. */
  list(folder: string): Promise<string[]>;
  readFile(path: string): Promise<Buffer>;
  /**
   * Creates a file or replaces its content. With `flush` the content is durable afterwards, but the directory entry of
   * a new file is not.
   */
  writeFile(path: string, content: Uint8Array | string, options?: { flush: boolean }): Promise<void>;
  truncate(path: string, bytes: number): Promise<void>;
  setModified(path: string, ms: number): Promise<void>;
  /** Creates a directory and any missing parents. Does nothing if it exists. */
  makeFolder(path: string): Promise<void>;
  syncFolder(path: string): Promise<void>;
  /** Renames a file or directory, replacing a file or an empty directory at `to`. */
  rename(from: string, to: string): Promise<void>;
  /** Creates a hard link. */
  link(from: string, to: string): Promise<void>;
  /** Removes a file, or a folder with its content. Nothing happens if it is missing. */
  remove(path: string): Promise<void>;
  removeEmptyFolder(path: string): Promise<void>;
}

/**
 * The errors that the real driver can produce, as `operation CODE`. Blocking calls fail like their asynchronous
 * versions. In addition, every call with a path can fail with EIO, and every call that creates a directory entry can
 * fail with ENOSPC.
 */
export const VOLUME_DISK_FAILURES = [
  'open ENOENT',
  'open EEXIST',
  'open EISDIR',
  'stat ENOENT',
  'stat ENOTDIR',
  'list ENOENT',
  'list ENOTDIR',
  'readFile ENOENT',
  'readFile EIO',
  'writeFile ENOSPC',
  'syncFolder ENOENT',
  'rename ENOENT',
  'rename ENOTEMPTY',
  'link EEXIST',
  'removeEmptyFolder ENOTEMPTY',
  'read EIO',
  'read EBADF',
  'write EIO',
  'write ENOSPC',
  'sync EIO',
] as const;
