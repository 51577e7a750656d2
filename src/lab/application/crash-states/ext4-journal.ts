/** Computes what the recovery of ext4's journal (jbd2) writes to the file system. Its numbers are big-endian. Pure. */
import { DISK_BLOCK_BYTES } from '#src/base/crash-states.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { BlockId, BlockStore } from './record.ts';

const MAGIC = 0xc03b3998;
const HEADER = { magic: 0, type: 4, sequence: 8, bytes: 12 };
const BLOCK_TYPES = { descriptor: 1, commit: 2, revoke: 5 };
const SUPERBLOCK = { length: 16, first: 20, sequence: 24, start: 28, incompatible: 40 };
/** 64bit and checksums of version 3, which give a tag its size. The kernel sets them at the first mount. */
const FEATURES = 0x2 | 0x10;
const FEATURE_REVOKE = 0x1;
const TAG_BYTES = 16;
const TAG_FLAGS = { escaped: 1, sameUuid: 2, last: 8 };
const UUID_BYTES = 16;
const CHECKSUM_BYTES = 4;

interface Transaction {
  copies: { block: number; at: number; isEscaped: boolean }[];
  revoked: number[];
}

/**
 * Returns the new content by block of the file system. `idAt` takes a block's number within the journal.
 * @throws LAB_EXT4.
 *
 * No checksum is verified. The kernel writes a commit block only after a flush has covered the rest of its transaction, so
 * in every state that a crash can leave, a transaction with a commit block is whole. `journal_async_commit` would end
 * that, and is one of the features that are refused here.
 */
export function replayExt4Journal(idAt: (at: number) => BlockId, store: BlockStore): Map<number, BlockId> {
  const viewAt = (at: number): DataView => {
    const bytes = store.get(idAt(at));
    return new DataView(bytes.buffer, bytes.byteOffset, DISK_BLOCK_BYTES);
  };
  const replayed = new Map<number, BlockId>();
  for (const { copies, revoked } of committedTransactions(viewAt)) {
    for (const { block, at, isEscaped } of copies)
      replayed.set(block, isEscaped ? unescape(idAt(at), store) : idAt(at));
    // A revoked block was freed, and may hold a file's data by now. Only a later transaction may write it again.
    for (const block of revoked) replayed.delete(block);
  }
  return replayed;
}

function* committedTransactions(viewAt: (at: number) => DataView): Generator<Transaction> {
  const superblock = viewAt(0);
  let at = superblock.getUint32(SUPERBLOCK.start);
  if (at === 0) return;
  if ((superblock.getUint32(SUPERBLOCK.incompatible) & ~FEATURE_REVOKE) !== FEATURES)
    throw new KontikiError('LAB_EXT4', 'the journal has unknown features', 'never');
  const length = superblock.getUint32(SUPERBLOCK.length);
  const advance = (): number => (at = at + 1 < length ? at + 1 : superblock.getUint32(SUPERBLOCK.first));
  let sequence = superblock.getUint32(SUPERBLOCK.sequence);
  let open: Transaction = { copies: [], revoked: [] };
  for (let headers = 0; headers < length; headers += 1, advance()) {
    const view = viewAt(at);
    if (view.getUint32(HEADER.magic) !== MAGIC || view.getUint32(HEADER.sequence) !== sequence) return;
    switch (view.getUint32(HEADER.type)) {
      case BLOCK_TYPES.descriptor:
        for (const tag of tagsIn(view)) open.copies.push({ ...tag, at: advance() });
        break;
      case BLOCK_TYPES.revoke:
        for (let entry = 16; entry + 8 <= Math.min(view.getUint32(HEADER.bytes), DISK_BLOCK_BYTES); entry += 8)
          open.revoked.push(Number(view.getBigUint64(entry)));
        break;
      case BLOCK_TYPES.commit:
        yield open;
        open = { copies: [], revoked: [] };
        sequence = (sequence + 1) >>> 0;
        break;
      default:
        return;
    }
  }
}

function* tagsIn(descriptor: DataView): Generator<{ block: number; isEscaped: boolean }> {
  for (let at = HEADER.bytes; at + TAG_BYTES <= DISK_BLOCK_BYTES - CHECKSUM_BYTES;) {
    const flags = descriptor.getUint32(at + 4);
    const block = descriptor.getUint32(at) + 2 ** 32 * descriptor.getUint32(at + 8);
    yield { block, isEscaped: (flags & TAG_FLAGS.escaped) !== 0 };
    if ((flags & TAG_FLAGS.last) !== 0) return;
    at += TAG_BYTES + ((flags & TAG_FLAGS.sameUuid) === 0 ? UUID_BYTES : 0);
  }
}

/** A block that begins with the journal's magic number is stored with zeros in its place. */
function unescape(id: BlockId, store: BlockStore): BlockId {
  const bytes = Uint8Array.from(store.get(id));
  new DataView(bytes.buffer).setUint32(0, MAGIC);
  return store.put(bytes);
}
