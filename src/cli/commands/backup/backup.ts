/** `kontiki backup`: schedules backups, lists them, creates one at once, reads them all, or exports a claim. */
import { setTimeout as sleep } from 'node:timers/promises';
import { formatMebibytes } from '#src/backups/inventory.ts';
import type { BackupListResponse } from '#src/backups/restore/restore-requests.ts';
import { KontikiError } from '#src/base/errors.ts';
import { formatTextTable } from '../../help.ts';
import { nodesByReachability, requestIfSupported } from '#src/local/admin.ts';
import { chooseCluster } from '../../local/chosen-cluster.ts';
import {
  describeBackups,
  fetchBackupStatus,
  hasLastBackupFailed,
  type RestoreHints,
  restoreSiteFlags,
  type ScheduledBackupStatus,
} from '../../local/backups.ts';
import { readClusterTopology, type ClusterFileLayout } from '#src/local/layout.ts';
import { DATA_FLAG, JSON_FLAG, readFlags, requireSubcommand } from '../../usage.ts';
import { BACKUP_SCHEDULE_FLAGS, NEW_PLACE_FLAG, scheduleBackups } from './backup-schedule.ts';
import { verifyBackups } from './backup-verify.ts';

const ANSWER_MS = 60_000;
const POLL_MS = 1000;
const SILENT_MS = 120_000;
/**
 * How long to wait for a backup. The leader allows each backup six hours, and the requested backup may have to wait for
 * an earlier backup that is still running.
 */
const WAIT_MS = 13 * 3_600_000;

export const BACKUP_FLAGS = { data: DATA_FLAG, json: JSON_FLAG };
export const BACKUP_NOW_FLAGS = { 'new-place': NEW_PLACE_FLAG, ...BACKUP_FLAGS };

export async function backupCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  const task = requireSubcommand(given, ['schedule', 'list', 'now', 'verify', 'export']);
  if (task === 'export') return await (await import('./backup-export.ts')).exportBackedUpClaim(rest);
  const flags =
    task === 'schedule'
      ? readFlags(rest, BACKUP_SCHEDULE_FLAGS, 1)
      : readFlags(rest, task === 'now' ? BACKUP_NOW_FLAGS : BACKUP_FLAGS);
  const layout = chooseCluster(flags);
  const isJson = flags.values['json'] === true;
  if (task === 'list') return await list(layout, isJson);
  if (task === 'verify')
    return await verifyBackups(layout, {
      isJson,
      backUpNow: () => backUpNow(layout),
      known: await knownStatus(layout),
    });
  const outcome = await (task === 'schedule'
    ? scheduleBackups(layout, flags, (signal, isNewPlace = false) => backUpNow(layout, { signal, isNewPlace }))
    : backUpNow(layout, { isNewPlace: flags.values['new-place'] === true }));
  const { key, authority } = flags.values;
  printOutcome(outcome, isJson, {
    site: restoreSiteFlags(layout, readClusterTopology(layout)),
    ...(typeof key === 'string' && { keyFile: key }),
    ...(typeof authority === 'string' && { authorityFile: authority }),
  });
  // An obstacle lies in the cluster, and the new schedule works all the same.
  return hasLastBackupFailed(task === 'schedule' ? { ...outcome, obstacles: undefined } : outcome) ? 1 : 0;
}

const requestBackups = async (layout: ClusterFileLayout, method: 'GET' | 'POST', subpath = ''): Promise<unknown> =>
  await requestIfSupported(layout, readClusterTopology(layout), {
    method,
    path: `/cluster/v1/backups${subpath}`,
    body: {},
    timeoutMs: ANSWER_MS,
  });

async function list(layout: ClusterFileLayout, isJson: boolean): Promise<number> {
  const { place, backups } = (await requestBackups(layout, 'GET')) as BackupListResponse;
  if (isJson) console.log(JSON.stringify({ place, backups }, null, 2));
  else if (backups.length === 0) console.log(`there is no backup of this cluster in ${place}`);
  else {
    const rows = backups.map(({ name, takenAt, bytes, lacks, isDamaged }) => {
      const flaws = [isDamaged && 'DAMAGED', lacks && `lacks ${lacks.join(', ')}`].filter(Boolean);
      return [takenAt.slice(0, 19), formatMebibytes(bytes), name, ...(flaws.length > 0 ? [flaws.join('; ')] : [])];
    });
    console.log(`${place}\n${formatTextTable([['TAKEN', 'OBJECTS', 'NAME'], ...rows])}`);
  }
  if (isJson) return 0;
  const shape = readClusterTopology(layout);
  const [node] = await nodesByReachability(layout, shape);
  const status = await fetchBackupStatus(layout, shape, node?.name ?? '');
  for (const line of describeBackups(status, Date.now(), { site: restoreSiteFlags(layout, shape) })) console.log(line);
  return 0;
}

async function knownStatus(layout: ClusterFileLayout): Promise<ScheduledBackupStatus | undefined> {
  const shape = readClusterTopology(layout);
  const [nearest] = await nodesByReachability(layout, shape);
  return await fetchBackupStatus(layout, shape, nearest?.name ?? '').catch(() => undefined);
}

/** Requests a backup and waits for it. With volumes this may take long; Ctrl-C stops the waiting but not the backup. */
async function backUpNow(
  layout: ClusterFileLayout,
  { signal, isNewPlace = false }: { signal?: AbortSignal; isNewPlace?: boolean } = {},
): Promise<ScheduledBackupStatus> {
  const before = (await knownStatus(layout))?.triedAt;
  signal?.throwIfAborted();
  // The request is stored in the cluster, so that a new leader still carries it out. Earlier releases keep it only in
  // memory.
  const { isRecorded = false } = (await requestBackups(layout, 'POST', isNewPlace ? '/new-place' : '')) as {
    isRecorded?: boolean;
  };
  const beganMs = performance.now();
  for (let heardMs = beganMs; ;) {
    // Most backups are short.
    await sleep(Math.min(POLL_MS, POLL_MS / 10 + (performance.now() - beganMs) / 20), undefined, { signal });
    const after = await knownStatus(layout);
    if (after !== undefined) heardMs = performance.now();
    if (isRecorded && performance.now() - heardMs > SILENT_MS)
      throw new KontikiError(
        'BACKUP_FAILED',
        `for ${SILENT_MS / 1000} s the cluster has not answered, or has had no schedule; see 'kontiki status'`,
        'later',
      );
    if (performance.now() - beganMs > WAIT_MS)
      throw new KontikiError(
        'BACKUP_FAILED',
        `the backup has not finished after ${WAIT_MS / 3_600_000} hours; see 'kontiki status'`,
        'later',
      );
    if (after?.triedAt !== undefined && (isRecorded ? after.asked === undefined : after.triedAt !== before))
      return after;
  }
}

/** Prints the outcome of a backup. @throws BACKUP_FAILED. */
function printOutcome(backups: ScheduledBackupStatus, isJson: boolean, hints: RestoreHints): void {
  if (isJson) console.log(JSON.stringify(backups, null, 2));
  else for (const line of describeBackups(backups, Date.now(), hints)) console.log(line);
  if (backups.error !== undefined && isJson) throw new KontikiError('BACKUP_FAILED', backups.error, 'later');
}
