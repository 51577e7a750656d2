/**
 * The file system port of the volume process. Real driver: `drivers/volume-disk.ts`; simulated:
 * `search/worlds/volumes/process/disk.ts`. Unlike the `Disk` port, it offers what the I/O path of a volume needs: callbacks
 * instead of promises, caller-supplied buffers, and sparse files. Paths are absolute. No call blocks, because a disk may
 * hang while the volumes go on with their other copies.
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
  /**
   * Fills the buffer at once, if that needs nothing from the disk. Returns false otherwise, and may always do so. The
   * buffer then has any content.
   */
  readCached(into: Uint8Array, at: number): boolean;
  /** Makes all finished writes durable. After a failure they may be lost, even if the next sync succeeds. */
  sync(done: (error: SystemError | null) => void): void;
  stat(): Promise<VolumeFileStat>;
  close(): Promise<void>;
}

/** Writes `data`, or this number of zeros. Zeros free the disk space where the file system supports that. */
export type VolumeFileWrite = { file: VolumeFileHandle; at: number } & ({ data: Uint8Array } | { zeros: number });

/** A write, or a `sync` of the file. */
export type VolumeFileCall = VolumeFileWrite | { file: VolumeFileHandle; isSync: true };

/**
 * How a file is opened. `existing` fails if the file is missing, `new` fails if it exists, and `any` creates it if
 * needed.
 */
export type VolumeFileOpenMode = 'existing' | 'new' | 'any';

export interface VolumeDisk {
  /** Returns an id that changes at every boot of the machine. After a reboot, unsynced data may be lost. */
  bootId(): string;
  /** `readCached` succeeds only on a file that was opened with `hasCachedReads`. */
  open(path: string, mode: VolumeFileOpenMode, options?: { hasCachedReads: boolean }): Promise<VolumeFileHandle>;
  /**
   * Carries out the calls in order, and stops at the first that fails, which may be done in part. `finished` is the
   * number of those that have succeeded. If the process is killed, no call has begun before the previous one had finished.
   */
  write(calls: readonly VolumeFileCall[], done: (error: SystemError | null, finished: number) => void): void;
  /** Whether a `write` that includes a sync would begin at once. If not, a separate `sync` is faster. */
  canSyncWithWrites(): boolean;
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
