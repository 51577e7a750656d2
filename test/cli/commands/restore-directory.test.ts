/** Tests of which data directories a restore takes for empty. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { listOccupiedEntries } from '#src/cli/commands/backup/restore-directory.ts';

test('empty disks in a data directory are not in the way of a restore, and a file on one of them is', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-restore-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  for (const disk of ['.', 'volumes/copies']) mkdirSync(join(directory, disk, 'lost+found'), { recursive: true });
  t.deepEqual(listOccupiedEntries(directory), []);
  writeFileSync(join(directory, 'volumes/copies/data'), '');
  t.deepEqual(listOccupiedEntries(directory), ['volumes']);
});
