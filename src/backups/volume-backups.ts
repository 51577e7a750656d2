/**
 * Backs up the volumes of a cluster, and restores them as new ones. For a bucket, a server with a copy of a volume
 * uploads its data. For a directory, the node with that directory writes it, and its volume process reads the content
 * from other nodes.
 * Read next: write/volume-upload.ts (one volume), restore/volume-reader.ts (restores), format/volumes.ts (the format), src/volumes/records/volume-content.ts (snapshots).
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { findCurrentMember } from '#src/cluster/member-names.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import type { VolumeSnapshotRecord, VolumeView } from '#src/volumes/record.ts';
import type { VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import {
  backupContentFolder,
  backupSnapshotName,
  backupSnapshotTakenAtMs,
  formatBackupTimestamp,
  indexNameOf,
  RESTORE_REHEARSAL_NAMESPACE,
} from './format/backup-names.ts';
import { backUpClaimFiles, type LocalPathDirectory } from './claim-files.ts';
import { divideIntoGroups } from './claim-groups.ts';
import type { BackupCoverage } from './coverage.ts';
import type { BackupPlaceOpener } from './places/locate.ts';
import { type BackedUpGroup, type BackupLocation, type BackupManifest, lackingVolumesOf } from './format/manifest.ts';
import type { BackupVolumeReader } from './restore/restore-executor.ts';
import type { RestoreVolumeDataStep } from './restore/restore-steps.ts';
import type { S3Credentials } from './places/s3-signature.ts';
import type { BackupContentKey, CompressionCodec } from './format/sealed-files.ts';
import { isRestorePlaceholderClaim } from './restore/set-aside.ts';
import { backupPlaceOf, type S3Settings } from './settings.ts';
import {
  holdsData,
  idleSnapshotsAmong,
  type SnapshotInUse,
  SNAPSHOTS_IN_USE_RPC,
  SnapshotUsers,
} from './write/snapshot-owners.ts';
import type { BackupFileStore } from './places/target.ts';
import { UploadQueue } from './write/upload-queue.ts';
import { awaitUploads, stillUploading, UPLOAD_WAIT_MS, type VolumeSaveOutcome } from './write/upload-turns.ts';
import type { VolumeBackupLimits } from './write/volume-packer.ts';
import { fillVolumeFromBackup, findVolumeBackupContent, type VolumeRestoreSource } from './restore/volume-reader.ts';
import {
  findResumableSnapshots,
  isUsableSnapshot,
  newUploadAttemptId,
  type TakenSnapshot,
  type UploadedVolume,
  uploadedVolumeOf,
  uploadVolume,
  type VolumeUpload,
} from './write/volume-upload.ts';
import {
  type BackupExtent,
  deriveVolumeBackupKey,
  readVolumeBackupIndexHeader,
  type VolumeBackupStore,
} from './format/volumes.ts';

const UPLOAD_RPC = 'backups.volume.ranges';
/** Up to release 0.5.0, a server cannot build on an index with ranges. It may ask for an upload, but is never asked. */
const EARLIER_UPLOAD_RPC = 'backups.volume';
const SNAPSHOTS_AT_ONCE = 8;
const LINK_TRIES = 3;
const LINK_RETRY_MS = 2000;

export type BackedUpVolumeContent = Pick<
  VolumeContentClient,
  'snapshot' | 'snapshotTogether' | 'list' | 'read' | 'drop' | 'release' | 'fill'
> &
  Partial<Pick<VolumeContentClient, 'digests' | 'countFilledRegions'>>;

interface UploadTask extends VolumeUpload {
  /** The volume's folder at the destination. */
  folder: string;
  key: BackupContentKey;
}

/** The bucket to which another server uploads a volume. */
export interface BucketAccess {
  s3: S3Settings;
  credentials: S3Credentials;
}

export interface ClaimedVolume {
  id: string;
  /** NAMESPACE/NAME. */
  claim: string;
}

export interface BackupVolumeSnapshots {
  /** All volumes that belong into a backup, wanted or not. */
  claimed: ClaimedVolume[];
  /** The chosen groups of replicated volumes, with their snapshots. */
  groups: BackedUpGroup[];
  volumes: (VolumeView & { snapshot: TakenSnapshot })[];
  /** The local-path directories. They have no snapshot; their files are read when they are uploaded. */
  directories: BackupCoverage['directories'];
  failed: VolumeSaveOutcome[];
  warnings: string[];
}

const isClaimed = ({ claim }: VolumeView): boolean => claim !== undefined && !isRestorePlaceholderClaim(claim);

