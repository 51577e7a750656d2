/**
 * Keeps a backup that another server has pruned from being called complete.
 *
 * The others wait for a silent writer for six hours, or until it is removed from the cluster (../prune/other-writers.ts). It may
 * go on after that, and would then write a manifest for files that are gone. Their backups show it that it was overtaken.
 */
import { KontikiError } from '#src/base/errors.ts';
import { listNeededFiles } from '../check/needed-files.ts';
import { backupName, backupTimeFromName, parseBackupTimestamp } from '../format/backup-names.ts';
import type { BackupLocation, BackupManifest } from '../format/manifest.ts';
import type { BackupTarget } from '../places/target.ts';

/** Call it just before the manifest is written. @throws BACKUP_PLACE_BUSY, and those of the place. */
export async function requireUnprunedBackup(
  { place, clusterId, time }: BackupLocation & { place: BackupTarget },
  manifest: BackupManifest,
  earlierNames: readonly string[],
): Promise<void> {
  const own = backupName(clusterId, parseBackupTimestamp(time));
  const names = await place.list();
  const known = new Set([own, ...earlierNames]);
  const other = names.find((name) => !known.has(name) && backupTimeFromName(clusterId, name) !== undefined);
  if (other === undefined) return;
  const [gone] = names.includes(own)
    ? (await listNeededFiles(place, { clusterId, time, unwritten: manifest })).absent
    : [own];
  if (gone !== undefined)
    throw new KontikiError(
      'BACKUP_PLACE_BUSY',
      `another server has written ${other} meanwhile, and ${gone} is gone`,
      'later',
    );
}
