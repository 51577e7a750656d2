/**
 * Reads the log at startup: which entries it has, where writing resumes, and whether missing entries may have been
 * acknowledged.
 *
 * Only a torn tail is discarded, which is the batch that was being written when the power failed. Anything else that
 * does not validate is reported as corruption. The simple approach of truncating at the first bad record is unsafe for
 * Raft: that record may be an acknowledged entry that was damaged later, and a node that silently drops it can help
 * elect a leader that lacks committed data (Alagappan et al., "Protocol-aware recovery", FAST 2018). A bad batch counts
 * as damage if a later batch, a later segment or the end marker proves that it had been synced.
 * Imports: ports, base, ./format.ts. Writes nothing.
 */
import { WAL_SAFEGUARDS, type WalContext } from './safeguards.ts';
import { KontikiError } from '#src/base/errors.ts';
import {
  declaredWalRecordEnd,
  declaredLastEntryOfBatch,
  decodeSegmentHeader,
  decodeWalRecord,
  decodeWalEndMarker,
  readWalRecordAt,
  walFormatVersion,
  walSectorBytes,
  walSegmentCrcSeed,
  type RawWalRecord,
  type WalRecord,
  type WalSegmentHeader,
} from './format.ts';
import { walEndMarkerFile, walSegmentFileName, walSegmentIdOf } from './names.ts';
import { type RecoveredWalSegment, type RecoveredWalContents, walEndMarkerCrcSeed, RaftLogTerms } from './segments.ts';
import { readToleratingBadSectors, type UnreadableRange } from './bad-sectors.ts';

/** A log message that the simulator counts. */
export const TORN_WRITE_MESSAGE = 'truncated an incomplete write at the end of the Raft log';

/** The state of the log after its records were replayed. */
export type ReplayedWalState = Pick<RecoveredWalContents, 'entries' | 'snapshot' | 'hardState'>;

/** Reads and validates the whole log. @throws WAL_CORRUPT, WAL_FOREIGN, WAL_VERSION, and those of the disk. */
export async function recoverWal(context: WalContext, names: string[]): Promise<RecoveredWalContents> {
  const found: RecoveredWalContents = {
    hardState: { currentTerm: 0, votedFor: undefined, commitIndex: 0 },
    snapshot: undefined,
    entries: [],
    terms: new RaftLogTerms(),
    segments: [],
    end: 0,
    epoch: 0,
    chain: 0,
    newest: { offset: 0, bytes: new Uint8Array() },
    toErase: [],
    cutOff: undefined,
  };
  const synced = await readWalEndMarker(context, names);
  for (const segment of await readSegments(context, names)) replaySegment(context, found, segment);
  if ((context.safeguards ?? WAL_SAFEGUARDS).isMissing(found.epoch, synced.epoch)) {
    const last = found.segments.at(-1);
    context.mark?.('wal: damage told from a torn tail by the note');
    throw walCorruptError(context, {
      segment: last === undefined ? 'segments' : walSegmentFileName(last.id),
      offset: found.end,
      index: lastIndexOf(found) + 1,
      why: `batch ${synced.epoch} up to index ${synced.index} was on the disk, the log ends at batch ${found.epoch}`,
    });
  }
  checkContents(context, found);
  return found;
}

interface ReadSegment {
  header: WalSegmentHeader;
  bytes: Uint8Array;
  holes: readonly UnreadableRange[];
  /** Where the segment must end according to the next segment's header; undefined for the newest segment. */
  ends: { offset: number; chain: number } | undefined;
}

/**
 * Reads the segments from the newest backwards, as far as their headers link them. A segment before a gap is ignored:
 * it had been released, and its directory entry reappeared after a crash. The predecessor is usually the next older
 * file, so that file is prefetched.
 */
