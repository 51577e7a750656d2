/**
 * Uploads one snapshot of a replicated volume: chooses the earlier backup to build on, and drops the snapshots that are
 * no longer needed.
 * Read next: volumes.ts (the format).
 */
import { isFault } from '#src/base/fault.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import type { VolumeSnapshotRecord } from '#src/volumes/record.ts';
import type { VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import { EXTENT_NUMBERS } from './extents.ts';
import {
  BACKUP_EXTENTS_MAX,
  backupSnapshotTakenAtMs,
  findDamagedPacks,
  readVolumeBackupIndex,
  readVolumeBackupIndexHeader,
  uploadVolumeBackup,
  type VolumeBackupIndex,
  type VolumeBackupStore,
} from './volumes.ts';
import { formatBackupTimestamp, type VolumeUploadStats } from './write-and-prune.ts';

const ATTEMPT_ID_LENGTH = 8;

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
  content: Pick<VolumeContentClient, 'list' | 'read' | 'drop'>;
  clock: Pick<Clock, 'wallMs'>;
  random: Pick<Random, 'uuid'>;
}

export const newUploadAttemptId = (random: Pick<Random, 'uuid'>): string => random.uuid().slice(0, ATTEMPT_ID_LENGTH);

const isReadable = ({ nodes = [] }: VolumeSnapshotRecord): boolean => nodes.length > 0;

/** An interrupted upload is finished first, so that little remains to be sent even over a slow link. */
export async function uploadVolume(context: VolumeUploadContext, upload: VolumeUpload): Promise<VolumeUploadStats> {
  const { store, content } = context;
  const { volume, snapshot, time } = upload;
  const names = await store.place.names(store.folder);
  if (names.includes(`${time}.index`)) {
    const { usedBytes, cut } = await readVolumeBackupIndexHeader(store, `${time}.index`);
    if (cut !== snapshot.name) await content.drop(volume, snapshot.name);
    return { usedBytes, sentBytes: 0 };
  }
  const pending = (await content.list(volume)).findLast(
    (one) => isReadable(one) && names.includes(`${one.id}.partial`),
  );
  if (pending === undefined || pending.id === snapshot.name) return await uploadSnapshot(context, upload);
  const before = await uploadSnapshot(context, {
    volume,
    snapshot: { name: pending.id, at: pending.at, bytes: pending.bytes },
    time: formatBackupTimestamp(backupSnapshotTakenAtMs(pending.id) ?? 0),
  });
  const now = await uploadSnapshot(context, upload);
  return { ...now, sentBytes: before.sentBytes + now.sentBytes };
}

async function uploadSnapshot(context: VolumeUploadContext, upload: VolumeUpload): Promise<VolumeUploadStats> {
  const { store, content, clock, random } = context;
  const { volume, time, snapshot } = upload;
  const snapshots = await content.list(volume);
  const base = await chooseBaseIndex(store, upload, snapshots);
  const isAhead = (id: string): boolean => isInFuture(backupSnapshotTakenAtMs(id) ?? 0, clock.wallMs());
  const isOlder = ({ id }: VolumeSnapshotRecord): boolean => {
    const atMs = backupSnapshotTakenAtMs(id);
    if (atMs === undefined || id === snapshot.name) return false;
    return atMs < (backupSnapshotTakenAtMs(snapshot.name) ?? 0) || (isAhead(id) && !isAhead(snapshot.name));
  };
  // Drop the snapshots of earlier attempts that left nothing usable.
  for (const { id } of snapshots.filter(isOlder)) if (id !== base?.cut) await content.drop(volume, id);
  const { index, sentBytes } = await uploadVolumeBackup(store, {
    time,
    base,
    attempt: newUploadAttemptId(random),
    about: { volume, cut: snapshot.name, cutAt: snapshot.at, bytes: snapshot.bytes },
    pieces: content.read({ volume, name: snapshot.name, ...(base && { since: base.cut }) }),
  });
  // Drop the older snapshot, because the next incremental backup needs only the new snapshot.
  if (base !== undefined) await content.drop(volume, base.cut);
  return { usedBytes: index.usedBytes, sentBytes };
}

/** Returns the index on which an incremental backup can build; undefined if the volume must be uploaded in full. */
async function chooseBaseIndex(
  store: VolumeBackupStore,
  { time, snapshot }: VolumeUpload,
  snapshots: readonly VolumeSnapshotRecord[],
): Promise<VolumeBackupIndex | undefined> {
  const indexes = (await store.place.names(store.folder)).filter((name) => name.endsWith('.index')).toSorted();
  // An index that was written while a clock was ahead sorts as the latest long after its snapshot is gone.
  for (const name of new Set([indexes.at(-1), indexes.findLast((one) => one <= `${time}.index`)])) {
    const index = name === undefined ? undefined : await readUnlessUnusable(store, name);
    if (index === undefined || index.cut === snapshot.name) continue;
    if (!snapshots.some((one) => one.id === index.cut && isReadable(one))) continue;
    // A pack may have been deleted or truncated at the destination, as by a lifecycle rule or a failed copy.
    const isWhole = (await findDamagedPacks(store, index)).length === 0;
    // The extent list of a volume with scattered writes grows until a full upload resets it.
    return isWhole && index.extents.length < BACKUP_EXTENTS_MAX * EXTENT_NUMBERS ? index : undefined;
  }
  return undefined;
}

/** Returns undefined for an index that is damaged, or encrypted with an earlier key. */
async function readUnlessUnusable(store: VolumeBackupStore, name: string): Promise<VolumeBackupIndex | undefined> {
  return await readVolumeBackupIndex(store, name).catch((error: unknown) => {
    if (!isFault(error, 'BACKUP_BROKEN')) throw error;
    return undefined;
  });
}
