/** Divides a region into the extents that a reader of a snapshot gets, or that a sparse file stores. */
import { assert } from '#src/base/errors.ts';
import type { VolumeFileHandle, VolumeFileWrite } from '#src/base/ports/volume-disk.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import {
  BLOCK_STATE,
  type BlockChecksums,
  isBlockDamaged,
  ZERO_BLOCK_HASH,
} from '#src/volumes/replication/block-checksums.ts';
import { VOLUME_BLOCK_BYTES, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { type BlockFilter, blockRunsOf, type InspectedRegion } from '../blocks.ts';

/** Zeros are left out in parts of this size, so that a region does not fall into hundreds of extents. */
const PART_BYTES = 64 * 1024;
const BLOCKS_PER_PART = PART_BYTES / VOLUME_BLOCK_BYTES;
const ZEROS = Buffer.alloc(PART_BYTES);

/** Yields the wanted blocks of a region in order. Damaged ones are yielded as lost. */
export function* extentsOf(
  { data, states }: InspectedRegion,
  region: number,
  isWanted: BlockFilter,
): Generator<VolumeExtent> {
  assert(data.length === VOLUME_REGION_BYTES, 'invariant: % bytes are a whole region', data.length);
  const runs = [true, false].flatMap((isLost) =>
    blockRunsOf((block) => isWanted(block) && isBlockDamaged(states[block]) === isLost).map((run) => ({
      ...run,
      isLost,
    })),
  );
  for (const { first, count, isLost } of runs.toSorted((a, b) => a.first - b.first)) {
    const offset = region * VOLUME_REGION_BYTES + first * VOLUME_BLOCK_BYTES;
    if (isLost) yield { offset, bytes: Buffer.alloc(count * VOLUME_BLOCK_BYTES), isLost };
    else yield { offset, bytes: data.subarray(first * VOLUME_BLOCK_BYTES, (first + count) * VOLUME_BLOCK_BYTES) };
  }
}

/** Tells the blocks in those parts of a region that are not all zeros. */
export function usedBlocksOf({ hashes, states }: BlockChecksums): BlockFilter {
  const parts = new Set<number>();
  for (const [block, hash] of hashes.entries())
    if (hash !== ZERO_BLOCK_HASH || isBlockDamaged(states[block])) parts.add(Math.floor(block / BLOCKS_PER_PART));
  return (block) => parts.has(Math.floor(block / BLOCKS_PER_PART));
}

/** Tells the blocks that may differ from an older version of the region. What is not certain counts as changed. */
export const changedBlocksOf =
  (now: BlockChecksums, before: BlockChecksums | undefined): BlockFilter =>
  (block) =>
    before?.states[block] !== BLOCK_STATE.verified ||
    now.states[block] !== BLOCK_STATE.verified ||
    before.hashes[block] !== now.hashes[block];

/** Returns the writes that store `content` at an offset, with holes for its zeros. */
export function sparseWritesOf(file: VolumeFileHandle, at: number, content: Buffer): VolumeFileWrite[] {
  const isZero = (from: number): boolean => {
    const part = content.subarray(from, from + PART_BYTES);
    return part.equals(ZEROS.subarray(0, part.length));
  };
  const writes: VolumeFileWrite[] = [];
  for (let from = 0, to = 0; from < content.length; from = to) {
    const isHole = isZero(from);
    do to = Math.min(content.length, to + PART_BYTES);
    while (to < content.length && isZero(to) === isHole);
    writes.push({ file, at: at + from, ...(isHole ? { zeros: to - from } : { data: content.subarray(from, to) }) });
  }
  return writes;
}
