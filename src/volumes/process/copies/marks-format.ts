/**
 * The layout of the files `regions` and `marks` of a copy (marks-files.ts). Little endian. Pure.
 *
 * Both start with two slots for the header, which are written alternately, so that a power cut leaves one intact. A slot
 * has a sequence number (f64), the length and the CRC-32 of its text (u32 each), and the text in JSON.
 *
 * In `regions`, sectors of 512 bytes follow. Each describes 50 regions, with their marks (f64) and their trusted checksum
 * epochs (u16), and ends with its number and a CRC-32 (u32 each). A sector of zeros is therefore never valid.
 * In `marks`, only the marks follow. That is the file that earlier releases read.
 */
import { crc32 } from 'node:zlib';
import { assert } from '#src/base/errors.ts';
import type { VolumeCopyHeader } from '#src/volumes/replication/copy.ts';

export const HEADER_SLOT_BYTES = 4096;
export const TABLE_AT = 2 * HEADER_SLOT_BYTES;
export const MARK_BYTES = 8;
export const SECTOR_BYTES = 512;
export const REGIONS_PER_SECTOR = 50;

const SLOT_HEAD = 16;
const EPOCHS_AT = REGIONS_PER_SECTOR * MARK_BYTES;
const CRC_AT = SECTOR_BYTES - 4;

/** What the header says about the table that follows it. */
export interface TableSummary {
  /** No region has a higher mark. */
  highestMark: number;
  /** The number of sectors that were durable before the header was written. */
  sectors: number;
  /** The epoch of new checksums. */
  epoch: number;
  /** The sequence number of the first header that was written to `regions`. */
  firstSequence: number;
}

export interface HeaderSlot {
  sequence: number;
  head: VolumeCopyHeader;
  /** Undefined if an earlier release has written the header. It has not maintained `regions`. */
  table: TableSummary | undefined;
  /** False if a release without block checksums has written the header. */
  hasChecksums: boolean;
}

/**
 * The header as it is stored: `even` is the synced mark, and `life` the boot id. `checksummed` and `table.sequence` repeat
 * the sequence number. A release that does not know them leaves them unchanged while the sequence number rises.
 */
type StoredHeader = Omit<VolumeCopyHeader, 'syncedMark' | 'bootId'> & {
  even: number;
  life: string;
  checksummed?: number;
  table?: TableSummary & { sequence: number };
};

/** Returns a whole slot, so that its write needs nothing of the old page, which may be unreadable. */
export function encodeHeaderSlot(sequence: number, head: VolumeCopyHeader, table: TableSummary): Buffer {
  const { syncedMark: even, bootId: life, ...rest } = head;
  const stored: StoredHeader = { ...rest, even, life, checksummed: sequence, table: { ...table, sequence } };
  const text = Buffer.from(JSON.stringify(stored));
  assert(SLOT_HEAD + text.length <= HEADER_SLOT_BYTES, 'invariant: a header of % bytes fits its slot', text.length);
  const slot = Buffer.alloc(HEADER_SLOT_BYTES);
  slot.writeDoubleLE(sequence, 0);
  slot.writeUInt32LE(text.length, 8);
  slot.writeUInt32LE(crc32(text, sequence), 12);
  text.copy(slot, SLOT_HEAD);
  return slot;
}

/** Returns the valid slots of a file, newest first. */
export function decodeHeaderSlots(content: Buffer | undefined): HeaderSlot[] {
  const slots: HeaderSlot[] = [];
  for (
    let at = 0;
    content !== undefined && at < TABLE_AT && at + SLOT_HEAD <= content.length;
    at += HEADER_SLOT_BYTES
  ) {
    const sequence = content.readDoubleLE(at);
    const length = content.readUInt32LE(at + 8);
    const text = content.subarray(at + SLOT_HEAD, at + SLOT_HEAD + length);
    const isPlausible = sequence > 0 && sequence === sequence >>> 0 && length > 0 && length <= HEADER_SLOT_BYTES;
    if (!isPlausible || crc32(text, sequence) !== content.readUInt32LE(at + 12)) continue;
    const { checksummed, table, even: syncedMark, life: bootId, ...rest } = JSON.parse(text.toString()) as StoredHeader;
    slots.push({
      sequence,
      head: { ...rest, syncedMark, bootId },
      table: table?.sequence === sequence ? table : undefined,
      hasChecksums: checksummed === sequence,
    });
  }
  return slots.toSorted((a, b) => b.sequence - a.sequence);
}

/** The mark and the trusted checksum epoch of each region. Both arrays cover whole sectors. */
export interface RegionTable {
  marks: Float64Array;
  epochs: Uint16Array;
}

export const sectorsFor = (regions: number): number => Math.ceil(regions / REGIONS_PER_SECTOR);

export function createRegionTable(regions: number, from?: RegionTable): RegionTable {
  const length = sectorsFor(regions) * REGIONS_PER_SECTOR;
  const table = { marks: new Float64Array(length), epochs: new Uint16Array(length) };
  table.marks.set(from?.marks ?? []);
  table.epochs.set(from?.epochs ?? []);
  return table;
}

export function encodeSectors({ marks, epochs }: RegionTable, first: number, count: number): Buffer {
  const bytes = Buffer.alloc(count * SECTOR_BYTES);
  for (let sector = first; sector < first + count; sector += 1) {
    const into = bytes.subarray((sector - first) * SECTOR_BYTES);
    for (let index = 0; index < REGIONS_PER_SECTOR; index += 1) {
      into.writeDoubleLE(marks[sector * REGIONS_PER_SECTOR + index]!, index * MARK_BYTES);
      into.writeUInt16LE(epochs[sector * REGIONS_PER_SECTOR + index]!, EPOCHS_AT + 2 * index);
    }
    into.writeUInt32LE(sector, CRC_AT - 4);
    into.writeUInt32LE(crc32(into.subarray(0, CRC_AT)), CRC_AT);
  }
  return bytes;
}

/** Copies a sector of the file `regions` into the table. Returns false if it is not valid. */
export function decodeSector(content: Buffer, sector: number, { marks, epochs }: RegionTable): boolean {
  const bytes = content.subarray(TABLE_AT + sector * SECTOR_BYTES).subarray(0, SECTOR_BYTES);
  if (bytes.length < SECTOR_BYTES || bytes.readUInt32LE(CRC_AT - 4) !== sector) return false;
  if (bytes.readUInt32LE(CRC_AT) !== crc32(bytes.subarray(0, CRC_AT))) return false;
  for (let index = 0; index < REGIONS_PER_SECTOR; index += 1) {
    marks[sector * REGIONS_PER_SECTOR + index] = bytes.readDoubleLE(index * MARK_BYTES);
    epochs[sector * REGIONS_PER_SECTOR + index] = bytes.readUInt16LE(EPOCHS_AT + 2 * index);
  }
  return true;
}

export const encodePlainMarks = (marks: Float64Array): Buffer => Buffer.from(marks.slice().buffer);

/** Returns the marks in the file `marks`. */
export function decodePlainMarks(content: Buffer | undefined): Float64Array {
  const bytes = content?.subarray(TABLE_AT) ?? Buffer.alloc(0);
  // The bytes may be unaligned.
  return new Float64Array(new Uint8Array(bytes).buffer, 0, Math.floor(bytes.length / MARK_BYTES));
}
