/**
 * Backs up replicated volumes, and restores them as new ones. For a bucket, a server with a copy of the volume uploads
 * the data. For a directory, the node with that directory writes it, and its volume process reads the content from
 * other nodes.
 * Read next: volumes.ts (the format), src/volumes/records/volume-content.ts (snapshots of a volume).
 */
import { errorMessageOf, Fault, isFault } from '#src/base/fault.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { findCurrentMember } from '#src/cluster/member-names.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import type { VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import { restoreClaimFiles, backUpClaimFiles, type LocalPathDirectory } from './claim-files.ts';
import type { BackupCoverage } from './coverage.ts';
import type { BackupVolumeReader } from './restore-executor.ts';
import type { RestoreVolumeDataStep } from './restore-steps.ts';
import { isRestorePlaceholderClaim } from './set-aside.ts';
import {
  formatBackupTimestamp,
  RESTORE_REHEARSAL_NAMESPACE,
  type VolumeBackupSummary,
  type VolumeUploadStats,
} from './write-and-prune.ts';
import type { S3Credentials } from './s3-signature.ts';
import type { S3Settings } from './settings.ts';
import type { BackupFileStore } from './target.ts';
import {
  readVolumeBackupContent,
  backupSnapshotTakenAtMs,
  backupSnapshotName,
  BACKUP_EXTENTS_MAX,
  findVolumeBackupIndexAt,
  readVolumeBackupIndexHeader,
  readVolumeBackupIndex,
  pruneVolumeBackups,
  uploadVolumeBackup,
  deriveVolumeBackupKey,
  type CompressionCodec,
  type VolumeBackupIndexHeader,
  type BackupExtent,
  type VolumeBackupKey,
  type VolumeBackupStore,
} from './volumes.ts';
import type { VolumeSnapshotRecord, VolumeView } from '#src/volumes/record.ts';
import { isInFuture } from '#src/base/stored-time.ts';

const CARRY_METHOD = 'backups.volume';
/** The timeout for uploading one volume, the same as for a whole backup. */
const CARRY_MS = 6 * 3_600_000;
const ID_LENGTH = 8;
const CUTS_AT_ONCE = 8;

/** A request that another server upload a volume, with the settings and credentials of the bucket. */
interface CarryRequest extends Task {
  s3: S3Settings;
  credentials: S3Credentials;
}

interface Task {
  volume: string;
  /** The volume's folder at the destination. */
  folder: string;
  key: VolumeBackupKey;
  /** The timestamp of the backup to which the volume belongs. */
  time: string;
  snapshot: TakenSnapshot;
}

interface TakenSnapshot {
  name: string;
  at: string;
  bytes: number;
}

export interface BackupVolumeSnapshots {
  volumes: (VolumeView & { snapshot: TakenSnapshot })[];
  /** The local-path directories. They have no snapshot; their files are read when they are uploaded. */
  directories: BackupCoverage['directories'];
  failed: string[];
  /** The error that prevented the removal of earlier backups' snapshots. */
  trouble?: string | undefined;
}

export interface VolumeBackupService {
  /** Snapshots all volumes that a claim uses, at nearly the same moment. */
  takeSnapshots(): Promise<BackupVolumeSnapshots>;
  /**
   * Uploads the volumes, and resumes where an earlier call was interrupted. `times` are the timestamps of the retained
   * backups.
   */
  save(to: {
    place: BackupFileStore;
    bucket?: { s3: S3Settings; credentials: S3Credentials } | undefined;
    time: string;
    taken: BackupVolumeSnapshots;
    times: readonly string[];
  }): Promise<VolumeBackupSummary>;
  /** Creates a replicated volume without content. */
  createEmpty(to: RestoreVolumeDataStep['to']): Promise<void>;
  /** Opens the volumes of a backup. `clusterId` and the key are those of the cluster that wrote it. */
  contents(of: { place: BackupFileStore; clusterId: string; clusterKey: string; time: string }): BackupVolumeReader;
}

const isReadable = ({ nodes = [] }: VolumeSnapshotRecord): boolean => nodes.length > 0;

