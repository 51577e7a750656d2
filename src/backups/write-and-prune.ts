/** Writes one scheduled backup, and then removes those that are too many or too old. */
import { messageOf } from '#src/base/fault.ts';
import { expiredBeforeMs, isInFuture, type ClockReading } from '#src/base/stored-time.ts';
import type { BackupSettings } from './settings.ts';
import type { BackupTarget } from './target.ts';

const DAY_MS = 86_400_000;
const ID_LENGTH = 8;

export interface Kept {
  /** The file or object that was written. */
  place: string;
  bytes: number;
  takenAtMs: number;
  /** It is on the same disk as the data, and would be lost with it. */
  isWithData?: boolean;
  /** Why older backups, or leftovers, could not be removed. */
  trouble?: string;
  /** Absent: the settings leave them out, or the cluster has none. */
  volumes?: SavedVolumes;
}

/** `20260102T030405Z`, as in the names of backups. */
export const timeText = (atMs: number): string => new Date(atMs).toISOString().replace(/[-:]|\.\d+/g, '');

/** Only files of this cluster count: others may keep theirs in the same place. */
export function backupName(clusterId: string, atMs: number): string {
  return `kontiki-${clusterId.slice(0, ID_LENGTH)}-${timeText(atMs)}.backup`;
}

/** The time in the name; undefined if it is no backup of this cluster. */
export function takenAt(clusterId: string, name: string): number | undefined {
  const [, id, ...parts] = /^kontiki-(\w+)-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z\.backup$/.exec(name) ?? [];
  if (id !== clusterId.slice(0, ID_LENGTH)) return undefined;
  const [year, month, day, hour, minute, second] = parts;
  const atMs = Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
  return Number.isNaN(atMs) ? undefined : atMs;
}

/**
 * The names to delete once `newest` is known to be complete. That one is always kept. Backups dated in the future are counted
 * apart, so that they never take the places of good ones.
 */
export function surplus(
  names: readonly string[],
  newest: string,
  rule: Pick<BackupSettings, 'keep' | 'keepDays'> & { clusterId: string; now: ClockReading },
): string[] {
  const { clusterId, now, keep = Infinity, keepDays = Infinity } = rule;
  const ours = names.flatMap((name) => {
    const atMs = takenAt(clusterId, name);
    return atMs === undefined || name === newest ? [] : [{ name, atMs }];
  });
  const byAge = ours.toSorted((a, b) => b.atMs - a.atMs);
  const ahead = byAge.filter(({ atMs }) => isInFuture(atMs, now.nowMs));
  const expiredMs = expiredBeforeMs(keepDays * DAY_MS, now);
  const old = byAge.slice(ahead.length).filter(({ atMs }, i) => i + 1 >= keep || atMs < expiredMs);
  return [...ahead.slice(keep), ...old].map(({ name }) => name);
}

export const placeIn = ({ place }: Pick<BackupTarget, 'place'>, name: string): string =>
  `${place.replace(/\/$/, '')}/${name}`;

export async function keepBackup(options: {
  target: BackupTarget;
  settings: Pick<BackupSettings, 'keep' | 'keepDays'>;
  clusterId: string;
  now: ClockReading;
  chunks: AsyncIterable<Uint8Array>;
}): Promise<Kept> {
  const { target, settings, clusterId, now, chunks } = options;
  const { nowMs } = now;
  const name = backupName(clusterId, nowMs);
  // First, since they may take the space that this one needs.
  const swept = await target.sweep((left) => takenAt(clusterId, left) !== undefined).catch(messageOf);
  const bytes = await target.write(name, chunks);
  const removed = await removeOld().catch(messageOf);
  const trouble = removed ?? swept ?? undefined;
  return {
    place: placeIn(target, name),
    bytes,
    takenAtMs: nowMs,
    ...(trouble === undefined ? {} : { trouble }),
  };

  async function removeOld(): Promise<undefined> {
    for (const old of surplus(await target.list(), name, { ...settings, clusterId, now })) await target.remove(old);
  }
}

/** The copy lives here. Whatever is in it is removed. */
export const REHEARSAL_NAMESPACE = 'kontiki-rehearsal';

export interface Saved {
  usedBytes: number;
  sentBytes: number;
}

/** What a backup has of the cluster's volumes. */
export interface SavedVolumes extends Saved {
  count: number;
  /** Volumes that are missing in this backup, with the reason. */
  failed: string[];
  /** Why content that no backup needs could not be removed. */
  trouble?: string;
}