async function readSegments(context: WalContext, names: string[]): Promise<ReadSegment[]> {
  const ids = names.map(walSegmentIdOf).filter((id) => id !== undefined);
  const reads = new Map<number, ReturnType<typeof readToleratingBadSectors>>();
  const begin = (id: number): ReturnType<typeof readToleratingBadSectors> => {
    const reading =
      reads.get(id) ?? readToleratingBadSectors(context.disk, `${context.directory}/${walSegmentFileName(id)}`);
    reads.set(id, reading);
    return reading;
  };
  const segments: ReadSegment[] = [];
  let id = Math.max(0, ...ids);
  let ends: ReadSegment['ends'];
  try {
    while (ids.includes(id)) {
      const reading = begin(id);
      const older = ids.filter((one) => one < id);
      // Ignore a prefetch error here; it is reported if this file turns out to be the predecessor.
      if (older.length > 0) begin(Math.max(...older)).catch(() => undefined);
      const { bytes, holes } = await reading;
      const header = checkHeader(context, id, bytes);
      segments.push({ header, bytes, holes, ends });
      ends = { offset: header.previousEnd, chain: header.previousChain };
      id = header.previousId;
    }
  } finally {
    await Promise.allSettled(reads.values());
  }
  return segments.toReversed();
}

function checkHeader(context: WalContext, id: number, bytes: Uint8Array): WalSegmentHeader {
  const header = decodeSegmentHeader(bytes);
  const segment = walSegmentFileName(id);
  if (header === undefined)
    throw walCorruptError(context, { segment, offset: 0, index: 0, why: 'its header does not validate' });
  if (header.version > walFormatVersion) {
    const message = `${context.directory}/${segment} has format ${header.version}, this release reads up to ${walFormatVersion}`;
    throw new KontikiError('WAL_VERSION', `${message}; run the newer release`, 'never');
  }
  if (header.clusterId !== context.clusterId || header.nodeId !== context.nodeId) {
    throw new KontikiError(
      'WAL_FOREIGN',
      `${context.directory} belongs to node ${header.nodeId} of cluster ${header.clusterId}, ` +
        `this is node ${context.nodeId} of cluster ${context.clusterId}; give each node a data directory of its own`,
      'never',
    );
  }
  if (header.segmentId !== id) {
    throw walCorruptError(context, {
      segment,
      offset: 0,
      index: header.firstIndex,
      why: `it holds segment ${header.segmentId}`,
    });
  }
  return header;
}

/** Replays the batches up to the end of the segment. Only complete batches are replayed. */
function replaySegment(
  context: WalContext,
  found: RecoveredWalContents,
  { header, bytes, holes, ends }: ReadSegment,
): void {
  const segment = walSegmentFileName(header.segmentId);
  const seed = walSegmentCrcSeed(header);
  const here: RecoveredWalSegment = { id: header.segmentId, maxIndex: 0, bytes: bytes.length };
  let position = walSectorBytes;
  let chain = header.previousChain;
  let newestAt = position;
  for (;;) {
    if (ends !== undefined && position === ends.offset && chain === ends.chain) break;
    const batch = readWalBatch(bytes, { position, seed, chain });
    if (batch === undefined || (ends !== undefined && batch.end > ends.offset)) {
      const index = lastIndexOf(found) + 1;
      const offset = position;
      if (ends !== undefined)
        throw walCorruptError(context, { segment, offset, index, why: 'a later segment follows it' });
      if (position === walSectorBytes)
        throw walCorruptError(context, { segment, offset, index, why: 'its first batch is damaged' });
      if (isWalTailUnreadable(bytes, holes, { position, seed, chain }))
        throw walCorruptError(context, { segment, offset, index, why: 'the disk cannot read what follows' });
      const leftovers = checkTail(context, found, { bytes, seed, position, segment });
      found.cutOff = declaredLastEntryOfBatch(bytes, position, { previous: chain, epoch: found.epoch + 1 });
      found.toErase = [...holes.filter(({ from }) => from >= position), ...leftovers];
      break;
    }
    for (const record of batch.records) {
      const decoded = decodeWalRecord(record);
      if (decoded === undefined) throw unknownRecord(context, segment, record);
      replayWalRecord(found, decoded);
      if (decoded.type === 'entry') here.maxIndex = Math.max(here.maxIndex, decoded.entry.index);
    }
    found.epoch = batch.epoch;
    chain = batch.chain;
    newestAt = position;
    position = batch.end;
  }
  // If the newest batch is the segment's first, include the header, because both were synced together.
  const offset = newestAt === walSectorBytes ? 0 : newestAt;
  if (position > walSectorBytes) found.newest = { offset, bytes: bytes.subarray(offset, position) };
  found.segments.push(here);
  found.end = position;
  found.chain = chain;
}

