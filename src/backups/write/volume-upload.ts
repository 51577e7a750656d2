/**
 * Uploads one snapshot of a replicated volume: chooses the earlier backup to build on, and drops the snapshots that are
 * no longer needed. Whatever cannot be read is left out of the plan, so that no failure repeats for ever.
 * Read next: volume-packer.ts (how it is written), ../format/volumes.ts (the format).
 */
import { isKontikiError } from '#src/base/errors.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { VolumeSnapshotRecord } from '#src/volumes/record.ts';
import type { VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import { backupSnapshotTakenAtMs, formatBackupTimestamp, indexesAmong, indexNameOf } from '../format/backup-names.ts';
import { markAsDamaged, readOrFindDamage } from '../format/damage.ts';
import type { BackedUpVolumeState } from '../format/manifest.ts';
import { checkpointsAmong, findCheckpoint } from './checkpoints.ts';
import { uploadVolumeBackup, type VolumeBackupLimits, type VolumeBackupUpload } from './volume-packer.ts';
import {
  readVolumeBackupIndex,
  readVolumeBackupIndexHeader,
  type VolumeBackupIndexHeader,
  type VolumeBackupStore,
} from '../format/volumes.ts';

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
  trustsFiles?: VolumeBackupUpload['trustsFiles'];
}

export interface VolumeUploadContext {
  store: VolumeBackupStore;
  content: Pick<VolumeContentClient, 'list' | 'read' | 'drop' | 'release'> &
    Partial<Pick<VolumeContentClient, 'digests'>>;
  random: Pick<Random, 'uuid'>;
  limits?: VolumeBackupLimits | undefined;
}

export interface UploadedVolume extends BackedUpVolumeState {
  sentBytes: number;
}

export const uploadedVolumeOf = (
  { cutAt, usedBytes, lost, mendedAt }: VolumeBackupIndexHeader,
  sentBytes = 0,
): UploadedVolume => ({
  cutAt,
  usedBytes,
  sentBytes,
  ...(lost !== undefined && { lostBlocks: lost.length }),
  ...(mendedAt !== undefined && { mendedAt }),
});

export const newUploadAttemptId = (random: Pick<Random, 'uuid'>): string => random.uuid().slice(0, ATTEMPT_ID_LENGTH);

export const isUsableSnapshot = ({ nodes = [] }: VolumeSnapshotRecord): boolean => nodes.length > 0;

/** Returns true if reading a snapshot, or comparing two, would fail in the same way again. */
const isUnreadable = (error: unknown): boolean =>
  isKontikiError(error, 'VOLUME_DAMAGED') ||
  isKontikiError(error, 'VOLUME_CUT_LOST') ||
  isKontikiError(error, 'VOLUME_CUT_BASE') ||
  (isKontikiError(error, 'VOLUME_CUT') && error.retry === 'never');

