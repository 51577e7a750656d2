/** Stores the volumes and images of one backup, and its manifest. A retry adds what the manifest says is missing. */
import { deepEqual } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/fault.ts';
import type { LoadedImage } from '#src/client/loaded-images.ts';
import { backupContentFolder } from './backup-names.ts';
import type { BackupAtPlace, ImageBackups } from './image-backups.ts';
import { type BackupManifest, writeManifest } from './manifest.ts';
import type { BackupSettings } from './settings.ts';
import type { BackupTarget } from './target.ts';
import type { BackupVolumeSnapshots, BucketAccess, VolumeBackupService, VolumeSaveOutcome } from './volume-backups.ts';

type StoredImages = Awaited<ReturnType<ImageBackups['save']>>;
type BackupAtTarget = BackupAtPlace & { place: BackupTarget };

export interface BackupContentSources {
  loadedImages: () => Promise<LoadedImage[]>;
  volumes: Pick<VolumeBackupService, 'takeSnapshots' | 'save' | 'claimed'>;
  images: Pick<ImageBackups, 'save'>;
}

export interface BackupContentSummary {
  isComplete: boolean;
  /** Absent if the settings exclude the volumes, or the cluster has none. */
  volumes?: {
    count: number;
    usedBytes: number;
    sentBytes: number;
    /** The volumes that are missing, with the reasons, and those that lack blocks. */
    failed: string[];
    lost?: string[];
  };
  /** Absent if the settings exclude the loaded images, or the cluster has none. */
  images?: { count: number; failed: string[] };
}

/** Returns true if a retry can complete this backup. A volume or image that is gone since then stays missing. */
export async function canCompleteBackup(sources: BackupContentSources, manifest: BackupManifest): Promise<boolean> {
  const { isComplete, volumes, omitsVolumes, images } = manifest;
  if (isComplete || volumes === undefined || images === undefined) return false;
  const there = new Set([
    ...(await sources.volumes.claimed()).map(({ id }) => id),
    ...(await sources.loadedImages()).map(({ digest }) => digest),
  ]);
  const lacking = omitsVolumes ? [] : volumes.flatMap(({ id, state }) => (state === undefined ? [id] : []));
  return [...lacking, ...images.missing].every((id) => there.has(id));
}

/** The content of one backup, from the snapshots before its objects are saved to its manifest. */
export class BackupContent {
  readonly #sources: BackupContentSources;
  readonly #settings: BackupSettings;
  /** The manifest of the backup that is completed; undefined for a new one. */
  readonly #earlier: BackupManifest | undefined;
  readonly #snapshots: (BackupVolumeSnapshots | string)[] = [];
  readonly #imageLists: (LoadedImage[] | string)[] = [];

  constructor(sources: BackupContentSources, settings: BackupSettings, earlier: BackupManifest | undefined) {
    this.#sources = sources;
    this.#settings = settings;
    this.#earlier = earlier;
  }

