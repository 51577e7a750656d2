/**
 * The part of scheduled backups that runs on every server: it writes a backup when the leader requests one, and checks
 * that a backup is still there.
 */
import { errorMessageOf, Fault, isFault } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { type ClockReading, watchClockJumps } from '#src/base/stored-time.ts';
import type { LoadedImage } from '#src/client/loaded-images.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import type { BackupAtPlace, ImageBackups } from './image-backups.ts';
import { pruneStoredImages } from './images.ts';
import { type BackupPlaceOpener, findBackupAgain } from './locate.ts';
import { listNeededFiles } from './needed-files.ts';
import { backupAddressOf } from './place.ts';
import type { S3Credentials } from './s3-signature.ts';
import { backupPlaceOf, type BackupSettings } from './settings.ts';
import { backupLocationOf, type BackupTarget, LockRenewals } from './target.ts';
import type { BackupVolumeSnapshots, VolumeBackupService } from './volume-backups.ts';
import {
  backupContentFolder,
  backupName,
  backupTimeFromName,
  formatBackupTimestamp,
  type VolumeBackupSummary,
  writeAndPruneBackups,
  type WrittenBackup,
} from './write-and-prune.ts';

export const BACKUP_WRITE_RPC = 'backups.write';
export const BACKUP_CHECK_RPC = 'backups.check';

/** Unneeded content is looked for only this often, because that costs what is stored and not what has changed. */
const COLLECT_MS = 3_600_000;

export interface BackupWriteRequest {
  settings: BackupSettings;
  credentials: S3Credentials | undefined;
  /** True if the last successful backup in this directory was on another disk than the data. */
  wasApart?: boolean;
  /** The timestamp, in ms, of an earlier backup that is complete except for some volumes or images. */
  unfinishedMs?: number;
}

export interface BackupCheckRequest extends Pick<BackupWriteRequest, 'settings' | 'credentials'> {
  takenAtMs: number;
  /** What the backup had. If given, the files of its volumes and images are checked too. */
  content?: { volumeCount: number; hasImages: boolean };
}

export interface BackupCheckResult {
  /** What is missing; absent if the backup is there. */
  gone?: string;
}

export interface BackupWriterOptions {
  wire: Peers;
  clock: Clock;
  clusterId: string;
  openPlace: BackupPlaceOpener;
  /** Reports whether a path is on the data disk, and any mount point above it at which nothing is mounted. */
  placeOf: ((path: string) => Promise<{ isOnDataDisk: boolean; unmounted?: string }>) | undefined;
  /** Streams a new backup that includes all writes acknowledged before the call. */
  chunks: () => AsyncIterable<Uint8Array>;
  /** The cluster's key, and its id. */
  ownKey: () => { clusterKey: string; keyId: string };
  loadedImages: () => Promise<LoadedImage[]>;
  volumes: Pick<VolumeBackupService, 'takeSnapshots' | 'save' | 'prune'>;
  images: Pick<ImageBackups, 'save'>;
}

export function serveBackupWriteRequests(options: BackupWriterOptions): void {
  const writer = new BackupWriter(options);
  options.wire.onRequest(BACKUP_WRITE_RPC, async (_from, payload) => await writer.write(payload as BackupWriteRequest));
  options.wire.onRequest(BACKUP_CHECK_RPC, async (_from, payload) => await writer.check(payload as BackupCheckRequest));
}

class BackupWriter {
  readonly #options: BackupWriterOptions;
  readonly #readClock: () => ClockReading;
  readonly #lockRenewals = new LockRenewals();
  /** The backup in progress. A new leader may request one while that of the previous leader is still being written. */
  #running: Promise<WrittenBackup> | undefined;
  #lastTakenMs = -Infinity;
  /** When unneeded content was last removed, on the monotonic clock. */
  #collectedMs = -Infinity;

  constructor(options: BackupWriterOptions) {
    this.#options = options;
    this.#readClock = watchClockJumps(options.clock);
  }

  async write(request: BackupWriteRequest): Promise<WrittenBackup> {
    this.#running ??= this.#write(request).finally(() => (this.#running = undefined));
    return await this.#running;
  }

