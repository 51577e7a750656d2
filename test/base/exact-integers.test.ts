import test from 'ava';
import fc from '#test/support/fast-check.ts';
import { parseExactInteger, parseExactJson } from '#src/base/exact-integers.ts';
import { parseStrictJson } from '#src/base/strict-json.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

test('every int64 survives a JSON round trip exactly, at any position in the document', async (t) => {
  const integers = fc
    .bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n })
    .map((value) => parseExactInteger(String(value)));
  const values = fc.letrec((tie) => ({
    any: fc.oneof(
      { depthSize: 'small' },
      integers,
      fc.string(),
      fc.constant(null),
      fc.array(tie('any')),
      fc.dictionary(fc.stringMatching(/^[a-z0-9]{1,20}$/), tie('any')),
    ),
  })).any;
  await fc.assert(
    fc.property(values, (value) => {
      const text = JSON.stringify(value);
      t.is(JSON.stringify(parseExactJson(bytes(text))), text);
      t.is(JSON.stringify(parseStrictJson(text).value), text);
    }),
    { numRuns: 300, seed: 1 },
  );
});

test('an integer beyond int64 becomes the nearest double, as in Go, and a numeric string stays a string', (t) => {
  t.is(parseExactInteger('9223372036854775807'), 9223372036854775807n as never);
  t.is(parseExactInteger('9223372036854775808'), 2 ** 63);
  t.is(parseExactInteger('-0'), 0);
  t.deepEqual(parseExactJson(bytes('{"a":"3546343826724305833","b":1.5}')), { a: '3546343826724305833', b: 1.5 });
});
