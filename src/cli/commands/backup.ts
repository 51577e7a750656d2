/** `kontiki backup schedule|list|now`: schedules backups, lists them, or creates one immediately. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { BackupListResponse } from '#src/backups/restores.ts';
import { Fault } from '#src/base/fault.ts';
import { tableOf } from '../help.ts';
import { askNewer, bestFirst } from '../local/admin.ts';
import { type Backups, describeBackups, scheduledBackups } from '../local/backups.ts';
import { layoutOf, readCluster, type Layout } from '../local/layout.ts';
import { DATA_FLAG, JSON_FLAG, readFlags, taskOf, textFlag } from '../usage.ts';
import { SCHEDULE_FLAGS, scheduleBackups } from './backup-schedule.ts';

const ANSWER_MS = 60_000;
const LOOK_MS = 1000;
const SILENT_MS = 120_000;
/**
 * How long to wait for a backup. The leader allows each backup six hours, and another one may still be running before
 * this one.
 */
const WAIT_MS = 13 * 3_600_000;
const MEBIBYTE = 1024 ** 2;

export const FLAGS = { data: DATA_FLAG, json: JSON_FLAG };

export async function backupCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  const task = taskOf(given, ['schedule', 'list', 'now']);
  const flags = task === 'schedule' ? readFlags(rest, SCHEDULE_FLAGS, 1) : readFlags(rest, FLAGS);
  const layout = layoutOf(textFlag(flags, 'data', DATA_FLAG.default));
  const isJson = flags.values['json'] === true;
  if (task === 'list') return await list(layout, isJson);
  return printOutcome(
    await (task === 'schedule' ? scheduleBackups(layout, flags, () => backUpNow(layout)) : backUpNow(layout)),
    isJson,
  );
}

const ask = async (layout: Layout, method: string): Promise<unknown> =>
  await askNewer(layout, readCluster(layout), { method, path: '/cluster/v1/backups', body: {}, timeoutMs: ANSWER_MS });

async function list(layout: Layout, isJson: boolean): Promise<number> {
  const { place, backups } = (await ask(layout, 'GET')) as BackupListResponse;
  if (isJson) console.log(JSON.stringify({ place, backups }, null, 2));
  else if (backups.length === 0) console.log(`there is no backup of this cluster in ${place}`);
  else {
    const rows = backups.map(({ name, takenAt, bytes }) => [
      takenAt.slice(0, 19),
      `${(bytes / MEBIBYTE).toFixed(1)} MiB`,
      name,
    ]);
    console.log(`${place}\n${tableOf([['TAKEN', 'OBJECTS', 'NAME'], ...rows])}`);
  }
  return 0;
}

/** Requests a backup and waits for it. With volumes this may take long; Ctrl-C stops the waiting but not the backup. */
async function backUpNow(layout: Layout): Promise<Backups> {
  const shape = readCluster(layout);
  const known = async (): Promise<Backups | undefined> =>
    await scheduledBackups(layout, shape, (await bestFirst(layout, shape))[0]?.name ?? '').catch(() => undefined);
  const before = (await known())?.triedAt;
  // The request is stored in the cluster, so that a new leader still carries it out. Earlier releases keep it only in
  // memory.
  const { isRecorded = false } = (await ask(layout, 'POST')) as { isRecorded?: boolean };
  const beganMs = performance.now();
  for (let heardMs = beganMs; ;) {
    await sleep(LOOK_MS);
    const after = await known();
    if (after !== undefined) heardMs = performance.now();
    if (isRecorded && performance.now() - heardMs > SILENT_MS)
      throw new Fault(
        'BACKUP_FAILED',
        `for ${SILENT_MS / 1000} s the cluster has not answered, or has had no schedule; see 'kontiki status'`,
        'later',
      );
    if (performance.now() - beganMs > WAIT_MS)
      throw new Fault(
        'BACKUP_FAILED',
        `the backup has not finished after ${WAIT_MS / 3_600_000} hours; see 'kontiki status'`,
        'later',
      );
    if (after?.triedAt !== undefined && (isRecorded ? after.asked === undefined : after.triedAt !== before))
      return after;
  }
}

/** Returns the exit code. */
function printOutcome(backups: Backups, isJson: boolean): number {
  if (isJson) console.log(JSON.stringify(backups, null, 2));
  else for (const line of describeBackups(backups, Date.now())) console.log(line);
  if (backups.error !== undefined && isJson) throw new Fault('BACKUP_FAILED', backups.error, 'later');
  return backups.error === undefined && backups.missing === undefined ? 0 : 1;
}
