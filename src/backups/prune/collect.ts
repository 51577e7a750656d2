/**
 * Deletes the content that no root needs (references.ts). For each volume it first makes a plan, from the headers of all
 * indexes and pieces, and so it also finds out which backups lack a file. Only then does it delete.
 */
import { assert, errorMessageOf } from '#src/base/errors.ts';
import { mapAhead } from '#src/base/map-ahead.ts';
import { backupContentFolder, indexesAmong } from '../format/backup-names.ts';
import { rootsOfBackup } from '../format/backup-needs.ts';
import { markedFileOf, readOrFindDamage } from '../format/damage.ts';
import { listStoredChunks, readImageIndex } from '../format/images.ts';
import { imageIndexOf, storedVolumesOf, volumeIndexOf } from '../format/manifest.ts';
import { IndexFiles } from '../format/index-files.ts';
import { type BackupRoots, referencedIndexes, unneededVolumeFiles } from './references.ts';
import { type BackupFileStore, type BackupFolder, PLACE_CALLS_AT_ONCE, removeUnlockedFiles } from '../places/target.ts';
import { blocksFolderOf, readVolumeBackupIndexHeader, type VolumeBackupIndexHeader } from '../format/volumes.ts';

/** The damage that the kept backups have. */
export class BackupDamage {
  /** The paths of the needed files that are absent or damaged, and of the indexes that need such a file. */
  readonly files = new Set<string>();
  readonly indexes = new Set<string>();
  /** The timestamps of the backups that cannot restore all that they had. */
  readonly backups = new Set<string>();
  /** The ids of the volumes, or `the images`, of which nothing is deleted, because it is unknown what a backup needs. */
  readonly unpruned = new Set<string>();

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
  /** Is called once a folder is listed. It throws if the roots are outdated. */
  beforeDeleting?: () => Promise<void>;
}

export interface CollectedContent {
  damage: BackupDamage;
  /** The number of files that the volumes had. */
  fileCount: number;
  /** The first failure. One in a folder does not keep the others from being collected. */
  trouble?: string;
}

export async function collectBackupContent(run: BackupCollection): Promise<CollectedContent> {
  const { place, clusterId } = run;
  const result: CollectedContent = { damage: new BackupDamage(), fileCount: 0 };
  const note = (error: unknown): void => void (result.trouble ??= errorMessageOf(error));
  const volumes = backupContentFolder(clusterId, 'volumes');
  const ids = [...(await place.names(volumes)), ...(await place.names(backupContentFolder(clusterId, 'blocks')))];
  // A volume's folders may be lost whole.
  for (const id of new Set([...ids, ...run.kept.flatMap(storedVolumesOf)]))
    try {
      const of = { place, folder: `${volumes}/${id}`, id };
      const plan = await planVolumePruning(run, of, result.damage);
      result.fileCount += plan?.fileCount ?? 0;
      if (plan === undefined || plan.indexes.length + plan.blocks.length + plan.others.length === 0) continue;
      await run.beforeDeleting?.();
      await pruneVolume(of, plan);
    } catch (error) {
      note(error);
    }
  await collectImages(run, { place, folder: backupContentFolder(clusterId, 'images') }, result.damage).catch(note);
  return result;
}

/** What is deleted of one volume, in this order. */
interface VolumePruningPlan {
  indexes: string[];
  /** The pieces and packs in the folder of blocks, and the other files beside the indexes. */
  blocks: string[];
  others: string[];
  fileCount: number;
}

/** Deletes nothing. Returns undefined if somebody has copied a volume's folder under this name. */
async function planVolumePruning(
  run: BackupCollection,
  of: BackupFolder & { id: string },
  damage: BackupDamage,
): Promise<VolumePruningPlan | undefined> {
  const { place, folder, id } = of;
  // The order of these three matters, because uploads go on meanwhile. A file of the first listings belongs to an upload
  // whose snapshot is still there, or to one that has ended, and whose index the last listing therefore has.
  const blocks = await place.names(blocksFolderOf(folder));
  const others = await place.names(folder);
  const snapshots = new Set(await run.snapshotsOf(id));
  const names = await place.names(folder);

  const files = await IndexFiles.list(of, names);
  const indexes = indexesAmong(names);
  const referenced = referencedIndexes(run, id, names);
  const uploading = new Set(snapshots);
  const old = new Set(others).intersection(new Set(indexes));
  let isKnown = true;
  const piece = indexes.length === 0 ? blocks.find((name) => name.endsWith('.piece')) : undefined;
  const sample = piece === undefined ? undefined : await findHeader({ place, folder: blocksFolderOf(folder) }, piece);
  if (sample !== undefined && sample.volume !== id) return undefined;
  for (const name of [...referenced.difference(new Set(indexes)), ...indexes]) {
    const reading = await readOrFindDamage(of, () => readVolumeBackupIndexHeader(of, name));
    const header = reading.state === 'read' ? reading.value : undefined;
    if (header !== undefined && header.volume !== id) return undefined;
    uploading.delete(header?.cut ?? '');
    // An upload builds on the index whose snapshot the volume has, or else on the last one.
    const isBase = snapshots.has(header?.cut ?? '') || (name === indexes.at(-1) && uploading.size > 0);
    if (referenced.has(name) || isBase) old.delete(name);
    if (old.has(name)) continue;
    const damaged = await files.addIndex(name, header);
    if (!referenced.has(name)) continue;
    damage.add(folder, name, damaged);
    // An index that cannot be read today may be put back, or be read by a newer release, and then needs its packs.
    isKnown &&= reading.state === 'read';
  }
  for (const backup of run.kept)
    if (damage.indexes.has(`${folder}/${volumeIndexOf(backup, id, indexes)}`)) damage.backups.add(backup.time);

  const needed = new Set(files.needed.keys());
  isKnown &&= files.isComplete;
  if (!isKnown) damage.unpruned.add(id);
  const unneededAmong = (some: string[]): string[] => (isKnown ? unneededVolumeFiles(some, { needed, uploading }) : []);
  const plan = { indexes: [...old].toSorted(), blocks: unneededAmong(blocks), others: unneededAmong(others) };
  for (const name of Object.values(plan).flat())
    assert(!referenced.has(name) && !needed.has(name), `${name} of ${id} is both needed and deleted`);
  return { ...plan, fileCount: blocks.length + others.length };
}

