/** Finds the blocks in which two copies of a region differ, from their checksums. */
import { assert } from '#src/base/fault.ts';
import type { ByteRange } from './core.ts';
import { COMPARED_BLOCK_BYTES } from './messages.ts';

/**
 * Returns the byte ranges that differ, with adjacent blocks merged. `a` and `b` each have an equal-length checksum for
 * every block of `region`.
 */
export function differingRanges(region: ByteRange, a: Uint8Array, b: Uint8Array): ByteRange[] {
  const blocks = Math.ceil(region.length / COMPARED_BLOCK_BYTES);
  const checksumBytes = a.length / blocks;
  assert(
    a.length === b.length && Number.isInteger(checksumBytes) && checksumBytes > 0,
    `checksums of ${a.length} and ${b.length} bytes do not describe ${blocks} blocks`,
  );
  const ranges: ByteRange[] = [];
  for (let block = 0; block < blocks; block += 1) {
    const from = block * checksumBytes;
    if (a.subarray(from, from + checksumBytes).every((byte, index) => byte === b[from + index])) continue;
    const offset = block * COMPARED_BLOCK_BYTES;
    const at = region.at + offset;
    const length = Math.min(COMPARED_BLOCK_BYTES, region.length - offset);
    const last = ranges.at(-1);
    if (last !== undefined && last.at + last.length === at) last.length += length;
    else ranges.push({ at, length });
  }
  return ranges;
}
