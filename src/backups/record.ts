/** The outcome of scheduled backups: the ConfigMap `backups-status`, which `kontiki status` shows. */
import { isApiError } from '#src/api/api-error.ts';
import { deepEqual } from '#src/api/object.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Client } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_NAMESPACE } from '#src/client/cluster-settings.ts';
import type { BackupCoverage } from './coverage.ts';
import { parseBackupName } from './format/backup-names.ts';
import type { BackupSettings } from './settings.ts';
import type { WrittenBackup } from './write/backup-outcome.ts';
import type { RecordedBackup } from './check/missing-roots.ts';
import { backupAddressOf } from './places/place.ts';
import type { ReadBackPosition } from './check/read-back.ts';

export const BACKUP_STATUS_CONFIG_MAP = 'backups-status';
const TEXT_LENGTH_MAX = 1000;
const LONG_LIST_ITEMS_MIN = 5;
const UNCOVERED_NAMES_MAX = 20;
const AFFECTED_NAMES_MAX = 500;

/** The stored status of scheduled backups. Times are in ISO 8601. */
export interface BackupStatusRecord {
  /** The time of the last backup attempt, and the text of the settings at that time. */
  triedAt?: string | undefined;
  settings?: string | undefined;
  /** The time of the newest backup that lacks nothing. */
  goodAt?: string | undefined;
  /**
   * The time of the last backup that was written, complete or not; the fields about a backup describe this one. Earlier
   * releases lack it, and have that time in `goodAt`: read a record through `normalizeBackupStatus`.
   */
  writtenAt?: string | undefined;
  place?: string | undefined;
  bytes?: string | undefined;
  /**
   * Where the backup is: `data` for the same disk as the data, `other` for another disk. Absent for a bucket, and in
   * records of earlier releases.
   */
  disk?: string | undefined;
  /** The error of the last attempt; absent after a success. */
  error?: string | undefined;
  /** The error that prevented the removal of older backups after a successful backup. */
  trouble?: string | undefined;
  /** The next scheduled time, for display only. Whether a backup is due is derived from `triedAt`. */
  next?: string | undefined;
  /** Which backups the current settings keep, for display only. Earlier releases lack it. */
  retention?: string | undefined;
  /** The node that wrote the last backup. */
  node?: string | undefined;
  /** The last backup of each other server at this place, as `NODE=NAME NODE=NAME`. Earlier releases lack it. */
  otherWriters?: string | undefined;
  /** What identifies the places that the settings no longer name, as JSON (place-history.ts). Earlier releases drop it. */
  formerPlaces?: string | undefined;
  /**
   * The number of volumes in the last backup, the bytes of their content, and the bytes that it has
   * written for them. Absent if it has no volumes.
   */
  volumes?: string | undefined;
  volumeBytes?: string | undefined;
  newBytes?: string | undefined;
  /** The volumes that are missing from the last backup, with the reasons. They are retried. */
  missing?: string | undefined;
  /** The blocks that it lacks because no copy of their volume had them, as `COUNT of CLAIM`. */
  lostBlocks?: string | undefined;
  /** The kept backups that may have wrong blocks, as `CLAIM before TIME`. */
  differing?: string | undefined;
  /** The last good backup of each claim, as JSON (volume-status.ts), and the claims for which that is too old. */
  volumeStates?: string | undefined;
  overdue?: string | undefined;
  /** How far the reading of old files has come (`ReadBackPosition`). Absent if the settings turn it off. */
  readBackAt?: string | undefined;
  readBackUntil?: string | undefined;
  readBackSpentUntil?: string | undefined;
  /** The number of needed files that are absent or damaged, and the number and newest names of the backups that need them. */
  damaged?: string | undefined;
  affectedCount?: string | undefined;
  affected?: string | undefined;
  /** Which files those are (`damageFingerprintOf`). Earlier releases lack it. */
  damageFingerprint?: string | undefined;
  /** The same as `missing` for loaded images. `omitsImages` is set if the settings exclude them. */
  images?: string | undefined;
  missingImages?: string | undefined;
  omitsImages?: string | undefined;
  /** The address at which the last backup was found again (`BackupAddress`). Earlier releases lack it. */
  from?: string | undefined;
  region?: string | undefined;
  authority?: string | undefined;
  /** What the last backup found out about its destination, one finding on each line (`PlaceFindings`). */
  warnings?: string | undefined;
  notes?: string | undefined;
  /**
   * What stood in the way when the restore of the last backup was planned, one obstacle on each line, or else why it could
   * not be planned. Earlier releases lack both.
   */
  obstacles?: string | undefined;
  unplanned?: string | undefined;
  /** What is missing of the last backup now, and when that was first seen. */
  gone?: string | undefined;
  goneAt?: string | undefined;
  /** Why it is unknown whether that backup is still there. */
  unchecked?: string | undefined;
  /** The claims that currently have no backup: their number, and the first names. */
  uncovered?: string | undefined;
  uncoveredClaims?: string | undefined;
  /**
   * A counter that is set while `kontiki backup now` waits for a backup, so that every leader sees the request. Each
   * request increments it until a backup is written.
   */
  asked?: string | undefined;
  /** Set if that request confirms a place that has changed. It counts only beside `asked`: an earlier release leaves it behind. */
  askedNewPlace?: string | undefined;
  /**
   * The last restore rehearsal (a test restore): its time, its namespace, and the seconds until its Pods were ready or
   * the reason why they were not.
   */
  rehearsedAt?: string | undefined;
  rehearsed?: string | undefined;
  rehearsalSeconds?: string | undefined;
  rehearsalError?: string | undefined;
}

