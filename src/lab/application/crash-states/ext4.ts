/**
 * Lists the files that an ext4 file system would show after its recovery, without mounting it. It knows the features with
 * which Kontiki formats a claim (src/volumes/process/devices/formats.ts). The layout is that of the kernel's
 * Documentation/filesystems/ext4. It reads only metadata, so its work grows with the files, and not with the disk. Pure.
 * Read next: ext4-journal.ts.
 */
import { DISK_BLOCK_BYTES } from '#src/base/crash-states.ts';
import { KontikiError } from '#src/base/errors.ts';
import { replayExt4Journal } from './ext4-journal.ts';
import { type BlockId, type BlockStore, ZERO_BLOCK } from './record.ts';

const SUPERBLOCK_AT = 1024;
const SUPERBLOCK = { logBlockSize: 0x18, inodesPerGroup: 0x28, magic: 0x38, inodeSize: 0x58, incompatible: 0x60 };
const SUPERBLOCK_DESCRIPTOR_SIZE = 0xfe;
const MAGIC = 0xef53;
/** filetype, extent, 64bit and flex_bg. */
const FEATURES = 0x2 | 0x40 | 0x80 | 0x200;
const FEATURE_NEEDS_RECOVERY = 0x4;
const DESCRIPTOR = { inodeTableLow: 0x8, inodeTableHigh: 0x28 };
const INODE = {
  mode: 0,
  uid: 2,
  size: 4,
  gid: 0x18,
  flags: 0x20,
  blocks: 0x28,
  generation: 0x64,
  sizeHigh: 0x6c,
  ownersHigh: 0x78,
};
const INODE_BLOCKS_BYTES = 60;
const INODE_HAS_EXTENTS = 0x80000;
const ROOT_INODE = 2;
const JOURNAL_INODE = 8;
const EXTENT_MAGIC = 0xf30a;
const EXTENT_BYTES = 12;
/** A longer extent is allocated but unwritten, and reads as zeros. */
const EXTENT_BLOCKS_MAX = 32_768;
const TYPE_MASK = 0xf000;
const TYPE_DIRECTORY = 0x4000;

export interface DiskFile {
  /** The inode's number and generation, which a rename keeps. */
  identity?: string;
  /** Type, permissions and owner, and the target of a short symbolic link. Times are left out. */
  attributes: string;
  isDirectory: boolean;
  bytes: number;
  /** The blocks that were written, in the file's order. Empty for a directory. */
  blocks: { index: number; block: number; id: BlockId }[];
}

interface Extent {
  index: number;
  block: number;
  count: number;
}

const unreadable = (why: string): KontikiError => new KontikiError('LAB_EXT4', why, 'never');

/** Returns the files by their paths. @throws LAB_EXT4 for any other file system, or one that is inconsistent. */
export function listExt4Files(idOf: (block: number) => BlockId, store: BlockStore): Map<string, DiskFile> {
  const onDisk = new Ext4Reader(idOf, store);
  const journal = onDisk.extentsOf(onDisk.inode(JOURNAL_INODE));
  const replayed = replayExt4Journal((at) => {
    const extent = journal.find(({ index, count }) => at >= index && at < index + count);
    return extent === undefined ? ZERO_BLOCK : idOf(extent.block + at - extent.index);
  }, store);
  return new Ext4Reader((block) => replayed.get(block) ?? idOf(block), store).files();
}

class Ext4Reader {
  readonly #idOf: (block: number) => BlockId;
  readonly #store: BlockStore;
  readonly #superblock: DataView;

  constructor(idOf: (block: number) => BlockId, store: BlockStore) {
    this.#idOf = idOf;
    this.#store = store;
    this.#superblock = this.#viewAt(0, SUPERBLOCK_AT);
    const features = this.#superblock.getUint32(SUPERBLOCK.incompatible, true) & ~FEATURE_NEEDS_RECOVERY;
    const blockBytes = 1024 << this.#superblock.getUint32(SUPERBLOCK.logBlockSize, true);
    const isExt4 = this.#superblock.getUint16(SUPERBLOCK.magic, true) === MAGIC;
    if (!isExt4 || features !== FEATURES || blockBytes !== DISK_BLOCK_BYTES)
      throw unreadable('the disk has no ext4 as Kontiki formats it');
  }

