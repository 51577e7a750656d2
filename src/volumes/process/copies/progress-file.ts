/**
 * The file `progress` next to a copy's data (`VolumeCopyProgress` in src/volumes/replication/copy.ts). It is written to the page cache
 * before each response, and never synced, because a second sync would double the time of a database's commit.
 *
 * The layout is a CRC-32 of the rest, the three numbers (f64), and the boot id padded with zeros. Little endian.
 */
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import type { VolumeDisk, VolumeFileHandle, VolumeFileWrite } from '#src/base/ports/volume-disk.ts';
import type { VolumeCopyProgress } from '#src/volumes/replication/copy.ts';
import { type SalvagedFile, salvageFile } from '../checksums/bad-sectors.ts';

const ACKNOWLEDGED_AT = 4;
const FLUSH_GENERATION_AT = 12;
const FLUSH_ID_AT = 20;
const BOOT_ID_AT = 28;
const FILE_BYTES = 96;

export class VolumeCopyProgressFile {
  /** The progress read from the file, or undefined if the file is new or torn. */
  readonly stored: VolumeCopyProgress | undefined;
  /** Whether the file had content that is no progress. */
  readonly isDamaged: boolean;
  readonly #disk: VolumeDisk;
  readonly #file: VolumeFileHandle;
  readonly #bytes: Buffer;
  #isWriting = false;
  /** What `#bytes` holds, and unless a write is running also the file. Undefined if that is not known. */
  #encoded: VolumeCopyProgress | undefined;
  /** The progress that the next write stores, with the callers that wait for it. */
  #next: { progress: VolumeCopyProgress; waiting: (() => void)[] } | undefined;

  private constructor(disk: VolumeDisk, file: VolumeFileHandle, found: SalvagedFile | undefined) {
    const bytes = Buffer.alloc(FILE_BYTES);
    found?.content.copy(bytes);
    const isValid = bytes.readUInt32LE(0) === crc32(bytes.subarray(ACKNOWLEDGED_AT));
    this.isDamaged = !isValid && (bytes.some((byte) => byte !== 0) || (found?.badBlocks.length ?? 0) > 0);
    this.#disk = disk;
    this.#file = file;
    this.#bytes = bytes;
    if (!isValid) return;
    this.stored = {
      acknowledged: bytes.readDoubleLE(ACKNOWLEDGED_AT),
      flushGeneration: bytes.readDoubleLE(FLUSH_GENERATION_AT),
      flushId: bytes.readDoubleLE(FLUSH_ID_AT),
      bootId: bytes.toString('utf8', BOOT_ID_AT).replaceAll('\0', ''),
    };
  }

  static async open(disk: VolumeDisk, folder: string): Promise<VolumeCopyProgressFile> {
    const path = join(folder, 'progress');
    const found = await salvageFile(disk, path);
    const progress = new VolumeCopyProgressFile(disk, await disk.open(path, 'any'), found);
    if (progress.isDamaged) await disk.truncate(path, 0);
    return progress;
  }

  /**
   * Calls `written` once this or a later progress is in the file. An outdated file costs at most a full comparison after
   * a restart of this process, so an error is ignored.
   */
  write(progress: VolumeCopyProgress, written: () => void): void {
    this.#next ??= { progress, waiting: [] };
    this.#next.progress = progress;
    this.#next.waiting.push(written);
    this.#writeNext();
  }

  /** Whether `beginWrite` may be called. */
  get isIdle(): boolean {
    return !this.#isWriting;
  }

  /** Returns the write that stores a progress, for a caller that adds it to its own. `endWrite` must follow. */
  beginWrite(progress: VolumeCopyProgress): VolumeFileWrite {
    const bytes = this.#bytes;
    this.#isWriting = true;
    if (progress.bootId !== this.#encoded?.bootId) bytes.fill(0, BOOT_ID_AT).write(progress.bootId, BOOT_ID_AT);
    bytes.writeDoubleLE(progress.acknowledged, ACKNOWLEDGED_AT);
    bytes.writeDoubleLE(progress.flushGeneration, FLUSH_GENERATION_AT);
    bytes.writeDoubleLE(progress.flushId, FLUSH_ID_AT);
    bytes.writeUInt32LE(crc32(bytes.subarray(ACKNOWLEDGED_AT)), 0);
    this.#encoded = { ...progress };
    return { file: this.#file, at: 0, data: bytes };
  }

  endWrite(isWritten: boolean): void {
    this.#isWriting = false;
    if (!isWritten) this.#encoded = undefined;
    this.#writeNext();
  }

  #writeNext(): void {
    if (this.#isWriting || this.#next === undefined) return;
    const { progress, waiting } = this.#next;
    this.#next = undefined;
    const notify = (): void => waiting.forEach((written) => written());
    // Each request raises the count, so the last flush is the same too.
    if (progress.acknowledged === this.#encoded?.acknowledged && progress.bootId === this.#encoded.bootId)
      return notify();
    this.#disk.write([this.beginWrite(progress)], (error) => {
      this.endWrite(error === null);
      notify();
    });
  }

  async close(): Promise<void> {
    await this.#file.close();
  }
}
