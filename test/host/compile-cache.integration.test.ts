/** Tests that the program uses no compile cache that another user could have written. */
import { execFile } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';

const CACHE = `kontiki-compile-cache-${process.geteuid!()}`;

/** Runs a command with a temporary folder of its own, and returns the top folders there in which it has left files. */
async function foldersWritten(t: ExecutionContext, entry: string, prepare?: (cache: string) => void) {
  const folder = mkdtempSync(join(tmpdir(), 'kt-cache-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  prepare?.(join(folder, CACHE));
  const env = { ...process.env, TMPDIR: folder, NODE_COMPILE_CACHE: undefined };
  await promisify(execFile)(process.execPath, [fileURLToPath(import.meta.resolve(entry)), 'version'], { env });
  return readdirSync(folder).filter((name) => readdirSync(join(folder, name)).length > 0);
}

for (const entry of ['#src/main.ts', '#src/kontiki.js'])
  test(`${entry} keeps its compile cache in a folder of its user`, async (t) => {
    t.deepEqual(await foldersWritten(t, entry), [CACHE]);
  });

test('a cache folder that others may write to is not used', async (t) => {
  const written = await foldersWritten(t, '#src/main.ts', (cache) => {
    mkdirSync(cache);
    chmodSync(cache, 0o777);
  });
  t.deepEqual(written, []);
});

test('a symbolic link in the place of the cache folder is not followed', async (t) => {
  const written = await foldersWritten(t, '#src/main.ts', (cache) => {
    mkdirSync(`${cache}.target`, { mode: 0o700 });
    symlinkSync(`${cache}.target`, cache);
  });
  t.deepEqual(written, []);
});

needs('root who may mount', isPrivilegedRoot)('root does not use a cache folder of another user', async (t) => {
  const written = await foldersWritten(t, '#src/main.ts', (cache) => {
    mkdirSync(cache, { mode: 0o700 });
    chownSync(cache, 65_534, 65_534);
  });
  t.deepEqual(written, []);
});
