/** Finds the files that a backup needs beside its own: those of its volumes and images, which may be much older. */
import { findStoredImages } from './images.ts';
import type { BackupFileStore } from './target.ts';
import { readVolumeBackupIndexHeader } from './volumes.ts';
import { backupContentFolder } from './write-and-prune.ts';

export interface NeededFiles {
  /** The paths of all files, and of those among them that are not there. */
  all: string[];
  absent: string[];
  /** The number of volumes that have an index of this time, and of different images. */
  volumeCount: number;
  imageCount: number;
}

/** Faults: BACKUP_BROKEN for a damaged index, and those of the destination. */
export async function listNeededFiles(
  place: BackupFileStore,
  { clusterId, time }: { clusterId: string; time: string },
): Promise<NeededFiles> {
  const found: NeededFiles = { all: [], absent: [], volumeCount: 0, imageCount: 0 };
  const add = (folder: string, names: readonly string[], there: ReadonlySet<string>): void => {
    for (const name of new Set(names)) {
      found.all.push(`${folder}/${name}`);
      if (!there.has(name)) found.absent.push(`${folder}/${name}`);
    }
  };
  const volumes = backupContentFolder(clusterId, 'volumes');
  for (const id of await place.names(volumes)) {
    const folder = `${volumes}/${id}`;
    const there = new Set(await place.names(folder));
    if (!there.has(`${time}.index`)) continue;
    const { packs } = await readVolumeBackupIndexHeader({ place, folder }, `${time}.index`);
    add(folder, [`${time}.index`, ...packs.map(([name]) => `${name}.pack`)], there);
    found.volumeCount += 1;
  }
  const folder = backupContentFolder(clusterId, 'images');
  const { index, images } = await findStoredImages({ place, folder }, time);
  if (index !== undefined)
    add(folder, [index, ...images.flatMap(({ chunks }) => chunks)], new Set(await place.names(folder)));
  return { ...found, imageCount: images.length };
}
