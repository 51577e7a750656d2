/** Tests the JSONPath expressions of custom resources' printer columns. */
import test from 'ava';
import { firstValueAtJsonPath, parseJsonPath } from '#src/api/custom/json-path.ts';

const OBJECT = {
  metadata: { labels: { 'a.b/c': 'd' } },
  spec: {
    tags: ['x', 'y', 'z'],
    crew: [
      { name: 'a', age: 9 },
      { name: 'b', age: 30, on: true },
    ],
  },
};

for (const [text, want] of [
  [String.raw`.metadata.labels.a\.b/c`, 'd'],
  [".metadata.labels['a.b/c']", 'd'],
  ['.spec.tags[-1]', 'z'],
  ['.spec.tags[-1:]', 'z'],
  ['.spec.tags[1:3]', 'y'],
  ['.spec.tags[:1]', 'x'],
  ['.spec.tags[5,1]', 'y'],
  ['.spec.tags[3:]', undefined],
  ['.spec.crew[*].on', true],
  ['.spec.crew[?(@.on)].name', 'b'],
  ['.spec.crew[?(@.on==true)].name', 'b'],
  [".spec.crew[?(@.name != 'a')].age", 30],
  ['.spec.crew[?(@.age>9)].name', 'b'],
  ['.spec.crew[?(@.age<=9)].name', 'a'],
  ['..age', 9],
] as const)
  test(`the JSONPath ${text} evaluates to ${want}`, (t) => {
    const path = parseJsonPath(text);
    t.truthy(path);
    t.is(firstValueAtJsonPath(OBJECT, path ?? []), want);
  });
