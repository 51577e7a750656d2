/**
 * The files of one copy of a volume, in their own folder: `data`, a sparse file of the volume's size, its checksums
 * (block-file.ts), and `marks`, the metadata of replication/copy.ts.
 *
 * `marks` starts with two slots for the header, written alternately, so that a power cut leaves one intact. The mark of each
 * region follows as a little-endian 64-bit float.
 */
import { dirname, join } from 'node:path';
import { crc32 } from 'node:zlib';
import { assert, Fault } from '#src/base/fault.ts';
import type { SystemError, VolumeDisk, VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import type { VolumeCopyHeader } from '#src/volumes/replication/copy.ts';
import { VOLUME_REGION_BYTES, type VolumeDiskResult } from '#src/volumes/replication/messages.ts';
import { extendRegionMarks } from '#src/volumes/replication/snapshot-chain.ts';
import { BlockFile, type BlockFileContext } from './block-file.ts';
import { CHECKSUM_EPOCHS_FILE, CHECKSUMS_FILE, openChecksumEpochs } from './checksum-epochs.ts';
import { diskErrorOf } from './file-io.ts';
import { pathExists, undefinedIfPathMissing } from './folders.ts';
import { LEGACY_SUMS_FILE, readLegacyChecksums } from './legacy-checksums.ts';

const SLOT_BYTES = 4096;
const SLOT_HEAD = 16;
const MARKS_AT = 2 * SLOT_BYTES;
const MARK_BYTES = 8;

type Finished = (result: VolumeDiskResult) => void;

interface Stored {
  head: VolumeCopyHeader;
  marks: Float64Array;
  sequence: number;
  /** False if an earlier release has written the last header. Its writes have left the checksums unchanged. */
  hasChecksums: boolean;
}

/**
 * The header as it is stored: `even` is the synced mark, and `life` the boot id. `checksummed` repeats the sequence
 * number. Earlier releases leave it unchanged while the sequence number rises.
 */
type StoredHeader = Omit<VolumeCopyHeader, 'syncedMark' | 'bootId'> & {
  even: number;
  life: string;
  checksummed?: number;
};

interface OpenFiles {
  data: VolumeFileHandle;
  marks: VolumeFileHandle;
  legacySums: VolumeFileHandle | undefined;
}

export class VolumeCopyFiles {
  readonly folder: string;
  /** The header and the marks as they were when the files were opened. Undefined for a new copy. */
  readonly stored: Pick<Stored, 'head' | 'marks'> | undefined;
  /** Identifies the data file. A restored or copied file has another id. */
  readonly fileId: string;
  readonly disk: VolumeDisk;
  readonly blocks: BlockFile;
  readonly #files: OpenFiles;
  /** The marks that release 0.3 has checksums for. Any new mark of a region voids them. */
  readonly #legacyMarks: Float64Array | undefined;
  #sequence: number;
  #isWritingMarks = false;
  /** Regions are preallocated one at a time. */
  #preallocating = Promise.resolve();

  private constructor(
    parts: Pick<VolumeCopyFiles, 'folder' | 'fileId' | 'disk' | 'blocks'>,
    files: OpenFiles,
    { stored, legacyMarks }: { stored: Stored | undefined; legacyMarks: Float64Array | undefined },
  ) {
    ({ folder: this.folder, fileId: this.fileId, disk: this.disk, blocks: this.blocks } = parts);
    this.#files = files;
    this.stored = stored;
    this.#legacyMarks = legacyMarks;
    this.#sequence = stored?.sequence ?? 0;
  }

  /** Opens the files of a copy, creating them if they are missing. Faults: VOLUME_DAMAGED. */
  static async open(context: BlockFileContext, folder: string, bytes: number): Promise<VolumeCopyFiles> {
    const { disk } = context;
    await disk.makeFolder(folder);
    const data = join(folder, 'data');
    const content = await contentOf(disk, folder);
    if (content === undefined) await createFiles(disk, folder, bytes);
    else if ((await disk.stat(data)).bytes < bytes) await disk.truncate(data, bytes);
    const stored = content === undefined ? undefined : storedIn(content, folder);
    const { lastingIdentity: fileId } = await disk.stat(data);
    const regions = Math.ceil(bytes / VOLUME_REGION_BYTES);
    const marks = extendRegionMarks(stored?.marks ?? new Float64Array(0), regions);
    const epochs = await openChecksumEpochs(disk, folder, {
      regions: marks.length,
      isDoubtful: doubtfulRegionsOf(stored, { bootId: disk.bootId(), fileId }),
      isWritten: (region) => marks[region]! > 0,
    });
    await (await disk.open(join(folder, CHECKSUMS_FILE), 'any')).close();
    // The directory entries must be durable before the copy is used. Otherwise a power cut could remove the names of
    // files whose data was synced, and the copy would then be mistaken for a new, empty one. The directories are synced
    // on every open, not only after creation, because an earlier process may have created or moved the files and exited
    // before it had synced them.
    for (const path of [folder, dirname(folder), dirname(dirname(folder))]) await disk.syncFolder(path);
    const legacySums = await undefinedIfPathMissing(disk.open(join(folder, LEGACY_SUMS_FILE), 'existing'));
    const legacyMarks = legacySums && marks.slice();
    const files = {
      data: await disk.open(data, 'existing'),
      marks: await disk.open(join(folder, 'marks'), 'existing'),
      legacySums,
    };
    const blocks = new BlockFile(context, {
      data: files.data,
      checksums: await disk.open(join(folder, CHECKSUMS_FILE), 'existing'),
      epochs,
      legacyCheck: legacySums && ((region) => readLegacyChecksums(legacySums, region, legacyMarks![region] ?? 0)),
    });
    return new VolumeCopyFiles({ folder, fileId, disk, blocks }, files, { stored, legacyMarks });
  }

  /**
   * Reads the header of a copy that is not open. Returns undefined if the files are missing or new. Faults:
   * VOLUME_DAMAGED.
   */
  static async headIn(disk: VolumeDisk, folder: string): Promise<VolumeCopyHeader | undefined> {
    const content = await contentOf(disk, folder);
    return content && storedIn(content, folder)?.head;
  }

  /** Preallocates regions that have no space yet. Writes to them wait. */
  preallocate(regions: readonly number[]): void {
    for (const region of regions)
      // If this fails, the next write reports the error.
      this.#preallocating = this.blocks.preallocate(region, this.#preallocating).catch(() => undefined);
  }

  /** Calls `finished` when all earlier writes are durable, or else their checksums. */
  sync(what: 'data' | 'checksums', finished: Finished): void {
    const file = what === 'data' ? this.#files.data : this.blocks.checksumFile;
    file.sync((error) => finished(resultOf(error)));
  }

  /**
   * Writes the header and the given region marks, and calls `finished` when both are durable.
   *
   * The header alternates between two slots, each with a sequence number and a CRC, and a reader uses the valid slot
   * with the higher number. Only one slot may be written at a time, and the header must fit into its slot. A power cut
   * can then tear only the slot being written, and the other still holds the previous header. If two writes overlapped,
   * a power cut could tear both, and the copy would have to be rebuilt.
   */
  writeMarks(
    head: VolumeCopyHeader,
    marks: readonly (readonly [region: number, mark: number])[],
    finished: Finished,
  ): void {
    assert(!this.#isWritingMarks, 'invariant: one slot of the header is written at a time');
    this.#isWritingMarks = true;
    const noted = (error: SystemError | null): void => {
      this.#isWritingMarks = false;
      finished(resultOf(error));
    };
    if (this.#legacyMarks !== undefined) for (const [region] of marks) this.#legacyMarks[region] = 0;
    const sequence = ++this.#sequence;
    const { syncedMark, bootId, ...rest } = head;
    const stored: StoredHeader = { ...rest, even: syncedMark, life: bootId, checksummed: sequence };
    const text = Buffer.from(JSON.stringify(stored));
    assert(SLOT_HEAD + text.length <= SLOT_BYTES, 'invariant: a header of % bytes fits its slot', text.length);
    const place = Buffer.alloc(SLOT_HEAD + text.length);
    place.writeDoubleLE(sequence, 0);
    place.writeUInt32LE(text.length, 8);
    place.writeUInt32LE(crc32(text, sequence), 12);
    text.copy(place, SLOT_HEAD);
    const parts: [at: number, bytes: Buffer][] = [[(sequence % 2) * SLOT_BYTES, place], ...runsOf(marks)];
    const { marks: file } = this.#files;
    this.disk.write(
      parts.map(([at, data]) => ({ file, at, data })),
      (error) => (error === null ? file.sync(noted) : noted(error)),
    );
  }

  async grow(bytes: number): Promise<void> {
    const path = join(this.folder, 'data');
    if ((await this.disk.stat(path)).bytes < bytes) await this.disk.truncate(path, bytes);
  }

  /** Returns the size of the data and its disk usage. `isGone` is true if the open file was deleted or replaced. */
  async measure(): Promise<{ bytes: number; usedBytes: number; isGone: boolean }> {
    const { bytes, usedBytes, identity } = await this.#files.data.stat();
    const named = await undefinedIfPathMissing(this.disk.stat(join(this.folder, 'data')));
    return { bytes, usedBytes, isGone: named?.identity !== identity };
  }

  async close(): Promise<void> {
    await this.blocks.close();
    await this.#files.marks.close();
    await this.#files.legacySums?.close();
  }
}

const resultOf = (error: SystemError | null): VolumeDiskResult => (error === null ? {} : { error: diskErrorOf(error) });

async function createFiles(disk: VolumeDisk, folder: string, bytes: number): Promise<void> {
  const data = join(folder, 'data');
  const marks = join(folder, 'marks');
  // If only the data file was lost, the other files describe content that is gone.
  for (const name of ['marks', CHECKSUM_EPOCHS_FILE, LEGACY_SUMS_FILE]) await disk.remove(join(folder, name));
  await disk.syncFolder(folder);
  await disk.writeFile(data, '');
  await disk.truncate(data, bytes);
  // The `marks` file is created last, so its presence shows that the volume copy is complete.
  const content = Buffer.alloc(MARKS_AT + (bytes / VOLUME_REGION_BYTES) * MARK_BYTES);
  await disk.writeFile(`${marks}.new`, content, { flush: true });
  await disk.rename(`${marks}.new`, marks);
}

/** Whether the files were copied or restored since the header was written. `origin` ends with the data file's id. */
export const isFromElsewhere = ({ origin }: VolumeCopyHeader, fileId: string): boolean =>
  origin?.endsWith(` ${fileId}`) === false;

/** Tells the regions whose checksums may be older or newer than their data. */
function doubtfulRegionsOf(
  stored: Stored | undefined,
  { bootId, fileId }: { bootId: string; fileId: string },
): (region: number) => boolean {
  if (stored === undefined) return () => false;
  const { head, marks, hasChecksums } = stored;
  // A backup copies the files one after the other, so even the marks may be older than the data.
  if (isFromElsewhere(head, fileId)) return () => true;
  const since = !hasChecksums ? 0 : head.bootId !== bootId ? head.syncedMark : Infinity;
  return (region) => marks[region]! > 0 && marks[region]! >= since;
}

/** Adjacent marks are combined into one write. */
function runsOf(marks: readonly (readonly [region: number, mark: number])[]): [at: number, bytes: Buffer][] {
  const sorted = marks.toSorted(([a], [b]) => a - b);
  const runs: [number, Buffer][] = [];
  for (let from = 0, to = 1; from < sorted.length; from = to, to += 1) {
    const [first] = sorted[from]!;
    while (sorted[to]?.[0] === first + to - from) to += 1;
    const bytes = Buffer.alloc((to - from) * MARK_BYTES);
    for (let index = from; index < to; index += 1) bytes.writeDoubleLE(sorted[index]![1], (index - from) * MARK_BYTES);
    runs.push([MARKS_AT + first * MARK_BYTES, bytes]);
  }
  return runs;
}

/**
 * Reads `marks`. Returns undefined if the data file is missing, because the marks would then make zeros pass as valid
 * data.
 */
async function contentOf(disk: VolumeDisk, folder: string): Promise<Buffer | undefined> {
  if (!(await pathExists(disk, join(folder, 'data')))) return undefined;
  return await disk.readFile(join(folder, 'marks')).catch((error: SystemError) => {
    if (error.code !== 'ENOENT') throw error;
    return undefined;
  });
}

function storedIn(content: Buffer, folder: string): Stored | undefined {
  let newest: { head: StoredHeader; sequence: number } | undefined;
  for (const at of [0, SLOT_BYTES]) {
    const sequence = content.readDoubleLE(at);
    const length = content.readUInt32LE(at + 8);
    const text = content.subarray(at + SLOT_HEAD, at + SLOT_HEAD + length);
    if (sequence === 0 || length > SLOT_BYTES || crc32(text, sequence) !== content.readUInt32LE(at + 12)) continue;
    if (sequence > (newest?.sequence ?? 0)) newest = { head: JSON.parse(text.toString()) as StoredHeader, sequence };
  }
  const marks = new Float64Array(Math.floor((content.length - MARKS_AT) / MARK_BYTES));
  for (let region = 0; region < marks.length; region += 1)
    marks[region] = content.readDoubleLE(MARKS_AT + region * MARK_BYTES);
  if (newest === undefined) {
    if (content.every((byte) => byte === 0)) return undefined;
    throw new Fault('VOLUME_DAMAGED', `${join(folder, 'marks')} is damaged: the copy must be rebuilt`, 'elsewhere');
  }
  const { checksummed, even: syncedMark, life: bootId, ...rest } = newest.head;
  const head = { ...rest, syncedMark, bootId };
  return { head, marks, sequence: newest.sequence, hasChecksums: checksummed === newest.sequence };
}
