/** The blocks of a region in memory: their hashes, sets of them, and the content that stands for a lost one. Pure. */
import { type BlockChecksums, createBlockChecksums } from '#src/volumes/replication/block-checksums.ts';
import { VOLUME_BLOCK_BYTES, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { BLOCKS_PER_REGION } from './checksums/checksum-page.ts';

/** How many regions a reader of a snapshot has under way. Each takes several small reads, which wait for the disk. */
export const REGIONS_READ_AHEAD = 6;

/** The content of a region, or of a part of it, with the state of each block. */
export interface InspectedRegion extends BlockChecksums {
  data: Buffer;
}

export const emptyRegion = (): InspectedRegion => ({
  data: Buffer.alloc(VOLUME_REGION_BYTES),
  ...createBlockChecksums(BLOCKS_PER_REGION),
});

export const blockIn = <T extends Uint8Array>(blocks: T, index: number): T =>
  blocks.subarray(index * VOLUME_BLOCK_BYTES, (index + 1) * VOLUME_BLOCK_BYTES) as T;

/**
 * What is stored in place of a lost block. A checksum that marks a block as lost can lose its trust, and this content
 * then keeps the block from being served. A Pod may store the same bytes, because its checksum verifies them.
 */
export const LOST_BLOCK = Buffer.alloc(VOLUME_BLOCK_BYTES, 'Kontiki: this block was lost.\n');

/** Returns the hash of one of the blocks, shifted so that zeros have the hash 0. */
export type BlockHasher = (blocks: Uint8Array, index: number) => bigint;

export function createBlockHasher(hashBlock: (block: Uint8Array) => bigint): BlockHasher {
  const hashOfZeros = hashBlock(Buffer.alloc(VOLUME_BLOCK_BYTES));
  return (blocks, index) => hashBlock(blockIn(blocks, index)) ^ hashOfZeros;
}

/** Tells which blocks of a region are meant. */
export type BlockFilter = (block: number) => boolean;

export const ALL_BLOCKS: BlockFilter = () => true;

export interface BlockRun {
  first: number;
  count: number;
}

export const WHOLE_REGION: BlockRun = { first: 0, count: BLOCKS_PER_REGION };

/** Returns the runs of these blocks. A run may include gaps of up to `gapMax` other blocks. */
export function blockRunsOf(isIncluded: BlockFilter, gapMax = 0): BlockRun[] {
  const runs: BlockRun[] = [];
  for (let block = 0; block < BLOCKS_PER_REGION; block += 1) {
    if (!isIncluded(block)) continue;
    const last = runs.at(-1);
    if (last !== undefined && block - last.first - last.count <= gapMax) last.count = block + 1 - last.first;
    else runs.push({ first: block, count: 1 });
  }
  return runs;
}
