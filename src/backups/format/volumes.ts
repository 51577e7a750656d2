/**
 * The format of replicated volumes' content at a backup destination. Backups are incremental, and share the data of
 * older ones. Everything is compressed, and encrypted with a key derived from the cluster key.
 *
 *   kontiki-ID-volumes/VOLUME/TIME.index     one state of the volume: the piece of each range of 1 GiB that has content
 *   kontiki-ID-volumes/VOLUME/CUT.N.partial  the checkpoint of a running or interrupted upload
 *   kontiki-ID-blocks/VOLUME/CUT.ID-N.piece  where the pages of one range are, and a digest of each MiB
 *   kontiki-ID-blocks/VOLUME/CUT.ID-N.pack   up to 8 MiB of one range's pages
 *
 * A *page* has 4 KiB, a *region* 1 MiB and a *range* 1 GiB. A *pack* holds pages, and a *piece* is always such a file, the
 * part of an index for one range. A run of a volume's bytes is an *extent*.
 *
 * CUT is the name of a volume snapshot, and ID that of an attempt. An index is a line of JSON (VolumeBackupIndexHeader), so
 * that pruning needs no key. A piece and a checkpoint have such a line too, and then the encrypted extents and digests.
 *
 * Up to release 0.5.0 (versions 1 and 2), an index was like one piece for the whole volume, and its packs lay beside it as
 * CUT-ID-N.pack. Pieces still name such packs. Those releases do not know the folder of blocks, and delete no pack of a
 * volume while a backup needs an index that they cannot read.
 * Read next: ../write/volume-packer.ts (how they are written), volume-content.ts (how they are read).
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import { decodeCheckedJson, encodeCheckedJson } from './checked-json.ts';
import { hmacSha256 } from '../places/s3-signature.ts';
import {
  type BackupContentKey,
  openBackupContent,
  readWholeBackupFile,
  sealBackupContent,
  type SealedFolder,
} from './sealed-files.ts';
import type { BackupFolder } from '../places/target.ts';

export const BACKUP_PAGE_BYTES = 4096;
/** The pages of one MiB, for which the volume has a digest. */
export const BACKUP_REGION_PAGES = 256;
/** What is read of an index at first; it holds the header of a volume with a thousand packs. */
const HEADER_BYTES = 64 * 1024;
const HEADER_READ_BYTES_MAX = 4 * 1024 * 1024;

/** A contiguous range of a volume's content. Offset and length are multiples of 4096. */
export interface BackupExtent {
  offset: number;
  bytes: Uint8Array;
  /** Set if the content of these blocks is lost. `bytes` are then zeros. */
  isLost?: true;
  release?: VolumeExtent['release'];
}

/** Earlier releases wrote no size. */
export type StoredPack = [name: string, pages: number, bytes?: number];
/** `bytes` is the size of the piece, and `pages` the number of those with content. */
export type StoredRange = [number: number, piece: string, bytes: number, pages: number];

export interface VolumeBackupIndexHeader {
  format: 'kontiki-volume';
  /** 2 has added `lost`, and 3 `ranges`. */
  version: 1 | 2 | 3;
  volume: string;
  /** The time of the volume snapshot, in ISO 8601. */
  cutAt: string;
  cut: string;
  /** The size of the volume, and the number of bytes that have content. */
  bytes: number;
  usedBytes: number;
  /** Identifies the cluster key from which this volume's key is derived. */
  keyId: string;
  /** The packs that the extents of this file name. */
  packs: StoredPack[];
  /** In an index or checkpoint: the size of a range, and those that have content, in order. */
  rangePages?: number;
  ranges?: StoredRange[];
  /** In a piece: the number of its range. */
  range?: number;
  /** The number of digests that follow the extents. */
  digestCount?: number;
  /** The range with which the next backup's comparison begins. */
  turn?: number;
  /** The time of the last snapshot at which the backup before it was found to differ from the volume. */
  mendedAt?: string;
  /** A hash of the names that were marked as damaged. The index needs none of them. */
  marks?: number;
  /** The pages that no copy of the volume had intact. No extent covers them. */
  lost?: number[];
  /**
   * For an upload in progress, the volume offset up to which all differences from the older snapshot have been written.
   */
  reached?: number;
  since?: string;
}

export interface StoredPages {
  packs: StoredPack[];
  /** Sorted by offset. Each is four numbers, in pages: offset in the volume, length, pack, and offset in the pack. */
  extents: Uint32Array;
  /** One for each region of the range (region-digests.ts), without those of zeros at its end. */
  digests?: BigUint64Array;
}

export interface VolumeBackupIndex extends VolumeBackupIndexHeader, StoredPages {}

