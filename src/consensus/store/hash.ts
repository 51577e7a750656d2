/**
 * A 32-bit FNV-1a-style hash for comparing replicas. It detects accidental divergence and is not cryptographically
 * secure.
 */
import { FNV_OFFSET_BASIS, fnvStep, fnvText } from '#src/base/fnv1a.ts';

export const STATE_HASH_SEED = FNV_OFFSET_BASIS;

export function mixNumberIntoHash(hash: number, value: number): number {
  const low = (value % 0x100000000) | 0;
  const high = Math.floor(value / 0x100000000) | 0;
  const mixed = fnvStep(hash, low);
  return fnvStep(mixed ^ (mixed >>> 15), high);
}

export function mixStringIntoHash(hash: number, text: string): number {
  return mixNumberIntoHash(fnvText(text, hash), text.length);
}

/** A 64-bit hash over all bytes, fed in pieces. */
export class FullStateHash {
  #high = FNV_OFFSET_BASIS;
  #low = 0x1b873593;

  update(chunk: Uint8Array): void {
    let high = this.#high;
    let low = this.#low;
    for (let at = 0; at < chunk.length; at++) {
      high = fnvStep(high, chunk[at]!);
      low = Math.imul((low ^ chunk[at]!) + 0x7f4a7c15, 0x5bd1e995) ^ (low >>> 13);
    }
    [this.#high, this.#low] = [high, low];
  }

  /** Returns the hash as 16 hexadecimal digits. */
  digest(): string {
    return [this.#high, this.#low].map((half) => (half >>> 0).toString(16).padStart(8, '0')).join('');
  }
}
