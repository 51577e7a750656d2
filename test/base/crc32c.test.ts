import test from 'ava';
import { crc32c, locateCorruptByte } from '#src/base/crc32c.ts';
import { createPrng } from '#src/sim/random.ts';

const text = (value: string): Uint8Array => new TextEncoder().encode(value);

/** A reference CRC-32C, computed bit by bit from the definition. */
function slow(bytes: Uint8Array, previous = 0): number {
  let crc = ~previous;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit += 1) crc = (crc >>> 1) ^ (0x82f63b78 & -(crc & 1));
  }
  return ~crc >>> 0;
}

test('RFC 3720 B.4: crc32c matches the iSCSI test vectors', (t) => {
  t.is(crc32c(new Uint8Array(32)), 0x8a9136aa);
  t.is(crc32c(new Uint8Array(32).fill(0xff)), 0x62a8ab43);
  t.is(crc32c(Uint8Array.from({ length: 32 }, (_, at) => at)), 0x46dd794e);
  t.is(crc32c(text('123456789')), 0xe3069283);
});

test('crc32c matches the reference for any length and alignment, also when continued from a previous checksum', (t) => {
  const prng = createPrng(7);
  const all = Uint8Array.from({ length: 1200 }, () => prng.below(256));
  for (let round = 0; round < 400; round += 1) {
    const from = prng.below(17);
    const bytes = all.subarray(from, from + prng.below(1100));
    const cut = prng.below(bytes.length + 1);
    t.is(crc32c(bytes.subarray(cut), crc32c(bytes.subarray(0, cut))), slow(bytes), `${from} ${bytes.length} ${cut}`);
  }
});

test('locateCorruptByte locates a single corrupted byte at any position from the difference of two checksums', (t) => {
  const bytes = Uint8Array.from({ length: 5000 }, (_, at) => (at * 31) % 251);
  const before = crc32c(bytes, 7);
  for (const [at, bits] of [
    [0, 1],
    [1, 0x80],
    [2500, 0xff],
    [4998, 0x41],
    [4999, 2],
  ] as const)
    t.deepEqual(locateCorruptByte(bytes.length, before ^ crc32c(bytes.with(at, bytes[at]! ^ bits), 7)), { at, bits });
  t.is(locateCorruptByte(bytes.length, 0), undefined);
  t.is(
    locateCorruptByte(bytes.length, before ^ crc32c(bytes.with(10, 0).with(400, 0), 7)),
    undefined,
    'two are not found',
  );
});
