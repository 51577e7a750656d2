/** Tests the API's JSON parser, which is strict, exact and bounded, and reports duplicate keys. */
import test from 'ava';
import fc from '#test/support/fast-check.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { JSON_DEPTH_MAX, parseStrictJson } from '#src/base/strict-json.ts';

const bytes = (text: string) => new TextEncoder().encode(text);
const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

test('parseStrictJson returns the same value as JSON.parse', async (t) => {
  await fc.assert(
    fc.property(fc.json(), (text) => {
      fc.pre(!/[1-9]\d{15}/.test(text)); // The two parsers differ on purpose for integers above 2^53.
      const expected = JSON.parse(text) as unknown;
      const { value, duplicates } = parseStrictJson(text);
      t.deepEqual(plain(value), plain(expected));
      t.true(duplicates.length === 0 || text.includes('"'));
    }),
    { numRuns: 200 },
  );
});

test('parseStrictJson parses random text or throws a KontikiError, and rejects everything that JSON.parse rejects', async (t) => {
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom(...'{}[]":,0123e.-+ntrfalsu\\ \n\t\u0001é'.split('')) }), (text) => {
      let parsed = true;
      try {
        parseStrictJson(text);
      } catch (error) {
        t.true(isKontikiError(error), String(error));
        parsed = false;
      }
      if (parsed) t.notThrows(() => JSON.parse(text) as unknown);
    }),
    { numRuns: 1000 },
  );
});

const duplicates: [string, string[], unknown][] = [
  ['{"a":1,"a":2}', ['a'], { a: 2 }],
  ['{"spec":{"replicas":1,"replicas":2,"replicas":3}}', ['spec.replicas'], { spec: { replicas: 3 } }],
  ['{"c":[{"n":1},{"n":1,"n":2}]}', ['c[1].n'], { c: [{ n: 1 }, { n: 2 }] }],
  ['{"a":{"x":1},"b":{"x":1}}', [], { a: { x: 1 }, b: { x: 1 } }],
  ['{"\\u0061":1,"a":2}', ['a'], { a: 2 }],
];
for (const [text, paths, value] of duplicates) {
  test(`parseStrictJson reports duplicate keys by path and keeps the last value: ${text}`, (t) => {
    const parsed = parseStrictJson(bytes(text));
    t.deepEqual(parsed.duplicates, paths);
    t.deepEqual(plain(parsed.value), value);
  });
}

const refused: [string, string | Uint8Array, string][] = [
  ['text after the value', '{} {}', 'JSON_SYNTAX'],
  ['a trailing comma', '[1,]', 'JSON_SYNTAX'],
  ['single quotes', "{'a':1}", 'JSON_SYNTAX'],
  ['a leading zero', '01', 'JSON_SYNTAX'],
  ['a bare word', 'undefined', 'JSON_SYNTAX'],
  ['NaN', 'NaN', 'JSON_SYNTAX'],
  ['a line break in a string', '"a\nb"', 'JSON_SYNTAX'],
  ['nothing', '', 'JSON_SYNTAX'],
  ['a number past the doubles', '1e400', 'JSON_NUMBER_RANGE'],
  ['bytes that are no UTF-8', Uint8Array.of(0x22, 0xff, 0x22), 'JSON_UTF8'],
  ['nesting past the bound', '['.repeat(JSON_DEPTH_MAX + 1), 'JSON_DEPTH'],
];
for (const [what, input, code] of refused) {
  test(`parseStrictJson rejects ${what}`, (t) => {
    const error = t.throws(() => parseStrictJson(input));
    t.true(isKontikiError(error, code), `${String(error)} is not ${code}`);
  });
}

for (const [text, message] of [
  ['', 'unexpected end of JSON input'],
  ['{"a":', 'unexpected end of JSON input'],
  ['zzz', "invalid character 'z' looking for beginning of value"],
  ['{bad', "invalid character 'b' looking for beginning of object key string"],
  ['{"a" 1}', "invalid character '1' after object key"],
  ['{"a":1 "b":2}', `invalid character '"' after object key:value pair`],
  ['[1 2]', "invalid character '2' after array element"],
  ['{} {}', "invalid character '{' after top-level value"],
  ['trap', "invalid character 'a' in literal true (expecting 'u')"],
  ['"a\nb"', String.raw`invalid character '\n' in string literal`],
  [String.raw`"\x"`, "invalid character 'x' in string escape code"],
] as const)
  test(`parseStrictJson reports a syntax error with Go's message: ${JSON.stringify(text)}`, (t) => {
    t.throws(() => parseStrictJson(text), { message });
  });

test('parseStrictJson reports an out-of-range number with its path', (t) => {
  t.throws(() => parseStrictJson('{"a":{"b":1e400}}'), {
    message: /^a\.b: the number 1e400/,
  });
});

test('parsed JSON objects have no prototype, so __proto__ is an ordinary key', (t) => {
  const { value } = parseStrictJson('{"__proto__":{"admin":true},"constructor":1}');
  t.is(Object.getPrototypeOf(value), null);
  t.deepEqual(Object.keys(value as object), ['__proto__', 'constructor']);
  t.is(({} as Record<string, unknown>)['admin'], undefined);
});

test('parseStrictJson accepts the largest safe integer and the maximum nesting depth', (t) => {
  t.is(parseStrictJson('9007199254740991').value, Number.MAX_SAFE_INTEGER);
  t.notThrows(() => parseStrictJson('['.repeat(JSON_DEPTH_MAX) + ']'.repeat(JSON_DEPTH_MAX)));
});
