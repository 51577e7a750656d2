/** The disk of a custom core (core.ts): its records, of which a power cut keeps what was synced. */
import { isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import { chargeSimDisk } from '../disk.ts';
import { peerMessageBytes } from '../message-bytes.ts';

/** The retry delay after a write failed on a full disk. */
const FULL_MS = 100;

/**
 * The bytes that hold one record's number. The sector size is a multiple of this, so that a record is written
 * atomically.
 */
const RECORD_BYTES = 64;

/**
 * The records that a core has written, in order. The simulated disk decides which of them survive a power cut. The disk
 * holds only the record numbers; the records themselves stay in memory, which avoids encoding them.
 */
export class CoreJournal {
  readonly found: unknown[] = [];
  readonly #clock: Clock;
  readonly #file: DiskFile;
  readonly #records: unknown[];
  #waiting: { record: unknown; then: () => void }[] = [];
  #isWriting = false;
  /** The time at which the write in progress began. */
  sinceMs = Infinity;
  /** The number of records on disk. `#written` counts those written by this process. */
  #length = 0;
  #written = 0;
  readonly #disk: Disk;

  private constructor(file: DiskFile, { disk, records, clock }: { disk: Disk; records: unknown[]; clock: Clock }) {
    this.#disk = disk;
    this.#clock = clock;
    this.#file = file;
    this.#records = records;
  }

  static async open({ disk, records, clock }: { disk: Disk; records: unknown[]; clock: Clock }): Promise<CoreJournal> {
    const journal = new CoreJournal(await disk.open('journal', { create: true }), { disk, records, clock });
    await disk.syncDirectory('');
    const size = await journal.#file.size();
    const bytes = await journal.#file.read(0, size);
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    // Reading stops at the first record number that does not increase. Such a record is stale: an earlier process wrote
    // it after a record that was lost and has since been overwritten.
    for (let at = 0, last = 0; at + RECORD_BYTES <= bytes.length; at += RECORD_BYTES) {
      const number = view.getUint32(at);
      if (number <= last || number > records.length || view.getUint32(at + 4) !== ~number >>> 0) break;
      journal.found.push(records[number - 1]);
      last = number;
    }
    journal.#length = journal.found.length;
    return journal;
  }

  get isBusy(): boolean {
    return this.#isWriting || this.#waiting.length > 0;
  }

  add(record: unknown, then: () => void): void {
    this.#waiting.push({ record, then });
  }

  /** Writes all queued records with a single sync. */
  async flush(written: (count: number) => void): Promise<void> {
    if (this.#isWriting) return;
    this.#isWriting = true;
    while (this.#waiting.length > 0) {
      const lot = this.#waiting;
      this.#waiting = [];
      const records = lot.filter(({ record }) => record !== undefined);
      this.sinceMs = this.#clock.monotonicMs();
      if (records.length > 0) await this.#write(records.map(({ record }) => record));
      this.sinceMs = Infinity;
      for (const { then } of lot) then();
      this.#written += records.length;
      if (records.length > 0) written(this.#written);
    }
    this.#isWriting = false;
  }

  async #write(records: readonly unknown[]): Promise<void> {
    const bytes = new Uint8Array(records.length * RECORD_BYTES);
    const view = new DataView(bytes.buffer);
    for (const [i, record] of records.entries()) {
      const number = this.#records.push(record);
      view.setUint32(i * RECORD_BYTES, number);
      view.setUint32(i * RECORD_BYTES + 4, ~number >>> 0);
    }
    chargeSimDisk(this.#disk, this.#file.path, () => peerMessageBytes(records));
    for (;;) {
      try {
        await this.#file.write(this.#length * RECORD_BYTES, [bytes]);
        await this.#file.sync();
        this.#length += records.length;
        return;
      } catch (error) {
        if (!isKontikiError(error, 'DISK_FULL')) throw error;
        await new Promise<void>((resolve) => void this.#clock.after(FULL_MS, resolve));
      }
    }
  }
}
