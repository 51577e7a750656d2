/** Writes one scheduled backup, and then removes the backups that exceed the retention count or age. */
import { errorMessageOf } from '#src/base/fault.ts';
import { expiryCutoffMs, isInFuture, type ClockReading } from '#src/base/stored-time.ts';
import type { BackupAddress } from './place.ts';
import type { BackupSettings } from './settings.ts';
import { backupLocationOf, type BackupTarget, type PlaceFindings, removeUnlockedFiles } from './target.ts';

const DAY_MS = 86_400_000;
const ID_LENGTH = 8;

export interface WrittenBackup extends Partial<PlaceFindings> {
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
  /** The result for the loaded images; absent if the settings exclude them or the cluster has none. */
  images?: { count: number; failed: string[] };
  /** The address at which the backup was found again. Absent if a node of an earlier release wrote it. */
  address?: BackupAddress;
}

/** Formats a time as in backup names: `20260102T030405Z`. */
export const formatBackupTimestamp = (atMs: number): string => new Date(atMs).toISOString().replace(/[-:]|\.\d+/g, '');

/** Returns the file name of a backup. It includes the cluster id, because several clusters may share a destination. */
export function backupName(clusterId: string, atMs: number): string {
  return `kontiki-${clusterId.slice(0, ID_LENGTH)}-${formatBackupTimestamp(atMs)}.backup`;
}

/** Returns the parts of a scheduled backup's name; undefined for any other name. */
export function parseBackupName(name: string): { cluster: string; time: string } | undefined {
  const [, cluster, time = ''] = /^kontiki-(\w+)-(\d{8}T\d{6}Z)\.backup$/.exec(name) ?? [];
  return cluster === undefined ? undefined : { cluster, time };
}

/** Returns the folder beside the backups in which a cluster keeps the content of its volumes or images. */
export const backupContentFolder = (clusterId: string, content: 'volumes' | 'images'): string =>
  `kontiki-${clusterId.slice(0, ID_LENGTH)}-${content}`;

/** Parses the time in a backup's name; undefined if the name is not that of a backup of this cluster. */
export function backupTimeFromName(clusterId: string, name: string): number | undefined {
  const parts = parseBackupName(name);
  if (parts?.cluster !== clusterId.slice(0, ID_LENGTH)) return undefined;
  const atMs = Date.parse(parts.time.replace(/(....)(..)(..)T(..)(..)/, '$1-$2-$3T$4:$5:'));
  return Number.isNaN(atMs) ? undefined : atMs;
}

export type BackupRetention = Pick<BackupSettings, 'keep' | 'keepDays' | 'keepDaily'>;

/** Says which backups `backupsToPrune` leaves. */
export function describeRetention({ keep, keepDays, keepDaily }: BackupRetention): string {
  const days = (count: number): string => (count === 1 ? '1 day' : `${count} days`);
  const newest = keep === undefined ? 'all' : `the newest ${keep}`;
  const age = keepDays === undefined ? '' : ` that are at most ${days(keepDays)} old`;
  return newest + age + (keepDaily === undefined ? '' : `, and one a day for ${days(keepDaily)}`);
}

/**
 * Returns the backups to delete once `newest` is known to be complete. `newest` itself is always kept. Backups dated in
 * the future are counted separately, so that they never displace correctly dated backups.
 */
export function backupsToPrune(
  names: readonly string[],
  newest: string,
  rule: BackupRetention & { clusterId: string; now: ClockReading },
): string[] {
  const { clusterId, now, keep = Infinity, keepDays = Infinity, keepDaily = 0 } = rule;
  const ours = names.flatMap((name) => {
    const atMs = backupTimeFromName(clusterId, name);
    return atMs === undefined || name === newest ? [] : [{ name, atMs }];
  });
  const byAge = ours.toSorted((a, b) => b.atMs - a.atMs);
  const ahead = byAge.filter(({ atMs }) => isInFuture(atMs, now.nowMs));
  const past = byAge.slice(ahead.length);
  // Only days that have a backup count, so that a long outage does not use up the daily backups.
  const days = Map.groupBy([{ name: newest, atMs: now.nowMs }, ...past], ({ atMs }) => Math.floor(atMs / DAY_MS));
  const daily = new Set([...days.values()].slice(0, keepDaily).map(([last]) => last?.name));
  const expiredMs = expiryCutoffMs(keepDays * DAY_MS, now);
  const old = past.filter(({ name, atMs }, i) => (i + 1 >= keep || atMs < expiredMs) && !daily.has(name));
  return [...ahead.slice(keep), ...old].map(({ name }) => name);
}

export async function writeAndPruneBackups(options: {
  target: BackupTarget;
  settings: BackupRetention;
  clusterId: string;
  now: ClockReading;
  chunks: AsyncIterable<Uint8Array>;
  /** Runs when the backup is written. If it throws, no older backup is removed. */
  confirm?: (name: string) => Promise<void>;
}): Promise<WrittenBackup> {
  const { target, settings, clusterId, now, chunks } = options;
  const name = backupName(clusterId, now.nowMs);
  // A place that cannot be listed gets no backup: a restore could not find it, and nothing could prune it.
  const before = await target.list();
  // Remove leftovers first, since they may occupy the space that this backup needs.
  let trouble = await target.sweep((left) => backupTimeFromName(clusterId, left) !== undefined).catch(errorMessageOf);
  const bytes = await target.write(name, chunks);
  await options.confirm?.(name);
  const old = backupsToPrune(before, name, { ...settings, clusterId, now }).toReversed();
  const locked = await removeUnlockedFiles(target, old).catch((error: unknown) => {
    trouble = errorMessageOf(error);
    return [];
  });
  return {
    place: backupLocationOf(target, name),
    bytes,
    takenAtMs: now.nowMs,
    ...(typeof trouble === 'string' && { trouble }),
    ...(locked.length > 0 && {
      notes: [`Object Lock keeps ${locked.length} more than the retention rule, until their locks end`],
    }),
  };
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
}
