/** Reads the files of a copy around the sectors that the disk cannot read. */
import type { SystemError, VolumeDisk, VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import { VOLUME_BLOCK_BYTES } from '#src/volumes/replication/messages.ts';
import { readFileRange } from '../file-io.ts';
import { undefinedIfPathMissing } from '../folders.ts';

/** A range with more unreadable blocks than this is taken for a failure of the disk, which may pass. */
const BAD_BLOCKS_MAX = 32;
/** How often a block must fail before it counts as unreadable. */
const ATTEMPTS = 4;
/** An offset beyond the end of any file. A read there fails only if the whole file system does. */
const BEYOND_END = 2 ** 43;
/**
 * Up to this size, copying from the page cache costs less than the round trip to another thread. Whole regions take that
 * trip, so that a scan leaves the event loop to the Pods' requests.
 */
const CACHED_BYTES_MAX = 256 * 1024;

/**
 * Fills a buffer from a file, and returns the numbers of its blocks that cannot be read. Those are filled with zeros.
 * Any other failure is thrown, because the caller gives up what it finds unreadable.
 */
export async function readAroundBadSectors(file: VolumeFileHandle, at: number, into: Buffer): Promise<number[]> {
  if (into.length <= CACHED_BYTES_MAX && file.readCached(into, at)) return [];
  const bad: number[] = [];
  const read = async (first: number, count: number, attempt = 1): Promise<void> => {
    const part = into.subarray(first * VOLUME_BLOCK_BYTES, (first + count) * VOLUME_BLOCK_BYTES);
    try {
      await readFileRange(file, at + first * VOLUME_BLOCK_BYTES, part);
      return;
    } catch (error) {
      if ((error as SystemError).code !== 'EIO' || bad.length === BAD_BLOCKS_MAX) throw error;
    }
    await readFileRange(file, BEYOND_END, Buffer.alloc(1));
    const half = Math.floor(count / 2);
    if (half > 0) {
      await read(first, half);
      await read(first + half, count - half);
    } else if (attempt < ATTEMPTS) await read(first, 1, attempt + 1);
    else {
      part.fill(0);
      bad.push(first);
    }
  };
  await read(0, Math.ceil(into.length / VOLUME_BLOCK_BYTES));
  return bad;
}

export interface SalvagedFile {
  content: Buffer;
  /** The numbers of the blocks that cannot be read, and are zeros in `content`. */
  badBlocks: number[];
}

/** Reads a whole file. Returns undefined if it is missing. */
export async function salvageFile(disk: VolumeDisk, path: string): Promise<SalvagedFile | undefined> {
  try {
    const content = await undefinedIfPathMissing(disk.readFile(path));
    return content && { content, badBlocks: [] };
  } catch (error) {
    if ((error as SystemError).code !== 'EIO') throw error;
  }
  const file = await disk.open(path, 'existing');
  try {
    const content = Buffer.alloc((await file.stat()).bytes);
    return { content, badBlocks: await readAroundBadSectors(file, 0, content) };
  } finally {
    await file.close();
  }
}
