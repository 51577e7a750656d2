/** Tests a directory on a real disk as the destination of backups. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { createDirectoryBackupTarget } from '#src/backups/places/directory-target.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { SimBackupPlace } from '#src/search/worlds/backups/place.ts';
import { WriterLab } from './writer-lab.ts';

test('the sizes of the files with a suffix are listed, and a missing folder has none', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'kt-sizes-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  const target = createDirectoryBackupTarget(createDisk(path), path);
  for (const [name, size] of Object.entries({ 'v/1.pack': 7, 'v/2.pack': 1, 'v/1.index': 3, 'v/other/file': 1 }))
    await target.put(name, new Uint8Array(size));
  t.deepEqual(Object.fromEntries(await target.sizes('v', '.pack')), { '1.pack': 7, '2.pack': 1 });
  t.deepEqual(await target.sizes('absent', '.pack'), new Map());
});

test('a plan opens no pack of a large folder and still finds a missing one; the fill finds a truncated one', async (t) => {
  const place = new SimBackupPlace('share', 'folder');
  const disk = place.diskOf();
  const opened: string[] = [];
  const open: typeof disk.open = (path, options) => (opened.push(path), disk.open(path, options));
  const target = createDirectoryBackupTarget({ ...disk, open }, '/share');
  const lab = new WriterLab(() => target, { directory: '/share' });
  lab.pages.set(0, 1);
  const { takenAtMs } = await lab.backUp();
  const pack = place.files.keys().find((path) => path.endsWith('.pack'))!;
  const truncate = (): Promise<void> => target.put(pack, new Uint8Array(10));
  await truncate();
  t.like(await lab.plan(target, takenAtMs), { hasVolume: false }, 'a small folder is measured');

  for (let at = 1; at <= 1000; at += 1) place.set(pack.replace(/\.pack$/, `${at}.pack`), new Uint8Array(1));
  await target.remove(pack);
  opened.length = 0;
  t.like(await lab.plan(target, takenAtMs), { hasVolume: false });
  t.is(opened.filter((path) => path.endsWith('.pack')).length, 0);

  await truncate();
  await t.throwsAsync(lab.restoreVolume(target, takenAtMs), { code: 'BACKUP_BROKEN' });
  t.like(await lab.plan(target, takenAtMs), { hasVolume: false }, 'the next plan knows it');
});
