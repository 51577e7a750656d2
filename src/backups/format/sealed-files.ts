/** The compressed and encrypted files that hold the content of volumes and images at a backup destination. */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { BackupFileStore } from '../places/target.ts';

const FILE_BYTES_MAX = 128 * 1024 * 1024;
const READ_BYTES = 8 * 1024 * 1024;

export interface BackupContentKey {
  /** Identifies the cluster key from which this key is derived. */
  keyId: string;
  /** The encryption key, in hex. */
  key: string;
}

/** A folder whose files are encrypted with one key. */
export interface SealedFolder {
  place: BackupFileStore;
  folder: string;
  crypto: Pick<Crypto, 'seal' | 'open'>;
  key: BackupContentKey;
  compression?: CompressionCodec | undefined;
}

/** The compression codec. If there is none, content is stored uncompressed. */
export interface CompressionCodec {
  pack(bytes: Uint8Array): Promise<Uint8Array>;
  /** Decompresses bytes. Throws an Error for invalid data, and if the result would exceed `bytesMax`. */
  unpack(bytes: Uint8Array, bytesMax: number): Promise<Uint8Array>;
  /**
   * Frees a buffer at once, since collecting them would take half of a backup's time (free-buffer.ts). Only a real machine
   * has it: simulated places and ciphers keep and share their buffers.
   */
  free?(bytes: Uint8Array): void;
}

/** The possible values of the first byte of stored content, which indicates whether the rest is compressed. */
const PLAIN = 0;
const PACKED = 1;

const contextOf = ({ folder }: SealedFolder, name: string): string =>
  `${folder.slice(folder.lastIndexOf('/') + 1)}/${name}`;

export async function sealBackupContent(store: SealedFolder, name: string, content: Uint8Array): Promise<Uint8Array> {
  const packed = (await store.compression?.pack(content)) ?? content;
  const isSmaller = packed.length < content.length;
  const chosen = isSmaller ? packed : content;
  const bytes = new Uint8Array(chosen.length + 1);
  bytes[0] = isSmaller ? PACKED : PLAIN;
  bytes.set(chosen, 1);
  const sealed = await store.crypto.seal(Uint8Array.fromHex(store.key.key), bytes, contextOf(store, name));
  for (const used of [packed, bytes]) store.compression?.free?.(used);
  return sealed;
}

export async function openBackupContent(store: SealedFolder, name: string, bytes: Uint8Array): Promise<Uint8Array> {
  const { crypto, key, folder, compression } = store;
  try {
    const plain = await crypto.open(Uint8Array.fromHex(key.key), bytes, contextOf(store, name));
    const content = plain.subarray(1);
    if (plain[0] === PLAIN) return content;
    if (compression === undefined) throw new Error('this node has no compression');
    const unpacked = await compression.unpack(content, FILE_BYTES_MAX);
    compression.free?.(plain);
    return unpacked;
  } catch (error) {
    const message = `${folder}/${name} cannot be read: ${errorMessageOf(error)}; it is damaged, or has another key`;
    throw new KontikiError('BACKUP_BROKEN', message, 'never', error);
  }
}

/** Returns the size of the file. */
export async function writeSealedFile(store: SealedFolder, name: string, content: Uint8Array): Promise<number> {
  const bytes = await sealBackupContent(store, name, content);
  await store.place.put(`${store.folder}/${name}`, bytes);
  const { length } = bytes;
  store.compression?.free?.(bytes);
  return length;
}

export async function readWholeBackupFile(
  { place, folder }: Pick<SealedFolder, 'place' | 'folder'>,
  name: string,
): Promise<Uint8Array> {
  const { size, read } = await place.open(`${folder}/${name}`);
  if (size > FILE_BYTES_MAX) throw new KontikiError('BACKUP_BROKEN', `${folder}/${name} has ${size} bytes`, 'never');
  if (size <= READ_BYTES) return await read(0, size);
  const bytes = new Uint8Array(size);
  for (let at = 0; at < size; at += READ_BYTES) bytes.set(await read(at, Math.min(READ_BYTES, size - at)), at);
  return bytes;
}

export async function readSealedFile(store: SealedFolder, name: string): Promise<Uint8Array> {
  const sealed = await readWholeBackupFile(store, name);
  const content = await openBackupContent(store, name, sealed);
  store.compression?.free?.(sealed);
  return content;
}
