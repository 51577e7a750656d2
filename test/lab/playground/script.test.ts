/** A run of the playground as a file and as a link. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { parsePlaygroundScript, scriptFromFragment, scriptToFragment } from '#src/lab/playground/script.ts';

const readFixture = (name: string) =>
  JSON.parse(readFileSync(new URL(`../../fixtures/${name}`, import.meta.url), 'utf8')) as object;
const SAVED = readFixture('playground-run-1.json');

for (const name of ['playground-run-1.json', 'playground-run-2.json'])
  test(`the saved run ${name} opens, and its link holds all of it`, (t) => {
    const saved = readFixture(name);
    const { hash } = new URL(`file:///a.html#${scriptToFragment(parsePlaygroundScript(saved))}`);
    t.deepEqual(scriptFromFragment(hash.slice(1)), saved);
    t.throws(() => scriptFromFragment(hash.slice(1, -20)), { message: /actions.*cut off/ });
  });

const at = (atMs: number, action: object) => ({ atMs, action });
const MISTAKES: [object, RegExp][] = [
  [{ nodes: 4 }, /nodes.*3 or 5/],
  [{ endMs: 1e9 }, /endMs/],
  [{ nodes: 3 }, /actions\[6\]\.action\.node.*n1, n2, n3/],
  [{ actions: [at(2, { type: 'heal' }), at(1, { type: 'heal' })] }, /actions\[1\]\.atMs/],
  [{ actions: [at(0, { type: 'fault', node: 'n1', kind: 'drain', forMs: 1 })] }, /kind.*one of/],
  [{ actions: [at(0, { type: 'fault', node: 'n1', kind: 'cut', forMs: 1 })] }, /partner/],
  [{ actions: [at(0, { type: 'drop', from: 'n1', to: 'n6', serial: 1 })] }, /action\.to/],
  [{ actions: [at(0, { type: 'drop', from: 'n1', to: 'n2', serial: 0 })] }, /serial/],
  [{ actions: [at(0, { type: 'timeout', node: 'n6' })] }, /actions\[0\]\.action\.node/],
  [{ actions: [at(0, { type: 'apply', node: 'n1', manifest: 'a'.repeat(500_001) })] }, /length of the manifests/],
];
for (const [change, message] of MISTAKES)
  test(`a wrong script of the playground is refused with ${message.source}`, (t) => {
    t.throws(() => parsePlaygroundScript({ ...SAVED, ...change }), { message });
  });
