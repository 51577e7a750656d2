/**
 * The format of loaded images at a backup destination. They come from no registry, so only a backup can bring them back.
 *
 *   kontiki-ID-images/TIME.index   JSON (ImageBackupIndex): the images of the backups from that time on
 *   kontiki-ID-images/HASH.chunk   up to 4 MiB of an image's archive, compressed and encrypted
 *
 * HASH is a keyed hash of the content, and each layer begins a new chunk, so a layer is stored once for all images and
 * backups. An index is written only when the images have changed.
 * Read next: tar-chunks.ts, image-backups.ts (where the archives come from and go to).
 */
import { errorMessageOf, Fault } from '#src/base/fault.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { hmacSha256 } from './s3-signature.ts';
import {
  type BackupContentKey,
  readSealedFile,
  readWholeBackupFile,
  type SealedFolder,
  writeSealedFile,
} from './sealed-files.ts';
import { cutTarArchive } from './tar-chunks.ts';
import { removeUnlockedFiles } from './target.ts';
import { findVolumeBackupIndexAt, unusedIndexes } from './volumes.ts';

const CHUNK = '.chunk';
const INDEX = '.index';
/** The length of a chunk's name in hex digits: 160 bits. */
const NAME_LENGTH = 40;

export interface ImageBackupStore extends SealedFolder {
  crypto: Pick<Crypto, 'seal' | 'open' | 'sha256'>;
}
type ImageFolder = Pick<SealedFolder, 'place' | 'folder'>;

export interface StoredImage {
  digest: string;
  /** Identifies the cluster key from which the key of the chunks is derived. */
  keyId: string;
  /** The size of the archive, and the files that make it up. */
  bytes: number;
  chunks: string[];
}

interface ImageBackupIndex {
  format: 'kontiki-images';
  version: 1;
  images: StoredImage[];
}

export function deriveImageBackupKey(
  { clusterKey, keyId }: { clusterKey: string; keyId: string },
  crypto: Pick<Crypto, 'sha256'>,
): BackupContentKey {
  const text = new TextEncoder().encode('kontiki image backup v1');
  return { keyId, key: hmacSha256(Uint8Array.fromHex(clusterKey), text, (bytes) => crypto.sha256(bytes)).toHex() };
}

/** Returns the images of the backup of this time, and the name of their index. Faults: BACKUP_BROKEN. */
export async function findStoredImages(
  of: ImageFolder,
  time: string,
): Promise<{ index?: string; images: StoredImage[] }> {
  const index = await findVolumeBackupIndexAt(of.place, of.folder, time);
  return index === undefined ? { images: [] } : { index, images: await readIndex(of, index) };
}

/** Returns the names of the chunks at the destination. An empty file counts as missing. */
export async function listStoredChunks({ place, folder }: ImageFolder): Promise<Set<string>> {
  return new Set([...(await place.sizes(folder, CHUNK))].flatMap(([name, size]) => (size > 0 ? [name] : [])));
}

/**
 * Makes the backup of this time have these images. `withArchive` is called only for an image that is not stored whole.
 * Returns the reasons why images are missing, by digest.
 */
export async function storeImages(
  store: ImageBackupStore,
  {
    time,
    digests,
    isRetry = false,
    withArchive,
  }: {
    time: string;
    digests: ReadonlySet<string>;
    isRetry?: boolean;
    withArchive: <T>(digest: string, take: (archive: AsyncIterable<Uint8Array>) => Promise<T>) => Promise<T>;
  },
): Promise<Map<string, string>> {
  const there = await listStoredChunks(store);
  const before = await findStoredImages(store, time).catch((error: unknown) => {
    if (!(error instanceof Fault) || error.code !== 'BACKUP_BROKEN') throw error;
    return undefined; // A new index replaces the damaged one.
  });
  // A retry must keep what the objects of that backup name, even if the cluster has other images by now.
  const whole = (before?.images ?? []).filter(
    ({ digest, keyId, chunks }) =>
      (digests.has(digest) || isRetry) && keyId === store.key.keyId && chunks.every((name) => there.has(name)),
  );
  const images = [...whole];
  const failed = new Map<string, string>();
  for (const digest of digests.difference(new Set(whole.map((one) => one.digest))))
    try {
      const stored = await withArchive(digest, (archive) => storeArchive(store, archive, there));
      images.push({ digest, keyId: store.key.keyId, ...stored });
    } catch (error) {
      failed.set(digest, errorMessageOf(error));
    }
  if (images.length !== whole.length || whole.length !== before?.images.length) {
    const index: ImageBackupIndex = { format: 'kontiki-images', version: 1, images };
    await store.place.put(`${store.folder}/${time}${INDEX}`, new TextEncoder().encode(JSON.stringify(index)));
  }
  return failed;
}

/** Writes the chunks that `there` lacks, and adds their names to it. */
async function storeArchive(
  store: ImageBackupStore,
  archive: AsyncIterable<Uint8Array>,
  there: Set<string>,
): Promise<Pick<StoredImage, 'bytes' | 'chunks'>> {
  const sha256 = (bytes: Uint8Array): Uint8Array => store.crypto.sha256(bytes);
  const nameKey = hmacSha256(Uint8Array.fromHex(store.key.key), new TextEncoder().encode('names'), sha256);
  const stored = { bytes: 0, chunks: [] as string[] };
  for await (const chunk of cutTarArchive(archive)) {
    const name = hmacSha256(nameKey, sha256(chunk), sha256).toHex().slice(0, NAME_LENGTH) + CHUNK;
    if (!there.has(name)) await writeSealedFile(store, name, chunk);
    there.add(name);
    stored.bytes += chunk.length;
    stored.chunks.push(name);
  }
  return stored;
}

/** Yields the archive of an image. Faults: BACKUP_ABSENT, BACKUP_BROKEN. */
export async function* readStoredImage(store: SealedFolder, { chunks }: StoredImage): AsyncGenerator<Uint8Array> {
  for (const name of chunks) yield await readSealedFile(store, name);
}

/** Removes the indexes that no backup of these times uses, and the chunks that no other index needs. */
export async function pruneStoredImages(of: ImageFolder, times: ReadonlySet<string>): Promise<void> {
  const names = await of.place.names(of.folder);
  const indexes = names.filter((name) => name.endsWith(INDEX)).toSorted();
  const old = unusedIndexes(indexes, times).filter((name) => name !== indexes.at(-1));
  const locked = await removeUnlockedFiles(of.place, old, of.folder);
  const unneeded = new Set(names.filter((name) => !name.endsWith(INDEX)));
  for (const index of new Set(indexes).difference(new Set(old)).union(new Set(locked)))
    for (const { chunks } of await readIndex(of, index)) for (const name of chunks) unneeded.delete(name);
  // Names say nothing of a chunk's age, so each lock is tried.
  for (const name of unneeded) await removeUnlockedFiles(of.place, [name], of.folder);
}

async function readIndex(of: ImageFolder, name: string): Promise<StoredImage[]> {
  const text = new TextDecoder().decode(await readWholeBackupFile(of, name));
  let index: Partial<ImageBackupIndex> | undefined;
  try {
    index = JSON.parse(text) as ImageBackupIndex;
  } catch {
    // It is reported below.
  }
  if (index?.format === 'kontiki-images' && index.version === 1 && index.images !== undefined) return index.images;
  throw new Fault('BACKUP_BROKEN', `${of.folder}/${name} is damaged, or from a newer release`, 'never');
}
