/**
 * The on-disk format of the write-ahead log: pure encoding and decoding, little-endian.
 *
 *   segment   = header sector (512 B), then batches, then zeros or the old content of a recycled file
 *   batch     = records written and synced together, starting at a sector boundary; the last is marked
 *   record    = length u32 | type u8 | last u8 | 0 u16 | epoch u64 | previous u32 | crc u32 | payload | pad to 8
 *
 * `epoch` numbers the batches over the log's whole lifetime. Batch e+1 is started only after batch e is synced, so a
 * valid record of epoch e+2 proves that batch e+1 had been on disk. That distinguishes damage from a torn tail.
 * `crc` is seeded with the segment id, cluster id and node id, so old records in a recycled file never validate.
 * `previous` is the crc of the preceding record, so no record can go missing between two others unnoticed.
 * A batch never rewrites a sector that holds an acknowledged record, so a torn write cannot damage one.
 */
import { crc32c } from '#src/base/crc32c.ts';
import { assert } from '#src/base/errors.ts';
import type { HardState, RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';

export const walFormatVersion = 1;
export const walSectorBytes = 512;
export const walRecordHeaderBytes = 24;
const entryHeadBytes = 24;
/**
 * Entry data up to this size is copied into the batch buffer, which is cheaper than an extra chunk. Larger data is
 * written without a copy.
 */
const copyBytesMax = 4096;
const segmentMagic = 0x314c574b; // The ASCII text 'KWL1'.
const slotMagic = 0x3154534b; // The ASCII text 'KST1'.

const recordTypes = { hardState: 1, logEnd: 1, entry: 2, snapshot: 3 } as const;
/** The values of a hard state record's flag byte: no vote, a vote, or a log-end record. */
const votedForNobody = 0;
const votedForSomebody = 1;
const isLogEnd = 2;
const entryTypes = ['noop', 'command', 'configuration'] as const;

/** The log record that refers to the newest snapshot file. */
export interface WalSnapshotRecord {
  meta: SnapshotMeta;
  /** True if the log had the snapshot's last entry, so that the entries after it remain valid (Raft §7). */
  keepsLog: boolean;
  /** The name of the snapshot file in the log's directory. */
  file: string;
  /** The size of the snapshot data, without the file's framing. */
  bytes: number;
  /** The SHA-256 of the snapshot data, in lower-case hex. */
  sha256: string;
  /** The chained crc of the file's last block. */
  chain: number;
}

export type WalRecord =
  | { type: 'hardState'; hardState: HardState }
  /**
   * A record of where the log ends. In a batch without entries, it gives the end of the previous batch, in case that
   * batch gets damaged. At the start of a batch that has entries and spans several sectors, it gives the intended end
   * of this batch, in case the batch gets torn. On disk it is a special kind of hard state record. The real hard state
   * always follows in the same batch, and older releases use that record.
   */
  | { type: 'logEnd'; index: number; term?: number }
  | { type: 'entry'; entry: RaftEntry }
  | { type: 'snapshot'; snapshot: WalSnapshotRecord };

export interface WalSegmentHeader {
  version: number;
  segmentId: number;
  clusterId: string;
  nodeId: string;
  /** The index of the next new entry at the time that the segment was started. */
  firstIndex: number;
  /**
   * The end of the previous segment: its id (0 if there was none), the offset after its last batch, and its last crc.
   */
  previousId: number;
  previousEnd: number;
  previousChain: number;
}

export function alignTo(position: number, unit: number): number {
  return Math.ceil(position / unit) * unit;
}

/** Returns the seed of every crc in a segment. */
export function walSegmentCrcSeed(header: Pick<WalSegmentHeader, 'segmentId' | 'clusterId' | 'nodeId'>): number {
  return crc32c(new TextEncoder().encode(`${header.segmentId} ${header.clusterId} ${header.nodeId}`));
}

/** Encodes a segment header as one sector. The cluster and node ids may take at most 400 bytes as JSON in UTF-8. */
export function encodeSegmentHeader(header: WalSegmentHeader): Uint8Array {
  const sector = new Uint8Array(walSectorBytes);
  putU32(sector, 0, segmentMagic);
  putU32(sector, 4, header.version);
  const numbers = [header.segmentId, header.firstIndex, header.previousId, header.previousEnd, header.previousChain];
  numbers.forEach((number, i) => putNumber(sector, 8 + 8 * i, number));
  const ids = new TextEncoder().encode(JSON.stringify([header.clusterId, header.nodeId]));
  assert(ids.length <= 400, 'cluster id and node id take % bytes of the 400 a segment header has', ids.length);
  sector[56] = ids.length & 0xff;
  sector[57] = ids.length >>> 8;
  sector.set(ids, 58);
  putU32(sector, walSectorBytes - 4, crc32c(sector.subarray(0, walSectorBytes - 4)));
  return sector;
}

/** Decodes a segment header. Returns undefined if the bytes are not a valid header. */
export function decodeSegmentHeader(sector: Uint8Array): WalSegmentHeader | undefined {
  if (sector.length < walSectorBytes) return undefined;
  const crc = crc32c(sector.subarray(0, walSectorBytes - 4));
  if (getU32(sector, 0) !== segmentMagic || getU32(sector, walSectorBytes - 4) !== crc) return undefined;
  const [segmentId, firstIndex, previousId, previousEnd, previousChain] = [8, 16, 24, 32, 40].map((at) =>
    getNumber(sector, at),
  );
  const text = decoder.decode(sector.subarray(58, 58 + (sector[56]! | (sector[57]! << 8))));
  const [clusterId, nodeId] = JSON.parse(text) as [string, string];
  return {
    version: getU32(sector, 4),
    segmentId: segmentId ?? 0,
    clusterId,
    nodeId,
    firstIndex: firstIndex ?? 0,
    previousId: previousId ?? 0,
    previousEnd: previousEnd ?? 0,
    previousChain: previousChain ?? 0,
  };
}

export interface EncodedWalBatch {
  chunks: Uint8Array[];
  /** The batch's length in bytes, rounded up to whole sectors. */
  bytes: number;
  /** The crc of the last record. */
  chain: number;
}

/** Returns an upper bound of a batch's encoded length, to decide whether it fits before encoding it. */
export function maxWalBatchBytes(records: WalRecord[]): number {
  let bytes = 0;
  for (const record of records) bytes += alignTo(walRecordHeaderBytes + payloadBytesOf(record), 8);
  return alignTo(bytes, walSectorBytes);
}

/** Encodes records that are synced together. Large entry data appears in the chunks without being copied. */
export function encodeWalBatch(
  records: WalRecord[],
  at: { seed: number; epoch: number; previous: number },
): EncodedWalBatch {
  assert(records.length > 0, 'a batch holds at least one record');
  let smallBytes = walSectorBytes;
  for (const record of records) smallBytes += smallBytesOf(record);
  const small = new Uint8Array(smallBytes);
  const chunks: Uint8Array[] = [];
  let chain = at.previous;
  let from = 0; // The start of the part of `small` that is not yet in a chunk.
  let to = 0;
  let bytes = 0;
  for (const [i, record] of records.entries()) {
    const start = to;
    const headAt = start + walRecordHeaderBytes;
    const data = record.type === 'entry' ? record.entry.data : noData;
    const large = data.length > copyBytesMax;
    to = putHead(small, headAt, record);
    const length = to - headAt + data.length;
    putU32(small, start, length);
    small[start + 4] = recordTypes[record.type];
    small[start + 5] = i === records.length - 1 ? 1 : 0;
    putNumber(small, start + 8, at.epoch);
    putU32(small, start + 16, chain);
    const crc = crc32c(small, at.seed, { from: start, to: start + 20 });
    chain = crc32c(data, crc32c(small, crc, { from: headAt, to }));
    putU32(small, start + 20, chain);
    if (large) {
      chunks.push(small.subarray(from, to), data);
      from = to;
    } else {
      small.set(data, to);
      to += data.length;
    }
    const padding = alignTo(length, 8) - length;
    to += padding;
    bytes += walRecordHeaderBytes + length + padding;
  }
  to += alignTo(bytes, walSectorBytes) - bytes;
  chunks.push(small.subarray(from, to));
  return { chunks, bytes: alignTo(bytes, walSectorBytes), chain };
}

export interface RawWalRecord {
  typeCode: number;
  last: boolean;
  epoch: number;
  previous: number;
  crc: number;
  payload: Uint8Array;
  /**
   * The offset after the record. It is the start of the next record, or of the next batch if this record is its batch's
   * last.
   */
  end: number;
}

/** Returns the record that starts at `offset`, if it is complete, undamaged and belongs to this segment. */
export function readWalRecordAt(segment: Uint8Array, offset: number, seed: number): RawWalRecord | undefined {
  if (offset + walRecordHeaderBytes > segment.length) return undefined;
  const length = getU32(segment, offset);
  const typeCode = segment[offset + 4]!;
  const last = segment[offset + 5]!;
  const payloadAt = offset + walRecordHeaderBytes;
  if (typeCode === 0 || last > 1 || segment[offset + 6] !== 0 || segment[offset + 7] !== 0) return undefined;
  if (payloadAt + length > segment.length) return undefined;
  const head = crc32c(segment, seed, { from: offset, to: offset + 20 });
  const crc = crc32c(segment, head, { from: payloadAt, to: payloadAt + length });
  if (crc !== getU32(segment, offset + 20)) return undefined;
  const payload = segment.subarray(payloadAt, payloadAt + length);
  const end = alignTo(payloadAt + length, last === 1 ? walSectorBytes : 8);
  const epoch = getNumber(segment, offset + 8);
  return { typeCode, last: last === 1, epoch, previous: getU32(segment, offset + 16), crc, payload, end };
}

/**
 * Returns where a possibly incomplete record at `offset` claims to end. If its header does not continue from `chain`,
 * returns the end of the header.
 */
export function declaredWalRecordEnd(segment: Uint8Array, offset: number, chain: number): number {
  const headEnd = offset + walRecordHeaderBytes;
  const isNext = headEnd <= segment.length && getU32(segment, offset + 16) === chain;
  return isNext ? headEnd + getU32(segment, offset) : headEnd;
}

/**
 * Returns the last entry that an incomplete batch was meant to contain, from its first record or from the readable
 * headers of its entries. Returns undefined if the batch's start is missing or it had no entries. A partial record
 * cannot be verified by its checksum, but a header that continues from `previous` in the very next epoch must belong to
 * this batch.
 */
export function declaredLastEntryOfBatch(
  segment: Uint8Array,
  offset: number,
  { previous, epoch }: { previous: number; epoch: number },
): { index: number; term: number } | undefined {
  let found: { index: number; term: number } | undefined;
  let at = offset;
  let chain = previous;
  for (;;) {
    const payload = at + walRecordHeaderBytes;
    if (payload + entryHeadBytes > segment.length) return found;
    if (getU32(segment, at + 16) !== chain || getNumber(segment, at + 8) !== epoch) return found;
    const typeCode = segment[at + 4]!;
    const [term, index] = typeCode === recordTypes.entry ? [8, 0] : [0, 8];
    const isEnd = typeCode === recordTypes.logEnd && segment[payload + 16] === isLogEnd;
    if (typeCode !== recordTypes.entry && !isEnd) return found;
    const claim = { index: getNumber(segment, payload + index), term: getNumber(segment, payload + term) };
    if (!Number.isSafeInteger(claim.index) || !Number.isSafeInteger(claim.term)) return found;
    // In a batch without entries, this record describes the previous batch.
    if (isEnd) return claim.term === 0 ? found : claim;
    found = claim;
    chain = getU32(segment, at + 20);
    at = alignTo(payload + getU32(segment, at), 8);
  }
}

/**
 * Decodes a record, or returns undefined for a type that this release does not know. An entry's data remains a view of
 * `payload`.
 */
export function decodeWalRecord({ typeCode, payload }: RawWalRecord): WalRecord | undefined {
  if (typeCode === recordTypes.entry) {
    const type = entryTypes[payload[16]!];
    if (type === undefined) return undefined;
    const data = payload.subarray(entryHeadBytes);
    return { type: 'entry', entry: { index: getNumber(payload, 0), term: getNumber(payload, 8), type, data } };
  }
  if (typeCode === recordTypes.hardState) {
    const kind = payload[16];
    if (kind === isLogEnd) {
      const term = getNumber(payload, 0);
      return { type: 'logEnd', index: getNumber(payload, 8), ...(term === 0 ? {} : { term }) };
    }
    const votedFor = kind === votedForSomebody ? getText(payload, 17) : undefined;
    return {
      type: 'hardState',
      hardState: { currentTerm: getNumber(payload, 0), commitIndex: getNumber(payload, 8), votedFor },
    };
  }
  if (typeCode === recordTypes.snapshot) {
    return { type: 'snapshot', snapshot: JSON.parse(decoder.decode(payload)) as WalSnapshotRecord };
  }
  return undefined;
}

/**
 * Encodes the end marker, which is stored next to the log and says that all batches up to this epoch have been synced.
 */
export function encodeWalEndMarker(slot: { epoch: number; index: number }, seed: number): Uint8Array {
  const sector = new Uint8Array(walSectorBytes);
  putU32(sector, 0, slotMagic);
  putNumber(sector, 8, slot.epoch);
  putNumber(sector, 16, slot.index);
  putU32(sector, 24, crc32c(sector, seed, { from: 0, to: 24 }));
  return sector;
}

export function decodeWalEndMarker(sector: Uint8Array, seed: number): { epoch: number; index: number } | undefined {
  if (sector.length < 28) return undefined;
  const fits = getU32(sector, 0) === slotMagic && getU32(sector, 24) === crc32c(sector, seed, { from: 0, to: 24 });
  return fits ? { epoch: getNumber(sector, 8), index: getNumber(sector, 16) } : undefined;
}

const noData = new Uint8Array(0);

/** Writes a record's fields, without its data, into zeroed bytes. Returns the offset after them. */
function putHead(bytes: Uint8Array, at: number, record: WalRecord): number {
  if (record.type === 'entry') {
    const { index, term, type } = record.entry;
    putNumber(bytes, at, index);
    putNumber(bytes, at + 8, term);
    bytes[at + 16] = entryTypes.indexOf(type);
    return at + entryHeadBytes;
  }
  if (record.type === 'snapshot') return putText(bytes, at, JSON.stringify(record.snapshot));
  if (record.type === 'logEnd') {
    putNumber(bytes, at, record.term ?? 0);
    putNumber(bytes, at + 8, record.index);
    bytes[at + 16] = isLogEnd;
    return at + 17;
  }
  const { currentTerm, commitIndex, votedFor } = record.hardState;
  putNumber(bytes, at, currentTerm);
  putNumber(bytes, at + 8, commitIndex);
  bytes[at + 16] = votedFor === undefined ? votedForNobody : votedForSomebody;
  return putText(bytes, at + 17, votedFor ?? '');
}

/**
 * Writes a text as UTF-8. Node names are short, mostly ASCII and in nearly every batch, and for those a loop is faster
 * than the platform's text codec.
 */
function putText(bytes: Uint8Array, at: number, text: string): number {
  let done = 0;
  if (text.length <= shortTextLength)
    for (; done < text.length && text.charCodeAt(done) < 0x80; done += 1) bytes[at + done] = text.charCodeAt(done);
  if (done === text.length) return at + done;
  const encoded = encoder.encode(text);
  bytes.set(encoded, at);
  return at + encoded.length;
}

function getText(bytes: Uint8Array, from: number): string {
  if (bytes.length - from > shortTextLength) return decoder.decode(bytes.subarray(from));
  let text = '';
  for (let at = from; at < bytes.length; at += 1) {
    if (bytes[at]! >= 0x80) return decoder.decode(bytes.subarray(from));
    text += String.fromCharCode(bytes[at]!);
  }
  return text;
}

const shortTextLength = 32;
const decoder = new TextDecoder();
const encoder = new TextEncoder();
function payloadBytesOf(record: WalRecord): number {
  if (record.type === 'entry') return entryHeadBytes + record.entry.data.length;
  if (record.type === 'logEnd') return 17;
  if (record.type === 'hardState') return 17 + 3 * (record.hardState.votedFor?.length ?? 0);
  return 3 * JSON.stringify(record.snapshot).length;
}

function smallBytesOf(record: WalRecord): number {
  const large = record.type === 'entry' && record.entry.data.length > copyBytesMax;
  return alignTo(walRecordHeaderBytes + (large ? entryHeadBytes : payloadBytesOf(record)), 8) + 8;
}

// Writes a u32 byte by byte, because creating a DataView for each record costs more than all accesses through it.
function putU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
  bytes[at + 2] = value >>> 16;
  bytes[at + 3] = value >>> 24;
}

function getU32(bytes: Uint8Array, at: number): number {
  return (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0;
}

/** Writes an integer below 2^53 as eight bytes. */
function putNumber(bytes: Uint8Array, at: number, value: number): void {
  assert(Number.isSafeInteger(value) && value >= 0, '% is no index, term, offset or id', value);
  putU32(bytes, at, value >>> 0);
  putU32(bytes, at + 4, Math.floor(value / 2 ** 32));
}

function getNumber(bytes: Uint8Array, at: number): number {
  return getU32(bytes, at) + getU32(bytes, at + 4) * 2 ** 32;
}
