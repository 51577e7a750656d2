/** A place is recognized by its last backup: what the leader expects of each server, and what the writer makes of that. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { backupName } from '#src/backups/format/backup-names.ts';
import { expectedPlaceIdentity, otherWritersAfter, standInPlaceIdentity } from '#src/backups/place-history.ts';
import { createDirectoryBackupTarget } from '#src/backups/places/directory-target.ts';
import { type BackupStatusRecord, isNewPlaceConfirmed } from '#src/backups/record.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import { SimBackupPlace } from '#src/search/worlds/backups/place.ts';
import { CLUSTER_ID, WriterLab } from './writer-lab.ts';

const STORED = JSON.parse(readFileSync('test/fixtures/backup-status-with-writers.json', 'utf8')) as BackupStatusRecord;
const DAILY = { schedule: '@daily', timeZone: 'UTC' };
const FOLDER = { ...DAILY, directory: '/mnt/kontiki-backups' };
const OF_A = 'kontiki-0123abcd-20260103T030000Z.backup';
const OF_B = 'kontiki-0123abcd-20260102T030000Z.backup';
const KEY = { secret: 's', key: 'k' };
const BUCKET = {
  ...DAILY,
  s3: {
    endpoint: 'https://s3.example',
    bucket: 'all',
    prefix: '',
    region: 'r',
    accessKeyId: KEY,
    secretAccessKey: KEY,
  },
};
const CHANGED = { code: 'BACKUP_PLACE_CHANGED' };

for (const [title, status, settings, node, expected] of [
  ['the last writer of an earlier release', { otherWriters: undefined }, FOLDER, 'a', { lastBackup: OF_A }],
  ['an earlier writer', {}, FOLDER, 'b', { lastBackup: OF_B }],
  ['a new leader', {}, FOLDER, 'c', { lastBackup: OF_A, isOfOtherServer: true }],
  ['a new leader with a folder on the data disk', { disk: 'data' }, FOLDER, 'c', undefined],
  ['a server that the user has just named', {}, { ...FOLDER, node: 'c' }, 'c', undefined],
  ['a server with another folder', {}, { ...DAILY, directory: '/mnt' }, 'a', undefined],
  ['any server with a bucket', { place: `https://s3.example/all/${OF_A}` }, BUCKET, 'c', { lastBackup: OF_A }],
] as const)
  test(`${title} must find ${JSON.stringify(expected) ?? 'nothing'}`, (t) => {
    t.deepEqual(expectedPlaceIdentity({ ...STORED, ...status }, settings, node), expected);
  });

test('the status keeps the last backup of each other server, and a confirmation only beside its request', (t) => {
  t.is(otherWritersAfter(STORED, FOLDER, 'c'), `b=${OF_B} a=${OF_A}`);
  t.is(otherWritersAfter(STORED, FOLDER, 'b'), `a=${OF_A}`);
  t.deepEqual([STORED, { ...STORED, asked: undefined }].map(isNewPlaceConfirmed), [true, false]);
});

test('a stand-in must find the very last backup, and none writes for a server or at a place that is new', (t) => {
  const status = { ...STORED, asked: undefined };
  t.deepEqual(standInPlaceIdentity(status, { ...FOLDER, node: 'b' }), { lastBackup: OF_A });
  t.is(standInPlaceIdentity(status, { ...FOLDER, node: 'c' }), undefined);
  t.is(standInPlaceIdentity(status, { ...DAILY, directory: '/mnt', node: 'a' }), undefined);

  const named = { ...BUCKET, node: 'a' };
  const inBucket = { place: `https://s3.example/all/${OF_A}`, node: 'a' };
  const afterStandIn = { ...inBucket, node: 'b', otherWriters: otherWritersAfter(inBucket, named, 'b') };
  t.deepEqual(standInPlaceIdentity(afterStandIn, named), { lastBackup: OF_A });
});

/** A writer with one backup at a place, which is swapped for an empty one after `swapAfter(count)` further calls. */
async function writerAt(settings: typeof FOLDER | typeof BUCKET) {
  const share = new SimBackupPlace('share', 'folder');
  const empty = new SimBackupPlace('empty', 'folder');
  let callsLeft = Infinity;
  const disk = new Proxy(share.diskOf(), {
    get: (_, method: keyof Disk) => ((callsLeft -= 1) < 0 ? empty : share).diskOf()[method],
  });
  const lab = new WriterLab(() => createDirectoryBackupTarget(disk, '/share'), settings, {
    accessKeyId: 'a',
    secretAccessKey: 'b',
    region: 'r',
  });
  const backUp = async () => {
    lab.pages.set(lab.pages.size, 1);
    const written = await lab.backUp();
    lab.request.identity = { lastBackup: backupName(CLUSTER_ID, written.takenAtMs) };
    return written;
  };
  const first = await backUp();
  return {
    lab,
    share,
    empty,
    first,
    backUp,
    swapAfter: (count: number) => (callsLeft = count),
    isSwapped: () => callsLeft < 0,
  };
}

for (const [kind, settings] of Object.entries({ folder: FOLDER, bucket: BUCKET }))
  test(`an emptied ${kind} gets no file from a backup or from verify, and the volume keeps its snapshot`, async (t) => {
    const { lab, empty, first, backUp, swapAfter } = await writerAt(settings);
    const snapshots = [...lab.snapshots.keys()];
    swapAfter(0);
    await t.throwsAsync(backUp(), CHANGED);
    t.like(await lab.verify(first), { damaged: [], fileCount: 0 });
    t.regex((await lab.verify(first)).error ?? '', /is not the place of the earlier backups/);
    t.deepEqual([[...empty.files.keys()], [...lab.snapshots.keys()]], [[], snapshots]);
  });

test('wherever in a backup the share is unmounted, a complete backup is on the share, and the next one is refused', async (t) => {
  for (let calls = 0, isSwapped = true; isSwapped; calls += 1) {
    const writer = await writerAt(FOLDER);
    writer.swapAfter(calls);
    const written = await writer.backUp().catch(() => undefined);
    isSwapped = writer.isSwapped();
    if (written?.isComplete === true) {
      const share = createDirectoryBackupTarget(writer.share.diskOf(), '/share');
      t.deepEqual(await writer.lab.restoreVolume(share, written.takenAtMs), writer.lab.pages, `after ${calls} calls`);
    }
    if (isSwapped) await t.throwsAsync(writer.backUp(), CHANGED, `after ${calls} calls`);
  }
});
