import test from 'ava';
import { createPrng } from '#src/sim/random.ts';
import { BLOCKS_PER_REGION, ChecksumPage } from '#src/volumes/process/checksums/checksum-page.ts';

const HASHES = [0n, 0x1234_5678_9abc_def0n, 0xffff_ffff_0000_0001n, 0xffff_ffff_ffff_0000n];
const HASH_MASK = 0xffff_ffff_ffff_0000n;
/** The low 16 bits of a slot: epochs, and the flag of a tentative checksum. */
const FLAGS = [0n, 1n, 2n, 3n, 0x8000n, 0x8001n, 0x8002n];

test('the hashes of a whole region are certain exactly if that of each block is, whatever one slot holds', (t) => {
  const prng = createPrng(1);
  const pick = <T>(all: readonly T[]): T => all[prng.below(all.length)]!;
  let certain = 0;
  for (let round = 0; round < 1000; round += 1) {
    const epochs = { epoch: pick([1, 2]), trustedEpoch: pick([0, 1, 2]) };
    const slots = new BigUint64Array(2 * BLOCKS_PER_REGION);
    for (let block = 0; block < BLOCKS_PER_REGION; block += 1) {
      const hash = BigInt(block) * 0x1_0001_0001n;
      slots.set([hash, (hash & HASH_MASK) | BigInt(epochs.epoch)], 2 * block);
    }
    slots.set([pick(HASHES), (pick(HASHES) & HASH_MASK) | pick(FLAGS)], 2 * prng.below(BLOCKS_PER_REGION));
    const page = new ChecksumPage(new Uint8Array(slots.buffer), epochs);
    const each = Array.from({ length: BLOCKS_PER_REGION }, (_, block) => page.expectedHash(block));
    const all = page.expectedHashes()?.hashes;
    t.is(all?.join(), each.includes(undefined) ? undefined : each.join());
    if (all !== undefined) certain += 1;
  }
  t.true(certain > 10 && certain < 990, `${certain} pages were certain`);
});
