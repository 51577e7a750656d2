/** Tests the cleanup of the snapshots that backups leave on volumes that are no longer backed up. */
import test from 'ava';
import { createVolumeBackupService } from '#src/backups/volume-backups.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { createVolumeContentClient } from '#src/volumes/records/volume-content.ts';
import { byHand } from '../support/hand-clock.ts';

test('a backup snapshot left unfinished by a crash is removed from a deleted volume, and a failure to remove it is reported', async (t) => {
  const { clock } = byHand();
  let record = { id: 'pvc-1', snapshots: [{ id: 'backup-1' }, { id: 'monday', nodes: ['a'] }] } as VolumeRecord;
  let isRefused = true;
  const records = {
    confirmed: () => Promise.resolve({ records: [record] }),
    change: ({ to }: { to: VolumeRecord }) =>
      isRefused ? Promise.reject(new Error('no leader')) : Promise.resolve((record = to)),
  };
  const work = createVolumeBackupService({
    wire: { onRequest: () => undefined },
    ports: { clock },
    content: createVolumeContentClient({ records, clock } as never),
    list: () => Promise.resolve([{ id: 'pvc-1', snapshots: 2 }]),
    coverage: () => Promise.resolve({ directories: [] }),
  } as never);
  t.regex((await work.reconcileSnapshots()) ?? '', /snapshot of pvc-1: no leader$/);
  isRefused = false;
  t.is(await work.reconcileSnapshots(), undefined);
  t.deepEqual(
    record.snapshots.map(({ id }) => id),
    ['monday'],
  );
});