const folderOf = (clusterId: string): string => `kontiki-${clusterId.slice(0, ID_LENGTH)}-volumes`;

/** Finds the index of a volume's content in the backup of this cluster and time. Faults: BACKUP_BROKEN. */
export async function findVolumeBackupIndex(
  { place, clusterId, time }: { place: BackupFileStore; clusterId: string; time: string },
  id: string,
): Promise<{ folder: string; name: string; header: VolumeBackupIndexHeader } | undefined> {
  const folder = `${folderOf(clusterId)}/${id}`;
  const name = await findVolumeBackupIndexAt(place, folder, time);
  return name === undefined
    ? undefined
    : { folder, name, header: await readVolumeBackupIndexHeader({ place, folder }, name) };
}

export function createVolumeBackupService(options: {
  wire: Peers;
  /** The same peer connections as `wire`, addressed by node name. */
  peers: Peers;
  coverage: () => Promise<BackupCoverage>;
  membership: RaftMembership;
  ports: Pick<Ports, 'crypto' | 'clock' | 'random'>;
  compression: CompressionCodec | undefined;
  content: VolumeContentClient | undefined;
  list: () => Promise<VolumeView[]>;
  remove: (volume: string) => Promise<void>;
  bucket: (s3: S3Settings, credentials: S3Credentials) => BackupFileStore;
  clusterId: string;
  /** The cluster's key, and its id. */
  ownKey: () => { clusterKey: string; keyId: string };
}): VolumeBackupService {
  const { wire, peers, membership, ports, compression, content, clusterId } = options;
  const { crypto, clock, random } = ports;

  function able(): VolumeContentClient {
    if (content !== undefined) return content;
    throw new Fault('BACKUP_NO_VOLUMES', `${wire.self} cannot host replicated volumes: name another node`, 'elsewhere');
  }

  /**
   * Uploads one volume to the backup destination. An interrupted upload is finished first, so that little remains to be
   * sent even over a slow link.
   */
  async function uploadVolume(place: BackupFileStore, task: Task): Promise<VolumeUploadStats> {
    const { volume, folder, snapshot, time } = task;
    const names = await place.names(folder);
    const done = `${time}.index`;
    if (names.includes(done)) {
      await able().drop(volume, snapshot.name);
      return { usedBytes: (await readVolumeBackupIndexHeader({ place, folder }, done)).usedBytes, sentBytes: 0 };
    }
    const pending = (await able().list(volume)).findLast(
      (one) => isReadable(one) && names.includes(`${one.id}.partial`),
    );
    if (pending === undefined || pending.id === snapshot.name) return await uploadOne(place, task);
    const earlier = { name: pending.id, at: pending.at, bytes: pending.bytes };
    const before = await uploadOne(place, {
      ...task,
      snapshot: earlier,
      time: formatBackupTimestamp(backupSnapshotTakenAtMs(pending.id) ?? 0),
    });
    const now = await uploadOne(place, task);
    return { ...now, sentBytes: before.sentBytes + now.sentBytes };
  }

  async function uploadOne(
    place: BackupFileStore,
    { volume, folder, key, time, snapshot }: Task,
  ): Promise<VolumeUploadStats> {
    const snapshots = await able().list(volume);
    const store: VolumeBackupStore = { place, folder, key, crypto, compression };
    // Use the latest index only if its volume snapshot still exists. An index that was written while a clock was ahead
    // has a future name, so it sorts as the latest long after its snapshot is gone.
    const latest = await findVolumeBackupIndexAt(place, folder, '~');
    const { cut } = latest === undefined ? {} : await readVolumeBackupIndexHeader(store, latest);
    const newest = snapshots.some(({ id }) => id === cut) ? latest : await findVolumeBackupIndexAt(place, folder, time);
    const known = newest === undefined ? undefined : await readVolumeBackupIndexHeader(store, newest);
    const isUsable =
      known?.keyId === key.keyId &&
      known.cut !== snapshot.name &&
      snapshots.some((one) => one.id === known.cut && isReadable(one));
    const older = isUsable ? await readVolumeBackupIndex(store, newest!) : undefined;
    // The extent list of a volume with scattered writes grows until a full upload resets it.
    const base = older !== undefined && older.extents.length < BACKUP_EXTENTS_MAX ? older : undefined;
    const isAhead = (id: string): boolean => isInFuture(backupSnapshotTakenAtMs(id) ?? 0, clock.wallMs());
    const isOlder = ({ id }: { id: string }): boolean => {
      const atMs = backupSnapshotTakenAtMs(id);
      if (atMs === undefined || id === snapshot.name) return false;
      return atMs < (backupSnapshotTakenAtMs(snapshot.name) ?? 0) || (isAhead(id) && !isAhead(snapshot.name));
    };
    // Drop the snapshots of earlier attempts that left nothing usable.
    for (const { id } of snapshots.filter(isOlder)) if (id !== base?.cut) await able().drop(volume, id);
    const { index, sentBytes } = await uploadVolumeBackup(store, {
      time,
      base,
      attempt: random.uuid().slice(0, ID_LENGTH),
      about: { volume, cut: snapshot.name, cutAt: snapshot.at, bytes: snapshot.bytes },
      pieces: able().read({ volume, name: snapshot.name, ...(base && { since: base.cut }) }),
    });
    // Drop the older snapshot, because the next incremental backup needs only the new snapshot.
    if (base !== undefined) await able().drop(volume, base.cut);
    return { usedBytes: index.usedBytes, sentBytes };
  }

  async function uploadDirectory(
    store: VolumeBackupStore,
    directory: LocalPathDirectory,
    time: string,
  ): Promise<VolumeUploadStats> {
    // Skip a directory that is already saved: the backup is being retried because another volume was missing.
    if ((await store.place.names(store.folder)).includes(`${time}.index`))
      return { usedBytes: (await readVolumeBackupIndexHeader(store, `${time}.index`)).usedBytes, sentBytes: 0 };
    const nowMs = clock.wallMs();
    const moment = {
      cut: backupSnapshotName(nowMs),
      cutAt: new Date(nowMs).toISOString(),
      attempt: random.uuid().slice(0, ID_LENGTH),
    };
    const { index, sentBytes } = await backUpClaimFiles(store, { peers, directory, time, ...moment });
    return { usedBytes: index.usedBytes, sentBytes };
  }

  wire.onRequest(CARRY_METHOD, async (_from, payload) => {
    const { s3, credentials, ...task } = payload as CarryRequest;
    return await uploadVolume(options.bucket(s3, credentials), task);
  });

  async function dropBackupSnapshots(volume: string): Promise<void> {
    for (const { id } of await able().list(volume))
      if (backupSnapshotTakenAtMs(id) !== undefined) await able().drop(volume, id);
  }

  /** Chooses the uploader: a server with an in-sync copy of the volume, preferably its writer, or else this node. */
  function uploaderOf({ writer = '', copies }: VolumeView): string {
    const there = copies.filter(({ state, isThere }) => state === 'whole' && isThere).map(({ node }) => node);
    const status = membership.status();
    const members = [writer, ...there].flatMap((node) => findCurrentMember(status, node) ?? []);
    return members[0] ?? wire.self;
  }

  async function removeOld(place: BackupFileStore, times: ReadonlySet<string>): Promise<undefined> {
    const there = new Set((await options.list()).map(({ id }) => id));
    for (const id of await place.names(folderOf(clusterId))) {
      const folder = `${folderOf(clusterId)}/${id}`;
      await pruneVolumeBackups({ place, folder }, { times, isThere: there.has(id), nowMs: clock.wallMs() });
    }
  }

  return {
    async takeSnapshots() {
      const views = await options.list();
      // Drop the backup snapshots of unclaimed volumes, because the deletion of a volume during its backup waits until
      // its last snapshot is dropped. The next backup retries failures.
      let trouble: string | undefined;
      for (const { id, claim, snapshots = 0 } of views) {
        if (snapshots === 0 || (claim !== undefined && !isRestorePlaceholderClaim(claim))) continue;
        await dropBackupSnapshots(id).catch((error: unknown) => {
          if (!isFault(error, 'VOLUME_UNKNOWN'))
            trouble ??= `failed to delete a backup's snapshot of ${id}: ${errorMessageOf(error)}`;
        });
      }
      const all = views.filter(
        ({ claim }) =>
          claim !== undefined &&
          !isRestorePlaceholderClaim(claim) &&
          !claim.startsWith(`${RESTORE_REHEARSAL_NAMESPACE}/`),
      );
      const volumes: BackupVolumeSnapshots['volumes'] = [];
      const failed: string[] = [];
      const name = backupSnapshotName(clock.wallMs());
      const waiting = [...all];
      const work = async (): Promise<void> => {
        for (let view = waiting.shift(); view !== undefined; view = waiting.shift())
          try {
            const { id, at, bytes } = await able().snapshot(view.id, name);
            volumes.push({ ...view, snapshot: { name: id, at, bytes } });
          } catch (error) {
            failed.push(`${view.claim}: ${errorMessageOf(error)}`);
          }
      };
      await Promise.all(Array.from({ length: CUTS_AT_ONCE }, work));
      return { volumes, failed, trouble, directories: (await options.coverage()).directories };
    },
    async save({ place, bucket, time, taken, times }) {
      const saved: VolumeBackupSummary = { count: 0, usedBytes: 0, sentBytes: 0, failed: [...taken.failed] };
      const { clusterKey, keyId } = options.ownKey();
      const count = async (claim: string | undefined, work: Promise<VolumeUploadStats>): Promise<void> => {
        try {
          const { usedBytes, sentBytes } = await work;
          saved.count += 1;
          saved.usedBytes += usedBytes;
          saved.sentBytes += sentBytes;
        } catch (error) {
          saved.failed.push(`${claim}: ${errorMessageOf(error)}`);
        }
      };
      const placeOf = (id: string): Pick<Task, 'folder' | 'key'> => ({
        folder: `${folderOf(clusterId)}/${id}`,
        key: deriveVolumeBackupKey(clusterKey, keyId, id, crypto),
      });
      for (const view of taken.volumes) {
        const task: Task = { volume: view.id, ...placeOf(view.id), time, snapshot: view.snapshot };
        const carrier = uploaderOf(view);
        await count(
          view.claim,
          bucket === undefined || carrier === wire.self
            ? uploadVolume(place, task)
            : (wire.request(
                carrier,
                CARRY_METHOD,
                { ...task, ...bucket },
                { timeoutMs: CARRY_MS },
              ) as Promise<VolumeUploadStats>),
        );
      }
      for (const directory of taken.directories)
        await count(
          directory.claim,
          uploadDirectory({ place, ...placeOf(directory.id), crypto, compression }, directory, time),
        );
      // The backup succeeds even if old data cannot be removed.
      const trouble = await removeOld(place, new Set([...times, time])).catch(errorMessageOf);
      return { ...saved, ...(trouble !== undefined && { trouble }) };
    },
    createEmpty: async ({ node: _directory, ...to }) => await able().fill(to, ReadableStream.from<BackupExtent>([])),
    contents({ clusterKey, ...stored }) {
      const { place } = stored;
      return {
        find: async (id) => (await findVolumeBackupIndex(stored, id))?.header,
        async fill(id, { node, ...to }, onRead) {
          const found = await findVolumeBackupIndex(stored, id);
          if (found === undefined) throw new Fault('BACKUP_ABSENT', `the backup has no volume ${id}`, 'never');
          const { folder, name, header } = found;
          const key = deriveVolumeBackupKey(clusterKey, header.keyId, id, crypto);
          const store: VolumeBackupStore = { place, folder, key, crypto, compression };
          const index = await readVolumeBackupIndex(store, name);
          if (node === undefined) await able().fill(to, readVolumeBackupContent(store, index, { onRead }));
          else await restoreClaimFiles(store, { peers, index, directory: { id: to.id, node }, onRead });
        },
        drop: options.remove,
        copies: async () => new Map((await options.list()).map(({ id, wanted }) => [id, wanted])),
      };
    },
  };
}
