/** A directory as the destination of backups. */
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { freeBuffer } from '#src/base/free-buffer.ts';
import { mapAhead } from '#src/base/map-ahead.ts';
import { ownNameTestOf } from './own-names.ts';
import { type BackupTarget, verifyWrittenBackup, backupAbsentError, PLACE_CALLS_AT_ONCE } from './target.ts';

const PARTIAL = '.partial';
/** The files in one call of `measure`. It keeps the messages to another process small. */
const MEASURED_FILES_MAX = 1024;
const FREED_BYTES_MIN = 256 * 1024;

/** What backups need of a Disk. One that is in another process has `put`, which runs `putBackupFile` there. */
export interface BackupFolderDisk extends Omit<Disk, 'lock' | 'freeBytes'>, Partial<Pick<BackupTarget, 'put'>> {
  /** Returns the size of each file without opening it; undefined if it is absent. */
  measure?: (paths: string[]) => Promise<(number | undefined)[]>;
}

/** Stores backups as files in a directory. A file has the suffix `.partial` until it has been read back. */
export function createDirectoryBackupTarget(disk: BackupFolderDisk, path: string): BackupTarget {
  async function withFile<T>(name: string, work: (file: DiskFile) => Promise<T>): Promise<T> {
    const file = await disk.open(name, { readOnly: true });
    try {
      return await work(file);
    } finally {
      await file.close();
    }
  }
  async function names(folder: string): Promise<string[]> {
    try {
      return (await disk.list(folder)).filter(ownNameTestOf(folder));
    } catch (error) {
      // It is somebody's file with the name of a folder.
      if (isKontikiError(error, 'DISK_NOT_FOUND')) return [];
      throw error;
    }
  }
  const sizeOf = (name: string): Promise<number | undefined> =>
    withFile(name, (file) => file.size()).catch((error: unknown) => {
      if (isKontikiError(error, 'DISK_NOT_FOUND')) return undefined;
      throw error;
    });
  const measure = disk.measure ?? ((paths) => Array.fromAsync(mapAhead(paths, PLACE_CALLS_AT_ONCE, sizeOf)));
  return {
    place: path,
    async write(name, chunks) {
      await disk.makeDirectory('');
      const aside = name + PARTIAL;
      try {
        const file = await disk.open(aside, { create: true });
        let size = 0;
        try {
          await file.truncate(0);
          for await (const chunk of chunks) {
            await file.write(size, [chunk]);
            size += chunk.length;
          }
          await file.sync();
          await verifyWrittenBackup({ size: await file.size(), read: (offset, length) => file.read(offset, length) });
        } finally {
          await file.close();
        }
        await disk.rename(aside, name);
        await disk.syncDirectory('');
        return size;
      } catch (error) {
        // Ignore a failed removal, because the original error is more useful. The next backup removes leftovers.
        await disk.remove(aside).catch(() => undefined);
        throw error;
      }
    },
    list: async () => (await disk.list('')).filter((name) => !name.endsWith(PARTIAL)),
    put: disk.put ?? ((name, bytes) => putBackupFile(disk, { folder: path, name }, bytes)),
    async open(name) {
      if (!(await disk.exists(name))) throw backupAbsentError(path, name);
      return {
        size: await withFile(name, (file) => file.size()),
        read: async (offset, length) => await withFile(name, (file) => file.read(offset, length)),
      };
    },
    names,
    async sizes(folder, suffix, callsMax = Infinity) {
      const listed = (await names(folder)).filter((one) => one.endsWith(suffix));
      if (listed.length > callsMax) return new Map(listed.map((name) => [name, Number.NaN]));
      const sizes = new Map<string, number>();
      for (let first = 0; first < listed.length; first += MEASURED_FILES_MAX) {
        const some = listed.slice(first, first + MEASURED_FILES_MAX);
        const found = await measure(some.map((name) => `${folder}/${name}`));
        // A file may have been pruned since the listing.
        for (const [at, size] of found.entries()) if (size !== undefined) sizes.set(some[at]!, size);
      }
      return sizes;
    },
    async remove(name) {
      await disk.remove(name);
      await disk.syncDirectory(name.slice(0, Math.max(0, name.lastIndexOf('/'))));
    },
    async sweep(isOurs) {
      for (const name of await disk.list(''))
        if (name.endsWith(PARTIAL) && isOurs(name.slice(0, -PARTIAL.length))) await disk.remove(name);
    },
  };
}

/** Writes a file atomically, and reads it back before it gets its name. `folder` is the disk's path, for messages. */
export async function putBackupFile(
  disk: BackupFolderDisk,
  { folder, name }: { folder: string; name: string },
  bytes: Uint8Array,
): Promise<void> {
  const parent = name.slice(0, Math.max(0, name.lastIndexOf('/')));
  await disk.makeDirectory(parent);
  const aside = name + PARTIAL;
  const file = await disk.open(aside, { create: true });
  try {
    await file.truncate(0);
    await file.write(0, [bytes]);
    await file.sync();
    const written = await file.read(0, bytes.length);
    if (Buffer.compare(written, bytes) !== 0)
      throw new KontikiError('BACKUP_BROKEN', `${folder}/${name} differs from what was written`, 'later');
    if (written.length >= FREED_BYTES_MIN) freeBuffer(written);
  } finally {
    await file.close();
  }
  await disk.rename(aside, name);
  await disk.syncDirectory(parent);
}
