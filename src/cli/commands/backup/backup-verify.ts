/** `kontiki backup verify`: has a node read every file of the kept backups, and replaces what is damaged. */
import { setTimeout as sleep } from 'node:timers/promises';
import { formatBackupTimestamp } from '#src/backups/format/backup-names.ts';
import { damageFingerprintOf } from '#src/backups/format/damage.ts';
import { formatMebibytes } from '#src/backups/inventory.ts';
import { lacksContent } from '#src/backups/record.ts';
import type { BackupVerifyProgress } from '#src/backups/write/writer.ts';
import { KontikiError } from '#src/base/errors.ts';
import { requestIfSupported } from '#src/local/admin.ts';
import { describeBackups, type ScheduledBackupStatus } from '../../local/backups.ts';
import { type ClusterFileLayout, readClusterTopology } from '#src/local/layout.ts';
import { ByteProgressBar } from '../byte-progress.ts';

const ANSWER_MS = 60_000;
const POLL_MS = 500;
const NAMED_MAX = 20;

/** Returns the exit code: 1 if a file is damaged, or could not be checked. Ctrl-C stops the waiting but not the reading. */
export async function verifyBackups(
  layout: ClusterFileLayout,
  {
    isJson,
    backUpNow,
    known,
  }: { isJson: boolean; backUpNow: () => Promise<ScheduledBackupStatus>; known: ScheduledBackupStatus | undefined },
): Promise<number> {
  const { node, doneBytes, fileCount, skippedCount, damaged } = await readAll(layout);
  if (fileCount + skippedCount + damaged.length === 0)
    throw new KontikiError(
      'BACKUP_ABSENT',
      `${node} finds no backup to verify; 'kontiki backup now' writes one`,
      'never',
    );
  // Each further backup would push an older, intact one out of the retention.
  const isReplaced = isDamageReplaced(damaged, known);
  // Only a backup rewrites the status, which would go on naming damage that has been repaired.
  const isRepaired = damaged.length === 0 && known?.damaged !== undefined;
  const lines = [
    `${node} has read ${fileCount} ${fileCount === 1 ? 'file' : 'files'}, ${formatMebibytes(doneBytes)}: ${damaged.length || 'none'} damaged or missing`,
    ...damaged.slice(0, NAMED_MAX).map((path) => `DAMAGED ${path}`),
    ...(damaged.length > NAMED_MAX ? [`DAMAGED ${damaged.length - NAMED_MAX} more; --json lists all`] : []),
    ...(skippedCount > 0 ? [`NOT CHECKED: ${skippedCount} files of a key that the cluster no longer has`] : []),
    ...(damaged.length > 0 && !isReplaced ? ['writing a new backup, which will not need these files'] : []),
    ...(isReplaced ? ['this damage is known, and only older backups need these files'] : []),
    ...(isRepaired ? ['writing a new backup, which clears the report of damage'] : []),
  ];
  if (!isJson) for (const line of lines) console.log(line);
  const status = isReplaced ? known : damaged.length > 0 || isRepaired ? await backUpNow() : undefined;
  if (isJson)
    console.log(JSON.stringify({ node, bytes: doneBytes, fileCount, skippedCount, damaged, status }, null, 2));
  else {
    const [first, ...rest] = describeBackups(status, Date.now());
    for (const line of [first, ...rest.filter((one) => one.startsWith('BACKUP'))])
      if (line !== undefined) console.log(line);
  }
  return damaged.length + skippedCount === 0 ? 0 : 1;
}

/** Whether the last backup has reported all of this damage, and is good without those files. */
function isDamageReplaced(damaged: readonly string[], known: ScheduledBackupStatus | undefined): boolean {
  if (known?.damageFingerprint !== damageFingerprintOf(damaged)) return false;
  const { writtenAt, gone, affected = '' } = known;
  if (writtenAt === undefined || gone !== undefined || lacksContent(known)) return false;
  return !affected.includes(formatBackupTimestamp(Date.parse(writtenAt)));
}

async function readAll(layout: ClusterFileLayout): Promise<BackupVerifyProgress> {
  const shape = readClusterTopology(layout);
  const post = async (body: object): Promise<BackupVerifyProgress> => {
    const request = { method: 'POST', path: '/cluster/v1/backups/verify', body, timeoutMs: ANSWER_MS };
    return (await requestIfSupported(layout, shape, request)) as BackupVerifyProgress;
  };
  const bar = new ByteProgressBar();
  let progress = await post({});
  try {
    for (; progress.isDone !== true; progress = await post({ node: progress.node })) {
      bar.show(progress);
      await sleep(POLL_MS);
    }
  } finally {
    bar.clear();
  }
  if (progress.error === undefined) return progress;
  throw new KontikiError('BACKUP_FAILED', `${progress.node} could not read all backups: ${progress.error}`, 'later');
}