/** An interrupted upload is finished first, so that little remains to be sent even over a slow link. */
export async function uploadVolume(context: VolumeUploadContext, upload: VolumeUpload): Promise<UploadedVolume> {
  const { store, content } = context;
  const { volume, snapshot, time } = upload;
  const before = await store.place.names(store.folder);
  const resumedBytes = await finishInterruptedUpload(context, upload, before);
  const names = resumedBytes === 0 ? before : await store.place.names(store.folder);
  if (!names.includes(indexNameOf(time))) {
    const uploaded = await uploadSnapshot(context, upload, names);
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
  const base = await findIndexOf(store, snapshots, { time, names });
  return [begun?.id, base?.cut].filter((name) => name !== undefined);
}

/** Returns the number of bytes that it has sent. */
async function finishInterruptedUpload(
  context: VolumeUploadContext,
  upload: VolumeUpload,
  names: readonly string[],
): Promise<number> {
  const { store } = context;
  const pending = (await olderSnapshots(context, upload)).findLast(
    (one) => isUsableSnapshot(one) && one.isReleased !== true && checkpointsAmong(names, one.id).length > 0,
  );
  if (pending === undefined) return 0;
  const time = formatBackupTimestamp(backupSnapshotTakenAtMs(pending.id) ?? 0);
  // A bucket's lock keeps the checkpoint of an upload that has ended.
  if (
    names.includes(indexNameOf(time)) ||
    (await findIndexOf(store, [pending], { time: upload.time, names })) !== undefined
  )
    return 0;
  const snapshot = { name: pending.id, at: pending.at, bytes: pending.bytes };
  try {
    return (await uploadSnapshot(context, { volume: upload.volume, snapshot, time }, names)).sentBytes;
  } catch (error) {
    if (!isUnreadable(error)) throw error;
    return 0; // The newer snapshot may well be readable.
  }
}

async function uploadSnapshot(
  context: VolumeUploadContext,
  upload: VolumeUpload,
  names: readonly string[],
): Promise<UploadedVolume> {
  const { store, content, random, limits } = context;
  const { volume, time, snapshot, trustsFiles } = upload;
  const older = await olderSnapshots(context, upload);
  const usable = older.filter(isUsableSnapshot);
  const begun = await findCheckpoint(store, snapshot.name, names);
  const isBegunInFull = begun !== undefined && begun.since === undefined;
  const base = isBegunInFull ? undefined : await chooseBaseIndex(store, usable, { ...upload, names });
  // Drop the snapshots of earlier attempts that left nothing usable.
  for (const { id } of older) if (id !== base?.cut) await content.drop(volume, id);
  const of = { volume, name: snapshot.name };
  const read = { ...of, reportsLost: true, requiresComparison: true } as const;
  let tries = 0;
  const send = (on: typeof base, since?: { since: string }): ReturnType<typeof uploadVolumeBackup> =>
    uploadVolumeBackup(store, {
      time,
      begun,
      base: on,
      ...((tries += 1) === 1 && { names }),
      limits,
      trustsFiles,
      attempt: newUploadAttemptId(random),
      about: { volume, cut: snapshot.name, cutAt: snapshot.at, bytes: snapshot.bytes },
      changes: on !== undefined && since === undefined ? undefined : content.read({ ...read, ...since }),
      readRegions: (regions) => content.read({ ...read, regions }),
      digests: async (regions) => await content.digests?.({ ...of, ...since, ...regions }),
    });
  const unlessUnreadable = (error: unknown): undefined => {
    if (!isUnreadable(error)) throw error;
  };
  // The cheapest way that works: the difference from the base's snapshot, the MiB whose digests differ, or everything.
  let result = usable.some(({ id }) => id === base?.cut)
    ? await send(base, { since: base!.cut }).catch(unlessUnreadable)
    : undefined;
  if (base?.ranges !== undefined) result ??= await send(base).catch(unlessUnreadable);
  const { index, sentBytes } = result ?? (await send(undefined));
  // The next incremental backup needs only the checksums of the new snapshot.
  if (older.some(({ id }) => id === base?.cut)) await content.drop(volume, base!.cut);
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

type NamedHeader = VolumeBackupIndexHeader & { name: string };

/** Returns undefined for an index that cannot be read, or has another key. */
async function findHeader(store: VolumeBackupStore, name: string | undefined): Promise<NamedHeader | undefined> {
  if (name === undefined) return undefined;
  const reading = await readOrFindDamage(store, () => readVolumeBackupIndexHeader(store, name));
  return reading.state === 'read' && reading.value.keyId === store.key.keyId ? { ...reading.value, name } : undefined;
}

/** Returns a recent index of one of these snapshots, with this key. */
async function findIndexOf(
  store: VolumeBackupStore,
  snapshots: readonly VolumeSnapshotRecord[],
  { time, names }: { time: string; names: readonly string[] },
): Promise<NamedHeader | undefined> {
  if (snapshots.length === 0) return undefined;
  const indexes = indexesAmong(names);
  const past = indexes.filter((name) => name <= indexNameOf(time));
  for (const name of new Set([past, indexes].flatMap((some) => some.slice(-BASE_CANDIDATES).toReversed()))) {
    const header = await findHeader(store, name);
    if (snapshots.some(({ id }) => id === header?.cut)) return header;
  }
  return undefined;
}

/**
 * Returns the index on which an incremental backup can build: that of one of the snapshots, or else the last one. Pruning
 * spares both. Undefined if the volume must be uploaded in full.
 */
async function chooseBaseIndex(
  store: VolumeBackupStore,
  snapshots: readonly VolumeSnapshotRecord[],
  upload: VolumeUpload & { names: readonly string[] },
): Promise<VolumeBackupUpload['base']> {
  const header =
    (await findIndexOf(store, snapshots, upload)) ?? (await findHeader(store, indexesAmong(upload.names).at(-1)));
  if (header === undefined || header.bytes > upload.snapshot.bytes) return undefined;
  const { name, cut, ranges } = header;
  if (ranges !== undefined) return { ...header, extents: new Uint32Array() };
  if (!snapshots.some(({ id }) => id === cut)) return undefined;
  const reading = await readOrFindDamage(store, () => readVolumeBackupIndex(store, name));
  if (reading.state === 'damaged') await markAsDamaged(store, name);
  return reading.state === 'read' ? { ...reading.value, name } : undefined;
}
