/** A seeded implementation of the Random port. */
import { fnvText } from '#src/base/fnv1a.ts';
import { assert } from '#src/base/errors.ts';
import type { Random } from '#src/base/ports/random.ts';
import { toHex } from '#src/base/sha256.ts';

/**
 * Creates a Random whose bytes and uuids are determined by the seed. The uuids have the format of RFC 9562 version 4.
 */
export function createSimRandom(prng: Prng): Random {
  return { bytes: (length) => prng.bytes(length), below: (bound) => prng.below(bound), uuid: () => uuidOf(prng) };
}

function uuidOf(prng: Prng): string {
  const bytes = prng.bytes(16);
  bytes[6] = ((bytes[6] ?? 0) & 0x0f) | 0x40;
  bytes[8] = ((bytes[8] ?? 0) & 0x3f) | 0x80;
  const hex = toHex(bytes);
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-${hex.slice(12, 16)}-${hex.slice(16, 20)}-${hex.slice(20)}`;
}

/**
 * The simulator's seeded generator: sfc32 (Chris Doty-Humphrey, PractRand), with 128 bits of state. Each component gets
 * its own generator from `fork`, so that an extra draw in one component does not change all the others. This keeps a
 * failing run comparable after an edit.
 */
export interface Prng {
  /** Uniform in [0, 2^32). */
  uint32(): number;
  /** Uniform integer in [0, bound); bound in [1, 2^32]. */
  below(bound: number): number;
  /** True with probability `p`. */
  chance(p: number): boolean;
  bytes(length: number): Uint8Array;
  /** An independent generator that depends on the seed and `label` only, not on what was drawn before. */
  fork(label: string): Prng;
}

/** `seed` is any integer below 2^53; `label` separates streams of one seed. */
export function createPrng(seed: number, label = ''): Prng {
  let a = seed >>> 0;
  let b = Math.floor(seed / 2 ** 32) >>> 0;
  let c = fnv1aHashOfText(label);
  let counter = 1;
  const uint32 = (): number => {
    const result = (a + b + counter) | 0;
    counter = (counter + 1) | 0;
    a = b ^ (b >>> 9);
    b = (c + (c << 3)) | 0;
    c = ((c << 21) | (c >>> 11)) + result;
    return result >>> 0;
  };
  // Discard the first outputs, as sfc32's author advises, because they still correlate with the seed.
  for (let i = 0; i < 15; i += 1) uint32();
  const prng: Prng = {
    uint32,
    below: (bound) => {
      assert(Number.isInteger(bound) && bound >= 1 && bound <= 2 ** 32, `random bound ${bound} is outside [1, 2^32]`);
      return Math.floor((uint32() / 2 ** 32) * bound);
    },
    chance: (p) => uint32() / 2 ** 32 < p,
    bytes: (length) => new Uint8Array(length).map(() => uint32() & 0xff),
    fork: (name) => createPrng(seed, `${label}/${name}`),
  };
  return prng;
}

/** Returns the 32-bit FNV-1a hash of a text. */
export function fnv1aHashOfText(text: string): number {
  return fnvText(text) >>> 0;
}