/** Derives the encryption key of one volume, so that a node that uploads its data learns no other key. */
export function deriveVolumeBackupKey(
  clusterKey: string,
  keyId: string,
  volume: string,
  crypto: Pick<Crypto, 'sha256'>,
): BackupContentKey {
  const text = new TextEncoder().encode(`kontiki volume backup v1 ${volume}`);
  return { keyId, key: hmacSha256(Uint8Array.fromHex(clusterKey), text, (bytes) => crypto.sha256(bytes)).toHex() };
}

/** The folder of one volume. */
export type VolumeBackupStore = SealedFolder;

/** Returns the folder of a volume's pieces and packs, given that of its indexes. */
export const blocksFolderOf = (folder: string): string => folder.replace(/-volumes\/(?=[^/]+$)/, '-blocks/');

export const isInBlocksFolder = (name: string): boolean => /\.[\w-]+\.(pack|piece)$/.test(name);

/** Returns the folder that has a file of the volume. The marks of damage are all beside the indexes. */
export const holderOfFile = <T extends BackupFolder>(of: T, name: string): T =>
  isInBlocksFolder(name) ? { ...of, folder: blocksFolderOf(of.folder) } : of;

/** Returns true if the file is only its header. Such an index is intact if it can be read, whatever has marked it. */
export const isRootIndex = ({ ranges, reached }: VolumeBackupIndexHeader): boolean =>
  ranges !== undefined && reached === undefined;

const bytesOf = ({ buffer, byteOffset, byteLength }: ArrayBufferView): Uint8Array =>
  new Uint8Array(buffer, byteOffset, byteLength);

/** Writes an index, a checkpoint or a piece. Returns the size of the file. */
export async function writeVolumeBackupIndex(
  store: VolumeBackupStore,
  name: string,
  { extents, digests, ...header }: VolumeBackupIndex,
): Promise<number> {
  const parts = [encodeCheckedJson({ ...header, digestCount: digests?.length })];
  const lists = Buffer.concat([bytesOf(extents), bytesOf(digests ?? new BigUint64Array())]);
  if (!isRootIndex(header)) parts.push(await sealBackupContent(store, name, lists));
  const bytes = Buffer.concat(parts);
  await store.place.put(`${store.folder}/${name}`, bytes);
  return bytes.length;
}

/** Reads and decrypts an index or a checkpoint. @throws BACKUP_BROKEN, and those of the destination if there is none. */
export async function readVolumeBackupIndex(store: VolumeBackupStore, name: string): Promise<VolumeBackupIndex> {
  const bytes = await readWholeBackupFile(store, name);
  const { digestCount, ...header } = headerIn(bytes, `${store.folder}/${name}`);
  if (isRootIndex(header)) return { ...header, extents: new Uint32Array() };
  const { buffer } = new Uint8Array(await openBackupContent(store, name, bytes.subarray(bytes.indexOf(10) + 1)));
  const digestsAt = buffer.byteLength - (digestCount ?? 0) * BigUint64Array.BYTES_PER_ELEMENT;
  return {
    ...header,
    extents: new Uint32Array(buffer, 0, digestsAt / Uint32Array.BYTES_PER_ELEMENT),
    ...(digestCount !== undefined && { digests: new BigUint64Array(buffer, digestsAt) }),
  };
}

/** @throws as `readVolumeBackupIndex`. */
export async function readVolumeBackupPiece(
  store: VolumeBackupStore,
  [range, piece]: StoredRange,
): Promise<StoredPages> {
  const name = `${piece}.piece`;
  const holder = holderOfFile(store, name);
  const found = await readVolumeBackupIndex(holder, name);
  if (found.range === range) return found;
  throw new KontikiError(
    'BACKUP_BROKEN',
    `${holder.folder}/${name} is of range ${found.range}, and not ${range}`,
    'never',
  );
}

/** Reads only the header of a volume index, which needs no key. */
export async function readVolumeBackupIndexHeader(of: BackupFolder, name: string): Promise<VolumeBackupIndexHeader> {
  const path = `${of.folder}/${name}`;
  const { size, read } = await of.place.open(path);
  for (let length = HEADER_BYTES; length <= HEADER_READ_BYTES_MAX; length *= 8) {
    const head = await read(0, Math.min(size, length));
    if (head.includes(10) || length >= size) return headerIn(head, path);
  }
  return headerIn(await readWholeBackupFile(of, name), path);
}

function headerIn(bytes: Uint8Array, name: string): VolumeBackupIndexHeader {
  const header = decodeCheckedJson<VolumeBackupIndexHeader>(bytes.subarray(0, bytes.indexOf(10)));
  if (header?.format !== 'kontiki-volume')
    throw new KontikiError('BACKUP_BROKEN', `${name} is damaged, or is not a volume index`, 'never');
  if ([1, 2, 3].includes(header.version ?? 0)) return header as VolumeBackupIndexHeader;
  throw new KontikiError(
    'BACKUP_BROKEN',
    `${name} has version ${String(header.version)}; use a newer release`,
    'never',
  );
}
