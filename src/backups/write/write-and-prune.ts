/** The order of one scheduled backup: its objects, then its content, and only then the removal of older backups. */
import { isKontikiError } from '#src/base/errors.ts';
import type { ClockReading } from '#src/base/stored-time.ts';
import { backupName, backupTimeFromName, formatBackupTimestamp } from '../format/backup-names.ts';
import { BackupPruner, type PrunedBackups } from '../prune/prune.ts';
import type { BackupRetention } from '../prune/retention.ts';
import { backupLocationOf, type BackupTarget } from '../places/target.ts';
import { outcomeOf } from './outcome.ts';

export interface BackupRun {
  target: BackupTarget;
  settings: BackupRetention;
  clusterId: string;
  now: ClockReading;
  chunks: AsyncIterable<Uint8Array>;
  /** The time of a backup whose objects are there, and which gets the content that it lacks. */
  unfinishedMs?: number | undefined;
  /** Runs when the objects are written. If it throws, no older backup is removed. */
  confirm?: (name: string) => Promise<void>;
  /** Stores the volumes and images, and the manifest. `earlierNames` is the listing from before this backup. */
  addContent?: (time: string, earlierNames: readonly string[]) => Promise<void>;
  /** By default only the backups' own files are pruned. */
  pruner?: BackupPruner;
}

export interface FinishedBackupRun {
  /** The location of the file or object that was written. */
  place: string;
  bytes: number;
  takenAtMs: number;
  /** The error that prevented the removal of older backups or leftovers. */
  trouble?: string;
  notes?: string[];
  /** Absent if the place could not be listed afterwards. */
  pruned?: PrunedBackups;
}

export async function writeAndPruneBackups(run: BackupRun): Promise<FinishedBackupRun> {
  const { target, settings, clusterId, now, unfinishedMs } = run;
  const { pruner = new BackupPruner({ clusterId, clock: { monotonicMs: () => now.nowMs } }) } = run;
  // A full place would otherwise stay full, even after the user has chosen to keep less.
  const pruneAndFail = async (error: unknown): Promise<never> => {
    pruner.collectSoon();
    if (isKontikiError(error, 'BACKUP_PLACE_CHANGED')) throw error;
    await pruner.prune(target, { ...settings, now }).catch(() => undefined); // The first error says more.
    throw error;
  };
  // A place that cannot be listed gets no backup: a restore could not find it, and nothing could prune it.
  const before = await target.list();
  let takenAtMs = unfinishedMs ?? now.nowMs;
  // A second backup of one name, as after a clock was set back, would mistake the first one's volumes for its own.
  while (unfinishedMs === undefined && before.includes(backupName(clusterId, takenAtMs))) takenAtMs += 1000;
  const name = backupName(clusterId, takenAtMs);
  // Remove leftovers first, since they may occupy the space that this backup needs.
  const sweeping = await outcomeOf(target.sweep((left) => backupTimeFromName(clusterId, left) !== undefined));
  const bytes =
    unfinishedMs === undefined
      ? await target.write(name, run.chunks).catch(pruneAndFail)
      : (await target.open(name)).size;
  await run.confirm?.(name);
  const newest = formatBackupTimestamp(takenAtMs);
  await run.addContent?.(newest, before).catch(pruneAndFail);
  const written = { place: backupLocationOf(target, name), bytes, takenAtMs };
  // The backup succeeds even if nothing can be removed.
  const pruning = await outcomeOf(pruner.prune(target, { ...settings, now, newest }));
  if (pruning.state === 'failed') return { ...written, trouble: pruning.failure };
  const pruned = pruning.value;
  const { unpruned } = pruned.damage;
  const stopped = `nothing of ${[...unpruned].join(', ')} is deleted while a kept backup needs a list of its data that cannot be read`;
  const trouble = pruned.trouble ?? sweeping.failure ?? (unpruned.size > 0 ? stopped : undefined);
  const note = `Object Lock keeps ${pruned.lockedCount} more than the retention rule, until their locks end`;
  return {
    ...written,
    pruned,
    ...(trouble !== undefined && { trouble }),
    ...(pruned.lockedCount > 0 && { notes: [note] }),
  };
}
