/**
 * Helpers for 1 MiB regions in sparse files: reading a region, finding the blocks in which two regions differ, and
 * writing such blocks.
 */
import type { VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';

/**
 * The unit of comparison. Blocks that are zero, or equal in both snapshots, are not sent, so a small change does not
 * cost an entire region.
 */
const BLOCK_BYTES = 64 * 1024;
const ZEROS = Buffer.alloc(BLOCK_BYTES);

export async function readVolumeRegion(file: VolumeFileHandle, region: number): Promise<Buffer> {
  const buffer = Buffer.alloc(VOLUME_REGION_BYTES);
  // Anything past the end of the file reads as zeros.
  for (let at = 0; at < VOLUME_REGION_BYTES;) {
    const bytesRead = await counted((done) => file.read(buffer.subarray(at), region * VOLUME_REGION_BYTES + at, done));
    if (bytesRead === 0) break;
    at += bytesRead;
  }
  return buffer;
}

export async function writeExtentsToFile(file: VolumeFileHandle, parts: Iterable<VolumeExtent>): Promise<void> {
  for (const { offset, bytes } of parts)
    for (let at = 0; at < bytes.length;)
      at += await counted((done) => file.write(bytes.subarray(at), offset + at, done));
}

export async function syncFile(file: VolumeFileHandle): Promise<void> {
  await counted((done) => file.sync((error) => done(error, 0)));
}

const counted = (begin: (done: (error: Error | null, count: number) => void) => void): Promise<number> =>
  new Promise((resolve, reject) => begin((error, count) => (error === null ? resolve(count) : reject(error))));

/** Yields the blocks that differ from `before`, or from zeros if it is undefined. Adjacent blocks are merged. */
export function* differingBlocks(content: Buffer, before: Buffer | undefined, offset: number): Generator<VolumeExtent> {
  let from: number | undefined;
  for (let at = 0; at <= content.length; at += BLOCK_BYTES) {
    const block = content.subarray(at, at + BLOCK_BYTES);
    const isSame = block.length === 0 || block.equals(before?.subarray(at, at + BLOCK_BYTES) ?? ZEROS);
    if (!isSame) from ??= at;
    else if (from !== undefined) {
      yield { offset: offset + from, bytes: content.subarray(from, at) };
      from = undefined;
    }
  }
}
