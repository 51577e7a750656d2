/**
 * A file of manifests. The manifest of a region says what content its blocks had at one time: a hash and a BLOCK_STATE
 * for each. It takes one page, with the encoded checksums (src/volumes/replication/block-checksums.ts), the number of the region
 * and a CRC-32 (u32 each, little endian).
 */
import { crc32 } from 'node:zlib';
import type { VolumeFileHandle, VolumeFileWrite } from '#src/base/ports/volume-disk.ts';
import {
  BLOCK_STATE,
  type BlockChecksums,
  decodeBlockChecksums,
  encodeBlockChecksums,
} from '#src/volumes/replication/block-checksums.ts';
import { readAroundBadSectors } from '../checksums/bad-sectors.ts';
import { BLOCKS_PER_REGION } from '../checksums/checksum-page.ts';

export const MANIFEST_FILE = 'manifest';

const PAGE_BYTES = 4096;
const REGION_AT = 9 * BLOCKS_PER_REGION;
const CRC_AT = REGION_AT + 4;

/** Returns the manifest of a region's content. A damaged block is described by the content that it should have. */
export const manifestOf = ({ hashes, states }: BlockChecksums): BlockChecksums => ({
  hashes,
  states: states.map((state) => (state === BLOCK_STATE.damaged ? BLOCK_STATE.verified : state)),
});

/** Returns undefined if the region has no manifest, or it is damaged. */
export async function readManifest(file: VolumeFileHandle, region: number): Promise<BlockChecksums | undefined> {
  const page = Buffer.alloc(PAGE_BYTES);
  await readAroundBadSectors(file, region * PAGE_BYTES, page);
  const isValid =
    page.readUInt32LE(REGION_AT) === region && page.readUInt32LE(CRC_AT) === crc32(page.subarray(0, CRC_AT));
  return isValid ? decodeBlockChecksums(page.subarray(0, REGION_AT)) : undefined;
}

export function manifestWriteOf(file: VolumeFileHandle, region: number, checksums: BlockChecksums): VolumeFileWrite {
  const page = Buffer.alloc(PAGE_BYTES);
  page.set(encodeBlockChecksums(manifestOf(checksums)));
  page.writeUInt32LE(region, REGION_AT);
  page.writeUInt32LE(crc32(page.subarray(0, CRC_AT)), CRC_AT);
  return { file, at: region * PAGE_BYTES, data: page };
}