export const isNewPlaceConfirmed = ({ asked, askedNewPlace }: BackupStatusRecord): boolean =>
  asked !== undefined && askedNewPlace !== undefined;

export const formatRecordTime = (atMs: number): string => new Date(atMs).toISOString().replace(/\.\d+/, '');

export const recordedText = (text: string): string => text.slice(0, TEXT_LENGTH_MAX);

/** A list that is too long gets shorter items, and then says how many it leaves out. */
export function recordedList(items: readonly string[] = [], separator = '; '): string | undefined {
  if (items.length === 0) return undefined;
  const whole = items.join(separator);
  if (whole.length <= TEXT_LENGTH_MAX) return whole;
  const room = TEXT_LENGTH_MAX - `${separator}and ${items.length} more`.length;
  const each = Math.floor(room / Math.min(items.length, LONG_LIST_ITEMS_MIN)) - separator.length;
  const named: string[] = [];
  for (const item of items) {
    const short = item.length > each ? `${item.slice(0, each - 1)}…` : item;
    if ([...named, short].join(separator).length > room)
      return [...named, `and ${items.length - named.length} more`].join(separator);
    named.push(short);
  }
  return named.join(separator);
}

type BackupLacks = Pick<BackupStatusRecord, 'missing' | 'missingImages' | 'lostBlocks'>;

/** Returns true if the last backup that was written lacks a volume, an image or a block. */
export const lacksContent = ({ missing, missingImages, lostBlocks }: BackupLacks): boolean =>
  (missing ?? missingImages ?? lostBlocks) !== undefined;

/** Converts a record of an earlier release, which called every backup good. */
export function normalizeBackupStatus<T extends BackupLacks & Pick<BackupStatusRecord, 'goodAt' | 'writtenAt'>>(
  record: T,
): T {
  const { goodAt, ...rest } = record;
  if (record.writtenAt !== undefined || goodAt === undefined) return record;
  return { ...rest, ...(!lacksContent(record) && { goodAt }), writtenAt: goodAt } as T;
}

/** Returns true if the last good backup is at the place that the settings name now. */
export function isPlaceOf({ place = '' }: BackupStatusRecord, { directory = '', s3 }: BackupSettings): boolean {
  const { from } = backupAddressOf(s3 === undefined ? { directory: directory.replace(/\/?$/, '/') } : { s3 });
  return place.startsWith(from) && parseBackupName(place.slice(from.length)) !== undefined;
}

export const recordedContentOf = ({ volumes, images }: BackupStatusRecord): Required<RecordedBackup>['content'] => ({
  volumeCount: Number(volumes ?? 0),
  hasImages: Number(images) > 0,
});

export function readBackPositionOf(record: BackupStatusRecord): ReadBackPosition | undefined {
  const { readBackAt = '', readBackUntil = '', readBackSpentUntil = '' } = record;
  const position = {
    atMs: Date.parse(readBackAt),
    untilMs: Date.parse(readBackUntil),
    spentUntilMs: Date.parse(readBackSpentUntil),
  };
  return Object.values(position).some(Number.isNaN) ? undefined : position;
}