interface ReadBatch {
  records: RawWalRecord[];
  epoch: number;
  chain: number;
  end: number;
}

export function readWalBatch(
  bytes: Uint8Array,
  at: { position: number; seed: number; chain: number },
): ReadBatch | undefined {
  const records: RawWalRecord[] = [];
  let { position, chain } = at;
  for (;;) {
    const record = readWalRecordAt(bytes, position, at.seed);
    if (record === undefined || record.previous !== chain) return undefined;
    if (records.length > 0 && record.epoch !== records[0]?.epoch) return undefined;
    records.push(record);
    chain = record.crc;
    position = record.end;
    if (record.last) return { records, epoch: record.epoch, chain, end: position };
  }
}

/**
 * Returns true if the disk cannot read what follows the last complete batch, at `position`. A torn tail is readable, so
 * unreadable data may have been acknowledged.
 */
export function isWalTailUnreadable(
  bytes: Uint8Array,
  holes: readonly UnreadableRange[],
  at: { position: number; seed: number; chain: number },
): boolean {
  if (holes.length === 0) return false;
  let { position, chain } = at;
  for (;;) {
    const record = readWalRecordAt(bytes, position, at.seed);
    if (record === undefined || record.previous !== chain) break;
    chain = record.crc;
    position = record.end;
  }
  const end = declaredWalRecordEnd(bytes, position, chain);
  return holes.some(({ from, to }) => from < end && position < to);
}

/**
 * Examines what follows the last complete batch. Records of the immediately following batch, in any state, are a torn
 * tail. A record of any later batch proves that the following batch had been synced and acknowledged, so the log is
 * corrupt.
 *
 * Returns the later sectors of torn batches that begin with a valid record. They must be erased, because the batch that
 * replaces a torn one has the same epoch and may be shorter. If that batch were damaged, salvage would take the torn
 * batch's vote for the newest. The first sector stays as evidence of the torn write (doubt.ts).
 */
function checkTail(
  context: WalContext,
  found: RecoveredWalContents,
  at: { bytes: Uint8Array; seed: number; position: number; segment: string },
): { from: number; to: number }[] {
  let torn = false;
  const leftovers: { from: number; to: number }[] = [];
  for (let offset = at.position; offset < at.bytes.length; offset += walSectorBytes) {
    const record = readWalRecordAt(at.bytes, offset, at.seed);
    if (record === undefined) continue;
    torn = torn || record.epoch === found.epoch + 1;
    if (offset > at.position) leftovers.push({ from: offset, to: offset + walSectorBytes });
    // This record's batch was started only after the previous batch had been synced.
    if ((context.safeguards ?? WAL_SAFEGUARDS).isMissing(found.epoch, record.epoch - 1)) {
      context.mark?.('wal: damage told from a torn tail by a later batch');
      const why = `the batch here does not validate, but batch ${record.epoch} behind it at offset ${offset} does`;
      throw walCorruptError(context, { segment: at.segment, offset: at.position, index: lastIndexOf(found) + 1, why });
    }
  }
  if (torn || at.bytes.subarray(at.position, at.position + 4).some((byte) => byte !== 0)) {
    context.mark?.('wal: torn tail cut');
    context.log.info(TORN_WRITE_MESSAGE, {
      segment: at.segment,
      offset: at.position,
      index: lastIndexOf(found) + 1,
    });
  }
  return leftovers;
}

