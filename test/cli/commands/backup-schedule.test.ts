/** Tests how the backup commands validate the backup destination and the node that writes the backups. */
import { resolve } from 'node:path';
import test from 'ava';
import { requireBackupServer, withScheduleRollback } from '#src/cli/commands/backup-schedule.ts';
import { parseBackupSource, resolveBackupPath } from '#src/cli/commands/restore-source.ts';
import { snapshotCommand } from '#src/cli/commands/snapshot.ts';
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