  files(): Map<string, DiskFile> {
    const files = new Map<string, DiskFile>();
    const directories = new Set<number>();
    const queue: [path: string, inode: number][] = [['.', ROOT_INODE]];
    for (const [path, number] of queue) {
      const inode = this.inode(number);
      const file = this.#fileOf(inode);
      file.identity = `${number}/${inode.getUint32(INODE.generation, true)}`;
      files.set(path, file.isDirectory ? { ...file, bytes: 0, blocks: [] } : file);
      if (!file.isDirectory) continue;
      if (directories.has(number)) throw unreadable(`the directory ${path} has two parents`);
      directories.add(number);
      for (const { block } of file.blocks)
        for (const [name, child] of this.#entriesIn(block))
          queue.push([path === '.' ? name : `${path}/${name}`, child]);
    }
    return files;
  }

  inode(number: number): DataView {
    const perGroup = this.#superblock.getUint32(SUPERBLOCK.inodesPerGroup, true);
    const group = Math.floor((number - 1) / perGroup);
    const descriptor = this.#viewAt(1, group * this.#superblock.getUint16(SUPERBLOCK_DESCRIPTOR_SIZE, true));
    const table =
      descriptor.getUint32(DESCRIPTOR.inodeTableLow, true) +
      2 ** 32 * descriptor.getUint32(DESCRIPTOR.inodeTableHigh, true);
    return this.#viewAt(table, ((number - 1) % perGroup) * this.#superblock.getUint16(SUPERBLOCK.inodeSize, true));
  }

  extentsOf(inode: DataView): Extent[] {
    if ((inode.getUint32(INODE.flags, true) & INODE_HAS_EXTENTS) === 0) return [];
    return this.#extentsBelow(
      new DataView(inode.buffer, inode.byteOffset + INODE.blocks, INODE_BLOCKS_BYTES),
      Infinity,
    );
  }

  #extentsBelow(node: DataView, parentDepth: number): Extent[] {
    const count = node.getUint16(2, true);
    const depth = node.getUint16(6, true);
    if (
      node.getUint16(0, true) !== EXTENT_MAGIC ||
      depth >= parentDepth ||
      (count + 1) * EXTENT_BYTES > node.byteLength
    )
      throw unreadable('an extent tree is damaged');
    return Array.from({ length: count }, (_, entry) => (entry + 1) * EXTENT_BYTES).flatMap((at): Extent[] => {
      if (depth > 0) {
        const child = node.getUint32(at + 4, true) + 2 ** 32 * node.getUint16(at + 8, true);
        return this.#extentsBelow(this.#viewAt(child, 0), depth);
      }
      const blocks = node.getUint16(at + 4, true);
      const block = node.getUint32(at + 8, true) + 2 ** 32 * node.getUint16(at + 6, true);
      return blocks > EXTENT_BLOCKS_MAX ? [] : [{ index: node.getUint32(at, true), block, count: blocks }];
    });
  }

  #fileOf(inode: DataView): DiskFile {
    const mode = inode.getUint16(INODE.mode, true);
    const bytes = inode.getUint32(INODE.size, true) + 2 ** 32 * inode.getUint32(INODE.sizeHigh, true);
    const uid = inode.getUint16(INODE.uid, true) + 2 ** 16 * inode.getUint16(INODE.ownersHigh, true);
    const gid = inode.getUint16(INODE.gid, true) + 2 ** 16 * inode.getUint16(INODE.ownersHigh + 2, true);
    const hasExtents = (inode.getUint32(INODE.flags, true) & INODE_HAS_EXTENTS) !== 0;
    const inline = new Uint8Array(inode.buffer, inode.byteOffset + INODE.blocks, Math.min(bytes, INODE_BLOCKS_BYTES));
    const blocks = [];
    for (const { index, block, count } of this.extentsOf(inode))
      for (let at = 0; at < count && (index + at) * DISK_BLOCK_BYTES < bytes; at += 1)
        blocks.push({ index: index + at, block: block + at, id: this.#idOf(block + at) });
    return {
      attributes: `${mode.toString(8)} ${uid}:${gid}${hasExtents ? '' : ` ${inline.join()}`}`,
      isDirectory: (mode & TYPE_MASK) === TYPE_DIRECTORY,
      bytes,
      blocks,
    };
  }

  /** The blocks of a directory's hash tree look like blocks with unused entries, so a linear scan finds all names. */
  *#entriesIn(block: number): Generator<[name: string, inode: number]> {
    const view = this.#viewAt(block, 0);
    for (let at = 0, length = 0; at + 8 <= DISK_BLOCK_BYTES; at += length) {
      length = view.getUint16(at + 4, true);
      const nameBytes = view.getUint8(at + 6);
      if (length < 8 + nameBytes || at + length > DISK_BLOCK_BYTES) throw unreadable('a directory is damaged');
      const inode = view.getUint32(at, true);
      const name = decodeName(new Uint8Array(view.buffer, view.byteOffset + at + 8, nameBytes));
      if (inode !== 0 && name !== '.' && name !== '..') yield [name, inode];
    }
  }

  /** `at` may lie beyond the block. The view ends with the block that holds it. */
  #viewAt(block: number, at: number): DataView {
    const bytes = this.#store.get(this.#idOf(block + Math.floor(at / DISK_BLOCK_BYTES)));
    const inside = at % DISK_BLOCK_BYTES;
    return new DataView(bytes.buffer, bytes.byteOffset + inside, DISK_BLOCK_BYTES - inside);
  }
}

const UTF8 = new TextDecoder();

/** Two names that are not UTF-8 must not become the same path. */
function decodeName(bytes: Uint8Array): string {
  const name = UTF8.decode(bytes);
  return name.includes('\ufffd') ? `${name} (${bytes.join()})` : name;
}
