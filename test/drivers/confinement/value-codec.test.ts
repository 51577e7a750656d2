/** Tests the encoding of companions' messages. */
import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import * as fc from 'fast-check';
import { decodeValue, encodeValue, MESSAGE_VALUES_MAX } from '#src/drivers/confinement/value-codec.ts';

const copyOf = (value: unknown): unknown => decodeValue(encodeValue(value));

test('a value of JSON is decoded as JSON.parse reads it', async (t) => {
  const isKept = (text: string): boolean => isDeepStrictEqual(copyOf(JSON.parse(text)), JSON.parse(text));
  await t.notThrowsAsync(fc.assert(fc.property(fc.json(), isKept), { seed: 1, numRuns: 300 }));
  t.true(isKept('{"__proto__":{"type":"löǥ 🛶"}}'));
});

test('bytes, bigints and the numbers that JSON lacks are kept', (t) => {
  const value = [Buffer.alloc(5000, 1), Uint8Array.of(2), -(2n ** 70n), NaN, -Infinity, -0, undefined];
  t.deepEqual(copyOf(value), value);
});

test('the sender gets an error for what the node would refuse or misread', (t) => {
  t.throws(() => encodeValue({ known: new Set([1]) }), { message: /cannot contain \[object Set\]/ });
  t.throws(() => encodeValue(Array.from({ length: MESSAGE_VALUES_MAX })), { message: /more than 1000000 values/ });
});

test('no shortened message is accepted', (t) => {
  const bytes = encodeValue({ list: [1, 'two', { three: Uint8Array.of(3) }], four: 4n });
  for (let length = 0; length < bytes.length; length += 1)
    t.throws(() => decodeValue(bytes.subarray(0, length)), { message: /ends within a value/ });
});
