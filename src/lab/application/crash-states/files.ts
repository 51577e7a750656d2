/**
 * The files that an application would find on its disks after a power cut: their listing, and how two listings differ.
 * Pure.
 */
import { DISK_BLOCK_BYTES } from '#src/base/crash-states.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { counted } from '../findings.ts';
import { type DiskFile, listExt4Files } from './ext4.ts';
import { type BlockId, type BlockStore, type BlockWrite, type DiskImage, ZERO_BLOCK } from './record.ts';

/** The one file that stands for a disk whose files are not known: a raw block volume, or XFS. */
export const WHOLE_DEVICE = '(the device)';

/** For each disk, its files by path. */
export type DiskFiles = Map<string, DiskFile>[];

export interface FileDifference {
  disk: number;
  path: string;
  /** For example "is missing". */
  change: string;
}

/** Lists the files of these images, with `writes` on top of them. */
export function listDiskFiles(
  store: BlockStore,
  images: readonly DiskImage[],
  writes: readonly BlockWrite[] = [],
): DiskFiles {
  return images.map((image, disk) => {
    const above: DiskImage = new Map(writes.flatMap((one) => (one.disk === disk ? [[one.block, one.id]] : [])));
    return listFilesOfDisk(store, {
      idOf: (block) => above.get(block) ?? image.get(block) ?? ZERO_BLOCK,
      writtenBlocks: () => [...image.keys(), ...above.keys()],
    });
  });
}

/** The files depend on no other blocks than those for which `idOf` is called. */
export function listFilesOfDisk(
  store: BlockStore,
  { idOf, writtenBlocks }: { idOf: (block: number) => BlockId; writtenBlocks: () => number[] },
): DiskFiles[number] {
  try {
    return listExt4Files(idOf, store);
  } catch (error) {
    // Comparing all blocks takes no two different states for equal, so a failure here only costs time.
    if (!isKontikiError(error, 'LAB_EXT4')) throw error;
    const numbers = [...new Set(writtenBlocks())].sort((a, b) => a - b);
    const blocks = numbers.map((block) => ({ index: block, block, id: idOf(block) }));
    return new Map([[WHOLE_DEVICE, { attributes: '', isDirectory: false, bytes: Infinity, blocks }]]);
  }
}

/** Returns the same text for two states exactly if their files have the same names, attributes and content. */
export function fingerprintOfFiles(store: BlockStore, disks: DiskFiles): string {
  const described = disks.map((files) =>
    [...files.keys()].sort().map((path) => {
      const file = files.get(path)!;
      return [path, file.attributes, file.bytes, contentOf(store, file)];
    }),
  );
  return store.digest(JSON.stringify(described));
}

/** Returns the same text for two states that have the same files, of which the same are empty. */
export const shapeOfFiles = (store: BlockStore, disks: DiskFiles): string =>
  store.digest(
    JSON.stringify(disks.map((files) => [...files].map(([path, { bytes }]) => `${path}/${bytes === 0}`).sort())),
  );

/** A hole equals written zeros, and what lies beyond the end of the file in its last block does not count. */
function contentOf(store: BlockStore, { bytes, blocks }: DiskFile): string {
  let content = '';
  for (const { index, id } of blocks) {
    if (id === ZERO_BLOCK) continue;
    const used = bytes - index * DISK_BLOCK_BYTES;
    const tail = used < DISK_BLOCK_BYTES ? store.get(id).subarray(0, used) : undefined;
    if (tail === undefined) content += `${index}=${id} `;
    else if (tail.some((byte) => byte !== 0)) content += `${index}=${store.digest(tail)}`;
  }
  return content;
}

/** A report shows only the first few, so the likeliest culprits come first: empty files, and then changed ones. */
export function compareDiskFiles(
  store: BlockStore,
  { from, to }: { from: DiskFiles; to: DiskFiles },
): FileDifference[] {
  const rankOf = ({ disk, path }: FileDifference): number => {
    const now = to[disk]!.get(path);
    if (now === undefined || now.isDirectory) return 3;
    if (now.bytes === 0) return 0;
    return from[disk]!.has(path) ? 1 : 2;
  };
  const differences = to.flatMap((files, disk) =>
    [...new Set([...from[disk]!.keys(), ...files.keys()])].sort().flatMap((path) => {
      const change = describeChange(store, from[disk]!.get(path), files.get(path));
      return change === undefined ? [] : { disk, path, change };
    }),
  );
  return differences.sort((a, b) => rankOf(a) - rankOf(b));
}

function describeChange(store: BlockStore, old: DiskFile | undefined, now: DiskFile | undefined): string | undefined {
  if (now === undefined) return 'is gone';
  if (old === undefined) return now.isDirectory ? 'is a new directory' : `is new, with ${counted(now.bytes, 'byte')}`;
  if (old.bytes !== now.bytes) return `has ${counted(now.bytes, 'byte')} instead of ${old.bytes}`;
  if (contentOf(store, old) !== contentOf(store, now)) return 'has other content';
  return old.attributes === now.attributes ? undefined : 'has another type, mode or owner';
}

export interface FilePlace {
  path: string;
  /** The offset of the block in the file, and how much of the block the file uses. */
  offset: number;
  usedBytes: number;
}

/** Returns a function that finds the file whose data a block holds. */
export function fileFinderOf(disks: DiskFiles): (at: { disk: number; block: number }) => FilePlace | undefined {
  const places = disks.map(() => new Map<number, FilePlace>());
  for (const [disk, files] of disks.entries())
    for (const [path, { bytes, blocks }] of files)
      for (const { index, block } of blocks) {
        const offset = index * DISK_BLOCK_BYTES;
        places[disk]!.set(block, { path, offset, usedBytes: Math.min(DISK_BLOCK_BYTES, bytes - offset) });
      }
  return ({ disk, block }) => places[disk]!.get(block);
}
