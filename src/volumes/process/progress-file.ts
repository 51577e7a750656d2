/**
 * The file `progress` next to a copy's data (`VolumeCopyProgress` in ../replication/copy.ts). It is written to the page cache
 * before each response, and never synced, because a second sync would double the time of a database's commit.
 *
 * The layout is a CRC-32 of the rest, the three numbers (f64), and the boot id padded with zeros. Little endian.
 */
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import type { VolumeDisk, VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import type { VolumeCopyProgress } from '#src/volumes/replication/copy.ts';

const ACKNOWLEDGED_AT = 4;
const FLUSH_GENERATION_AT = 12;
const FLUSH_ID_AT = 20;
const LIFE_AT = 28;
const FILE_BYTES = 96;

export class VolumeCopyProgressFile {
  /** The progress read from the file, or undefined if the file is new or torn. */
  readonly stored: VolumeCopyProgress | undefined;
  readonly #file: VolumeFileHandle;
  readonly #bytes = Buffer.alloc(FILE_BYTES);
  readonly #checked = this.#bytes.subarray(ACKNOWLEDGED_AT);
  #life: string | undefined;

  private constructor(file: VolumeFileHandle) {
    this.#file = file;
    const bytes = this.#bytes;
    if (file.readSync(bytes, 0) < FILE_BYTES || bytes.readUInt32LE(0) !== crc32(this.#checked)) return;
    this.stored = {
      acknowledged: bytes.readDoubleLE(ACKNOWLEDGED_AT),
      flushGeneration: bytes.readDoubleLE(FLUSH_GENERATION_AT),
      flushId: bytes.readDoubleLE(FLUSH_ID_AT),
      life: bytes.toString('utf8', LIFE_AT).replaceAll('\0', ''),
    };
  }

  static async open(disk: VolumeDisk, folder: string): Promise<VolumeCopyProgressFile> {
    return new VolumeCopyProgressFile(await disk.open(join(folder, 'progress'), 'any'));
  }

  write({ acknowledged, flushGeneration, flushId, life }: VolumeCopyProgress): void {
    const bytes = this.#bytes;
    if (life !== this.#life) bytes.fill(0, LIFE_AT).write(life, LIFE_AT);
    this.#life = life;
    bytes.writeDoubleLE(acknowledged, ACKNOWLEDGED_AT);
    bytes.writeDoubleLE(flushGeneration, FLUSH_GENERATION_AT);
    bytes.writeDoubleLE(flushId, FLUSH_ID_AT);
    bytes.writeUInt32LE(crc32(this.#checked), 0);
    try {
      this.#file.writeSync(bytes, 0);
    } catch {
      // An outdated progress file costs at most a full comparison after a restart of this process, so an error here
      // does not fail the write.
    }
  }

  async close(): Promise<void> {
    await this.#file.close();
  }
}
