/** What a copy knows about the blocks of a range, as it reports that to the writer. */
import { assert } from '#src/base/errors.ts';

export const BLOCK_STATE = {
  /** The block matches its checksum. */
  verified: 0,
  /**
   * The block has no checksum that can be trusted, as after a power cut. The reported hash is that of its current
   * content, which may be damaged.
   */
  unverified: 1,
  /** The block does not match its checksum. The reported hash is that of the content that it should have. */
  damaged: 2,
  /** The block is damaged, and the hash of its right content is unknown. */
  lost: 3,
} as const;

/** The hash of a block of zeros. */
export const ZERO_BLOCK_HASH = 0n;

const HASH_BYTES = 8;

/** A hash and a BLOCK_STATE for each block of a range. Blocks with equal hashes count as equal. */
export interface BlockChecksums {
  hashes: BigUint64Array;
  states: Uint8Array;
}

export const createBlockChecksums = (blocks: number): BlockChecksums => ({
  hashes: new BigUint64Array(blocks),
  states: new Uint8Array(blocks),
});

export const isBlockDamaged = (state: number | undefined): boolean =>
  state === BLOCK_STATE.damaged || state === BLOCK_STATE.lost;

/** Encodes the hashes (u64, little endian), followed by the states (u8). */
export function encodeBlockChecksums({ hashes, states }: BlockChecksums): Uint8Array {
  const bytes = new Uint8Array(hashes.byteLength + states.length);
  new BigUint64Array(bytes.buffer, 0, hashes.length).set(hashes);
  bytes.set(states, hashes.byteLength);
  return bytes;
}

export function decodeBlockChecksums(bytes: Uint8Array): BlockChecksums {
  const blocks = bytes.length / (HASH_BYTES + 1);
  assert(Number.isInteger(blocks), `${bytes.length} bytes are not the checksums of whole blocks`);
  // The bytes may be unaligned.
  const aligned = new Uint8Array(bytes);
  return { hashes: new BigUint64Array(aligned.buffer, 0, blocks), states: aligned.subarray(blocks * HASH_BYTES) };
}