  /** An error means that it is unknown whether the backup is there. */
  async check({ settings, credentials, takenAtMs, content }: BackupCheckRequest): Promise<BackupCheckResult> {
    const { clusterId, openPlace } = this.#options;
    try {
      const target = openPlace(backupPlaceOf(settings, credentials));
      await target.open(backupName(clusterId, takenAtMs));
      if (content === undefined) return {};
      const found = await listNeededFiles(target, { clusterId, time: formatBackupTimestamp(takenAtMs) });
      const [first] = found.absent;
      if (first !== undefined)
        return { gone: `${found.absent.length} of its files are missing or damaged, such as ${first}` };
      if (found.volumeCount < content.volumeCount)
        return { gone: `only ${found.volumeCount} of its ${content.volumeCount} volumes are left` };
      return content.hasImages && found.imageCount === 0 ? { gone: 'its images are missing' } : {};
    } catch (error) {
      const isGone = ['BACKUP_ABSENT', 'BACKUP_BROKEN', 'BACKUP_NO_PLACE'].some((code) => isFault(error, code));
      if (!isGone) throw error;
      return { gone: errorMessageOf(error) };
    }
  }

  async #write(request: BackupWriteRequest): Promise<WrittenBackup> {
    const { clock, clusterId, openPlace, volumes } = this.#options;
    const { settings, credentials } = request;
    const isWithData = await this.#isOnDataDisk(request);
    const place = backupPlaceOf(settings, credentials);
    const target = openPlace(place);
    // Backup names have a resolution of one second. A second backup with the same name would mistake the first backup's
    // volumes for its own.
    if (Math.floor(clock.wallMs() / 1000) === Math.floor(this.#lastTakenMs / 1000)) await pause(clock, 1000);
    // Take the volume snapshots before the objects are saved, so that the backup has the claim of each snapshot.
    const taken = settings.volumes === false ? undefined : await volumes.takeSnapshots().catch(noSnapshots);
    const loadedBefore = await this.#loadedImages(settings);
    const written = await this.#writeObjects(target, request);
    this.#lastTakenMs = written.takenAtMs;

    const time = formatBackupTimestamp(written.takenAtMs);
    const backup = { place: target, clusterId, time, ...this.#options.ownKey() };
    const images = await this.#saveImages(backup, {
      lists: [loadedBefore, await this.#loadedImages(settings)],
      isRetry: written.takenAtMs === request.unfinishedMs,
    });
    const saved = taken && (await this.#saveVolumes(backup, taken, request));
    // The backup succeeds even if old data cannot be removed.
    const pruneTrouble = await this.#pruneContent(target, taken).catch(errorMessageOf);
    const trouble = written.trouble ?? taken?.trouble ?? pruneTrouble;
    return {
      ...written,
      ...(await this.#reviewPlace(target, written)),
      isWithData,
      address: backupAddressOf(place),
      ...(saved && { volumes: saved }),
      ...(images && { images }),
      ...(typeof trouble === 'string' && { trouble }),
    };
  }

  async #writeObjects(target: BackupTarget, request: BackupWriteRequest): Promise<WrittenBackup> {
    const { clusterId, openPlace, chunks } = this.#options;
    const { settings, credentials, unfinishedMs } = request;
    const confirm = (name: string): Promise<void> =>
      findBackupAgain(openPlace, backupPlaceOf(settings, credentials), name);
    if (unfinishedMs !== undefined) {
      const name = backupName(clusterId, unfinishedMs);
      if ((await target.list()).includes(name)) {
        await confirm(name);
        return {
          place: backupLocationOf(target, name),
          bytes: (await target.open(name)).size,
          takenAtMs: unfinishedMs,
        };
      }
    }
    return await writeAndPruneBackups({
      target,
      settings,
      clusterId,
      now: this.#readClock(),
      chunks: chunks(),
      confirm,
    });
  }

  /** Returns the cluster's loaded images, or the reason why they are unknown. */
  async #loadedImages({ images }: BackupSettings): Promise<LoadedImage[] | string> {
    return images === false ? [] : await this.#options.loadedImages().catch(errorMessageOf);
  }

  /** `lists` are from before and after the objects were saved. The objects may name an image of either. */
  async #saveImages(
    backup: BackupAtPlace,
    { lists, isRetry }: { lists: (LoadedImage[] | string)[]; isRetry: boolean },
  ): Promise<WrittenBackup['images']> {
    const unknown = lists.find((list) => typeof list === 'string');
    if (unknown !== undefined) return { count: 0, failed: [unknown] };
    const all = (lists as LoadedImage[][]).flat();
    const images = [...new Map(all.map((one) => [`${one.namespace} ${one.name} ${one.digest}`, one])).values()];
    const saved = await this.#options.images
      .save(backup, { images, isRetry })
      .catch((error: unknown) => ({ count: 0, failed: [errorMessageOf(error)] }));
    return images.length === 0 ? undefined : saved;
  }

