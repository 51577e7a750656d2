/** An in-memory backup destination, and the key that the fixtures were encrypted with. */
import { promisify } from 'node:util';
import { zstdCompress, zstdDecompress } from 'node:zlib';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import type { BackupFileStore } from '#src/backups/target.ts';
import { deriveVolumeBackupKey, type CompressionCodec, type VolumeBackupStore } from '#src/backups/volumes.ts';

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
