/**
 * The metadata of a copy (src/volumes/replication/copy.ts): its header, and for each region the mark and the trusted checksum
 * epoch. They decide which data exists, so they are stored twice (marks-format.ts), and either file repairs the other
 * when the copy is opened (marks-recovery.ts).
 *
 * `regions` has a checksum in each sector, and is synced with each change. `marks` is synced only with a new header, so a
 * write to a new region waits for one sync.
 */
import { join } from 'node:path';
import { assert } from '#src/base/errors.ts';
import type { SystemError, VolumeDisk, VolumeFileHandle, VolumeFileWrite } from '#src/base/ports/volume-disk.ts';
import type { VolumeCopyHeader } from '#src/volumes/replication/copy.ts';
import { salvageFile } from '../checksums/bad-sectors.ts';
import { CHECKSUMS_FILE, type ChecksumEpochs } from '../checksums/checksum-epochs.ts';
import { CHECKSUM_EPOCH_MAX } from '../checksums/checksum-page.ts';
import { syncFile, writeFiles } from '../file-io.ts';
import { MARKS_FILES, pathExists } from '../folders.ts';
import {
  createRegionTable,
  decodeHeaderSlots,
  decodePlainMarks,
  encodeHeaderSlot,
  encodePlainMarks,
  encodeSectors,
  HEADER_SLOT_BYTES,
  type HeaderSlot,
  MARK_BYTES,
  REGIONS_PER_SECTOR,
  type RegionTable,
  SECTOR_BYTES,
  sectorsFor,
  TABLE_AT,
  type TableSummary,
} from './marks-format.ts';
import { newestHeaderOf, type RecoveredMarks, recoverMarks, type StoredMarksFiles } from './marks-recovery.ts';

const LEGACY_EPOCHS_FILE = 'checksum-epochs';
const PAGE_BYTES = 4096;

export type RegionMarks = readonly (readonly [region: number, mark: number])[];
type Files = Record<(typeof MARKS_FILES)[number], VolumeFileHandle>;

export interface StoredMarks extends StoredMarksFiles {
  /** Undefined for a new copy. */
  header: HeaderSlot | undefined;
}

/** Reads the files without changing them. Returns undefined if both are missing. @throws VOLUME_DAMAGED. */
export async function readMarksFiles(disk: VolumeDisk, folder: string): Promise<StoredMarks | undefined> {
  const [regions, marks, legacyEpochs] = await Promise.all(
    [...MARKS_FILES, LEGACY_EPOCHS_FILE].map((name) => salvageFile(disk, join(folder, name))),
  );
  if (regions === undefined && marks === undefined) return undefined;
  const files = { folder, regions, marks, legacyEpochs };
  return { ...files, header: newestHeaderOf(files) };
}

/** Creates the metadata of a new copy. */
export async function createMarksFiles(disk: VolumeDisk, folder: string): Promise<StoredMarks> {
  const content = Buffer.alloc(TABLE_AT);
  const path = join(folder, 'marks');
  await disk.remove(join(folder, LEGACY_EPOCHS_FILE));
  await disk.writeFile(`${path}.new`, content, { flush: true });
  await disk.rename(`${path}.new`, path);
  return { folder, marks: { content, badBlocks: [] }, regions: undefined, legacyEpochs: undefined, header: undefined };
}

export class MarksFiles implements ChecksumEpochs {
  /** What was found when the files were opened. */
  readonly recovered: Pick<RecoveredMarks, 'guessed' | 'isDamaged'>;
  readonly #disk: VolumeDisk;
  readonly #files: Files;
  readonly #summary: TableSummary;
  #table: RegionTable;
  #sequence: number;
  /** The header that is durable in both files, as text. */
  #durableHeader: string | undefined;
  #isWriting = false;

