/**
 * The disk port: files under one data directory. Paths are relative to it, '/'-separated, without '..'.
 * Crash model: anything written and not yet covered by a completed `sync` may be lost, torn at 512-byte sectors, or
 * persisted out of order. A name changed by open, rename or remove is durable only after `syncDirectory` of its parent.
 * @throws DISK_FULL, DISK_IO (fatal for the file: never retry on the same handle), DISK_NOT_FOUND, DISK_PERMISSION,
 * DISK_LOCKED.
 */
import type { KontikiError } from '#src/base/errors.ts';

export interface DiskFile {
  readonly path: string;
  size(): Promise<number>;
  /** Positional write of the concatenated chunks. The bytes must not be changed until it resolves. */
  write(offset: number, chunks: Uint8Array[]): Promise<void>;
  /** fdatasync: all completed writes are durable when it resolves. */
  sync(): Promise<void>;
  /** Up to `length` bytes; fewer at the end of the file. The caller owns the whole buffer behind them. */
  read(offset: number, length: number): Promise<Uint8Array>;
  truncate(size: number): Promise<void>;
  close(): Promise<void>;
}

export interface RunningHash {
  update(bytes: Uint8Array): void;
  digest(): Uint8Array;
}

export interface Disk {
  /**
   * Opens a file. With `create`, a missing file is created, but its parents must exist. With `readOnly`, it needs no right
   * to write, and must not be written.
   * @throws DISK_NOT_FOUND.
   */
  open(path: string, options?: { create?: boolean; readOnly?: boolean }): Promise<DiskFile>;
  exists(path: string): Promise<boolean>;
  /** The names (not paths) in a directory, sorted; [] when it does not exist. */
  list(directory: string): Promise<string[]>;
  makeDirectory(directory: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  /** Removes a file, if it exists. */
  remove(path: string): Promise<void>;
  syncDirectory(directory: string): Promise<void>;
  /**
   * Creates an incremental SHA-256 for file contents. Absent if the machine has no implementation that is faster than
   * src/base/sha256.ts.
   */
  sha256?(): RunningHash;
  /** Bytes still free on the file system. */
  freeBytes(): Promise<number>;
  /**
   * Locks the data directory for this process until it exits. `lost` is called if the directory is removed meanwhile,
   * since further writes would be lost.
   * @throws DISK_LOCKED, which names the holder's pid.
   */
  lock(lost?: (fault: KontikiError) => void): Promise<void>;
}
