/** Small files of a copy that carry a CRC, and those among them that are stored twice. */
import { dirname } from 'node:path';
import { crc32 } from 'node:zlib';
import { createCheckedJsonCodec } from '#src/base/checked-json.ts';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { salvageFile } from '../checksums/bad-sectors.ts';

/** JSON with the CRC-32 of all its other fields in `crc`. */
export const { encode: encodeCheckedJson, decode: decodeCheckedJson } = createCheckedJsonCodec('crc', crc32);

export type CheckedFile<T> = { state: 'intact'; value: T; content: Buffer } | { state: 'missing' | 'damaged' };

/** Reads a file. `decode` returns undefined for damaged content. */
export async function readCheckedFile<T>(
  disk: VolumeDisk,
  path: string,
  decode: (content: Buffer) => T | undefined,
): Promise<CheckedFile<T>> {
  const file = await salvageFile(disk, path);
  if (file === undefined) return { state: 'missing' };
  const value = file.badBlocks.length === 0 ? decode(file.content) : undefined;
  return value === undefined ? { state: 'damaged' } : { state: 'intact', value, content: file.content };
}

/** Replaces a file atomically, and resolves when that is durable. */
export async function replaceFile(disk: VolumeDisk, path: string, content: Uint8Array | string): Promise<void> {
  await disk.writeFile(`${path}.new`, content, { flush: true });
  await disk.rename(`${path}.new`, path);
  await disk.syncFolder(dirname(path));
}

export type MirroredFile<T> = CheckedFile<T> & {
  /** The path that must be written again from the other one. */
  broken?: string;
  /** Whether the disk has caused that. */
  isDamage?: boolean;
};

/** Reads a file that has a mirror. The mirror is written last and deleted first, so a crash may leave the file alone. */
export async function readMirroredFile<T>(
  disk: VolumeDisk,
  { path, mirrorPath }: { path: string; mirrorPath: string },
  decode: (content: Buffer) => T | undefined,
): Promise<MirroredFile<T>> {
  const file = await readCheckedFile(disk, path, decode);
  const mirror = await readCheckedFile(disk, mirrorPath, decode);
  if (file.state === 'intact')
    return mirror.state === 'intact' ? file : { ...file, broken: mirrorPath, isDamage: mirror.state === 'damaged' };
  if (mirror.state === 'intact') return { ...mirror, broken: path, isDamage: true };
  return file.state === 'damaged' ? file : mirror;
}
