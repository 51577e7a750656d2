/**
 * Copies loaded images from the nodes' engines into a backup, and from a backup into this node's engine, from which the
 * other nodes fetch them.
 * Read next: format/images.ts (the format), src/kubelet/image-installer.ts.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { ArchivedImageChooser } from '#src/base/ports/runtime.ts';
import { describeLoadedImage, type LoadedImage, loadedImageEngineName } from '#src/client/loaded-images.ts';
import {
  deriveImageBackupKey,
  type ImageBackupStore,
  listStoredChunks,
  readImageIndex,
  type StoredImage,
  storeImages,
} from './format/images.ts';
import { markAsDamaged, readOrFindDamage } from './format/damage.ts';
import {
  type BackupManifest,
  findManifest,
  imageIndexOf,
  manifestFolderOf,
  manifestsAmong,
} from './format/manifest.ts';
import { type CompressionCodec, readSealedFile } from './format/sealed-files.ts';
import type { BackupFileStore } from './places/target.ts';
import { backupContentFolder, indexesAmong } from './format/backup-names.ts';

/** One backup at its destination. The id and the key are those of the cluster that wrote it. */
export interface BackupAtPlace {
  place: BackupFileStore;
  clusterId: string;
  clusterKey: string;
  keyId: string;
  time: string;
}

export interface BackupImageReader {
  /** The digests of the images that the backup has. */
  digests: ReadonlySet<string>;
  /** Installs an image that is in the cluster's list. @throws BACKUP_ABSENT, BACKUP_BROKEN, RUNTIME_*. */
  install(image: LoadedImage): Promise<void>;
  /** Loads an image of the backup for a namespace, as `kontiki image load` does. @throws those of `install`. */
  load(image: LoadedImage, namespace: string): Promise<void>;
}

export interface ImageBackupOptions {
  peers: Peers;
  /** Passes the archive of a node's image to `take`. @throws KUBELET_NO_IMAGE, WIRE_*. */
  withArchive: <T>(
    from: { node: string; wanted: { image: string; digest: string } },
    take: (archive: AsyncIterable<Uint8Array>) => Promise<T>,
  ) => Promise<T>;
  /** This node's image installer; undefined if its runtime has no images. */
  installer:
    | {
        installFrom(image: LoadedImage, archive: AsyncIterable<Uint8Array>): Promise<void>;
        add(
          archive: AsyncIterable<Uint8Array>,
          how: { namespace: string; choose: ArchivedImageChooser },
        ): Promise<unknown>;
      }
    | undefined;
  /** This cluster's id. A restore marks damage only in the backups of its own cluster. */
  clusterId: string;
  crypto: Crypto;
  compression: CompressionCodec | undefined;
}

export class ImageBackups {
  readonly #options: ImageBackupOptions;

  constructor(options: ImageBackupOptions) {
    this.#options = options;
  }

  /** Stores the images in a backup. `failed` names those that are missing, with the reasons. */
  async save(
    backup: BackupAtPlace,
    {
      images,
      isRetry,
      mayBePruned = false,
    }: { images: readonly LoadedImage[]; isRetry: boolean; mayBePruned?: boolean },
  ): Promise<{ count: number; failed: string[]; entry: BackupManifest['images'] }> {
    const byDigest = new Map(images.map((image) => [image.digest, image]));
    const store = this.#storeOf(backup);
    const { failed: reasons, ...entry } = await storeImages(store, {
      time: backup.time,
      isRetry,
      reusable: mayBePruned ? await listFilesOfLastImages(backup, store) : undefined,
      digests: new Set(byDigest.keys()),
      withArchive: (digest, take) => this.#withArchive(byDigest.get(digest)!, take),
    });
    const failed = images
      .filter(({ digest }) => reasons.has(digest))
      .map((image) => `${describeLoadedImage(image)}: ${reasons.get(image.digest)}`);
    return { count: images.length - failed.length, failed, entry: { ...entry, missing: [...reasons.keys()] } };
  }

