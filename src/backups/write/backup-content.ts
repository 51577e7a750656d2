/** Stores the volumes and images of one backup, and its manifest. A retry adds what the manifest says is missing. */
import { deepEqual } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { LoadedImage } from '#src/client/loaded-images.ts';
import { backupContentFolder } from '../format/backup-names.ts';
import type { BackupAtPlace, ImageBackups } from '../image-backups.ts';
import { type BackupLocation, type BackupManifest, writeManifest } from '../format/manifest.ts';
import type { BackupSettings } from '../settings.ts';
import type { BackupTarget } from '../places/target.ts';
import type { VolumeBackupService } from '../volume-backups.ts';
import {
  type AttemptState,
  capturesToUpload,
  chooseGroupsToCapture,
  groupsOfManifest,
  type StoredVolumesSummary,
  summarizeVolumeUploads,
} from './content-plan.ts';
import { outcomeOf, type StepOutcome } from './outcome.ts';
import { requireUnprunedBackup } from './overtaken.ts';
import type { VolumeSaveOutcome } from './upload-turns.ts';

type StoredImages = Awaited<ReturnType<ImageBackups['save']>>;
type UploadOptions = Pick<Parameters<VolumeBackupService['save']>[0], 'bucket' | 'nextDueMs' | 'trustsFiles'>;
type BackupAtTarget = BackupAtPlace & { place: BackupTarget };

interface StoreOptions extends UploadOptions {
  /** True if another server may be deleting what no backup needed when it made its plan. */
  mayBePruned: boolean;
  /** The place's listing from before this backup. */
  earlierNames: readonly string[];
}

export interface BackupContentSources {
  loadedImages: () => Promise<LoadedImage[]>;
  volumes: Pick<VolumeBackupService, 'takeSnapshots' | 'listUnrestored' | 'save' | 'canComplete'>;
  images: Pick<ImageBackups, 'save'>;
}

export interface BackupContentSummary {
  isComplete: boolean;
  /** Absent if the settings exclude the volumes, or the cluster has none. */
  volumes?: StoredVolumesSummary;
  /** Absent if the settings exclude the loaded images, or the cluster has none. */
  images?: { count: number; failed: string[] };
}

/** Returns true if a retry can complete this backup. If not, as when a volume or image is gone, a new one is written. */
export async function canCompleteBackup(
  sources: BackupContentSources,
  backup: BackupLocation,
  manifest: BackupManifest,
): Promise<boolean> {
  const { isComplete, volumes, images } = manifest;
  if (isComplete || volumes === undefined || images === undefined) return false;
  if (volumes.some(({ isUnrestored }) => isUnrestored)) return false;
  const loaded = new Set((await sources.loadedImages()).map(({ digest }) => digest));
  return images.missing.every((digest) => loaded.has(digest)) && (await sources.volumes.canComplete(backup, manifest));
}

/** The content of one backup, from the snapshots before its objects are saved to its manifest. */
export class BackupContent {
  readonly #sources: BackupContentSources;
  readonly #settings: BackupSettings;
  readonly #attempt: AttemptState;
  readonly #imageLists: StepOutcome<LoadedImage[]>[] = [];
  #written: BackupManifest | undefined;

  /** `earlier` is the manifest of the backup that is completed; undefined for a new one. */
  constructor(sources: BackupContentSources, settings: BackupSettings, earlier: BackupManifest | undefined) {
    this.#sources = sources;
    this.#settings = settings;
    this.#attempt = { earlier, captures: [] };
  }

  /** The manifest, once it is at the place. */
  get manifest(): BackupManifest | undefined {
    return this.#written;
  }

