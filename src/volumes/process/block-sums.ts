/**
 * Checksums for the blocks of one volume copy, stored in the file `sums` next to its data.
 *
 * A region gets checksums only after writes to it have stopped, so writes cost nothing extra. Checksums are valid only
 * for the mark that is stored with them. The mark identifies the region's content, and any later write changes it
 * (replication/core.ts), so outdated checksums are ignored rather than reported as damage. Once a region has checksums,
 * every read of it is verified, and a scrub rereads all regions in turn. Damaged data is fetched from another copy.
 * Without this, a disk that silently corrupts a block would return it to the Pod as valid data.
 *
 * For each region: the mark (f64), a CRC-32 for each block of 4 KiB, and a CRC-32 of all that. Little endian.
 */
import { hash } from 'node:crypto';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import type { VolumeDisk, VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import { COMPARED_BLOCK_BYTES, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';

const BLOCK_BYTES = 4096;
const SUMS_AT = 8;
const OWN_SUM_AT = SUMS_AT + (VOLUME_REGION_BYTES / BLOCK_BYTES) * 4;
const ENTRY_BYTES = OWN_SUM_AT + 4;
const HASH_BYTES = 16;

export class BlockChecksumFile {
  readonly #file: VolumeFileHandle;
  readonly #entry = Buffer.alloc(ENTRY_BYTES);
  /** The region whose checksums are in `#entry`. Caching 64 regions made random reads no faster. */
  #known = -1;

  private constructor(file: VolumeFileHandle) {
    this.#file = file;
  }

  static async open(disk: VolumeDisk, folder: string): Promise<BlockChecksumFile> {
    return new BlockChecksumFile(await disk.open(join(folder, 'sums'), 'any'));
  }

  async close(): Promise<void> {
    await this.#file.close();
  }

  /** Whether checksums are stored for the version of the region that this mark identifies. */
  has(region: number, mark: number): boolean {
    const entry = this.#entry;
    if (mark === 0) return false;
    if (this.#known !== region) {
      this.#known = -1;
      try {
        if (this.#file.readSync(entry, region * ENTRY_BYTES) < ENTRY_BYTES) return false;
      } catch {
        // A bad sector in the checksum file must not crash the process. The scrub recomputes the checksums.
        return false;
      }
      // A power cut may have torn the entry.
      if (entry.readUInt32LE(OWN_SUM_AT) !== crc32(entry.subarray(0, OWN_SUM_AT))) return false;
      this.#known = region;
    }
    return entry.readDoubleLE(0) === mark;
  }

  /** Returns the stored checksums for the version of the region that this mark identifies, if there are any. */
  get(region: number, mark: number): Buffer | undefined {
    return this.has(region, mark) ? Buffer.from(this.#entry.subarray(SUMS_AT, OWN_SUM_AT)) : undefined;
  }

  /**
   * Verifies data against its checksums, and returns false if a block differs. `marks` holds the marks of all regions.
   */
  isRight(at: number, data: Uint8Array, marks: Float64Array): boolean {
    let region = -1;
    let hasSums = false;
    for (
      let from = Math.ceil(at / BLOCK_BYTES) * BLOCK_BYTES;
      from + BLOCK_BYTES <= at + data.length;
      from += BLOCK_BYTES
    ) {
      const next = Math.floor(from / VOLUME_REGION_BYTES);
      if (next !== region) hasSums = this.has((region = next), marks[region] ?? 0);
      if (!hasSums) {
        from = (region + 1) * VOLUME_REGION_BYTES - BLOCK_BYTES;
        continue;
      }
      const place = SUMS_AT + ((from % VOLUME_REGION_BYTES) / BLOCK_BYTES) * 4;
      if (crc32(data.subarray(from - at, from - at + BLOCK_BYTES)) !== this.#entry.readUInt32LE(place)) return false;
    }
    return true;
  }

  /**
   * Stores the checksums of a region. `data` is the entire region, which must not have been written since it was read.
   */
  set(region: number, mark: number, data: Uint8Array): void {
    const entry = this.#entry.fill(0);
    this.#known = -1;
    entry.writeDoubleLE(mark);
    blockCrcs(data).copy(entry, SUMS_AT);
    entry.writeUInt32LE(crc32(entry.subarray(0, OWN_SUM_AT)), OWN_SUM_AT);
    try {
      this.#file.writeSync(entry, region * ENTRY_BYTES);
      this.#known = region;
    } catch {
      // The disk is full or failing. The region has no checksums until a later step of the scrub.
    }
  }
}

/** The checksums that `BlockChecksumFile` would store for this data. */
export function blockCrcs(data: Uint8Array): Buffer {
  const crcs = Buffer.alloc(Math.floor(data.length / BLOCK_BYTES) * 4);
  for (let block = 0; block * 4 < crcs.length; block += 1)
    crcs.writeUInt32LE(crc32(data.subarray(block * BLOCK_BYTES, (block + 1) * BLOCK_BYTES)), block * 4);
  return crcs;
}

/**
 * Returns a SHA-256-based hash for each COMPARED_BLOCK_BYTES of data. These hashes decide what a resync may skip. A CRC
 * must not be used for that, because all pages that end with their own CRC-32, as some databases write them, have the
 * same CRC.
 */
export function blockComparisonHashes(data: Uint8Array): Buffer {
  const hashes: Buffer[] = [];
  for (let at = 0; at < data.length; at += COMPARED_BLOCK_BYTES)
    hashes.push(hash('sha256', data.subarray(at, at + COMPARED_BLOCK_BYTES), 'buffer').subarray(0, HASH_BYTES));
  return Buffer.concat(hashes);
}