async function findHeader(of: BackupFolder, name: string): Promise<VolumeBackupIndexHeader | undefined> {
  const reading = await readOrFindDamage(of, () => readVolumeBackupIndexHeader(of, name));
  return reading.state === 'read' ? reading.value : undefined;
}

/** Deletes what the plan names, apart from locked files, the content of locked indexes, and the marks of both. */
async function pruneVolume(of: BackupFolder, { indexes, blocks, others }: VolumePruningPlan): Promise<void> {
  const { place, folder } = of;
  const spared = new IndexFiles(of);
  for (const name of await removeUnlockedFiles(place, indexes, folder)) {
    spared.needed.set(name, undefined);
    await spared.add((await findHeader(of, name)) ?? { packs: [] });
  }
  const isFree = (name: string): boolean => !spared.needed.has(markedFileOf(name));
  for (const name of await removeEach({ place, folder: blocksFolderOf(folder) }, blocks.filter(isFree)))
    spared.needed.set(name, undefined);
  await removeEach(of, others.filter(isFree));
}

async function collectImages(
  { kept, beforeDeleting }: BackupCollection,
  of: BackupFolder,
  damage: BackupDamage,
): Promise<void> {
  const { place, folder } = of;
  const names = await place.names(folder);
  const indexes = indexesAmong(names);
  const roots = kept.flatMap((backup) => rootsOfBackup(backup, { volumes: new Map(), images: indexes }, []));
  const referenced = new Set(roots.map(({ index }) => index));
  const usable = names.length === 0 ? new Set() : await listStoredChunks(of);
  if (names.length > 0) await beforeDeleting?.();
  const old = indexes.filter((name) => !referenced.has(name));
  const needed = new Set([...referenced, ...(await removeUnlockedFiles(place, old, folder))]);
  let isKnown = true;
  for (const name of [...needed]) {
    const reading = await readOrFindDamage(of, () => readImageIndex(of, name));
    const chunks = reading.state === 'read' ? reading.value.flatMap((image) => image.chunks) : [];
    for (const chunk of chunks) needed.add(chunk);
    if (!referenced.has(name)) continue;
    damage.add(folder, name, reading.state === 'read' ? chunks.filter((chunk) => !usable.has(chunk)) : [name]);
    isKnown &&= reading.state === 'read';
  }
  for (const backup of kept)
    if (damage.indexes.has(`${folder}/${imageIndexOf(backup, indexes)}`)) damage.backups.add(backup.time);
  if (!isKnown) damage.unpruned.add('the images');
  else
    await removeEach(
      of,
      names.filter((name) => !name.endsWith('.index') && !needed.has(markedFileOf(name))),
    );
}

/**
 * Returns the files that are locked. Locks do not end in the order of these names, so each file is tried. A mark stays for
 * as long as its file does.
 */
export async function removeEach({ place, folder }: BackupFolder, names: readonly string[]): Promise<string[]> {
  const locked = new Set<string>();
  const removeAll = async (some: string[]): Promise<void> => {
    for await (const left of mapAhead(some, PLACE_CALLS_AT_ONCE, (name) => removeUnlockedFiles(place, [name], folder)))
      for (const name of left) locked.add(name);
  };
  const isMark = (name: string): boolean => markedFileOf(name) !== name;
  const files = names.filter((name) => !isMark(name)).toSorted();
  // An upload takes its first file as proof that none was pruned (../write/volume-packer.ts), so that must go first.
  const uploads = [...Map.groupBy(files, (name) => name.replace(/-\d+\.(pack|piece)$/, '')).values()];
  await removeAll(uploads.map(([first]) => first!));
  await removeAll(uploads.flatMap((some) => some.slice(1)));
  await removeAll(names.filter((name) => isMark(name) && !locked.has(markedFileOf(name))));
  return [...locked];
}
