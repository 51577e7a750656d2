/** zstd compression, which runs in the thread pool and is fast enough for a whole disk. */
import { promisify } from 'node:util';
import { zstdCompress, zstdDecompress } from 'node:zlib';

export const ZSTD_COMPRESSION = {
  // Each chunk of output is a task of its own in the pool, and the default is only 16 KiB.
  pack: async (bytes: Uint8Array): Promise<Uint8Array> =>
    await promisify(zstdCompress)(bytes, { chunkSize: 256 * 1024 }),
  unpack: async (bytes: Uint8Array, maxOutputLength: number): Promise<Uint8Array> =>
    await promisify(zstdDecompress)(bytes, { maxOutputLength }),
};
