/** A copy of a volume on this node: performs on its files what replication/copy.ts decides. */
import type { Clock } from '#src/base/ports/clock.ts';
import type { OpenFile, VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { Copy, type CopyHead } from '#src/volumes/replication/copy.ts';
import { type FromCopy, REGION_BYTES, type ToCopy } from '#src/volumes/replication/messages.ts';
import { CopyFiles, reuse } from './copy-files.ts';
import type { Storage } from './machine.ts';
import { SnapshotFiles } from './snapshot-files.ts';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';

type Answer = (message: FromCopy) => void;
type Result = Parameters<Copy['finished']>[1];

/** How many regions one scrub step examines until it finds one to read. Of those with checksums it reads only a fraction. */
const SCRUB_REGIONS = 256;
const CHECK_EVERY = 64;

export class LocalCopy {
  readonly files: CopyFiles<CopyHead>;
  readonly snapshots: SnapshotFiles;
  readonly #clock: Clock;
  readonly #copy: Copy;
  /** The newest link to each writer. */
  readonly #writerLinks = new Map<string, Answer>();
  readonly #sums: BlockSums;
  #nextCheck = 0;
  #checks = 1;
  #isPumping = false;
  #working = 0;
  #idle: (() => void) | undefined;

  private constructor(
    files: CopyFiles<CopyHead>,
    { sums, snapshots, clock }: { sums: BlockSums; snapshots: SnapshotFiles; clock: Clock },
    bytes: number,
  ) {
    this.files = files;
    this.snapshots = snapshots;
    this.#sums = sums;
    this.#clock = clock;
    const { stored } = files;
    this.#copy = new Copy({
      ...(stored && { stored }),
      regions: Math.ceil(bytes / REGION_BYTES),
      life: files.disk.bootId(),
      nowMs: this.#clock.monotonicMs(),
    });
  }

  static async open(
    storage: Storage,
    { folder, bytes }: { folder: string; bytes: number },
    log: (message: string) => void,
  ): Promise<LocalCopy> {
    const files = await CopyFiles.open<CopyHead>(storage, folder, bytes);
    const sums = await BlockSums.open(storage.disk, folder);
    const regions = Math.ceil(bytes / REGION_BYTES);
    const isRight = sums.isRight.bind(sums);
    const snapshots = await SnapshotFiles.open({ files, isRight, regions, log });
    return new LocalCopy(files, { sums, snapshots, clock: storage.clock }, bytes);
  }

  get head(): CopyHead {
    return this.#copy.head;
  }

  receive(from: string, message: ToCopy, answer: Answer): void {
    this.#writerLinks.set(from, answer);
    this.#copy.receive(from, message, this.#clock.monotonicMs());
    this.#pump();
  }

  async grow(bytes: number): Promise<void> {
    const regions = Math.ceil(bytes / REGION_BYTES);
    this.#copy.grow(regions);
    this.snapshots.grow(regions);
    await this.files.grow(bytes);
  }

  /** Resolves when all pending disk operations have finished. */
  async close(): Promise<void> {
    if (this.#working > 0) await new Promise<void>((resolve) => (this.#idle = resolve));
    await this.snapshots.close();
    await this.files.close();
    await this.#sums.close();
  }

  /** Damaged data is an error, and is never returned. */
  #read({ at, length }: { at: number; length: number }, finished: (result: Result) => void): void {
    this.files.read(at, length, (result) => {
      const isRight = result.data === undefined || this.#sums.isRight(at, result.data, this.#copy.marks);
      finished(isRight ? result : { error: 'damaged' });
    });
  }

  /**
   * The next step of a slow scrub: verifies a region that has checksums, or computes them for one that has none. Returns true
   * for the latter, since others may lack them too.
   */
  check(): boolean {
    const { marks } = this.#copy;
    for (let count = 0; count < SCRUB_REGIONS && count < marks.length; count += 1) {
      const region = this.#nextCheck;
      this.#nextCheck = (region + 1) % marks.length;
      if (!this.#copy.isSettled(region)) continue;
      const mark = marks[region]!;
      const isKnown = this.#sums.has(region, mark);
      if (isKnown && this.#checks++ % CHECK_EVERY !== 0) continue;
      this.#working += 1;
      this.files.read(region * REGION_BYTES, REGION_BYTES, ({ data }) => {
        this.#working -= 1;
        const isSame = marks === this.#copy.marks && marks[region] === mark;
        if (isSame && data !== undefined && !isKnown) this.#sums.set(region, mark, data);
        else if (isSame && (data === undefined || !this.#sums.isRight(region * REGION_BYTES, data, marks)))
          this.#copy.damaged(region);
        if (data !== undefined) reuse(data);
        this.#pump();
        if (this.#working === 0) this.#idle?.();
      });
      return !isKnown;
    }
    return false;
  }

  #pump(): void {
    // A response may trigger the next message synchronously.
    if (this.#isPumping) return;
    this.#isPumping = true;
    for (;;) {
      const { messages, work } = this.#copy.take();
      if (messages.length === 0 && work.length === 0) break;
      for (const one of work) {
        this.#working += 1;
        const finished = (result: Result): void => {
          this.#working -= 1;
          this.#copy.finished(one.id, result, this.#clock.monotonicMs());
          this.#pump();
          if (this.#working === 0) this.#idle?.();
        };
        if (one.type === 'write') this.files.write(one.at, one.data, finished);
        else if (one.type === 'zero') this.files.zero(one.at, one.length, finished);
        else if (one.type === 'read') this.#read(one, finished);
        else if (one.type === 'sync') this.files.sync(finished);
        else {
          this.files.prepare(one.fresh);
          this.snapshots.before(one, (data) =>
            this.files.note(one.head, one.marks, (result) => {
              if (result.error === undefined) this.snapshots.noted(one.marks);
              finished(data === undefined ? result : { ...result, data });
            }),
          );
        }
      }
      for (const { to, message } of messages) this.#writerLinks.get(to)?.(message);
    }
    this.#isPumping = false;
  }
}

const BLOCK_BYTES = 4096;
const SUMS_AT = 8;
const OWN_SUM_AT = SUMS_AT + (REGION_BYTES / BLOCK_BYTES) * 4;
const ENTRY_BYTES = OWN_SUM_AT + 4;

/**
 * Checksums of one copy's blocks, in the file `sums` beside its data. A region gets them when writes to it have stopped, so
 * writes cost nothing extra: its mark identifies the content they belong to, and any later write changes the mark
 * (replication/core.ts). From then on each read is verified, and a scrub rereads all regions in turn. Damaged data is fetched
 * from another copy.
 *
 * For each region: the mark (f64), a CRC-32 for each block of 4 KiB, and a CRC-32 of all that. Little endian.
 */
export class BlockSums {
  readonly #file: OpenFile;
  readonly #entry = Buffer.alloc(ENTRY_BYTES);
  /** The region whose checksums are in `#entry`. Caching 64 regions made random reads no faster. */
  #known = -1;

  private constructor(file: OpenFile) {
    this.#file = file;
  }

  static async open(disk: VolumeDisk, folder: string): Promise<BlockSums> {
    return new BlockSums(await disk.open(join(folder, 'sums'), 'any'));
  }

  async close(): Promise<void> {
    await this.#file.close();
  }

  /** Whether there are checksums for the region's content under this mark. */
  has(region: number, mark: number): boolean {
    const entry = this.#entry;
    if (mark === 0) return false;
    if (this.#known !== region) {
      this.#known = -1;
      if (this.#file.readSync(entry, region * ENTRY_BYTES) < ENTRY_BYTES) return false;
      // A power cut may have torn it.
      if (entry.readUInt32LE(OWN_SUM_AT) !== crc32(entry.subarray(0, OWN_SUM_AT))) return false;
      this.#known = region;
    }
    return entry.readDoubleLE(0) === mark;
  }

  /** False if a block differs from what was written. `marks` are those of all regions. */
  isRight(at: number, data: Uint8Array, marks: Float64Array): boolean {
    let region = -1;
    let hasSums = false;
    for (
      let from = Math.ceil(at / BLOCK_BYTES) * BLOCK_BYTES;
      from + BLOCK_BYTES <= at + data.length;
      from += BLOCK_BYTES
    ) {
      const next = Math.floor(from / REGION_BYTES);
      if (next !== region) hasSums = this.has((region = next), marks[region] ?? 0);
      if (!hasSums) {
        from = (region + 1) * REGION_BYTES - BLOCK_BYTES;
        continue;
      }
      const place = SUMS_AT + ((from % REGION_BYTES) / BLOCK_BYTES) * 4;
      if (crc32(data.subarray(from - at, from - at + BLOCK_BYTES)) !== this.#entry.readUInt32LE(place)) return false;
    }
    return true;
  }

  /** `data` is the entire region, which must not have been written meanwhile. */
  set(region: number, mark: number, data: Uint8Array): void {
    const entry = this.#entry.fill(0);
    this.#known = -1;
    entry.writeDoubleLE(mark);
    for (let at = 0; at + BLOCK_BYTES <= data.length; at += BLOCK_BYTES)
      entry.writeUInt32LE(crc32(data.subarray(at, at + BLOCK_BYTES)), SUMS_AT + (at / BLOCK_BYTES) * 4);
    entry.writeUInt32LE(crc32(entry.subarray(0, OWN_SUM_AT)), OWN_SUM_AT);
    this.#file.writeSync(entry, region * ENTRY_BYTES);
    this.#known = region;
  }
}
