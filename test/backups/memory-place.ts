/** An in-memory backup destination, and the key that the fixtures were encrypted with. */
import { promisify } from 'node:util';
import { zstdCompress, zstdDecompress } from 'node:zlib';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { backupAbsentError, type BackupFileStore, type BackupTarget } from '#src/backups/places/target.ts';
import type { CompressionCodec } from '#src/backups/format/sealed-files.ts';
import { deriveVolumeBackupKey, type VolumeBackupStore } from '#src/backups/format/volumes.ts';

export const crypto = createCrypto();
export const compression: CompressionCodec = {
  pack: async (bytes) => await promisify(zstdCompress)(bytes),
  unpack: async (bytes) => await promisify(zstdDecompress)(bytes),
};
export const key = deriveVolumeBackupKey('ab'.repeat(32), 'k1', 'v', crypto);
export const FOLDER = 'kontiki-c-volumes/v';

export function memoryPlace(files: Map<string, Uint8Array>): BackupFileStore {
  return {
    place: 'memory',
    put: (name, bytes) => Promise.resolve(void files.set(name, bytes.slice())),
    open(name) {
      const bytes = files.get(name);
      if (bytes === undefined) return Promise.reject(new Error(`there is no ${name}`));
      return Promise.resolve({
        size: bytes.length,
        read: (at, length) => Promise.resolve(bytes.subarray(at, at + length)),
      });
    },
    names: (folder) =>
      Promise.resolve(
        [...files.keys()].flatMap((name) => (name.startsWith(`${folder}/`) ? [name.slice(folder.length + 1)] : [])),
      ),
    sizes(folder, suffix) {
      const found = [...files].filter(([name]) => name.startsWith(`${folder}/`) && name.endsWith(suffix));
      return Promise.resolve(new Map(found.map(([name, { length }]) => [name.slice(folder.length + 1), length])));
    },
    remove: (name) => Promise.resolve(void files.delete(name)),
  };
}

export const memoryStore = (files: Map<string, Uint8Array>): VolumeBackupStore => ({
  place: memoryPlace(files),
  folder: FOLDER,
  crypto,
  key,
  compression,
});

/** A whole destination in memory. `reads` counts the files that were opened. */
export function memoryTarget(files: Map<string, Uint8Array>): BackupTarget & { reads: number } {
  const store = memoryPlace(files);
  const firstParts = (paths: string[]): string[] => [...new Set(paths.map((path) => path.split('/')[0]!))];
  const target: BackupTarget & { reads: number } = {
    ...store,
    reads: 0,
    open(name) {
      target.reads += 1;
      return files.has(name) ? store.open(name) : Promise.reject(backupAbsentError('memory', name));
    },
    names: async (folder) => firstParts(await store.names(folder)),
    list: () => Promise.resolve(firstParts([...files.keys()])),
    write: async (name, chunks) => files.set(name, Buffer.concat(await Array.fromAsync(chunks))).get(name)!.length,
    sweep: () => Promise.resolve(),
  };
  return target;
}
