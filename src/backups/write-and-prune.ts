/** Writes one scheduled backup, and then removes the backups that exceed the retention count or age. */
import { errorMessageOf } from '#src/base/fault.ts';
import { expiryCutoffMs, isInFuture, type ClockReading } from '#src/base/stored-time.ts';
import type { BackupSettings } from './settings.ts';
import type { BackupTarget } from './target.ts';

const DAY_MS = 86_400_000;
const ID_LENGTH = 8;

export interface WrittenBackup {
  /** The location of the file or object that was written. */
  place: string;
  bytes: number;
  takenAtMs: number;
  /** True if the backup is on the same disk as the data, and would be lost with it. */
  isWithData?: boolean;
  /** The error that prevented the removal of older backups or leftovers. */
  trouble?: string;
  /** The result for the volumes; absent if the settings exclude them or the cluster has none. */
  volumes?: VolumeBackupSummary;
}

/** Formats a time as in backup names: `20260102T030405Z`. */
export const formatBackupTimestamp = (atMs: number): string => new Date(atMs).toISOString().replace(/[-:]|\.\d+/g, '');

/** Returns the file name of a backup. It includes the cluster id, because several clusters may share a destination. */
export function backupName(clusterId: string, atMs: number): string {
  return `kontiki-${clusterId.slice(0, ID_LENGTH)}-${formatBackupTimestamp(atMs)}.backup`;
}

/** Parses the time in a backup's name; undefined if the name is not that of a backup of this cluster. */
export function backupTimeFromName(clusterId: string, name: string): number | undefined {
  const [, id, ...parts] = /^kontiki-(\w+)-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z\.backup$/.exec(name) ?? [];
  if (id !== clusterId.slice(0, ID_LENGTH)) return undefined;
  const [year, month, day, hour, minute, second] = parts;
  const atMs = Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
  return Number.isNaN(atMs) ? undefined : atMs;
}

/**
 * Returns the backups to delete once `newest` is known to be complete. `newest` itself is always kept. Backups dated in
 * the future are counted separately, so that they never displace correctly dated backups.
 */
export function backupsToPrune(
  names: readonly string[],
  newest: string,
  rule: Pick<BackupSettings, 'keep' | 'keepDays'> & { clusterId: string; now: ClockReading },
): string[] {
  const { clusterId, now, keep = Infinity, keepDays = Infinity } = rule;
  const ours = names.flatMap((name) => {
    const atMs = backupTimeFromName(clusterId, name);
    return atMs === undefined || name === newest ? [] : [{ name, atMs }];
  });
  const byAge = ours.toSorted((a, b) => b.atMs - a.atMs);
  const ahead = byAge.filter(({ atMs }) => isInFuture(atMs, now.nowMs));
  const expiredMs = expiryCutoffMs(keepDays * DAY_MS, now);
  const old = byAge.slice(ahead.length).filter(({ atMs }, i) => i + 1 >= keep || atMs < expiredMs);
  return [...ahead.slice(keep), ...old].map(({ name }) => name);
}

export const backupLocationOf = ({ place }: Pick<BackupTarget, 'place'>, name: string): string =>
  `${place.replace(/\/$/, '')}/${name}`;

export async function writeAndPruneBackups(options: {
  target: BackupTarget;
  settings: Pick<BackupSettings, 'keep' | 'keepDays'>;
  clusterId: string;
  now: ClockReading;
  chunks: AsyncIterable<Uint8Array>;
}): Promise<WrittenBackup> {
  const { target, settings, clusterId, now, chunks } = options;
  const { nowMs } = now;
  const name = backupName(clusterId, nowMs);
  // Remove leftovers first, since they may occupy the space that this backup needs.
  const swept = await target.sweep((left) => backupTimeFromName(clusterId, left) !== undefined).catch(errorMessageOf);
  const bytes = await target.write(name, chunks);
  const removed = await removeOld().catch(errorMessageOf);
  const trouble = removed ?? swept ?? undefined;
  return {
    place: backupLocationOf(target, name),
    bytes,
    takenAtMs: nowMs,
    ...(trouble === undefined ? {} : { trouble }),
  };

  async function removeOld(): Promise<undefined> {
    for (const old of backupsToPrune(await target.list(), name, { ...settings, clusterId, now }))
      await target.remove(old);
  }
}

/** The namespace into which a restore rehearsal (a test restore) restores its objects. Everything in it is deleted. */
export const RESTORE_REHEARSAL_NAMESPACE = 'kontiki-rehearsal';

export interface VolumeUploadStats {
  usedBytes: number;
  sentBytes: number;
}

/** The summary of the volumes in a backup. */
export interface VolumeBackupSummary extends VolumeUploadStats {
  count: number;
  /** Volumes that are missing in this backup, with the reason. */
  failed: string[];
  /** The error that prevented the removal of content that no backup needs. */
  trouble?: string;
}