  get #taken(): BackupVolumeSnapshots[] {
    return this.#snapshots.filter((one) => typeof one !== 'string');
  }

  /**
   * Takes the snapshots that are still missing, and lists the images. It runs before the objects are saved, so that they
   * have the claim of each snapshot, and again afterwards, for claims and images that have appeared in between.
   */
  async capture(): Promise<void> {
    const { volumes, loadedImages } = this.#sources;
    const seen = new Set(this.#taken.flatMap(({ claimed }) => claimed.map(({ id }) => id)));
    const isLacking = (id: string): boolean =>
      this.#earlier?.volumes?.some((one) => one.id === id && one.state === undefined) ?? true;
    const isWanted = (id: string): boolean => this.#settings.volumes !== false && !seen.has(id) && isLacking(id);
    this.#snapshots.push(await volumes.takeSnapshots(isWanted).catch(errorMessageOf));
    this.#imageLists.push(this.#settings.images === false ? [] : await loadedImages().catch(errorMessageOf));
  }

  /** What is missing is in the result. Faults: those of the place, if the manifest cannot be written. */
  async store(backup: BackupAtTarget, bucket: BucketAccess | undefined): Promise<BackupContentSummary> {
    await this.capture();
    const { entry, ...images } = await this.#storeImages(backup);
    const { entries, ...volumes } = await this.#storeVolumes(backup, bucket);
    const omitsVolumes = this.#settings.volumes === false;
    const hasVolumes = omitsVolumes || entries?.every(({ state }) => state !== undefined && !state.lostBlocks) === true;
    const isComplete = hasVolumes && images.failed.length === 0;
    const manifest: BackupManifest = {
      isComplete,
      ...(entries && { volumes: entries }),
      ...(omitsVolumes && { omitsVolumes }),
      ...(entry && { images: entry }),
    };
    const hasImages = images.count + images.failed.length > 0;
    const isBare = entries?.length === 0 && !hasImages && !(await hasContentFolders(backup));
    if (!isBare && !deepEqual(manifest, this.#earlier)) await writeManifest(backup, manifest);
    return {
      isComplete,
      ...(!omitsVolumes && entries?.length !== 0 && { volumes }),
      ...(hasImages && { images }),
    };
  }

  async #storeImages(backup: BackupAtPlace): Promise<StoredImages> {
    const earlier = this.#earlier?.images;
    const failure = (why: string): StoredImages => ({ count: 0, failed: [why], entry: earlier });
    const unknown = this.#imageLists.find((list) => typeof list === 'string');
    if (unknown !== undefined) return failure(unknown);
    // A retry is for the images that the objects of that backup name, even if the cluster has others by now.
    const named = earlier && new Set([...earlier.stored, ...earlier.missing]);
    const all = (this.#imageLists as LoadedImage[][]).flat().filter(({ digest }) => named?.has(digest) ?? true);
    const images = [...new Map(all.map((one) => [`${one.namespace} ${one.name} ${one.digest}`, one])).values()];
    if (images.length + (named?.size ?? 0) === 0) return { count: 0, failed: [], entry: { stored: [], missing: [] } };
    const saved = await this.#sources.images
      .save(backup, { images, isRetry: named !== undefined })
      .catch(errorMessageOf);
    if (typeof saved === 'string') return failure(saved);
    const { stored = [], missing = [] } = saved.entry ?? {};
    const gone = [...(named?.difference(new Set([...stored, ...missing])) ?? [])];
    const failed = [...saved.failed, ...gone.map((digest) => `${digest}: the cluster no longer has it`)];
    return { ...saved, failed, entry: { ...saved.entry, stored, missing: [...missing, ...gone] } };
  }

  async #storeVolumes(
    { place, time }: BackupAtPlace,
    bucket: BucketAccess | undefined,
  ): Promise<NonNullable<BackupContentSummary['volumes']> & { entries: BackupManifest['volumes'] }> {
    const unknown = this.#snapshots.findLast((one) => typeof one === 'string');
    const outcomes = new Map<string, VolumeSaveOutcome>();
    for (const taken of this.#taken)
      for (const outcome of await this.#sources.volumes.save({ place, time, taken, bucket }))
        outcomes.set(outcome.id, outcome);
    const claimed = new Map(this.#taken.flatMap((taken) => taken.claimed.map((one) => [one.id, one])));
    const wanted: NonNullable<BackupManifest['volumes']> = this.#earlier?.volumes ?? [...claimed.values()];
    const entries = wanted.map((entry) => {
      const { uploaded } = outcomes.get(entry.id) ?? {};
      if (uploaded === undefined) return entry;
      const { sentBytes: _sent, ...state } = uploaded;
      return { ...entry, state };
    });
    const states = entries.flatMap(({ state }) => state ?? []);
    const lost = entries.flatMap(({ claim, state }) => (state?.lostBlocks ? [`${state.lostBlocks} of ${claim}`] : []));
    const isListed = this.#earlier !== undefined || unknown === undefined;
    const lacking = entries.filter(({ state }) => state === undefined);
    return {
      entries: isListed ? entries : undefined,
      count: states.length,
      usedBytes: states.reduce((sum, { usedBytes }) => sum + usedBytes, 0),
      sentBytes: outcomes.values().reduce((sum, { uploaded }) => sum + (uploaded?.sentBytes ?? 0), 0),
      failed: [
        ...(isListed ? [] : [unknown]),
        ...lacking.map(({ id, claim }) => `${claim}: ${outcomes.get(id)?.failure ?? unknown ?? 'it was deleted'}`),
      ],
      ...(lost.length > 0 && { lost }),
    };
  }
}

/** Returns false if the cluster has only backups of its objects at the place, which need no manifest. */
async function hasContentFolders({ place, clusterId }: BackupAtTarget): Promise<boolean> {
  const names = await place.list();
  return (['volumes', 'images', 'manifests'] as const).some((one) =>
    names.includes(backupContentFolder(clusterId, one)),
  );
}