  async open(backup: BackupAtPlace): Promise<BackupImageReader> {
    const store = this.#storeOf(backup);
    const stored = await storedImagesOf(backup);
    const archiveOf = ({ digest }: LoadedImage): AsyncIterable<Uint8Array> => {
      const image = stored.get(digest);
      if (image === undefined) throw new KontikiError('BACKUP_ABSENT', 'the backup does not have it', 'never');
      return readArchive(store, image, backup.clusterId === this.#options.clusterId);
    };
    return {
      digests: new Set(stored.keys()),
      install: async (image) => await this.#installer().installFrom(image, archiveOf(image)),
      load: async (image, namespace) => {
        await this.#installer().add(archiveOf(image), {
          namespace,
          async choose(found) {
            if (!found.some(({ digest }) => digest === image.digest))
              throw new KontikiError('BACKUP_BROKEN', 'its archive in the backup has another image', 'never');
            return await Promise.resolve([{ digest: image.digest, names: [image.name] }]);
          },
        });
      },
    };
  }

  #storeOf(backup: BackupAtPlace): ImageBackupStore {
    const { crypto, compression } = this.#options;
    const folder = backupContentFolder(backup.clusterId, 'images');
    return { place: backup.place, folder, crypto, compression, key: deriveImageBackupKey(backup, crypto) };
  }

  #installer(): NonNullable<ImageBackupOptions['installer']> {
    const { installer, peers } = this.#options;
    if (installer !== undefined) return installer;
    const why = `the runtime of ${peers.self} has no images; run the node with docker or containerd`;
    throw new KontikiError('RUNTIME_UNSUPPORTED', why, 'never');
  }

  /** Takes the archive from the first node that has the image. Servers come first, since they are trusted more. */
  async #withArchive<T>(image: LoadedImage, take: (archive: AsyncIterable<Uint8Array>) => Promise<T>): Promise<T> {
    const { peers } = this.#options;
    const others = peers
      .states()
      .filter(({ name, connected }) => connected && name !== peers.self)
      .toSorted((a, b) => Number(a.isAgent === true) - Number(b.isAgent === true));
    const wanted = { image: loadedImageEngineName(image), digest: image.digest };
    let why = "no connected node has it; load it again, or remove it with 'kontiki image rm'";
    for (const node of [peers.self, ...others.map(({ name }) => name)])
      try {
        return await this.#options.withArchive({ node, wanted }, take);
      } catch (error) {
        if (!isKontikiError(error, 'KUBELET_NO_IMAGE')) why = `from ${node}: ${errorMessageOf(error)}`;
      }
    throw new KontikiError('BACKUP_NO_IMAGE', why, 'later');
  }
}

/** Yields the archive of an image. @throws BACKUP_ABSENT, BACKUP_BROKEN. */
async function* readArchive(
  store: ImageBackupStore,
  { chunks }: StoredImage,
  marks: boolean,
): AsyncGenerator<Uint8Array> {
  for (const name of chunks) {
    const reading = await readOrFindDamage(store, () => readSealedFile(store, name));
    // The damage is the more useful error.
    if (reading.state === 'damaged' && marks) await markAsDamaged(store, name).catch(() => undefined);
    if (reading.state !== 'read') throw reading.error;
    yield reading.value;
  }
}

/**
 * Returns the images of which a backup has all chunks, by digest. With a damaged index it has none. A restore names the
 * others as lost.
 */
export async function storedImagesOf({
  place,
  clusterId,
  keyId,
  time,
}: Omit<BackupAtPlace, 'clusterKey'>): Promise<Map<string, StoredImage>> {
  try {
    const folder = backupContentFolder(clusterId, 'images');
    const manifest = await findManifest({ place, clusterId, time });
    const index = imageIndexOf({ time, manifest }, indexesAmong(await place.names(folder)));
    const images = index === undefined ? [] : await readImageIndex({ place, folder }, index);
    const there = await listStoredChunks({ place, folder });
    const whole = images.filter((image) => image.keyId === keyId && image.chunks.every((name) => there.has(name)));
    return new Map(whole.map((image) => [image.digest, image]));
  } catch (error) {
    if (!isKontikiError(error, 'BACKUP_BROKEN') && !isKontikiError(error, 'BACKUP_ABSENT')) throw error;
    return new Map();
  }
}

/**
 * Returns the index and the chunks that the last backup needs. Chunks are named by their content, so an image that returns would
 * use old ones again, while a server that is cut off carries out its plan to delete them. No such plan has these files.
 */
async function listFilesOfLastImages(backup: BackupAtPlace, store: ImageBackupStore): Promise<Set<string>> {
  const times = [...manifestsAmong(await backup.place.names(manifestFolderOf(backup).folder)).keys()];
  const time = times.toSorted().findLast((one) => one <= backup.time);
  const index = time === undefined ? undefined : (await findManifest({ ...backup, time }))?.images?.index;
  if (index === undefined) return new Set();
  const reading = await readOrFindDamage(store, () => readImageIndex(store, index));
  return new Set(reading.state === 'read' ? [index, ...reading.value.flatMap(({ chunks }) => chunks)] : []);
}
