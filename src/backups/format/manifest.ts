/**
 * The manifest of a backup: which volumes and images its objects name, and which of them it has.
 *
 *   kontiki-ID-manifests/TIME.N.json   written after the uploads; N rises when a retry adds what was missing
 *
 * No file is ever overwritten, since some buckets refuse that. A backup has no manifest if an earlier release wrote it,
 * if it was interrupted, or if its cluster never had volumes or images. It then uses the newest index up to its time in
 * each folder.
 */
import { assert, KontikiError } from '#src/base/errors.ts';
import { backupContentFolder, indexNameOf, newestIndexAt } from './backup-names.ts';
import { decodeCheckedJson, encodeCheckedJson } from './checked-json.ts';
import { readOrFindDamage } from './damage.ts';
import { readWholeBackupFile } from './sealed-files.ts';
import type { BackupFileStore, BackupFolder } from '../places/target.ts';

const FORMAT = { format: 'kontiki-manifest', version: 1 } as const;

/** A volume as the index TIME.index in its folder has it. */
export interface BackedUpVolumeState {
  /** The time of the snapshot, in ISO 8601. */
  cutAt: string;
  usedBytes: number;
  /** The number of blocks that no copy had intact. */
  lostBlocks?: number;
  /** The time of the last snapshot at which the backup before it was found to differ from the volume. */
  mendedAt?: string;
}

export interface BackedUpGroup {
  volumes: string[];
  cut?: string;
}

export interface BackupManifest {
  /** True if the backup has every volume and image that the settings ask for, without a lost block. */
  isComplete: boolean;
  /**
   * The claimed volumes; absent if they could not be listed. `claim` is NAMESPACE/NAME. `isUnrestored` is set if the
   * backup's objects lack the claim, because a restore had left it deleted. No retry can add that.
   */
  volumes?: { id: string; claim: string; state?: BackedUpVolumeState; isUnrestored?: true }[];
  /**
   * The claim groups among them (../claim-groups.ts), as volume ids. `cut` names a group's snapshot, if that could be taken. A
   * retry must upload that one.
   */
  groups?: BackedUpGroup[];
  /** Set if the settings exclude the content of volumes. */
  omitsVolumes?: true;
  /** The digests of the loaded images, and the index of those that are stored; absent if they could not be listed. */
  images?: { index?: string; stored: string[]; missing: string[] };
}

/** One backup of one cluster at a place. */
export interface BackupLocation {
  place: BackupFileStore;
  clusterId: string;
  time: string;
}

export const manifestFolderOf = ({ place, clusterId }: Omit<BackupLocation, 'time'>): BackupFolder => ({
  place,
  folder: backupContentFolder(clusterId, 'manifests'),
});

const revisionOf = (name: string): number => Number(/^\w+\.(\d+)\.json$/.exec(name)?.[1]);

/** Returns the newest manifest of each backup among a folder's files, by the backup's timestamp. */
export function manifestsAmong(names: readonly string[]): Map<string, string> {
  const manifests = names.filter((name) => revisionOf(name) >= 0).toSorted((a, b) => revisionOf(a) - revisionOf(b));
  return new Map(manifests.map((name) => [name.split('.')[0]!, name]));
}

export async function writeManifest(backup: BackupLocation, manifest: BackupManifest): Promise<void> {
  const { isComplete, volumes, omitsVolumes, images } = manifest;
  const hasVolumes = omitsVolumes ?? volumes?.every(({ state }) => state !== undefined && !state.lostBlocks);
  assert(!isComplete || hasVolumes === true, `the backup ${backup.time} is called complete, and lacks a volume`);
  assert(
    !isComplete || images?.missing.length === 0,
    `the backup ${backup.time} is called complete, and lacks an image`,
  );
  const { place, folder } = manifestFolderOf(backup);
  const last = manifestsAmong(await place.names(folder)).get(backup.time);
  const name = `${backup.time}.${last === undefined ? 0 : revisionOf(last) + 1}.json`;
  await place.put(`${folder}/${name}`, encodeCheckedJson({ ...FORMAT, ...manifest }));
}