  private constructor(disk: VolumeDisk, files: Files, state: { found: RecoveredMarks; epoch: number } & StoredMarks) {
    const { found, epoch, header } = state;
    this.recovered = { guessed: found.guessed, isDamaged: found.isDamaged };
    this.#disk = disk;
    this.#files = files;
    this.#table = found.table;
    this.#sequence = header?.sequence ?? 0;
    this.#summary = {
      highestMark: found.table.marks.reduce((a, b) => Math.max(a, b), header?.table?.highestMark ?? 0),
      sectors: sectorsFor(found.table.marks.length),
      epoch,
      firstSequence: header?.table?.firstSequence ?? this.#sequence + 1,
    };
  }

  /**
   * Opens and repairs the files, and withdraws the trust from the checksums that may be older or newer than their data.
   * `isMoved` means that the folder was copied or restored.
   */
  static async open(
    disk: VolumeDisk,
    stored: StoredMarks,
    { regions, isMoved }: { regions: number; isMoved: boolean },
  ): Promise<MarksFiles> {
    const { folder, header } = stored;
    const found = recoverMarks(stored, header, { regions, bootId: disk.bootId() });
    const epoch = await raiseChecksumEpochs(disk, stored, { found, isMoved });
    const kept = { regions: stored.regions, marks: stored.marks };
    // After a downgrade, `regions` is outdated. The last page of `marks` cannot be overwritten without reading it.
    if (header?.table === undefined) kept.regions = undefined;
    else if (kept.marks?.badBlocks.length !== 0) kept.marks = undefined;
    for (const name of MARKS_FILES) if (kept[name] !== stored[name]) await disk.remove(join(folder, name));
    const files = {
      regions: await disk.open(join(folder, 'regions'), 'any'),
      marks: await disk.open(join(folder, 'marks'), 'any'),
    };
    const opened = new MarksFiles(disk, files, { ...stored, found, epoch });
    try {
      await opened.#repair({ ...stored, ...kept }, regions);
    } catch (error) {
      await opened.close();
      throw error;
    }
    return opened;
  }

  /** Writes what differs from the stored files, in place, so that this works on a full disk. */
  async #repair(stored: StoredMarks, regions: number): Promise<void> {
    const { folder, header } = stored;
    const { sectors } = this.#summary;
    const sectorBytes = sectors * SECTOR_BYTES;
    const tables = {
      regions: Buffer.concat(
        [encodeSectors(this.#table, 0, sectors)],
        Math.ceil(sectorBytes / PAGE_BYTES) * PAGE_BYTES,
      ),
      marks: encodePlainMarks(this.marksOf(Math.max(regions, decodePlainMarks(stored.marks?.content).length))),
    };
    for (const name of MARKS_FILES) {
      const writes = differingPagesOf(this.#files[name], tables[name], stored[name]?.content);
      if (writes.length > 0) await writeFiles(this.#disk, writes);
      // An earlier process may have been killed before its sync.
      await syncFile(this.#files[name]);
    }
    await this.#disk.syncFolder(folder);
    const isCurrent = (name: keyof Files): boolean => {
      const [newer, older] = decodeHeaderSlots(stored[name]?.content);
      return newer?.sequence === header?.sequence && older?.table !== undefined;
    };
    if (header !== undefined && !(MARKS_FILES.every(isCurrent) && header.table?.epoch === this.epoch))
      for (let slot = 0; slot < 2; slot += 1) {
        this.#durableHeader = undefined;
        await new Promise<void>((resolve, reject) =>
          this.write(header.head, [], (error) => (error === null ? resolve() : reject(error))),
        );
      }
    if (stored.legacyEpochs === undefined) return;
    await this.#disk.remove(join(folder, LEGACY_EPOCHS_FILE));
    await this.#disk.syncFolder(folder);
  }

  get epoch(): number {
    return this.#summary.epoch;
  }

  trustedEpochOf(region: number): number {
    return this.#table.epochs[region] ?? 0;
  }

  /** Returns a copy of the marks of at least this number of regions. */
  marksOf(regions: number): Float64Array {
    const { marks } = this.#table;
    return marks.slice(0, Math.max(regions, marks.findLastIndex((mark) => mark > 0) + 1));
  }

  isMarked(region: number): boolean {
    return this.#table.marks[region]! > 0;
  }

  /**
   * Writes the given marks, and the header if it has changed. Calls `done` when both are durable.
   *
   * A reader uses the valid slot with the highest sequence number. Only one slot of a file may be written at a time. A
   * power cut can then tear only that slot, and the other still holds the previous header.
   */
  write(head: VolumeCopyHeader, marks: RegionMarks, done: (error: SystemError | null) => void): void {
    assert(!this.#isWriting, 'invariant: one slot of the header is written at a time');
    this.#isWriting = true;
    const writes = this.#note(marks);
    const sectors = sectorsFor(this.#table.marks.length);
    const text = JSON.stringify([head, this.#summary]);
    const synced = [this.#files.regions];
    if (text !== this.#durableHeader) {
      this.#sequence += 1;
      const data = encodeHeaderSlot(this.#sequence, head, this.#summary);
      synced.push(this.#files.marks);
      writes.unshift(...synced.map((file) => ({ file, at: (this.#sequence % 2) * HEADER_SLOT_BYTES, data })));
    }
    let failure: SystemError | null = null;
    let waiting = synced.length;
    const finish = (): void => {
      this.#isWriting = false;
      this.#durableHeader = failure === null ? text : undefined;
      if (failure === null) this.#summary.sectors = sectors;
      done(failure);
    };
    const isOneCall = synced.length === 1 && this.#disk.canSyncWithWrites();
    this.#disk.write(isOneCall ? [...writes, { file: synced[0]!, isSync: true }] : writes, (writeError) => {
      failure = writeError;
      if (failure !== null || isOneCall) return finish();
      for (const file of synced)
        file.sync((error) => {
          failure ??= error;
          if ((waiting -= 1) === 0) finish();
        });
    });
  }

  /** Enters marks in the table, and returns the writes that store them and the sectors of a volume that has grown. */
  #note(marks: RegionMarks): VolumeFileWrite[] {
    const regions = marks.map(([region]) => region);
    const last = regions.reduce((a, b) => Math.max(a, b), 0);
    if (last >= this.#table.marks.length) this.#table = createRegionTable(last + 1, this.#table);
    const table = this.#table;
    for (const [region, mark] of marks) {
      table.marks[region] = mark;
      this.#summary.highestMark = Math.max(this.#summary.highestMark, mark);
    }
    const sectors = new Set(regions.map((region) => Math.floor(region / REGIONS_PER_SECTOR)));
    for (let sector = this.#summary.sectors; sector < sectorsFor(table.marks.length); sector += 1) sectors.add(sector);
    return [
      ...runsOf([...sectors]).map(([first, count]) => ({
        file: this.#files.regions,
        at: TABLE_AT + first * SECTOR_BYTES,
        data: encodeSectors(table, first, count),
      })),
      ...runsOf(regions).map(([first, count]) => ({
        file: this.#files.marks,
        at: TABLE_AT + first * MARK_BYTES,
        data: encodePlainMarks(table.marks.subarray(first, first + count)),
      })),
    ];
  }

  async close(): Promise<void> {
    for (const name of MARKS_FILES) await this.#files[name].close();
  }
}

/**
 * Gives a new epoch to the regions whose checksums lose their trust, and returns the epoch of new checksums. A crash
 * before the table is written harms nothing, because the cause stays visible in the files until then.
 */
async function raiseChecksumEpochs(
  disk: VolumeDisk,
  stored: StoredMarks,
  { found, isMoved }: { found: RecoveredMarks; isMoved: boolean },
): Promise<number> {
  const { folder, header, legacyEpochs } = stored;
  const { marks, epochs } = found.table;
  const checksums = join(folder, CHECKSUMS_FILE);
  const known =
    legacyEpochs === undefined ? (header?.table ?? decodeHeaderSlots(stored.regions?.content)[0]?.table) : undefined;
  let before = epochs.reduce((a, b) => Math.max(a, b), known?.epoch ?? 1);
  const hasEpochs = header !== undefined && (known !== undefined || legacyEpochs?.badBlocks.length === 0);
  // Without the epochs, nothing shows which checksums are outdated. They also start over when the epochs are used up.
  if (!hasEpochs || before >= CHECKSUM_EPOCH_MAX) {
    await disk.remove(checksums);
    await disk.syncFolder(folder);
    epochs.fill(0);
    before = 1;
  }
  const isMaintained = header?.hasChecksums === true && (await pathExists(disk, checksums));
  const since = !isMaintained ? 0 : header.head.bootId === disk.bootId() ? Infinity : header.head.syncedMark;
  let epoch = before;
  for (const [region, mark] of marks.entries())
    // A backup copies the files one after the other, so even the marks may be older than the data.
    if (isMoved || (mark > 0 && (mark >= since || found.damaged.has(region)))) epochs[region] = epoch = before + 1;
  return epoch;
}

function differingPagesOf(file: VolumeFileHandle, table: Buffer, stored: Buffer | undefined): VolumeFileWrite[] {
  const pages: number[] = [];
  const pageOf = (bytes: Buffer, page: number): Buffer => bytes.subarray(page * PAGE_BYTES, (page + 1) * PAGE_BYTES);
  const old = stored?.subarray(TABLE_AT, TABLE_AT + table.length) ?? Buffer.alloc(0);
  for (let page = 0; page * PAGE_BYTES < table.length; page += 1)
    if (!pageOf(table, page).equals(pageOf(old, page))) pages.push(page);
  return runsOf(pages).map(([first, count]) => ({
    file,
    at: TABLE_AT + first * PAGE_BYTES,
    data: table.subarray(first * PAGE_BYTES, (first + count) * PAGE_BYTES),
  }));
}

/** Combines adjacent numbers. */
function runsOf(numbers: readonly number[]): [first: number, count: number][] {
  const runs: [number, number][] = [];
  for (const number of numbers.toSorted((a, b) => a - b)) {
    const last = runs.at(-1);
    if (last !== undefined && last[0] + last[1] === number) last[1] += 1;
    else runs.push([number, 1]);
  }
  return runs;
}
