/** Implements the Random port with the operating system's randomness. Imports: ports, base. */
import { randomFillSync, randomInt, randomUUID } from 'node:crypto';
import { assert } from '#src/base/errors.ts';
import type { Random } from '#src/base/ports/random.ts';

/**
 * Requests for at most this many random bytes are too short to be secrets and are served from a pool. For a generated
 * name, a system call for its five random bytes would cost more than writing the name.
 */
const SHORT_BYTES = 8;
const POOL_BYTES = 4096;

/** Creates the real implementation of the Random port. */
export function createRandom(): Random {
  const pool = new Uint8Array(POOL_BYTES);
  let used = POOL_BYTES;
  return {
    bytes(length) {
      if (length > SHORT_BYTES) return randomFillSync(new Uint8Array(length));
      if (used + length > POOL_BYTES) {
        randomFillSync(pool);
        used = 0;
      }
      used += length;
      return pool.slice(used - length, used);
    },
    below: (bound) => {
      assert(Number.isInteger(bound) && bound >= 1 && bound <= 2 ** 32, `random bound ${bound} is outside [1, 2^32]`);
      return randomInt(bound);
    },
    uuid: () => randomUUID(),
  };
}
