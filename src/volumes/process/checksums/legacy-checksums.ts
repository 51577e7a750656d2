/**
 * The checksums of release 0.3: its file `sums`, which protects an upgraded copy until its blocks have new checksums, and
 * the hashes that its writers ask for during a rolling upgrade.
 *
 * `sums` has for each region: the mark (f64), a CRC-32 for each block of 4 KiB, and a CRC-32 of all that. Little endian.
 * An entry is valid only while the region has that mark.
 */
import { hash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import type { VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import { VOLUME_BLOCK_BYTES, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { readAroundBadSectors } from './bad-sectors.ts';

export const LEGACY_SUMS_FILE = 'sums';

const CRC_BYTES = 4;
const CRCS_AT = 8;
const OWN_CRC_AT = CRCS_AT + (VOLUME_REGION_BYTES / VOLUME_BLOCK_BYTES) * CRC_BYTES;
const ENTRY_BYTES = OWN_CRC_AT + CRC_BYTES;
const HASHED_BYTES = 64 * 1024;
const HASH_BYTES = 16;

/** Tells whether the data of a region's block is intact. */
export type LegacyBlockCheck = (block: number, data: Uint8Array) => boolean;

/** Returns a check of the region's blocks, or undefined if `sums` has no valid entry for this mark. */
export async function readLegacyChecksums(
  sums: VolumeFileHandle,
  region: number,
  mark: number,
): Promise<LegacyBlockCheck | undefined> {
  if (mark === 0) return undefined;
  const entry = Buffer.alloc(ENTRY_BYTES);
  await readAroundBadSectors(sums, region * ENTRY_BYTES, entry);
  const isValid = entry.readUInt32LE(OWN_CRC_AT) === crc32(entry.subarray(0, OWN_CRC_AT));
  if (!isValid || entry.readDoubleLE(0) !== mark) return undefined;
  return (block, data) => crc32(data) === entry.readUInt32LE(CRCS_AT + block * CRC_BYTES);
}

/** Returns the response to `legacyChecksums`: a CRC for each block if `isQuick`, and otherwise a hash for each 64 KiB. */
export function legacyChecksumsOf(data: Uint8Array, isQuick: boolean): Buffer {
  const step = isQuick ? VOLUME_BLOCK_BYTES : HASHED_BYTES;
  const size = isQuick ? CRC_BYTES : HASH_BYTES;
  const checksums = Buffer.alloc(Math.ceil(data.length / step) * size);
  for (let index = 0; index * step < data.length; index += 1) {
    const part = data.subarray(index * step, (index + 1) * step);
    if (isQuick) checksums.writeUInt32LE(crc32(part), index * size);
    else hash('sha256', part, 'buffer').copy(checksums, index * size, 0, size);
  }
  return checksums;
}