const isBackedUp = (view: VolumeView): view is VolumeView & ClaimedVolume =>
  isClaimed(view) && !view.claim?.startsWith(`${RESTORE_REHEARSAL_NAMESPACE}/`);

export interface VolumeBackupOptions {
  wire: Peers;
  /** The same peer connections as `wire`, addressed by node name. */
  peers: Peers;
  coverage: () => Promise<BackupCoverage>;
  /** Returns the claim groups, as volume ids (claim-groups.ts). */
  claimGroups?: () => Promise<string[][]>;
  membership: RaftMembership;
  otherServers?: () => string[];
  ports: Pick<Ports, 'crypto' | 'clock' | 'random'>;
  compression: CompressionCodec | undefined;
  content: BackedUpVolumeContent | undefined;
  limits?: VolumeBackupLimits | undefined;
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
  for (const method of [UPLOAD_RPC, EARLIER_UPLOAD_RPC])
    options.wire.onRequest(method, async (_from, payload) => {
      const { s3, credentials, ...task } = payload as UploadTask & BucketAccess;
      return await service.uploadHere(options.openPlace(backupPlaceOf({ s3 }, credentials)), task);
    });
  options.wire.onRequest(SNAPSHOTS_IN_USE_RPC, async () => service.snapshotsInUseHere);
  return service;
}

export class VolumeBackupService {
  readonly #options: VolumeBackupOptions;
  readonly #users: SnapshotUsers;
  readonly #uploads = new UploadQueue();
  /** The names of the snapshots that the running attempt has taken. A server runs one attempt at a time. */
  readonly #attempted = new Set<string>();
  /** The names of this server's snapshots of which no upload has begun, so that the place cannot need them. */
  readonly #unsent = new Set<string>();
  /** The volumes whose uploads the last backup has stopped waiting for. */
  #slow: ReadonlySet<string> = new Set();

  constructor(options: VolumeBackupOptions) {
    this.#options = options;
    this.#users = new SnapshotUsers(options.wire, options.ports.clock);
  }

