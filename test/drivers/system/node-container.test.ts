/** Tests of resolving paths of the engine's machine from inside the container that runs the nodes. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { resolvePathAsIfChrooted } from '#src/drivers/system/node-container.ts';

test("symbolic links in a hostPath are resolved within the engine's root, and a link loop is an error", (t) => {
  const root = mkdtempSync(join(tmpdir(), 'kt-root-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, 'var'));
  symlinkSync('/run', join(root, 'var/run'));
  symlinkSync('../../../data', join(root, 'var/data'));
  symlinkSync('loop', join(root, 'loop'));
  t.is(resolvePathAsIfChrooted(root, '/var/run/app.sock'), `${root}/run/app.sock`);
  t.is(resolvePathAsIfChrooted(root, '/var/data/new'), `${root}/data/new`);
  t.throws(() => resolvePathAsIfChrooted(root, '/loop'), { code: 'RUNTIME_VOLUME' });
});
