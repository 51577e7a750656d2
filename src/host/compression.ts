/** zstd compression, which runs in the thread pool and is fast enough for a whole disk. */
import { promisify } from 'node:util';
import { constants, zstdCompress, zstdDecompress } from 'node:zlib';
import { freeBuffer } from '#src/base/free-buffer.ts';
import { keepFreedMemoryWhileStreaming } from './malloc.ts';

/** A buffer of this size is no slice of Node's shared pool. */
const LARGE_BYTES = 256 * 1024;
/** A little more than a pack of a volume. */
const OUTPUT_BYTES_MAX = 8 * 1024 * 1024 + LARGE_BYTES;

/** On a database's files, this level takes a third less time than the default, for 2 to 3 % more bytes. */
const LEVEL = 2;

/** Each chunk of output is a task of its own in the pool, and several are copied once more, so one should take all. */
const chunkSizeFor = (bytes: number): number => Math.min(OUTPUT_BYTES_MAX, bytes + 64 * 1024);

export const ZSTD_COMPRESSION = {
  // Told that this is all, zstd reads the input where it is, which saves a third of the time.
  pack: async (bytes: Uint8Array): Promise<Uint8Array> =>
    await promisify(zstdCompress)(bytes, {
      chunkSize: chunkSizeFor(bytes.length),
      flush: constants.ZSTD_e_end,
      params: { [constants.ZSTD_c_compressionLevel]: LEVEL },
    }),
  unpack: async (bytes: Uint8Array, maxOutputLength: number): Promise<Uint8Array> =>
    await promisify(zstdDecompress)(bytes, { maxOutputLength, chunkSize: chunkSizeFor(bytes.length * 256) }),
  free(bytes: Uint8Array): void {
    if (bytes.buffer.byteLength < LARGE_BYTES) return;
    // The next pack needs buffers of the same sizes.
    if (bytes.length >= LARGE_BYTES) keepFreedMemoryWhileStreaming();
    freeBuffer(bytes);
  },
};
