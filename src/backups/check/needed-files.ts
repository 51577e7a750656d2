/** Finds the files that a backup needs beside its own: those of its volumes and images, which may be much older. */
import { backupContentFolder, indexesAmong, indexNameOf } from '../format/backup-names.ts';
import { folderOfRoot, rootsOfBackup } from '../format/backup-needs.ts';
import { listStoredChunks, readImageIndex } from '../format/images.ts';
import { IndexFiles } from '../format/index-files.ts';
import {
  type BackupManifest,
  isManifestExpected,
  lostManifestPathOf,
  manifestFolderOf,
  manifestsAmong,
  readManifestUnlessDamaged,
} from '../format/manifest.ts';
import { holderOfFile, readVolumeBackupIndexHeader } from '../format/volumes.ts';
import type { BackupFileStore } from '../places/target.ts';

export interface NeededFiles {
  /** The paths of all files, and of those among them that are missing, have a wrong size or are marked as damaged. */
  all: string[];
  absent: string[];
  /** The number of volumes that have an index of this time, and of different images. */
  volumeCount: number;
  imageCount: number;
}

/**
 * `time` is that of a backup that was finished, or that is about to get the manifest `unwritten`.
 * @throws BACKUP_BROKEN for a damaged index, and those of the place.
 */
export async function listNeededFiles(
  place: BackupFileStore,
  { clusterId, time, unwritten }: { clusterId: string; time: string; unwritten?: BackupManifest },
): Promise<NeededFiles> {
  const found: NeededFiles = { all: [], absent: [], volumeCount: 0, imageCount: 0 };
  const add = (path: string, isAbsent: boolean): void => {
    found.all.push(path);
    if (isAbsent) found.absent.push(path);
  };
  const of = manifestFolderOf({ place, clusterId });
  const manifests = manifestsAmong(await place.names(of.folder));
  const manifestName = manifests.get(time);
  if (manifestName !== undefined) add(`${of.folder}/${manifestName}`, false);
  else if (unwritten === undefined && isManifestExpected(time, manifests.keys()))
    found.absent.push(lostManifestPathOf({ clusterId, time }));
  const manifest =
    unwritten ?? (manifestName === undefined ? undefined : await readManifestUnlessDamaged(of, manifestName));

  const volumes = backupContentFolder(clusterId, 'volumes');
  const listings = new Map<string, string[]>();
  for (const id of await place.names(volumes)) listings.set(id, await place.names(`${volumes}/${id}`));
  const listed = {
    volumes: new Map(listings.entries().map(([id, names]) => [id, indexesAmong(names)])),
    images: indexesAmong(await place.names(backupContentFolder(clusterId, 'images'))),
  };
  for (const root of rootsOfBackup({ time, manifest }, listed)) {
    const holder = { place, folder: folderOfRoot(clusterId, root) };
    if (!root.isListed) add(`${holder.folder}/${root.index}`, true);
    else if (root.type === 'images') {
      const images = await readImageIndex(holder, root.index);
      const there = (await listStoredChunks(holder)).add(root.index);
      for (const name of new Set([root.index, ...images.flatMap(({ chunks }) => chunks)]))
        add(`${holder.folder}/${name}`, !there.has(name));
      found.imageCount = images.length;
    } else {
      const header = await readVolumeBackupIndexHeader(holder, root.index);
      // It is somebody's copy of a volume's folder.
      if (header.volume !== root.id) continue;
      const files = await IndexFiles.list(holder, listings.get(root.id));
      const damaged = new Set(await files.addIndex(root.index, header));
      for (const name of files.needed.keys()) add(`${holderOfFile(holder, name).folder}/${name}`, damaged.has(name));
      if (root.index === indexNameOf(time)) found.volumeCount += 1;
    }
  }
  return found;
}