  get warnings(): string[] {
    return [...new Set(this.#attempt.captures.flatMap(({ warnings }) => warnings))];
  }

  /**
   * Takes the snapshots that are still missing, and lists the images. It runs before the objects are saved, so that they
   * have the claim of each snapshot, and again afterwards, for claims and images that have appeared in between.
   */
  async capture(): Promise<void> {
    const { volumes, loadedImages } = this.#sources;
    const attempt = this.#attempt;
    const isWanted = this.#settings.volumes !== false;
    const taken = await outcomeOf(
      volumes.takeSnapshots((groups) => (isWanted ? chooseGroupsToCapture(attempt, groups) : [])),
    );
    if (taken.state === 'done') attempt.captures.push(taken.value);
    else attempt.listingFailure = taken.failure;
    if (this.#settings.images !== false) this.#imageLists.push(await outcomeOf(loadedImages()));
  }

  /** Passes on the chunks of the objects, whose moment is that of the first chunk. */
  async *observe<T>(chunks: AsyncIterable<T>): AsyncGenerator<T, void, void> {
    const attempt = this.#attempt;
    for await (const chunk of chunks) {
      attempt.unrestored ??= await this.#sources.volumes.listUnrestored().catch((error: unknown) => {
        attempt.listingFailure = errorMessageOf(error);
        return [];
      });
      yield chunk;
    }
  }

  /** What is missing is in the result. @throws BACKUP_PLACE_BUSY, and those of the place if the manifest cannot be written. */
  async store(
    backup: BackupAtTarget,
    { mayBePruned, earlierNames, ...options }: StoreOptions,
  ): Promise<BackupContentSummary> {
    await this.capture();
    const { entry, ...images } = await this.#storeImages(backup, mayBePruned);
    const { entries, ...volumes } = summarizeVolumeUploads(this.#attempt, await this.#uploadVolumes(backup, options));
    const omitsVolumes = this.#settings.volumes === false;
    const hasVolumes = omitsVolumes || entries?.every(({ state }) => state !== undefined && !state.lostBlocks) === true;
    const isComplete = hasVolumes && images.failed.length === 0;
    const groups = groupsOfManifest(this.#attempt);
    const manifest: BackupManifest = {
      isComplete,
      ...(entries && { volumes: entries }),
      ...(groups.length > 0 && { groups }),
      ...(omitsVolumes && { omitsVolumes }),
      ...(entry && { images: entry }),
    };
    const hasImages = images.count + images.failed.length > 0;
    const isBare = entries?.length === 0 && !hasImages && !(await hasContentFolders(backup));
    if (!isBare) await requireUnprunedBackup(backup, manifest, earlierNames);
    if (!isBare && !deepEqual(manifest, this.#attempt.earlier)) await writeManifest(backup, manifest);
    this.#written = manifest;
    return {
      isComplete,
      ...(!omitsVolumes && entries?.length !== 0 && { volumes }),
      ...(hasImages && { images }),
    };
  }

  async #storeImages(backup: BackupAtPlace, mayBePruned: boolean): Promise<StoredImages> {
    const earlier = this.#attempt.earlier?.images;
    const failure = (why: string): StoredImages => ({ count: 0, failed: [why], entry: earlier });
    const listed: LoadedImage[] = [];
    for (const list of this.#imageLists) {
      if (list.state === 'failed') return failure(list.failure);
      listed.push(...list.value);
    }
    // A retry is for the images that the objects of that backup name, even if the cluster has others by now.
    const named = earlier && new Set([...earlier.stored, ...earlier.missing]);
    const all = listed.filter(({ digest }) => named?.has(digest) ?? true);
    const images = [...new Map(all.map((one) => [`${one.namespace} ${one.name} ${one.digest}`, one])).values()];
    if (images.length + (named?.size ?? 0) === 0) return { count: 0, failed: [], entry: { stored: [], missing: [] } };
    const outcome = await outcomeOf(
      this.#sources.images.save(backup, { images, isRetry: named !== undefined, mayBePruned }),
    );
    if (outcome.state === 'failed') return failure(outcome.failure);
    const saved = outcome.value;
    const { stored = [], missing = [] } = saved.entry ?? {};
    const gone = [...(named?.difference(new Set([...stored, ...missing])) ?? [])];
    const failed = [...saved.failed, ...gone.map((digest) => `${digest}: the cluster no longer has it`)];
    return { ...saved, failed, entry: { ...saved.entry, stored, missing: [...missing, ...gone] } };
  }

  async #uploadVolumes({ place, time }: BackupAtPlace, options: UploadOptions): Promise<VolumeSaveOutcome[]> {
    const outcomes: VolumeSaveOutcome[] = [];
    for (const taken of capturesToUpload(this.#attempt))
      outcomes.push(...(await this.#sources.volumes.save({ place, time, ...options, taken })));
    return outcomes;
  }
}

/** Returns false if the cluster has only backups of its objects at the place, which need no manifest. */
async function hasContentFolders({ place, clusterId }: BackupAtTarget): Promise<boolean> {
  const names = await place.list();
  return (['volumes', 'images', 'manifests'] as const).some((one) =>
    names.includes(backupContentFolder(clusterId, one)),
  );
}
