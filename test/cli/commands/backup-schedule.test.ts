/** Tests how the backup commands validate the backup destination and the node that writes the backups. */
import { resolve } from 'node:path';
import test from 'ava';
import { formatBucketUrl, parseBucketUrl } from '#src/backups/places/place.ts';
import type { S3Settings } from '#src/backups/settings.ts';
import { describeRetention } from '#src/backups/prune/retention.ts';
import {
  BACKUP_SCHEDULE_FLAGS,
  bucketSettingsPatch,
  requireBackupServer,
  retentionPatch,
  withScheduleRollback,
} from '#src/cli/commands/backup/backup-schedule.ts';
import { parseBackupSource, resolveBackupPath } from '#src/cli/commands/backup/restore-source.ts';
import { snapshotCommand } from '#src/cli/commands/backup/snapshot.ts';
import { readFlags } from '#src/cli/usage.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';

test('a backup location with an unsupported URL scheme is rejected with the expected format, and a colon in a file name is accepted', async (t) => {
  for (const place of ['s3://bucket/x', 'S3:bucket', 'gs://bucket', 'file:///mnt', 'https:/host/b', 'rest:http://host'])
    t.throws(() => parseBackupSource(place, ''), { message: /^--from is .*https:\/\/HOST\/BUCKET\/PREFIX\/$/ });
  for (const task of ['save', 'verify', 'rehearse', 'restore'])
    await t.throwsAsync(snapshotCommand([task, 's3://bucket/x']), { message: /must be a local path/ });
  for (const path of ['at-2026-01-01T03:00:00.backup', './s3://bucket', '/mnt/a:/b'])
    t.is(resolveBackupPath(path, 'the place'), resolve(path));
});

test('--node accepts and offers only servers, and says why an agent is refused', (t) => {
  const voice = { replica: { voters: ['c'], learners: ['a'] }, agents: [{ name: 'b' }] } as KontikiNodeStatus;
  t.notThrows(() => requireBackupServer('a', { voice }));
  t.throws(() => requireBackupServer('b', { voice }), { message: /'b', an agent, .* servers: a, c$/ });
  t.throws(() => requireBackupServer('nobody', { voice }), { message: /'nobody'; .* servers: a, c$/ });
});

for (const signal of ['SIGINT', 'SIGTERM'] as const)
  test.serial(`${signal} during the first backup puts the earlier schedule back`, async (t) => {
    let schedule = 'new';
    const changing = withScheduleRollback('/new', async (undoSteps, interrupted) => {
      undoSteps.push(() => Promise.resolve((schedule = 'earlier')));
      await Promise.resolve(process.emit(signal, signal));
      interrupted.throwIfAborted();
    });
    await t.throwsAsync(changing, { message: /^interrupted before .*; the schedule is unchanged$/ });
    t.is(schedule, 'earlier');
  });

test("a bucket's URL prints as it was given, and the name of a backup is split off", (t) => {
  const name = 'kontiki-0123abcd-20260101T000000Z.backup';
  for (const url of [
    'https://h.test/b1/',
    'https://h.test:9/b1/x/y/',
    'https://b1.h.test/',
    'https://b1.h.test/x/',
    'http://192.0.2.1/b1/x',
  ]) {
    t.is(formatBucketUrl({ ...parseBucketUrl(url), region: '' }), url);
    t.deepEqual(parseBucketUrl(url + name), { ...parseBucketUrl(url), backup: name });
  }
  for (const url of [
    'https://',
    'https://host/',
    'http://192.0.2.1:9000/',
    'https://h.test/%zz',
    'https://h.test/b1/a#b',
    'https://h.test/b1/a?c',
  ])
    t.throws(() => parseBucketUrl(url), { code: 'BACKUP_URL' });
});

test("a new schedule keeps the bucket's CA and style of address only for the same server", (t) => {
  const present = {
    endpoint: 'https://h.test',
    bucket: 'b1',
    prefix: '',
    virtualHost: true,
    authority: 'PEM',
  } as S3Settings;
  const patchFor = (url: string): object =>
    bucketSettingsPatch({ s3: { ...parseBucketUrl(url), region: 'r' }, id: '', secret: '' }, present);
  t.like(patchFor('https://h.test/b1/new'), {
    authority: 'PEM',
    virtualHost: true,
    prefix: 'new/',
    sessionToken: null,
  });
  t.like(patchFor('https://b1.h.test/new/'), { authority: 'PEM', virtualHost: null });
  t.like(patchFor('https://other.test/b1/'), { authority: null, virtualHost: null });
});

test('--keep and --keep-days each remove the other limit, and no flag removes the daily backups', (t) => {
  const patchFor = (...args: string[]): object => retentionPatch(readFlags(args, BACKUP_SCHEDULE_FLAGS));
  t.deepEqual(patchFor('--keep-days', '1', '--keep-daily', '30'), { keep: null, keepDays: 1, keepDaily: 30 });
  t.deepEqual(patchFor('--keep', '100'), { keep: 100, keepDays: null });
  t.deepEqual(patchFor('--keep', '5', '--keep-days', '2'), { keep: 5, keepDays: 2 });
  t.deepEqual(patchFor('--keep-daily', '7'), { keepDaily: 7 });
  t.deepEqual(patchFor(), {});
});

test('the description of a retention names every limit', (t) => {
  t.is(describeRetention({ keepDays: 1, keepDaily: 30 }), 'all that are at most 1 day old, and one a day for 30 days');
  t.is(describeRetention({ keep: 2, keepDays: 7 }), 'the newest 2 that are at most 7 days old');
});

test.serial(
  'after a refused schedule the earlier one writes a backup, which replaces the failure in the status',
  async (t) => {
    const steps: string[] = [];
    const refuse = (outcome: { error?: string }): Promise<unknown> =>
      withScheduleRollback(
        '/new',
        (undoSteps) => {
          undoSteps.push(() => Promise.resolve(steps.push('undo')));
          return Promise.reject(new Error('denied'));
        },
        () => Promise.resolve((steps.push('backup'), outcome)),
      );
    await t.throwsAsync(refuse({}), { message: /denied; the schedule is unchanged$/ });
    t.deepEqual(steps, ['undo', 'backup']);
    await t.throwsAsync(refuse({ error: 'no room' }), {
      message: /unchanged, but its backup is not confirmed: no room$/,
    });
  },
);
