/** Chooses which backup at a destination is restored when the user names none. */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import { clusterKeyIdOf } from '#src/cluster/own-key.ts';
import { readBackupHeader, type BackupHeader } from '../format/backup.ts';
import type { BackupTarget } from '../places/target.ts';
import { backupTimeFromName, formatBackupTimestamp, parseBackupName } from '../format/backup-names.ts';
import { findManifest, lackingVolumesOf } from '../format/manifest.ts';

/** The number of backups per cluster, latest names first, whose headers are compared. */
const COMPARED_MAX = 100;
/**
 * How many backups a restore goes back by itself for a mixed claim group. All other data goes back with it, so more than that
 * is for the user to choose.
 */
const UNMIXED_BACK_MAX = 3;

/** Returns the timestamp under which a backup's volumes are stored. */
export const backupVolumeTimestamp = (name: string, { takenAtMs }: Pick<BackupHeader, 'takenAtMs'>): string =>
  parseBackupName(name)?.time ?? formatBackupTimestamp(takenAtMs);

interface Candidate {
  name: string;
  /** The backup's header; undefined if the file is damaged, which opening it will report. */
  header: BackupHeader | undefined;
}

/**
 * Several clusters with one key have written to a place. A cluster that was restored as a drill cannot be told from one
 * that has taken over, so the user must choose.
 */
export class SeveralClustersError extends KontikiError {
  /** The latest backup of each cluster, newest first. */
  readonly backups: readonly string[];

  constructor(place: string, backups: readonly string[]) {
    const message = `${backups.length} clusters with this key have written to ${place}, as after an earlier restore or a drill`;
    super('RESTORE_UNCLEAR', `${message}; name the latest backup of one with --backup: ${backups.join(', ')}`, 'never');
    this.backups = backups;
  }
}

/**
 * Returns the latest backup of each candidate cluster, the most likely cluster first. If `keys` are given, the
 * candidates are the backups that these keys decrypt. Without `keys`, they are the requesting cluster's own backups and
 * the backups that its keys decrypt, since a restored cluster has its predecessor's key.
 * @throws BACKUP_ABSENT,
 * BACKUP_KEY, RESTORE_UNCLEAR (a `SeveralClustersError` if there are several candidates, and none is its own).
 */
export async function findLatestBackups(
  target: Pick<BackupTarget, 'place' | 'list' | 'open'>,
  { keys, own, nowMs }: { keys: readonly string[]; own?: { clusterId: string; keys: string[] }; nowMs: number },
): Promise<string[]> {
  const names = (await target.list()).filter((name) => parseBackupName(name) !== undefined).toSorted();
  if (names.length === 0)
    throw new KontikiError(
      'BACKUP_ABSENT',
      `there is no backup in ${target.place}; if that is a share, mount it`,
      'never',
    );
  const last: Candidate[] = [];
  for (const all of Map.groupBy(names, (name) => parseBackupName(name)?.cluster).values())
    last.push(await lastWritten(target, all));
  if (last.length === 1) return [last[0]!.name];

  const ids = new Set((keys.length > 0 ? keys : (own?.keys ?? [])).map(clusterKeyIdOf));
  const isOwn = ({ name }: Candidate): boolean =>
    keys.length === 0 && own !== undefined && backupTimeFromName(own.clusterId, name) !== undefined;
  const opens = ({ header }: Candidate): boolean =>
    ids.has(header?.keyId ?? (header?.clusterKey === undefined ? '' : clusterKeyIdOf(header.clusterKey)));
  const timeOf = ({ header }: Candidate): number =>
    header === undefined || isInFuture(header.takenAtMs, nowMs) ? 0 : header.takenAtMs;
  const meant = last
    .filter((one) => isOwn(one) || opens(one))
    .toSorted((a, b) => Number(isOwn(b)) - Number(isOwn(a)) || timeOf(b) - timeOf(a));
  const candidates = meant.map(({ name }) => name);
  if (meant.length > 1 && !meant.some(isOwn)) throw new SeveralClustersError(target.place, candidates);
  if (meant.length > 0) return candidates;
  if (keys.length > 0) {
    const message = `the key decrypts none of the newest backups of ${last.length} clusters in ${target.place}`;
    throw new KontikiError('BACKUP_KEY', `${message}: name another key, or an older file with --backup`, 'never');
  }
  const message = `${target.place} has backups of ${last.length} clusters, and none of this one`;
  const remedy = `name the key of one with --key, or a file with --backup, such as ${last[0]!.name}`;
  throw new KontikiError('RESTORE_UNCLEAR', `${message}: ${remedy}`, 'never');
}

/**
 * Finds the latest backup by Raft log index, since the time in a name may come from a wrong clock. `names` are the
 * sorted backup names of one cluster.
 */
