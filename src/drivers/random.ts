/** The operating system's randomness behind the Random port. Imports: ports, std. */
import { randomFillSync, randomInt, randomUUID } from 'node:crypto';
import { assert } from '#src/base/fault.ts';
import type { Random } from '#src/base/ports/random.ts';

/** Too short for a secret, these are drawn together: to ask the system for the five of a name costs more than to write it. */
const SHORT_BYTES = 8;
const POOL_BYTES = 4096;

/** The real Random. */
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
