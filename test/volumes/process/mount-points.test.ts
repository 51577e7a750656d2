/** Tests that the mount path of an unmounted volume is never left as a folder. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { seal } from '#src/volumes/process/mounts/mount-points.ts';

test('seal replaces a mount point with a file and moves its stray files aside, and fails if they cannot be moved', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kt-seal-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'mount');
  mkdirSync(path);
  writeFileSync(join(path, 'stray'), 'text');
  writeFileSync(join(folder, 'no-folder'), '');
  await t.throwsAsync(seal(path, join(folder, 'no-folder/left-over')));
  const kept = await seal(path, join(folder, 'left-over'));
  t.true(statSync(path).isFile());
  t.is(readFileSync(join(kept!, 'stray'), 'utf8'), 'text');
  t.is(await seal(path, join(folder, 'left-over')), undefined);
  t.is(await seal(join(folder, 'gone/mount'), join(folder, 'left-over')), undefined);
});
