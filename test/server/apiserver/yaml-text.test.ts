import test from 'ava';
import fc from '#test/support/fast-check.ts';
import { parse } from 'yaml';
import { jsonValueToYaml } from '#src/server/apiserver/text-forms.ts';

test('jsonValueToYaml formats an object as kubectl prints it', (t) => {
  const value = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: 'a', creationTimestamp: '2026-01-01T00:00:00Z', labels: {}, annotations: { on: 'yes' } },
    data: { n: '1', text: 'one\n  two\n', image: 'busybox:1.36', words: 'some words', odd: 'a: b' },
    items: [{ x: [1, [], [2]] }, 'null', null],
  };
  t.is(
    jsonValueToYaml(value),
    `apiVersion: v1
kind: ConfigMap
metadata:
  name: a
  creationTimestamp: "2026-01-01T00:00:00Z"
  labels: {}
  annotations:
    "on": "yes"
data:
  "n": "1"
  text: |
    one
      two
  image: busybox:1.36
  words: some words
  odd: "a: b"
items:
- x:
  - 1
  - []
  - - 2
- "null"
- null
`,
  );
});

const awkward = fc.constantFrom(
  ...[
    '',
    ' ',
    '\n',
    'a\n',
    'a\n\n',
    '\na',
    ' a\nb',
    'a \nb',
    'a\n b\n',
    '- a',
    '# a',
    'a #b',
    'a: b',
    'a:',
    '1e3',
    '0x1',
  ],
  ...[
    '.5',
    '~',
    '=',
    '<<',
    '1:30',
    'No',
    'NULL',
    '2026-01-01',
    '!x',
    '&x',
    '*x',
    '%x',
    '@x',
    '`x',
    "'",
    '"',
    '\\',
    '---',
  ],
  ...[
    'a\tb',
    'a\r\nb',
    '\u2028',
    '\u0000',
    '\ud83d\ude00',
    'a\n\n  b',
    'a\n   \nb',
    '?',
    '? a',
    '[a',
    '{a',
    '_',
    '/',
    '...',
    'E5',
  ],
);
const text = fc.oneof(awkward, fc.string(), fc.string({ unit: fc.constantFrom('a', ' ', '\n', ':', '#', '-', '1') }));
const { tree } = fc.letrec((tie) => ({
  tree: fc.oneof(
    { maxDepth: 4 },
    text,
    fc.integer(),
    fc.double({ noNaN: true, noDefaultInfinity: true }),
    fc.boolean(),
    fc.constant(null),
    fc.array(tie('tree'), { maxLength: 4 }),
    fc.dictionary(text, tie('tree'), { maxKeys: 4 }),
  ),
}));

test('the output of jsonValueToYaml parses back to the same value under YAML 1.1 and 1.2', async (t) => {
  await fc.assert(
    fc.property(tree, (value) => {
      const plain = JSON.parse(JSON.stringify(value)) as unknown;
      const written = jsonValueToYaml(plain);
      for (const version of ['1.1', '1.2'] as const) t.deepEqual(parse(written, { version }), plain);
    }),
    { numRuns: 300 },
  );
});
