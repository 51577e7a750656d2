/** Tests what the status says about each volume's backups, and about one that is incomplete. */
import test from 'ava';
import { reportBackupProblems } from '#src/backups/schedule-problems.ts';
import { updateVolumeStates, volumeBackupDeadlines, volumeStatesOf } from '#src/backups/volume-status.ts';
import { formatByteProgress } from '#src/cli/commands/byte-progress.ts';
import { describeBackups } from '#src/cli/local/backups.ts';
import { createSimLog } from '#src/sim/log.ts';

const day = (number: number): string => `2026-01-0${number}T03:00:00Z`;

for (const [schedule, hours] of [
  ['0 3 * * *', 48],
  ['*/5 * * * *', 1 + 5 / 60],
  ['0 3 * * 4', 8 * 24],
] as const)
  test(`with the schedule ${schedule} a volume is overdue ${hours.toFixed(1)} hours after its last good backup`, (t) => {
    const [one] = volumeBackupDeadlines([{ claim: 'shop/db', goodAt: day(1) }], { schedule, timeZone: 'UTC' });
    t.is(one!.deadlineMs - Date.parse(day(1)), Math.round(hours * 3_600_000));
  });

test('a claim without a good backup waits since it was first seen, or since the one that it had', (t) => {
  const found = ['old', 'kept', 'deleted'].map((claim) => ({ claim, goodAt: day(1) }));
  const first = updateVolumeStates({}, { claims: ['old', 'kept', 'deleted', 'new'], found, nowMs: Date.parse(day(2)) });
  const later = { claims: ['old', 'kept', 'new'], found: [{ claim: 'old' }], nowMs: Date.parse(day(5)) };
  t.deepEqual(volumeStatesOf({ volumeStates: updateVolumeStates({ volumeStates: first }, later) }), [
    { claim: 'new', sinceAt: day(2) },
    { claim: 'old', sinceAt: day(1) },
    { claim: 'kept', goodAt: day(1) },
  ]);
});

test('a backup that lacks a volume is not called good, and is a problem', (t) => {
  const volumeStates = JSON.stringify([{ claim: 'shop/db', goodAt: day(1) }]);
  const record = { goodAt: day(1), writtenAt: day(4), place: '/b/x', missing: 'shop/db: refused', volumeStates };
  const lines = describeBackups(record, Date.parse(day(5)));
  t.is(lines[0], 'BACKUP INCOMPLETE: the last one is 24h old, /b/x; the last good one is 4d old');
  t.true(lines.includes('backup: the last good one of each volume: shop/db 4d old'));
  const ofEarlierRelease = { goodAt: day(4), place: '/b/x', missing: 'shop/db: refused' };
  t.regex(
    describeBackups(ofEarlierRelease, Date.parse(day(5)))[0]!,
    /^BACKUP INCOMPLETE: .* none is known to lack nothing$/,
  );
  const { problems } = createSimLog({ monotonicMs: () => 0 });
  reportBackupProblems(problems, record, Date.parse(day(5)));
  t.deepEqual(
    problems.list().map(({ cause }) => cause),
    ['the last backup lacks shop/db: refused'],
  );
});

test('the progress of verify is a bar with the bytes read', (t) => {
  t.is(
    formatByteProgress({ doneBytes: 2 ** 20, totalBytes: 3 * 2 ** 20 }),
    `[${'#'.repeat(10)}${'.'.repeat(20)}] 1.0 MiB of 3.0 MiB`,
  );
});
