/** Finds the files that a backup needs beside its own: those of its volumes and images, which may be much older. */
import { findStoredImages, listStoredChunks } from './images.ts';
import type { BackupFileStore } from './target.ts';
import { findDamagedPacks, readVolumeBackupIndexHeader } from './volumes.ts';
import { backupContentFolder } from './write-and-prune.ts';

export interface NeededFiles {
  /** The paths of all files, and of those among them that are missing or have a wrong size. */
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
  const add = (folder: string, names: readonly string[], isAbsent: (name: string) => boolean): void => {
    for (const name of new Set(names)) {
      found.all.push(`${folder}/${name}`);
      if (isAbsent(name)) found.absent.push(`${folder}/${name}`);
    }
  };
  const volumes = backupContentFolder(clusterId, 'volumes');
  for (const id of await place.names(volumes)) {
    const folder = `${volumes}/${id}`;
    if (!(await place.names(folder)).includes(`${time}.index`)) continue;
    const { packs } = await readVolumeBackupIndexHeader({ place, folder }, `${time}.index`);
    const damaged = new Set(await findDamagedPacks({ place, folder }, { packs }));
    add(folder, [`${time}.index`, ...packs.map(([name]) => `${name}.pack`)], (name) => damaged.has(name));
    found.volumeCount += 1;
  }
  const folder = backupContentFolder(clusterId, 'images');
  const { index, images } = await findStoredImages({ place, folder }, time);
  if (index !== undefined) {
    const there = (await listStoredChunks({ place, folder })).add(index);
    add(folder, [index, ...images.flatMap(({ chunks }) => chunks)], (name) => !there.has(name));
  }
  return { ...found, imageCount: images.length };
}