  async #saveVolumes(
    { place, time }: BackupAtPlace,
    taken: BackupVolumeSnapshots,
    { settings: { s3 }, credentials }: BackupWriteRequest,
  ): Promise<VolumeBackupSummary | undefined> {
    if (taken.volumes.length + taken.directories.length + taken.failed.length === 0) return undefined;
    return await this.#options.volumes.save({ place, time, taken, bucket: s3 && credentials && { s3, credentials } });
  }

  async #pruneContent(target: BackupTarget, taken: BackupVolumeSnapshots | undefined): Promise<void> {
    const { clock, clusterId, volumes } = this.#options;
    const kept = (await target.list()).flatMap((name) => backupTimeFromName(clusterId, name) ?? []);
    if (kept.length === 0) throw new Error('the listing has no backup, not even the new one');
    const times = new Set(kept.map(formatBackupTimestamp));
    const isCollecting = clock.monotonicMs() - this.#collectedMs >= COLLECT_MS;
    await volumes.prune(target, { times, directories: taken?.directories ?? [], keepsPacks: !isCollecting });
    if (!isCollecting) return;
    await pruneStoredImages({ place: target, folder: backupContentFolder(clusterId, 'images') }, times);
    this.#collectedMs = clock.monotonicMs();
  }

  /** Renews the locks that the backup needs, and returns what the user should know about the place. */
  async #reviewPlace(target: BackupTarget, written: WrittenBackup): Promise<Pick<WrittenBackup, 'warnings' | 'notes'>> {
    const { clusterId } = this.#options;
    const time = formatBackupTimestamp(written.takenAtMs);
    const needed = async (): Promise<string[]> => (await listNeededFiles(target, { clusterId, time })).all;
    try {
      await target.renewLocks?.(backupName(clusterId, written.takenAtMs), needed, this.#lockRenewals);
      const { warnings = [], notes = [] } = (await target.findings?.()) ?? {};
      return { warnings, notes: [...(written.notes ?? []), ...notes] };
    } catch (error) {
      return { warnings: [`the locks and rules of the bucket were not checked: ${errorMessageOf(error)}`] };
    }
  }

  /** Faults: BACKUP_NOT_MOUNTED, before anything is written to the wrong disk. */
  async #isOnDataDisk({ settings: { directory }, wasApart }: BackupWriteRequest): Promise<boolean> {
    const { placeOf, wire } = this.#options;
    if (directory === undefined || placeOf === undefined) return false;
    const { isOnDataDisk, unmounted } = await placeOf(directory);
    const missing = unmounted ?? (isOnDataDisk && wasApart === true ? directory : undefined);
    if (missing === undefined) return isOnDataDisk;
    const message = `nothing is mounted at ${missing} on ${nodeNameOfMember(wire.self)}: the backup would be on the same disk as the data`;
    const remedy = `mount it ('mount ${missing}'), or name another directory`;
    throw new Fault('BACKUP_NOT_MOUNTED', `${message}; ${remedy}`, 'later');
  }
}

const noSnapshots = (error: unknown): BackupVolumeSnapshots => ({
  volumes: [],
  directories: [],
  failed: [errorMessageOf(error)],
});
