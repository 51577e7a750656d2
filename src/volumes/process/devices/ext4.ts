/** Reads the superblock of an ext4 file system (linux/fs/ext4/ext4.h), which lies in the first 4 KiB of its device. Pure. */

const SUPERBLOCK_AT = 1024;
const MAGIC = 0xef53;
/** The number of data blocks below which resize2fs adds no block group. */
const GROUP_DATA_BLOCKS_MIN = 50;

export const isExt4 = (first: Buffer): boolean => first.readUInt16LE(SUPERBLOCK_AT + 0x38) === MAGIC;

function geometryOf(first: Buffer) {
  const superblock = first.subarray(SUPERBLOCK_AT);
  const blockBytes = 2 ** (10 + superblock.readUInt32LE(0x18));
  return {
    blockBytes,
    blocks: superblock.readUInt32LE(0x4) + superblock.readUInt32LE(0x150) * 2 ** 32,
    firstDataBlock: superblock.readUInt32LE(0x14),
    blocksPerGroup: superblock.readUInt32LE(0x20),
    inodeTableBlocks: Math.ceil((superblock.readUInt32LE(0x28) * superblock.readUInt16LE(0x58)) / blockBytes),
    reservedDescriptorBlocks: superblock.readUInt16LE(0xce),
    descriptorBytes: superblock.readUInt16LE(0xfe) || 32,
  };
}

export function ext4Bytes(first: Buffer): number {
  const { blocks, blockBytes } = geometryOf(first);
  return blocks * blockBytes;
}

/**
 * Whether resize2fs would enlarge the file system on a device of this size. mke2fs and resize2fs leave out a last block
 * group that is too small for its own metadata, so a file system can be smaller than its device and still be complete.
 * One of 20G is 2 MiB smaller.
 */
export function canExt4Grow(first: Buffer, deviceBytes: number): boolean {
  const geometry = geometryOf(first);
  const { blockBytes, blocksPerGroup, firstDataBlock } = geometry;
  const deviceBlocks = Math.floor(deviceBytes / blockBytes);
  const lastGroup = Math.floor((deviceBlocks - firstDataBlock) / blocksPerGroup);
  const lastGroupBlocks = (deviceBlocks - firstDataBlock) % blocksPerGroup;
  const descriptorBlocks = Math.ceil(((lastGroup + 1) * geometry.descriptorBytes) / blockBytes);
  const backupBlocks = hasSuperblockBackup(lastGroup) ? 1 + descriptorBlocks + geometry.reservedDescriptorBlocks : 0;
  // Each group has a block bitmap and an inode bitmap.
  const isUsable = lastGroupBlocks >= 2 + geometry.inodeTableBlocks + backupBlocks + GROUP_DATA_BLOCKS_MIN;
  return (isUsable || lastGroup === 0 ? deviceBlocks : deviceBlocks - lastGroupBlocks) > geometry.blocks;
}

/** With the feature `sparse_super`, the groups whose number is a power of 3, 5 or 7 have a backup of the superblock. */
const hasSuperblockBackup = (group: number): boolean =>
  [3, 5, 7].some((base) => base ** Math.round(Math.log(group) / Math.log(base)) === group);
