/**
 * Deletes the content that no root needs (references.ts). It reads the header of every index, so it also finds out which
 * backups lack a file.
 */
import { assert, errorMessageOf } from '#src/base/fault.ts';
import { backupContentFolder, indexesAmong } from './backup-names.ts';
import { damageMarkOf, listUsableFiles, markedAsDamaged, markedFileOf, readOrFindDamage } from './damage.ts';
import { listStoredChunks, readImageIndex } from './images.ts';
import { imageIndexOf, volumeIndexOf } from './manifest.ts';
import { type BackupRoots, referencedIndexes, unneededVolumeFiles } from './references.ts';
import { type BackupFileStore, type BackupFolder, removeUnlockedFiles } from './target.ts';
import { damagedPacksAmong, readVolumeBackupIndexHeader } from './volumes.ts';

/** The damage that the kept backups have. */
export class BackupDamage {
  /** The paths of the needed files that are absent or damaged, and of the indexes that need such a file. */
  readonly files = new Set<string>();
  readonly indexes = new Set<string>();
  /** The timestamps of the backups that cannot restore all that they had. */
  readonly backups = new Set<string>();

  add(folder: string, index: string, files: readonly string[]): void {
    for (const name of files) this.files.add(`${folder}/${name}`);
    if (files.length > 0) this.indexes.add(`${folder}/${index}`);
  }
}

export interface BackupCollection extends BackupRoots {
  place: BackupFileStore;
  clusterId: string;
  /** Returns the names of the snapshots from which a volume can be uploaded; [] if the cluster no longer has it. */
  snapshotsOf: (id: string) => Promise<string[]>;
}

/** Returns the damage, and the first failure. A failure in one folder does not keep the others from being collected. */
export async function collectBackupContent(run: BackupCollection): Promise<{ damage: BackupDamage; trouble?: string }> {
  const { place, clusterId } = run;
  const damage = new BackupDamage();
  const troubles: string[] = [];
  const note = (error: unknown): void => void troubles.push(errorMessageOf(error));
  const volumes = backupContentFolder(clusterId, 'volumes');
  for (const id of await place.names(volumes))
    await collectVolume(run, { place, folder: `${volumes}/${id}`, id }, damage).catch(note);
  await collectImages(run, { place, folder: backupContentFolder(clusterId, 'images') }, damage).catch(note);
  return { damage, ...(troubles.length > 0 && { trouble: troubles[0]! }) };
}

async function collectVolume(
  run: BackupCollection,
  of: BackupFolder & { id: string },
  damage: BackupDamage,
): Promise<void> {
  const { place, folder, id } = of;
  // The order of these three matters, because uploads go on meanwhile. A file of the first listing belongs to an upload
  // whose snapshot is still there, or to one that has ended, and whose index the second listing therefore has.
  const candidates = await place.names(folder);
  const snapshots = new Set(await run.snapshotsOf(id));
  const names = await place.names(folder);

  const usable = await listUsableFiles(of, '.pack');
  const marked = markedAsDamaged(names);
  const indexes = indexesAmong(names);
  const referenced = referencedIndexes(run, id, names);
  const needed = new Set(referenced);
  const uploading = new Set(snapshots);
  const old: string[] = [];
  let isKnown = true;
  let isCopy = false;
  const readHeader = async (name: string): Promise<{ cut: string; files: string[] } | undefined> => {
    const reading = await readOrFindDamage(of, () => readVolumeBackupIndexHeader(of, name));
    const header = reading.state === 'read' ? reading.value : undefined;
    isCopy ||= header !== undefined && header.volume !== id;
    if (isCopy) return undefined;
    if (referenced.has(name))
      damage.add(folder, name, header === undefined || marked.has(name) ? [name] : damagedPacksAmong(usable, header));
    // A header that cannot be read today may be readable again, or by a newer release, and then needs its packs.
    if (reading.state === 'damaged' && referenced.has(name)) isKnown = false;
    return header && { cut: header.cut, files: [name, ...header.packs.map(([pack]) => `${pack}.pack`)] };
  };
  for (const name of new Set(indexes).union(referenced)) {
    const { cut = '', files = [] } = (await readHeader(name)) ?? {};
    // The next upload builds on the index whose snapshot the volume has.
    const stays = referenced.has(name) || snapshots.has(cut) || !candidates.includes(name);
    uploading.delete(cut);
    if (stays) for (const file of files) needed.add(file);
    else old.push(name);
  }
  // Somebody has copied a volume's folder under another name.
  if (isCopy) return;
  for (const backup of run.kept)
    if (damage.indexes.has(`${folder}/${volumeIndexOf(backup, id, indexes)}`)) damage.backups.add(backup.time);

  assert(!old.some((name) => referenced.has(name)), `an index in ${folder} is both needed and deleted`);
  for (const name of await removeUnlockedFiles(place, old, folder))
    for (const file of (await readHeader(name))?.files ?? [name]) needed.add(file);
  if (isKnown) await removeEach(of, unneededVolumeFiles(candidates, { needed, uploading }));
}

async function collectImages({ kept }: BackupRoots, of: BackupFolder, damage: BackupDamage): Promise<void> {
  const { place, folder } = of;
  const names = await place.names(folder);
  const indexes = indexesAmong(names);
  const referenced = new Set(kept.flatMap((backup) => imageIndexOf(backup, indexes) ?? []));
  const usable = names.length === 0 ? new Set() : await listStoredChunks(of);
  const old = indexes.filter((name) => !referenced.has(name));
  const needed = new Set([...referenced, ...(await removeUnlockedFiles(place, old, folder))]);
  let isKnown = true;
  for (const name of [...needed]) {
    const reading = await readOrFindDamage(of, () => readImageIndex(of, name));
    const chunks = reading.state === 'read' ? reading.value.flatMap((image) => image.chunks) : [];
    for (const chunk of chunks) needed.add(chunk);
    if (!referenced.has(name)) continue;
    damage.add(folder, name, reading.state === 'read' ? chunks.filter((chunk) => !usable.has(chunk)) : [name]);
    if (reading.state === 'damaged') isKnown = false;
  }
  for (const backup of kept)
    if (damage.indexes.has(`${folder}/${imageIndexOf(backup, indexes)}`)) damage.backups.add(backup.time);
  if (isKnown)
    await removeEach(
      of,
      names.filter((name) => !name.endsWith('.index') && !needed.has(markedFileOf(name))),
    );
}

/** Locks do not end in the order of these names, so each file is tried. A mark stays for as long as its file does. */
export async function removeEach({ place, folder }: BackupFolder, names: readonly string[]): Promise<void> {
  const marksOfLocked = new Set<string>();
  for (const name of names.toSorted())
    if (!marksOfLocked.has(name))
      for (const locked of await removeUnlockedFiles(place, [name], folder)) marksOfLocked.add(damageMarkOf(locked));
}
