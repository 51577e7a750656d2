import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { runWithCodeCache, shippedCodeCachePath } from '#src/host/compiled.ts';

interface Greeter {
  greet: (name: string) => string;
}
const SCRIPT = `(function (exports, require) { exports.greet = (name) => require('node:path').posix.join('hello', name); })`;

test('runWithCodeCache uses the V8 code cache of an earlier run, and falls back to the source when the cache is damaged', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kt-compiled-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'greeter.cjs');
  writeFileSync(file, SCRIPT);
  const first = runWithCodeCache<Greeter>(file);
  t.is(first.exports.greet('world'), 'hello/world');
  t.deepEqual(readdirSync(folder), ['greeter.cjs']);
  await first.keepCode(() => Promise.reject(new Error('a disk without space')));
  t.deepEqual(readdirSync(folder), ['greeter.cjs']);
  await first.keepCode(writePrivateFileAtomically);
  const [name = '', ...others] = readdirSync(folder).filter((one) => one.endsWith('.code'));
  t.deepEqual(others, []);
  const code = readFileSync(join(folder, name));
  const isTaken = async (): Promise<boolean> => {
    const next = runWithCodeCache<Greeter>(file);
    t.is(next.exports.greet('world'), 'hello/world');
    let isKept = true;
    await next.keepCode(() => Promise.resolve(void (isKept = false)));
    return isKept;
  };
  t.true(await isTaken());

  // A code cache shipped with the release serves the first start, and does not stop the node from saving its own cache.
  const brought = join(folder, 'brought.cjs');
  writeFileSync(brought, SCRIPT);
  writeFileSync(shippedCodeCachePath(brought), code);
  const saved: string[] = [];
  const released = runWithCodeCache<Greeter>(brought);
  t.is(released.exports.greet('world'), 'hello/world');
  await released.keepCode(async (path) => void saved.push(path));
  t.is(saved.length, 1);
  t.not(saved[0], shippedCodeCachePath(brought));

  // V8 would accept the second buffer and then crash the process.
  for (const damaged of [Buffer.from('no code'), Buffer.from(code).fill(0, code.length >> 1)]) {
    writeFileSync(join(folder, name), damaged);
    t.false(await isTaken());
  }
});
