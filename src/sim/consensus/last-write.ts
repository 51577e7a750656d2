/** Finds the last batch of a log on a simulated disk, for faults that damage it or have to spare it. */
import type { SimDiskMedium } from '../disk.ts';
import { simSectorBytes, type SimInode } from '../inode.ts';

const recordHeadBytes = 24;
const isHardState = 1;
const isEntry = 2;
const isLogEnd = 2;

interface Batch {
  from: number;
  /** The offset of the batch's last non-zero byte. */
  to: number;
  epoch: number;
  hasEntries: boolean;
}

/**
 * Returns the last batch in the log; undefined if there is none or it is torn. `isNoted` is true if the log has
 * recorded that the batch was synced.
 */
export function findLastWalBatch(
  medium: SimDiskMedium | undefined,
): (Batch & { file: SimInode; isNoted: boolean }) | undefined {
  const names = medium?.names;
  const newest = names?.list('raft').findLast((name) => name.startsWith('segment-'));
  const file = newest === undefined ? undefined : names?.file(`raft/${newest}`);
  const batch = file && lastBatch(file);
  return batch && { ...batch, file, isNoted: notedEpoch(names?.file('raft/synced')) >= batch.epoch };
}

function lastBatch(file: SimInode): Batch | undefined {
  const bytes = file.read(0, file.size);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const numberAt = (at: number): number => view.getUint32(at, true) + view.getUint32(at + 4, true) * 2 ** 32;
  let last: Batch | undefined;
  let epoch = 0;
  for (let at = simSectorBytes; at + simSectorBytes <= bytes.length;) {
    // The batches are read from the start of the log, because each batch's length is known only from its records.
    let record = at;
    const first = { type: bytes[at + 4], kind: bytes[at + recordHeadBytes + 16], term: numberAt(at + recordHeadBytes) };
    const its = numberAt(at + 8);
    if (its <= epoch || first.type === 0) break;
    epoch = its;
    for (;;) {
      const end = record + recordHeadBytes + view.getUint32(record, true);
      if (end > bytes.length || numberAt(record + 8) !== its) return undefined;
      const isLast = bytes[record + 5] === 1;
      record = isLast ? end : Math.ceil(end / 8) * 8;
      if (isLast) break;
    }
    const hasEntries =
      first.type === isEntry || (first.type === isHardState && first.kind === isLogEnd && first.term > 0);
    const to = bytes.subarray(0, record).findLastIndex((byte) => byte !== 0);
    last = { from: at, to, epoch: its, hasEntries: hasEntries && to > at + 3 * recordHeadBytes };
    at = Math.ceil(record / simSectorBytes) * simSectorBytes;
  }
  return last;
}

function notedEpoch(notes: SimInode | undefined): number {
  if (notes === undefined) return 0;
  const bytes = notes.read(0, 2 * simSectorBytes);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  return Math.max(
    0,
    ...[0, simSectorBytes].filter((at) => at + 16 <= bytes.length).map((at) => view.getUint32(at + 8, true)),
  );
}
