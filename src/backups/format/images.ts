/**
 * The format of loaded images at a backup destination. They come from no registry, so only a backup can bring them back.
 *
 *   kontiki-ID-images/TIME.index   JSON (ImageBackupIndex): the images of the backups from that time on
 *   kontiki-ID-images/HASH.chunk   up to 4 MiB of an image's archive, compressed and encrypted
 *
 * HASH is a keyed hash of the content, and each layer begins a new chunk, so a layer is stored once for all images and
 * backups. An index is written only when the images have changed. No file is overwritten: one that replaces a damaged
 * chunk, or that a retry adds to an index, gets `~N` before its suffix.
 * Read next: tar-chunks.ts, ../image-backups.ts (where the archives come from and go to).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { indexesAmong, newestIndexAt } from './backup-names.ts';
import { decodeCheckedJson, encodeCheckedJson } from './checked-json.ts';
import { damageMarkOf, listUsableFiles, readOrFindDamage } from './damage.ts';
import { hmacSha256 } from '../places/s3-signature.ts';
import { type BackupContentKey, readWholeBackupFile, type SealedFolder, writeSealedFile } from './sealed-files.ts';
import { cutTarArchive } from './tar-chunks.ts';
import type { BackupFolder } from '../places/target.ts';

const CHUNK = '.chunk';
const INDEX = '.index';
/** The length of a chunk's name in hex digits: 160 bits. */
const NAME_LENGTH = 40;

export interface ImageBackupStore extends SealedFolder {
  crypto: Pick<Crypto, 'seal' | 'open' | 'sha256'>;
}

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

/** Returns the names of the chunks at the destination that are not known to be damaged. */
export async function listStoredChunks(of: BackupFolder): Promise<Set<string>> {
  return new Set((await listUsableFiles(of, CHUNK)).keys());
}

/**
 * Makes the backup of this time have these images. `withArchive` is called only for an image that is not stored whole.
 * Returns their index, the digests that it has, and the reasons why images are missing, by digest.
 */
export async function storeImages(
  store: ImageBackupStore,
  {
    time,
    digests,
    isRetry = false,
    reusable,
    withArchive,
  }: {
    time: string;
    digests: ReadonlySet<string>;
    isRetry?: boolean;
    /** If given, no other file that is there already is used. */
    reusable?: ReadonlySet<string> | undefined;
    withArchive: <T>(digest: string, take: (archive: AsyncIterable<Uint8Array>) => Promise<T>) => Promise<T>;
  },
): Promise<{ index?: string; stored: string[]; failed: Map<string, string> }> {
  const isReusable = (name: string): boolean => reusable?.has(name) ?? true;
  const there = new Set((await listStoredChunks(store)).values().filter(isReusable));
  const taken = new Set(await store.place.names(store.folder));
  const last = newestIndexAt(indexesAmong([...taken].filter(isReusable)), time);
  const reading = last === undefined ? undefined : await readOrFindDamage(store, () => readImageIndex(store, last));
  // A new index replaces a damaged one.
  const before = reading?.state === 'read' ? reading.value : undefined;
  // A retry must keep what the objects of that backup name, even if the cluster has other images by now.
  const whole = (before ?? []).filter(
    ({ digest, keyId, chunks }) =>
      (digests.has(digest) || isRetry) && keyId === store.key.keyId && chunks.every((name) => there.has(name)),
  );
  const images = [...whole];
  const failed = new Map<string, string>();
  for (const digest of digests.difference(new Set(whole.map((one) => one.digest))))
    try {
      const stored = await withArchive(digest, (archive) => storeArchive(store, archive, { there, taken }));
      images.push({ digest, keyId: store.key.keyId, ...stored });
    } catch (error) {
      failed.set(digest, errorMessageOf(error));
    }
  const stored = images.map(({ digest }) => digest);
  if (images.length === 0) return { stored, failed };
  if (images.length === whole.length && whole.length === before?.length) return { index: last!, stored, failed };
  const index = firstNameOf(time, INDEX, (name) => !taken.has(name));
  const content: ImageBackupIndex = { format: 'kontiki-images', version: 1, images };
  await store.place.put(`${store.folder}/${index}`, encodeCheckedJson(content));
  return { index, stored, failed };
}

function firstNameOf(stem: string, suffix: string, fits: (name: string) => boolean): string {
  for (let number = 0; ; number += 1) {
    const name = `${stem}${number === 0 ? '' : `~${String(number).padStart(4, '0')}`}${suffix}`;
    if (fits(name)) return name;
  }
}

/** Writes the chunks that `there` lacks, and adds their names to it. `taken` are all names in the folder. */
async function storeArchive(
  store: ImageBackupStore,
  archive: AsyncIterable<Uint8Array>,
  { there, taken }: { there: Set<string>; taken: ReadonlySet<string> },
): Promise<Pick<StoredImage, 'bytes' | 'chunks'>> {
  const sha256 = (bytes: Uint8Array): Uint8Array => store.crypto.sha256(bytes);
  const nameKey = hmacSha256(Uint8Array.fromHex(store.key.key), new TextEncoder().encode('names'), sha256);
  const stored = { bytes: 0, chunks: [] as string[] };
  for await (const chunk of cutTarArchive(archive)) {
    const hash = hmacSha256(nameKey, sha256(chunk), sha256).toHex().slice(0, NAME_LENGTH);
    const name = firstNameOf(hash, CHUNK, (one) => there.has(one) || !(taken.has(one) || taken.has(damageMarkOf(one))));
    if (!there.has(name)) await writeSealedFile(store, name, chunk);
    there.add(name);
    stored.bytes += chunk.length;
    stored.chunks.push(name);
  }
  return stored;
}

/** @throws BACKUP_BROKEN, and those of the destination. */
export async function readImageIndex(of: BackupFolder, name: string): Promise<StoredImage[]> {
  const index = decodeCheckedJson<ImageBackupIndex>(await readWholeBackupFile(of, name));
  if (index?.format === 'kontiki-images' && index.version === 1 && index.images !== undefined) return index.images;
  throw new KontikiError('BACKUP_BROKEN', `${of.folder}/${name} is damaged, or from a newer release`, 'never');
}
