/** Completes a region of a snapshot with blocks from the other nodes that have it, and decides what counts as lost. */
import { KontikiError } from '#src/base/errors.ts';
import type { SnapshotReadOptions, VolumeExtent } from '#src/base/ports/volume-process.ts';
import {
  BLOCK_STATE,
  type BlockChecksums,
  decodeBlockChecksums,
  encodeBlockChecksums,
  isBlockDamaged,
} from '#src/volumes/replication/block-checksums.ts';
import { VOLUME_BLOCK_BYTES, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { type BlockFilter, type BlockHasher, blockIn, emptyRegion, type InspectedRegion } from '../blocks.ts';
import { extentsOf } from './extents.ts';

/** The other nodes that have the snapshots of one volume. */
export interface SnapshotHolders {
  nodesWith(name: string): string[];
  /** Yields the blocks of a region that are not damaged on that node, and returns a HeldRegionResult. */
  readRegion(node: string, of: { name: string; region: number }): AsyncIterable<VolumeExtent, unknown, void>;
}

export interface HeldRegionResult {
  /** The holder's encoded checksums of the region, in base64. Release 0.4.0 and older send none. */
  checksums?: string;
}

/** The options of a read whose result is kept for good. It gives up only the blocks that certainly no node has. */
export const LOST_BLOCKS_TRAVEL = { reportsLost: true, awaitsHolders: true } as const;

export interface SnapshotRegion extends InspectedRegion {
  /** True if a disk or a node has not answered, so that blocks which seem lost may return. */
  isUncertain?: boolean;
}

/** Stands for a region that the disk cannot read. */
export function unreadableRegion(): SnapshotRegion {
  const region = emptyRegion();
  return { ...region, states: region.states.fill(BLOCK_STATE.lost), isUncertain: true };
}

export const damagedSnapshotError = (name: string, region: number): KontikiError =>
  new KontikiError(
    'VOLUME_DAMAGED',
    `MiB ${region} of the snapshot ${name} is damaged, and no other node has provided it`,
    'later',
  );

export const missingSnapshotError = (name: string): KontikiError =>
  new KontikiError('VOLUME_CUT', `there is no snapshot ${name} on this node`, 'elsewhere');

/**
 * Replaces the damaged blocks of `found`, and compares its unverified blocks, with those of the other holders. Returns the
 * unverified blocks that a holder contradicts without having the right content.
 *
 * `silent` collects the nodes that fail. They are asked again only for damaged blocks, so that a snapshot without
 * checksums does not wait for a dead node in each region.
 */
export async function completeFromHolders(
  found: SnapshotRegion,
  {
    holders,
    name,
    region,
    silent,
  }: { holders: SnapshotHolders; name: string; region: number; silent?: Set<string> | undefined },
  hashOf: BlockHasher,
): Promise<number[]> {
  const { data, hashes, states } = found;
  const nodes = holders.nodesWith(name);
  const disputed = new Set<number>();
  // An unverified block that only this node has cannot be compared with anything.
  if (nodes.length === 0) states.set(states.map((state) => (isBlockDamaged(state) ? state : BLOCK_STATE.verified)));
  for (const node of nodes) {
    if (states.every((state) => state === BLOCK_STATE.verified)) break;
    const isSkipped = silent?.has(node) === true && !states.some(isBlockDamaged);
    const held = isSkipped ? unreadableRegion() : await fetchRegion(holders, { node, name, region }, hashOf);
    if (held.isUncertain === true) {
      // The damage stays recorded, so it is reported, and the scrub tries again.
      found.isUncertain = true;
      silent?.add(node);
    }
    for (const [block, state] of states.entries()) {
      const verdict = compareBlock(
        { state, hash: hashes[block]! },
        { state: held.states[block]!, hash: held.hashes[block]! },
      );
      if (verdict === 'dispute') disputed.add(block);
      if (verdict === 'take') {
        data.set(blockIn(held.data, block), block * VOLUME_BLOCK_BYTES);
        hashes[block] = held.hashes[block]!;
      }
      if (verdict === 'take' || verdict === 'confirm') states[block] = BLOCK_STATE.verified;
    }
  }
  return [...disputed].filter((block) => states[block] === BLOCK_STATE.unverified);
}

interface Block {
  state: number;
  /** The hash of the content; for a damaged block, of the content that it should have. */
  hash: bigint;
}

function compareBlock(own: Block, held: Block): 'keep' | 'take' | 'confirm' | 'dispute' {
  if (own.state === BLOCK_STATE.verified || held.state === BLOCK_STATE.lost) return 'keep';
  if (own.state === BLOCK_STATE.unverified) {
    if (held.hash === own.hash) return 'confirm';
    return held.state === BLOCK_STATE.verified ? 'take' : 'dispute';
  }
  const isRight = own.state === BLOCK_STATE.lost || held.hash === own.hash;
  return isRight && held.state !== BLOCK_STATE.damaged ? 'take' : 'keep';
}

/** Returns what another holder has of a region. A block is verified only if it has arrived with the holder's checksum. */
async function fetchRegion(
  holders: SnapshotHolders,
  { node, ...of }: { node: string; name: string; region: number },
  hashOf: BlockHasher,
): Promise<SnapshotRegion> {
  const held = unreadableRegion();
  let stored: BlockChecksums | undefined;
  async function* pieces(): AsyncGenerator<VolumeExtent> {
    const { checksums } = ((yield* holders.readRegion(node, of)) ?? {}) as HeldRegionResult;
    if (checksums !== undefined) stored = decodeBlockChecksums(Uint8Array.fromBase64(checksums));
  }
  try {
    for await (const { offset, bytes } of pieces()) {
      const first = (offset % VOLUME_REGION_BYTES) / VOLUME_BLOCK_BYTES;
      held.data.set(bytes, first * VOLUME_BLOCK_BYTES);
      for (let block = first; block + 1 <= first + bytes.length / VOLUME_BLOCK_BYTES; block += 1) {
        held.hashes[block] = hashOf(held.data, block);
        held.states[block] = BLOCK_STATE.unverified;
      }
    }
  } catch {
    return held; // The blocks that have arrived still count.
  }
  for (const [block, state] of stored?.states.entries() ?? []) {
    const hash = stored!.hashes[block]!;
    const hasArrived = held.states[block] === BLOCK_STATE.unverified && held.hashes[block] === hash;
    if (state !== BLOCK_STATE.damaged && !hasArrived) continue;
    held.states[block] = state;
    held.hashes[block] = hash;
  }
  return { ...held, isUncertain: false };
}

/** Yields the blocks of a region that are not damaged, for another holder. @throws VOLUME_DAMAGED. */
export function* intactExtentsOf(found: SnapshotRegion, region: number): Generator<VolumeExtent, HeldRegionResult> {
  yield* extentsOf(found, region, (block) => !isBlockDamaged(found.states[block]));
  if (found.isUncertain === true)
    throw new KontikiError('VOLUME_DAMAGED', `the disk cannot read MiB ${region}`, 'later');
  return { checksums: encodeBlockChecksums(found).toBase64() };
}

/** Yields the wanted blocks of a region for a reader. @throws VOLUME_DAMAGED, if the reader does not take them as lost. */
export function* readerExtentsOf(
  found: SnapshotRegion,
  { name, region, isWanted }: { name: string; region: number; isWanted: BlockFilter },
  { reportsLost, awaitsHolders, requiresComparison }: SnapshotReadOptions,
): Generator<VolumeExtent> {
  const mayBeLost = reportsLost === true && (awaitsHolders !== true || found.isUncertain !== true);
  if (!mayBeLost && found.states.some((state, block) => isBlockDamaged(state) && isWanted(block)))
    throw damagedSnapshotError(name, region);
  const isUnverified = (state: number, block: number): boolean => state === BLOCK_STATE.unverified && isWanted(block);
  if (requiresComparison === true && found.isUncertain === true && found.states.some(isUnverified)) {
    const what = `MiB ${region} of the snapshot ${name} has no trusted checksums`;
    throw new KontikiError('VOLUME_DAMAGED', `${what}, and a node that could confirm it does not answer`, 'later');
  }
  yield* extentsOf(found, region, isWanted);
}
