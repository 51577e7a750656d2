/** Tests that volume copies which were set aside are deleted with their own volume, and with no other. */
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import { volumeDisk } from '#src/drivers/volume-disk.ts';
import { QuarantinedVolumeCopies } from '#src/volumes/process/copies/set-aside.ts';

test("discarding a volume's set-aside copies fails and keeps a copy whose label file cannot be read", async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'kontiki-set-aside-'));
  t.teardown(() => rm(root, { recursive: true }));
  const copies = new QuarantinedVolumeCopies({ disk: volumeDisk, clock: createClock() }, root);
  // The label is made a folder, so reading it fails as it would on a bad disk.
  await mkdir(join(root, 'copies', 'v', 'label'), { recursive: true });
  const kept = await copies.add('v', 'c');
  const label = join(kept, 'label');
  await t.throwsAsync(copies.discardAll('v', 'c'), { code: 'EISDIR' });
  t.true(existsSync(label));

  await rm(label, { recursive: true });
  await writeFile(label, JSON.stringify({ volume: 'v' }));
  await copies.discardAll('v', 'c');
  t.false(existsSync(kept));
});
