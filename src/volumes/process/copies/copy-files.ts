/**
 * The files of one copy of a volume, in their own folder: `data`, a sparse file of the volume's size, its checksums
 * (../checksums/block-file.ts), and its metadata (marks-files.ts).
 */
import { dirname, join } from 'node:path';
import { isKontikiError } from '#src/base/errors.ts';
import type { SystemError, VolumeDisk, VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import type { VolumeCopyHeader } from '#src/volumes/replication/copy.ts';
import { VOLUME_REGION_BYTES, type VolumeDiskResult } from '#src/volumes/replication/messages.ts';
import { BlockFile, type BlockFileContext } from '../checksums/block-file.ts';
import { CHECKSUMS_FILE } from '../checksums/checksum-epochs.ts';
import { diskErrorOf } from '../file-io.ts';
import { MARKS_FILES, undefinedIfPathMissing } from '../folders.ts';
import { LEGACY_SUMS_FILE, readLegacyChecksums } from '../checksums/legacy-checksums.ts';
import { createMarksFiles, MarksFiles, readMarksFiles, type RegionMarks, type StoredMarks } from './marks-files.ts';

type Finished = (result: VolumeDiskResult) => void;

interface Stored {
  head: VolumeCopyHeader;
  marks: Float64Array;
  /** The regions whose marks were damaged, and may now be higher than they were. */
  guessed: readonly number[];
}

interface OpenFiles {
  data: VolumeFileHandle;
  marks: MarksFiles;
  legacySums: VolumeFileHandle | undefined;
}

export class VolumeCopyFiles {
  readonly folder: string;
  /** The header and the marks as they were when the files were opened. Undefined for a new copy. */
  readonly stored: Stored | undefined;
  /** Identifies the data file. A restored or copied file has another id. */
  readonly fileId: string;
  readonly disk: VolumeDisk;
  readonly blocks: BlockFile;
  readonly #files: OpenFiles;
  /** The marks that release 0.3 has checksums for. Any new mark of a region voids them. */
  readonly #legacyMarks: Float64Array | undefined;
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
  }

  /** Opens the files of a copy, creating them if they are missing. @throws VOLUME_DAMAGED. */
  static async open(context: BlockFileContext, folder: string, bytes: number): Promise<VolumeCopyFiles> {
    const { disk } = context;
    await disk.makeFolder(folder);
    const data = join(folder, 'data');
    const found = (await storedMarksIn(disk, folder)) ?? (await createFiles(disk, folder, bytes));
    if ((await disk.stat(data)).bytes < bytes) await disk.truncate(data, bytes);
    const { lastingIdentity: fileId } = await disk.stat(data);
    const regions = Math.ceil(bytes / VOLUME_REGION_BYTES);
    const head = found.header?.head;
    const isMoved = head !== undefined && isFromElsewhere(head, fileId);
    const marksFiles = await MarksFiles.open(disk, found, { regions, isMoved });
    const { guessed, isDamaged } = marksFiles.recovered;
    if (isDamaged) context.damage.noteRepairedFile();
    const marks = marksFiles.marksOf(regions);
    await (await disk.open(join(folder, CHECKSUMS_FILE), 'any')).close();
    // The directory entries must be durable before the copy is used. Otherwise a power cut could remove the names of
    // files whose data was synced, and the copy would then be mistaken for a new, empty one. The directories are synced
    // on every open, not only after creation, because an earlier process may have created or moved the files and exited
    // before it had synced them.
    for (const path of [folder, dirname(folder), dirname(dirname(folder))]) await disk.syncFolder(path);
    const legacySums = await undefinedIfPathMissing(disk.open(join(folder, LEGACY_SUMS_FILE), 'existing'));
    const legacyMarks = legacySums && marks.slice();
    const files = { data: await disk.open(data, 'existing', { hasCachedReads: true }), marks: marksFiles, legacySums };
    const blocks = new BlockFile(context, {
      data: files.data,
      checksums: await disk.open(join(folder, CHECKSUMS_FILE), 'existing'),
      epochs: marksFiles,
      isMarked: (region) => marksFiles.isMarked(region),
      legacyCheck: legacySums && ((region) => readLegacyChecksums(legacySums, region, legacyMarks![region] ?? 0)),
    });
    const stored = head && { head, marks, guessed };
    return new VolumeCopyFiles({ folder, fileId, disk, blocks }, files, { stored, legacyMarks });
  }

  /**
   * Reads the header of a copy that is not open. Returns undefined if the files are missing or new.
   * @throws VOLUME_DAMAGED.
   */
  static async headIn(disk: VolumeDisk, folder: string): Promise<VolumeCopyHeader | undefined> {
    return (await storedMarksIn(disk, folder))?.header?.head;
  }

  /** Whether the marks of a copy that is not open say that it has had data, but its data file is missing or empty. */
  static async hasLostDataIn(disk: VolumeDisk, folder: string): Promise<boolean> {
    const data = await undefinedIfPathMissing(disk.stat(join(folder, 'data')));
    if ((data?.bytes ?? 0) > 0) return false;
    const stored = await readMarksFiles(disk, folder).catch((error: unknown) => {
      if (!isKontikiError(error, 'VOLUME_DAMAGED')) throw error;
    });
    return (stored?.header?.head.syncedMark ?? 0) > 0;
  }

  /** Prepares the regions that are about to get their first mark, and preallocates the `fresh` ones. Writes to them wait. */
  initialize(marks: RegionMarks, fresh: readonly number[]): void {
    for (const [region] of marks) {
      if (this.#files.marks.isMarked(region)) continue;
      const turn = fresh.includes(region) ? this.#preallocating : undefined;
      // If this fails, the next write reports the error.
      const initialized = this.blocks.initialize(region, turn).catch(() => undefined);
      if (turn !== undefined) this.#preallocating = initialized;
    }
  }

  /** Calls `finished` when all earlier writes are durable, or else their checksums. */
  sync(what: 'data' | 'checksums', finished: Finished): void {
    const file = what === 'data' ? this.#files.data : this.blocks.checksumFile;
    file.sync((error) => finished(diskResultOf(error)));
  }

  /** Writes the header and the given region marks, and calls `finished` when both are durable. One call at a time. */
  writeMarks(head: VolumeCopyHeader, marks: RegionMarks, finished: Finished): void {
    if (this.#legacyMarks !== undefined) for (const [region] of marks) this.#legacyMarks[region] = 0;
    this.#files.marks.write(head, marks, (error) => finished(diskResultOf(error)));
  }

  async grow(bytes: number): Promise<void> {
    const path = join(this.folder, 'data');
    if ((await this.disk.stat(path)).bytes < bytes) await this.disk.truncate(path, bytes);
  }

  /** Returns the size of the data and its disk usage. `isGone` is true if the open file was deleted, replaced or emptied. */
  async measure(): Promise<{ bytes: number; usedBytes: number; isGone: boolean }> {
    const { bytes, usedBytes, identity } = await this.#files.data.stat();
    const named = await undefinedIfPathMissing(this.disk.stat(join(this.folder, 'data')));
    return { bytes, usedBytes, isGone: named?.identity !== identity || bytes === 0 };
  }

  async close(): Promise<void> {
    await this.blocks.close();
    await this.#files.marks.close();
    await this.#files.legacySums?.close();
  }
}

export const diskResultOf = (error: SystemError | null): VolumeDiskResult =>
  error === null ? {} : { error: diskErrorOf(error) };

async function createFiles(disk: VolumeDisk, folder: string, bytes: number): Promise<StoredMarks> {
  const data = join(folder, 'data');
  // If only the data file was lost, the other files describe content that is gone.
  for (const name of [...MARKS_FILES, LEGACY_SUMS_FILE]) await disk.remove(join(folder, name));
  await disk.syncFolder(folder);
  await disk.writeFile(data, '');
  await disk.truncate(data, bytes);
  // The metadata is created last, so its presence shows that the volume copy is complete.
  return await createMarksFiles(disk, folder);
}

/** Whether the files were copied or restored since the header was written. `origin` ends with the data file's id. */
export const isFromElsewhere = ({ origin }: VolumeCopyHeader, fileId: string): boolean =>
  origin?.endsWith(` ${fileId}`) === false;

/** Returns undefined if the data file is missing or was emptied, because the marks would then make zeros pass as data. */
async function storedMarksIn(disk: VolumeDisk, folder: string): Promise<StoredMarks | undefined> {
  const data = await undefinedIfPathMissing(disk.stat(join(folder, 'data')));
  const stored = data && (await readMarksFiles(disk, folder));
  return data?.bytes === 0 && (stored?.header?.head.syncedMark ?? 0) > 0 ? undefined : stored;
}
