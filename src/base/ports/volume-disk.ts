/**
 * The files of the volume process. Real: `drivers/volume-disk.ts`; simulated: `lab/sim/volumes/process/disk.ts`.
 * It differs from the `Disk` port in what the path of each request needs: callbacks and blocking calls instead of promises, buffers of the
 * caller, and sparse files. Paths are absolute.
 *
 * What a power cut may do: bytes that no completed sync covers may be lost, in any combination of 4 KiB pages. A change of a name is durable
 * only after `syncFolder` of its folder. A killed process loses nothing.
 * Errors carry the system's name for them in `code`.
 */

export interface SystemError extends Error {
  code?: string | undefined;
}

export interface FileFacts {
  bytes: number;
  /** Holes take no space. */
  usedBytes: number;
  modifiedMs: number;
  /** Equal for two names, or a name and an open file, if they are the same file. */
  identity: string;
  /** Stays through renames and reboots. A copy of the file has another one, even under the same name. */
  lastingIdentity: string;
}

/** An open file stays usable when it is renamed or deleted. Buffers must not change until the call has finished. */
export interface OpenFile {
  /** `count` is smaller than the buffer at the end of the file. */
  read(into: Uint8Array, at: number, done: (error: SystemError | null, count: number) => void): void;
  readSync(into: Uint8Array, at: number): number;
  /** `count` may be smaller than the data. The next attempt then says why. */
  write(data: Uint8Array, at: number, done: (error: SystemError | null, count: number) => void): void;
  writeSync(data: Uint8Array, at: number): number;
  /** Makes all finished writes durable. After a failure they may be lost, even if the next sync succeeds. */
  sync(done: (error: SystemError | null) => void): void;
  syncSync(): void;
  /** Turns a range into zeros that take no space. False where the file system cannot. */
  punchHole(at: number, length: number): boolean;
  stat(): Promise<FileFacts>;
  close(): Promise<void>;
}

/**
 * `existing` fails if there is no file, `new` if there is one, and `any` creates it if needed. `durable` is like `existing`, and each write
 * is durable when it finishes.
 */
export type OpenMode = 'existing' | 'new' | 'any' | 'durable';

export interface VolumeDisk {
  /** Changes when the machine boots, after which unsynced data may be gone. */
  bootId(): string;
  open(path: string, mode: OpenMode): Promise<OpenFile>;
  exists(path: string): boolean;
  stat(path: string): Promise<FileFacts>;
  /** The size of the file system that has this path, and what is free of it. */
  space(path: string): Promise<{ freeBytes: number; totalBytes: number }>;
  /** The names in a folder, sorted. */
  list(folder: string): Promise<string[]>;
  readFile(path: string): Promise<Buffer>;
  /** Creates or replaces the content. With `flush` the content is durable afterwards, but not yet a new name. */
  writeFile(path: string, content: Uint8Array | string, options?: { flush: boolean }): Promise<void>;
  truncate(path: string, bytes: number): Promise<void>;
  setModified(path: string, ms: number): Promise<void>;
  /** Creates missing parents too. Nothing happens if it exists. */
  makeFolder(path: string): Promise<void>;
  syncFolder(path: string): Promise<void>;
  /** Replaces a file or an empty folder. */
  rename(from: string, to: string): Promise<void>;
  /** Gives a file a second name. */
  link(from: string, to: string): Promise<void>;
  /** Removes a file, or a folder with its content. Nothing happens if it is missing. */
  remove(path: string): Promise<void>;
  removeEmptyFolder(path: string): Promise<void>;
}

/**
 * What the real driver fails with, as `operation CODE`. The blocking calls fail as the others do. Besides, every call with a path can fail
 * with EIO, and every call that creates a name with ENOSPC.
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
