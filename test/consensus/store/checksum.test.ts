import test from 'ava';
import { inMemoryValueChecksum } from '#src/consensus/store/checksum.ts';
import { createPrng } from '#src/sim/random.ts';

test("the store's checksum detects any flipped bit, at any length and alignment of the value", (t) => {
  const prng = createPrng(3);
  for (const length of [1, 2, 3, 5, 15, 16, 17, 31, 64, 257]) {
    for (const from of [0, 1, 2, 3]) {
      const bytes = new Uint8Array(from + length).subarray(from);
      for (let at = 0; at < length; at += 1) bytes[at] = prng.below(256);
      const before = inMemoryValueChecksum(bytes);
      for (let bit = 0; bit < length * 8; bit += 1) {
        bytes[bit >> 3]! ^= 1 << (bit & 7);
        t.not(inMemoryValueChecksum(bytes), before, `bit ${bit} of ${length} bytes at ${from}`);
        bytes[bit >> 3]! ^= 1 << (bit & 7);
      }
      t.is(inMemoryValueChecksum(bytes), before);
    }
  }
});

test("the store's checksum detects a value overwritten with foreign bytes, zeros or shifted content", (t) => {
  const prng = createPrng(5);
  const value = Uint8Array.from({ length: 3000 }, () => prng.below(256));
  const sums = new Set([inMemoryValueChecksum(value)]);
  for (let round = 0; round < 2000; round += 1) {
    const other = value.slice();
    const from = prng.below(2900);
    if (round % 3 === 0) other.fill(0, from, from + 1 + prng.below(64));
    else if (round % 3 === 1) other.copyWithin(from, prng.below(2900), 3000);
    else for (let bits = 2 + prng.below(6); bits > 0; bits -= 1) other[prng.below(3000)]! ^= 1 << prng.below(8);
    if (Buffer.compare(other, value) !== 0 && inMemoryValueChecksum(other) === inMemoryValueChecksum(value))
      t.fail(`round ${round}`);
    sums.add(inMemoryValueChecksum(other));
  }
  t.true(sums.size > 1990);
});

test('a value has the same checksum alone and at any offset in a shared buffer, because replicas compare checksums', (t) => {
  const prng = createPrng(7);
  const shared = new Uint8Array(8192);
  const words = new Int32Array(shared.buffer);
  for (const length of [0, 7, 31, 32, 33, 100, 3000]) {
    const value = Uint8Array.from({ length }, () => prng.below(256));
    for (const from of [0, 4, 508, 4096]) {
      shared.set(value, from);
      t.is(
        inMemoryValueChecksum(shared.subarray(from, from + length), words),
        inMemoryValueChecksum(value),
        `${length} bytes at ${from}`,
      );
    }
  }
});