/** @throws BACKUP_BROKEN, and those of the place. */
export async function readManifestFile(of: BackupFolder, name: string): Promise<BackupManifest> {
  const { format, version, ...manifest } =
    decodeCheckedJson<typeof FORMAT & BackupManifest>(await readWholeBackupFile(of, name)) ?? {};
  if (format === FORMAT.format && version === FORMAT.version) return manifest as BackupManifest;
  throw new KontikiError('BACKUP_BROKEN', `${of.folder}/${name} is damaged, or from a newer release`, 'never');
}

/** Returns undefined for a damaged manifest, so that its backup is treated like one that has none. */
export async function readManifestUnlessDamaged(of: BackupFolder, name: string): Promise<BackupManifest | undefined> {
  const reading = await readOrFindDamage(of, () => readManifestFile(of, name));
  return reading.state === 'read' ? reading.value : undefined;
}

export async function findManifest(backup: BackupLocation): Promise<BackupManifest | undefined> {
  const of = manifestFolderOf(backup);
  const name = manifestsAmong(await of.place.names(of.folder)).get(backup.time);
  return name === undefined ? undefined : await readManifestUnlessDamaged(of, name);
}

/** Once a cluster has written a manifest, each of its backups gets one. `others` are the times that have one. */
export const isManifestExpected = (time: string, others: Iterable<string>): boolean =>
  Iterator.from(others).some((other) => other < time);

/** Nothing records the revision of a manifest that is gone, so the path has an N in its place. */
export const lostManifestPathOf = ({ clusterId, time }: Omit<BackupLocation, 'place'>): string =>
  `${backupContentFolder(clusterId, 'manifests')}/${time}.N.json`;

export interface DescribedBackup {
  time: string;
  manifest: BackupManifest | undefined;
}

/**
 * Returns the index from which a backup restores a volume. Restores and pruning both ask here, so they cannot disagree. A
 * backup that lacks the volume restores its last state before that time. `indexes` are those in the volume's folder.
 */
export function volumeIndexOf(
  { time, manifest }: DescribedBackup,
  id: string,
  indexes: readonly string[],
): string | undefined {
  const entry = manifest?.volumes?.find((one) => one.id === id);
  if (entry?.state !== undefined) return indexNameOf(time);
  return entry === undefined && manifest?.volumes !== undefined ? undefined : newestIndexAt(indexes, time);
}

/** Returns the volumes of a volume's group, itself included; undefined if it is in none. */
export const groupOfVolume = (manifest: BackupManifest | undefined, id: string): string[] | undefined =>
  manifest?.groups?.find(({ volumes }) => volumes.includes(id))?.volumes;

/** Returns the ids of the volumes that a backup has, as far as its manifest says. */
export const storedVolumesOf = ({ manifest }: DescribedBackup): string[] =>
  (manifest?.volumes ?? []).flatMap(({ id, state }) => (state === undefined ? [] : [id]));

/** Returns the ids of the volumes that a backup should have, and lacks. */
export const lackingVolumesOf = ({ volumes = [], omitsVolumes }: BackupManifest): string[] =>
  omitsVolumes ? [] : volumes.flatMap(({ id, state }) => (state === undefined ? [id] : []));

/** Returns the snapshots that a retry of this backup will upload. */
export function snapshotsAwaitedBy(manifest: BackupManifest | undefined): { volume: string; name: string }[] {
  const lacking = manifest === undefined ? [] : lackingVolumesOf(manifest);
  return (manifest?.groups ?? []).flatMap(({ volumes, cut }) =>
    cut === undefined ? [] : volumes.filter((id) => lacking.includes(id)).map((volume) => ({ volume, name: cut })),
  );
}

/** Returns the index from which a backup restores images. */
export const imageIndexOf = ({ time, manifest }: DescribedBackup, indexes: readonly string[]): string | undefined =>
  manifest?.images === undefined ? newestIndexAt(indexes, time) : manifest.images.index;

/** Names what a backup lacks, for a listing. */
export function describeLacks({ isComplete, volumes = [], omitsVolumes, images }: BackupManifest): string[] {
  if (isComplete) return [];
  const claims = (omitsVolumes ? [] : volumes).flatMap(({ claim, state }) =>
    state === undefined ? [claim] : state.lostBlocks ? [`blocks of ${claim}`] : [],
  );
  const lacks = [...claims, ...(images?.missing.length === 0 ? [] : ['images'])];
  return lacks.length === 0 ? ['volumes'] : lacks;
}
