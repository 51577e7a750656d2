/**
 * Uploads one snapshot of a replicated volume: chooses the earlier backup to build on, and drops the snapshots that are
 * no longer needed. Whatever cannot be read is left out of the plan, so that no failure repeats for ever.
 * Read next: volume-packer.ts (how it is written), volumes.ts (the format).
 */
import { isFault } from '#src/base/fault.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { VolumeSnapshotRecord } from '#src/volumes/record.ts';
import type { VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import { backupSnapshotTakenAtMs, formatBackupTimestamp, indexesAmong, indexNameOf } from './backup-names.ts';
import { markAsDamaged, readOrFindDamage } from './damage.ts';
import { EXTENT_NUMBERS } from './extents.ts';
import type { BackedUpVolumeState } from './manifest.ts';
import { removeUnlockedFiles } from './target.ts';
import { checkpointsAmong, findCheckpoint, RESENT_PACKS_MAX, uploadVolumeBackup } from './volume-packer.ts';
import {
  BACKUP_EXTENTS_MAX,
  findDamagedPacks,
  readVolumeBackupIndex,
  readVolumeBackupIndexHeader,
  type VolumeBackupIndex,
  type VolumeBackupIndexHeader,
  type VolumeBackupStore,
} from './volumes.ts';

const ATTEMPT_ID_LENGTH = 8;
/** How many of the newest indexes may be the base. A retry, or a wrong clock, puts their names out of order. */
const BASE_CANDIDATES = 3;

export interface TakenSnapshot {
  name: string;
  at: string;
  bytes: number;
}

export interface VolumeUpload {
  volume: string;
  /** The timestamp of the backup to which the volume belongs. */
  time: string;
  snapshot: TakenSnapshot;
}

export interface VolumeUploadContext {
  store: VolumeBackupStore;
  content: Pick<VolumeContentClient, 'list' | 'read' | 'drop' | 'release'>;
  random: Pick<Random, 'uuid'>;
  /** By default BACKUP_EXTENTS_MAX. */
  extentsMax?: number | undefined;
}

export interface UploadedVolume extends BackedUpVolumeState {
  sentBytes: number;
}

export const uploadedVolumeOf = (
  { cutAt, usedBytes, lost }: VolumeBackupIndexHeader,
  sentBytes = 0,
): UploadedVolume => ({
  cutAt,
  usedBytes,
  sentBytes,
  ...(lost !== undefined && { lostBlocks: lost.length }),
});

export const newUploadAttemptId = (random: Pick<Random, 'uuid'>): string => random.uuid().slice(0, ATTEMPT_ID_LENGTH);

export const isUsableSnapshot = ({ nodes = [] }: VolumeSnapshotRecord): boolean => nodes.length > 0;

/** Returns true if reading a snapshot, or comparing two, would fail in the same way again. */
const isUnreadable = (error: unknown): boolean =>
  isFault(error, 'VOLUME_DAMAGED') ||
  isFault(error, 'VOLUME_CUT_LOST') ||
  isFault(error, 'VOLUME_CUT_BASE') ||
  (isFault(error, 'VOLUME_CUT') && error.retry === 'never');

/** An interrupted upload is finished first, so that little remains to be sent even over a slow link. */
export async function uploadVolume(context: VolumeUploadContext, upload: VolumeUpload): Promise<UploadedVolume> {
  const { store, content } = context;
  const { volume, snapshot, time } = upload;
  const resumedBytes = await finishInterruptedUpload(context, upload);
  if (!(await store.place.names(store.folder)).includes(indexNameOf(time))) {
    const uploaded = await uploadSnapshot(context, upload);
    return { ...uploaded, sentBytes: resumedBytes + uploaded.sentBytes };
  }
  const header = await readVolumeBackupIndexHeader(store, indexNameOf(time));
  if (header.cut !== snapshot.name) await content.drop(volume, snapshot.name);
  return uploadedVolumeOf(header, resumedBytes);
}

/** Returns the backups' snapshots that were taken before this one. Their order is the record's, which no clock upsets. */
async function olderSnapshots(
  { content }: VolumeUploadContext,
  { volume, snapshot }: VolumeUpload,
): Promise<VolumeSnapshotRecord[]> {
  const all = (await content.list(volume)).filter(({ id }) => backupSnapshotTakenAtMs(id) !== undefined);
  return all.slice(
    0,
    Math.max(
      0,
      all.findIndex(({ id }) => id === snapshot.name),
    ),
  );
}

/**
 * Returns the names of those of the snapshots that the next upload will use: the one whose upload it resumes, and the one
 * that it builds on, if that could not be released. `time` is the present, as a backup's timestamp.
 */
export async function findResumableSnapshots(
  store: VolumeBackupStore,
  snapshots: readonly VolumeSnapshotRecord[],
  time: string,
): Promise<string[]> {
  const names = await store.place.names(store.folder);
  const begun = snapshots.findLast(({ id }) => checkpointsAmong(names, id).length > 0);
  const index = await findIndexOf(store, snapshots, time);
  const base = index === undefined ? undefined : await readVolumeBackupIndexHeader(store, index);
  return [begun?.id, base?.cut].filter((name) => name !== undefined);
}

/** Returns the number of bytes that it has sent. */
async function finishInterruptedUpload(context: VolumeUploadContext, upload: VolumeUpload): Promise<number> {
  const { store } = context;
  const names = await store.place.names(store.folder);
  const pending = (await olderSnapshots(context, upload)).findLast(
    (one) => isUsableSnapshot(one) && one.isReleased !== true && checkpointsAmong(names, one.id).length > 0,
  );
  if (pending === undefined) return 0;
  const time = formatBackupTimestamp(backupSnapshotTakenAtMs(pending.id) ?? 0);
  // A bucket's lock keeps the checkpoint of an upload that has ended.
  if (names.includes(indexNameOf(time)) || (await findIndexOf(store, [pending], upload.time)) !== undefined) return 0;
  const snapshot = { name: pending.id, at: pending.at, bytes: pending.bytes };
  try {
    return (await uploadSnapshot(context, { volume: upload.volume, snapshot, time })).sentBytes;
  } catch (error) {
    if (!isUnreadable(error)) throw error;
    return 0; // The newer snapshot may well be readable.
  }
}

async function uploadSnapshot(context: VolumeUploadContext, upload: VolumeUpload): Promise<UploadedVolume> {
  const { store, content, random, extentsMax } = context;
  const { volume, time, snapshot } = upload;
  const older = await olderSnapshots(context, upload);
  const begun = await findCheckpoint(store, snapshot.name);
  const isBegunInFull = begun !== undefined && begun.since === undefined;
  const base = isBegunInFull ? undefined : await chooseBaseIndex(context, older.filter(isUsableSnapshot), time);
  // Drop the snapshots of earlier attempts that left nothing usable.
  for (const { id } of older) if (id !== base?.cut) await content.drop(volume, id);
  const read = { volume, name: snapshot.name, reportsLost: true, requiresComparison: true } as const;
  const uploadOn = (on: VolumeBackupIndex | undefined): ReturnType<typeof uploadVolumeBackup> =>
    uploadVolumeBackup(store, {
      time,
      begun,
      base: on,
      extentsMax,
      attempt: newUploadAttemptId(random),
      about: { volume, cut: snapshot.name, cutAt: snapshot.at, bytes: snapshot.bytes },
      pieces: content.read({ ...read, ...(on && { since: on.cut }) }),
      readRegions: (regions) => content.read({ ...read, regions }),
    });
  const { index, sentBytes } = await uploadOn(base).catch(async (error: unknown) => {
    if (base === undefined || !(isUnreadable(error) || isFault(error, 'BACKUP_SCATTERED'))) throw error;
    // After an interruption the full upload must resume, and not the one that cannot end.
    const abandoned = checkpointsAmong(await store.place.names(store.folder), snapshot.name);
    await removeUnlockedFiles(store.place, abandoned, store.folder);
    return await uploadOn(undefined);
  });
  // The next incremental backup needs only the checksums of the new snapshot.
  if (base !== undefined) await content.drop(volume, base.cut);
  await releaseUploaded(context, upload);
  return uploadedVolumeOf(index, sentBytes);
}

async function releaseUploaded({ content }: VolumeUploadContext, { volume, snapshot }: VolumeUpload): Promise<void> {
  try {
    await content.release(volume, snapshot.name);
  } catch {
    // The backup is complete. The snapshot keeps its data until the next backup drops it.
  }
}

/** Returns the name of a recent index of one of these snapshots, with this key. */
async function findIndexOf(
  store: VolumeBackupStore,
  snapshots: readonly VolumeSnapshotRecord[],
  time: string,
): Promise<string | undefined> {
  if (snapshots.length === 0) return undefined;
  const indexes = indexesAmong(await store.place.names(store.folder));
  const past = indexes.filter((name) => name <= indexNameOf(time));
  for (const name of new Set([past, indexes].flatMap((some) => some.slice(-BASE_CANDIDATES).toReversed()))) {
    const reading = await readOrFindDamage(store, () => readVolumeBackupIndexHeader(store, name));
    const { cut, keyId } = reading.state === 'read' ? reading.value : {};
    if (keyId === store.key.keyId && snapshots.some(({ id }) => id === cut)) return name;
  }
  return undefined;
}

/** Returns the index on which an incremental backup can build; undefined if the volume must be uploaded in full. */
async function chooseBaseIndex(
  { store, extentsMax = BACKUP_EXTENTS_MAX }: VolumeUploadContext,
  snapshots: readonly VolumeSnapshotRecord[],
  time: string,
): Promise<VolumeBackupIndex | undefined> {
  const name = await findIndexOf(store, snapshots, time);
  if (name === undefined) return undefined;
  const reading = await readOrFindDamage(store, () => readVolumeBackupIndex(store, name));
  if (reading.state === 'damaged') await markAsDamaged(store, name);
  if (reading.state !== 'read') return undefined;
  const index = reading.value;
  // The extent list of a volume with scattered writes grows until a full upload resets it.
  if (index.extents.length >= extentsMax * EXTENT_NUMBERS) return undefined;
  return (await findDamagedPacks(store, index)).length <= RESENT_PACKS_MAX ? index : undefined;
}
