/** Completes a region of a snapshot with blocks from the other nodes that have the same snapshot. */
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import { BLOCK_STATE, isBlockDamaged } from '#src/volumes/replication/block-checksums.ts';
import { VOLUME_BLOCK_BYTES, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { type BlockFile, blockIn, type InspectedRegion } from './block-file.ts';

/** The other nodes that have the snapshots of one volume. */
export interface SnapshotHolders {
  nodesWith(name: string): string[];
  /** Yields the blocks of a region that are not damaged on that node. */
  readRegion(node: string, of: { name: string; region: number }): AsyncIterable<VolumeExtent>;
}

/** Yields for each holder that responds its blocks of a region, keyed by their number within the region. */
export async function* blocksOfOtherHolders(
  holders: SnapshotHolders,
  of: { name: string; region: number },
): AsyncGenerator<Map<number, Buffer>> {
  for (const node of holders.nodesWith(of.name)) {
    const blocks = new Map<number, Buffer>();
    try {
      for await (const { offset, bytes } of holders.readRegion(node, of))
        for (let index = 0; (index + 1) * VOLUME_BLOCK_BYTES <= bytes.length; index += 1)
          blocks.set((offset % VOLUME_REGION_BYTES) / VOLUME_BLOCK_BYTES + index, Buffer.from(blockIn(bytes, index)));
    } catch {
      // The damage stays recorded, so it is reported, and the scrub tries again.
      continue;
    }
    yield blocks;
  }
}

/**
 * Replaces the damaged blocks of `found`, and confirms its unverified blocks, with those of another holder. Returns true
 * if anything has changed.
 */
export function completeRegion(found: InspectedRegion, others: ReadonlyMap<number, Buffer>, file: BlockFile): boolean {
  let hasChanged = false;
  for (const [block, other] of others) {
    const state = found.states[block];
    const hash = state === BLOCK_STATE.verified ? undefined : file.hashOf(other, 0);
    // The hash of an unverified block is that of its content, so a match means that both nodes agree.
    if (hash === undefined || (state !== BLOCK_STATE.lost && hash !== found.hashes[block])) continue;
    found.data.set(other, block * VOLUME_BLOCK_BYTES);
    found.hashes[block] = hash;
    found.states[block] = BLOCK_STATE.verified;
    hasChanged = true;
  }
  return hasChanged;
}

/** Yields the blocks of a region that are not damaged. */
export function* intactExtentsOf({ data, states }: InspectedRegion, region: number): Generator<VolumeExtent> {
  for (let from = 0, to = 0; from < states.length; from = to += 1) {
    while (to < states.length && !isBlockDamaged(states[to])) to += 1;
    const bytes = data.subarray(from * VOLUME_BLOCK_BYTES, to * VOLUME_BLOCK_BYTES);
    if (to > from) yield { offset: region * VOLUME_REGION_BYTES + from * VOLUME_BLOCK_BYTES, bytes };
  }
}
