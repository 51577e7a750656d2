/**
 * Encodes as JSON the disk images from which an application failed to recover. A sparse image would grow to the size of
 * its claim on its way between machines.
 */
import { gunzipSync, gzipSync } from 'node:zlib';
import { DISK_BLOCK_BYTES } from '#src/base/crash-states.ts';
import { type BlockStore, type DiskImage, ZERO_BLOCK } from '#src/lab/application/crash-states/record.ts';

const BLOCKS_PER_CHUNK = 1024;

/** `data` has the content of the numbered blocks, in gzip and base64. */
export type PackedImage = { blocks: number[]; data: string }[];

/** Returns undefined if the text would be longer than `charactersMax`. */
export function packImages(
  images: readonly DiskImage[],
  store: BlockStore,
  charactersMax: number,
): PackedImage[] | undefined {
  const packed = images.map((): PackedImage => []);
  let characters = 0;
  for (const [disk, image] of images.entries()) {
    const used = [...image.keys()].filter((block) => image.get(block) !== ZERO_BLOCK);
    for (let at = 0; at < used.length; at += BLOCKS_PER_CHUNK) {
      const blocks = used.slice(at, at + BLOCKS_PER_CHUNK);
      const data = gzipSync(Buffer.concat(blocks.map((block) => store.get(image.get(block)!)))).toString('base64');
      characters += data.length + blocks.join().length;
      if (characters > charactersMax) return undefined;
      packed[disk]!.push({ blocks, data });
    }
  }
  return packed;
}

/** Throws if it is damaged. */
export function unpackImage(packed: PackedImage, store: BlockStore): DiskImage {
  const image: DiskImage = new Map();
  for (const { blocks, data } of packed) {
    const bytes = gunzipSync(Buffer.from(data, 'base64'), { maxOutputLength: BLOCKS_PER_CHUNK * DISK_BLOCK_BYTES });
    if (bytes.length !== blocks.length * DISK_BLOCK_BYTES) throw new Error('the blocks of a state are not whole');
    for (const [at, block] of blocks.entries())
      image.set(block, store.put(bytes.subarray(at * DISK_BLOCK_BYTES, (at + 1) * DISK_BLOCK_BYTES)));
  }
  return image;
}
