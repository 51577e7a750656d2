/** Regions of 1 MiB in sparse files: read one, find the blocks in which two differ, write such blocks. */
import type { FileHandle } from 'node:fs/promises';
import type { Piece } from '#src/base/ports/volume-process.ts';
import { REGION_BYTES } from '#src/volumes/replication/messages.ts';

/** Blocks that are zero, or equal in both snapshots, are not sent, so a small change does not cost an entire region. */
const BLOCK_BYTES = 64 * 1024;
const ZEROS = Buffer.alloc(BLOCK_BYTES);

export async function readRegion(file: FileHandle, region: number): Promise<Buffer> {
  const buffer = Buffer.alloc(REGION_BYTES);
  // What lies past the end of the file was all zeros.
  for (let at = 0; at < REGION_BYTES;) {
    const { bytesRead } = await file.read(buffer, at, REGION_BYTES - at, region * REGION_BYTES + at);
    if (bytesRead === 0) break;
    at += bytesRead;
  }
  return buffer;
}

export async function writeParts(file: FileHandle, parts: Iterable<Piece>): Promise<void> {
  for (const { offset, bytes } of parts)
    for (let at = 0; at < bytes.length;)
      at += (await file.write(bytes, at, bytes.length - at, offset + at)).bytesWritten;
}

/** The blocks that differ from the previous ones, or from zeros; adjacent blocks are merged. */
export function* differences(content: Buffer, before: Buffer | undefined, offset: number): Generator<Piece> {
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