/**
 * Applies one record to the replayed log. Segments before the snapshot are released, so the oldest remaining ones may
 * start with snapshots and entries that are not contiguous. Only the entries after the newest snapshot must have no
 * gap.
 */
export function replayWalRecord(found: ReplayedWalState, record: WalRecord): void {
  const { entries } = found;
  if (record.type === 'hardState') found.hardState = record.hardState;
  if (record.type === 'snapshot') {
    const { keepsLog, meta } = record.snapshot;
    const replaced = keepsLog ? meta.index + 1 - (entries[0]?.index ?? 0) : entries.length;
    entries.splice(0, Math.max(0, replaced));
    found.snapshot = record.snapshot;
  }
  if (record.type === 'entry') {
    const { index } = record.entry;
    const kept = index - (entries[0]?.index ?? index);
    if (kept !== entries.length) entries.length = kept < 0 || kept > entries.length ? 0 : kept;
    entries.push(record.entry);
  }
}

function lastIndexOf({ entries, snapshot }: RecoveredWalContents): number {
  return entries.at(-1)?.index ?? snapshot?.meta.index ?? 0;
}

/** Checks the invariants that hold for any log that this program has written. */
function checkContents(context: WalContext, found: RecoveredWalContents): void {
  const { hardState, snapshot, entries, end, segments } = found;
  const wanted = (snapshot?.meta.index ?? 0) + 1;
  const first = entries[0]?.index ?? wanted;
  if (first !== wanted) {
    const why = `the entries begin at index ${first}; what was before it is missing`;
    throw walCorruptError(context, {
      segment: walSegmentFileName(segments[0]?.id ?? 0),
      offset: 0,
      index: wanted,
      why,
    });
  }
  const last = lastIndexOf(found);
  if (hardState.commitIndex > last) {
    const why = `index ${hardState.commitIndex} was committed, the log ends at ${last}`;
    throw walCorruptError(context, {
      segment: walSegmentFileName(segments.at(-1)?.id ?? 0),
      offset: end,
      index: last + 1,
      why,
    });
  }
  if (snapshot !== undefined) found.terms.snapshot(snapshot.meta);
  for (const entry of entries) found.terms.append(entry);
}

/** Reads the end marker. Its two sectors are written alternately, so at least one is intact. */
export async function readWalEndMarker(
  context: WalContext,
  names: string[],
): Promise<{ epoch: number; index: number }> {
  const none = { epoch: 0, index: 0 };
  if (!names.includes(walEndMarkerFile)) return none;
  const { bytes } = await readToleratingBadSectors(
    context.disk,
    `${context.directory}/${walEndMarkerFile}`,
    2 * walSectorBytes,
  );
  const seed = walEndMarkerCrcSeed(context);
  const slots = [0, walSectorBytes].map(
    (at) => decodeWalEndMarker(bytes.subarray(at, at + walSectorBytes), seed) ?? none,
  );
  return slots.reduce((best, slot) => (slot.epoch > best.epoch ? slot : best), none);
}

/**
 * Creates the WAL_CORRUPT fault. It says only what is wrong, because the remedy depends on the caller: a node repairs
 * the log, and a tool shows what is left of it.
 */
export function walCorruptError(
  context: Pick<WalContext, 'directory'>,
  at: { segment: string; offset: number; index: number; why: string },
): KontikiError {
  const where = `${context.directory}/${at.segment} is damaged at offset ${at.offset}, index ${at.index}`;
  return new KontikiError('WAL_CORRUPT', `${where}: ${at.why}`, 'never');
}

function unknownRecord(context: WalContext, segment: string, record: RawWalRecord): KontikiError {
  const message = `${context.directory}/${segment} holds a record of type ${record.typeCode} at epoch ${record.epoch}, unknown here`;
  return new KontikiError('WAL_VERSION', `${message}; run the newer release`, 'never');
}