  get snapshotsInUseHere(): SnapshotInUse[] {
    return [...[...this.#attempted].map((name) => ({ name })), ...this.#uploads.snapshots];
  }

  /** Gives up the snapshots that `takeSnapshots` has taken. Those that an upload still reads keep that owner. */
  endAttempt(): void {
    this.#attempted.clear();
  }

  /**
   * Removes the snapshots of backups that have no owner (write/snapshot-owners.ts). Without a place, no upload can resume.
   * `awaited` are those that a retry will upload. Returns the first failure; the next call tries again.
   */
  async reconcileSnapshots(
    place?: BackupFileStore,
    awaited: readonly SnapshotInUse[] = [],
  ): Promise<string | undefined> {
    const unsent = this.#unsent.difference(this.#attempted);
    let isPlaceAway = false;
    const findResumable = async (volume: string, snapshots: VolumeSnapshotRecord[]): Promise<string[]> => {
      if (place === undefined || snapshots.length === 0) return [];
      const store = this.#storeOf(place, this.#folderOf(volume));
      const time = formatBackupTimestamp(this.#options.ports.clock.wallMs());
      const found = isPlaceAway
        ? undefined
        : await findResumableSnapshots(store, snapshots, time).catch(() => undefined);
      isPlaceAway = found === undefined;
      // An outage must not end an upload that has run for days. That upload has the oldest snapshot.
      return found ?? [snapshots[0]!.id];
    };
    let trouble: string | undefined;
    for (const view of (await this.#options.list()).filter(({ snapshots = 0 }) => snapshots > 0))
      try {
        const idle = await this.#findIdleSnapshots(view, awaited);
        const sent = isClaimed(view) ? idle.filter((one) => holdsData(one) && !unsent.has(one.id)) : [];
        const resumable = await findResumable(view.id, sent);
        for (const { id } of idle) if (!resumable.includes(id)) await this.#content().drop(view.id, id);
      } catch (error) {
        if (!isKontikiError(error, 'VOLUME_UNKNOWN'))
          trouble ??= `failed to delete a backup's snapshot of ${view.id}: ${errorMessageOf(error)}`;
      }
    for (const name of unsent) this.#unsent.delete(name);
    return trouble;
  }

  /**
   * Returns true if a retry can add the volumes that a backup lacks, and still has each claim group from one moment. For a
   * group it needs the original snapshot, or else that nothing of the group was uploaded.
   */
  async canComplete({ place, time }: Omit<BackupLocation, 'clusterId'>, manifest: BackupManifest): Promise<boolean> {
    const { claimed, groups } = await this.#survey();
    for (const id of lackingVolumesOf(manifest)) {
      if (!claimed.some((one) => one.id === id)) return false;
      const group = manifest.groups?.find(({ volumes }) => volumes.includes(id));
      // An earlier release has recorded no groups.
      if (group === undefined && groups.some((volumes) => volumes.length > 1 && volumes.includes(id))) return false;
      if (group === undefined) continue;
      const store = this.#storeOf(place, this.#folderOf(id));
      if ((await place.names(store.folder)).includes(indexNameOf(time))) {
        if ((await readVolumeBackupIndexHeader(store, indexNameOf(time))).cut !== group.cut) return false;
      } else if (group.cut !== undefined) {
        const snapshots = await this.#backupSnapshotsOf(id);
        if (!snapshots.some((one) => one.id === group.cut && holdsData(one))) return false;
      }
    }
    return true;
  }

  /**
   * Snapshots volumes that claims use, each claim group at one moment. `choose` gets the groups, in which a volume or
   * directory without one is alone, and returns those to take. For one with a `cut`, that earlier snapshot is used.
   */
  async takeSnapshots(choose: (groups: string[][]) => BackedUpGroup[]): Promise<BackupVolumeSnapshots> {
    const { views, claimed, groups, directories } = await this.#survey();
    const chosen = choose(groups);
    const taken: BackupVolumeSnapshots = {
      claimed,
      groups: [],
      volumes: [],
      failed: [],
      warnings: [],
      directories: directories.filter(({ id }) => chosen.some(({ volumes }) => volumes.includes(id))),
    };
    let nameMs = this.#options.ports.clock.wallMs();
    while (this.#attempted.has(backupSnapshotName(nameMs))) nameMs += 1;
    const name = backupSnapshotName(nameMs);
    this.#attempted.add(name);
    this.#unsent.add(name);
    for (const { cut } of chosen) if (cut !== undefined) this.#attempted.add(cut);
    const waiting = chosen.filter(({ volumes }) => volumes.every((id) => views.has(id)));
    const work = async (): Promise<void> => {
      for (let group = waiting.shift(); group !== undefined; group = waiting.shift()) {
        const { volumes, cut = name } = group;
        try {
          const members = volumes.map((id) => views.get(id)!);
          const snapshots = await (cut === name ? this.#cut(members, name, taken) : this.#findCut(volumes, cut));
          for (const [i, { at, bytes }] of snapshots.entries())
            taken.volumes.push({ ...members[i]!, snapshot: { name: cut, at, bytes } });
          taken.groups.push({ volumes, cut });
        } catch (error) {
          taken.failed.push(...volumes.map((id) => ({ id, failure: errorMessageOf(error) })));
          taken.groups.push(group);
        }
      }
    };
    await Promise.all(Array.from({ length: SNAPSHOTS_AT_ONCE }, work));
    return taken;
  }

  /** Lists the claims that would belong into a backup, if a restore had not left them deleted. */
  async listUnrestored(): Promise<ClaimedVolume[]> {
    return (await this.#options.coverage()).unrestored ?? [];
  }

  /** Lists what belongs into a backup now. */
  async #survey() {
    const { list, coverage, claimGroups } = this.#options;
    const all = await list();
    const { directories, excluded = [], released = [], unrestored = [] } = await coverage();
    const isWanted = ({ id, claim }: ClaimedVolume): boolean =>
      !excluded.includes(claim) && !released.includes(id) && !unrestored.some((one) => one.id === id);
    const views = new Map(
      all
        .filter(isBackedUp)
        .filter(isWanted)
        .map((view) => [view.id, view]),
    );
    const claimed = [...views.values(), ...directories].map(({ id, claim }) => ({ id, claim }));
    const ids = claimed.map(({ id }) => id);
    const groups = divideIntoGroups(ids, views.size > 1 ? ((await claimGroups?.()) ?? []) : []);
    return { views, claimed, groups, directories };
  }

  async #cut(
    group: readonly ClaimedVolume[],
    name: string,
    { warnings }: Pick<BackupVolumeSnapshots, 'warnings'>,
  ): Promise<VolumeSnapshotRecord[]> {
    const ids = group.map(({ id }) => id);
    const apart = (): Promise<VolumeSnapshotRecord[]> =>
      Promise.all(ids.map((id) => this.#whileLinkBreaks(() => this.#content().snapshot(id, name))));
    if (ids.length === 1) return await apart();
    try {
      return await this.#whileLinkBreaks(() => this.#content().snapshotTogether(ids, name));
    } catch (error) {
      if (!isKontikiError(error, 'VOLUME_QUESTION')) throw error;
      const claims = group.map(({ claim }) => claim).join(', ');
      warnings.push(
        `${claims} were not captured at one moment, because their node runs an earlier release: upgrade it`,
      );
      return await apart();
    }
  }

  async #findCut(ids: readonly string[], cut: string): Promise<VolumeSnapshotRecord[]> {
    const found: VolumeSnapshotRecord[] = [];
    for (const id of ids) {
      const snapshot = (await this.#backupSnapshotsOf(id)).find((one) => one.id === cut);
      if (snapshot === undefined) throw new KontikiError('VOLUME_CUT', `the snapshot ${cut} of ${id} is gone`, 'never');
      found.push(snapshot);
    }
    return found;
  }

  /** Uploads the volumes, and resumes where an earlier call was interrupted. Failures are in the result. */
  async save(to: {
    place: BackupFileStore;
    bucket?: BucketAccess | undefined;
    time: string;
    taken: BackupVolumeSnapshots;
    /** The time, on the monotonic clock, at which the next backup is due. */
    nextDueMs?: number | undefined;
    trustsFiles?: boolean | undefined;
  }): Promise<VolumeSaveOutcome[]> {
    const { wire, ports } = this.#options;
    const { place, bucket, time, taken, nextDueMs, trustsFiles } = to;
    // The key may be rotated meanwhile, and a restore opens all volumes of a backup with one key.
    const ownKey = this.#options.ownKey();
    const folderOf = (id: string): Pick<UploadTask, 'folder' | 'key'> => this.#folderOf(id, ownKey);
    const upload = async (view: BackupVolumeSnapshots['volumes'][number]): Promise<UploadedVolume> => {
      this.#unsent.delete(view.snapshot.name);
      const task: UploadTask = { volume: view.id, ...folderOf(view.id), time, snapshot: view.snapshot, trustsFiles };
      const uploader = bucket === undefined ? wire.self : this.#chooseUploader(view);
      const isHere = bucket === undefined || uploader === wire.self;
      const elsewhere = isHere ? undefined : await this.#uploadFrom(uploader, { ...task, ...bucket });
      return elsewhere ?? (await this.uploadHere(place, task));
    };
    const uploads = taken.volumes
      .toSorted((a, b) => Number(this.#slow.has(a.id)) - Number(this.#slow.has(b.id)))
      .map((view) => ({ id: view.id, run: () => upload(view) }));
    const groups = [...taken.groups.map(({ volumes }) => volumes), ...taken.directories.map(() => [])];
    const { outcomes, slow } = await awaitUploads(uploads, { clock: ports.clock, groups, nextDueMs });
    if (uploads.length > 0) this.#slow = slow;
    // These have no snapshot that would keep their files from being pruned, so the backup waits for them.
    for (const directory of taken.directories)
      outcomes.push(
        await this.#uploadDirectory(this.#storeOf(place, folderOf(directory.id)), directory, time).then(
          (uploaded) => ({ id: directory.id, uploaded }),
          (error: unknown) => ({ id: directory.id, failure: errorMessageOf(error) }),
        ),
      );
    return [...taken.failed, ...outcomes];
  }

  /** Uploads a volume from this node. */
  async uploadHere(place: BackupFileStore, task: UploadTask): Promise<UploadedVolume> {
    const { ports, limits } = this.#options;
    const context = { ...ports, limits, store: this.#storeOf(place, task), content: this.#content() };
    const snapshot = { volume: task.volume, name: task.snapshot.name };
    return await this.#uploads.run(snapshot, () => this.#whileLinkBreaks(() => uploadVolume(context, task)));
  }

  /** Returns the names of a volume's snapshots that an upload can read or build on. */
  async snapshotsOf(id: string): Promise<string[]> {
    try {
      return ((await this.#options.content?.list(id)) ?? []).filter(isUsableSnapshot).map((snapshot) => snapshot.id);
    } catch (error) {
      if (!isKontikiError(error, 'VOLUME_UNKNOWN')) throw error;
      return [];
    }
  }

  /** Creates a replicated volume without content. */
  async createEmpty({ node: _directory, ...to }: RestoreVolumeDataStep['to']): Promise<void> {
    await this.#content().fill(to, ReadableStream.from<BackupExtent>([]));
  }

  /** Opens the volumes of a backup. `clusterId` and the key are those of the cluster that wrote it. */
  contents(source: VolumeRestoreSource & { clusterKey: string }): BackupVolumeReader {
    const { peers, ports, compression, clusterId, content, list, remove } = this.#options;
    const context = { source, peers, compression, crypto: ports.crypto, isOwn: source.clusterId === clusterId };
    const fillReplicated: BackedUpVolumeContent['fill'] = (...all) => this.#content().fill(...all);
    const countFilledRegions = content?.countFilledRegions?.bind(content);
    return {
      find: (id) => findVolumeBackupContent(source, id),
      fill: (id, to, onRead) =>
        fillVolumeFromBackup({ ...context, fillReplicated, countFilledRegions, onRead }, id, to),
      drop: remove,
      copies: async () => new Map((await list()).map(({ id, wanted }) => [id, wanted])),
    };
  }

  #content(): BackedUpVolumeContent {
    const { content, wire } = this.#options;
    if (content !== undefined) return content;
    throw new KontikiError(
      'BACKUP_NO_VOLUMES',
      `${wire.self} cannot host replicated volumes: name another node`,
      'elsewhere',
    );
  }

  /** Returns undefined if that server runs an earlier release. */
  async #uploadFrom(uploader: string, task: UploadTask & BucketAccess): Promise<UploadedVolume | undefined> {
    try {
      return (await this.#options.wire.request(uploader, UPLOAD_RPC, task, {
        timeoutMs: UPLOAD_WAIT_MS,
      })) as UploadedVolume;
    } catch (error) {
      if (isKontikiError(error, 'WIRE_NO_METHOD')) return undefined;
      throw isKontikiError(error, 'WIRE_TIMEOUT') ? stillUploading(error) : error;
    }
  }

  /** Repeats work whose connection to a volume process has ended. A snapshot keeps its name, and an upload resumes. */
  async #whileLinkBreaks<T>(work: () => Promise<T>): Promise<T> {
    for (let attempt = 1; ; attempt += 1) {
      try {
        return await work();
      } catch (error) {
        if (!isKontikiError(error, 'VOLUME_LINK') || attempt === LINK_TRIES) throw error;
      }
      await pause(this.#options.ports.clock, LINK_RETRY_MS);
    }
  }

  #folderOf(id: string, { clusterKey, keyId } = this.#options.ownKey()): Pick<UploadTask, 'folder' | 'key'> {
    const { clusterId, ports } = this.#options;
    return {
      folder: `${backupContentFolder(clusterId, 'volumes')}/${id}`,
      key: deriveVolumeBackupKey(clusterKey, keyId, id, ports.crypto),
    };
  }

  #storeOf(place: BackupFileStore, { folder, key }: Pick<UploadTask, 'folder' | 'key'>): VolumeBackupStore {
    return { place, folder, key, crypto: this.#options.ports.crypto, compression: this.#options.compression };
  }

  async #backupSnapshotsOf(volume: string): Promise<VolumeSnapshotRecord[]> {
    return (await this.#content().list(volume)).filter(({ id }) => backupSnapshotTakenAtMs(id) !== undefined);
  }

  /** Returns the backups' snapshots of a volume that no running work uses, apart from the last released one. */
  async #findIdleSnapshots(view: VolumeView, awaited: readonly SnapshotInUse[]): Promise<VolumeSnapshotRecord[]> {
    const listed = await this.#backupSnapshotsOf(view.id);
    // The deletion of a volume waits until its last snapshot is dropped.
    if (!isClaimed(view)) return listed;
    if (idleSnapshotsAmong(listed, view.id, awaited).length === 0) return [];
    // The order matters. Work claims a snapshot before it takes it, so the owner of each listed one is in the answers. And
    // an upload that has ended before the answers has released its snapshot, which the second listing shows.
    const elsewhere = await this.#users.ask(this.#options.otherServers?.() ?? []);
    const inUse = [...awaited, ...(elsewhere ?? []), ...this.snapshotsInUseHere];
    const idle = idleSnapshotsAmong(await this.#backupSnapshotsOf(view.id), view.id, inUse);
    // No other server can use a snapshot of this one's that it has never passed on.
    const isKnown = (id: string): boolean => elsewhere !== undefined || this.#unsent.has(id);
    return idle.filter(({ id }) => isKnown(id) && listed.some((one) => one.id === id));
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
  ): Promise<UploadedVolume> {
    const { peers, ports } = this.#options;
    // An earlier attempt may have saved the directory, and then failed to write the manifest.
    if ((await store.place.names(store.folder)).includes(indexNameOf(time)))
      return uploadedVolumeOf(await readVolumeBackupIndexHeader(store, indexNameOf(time)));
    const nowMs = ports.clock.wallMs();
    const { index, sentBytes } = await backUpClaimFiles(store, {
      peers,
      directory,
      time,
      cut: backupSnapshotName(nowMs),
      cutAt: new Date(nowMs).toISOString(),
      attempt: newUploadAttemptId(ports.random),
    });
    return uploadedVolumeOf(index, sentBytes);
  }
}
