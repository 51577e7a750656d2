/**
 * Finds the missing files from which a restore begins: the last backup, and the indexes that manifests name. No index names
 * these, so reading all that is there cannot show their loss.
 */
import { backupContentFolder, backupName, formatBackupTimestamp, indexesAmong } from './backup-names.ts';
import { BackupCatalogReader } from './catalog.ts';
import { imageIndexOf, storedVolumesOf, volumeIndexOf } from './manifest.ts';
import type { BackupTarget } from './target.ts';

interface BackupsAtPlace {
  target: BackupTarget;
  clusterId: string;
}

/** Returns their paths. `lastMs` is the time of the last backup that was written to this place, if that is known. */
export async function findMissingRoots(place: BackupsAtPlace, lastMs: number | undefined): Promise<string[]> {
  const missing = await listMissing(place, lastMs);
  // A backup may have been pruned between two listings.
  return missing.size === 0 ? [] : [...missing.intersection(await listMissing(place, lastMs))];
}

async function listMissing({ target, clusterId }: BackupsAtPlace, lastMs: number | undefined): Promise<Set<string>> {
  const { backups, indexes } = await new BackupCatalogReader(clusterId).read(target);
  const missing = new Set<string>();
  // Only a newer backup prunes it.
  if (lastMs !== undefined && backups.every(({ time }) => time < formatBackupTimestamp(lastMs)))
    missing.add(backupName(clusterId, lastMs));
  const expect = (folder: string, name: string | undefined, present: readonly string[]): void => {
    if (name !== undefined && !present.includes(name)) missing.add(`${folder}/${name}`);
  };
  const images = backupContentFolder(clusterId, 'images');
  const imageIndexes = indexesAmong(await target.names(images));
  for (const backup of backups) {
    expect(images, imageIndexOf(backup, imageIndexes), imageIndexes);
    for (const id of storedVolumesOf(backup)) {
      const present = indexes.get(id) ?? [];
      expect(`${backupContentFolder(clusterId, 'volumes')}/${id}`, volumeIndexOf(backup, id, present), present);
    }
  }
  return missing;
}
