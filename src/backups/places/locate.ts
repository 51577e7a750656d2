/**
 * Finds the backups at the place that a restore names. The schedule runs the same code after each backup, so a backup
 * counts only if a restore would find it.
 * Read next: ../restore/choose-backup.ts (which of them is restored).
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { readBackupHeader } from '../format/backup.ts';
import { type BackupFolderDisk, createDirectoryBackupTarget } from './directory-target.ts';
import { backupAddressOf, type BackupPlace, bucketInHost, placeAsRestoreSeesIt, withFolderPrefix } from './place.ts';
import type { S3ClientOptions } from './s3-client.ts';
import { createS3BackupTarget } from './s3-target.ts';
import type { BackupTarget } from './target.ts';
import { parseBackupName } from '../format/backup-names.ts';

export type BackupPlaceOpener = (place: BackupPlace) => BackupTarget;

/** Creates the opener of a machine. `openDirectory` is undefined if it has no file system. */
export function createBackupPlaceOpener(
  ports: Pick<S3ClientOptions, 'http' | 'crypto' | 'clock'>,
  openDirectory: ((path: string) => BackupFolderDisk) | undefined,
): BackupPlaceOpener {
  return (place) => {
    if ('s3' in place) {
      const { s3, id, secret, sessionToken } = place;
      const credentials = { accessKeyId: id, secretAccessKey: secret, sessionToken, region: s3.region };
      return createS3BackupTarget({ ...ports, settings: s3, credentials });
    }
    if (openDirectory === undefined) throw new KontikiError('BACKUP_NO_PLACE', 'this node has no folders', 'elsewhere');
    return createDirectoryBackupTarget(openDirectory(place.directory), place.directory);
  };
}

/** The limits on the search for backups near a place that has none. */
const NEARBY_PLACES_MAX = 20;
const NEARBY_NAMES_MAX = 8;

/**
 * Opens the place that holds the backup `name`, or else the newest backup. A bucket's prefix is tried with and without
 * its final slash: with `prefix: production` a schedule writes `productionkontiki-….backup`.
 * @throws BACKUP_ABSENT, which says what is there instead, and those of the place.
 */
export async function locateBackups(open: BackupPlaceOpener, place: BackupPlace, name?: string): Promise<BackupTarget> {
  const targets = spellingsOf(place).map((one) => open(one));
  if (name !== undefined && targets.length === 1) return targets[0]!;
  let newest: { target: BackupTarget; time: string } | undefined;
  let refusal: KontikiError | undefined;
  for (const target of targets) {
    // A key may be limited to one spelling. A failure that may pass is rethrown, since it could hide newer backups.
    const names = await target.list().catch((error: unknown) => {
      if (!isKontikiError(error) || error.retry !== 'never') throw error;
      if (target === targets[0]) refusal = error;
      return [];
    });
    for (const one of names) {
      if (one === name) return target;
      const time = parseBackupName(one)?.time;
      if (time !== undefined && time > (newest?.time ?? '')) newest = { target, time };
    }
  }
  if (name !== undefined) return targets[0]!;
  if (newest !== undefined) return newest.target;
  if (refusal !== undefined) throw refusal;
  const message = `there is no backup in ${backupAddressOf(place).from}; ${await describeNearby(open, place)}`;
  throw new KontikiError('BACKUP_ABSENT', message, 'never');
}

/** Checks that a restore with the printed address finds and opens the backup. @throws BACKUP_NOT_FOUND_AGAIN. */
export async function findBackupAgain(open: BackupPlaceOpener, place: BackupPlace, name: string): Promise<void> {
  try {
    const target = await locateBackups(open, placeAsRestoreSeesIt(place), name);
    if (!(await target.list()).includes(name)) throw new Error('the listing does not have it');
    if ((await readBackupHeader(await target.open(name))) === undefined) throw new Error('it is no backup');
  } catch (error) {
    const message = `${name} was written, but a restore from ${backupAddressOf(place).from} would not find it`;
    throw new KontikiError('BACKUP_NOT_FOUND_AGAIN', `${message}: ${errorMessageOf(error)}`, 'later', error);
  }
}

function spellingsOf(place: BackupPlace): BackupPlace[] {
  if ('directory' in place) return [place];
  const folder = withFolderPrefix(place.s3);
  if (folder.prefix !== '')
    return [folder, { ...folder, prefix: folder.prefix.slice(0, -1) }].map((s3) => ({ ...place, s3 }));
  // In https://BUCKET.HOST/production, what was taken for the bucket is the prefix.
  const inHost = folder.virtualHost === true ? undefined : bucketInHost(folder.endpoint, folder.bucket);
  return inHost === undefined ? [place] : [place, { ...place, s3: { ...folder, ...inHost } }];
}

/** Looks into the folders below the place, the one above it and those beside it. */
async function describeNearby(open: BackupPlaceOpener, place: BackupPlace): Promise<string> {
  const path = 'directory' in place ? place.directory.replace(/\/?$/, '/') : withFolderPrefix(place.s3).prefix;
  const at = (other: string): BackupPlace =>
    'directory' in place ? { directory: other } : { ...place, s3: { ...place.s3, prefix: other } };
  // The search only improves an error message, so a file or a forbidden folder counts as empty.
  const namesAt = (other: string): Promise<string[]> => Promise.try(() => open(at(other)).list()).catch(() => []);
  const parent = path.replace(/[^/]+\/$/, '');
  const inside = await namesAt(path);
  const beside = parent === path ? [] : await namesAt(parent);
  const folders = [parent, ...inside.map((one) => `${path}${one}/`), ...beside.map((one) => `${parent}${one}/`)];
  const found = new Set<string>();
  for (const folder of folders.slice(0, NEARBY_PLACES_MAX))
    for (const one of await namesAt(folder)) {
      const start = one.lastIndexOf('kontiki-');
      if (start < 0 || parseBackupName(one.slice(start)) === undefined) continue;
      found.add(backupAddressOf(at(folder + one.slice(0, start))).from);
    }
  if (found.size > 0) return `there are backups in ${[...found].join(' and ')}`;
  const shown = (names: string[]): string =>
    names.slice(0, NEARBY_NAMES_MAX).join(', ') + (names.length > NEARBY_NAMES_MAX ? ', …' : '');
  if (inside.length > 0) return `it has ${shown(inside)}`;
  return beside.length > 0 ? `it is empty, and the folder above it has ${shown(beside)}` : 'it is empty';
}
