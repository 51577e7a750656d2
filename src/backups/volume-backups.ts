/**
 * Backs up the volumes of a cluster, and restores them as new ones. For a bucket, a server with a copy of a volume
 * uploads its data. For a directory, the node with that directory writes it, and its volume process reads the content
 * from other nodes.
 * Read next: volume-upload.ts (one volume), volumes.ts (the format), src/volumes/records/volume-content.ts (snapshots).
 */
import { errorMessageOf, Fault, isFault } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { findCurrentMember } from '#src/cluster/member-names.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import type { VolumeView } from '#src/volumes/record.ts';
import type { VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import { backUpClaimFiles, type LocalPathDirectory, restoreClaimFiles } from './claim-files.ts';
import type { BackupCoverage } from './coverage.ts';
import type { BackupPlaceOpener } from './locate.ts';
import type { BackupVolumeContent } from './restore-claims.ts';
import type { BackupVolumeReader } from './restore-executor.ts';
import type { RestoreVolumeDataStep } from './restore-steps.ts';
import type { S3Credentials } from './s3-signature.ts';
import type { BackupContentKey, CompressionCodec } from './sealed-files.ts';
import { isRestorePlaceholderClaim } from './set-aside.ts';
import { backupPlaceOf, type S3Settings } from './settings.ts';
import type { BackupFileStore } from './target.ts';
import { newUploadAttemptId, type TakenSnapshot, uploadVolume, type VolumeUpload } from './volume-upload.ts';
import {
  type BackupExtent,
  backupSnapshotName,
  backupSnapshotTakenAtMs,
  deriveVolumeBackupKey,
  findDamagedPacks,
  findVolumeBackupIndexAt,
  pruneVolumeBackups,
  readVolumeBackupContent,
  readVolumeBackupIndex,
  readVolumeBackupIndexHeader,
  type VolumeBackupIndexHeader,
  type VolumeBackupStore,
} from './volumes.ts';
import {
  backupContentFolder,
  RESTORE_REHEARSAL_NAMESPACE,
  type VolumeBackupSummary,
  type VolumeUploadStats,
} from './write-and-prune.ts';

const UPLOAD_RPC = 'backups.volume';
/** How long a backup waits for another server's upload. The upload itself goes on, and the next attempt follows it. */
const UPLOAD_WAIT_MS = 6 * 3_600_000;
const SNAPSHOTS_AT_ONCE = 8;
const LINK_TRIES = 3;
const LINK_RETRY_MS = 2000;

export type BackedUpVolumeContent = Pick<VolumeContentClient, 'snapshot' | 'list' | 'read' | 'drop' | 'fill'>;

interface UploadTask extends VolumeUpload {
  /** The volume's folder at the destination. */
  folder: string;
  key: BackupContentKey;
}

/** The bucket to which another server uploads a volume. */
interface BucketAccess {
  s3: S3Settings;
  credentials: S3Credentials;
}

export interface BackupVolumeSnapshots {
  volumes: (VolumeView & { snapshot: TakenSnapshot })[];
  /** The local-path directories. They have no snapshot; their files are read when they are uploaded. */
  directories: BackupCoverage['directories'];
  failed: string[];
  /** The error that prevented the removal of earlier backups' snapshots. */
  trouble?: string | undefined;
}

/** Finds the index of a volume's content in the backup of this cluster and time. Faults: BACKUP_BROKEN. */
async function findVolumeBackupIndex(
  { place, clusterId, time }: { place: BackupFileStore; clusterId: string; time: string },
  id: string,
): Promise<{ folder: string; name: string; header: VolumeBackupIndexHeader } | undefined> {
  const folder = `${backupContentFolder(clusterId, 'volumes')}/${id}`;
  const name = await findVolumeBackupIndexAt(place, folder, time);
  return name === undefined
    ? undefined
    : { folder, name, header: await readVolumeBackupIndexHeader({ place, folder }, name) };
}

/** Returns what a backup has of a volume, for the plan of a restore. Faults: BACKUP_BROKEN for a damaged index. */
export async function findVolumeBackupContent(
  of: { place: BackupFileStore; clusterId: string; time: string },
  id: string,
): Promise<BackupVolumeContent | undefined> {
  const found = await findVolumeBackupIndex(of, id);
  if (found === undefined) return undefined;
  const { folder, header } = found;
  const absent = await findDamagedPacks({ place: of.place, folder }, header);
  if (absent.length === 0) return header;
  return { ...header, damage: `${absent.length} of its files are missing or damaged, such as ${folder}/${absent[0]}` };
}

export interface VolumeBackupOptions {
  wire: Peers;
  /** The same peer connections as `wire`, addressed by node name. */
  peers: Peers;
  coverage: () => Promise<BackupCoverage>;
  membership: RaftMembership;
  ports: Pick<Ports, 'crypto' | 'clock' | 'random'>;
  compression: CompressionCodec | undefined;
  content: BackedUpVolumeContent | undefined;
  list: () => Promise<VolumeView[]>;
  remove: (volume: string) => Promise<void>;
  openPlace: BackupPlaceOpener;
  clusterId: string;
  /** The cluster's key, and its id. */
  ownKey: () => { clusterKey: string; keyId: string };
}

/** Creates the service, and lets other servers ask this one for uploads. */
export function createVolumeBackupService(options: VolumeBackupOptions): VolumeBackupService {
  const service = new VolumeBackupService(options);
  options.wire.onRequest(UPLOAD_RPC, async (_from, payload) => {
    const { s3, credentials, ...task } = payload as UploadTask & BucketAccess;
    return await service.uploadHere(options.openPlace(backupPlaceOf({ s3 }, credentials)), task);
  });
  return service;
}

export class VolumeBackupService {
  readonly #options: VolumeBackupOptions;
  /** The uploads in progress on this node, by volume. */
  readonly #uploads = new Map<string, Promise<VolumeUploadStats>>();

  constructor(options: VolumeBackupOptions) {
    this.#options = options;
  }

  /** Snapshots all volumes that a claim uses, at nearly the same moment. */
  async takeSnapshots(): Promise<BackupVolumeSnapshots> {
    const views = await this.#options.list();
    const isClaimed = ({ claim }: VolumeView): boolean => claim !== undefined && !isRestorePlaceholderClaim(claim);
    const trouble = await this.#dropBackupSnapshots(views.filter((view) => !isClaimed(view)));
    const waiting = views.filter(
      (view) => isClaimed(view) && !view.claim?.startsWith(`${RESTORE_REHEARSAL_NAMESPACE}/`),
    );
    const volumes: BackupVolumeSnapshots['volumes'] = [];
    const failed: string[] = [];
    const name = backupSnapshotName(this.#options.ports.clock.wallMs());
    const work = async (): Promise<void> => {
      for (let view = waiting.shift(); view !== undefined; view = waiting.shift())
        try {
          const volume = view.id;
          const { id, at, bytes } = await this.#whileLinkBreaks(() => this.#content().snapshot(volume, name));
          volumes.push({ ...view, snapshot: { name: id, at, bytes } });
        } catch (error) {
          failed.push(`${view.claim}: ${errorMessageOf(error)}`);
        }
    };
    await Promise.all(Array.from({ length: SNAPSHOTS_AT_ONCE }, work));
    return { volumes, failed, trouble, directories: (await this.#options.coverage()).directories };
  }

  /** Uploads the volumes, and resumes where an earlier call was interrupted. Failures are in the result. */
  async save(to: {
    place: BackupFileStore;
    bucket?: BucketAccess | undefined;
    time: string;
    taken: BackupVolumeSnapshots;
  }): Promise<VolumeBackupSummary> {
    const { wire, clusterId, ownKey, ports } = this.#options;
    const { place, bucket, time, taken } = to;
    const saved: VolumeBackupSummary = { count: 0, usedBytes: 0, sentBytes: 0, failed: [...taken.failed] };
    const count = async (claim: string | undefined, upload: Promise<VolumeUploadStats>): Promise<void> => {
      try {
        const { usedBytes, sentBytes } = await upload;
        saved.count += 1;
        saved.usedBytes += usedBytes;
        saved.sentBytes += sentBytes;
      } catch (error) {
        saved.failed.push(`${claim}: ${errorMessageOf(error)}`);
      }
    };
    const { clusterKey, keyId } = ownKey();
    const folderOf = (id: string): Pick<UploadTask, 'folder' | 'key'> => ({
      folder: `${backupContentFolder(clusterId, 'volumes')}/${id}`,
      key: deriveVolumeBackupKey(clusterKey, keyId, id, ports.crypto),
    });
    for (const view of taken.volumes) {
      const task: UploadTask = { volume: view.id, ...folderOf(view.id), time, snapshot: view.snapshot };
      const uploader = bucket === undefined ? wire.self : this.#chooseUploader(view);
      const upload =
        uploader === wire.self
          ? this.uploadHere(place, task)
          : wire.request(uploader, UPLOAD_RPC, { ...task, ...bucket }, { timeoutMs: UPLOAD_WAIT_MS });
      await count(view.claim, upload as Promise<VolumeUploadStats>);
    }
    for (const directory of taken.directories)
      await count(
        directory.claim,
        this.#uploadDirectory(this.#storeOf(place, folderOf(directory.id)), directory, time),
      );
    return saved;
  }

  /** Uploads a volume from this node, after any earlier upload of it, whose snapshots it would otherwise drop. */
  async uploadHere(place: BackupFileStore, task: UploadTask): Promise<VolumeUploadStats> {
    const context = { ...this.#options.ports, store: this.#storeOf(place, task), content: this.#content() };
    const start = (): Promise<VolumeUploadStats> => this.#whileLinkBreaks(() => uploadVolume(context, task));
    const upload = this.#uploads.get(task.volume)?.then(start, start) ?? start();
    this.#uploads.set(task.volume, upload);
    try {
      return await upload;
    } finally {
      if (this.#uploads.get(task.volume) === upload) this.#uploads.delete(task.volume);
    }
  }

  /** Removes the content that the backups of `times` do not need. `directories` are the local-path ones in use. */
  async prune(
    place: BackupFileStore,
    rule: { times: ReadonlySet<string>; directories: readonly LocalPathDirectory[]; keepsPacks: boolean },
  ): Promise<void> {
    const { clusterId, list, ports } = this.#options;
    const parent = backupContentFolder(clusterId, 'volumes');
    const ids = await place.names(parent);
    if (ids.length === 0) return;
    const there = new Set([...(await list()), ...rule.directories].map(({ id }) => id));
    const nowMs = ports.clock.wallMs();
    for (const id of ids)
      await pruneVolumeBackups({ place, folder: `${parent}/${id}` }, { ...rule, isThere: there.has(id), nowMs });
  }

  /** Creates a replicated volume without content. */
  async createEmpty({ node: _directory, ...to }: RestoreVolumeDataStep['to']): Promise<void> {
    await this.#content().fill(to, ReadableStream.from<BackupExtent>([]));
  }

  /** Opens the volumes of a backup. `clusterId` and the key are those of the cluster that wrote it. */
  contents(of: { place: BackupFileStore; clusterId: string; clusterKey: string; time: string }): BackupVolumeReader {
    const { peers, ports, list, remove } = this.#options;
    return {
      find: (id) => findVolumeBackupContent(of, id),
      fill: async (id, { node, ...to }, onRead) => {
        const found = await findVolumeBackupIndex(of, id);
        if (found === undefined) throw new Fault('BACKUP_ABSENT', `the backup has no volume ${id}`, 'never');
        const key = deriveVolumeBackupKey(of.clusterKey, found.header.keyId, id, ports.crypto);
        const store = this.#storeOf(of.place, { folder: found.folder, key });
        const index = await readVolumeBackupIndex(store, found.name);
        if (node === undefined) await this.#content().fill(to, readVolumeBackupContent(store, index, { onRead }));
        else await restoreClaimFiles(store, { peers, index, directory: { id: to.id, node }, onRead });
      },
      drop: remove,
      copies: async () => new Map((await list()).map(({ id, wanted }) => [id, wanted])),
    };
  }

  #content(): BackedUpVolumeContent {
    const { content, wire } = this.#options;
    if (content !== undefined) return content;
    throw new Fault('BACKUP_NO_VOLUMES', `${wire.self} cannot host replicated volumes: name another node`, 'elsewhere');
  }

  /** Repeats work whose connection to a volume process has ended. A snapshot keeps its name, and an upload resumes. */
  async #whileLinkBreaks<T>(work: () => Promise<T>): Promise<T> {
    for (let attempt = 1; ; attempt += 1) {
      try {
        return await work();
      } catch (error) {
        if (!isFault(error, 'VOLUME_LINK') || attempt === LINK_TRIES) throw error;
      }
      await pause(this.#options.ports.clock, LINK_RETRY_MS);
    }
  }

  #storeOf(place: BackupFileStore, { folder, key }: Pick<UploadTask, 'folder' | 'key'>): VolumeBackupStore {
    return { place, folder, key, crypto: this.#options.ports.crypto, compression: this.#options.compression };
  }

  /**
   * Drops the backup snapshots of unclaimed volumes, because the deletion of a volume waits until its last snapshot is
   * dropped. Returns the first failure; the next backup tries again.
   */
  async #dropBackupSnapshots(views: readonly VolumeView[]): Promise<string | undefined> {
    let trouble: string | undefined;
    for (const { id: volume } of views.filter(({ snapshots = 0 }) => snapshots > 0))
      try {
        for (const { id } of await this.#content().list(volume))
          if (backupSnapshotTakenAtMs(id) !== undefined) await this.#content().drop(volume, id);
      } catch (error) {
        if (!isFault(error, 'VOLUME_UNKNOWN'))
          trouble ??= `failed to delete a backup's snapshot of ${volume}: ${errorMessageOf(error)}`;
      }
    return trouble;
  }

  /** Chooses a server with an in-sync copy of the volume, preferably its writer, or else this node. */
  #chooseUploader({ writer = '', copies }: VolumeView): string {
    const there = copies.filter(({ state, isThere }) => state === 'whole' && isThere).map(({ node }) => node);
    const status = this.#options.membership.status();
    const members = [writer, ...there].flatMap((node) => findCurrentMember(status, node) ?? []);
    return members[0] ?? this.#options.wire.self;
  }

  async #uploadDirectory(
    store: VolumeBackupStore,
    directory: LocalPathDirectory,
    time: string,
  ): Promise<VolumeUploadStats> {
    const { peers, ports } = this.#options;
    // Skip a directory that is already saved: the backup is being retried because another volume was missing.
    if ((await store.place.names(store.folder)).includes(`${time}.index`))
      return { usedBytes: (await readVolumeBackupIndexHeader(store, `${time}.index`)).usedBytes, sentBytes: 0 };
    const nowMs = ports.clock.wallMs();
    const { index, sentBytes } = await backUpClaimFiles(store, {
      peers,
      directory,
      time,
      cut: backupSnapshotName(nowMs),
      cutAt: new Date(nowMs).toISOString(),
      attempt: newUploadAttemptId(ports.random),
    });
    return { usedBytes: index.usedBytes, sentBytes };
  }
}
