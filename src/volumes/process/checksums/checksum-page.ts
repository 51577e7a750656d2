/**
 * The checksums of one region: a page of the file `checksums`, with two u64 (little endian) for each block.
 *
 *   next      the hash of the last write that has begun
 *   current   the upper 48 bits of the hash of the last write that has finished, a flag, and an epoch of 15 bits
 *
 * A write stores `next`, then the data, and then `current`. A block is intact if it matches either, so a process that is
 * killed between these steps leaves no block without a checksum, and rot in one of the two harms nothing.
 *
 * The page is synced only with a new synced mark. After a power cut, the checksums of the regions written since may be
 * older or newer than the data. Those regions get a new epoch (checksum-epochs.ts). A checksum from an earlier epoch is
 * *tentative*: a match still proves the block intact, but a mismatch does not prove it damaged.
 *
 * Zeros have the hash 0, so a region that was never written needs no page. Any other slot has an epoch of at least 1. A slot
 * of zeros, or with an epoch that has not begun, is *void*: the disk may have damaged it, so it proves no damage either.
 */
import { BLOCK_STATE, type BlockChecksums, createBlockChecksums } from '#src/volumes/replication/block-checksums.ts';
import { VOLUME_BLOCK_BYTES, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';

export const BLOCKS_PER_REGION = VOLUME_REGION_BYTES / VOLUME_BLOCK_BYTES;
export const CHECKSUM_SLOT_BYTES = 16;
export const CHECKSUM_PAGE_BYTES = BLOCKS_PER_REGION * CHECKSUM_SLOT_BYTES;
export const CHECKSUM_EPOCH_MAX = 0x7fff;

const HASH_MASK = 0xffff_ffff_ffff_0000n;
const EPOCH_MASK = BigInt(CHECKSUM_EPOCH_MAX);
/** The flag of a checksum that is tentative in any epoch. */
const TENTATIVE = 0x8000n;
/** Stands for a hash that is not known. */
const NO_HASH = HASH_MASK;

/** The 32-bit words of a slot. Writes use these, because each operation on a bigint allocates. */
const WORD = { nextLow: 0, nextHigh: 1, currentLow: 2, currentHigh: 3, count: 4 } as const;
const LOW_HASH_MASK = 0xffff_0000;
const NO_HASH_HIGH = Number(NO_HASH >> 32n);

export class ChecksumPage {
  readonly #slots: BigUint64Array;
  readonly #words: Uint32Array;
  readonly #bytes: Uint8Array;
  readonly #epoch: bigint;
  readonly #trustedEpoch: bigint;

  /** New checksums get `epoch`, and those from before `trustedEpoch` are tentative. `bytes` must be aligned. */
  constructor(bytes: Uint8Array, { epoch, trustedEpoch }: { epoch: number; trustedEpoch: number }) {
    this.#slots = new BigUint64Array(bytes.buffer, bytes.byteOffset, 2 * BLOCKS_PER_REGION);
    this.#words = wordsOf(bytes);
    this.#bytes = bytes;
    this.#epoch = BigInt(epoch);
    this.#trustedEpoch = BigInt(trustedEpoch);
  }

  /** Whether the page is all zeros: the region was never written, or the page is lost. */
  get isBlank(): boolean {
    return this.#words.every((word) => word === 0);
  }

  /** Returns a copy of the stored form of these blocks' checksums. */
  encode(first: number, count: number): Uint8Array {
    return Buffer.from(this.#bytes.subarray(first * CHECKSUM_SLOT_BYTES, (first + count) * CHECKSUM_SLOT_BYTES));
  }

  matches(block: number, hash: bigint): boolean {
    return this.#slots[2 * block] === hash || ((this.#slots[2 * block + 1]! ^ hash) & HASH_MASK) === 0n;
  }

  /** Whether the block has one checksum, because no write to it is running or was interrupted. */
  isFinal(block: number): boolean {
    const words = this.#words;
    const at = block * WORD.count;
    return (
      words[at + WORD.nextHigh] === words[at + WORD.currentHigh] &&
      ((words[at + WORD.nextLow]! ^ words[at + WORD.currentLow]!) & LOW_HASH_MASK) === 0
    );
  }

  /** Returns the hash that the block must have, or undefined if that is not certain. */
  expectedHash(block: number): bigint | undefined {
    const hash = this.#slots[2 * block]!;
    return this.#isTentative(block) || this.isVoid(block) || !this.isFinal(block) || hash === NO_HASH
      ? undefined
      : hash;
  }

  isVoid(block: number): boolean {
    const current = this.#slots[2 * block + 1]!;
    return (current & EPOCH_MASK) > this.#epoch || (current === 0n && this.#slots[2 * block] === 0n);
  }

  /** Whether a block's slot is void, although no power cut explains that. */
  isSlotDamaged(block: number): boolean {
    return this.isVoid(block) && (this.#trustedEpoch === 0n || this.#slots[2 * block + 1] !== 0n);
  }

  /** Returns the hashes that the blocks must have, or undefined if any of them is not certain. */
  expectedHashes(): BlockChecksums | undefined {
    const checksums = createBlockChecksums(BLOCKS_PER_REGION);
    const halves = wordsOf(checksums.hashes);
    const words = this.#words;
    const epoch = Number(this.#epoch);
    const isEpochTrusted = epoch > 0 && this.#epoch >= this.#trustedEpoch;
    for (let block = 0; block < BLOCKS_PER_REGION; block += 1) {
      const at = block * WORD.count;
      // The usual slot is of this epoch, and needs no bigint.
      const isUsual = isEpochTrusted && (words[at + WORD.currentLow]! & ~LOW_HASH_MASK) === epoch;
      if (isUsual && this.isFinal(block) && words[at + WORD.nextHigh] !== NO_HASH_HIGH) {
        halves[2 * block] = words[at + WORD.nextLow]!;
        halves[2 * block + 1] = words[at + WORD.nextHigh]!;
        continue;
      }
      const hash = this.expectedHash(block);
      if (hash === undefined) return undefined;
      checksums.hashes[block] = hash;
    }
    return checksums;
  }

  /** Returns the BLOCK_STATE of a block whose content has this hash. */
  stateOf(block: number, hash: bigint): number {
    if (this.matches(block, hash)) return BLOCK_STATE.verified;
    if (this.#isTentative(block) || this.isVoid(block)) return BLOCK_STATE.unverified;
    return this.expectedHash(block) === undefined ? BLOCK_STATE.lost : BLOCK_STATE.damaged;
  }

  /** Stores `next` for those of the blocks from `first` on that will be verified. `final` is from `encodeFinal`. */
  beginWrite(first: number, final: Uint8Array, states: Uint8Array): void {
    const words = wordsOf(final);
    for (let index = 0; index < states.length; index += 1) {
      if (states[index] !== BLOCK_STATE.verified) continue;
      const at = (first + index) * WORD.count;
      this.#words[at + WORD.nextLow] = words[index * WORD.count + WORD.nextLow]!;
      this.#words[at + WORD.nextHigh] = words[index * WORD.count + WORD.nextHigh]!;
    }
  }

  endWrite(first: number, final: Uint8Array): void {
    this.#bytes.set(final, first * CHECKSUM_SLOT_BYTES);
  }

  /** Sets the checksum of a block, so that `stateOf` keeps returning this BLOCK_STATE. */
  set(block: number, state: number, hash: bigint): void {
    this.#put(this.#slots, block, state, hash);
  }

  /** Records what an inspection has found out about a block. Returns true if its checksum has changed. */
  settle(block: number, state: number, hash: bigint): boolean {
    if (state === BLOCK_STATE.unverified && this.isFinal(block) && !this.isSlotDamaged(block)) return false;
    const next = this.#slots[2 * block];
    const current = this.#slots[2 * block + 1];
    if (state !== BLOCK_STATE.verified || this.expectedHash(block) !== hash) this.set(block, state, hash);
    return next !== this.#slots[2 * block] || current !== this.#slots[2 * block + 1];
  }

  /** Returns the stored form that some blocks' checksums will have once they are set. */
  encodeFinal({ hashes, states }: BlockChecksums): Uint8Array {
    // Buffers from Node's pool are aligned to 8 bytes.
    const bytes = Buffer.allocUnsafe(states.length * CHECKSUM_SLOT_BYTES);
    const words = wordsOf(bytes);
    const halves = wordsOf(hashes);
    const epoch = Number(this.#epoch);
    for (let index = 0; index < states.length; index += 1) {
      const at = index * WORD.count;
      if (states[index] === BLOCK_STATE.verified) {
        words[at + WORD.nextLow] = halves[2 * index]!;
        words[at + WORD.currentLow] = (halves[2 * index]! & LOW_HASH_MASK) | epoch;
        words[at + WORD.nextHigh] = words[at + WORD.currentHigh] = halves[2 * index + 1]!;
      } else
        this.#put(
          new BigUint64Array(bytes.buffer, bytes.byteOffset, 2 * states.length),
          index,
          states[index]!,
          hashes[index]!,
        );
    }
    return bytes;
  }

  #put(slots: BigUint64Array, index: number, state: number, hash: bigint): void {
    const isKnown = state === BLOCK_STATE.verified || state === BLOCK_STATE.damaged;
    const stored = isKnown ? hash : NO_HASH;
    slots[2 * index] = stored;
    slots[2 * index + 1] = (stored & HASH_MASK) | (state === BLOCK_STATE.unverified ? TENTATIVE : this.#epoch);
  }

  #isTentative(block: number): boolean {
    const current = this.#slots[2 * block + 1]!;
    return (current & TENTATIVE) !== 0n || (current & EPOCH_MASK) < this.#trustedEpoch;
  }
}

const wordsOf = ({ buffer, byteOffset, byteLength }: ArrayBufferView): Uint32Array =>
  new Uint32Array(buffer, byteOffset, byteLength / Uint32Array.BYTES_PER_ELEMENT);