async function lastWritten(target: Pick<BackupTarget, 'open'>, names: readonly string[]): Promise<Candidate> {
  const read = async (name: string): Promise<Candidate> => ({
    name,
    header: (await readBackupHeader(await target.open(name)))?.header,
  });
  let last = await read(names.at(-1)!);
  for (const name of names.slice(-COMPARED_MAX, -1).toReversed()) {
    // Stop at a damaged backup, so that an older backup is not silently restored in its place.
    if (last.header === undefined) break;
    const other = await read(name);
    if ((other.header?.index ?? 0) > last.header.index) last = other;
  }
  return last;
}

/**
 * Loads the newest backup that has the namespace, which is an older one if that was deleted. `latest` is the result of
 * `findLatestBackups`.
 * @throws RESTORE_NO_NAMESPACE, and those of `load`.
 */
export async function chooseNewestWithNamespace<T>(
  target: Pick<BackupTarget, 'list'>,
  latest: readonly string[],
  load: (name: string) => Promise<T>,
): Promise<{ chosen: T; note?: string }> {
  let lack: string;
  try {
    return { chosen: await load(latest[0]!) };
  } catch (error) {
    if (!isKontikiError(error, 'RESTORE_NO_NAMESPACE')) throw error;
    lack = error.message;
  }
  const all = (await target.list()).toSorted().toReversed();
  const older = latest.flatMap((last) =>
    all.filter((name) => name !== latest[0] && parseBackupName(name)?.cluster === parseBackupName(last)?.cluster),
  );
  for (const name of older)
    try {
      return {
        chosen: await load(name),
        note: `this is the newest backup that has the namespace; ${latest[0]} lacks it`,
      };
    } catch (error) {
      // Retention may have deleted a backup since the listing.
      if (isKontikiError(error, 'RESTORE_NO_NAMESPACE') || isKontikiError(error, 'BACKUP_ABSENT')) continue;
      // This one may have the namespace, so older data is not silently restored in its place.
      const why = `the older ${name} cannot be read: ${errorMessageOf(error)}; name another with --backup`;
      throw new KontikiError('RESTORE_NO_NAMESPACE', `${lack}; ${why}`, 'never', error);
    }
  throw new KontikiError(
    'RESTORE_NO_NAMESPACE',
    older.length === 0 ? lack : `${lack}; no older backup has it either`,
    'never',
  );
}

/** The requested volumes, by PersistentVolume name, split by whether a backup contains their content. */
export interface BackupVolumePresence {
  has: readonly string[];
  lacks: readonly string[];
}

/**
 * Chooses the first backup of `names`, unless another backup contains all of its volumes and more. That happens when a
 * restored cluster has written a backup before its volumes were restored. `note` then names the backup that was
 * skipped.
 */
export async function chooseBackupWithVolumes<T extends BackupVolumePresence>(
  names: readonly string[],
  load: (name: string) => Promise<T | undefined>,
  first: T,
): Promise<{ chosen: T; note?: string }> {
  for (const name of first.lacks.length === 0 ? [] : names.slice(1)) {
    const other = await load(name);
    const has = new Set(other?.has);
    if (other !== undefined && first.has.every((one) => has.has(one)) && first.lacks.some((one) => has.has(one)))
      return { chosen: other, note: `${names[0]} is newer, but lacks the data of volumes; --backup chooses it` };
  }
  return { chosen: first };
}

export interface MixedBackup {
  /** The name of the backup's file. */
  name: string;
  /** The volumes of the claim groups that it does not have from one moment, by id. */
  mixed: readonly string[];
}

/**
 * Finds the newest backup before `first` that has its mixed claim groups from one moment. Returns undefined if `first` has
 * no such group, or if no such backup is found.
 */
export async function chooseUnmixedBackup<T extends MixedBackup>(
  target: BackupTarget,
  first: T,
  load: (name: string) => Promise<T | undefined>,
): Promise<{ chosen: T; note: string } | undefined> {
  const { cluster: clusterId, time: newest = '' } = parseBackupName(first.name) ?? {};
  if (first.mixed.length === 0 || clusterId === undefined) return undefined;
  let tries = 0;
  for (const name of (await target.list()).toSorted().toReversed()) {
    const { cluster, time = '' } = parseBackupName(name) ?? {};
    if (cluster !== clusterId || time >= newest) continue;
    if ((tries += 1) > UNMIXED_BACK_MAX) break;
    const manifest = await findManifest({ place: target, clusterId, time });
    if (manifest !== undefined && lackingVolumesOf(manifest).some((id) => first.mixed.includes(id))) continue;
    const chosen = await load(name);
    if (chosen?.mixed.length !== 0) continue;
    const note = `${first.name} is newer, but does not have all claims of a Pod from one moment; --backup chooses it`;
    return { chosen, note };
  }
  return undefined;
}