/** `earlierGoodAt` counts if the backup is incomplete, and its node has not said which one is good. */
export function writtenBackupFields(
  written: WrittenBackup,
  settings: BackupSettings,
  earlierGoodAt: string | undefined,
): BackupStatusRecord {
  const { volumes, images, isWithData, address, kept, readBack, takenAtMs } = written;
  const { isComplete = (volumes?.failed.length ?? 0) + (images?.failed.length ?? 0) === 0 } = written;
  const goodAtMs = kept === undefined && isComplete ? takenAtMs : kept?.goodAtMs;
  return {
    goodAt: goodAtMs === undefined ? (kept === undefined ? earlierGoodAt : undefined) : formatRecordTime(goodAtMs),
    writtenAt: formatRecordTime(takenAtMs),
    ...(readBack && {
      readBackAt: formatRecordTime(readBack.atMs),
      readBackUntil: formatRecordTime(readBack.untilMs),
      readBackSpentUntil: formatRecordTime(readBack.spentUntilMs),
    }),
    ...(kept !== undefined &&
      kept.affected.length > 0 && {
        damaged: String(kept.damagedCount),
        damageFingerprint: kept.damageFingerprint,
        affectedCount: String(kept.affected.length),
        affected: kept.affected.slice(-AFFECTED_NAMES_MAX).join(', '),
      }),
    differing: recordedList(kept?.differing, ', '),
    place: written.place,
    bytes: String(written.bytes),
    ...address,
    ...(settings.directory !== undefined && isWithData !== undefined && { disk: isWithData ? 'data' : 'other' }),
    ...(volumes && {
      volumes: String(volumes.count),
      volumeBytes: String(volumes.usedBytes),
      newBytes: String(volumes.sentBytes),
      missing: recordedList(volumes.failed),
      lostBlocks: recordedList(volumes.lost, ', '),
    }),
    ...(images && { images: String(images.count), missingImages: recordedList(images.failed) }),
    // A node of an earlier release reports no address, and saves no images.
    ...((settings.images === false || address === undefined) && { omitsImages: 'true' }),
    trouble: written.trouble && recordedText(written.trouble),
    warnings: recordedList(written.warnings, '\n'),
    notes: recordedList(written.notes, '\n'),
    obstacles: recordedList(written.obstacles, '\n'),
    unplanned: written.unplanned && recordedText(written.unplanned),
  };
}

export function uncoveredFields(coverage: BackupCoverage, settings: BackupSettings | undefined): BackupStatusRecord {
  const { directories, replicated, uncovered } = coverage;
  const left = settings?.volumes === false ? [...replicated, ...directories.map(({ claim }) => claim)] : [];
  const all = [...uncovered, ...left].toSorted();
  if (all.length === 0) return { uncovered: undefined, uncoveredClaims: undefined };
  return { uncovered: String(all.length), uncoveredClaims: all.slice(0, UNCOVERED_NAMES_MAX).join(', ') };
}

export function rehearsalFields(record: BackupStatusRecord): BackupStatusRecord {
  const { rehearsedAt, rehearsed, rehearsalSeconds, rehearsalError } = record;
  return { rehearsedAt, rehearsed, rehearsalSeconds, rehearsalError };
}

export async function readBackupStatusRecord(client: Client): Promise<BackupStatusRecord> {
  try {
    const found = await client.get<ConfigMap>(CONFIG_MAPS, BACKUP_STATUS_CONFIG_MAP, {
      namespace: CLUSTER_SETTINGS_NAMESPACE,
    });
    return normalizeBackupStatus(found.data ?? {});
  } catch (error) {
    if (isApiError(error, 'NotFound')) return {};
    throw error;
  }
}

/** Changes the stored status during one term of leadership, one change after the other. */
export class BackupStatusWriter {
  readonly #client: Client;
  readonly #term: number;
  #isOpen = true;
  /** What is stored; undefined before the first read, and after a failed write. */
  #stored: BackupStatusRecord | undefined;
  #lastChange: Promise<unknown> = Promise.resolve();

  constructor(client: Client, term: number) {
    this.#client = client;
    this.#term = term;
  }

  /** False once the term has ended. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  close(): void {
    this.#isOpen = false;
  }

  /** Returns the new status. @throws CLUSTER_NO_LEADER, or Conflict, if this node is no longer the leader. */
  async amend(change: (known: BackupStatusRecord) => BackupStatusRecord): Promise<BackupStatusRecord> {
    const done = this.#lastChange.then(async () => {
      if (!this.#isOpen) throw new KontikiError('CLUSTER_NO_LEADER', 'the leader has just changed; try again', 'later');
      const known = this.#stored ?? (await readBackupStatusRecord(this.#client));
      const next = Object.fromEntries(Object.entries(change(known)).filter(([, value]) => value !== undefined));
      this.#stored = undefined;
      if (!deepEqual(next, known)) await this.#write(next as Record<string, string>);
      this.#stored = next;
      return next;
    });
    // The caller gets the error.
    this.#lastChange = done.catch(() => undefined);
    return await done;
  }

  async #write(data: Record<string, string>): Promise<void> {
    const metadata = { name: BACKUP_STATUS_CONFIG_MAP, namespace: CLUSTER_SETTINGS_NAMESPACE };
    const object: ConfigMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata, data };
    try {
      await this.#client.update(CONFIG_MAPS, object, { term: this.#term });
    } catch (error) {
      if (!isApiError(error, 'NotFound')) throw error;
      await this.#client.create(CONFIG_MAPS, object, { term: this.#term });
    }
  }
}
