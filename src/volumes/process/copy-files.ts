/**
 * The files of one copy of a volume, in their own folder: `data`, a sparse file of the volume's size, and `marks`, the
 * metadata of replication/copy.ts.
 *
 * `marks` starts with two slots for the header, written alternately, so that a power cut leaves one intact. The mark of each
 * region follows as a little-endian 64-bit float.
 */
import { dirname, join } from 'node:path';
import { crc32 } from 'node:zlib';
import { assert, Fault } from '#src/base/fault.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { SystemError, VolumeDisk, VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import { type DiskError, regionsOfByteRange, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { undefinedIfPathMissing } from './folders.ts';
import type { VolumeStoragePorts } from './machine.ts';

/** A new region is preallocated with zeros, so that later syncs need not wait for the host file system's metadata. */
const ZEROS = Buffer.alloc(VOLUME_REGION_BYTES);
/**
 * Up to this size, a synchronous call to the page cache is faster than a round trip to another thread. This covers the
 * largest read that the kernel sends.
 */
const SHORT_READ_BYTES = 256 * 1024;
const SHORT_WRITE_BYTES = 64 * 1024;
/**
 * Two consecutive calls slower than this are assumed to have waited for the disk, so the next ones run in other
 * threads. A single slow call may only have waited for a CPU core, and threads would make that worse.
 */
const SLOW_MS = 1;
const SLOW_CALLS = 32;
/**
 * Syncs of up to SHORT_SYNC_BYTES also run synchronously if the fastest recent sync took less than this. A fast disk
 * finishes one before another thread would start.
 */
const SHORT_SYNC_MS = 0.5;
const SHORT_SYNC_BYTES = 256 * 1024;
const SYNCS = 8;

const SLOT_BYTES = 4096;
const SLOT_HEAD = 16;
const MARKS_AT = 2 * SLOT_BYTES;
const MARK_BYTES = 8;

/** Buffers of finished reads, for reuse. A new buffer for each read keeps V8's garbage collector busy. */
const spare: ArrayBufferLike[] = [];
const SPARE_BYTES_MAX = VOLUME_REGION_BYTES;
let spareBytes = 0;
/**
 * The buffers that this module allocated for reads. Only these may be reused, because the data of other read responses
 * is a slice of a buffer received on a link.
 */
const readBuffers = new WeakSet<ArrayBufferLike>();

function memoryFor(length: number): Buffer {
  const index = spare.findLastIndex(({ byteLength }) => byteLength >= length);
  if (index !== -1) {
    const [known] = spare.splice(index, 1);
    spareBytes -= known!.byteLength;
    return Buffer.from(known as ArrayBuffer, 0, length);
  }
  const made = Buffer.allocUnsafeSlow(length);
  readBuffers.add(made.buffer);
  return made;
}

/** Returns the buffer of a finished read to the pool. */
export function releaseReadBuffer({ buffer }: Uint8Array): void {
  if (!readBuffers.has(buffer)) return;
  spare.push(buffer);
  spareBytes += buffer.byteLength;
  while (spareBytes > SPARE_BYTES_MAX) spareBytes -= spare.shift()!.byteLength;
}

type Finished = (result: { data?: Uint8Array; error?: DiskError }) => void;

const errorOf = (error: SystemError): DiskError =>
  ['ENOSPC', 'EDQUOT'].includes(error.code ?? '') ? 'full' : 'failed';

export class VolumeCopyFiles<Head extends object = object> {
  readonly folder: string;
  readonly stored: { head: Head; marks: Float64Array } | undefined;
  readonly disk: VolumeDisk;
  readonly #clock: Clock;
  readonly #data: VolumeFileHandle;
  readonly #marks: VolumeFileHandle;
  #sequence: number;
  #isNoting = false;
  /** A second descriptor for the data, whose writes are durable when the call returns. */
  readonly #durable: VolumeFileHandle;
  /** Regions that are being zero-filled, with the writes that wait for them. */
  readonly #preparing = new Map<number, (() => void)[]>();
  /** The number of upcoming disk calls that will run in other threads because the disk was slow. */
  #slow = 0;
  #wasSlow = false;
  /** The durations of the most recent syncs, and the number of bytes written since the last sync. */
  readonly #syncsMs: number[] = [];
  #unsyncedBytes = 0;

  private constructor(
    { disk, clock, folder }: VolumeStoragePorts & { folder: string },
    files: Record<'data' | 'durable' | 'marks', VolumeFileHandle>,
    stored: Stored<Head> | undefined,
  ) {
    this.disk = disk;
    this.#clock = clock;
    this.folder = folder;
    this.#data = files.data;
    this.#durable = files.durable;
    this.#marks = files.marks;
    this.stored = stored;
    this.#sequence = stored?.sequence ?? 0;
  }

  /** Opens the files of a copy, creating them if they are missing. Faults: VOLUME_DAMAGED. */
  static async open<Head extends object>(
    { disk, clock }: VolumeStoragePorts,
    folder: string,
    bytes: number,
  ): Promise<VolumeCopyFiles<Head>> {
    await disk.makeFolder(folder);
    const data = join(folder, 'data');
    const marks = join(folder, 'marks');
    const content = await contentOf(disk, folder);
    if (content === undefined) {
      // The `marks` file is created last, so its presence shows that the volume copy is complete.
      await disk.writeFile(data, '');
      await disk.truncate(data, bytes);
      await disk.writeFile(`${marks}.new`, Buffer.alloc(MARKS_AT + (bytes / VOLUME_REGION_BYTES) * MARK_BYTES), {
        flush: true,
      });
      await disk.rename(`${marks}.new`, marks);
    } else if ((await disk.stat(data)).bytes < bytes) await disk.truncate(data, bytes);
    // The directory entries must be durable before the copy is used. Otherwise a power cut could remove the names of
    // files whose data was synced, and the copy would then be mistaken for a new, empty one. The directories are synced
    // on every open, not only after creation, because an earlier process may have created or moved the files and exited
    // before it had synced them.
    for (const path of [folder, dirname(folder), dirname(dirname(folder))]) await disk.syncFolder(path);
    const stored = content === undefined ? undefined : storedIn<Head>(content, folder);
    const files = {
      data: await disk.open(data, 'existing'),
      durable: await disk.open(data, 'durable'),
      marks: await disk.open(marks, 'existing'),
    };
    return new VolumeCopyFiles({ disk, clock, folder }, files, stored);
  }

  /**
   * Reads the header of a copy that is not open. Returns undefined if the files are missing or new. Faults:
   * VOLUME_DAMAGED.
   */
  static async headIn<Head extends object>(disk: VolumeDisk, folder: string): Promise<Head | undefined> {
    const content = await contentOf(disk, folder);
    return content && storedIn<Head>(content, folder)?.head;
  }

  read(at: number, length: number, finished: Finished): void {
    const data = memoryFor(length);
    if (this.#isShort(length, SHORT_READ_BYTES)) {
      const count = this.#timed(() => this.#data.readSync(data, at));
      // If the synchronous read was short, the asynchronous read below repeats it and reports any error.
      if (count === length) {
        finished({ data });
        return;
      }
    }
    this.#data.read(data, at, (error, count) => {
      if (error !== null) finished({ error: 'failed' });
      // A short read means that the range is past the end of a file that is about to grow.
      else finished({ data: count < length ? data.fill(0, count) : data });
    });
  }

  write(at: number, data: Uint8Array, finished: Finished): void {
    if (this.#preparing.size > 0) {
      const [first, last] = regionsOfByteRange(at, data.length);
      const waiting = this.#preparing.get(first) ?? this.#preparing.get(last);
      if (waiting !== undefined) {
        waiting.push(() => this.write(at, data, finished));
        return;
      }
    }
    this.#unsyncedBytes += data.length;
    // An all-zero region becomes a hole, so that a copy that is being filled takes no more space than its source.
    if (data.length === VOLUME_REGION_BYTES && ZEROS.equals(data) && this.#data.punchHole(at, data.length)) {
      finished({});
      return;
    }
    this.#writeShort(this.#data, data, at, finished);
  }

  /** Zeroes a range, and frees the space of the complete blocks in it. */
  zero(at: number, length: number, finished: Finished): void {
    if (this.#data.punchHole(at, length)) {
      finished({});
      return;
    }
    const part = Math.min(length, VOLUME_REGION_BYTES);
    this.write(at, ZEROS.subarray(0, part), (result) => {
      if (result.error !== undefined || part === length) finished(result);
      else this.zero(at + part, length - part, finished);
    });
  }

  #writeShort(file: VolumeFileHandle, data: Uint8Array, at: number, finished: Finished): void {
    const isShort = this.#isShort(data.length, SHORT_WRITE_BYTES);
    if (isShort && this.#timed(() => file.writeSync(data, at)) === data.length) finished({});
    else writeAll(file, data, at, finished);
  }

  #isShort(length: number, most: number): boolean {
    if (this.#slow > 0) this.#slow -= 1;
    return this.#slow === 0 && length <= most;
  }

  #timed(call: () => number): number | undefined {
    const start = this.#clock.monotonicMs();
    try {
      return call();
    } catch {
      return undefined;
    } finally {
      const isSlow = this.#clock.monotonicMs() - start > SLOW_MS;
      if (isSlow && this.#wasSlow) this.#slow = SLOW_CALLS;
      this.#wasSlow = isSlow;
    }
  }

  /** Preallocates regions that have no space yet, one at a time. Writes to them wait. */
  prepare(regions: readonly number[]): void {
    const isIdle = this.#preparing.size === 0;
    for (const region of regions) if (!this.#preparing.has(region)) this.#preparing.set(region, []);
    if (isIdle) this.#prepareNext();
  }

  #prepareNext(): void {
    const [region] = this.#preparing.keys();
    if (region === undefined) return;
    // If preallocation fails, the next write reports the error.
    this.#durable.write(ZEROS, region * VOLUME_REGION_BYTES, () => {
      const waiting = this.#preparing.get(region)!;
      this.#preparing.delete(region);
      for (const go of waiting) go();
      this.#prepareNext();
    });
  }

  /** Calls `finished` when all earlier writes are durable. */
  sync(finished: Finished): void {
    const bytes = this.#unsyncedBytes;
    this.#unsyncedBytes = 0;
    this.#syncFile(this.#data, bytes, finished);
  }

  #syncFile(file: VolumeFileHandle, bytes: number, finished: Finished): void {
    const start = this.#clock.monotonicMs();
    const ended = (error: SystemError | null): void => {
      if (bytes <= SHORT_SYNC_BYTES && this.#syncsMs.push(this.#clock.monotonicMs() - start) > SYNCS)
        this.#syncsMs.shift();
      finished(error === null ? {} : { error: errorOf(error) });
    };
    if (bytes > SHORT_SYNC_BYTES || Math.min(...this.#syncsMs) > SHORT_SYNC_MS) {
      file.sync(ended);
      return;
    }
    try {
      file.syncSync();
    } catch (error) {
      ended(error as SystemError);
      return;
    }
    ended(null);
  }

  /**
   * Writes the header and the given region marks, and calls `finished` when both are durable.
   *
   * The header alternates between two slots, each with a sequence number and a CRC, and a reader uses the valid slot
   * with the higher number. Only one slot may be written at a time, and the header must fit into its slot. A power cut
   * can then tear only the slot being written, and the other still holds the previous header. If two writes overlapped,
   * a power cut could tear both, and the copy would have to be rebuilt.
   */
  note(head: Head, marks: readonly (readonly [region: number, mark: number])[], finished: Finished): void {
    assert(!this.#isNoting, 'invariant: one slot of the header is written at a time');
    this.#isNoting = true;
    const noted: Finished = (result) => {
      this.#isNoting = false;
      finished(result);
    };
    const sequence = ++this.#sequence;
    const text = Buffer.from(JSON.stringify(head));
    assert(SLOT_HEAD + text.length <= SLOT_BYTES, 'invariant: a header of % bytes fits its slot', text.length);
    const place = Buffer.alloc(SLOT_HEAD + text.length);
    place.writeDoubleLE(sequence, 0);
    place.writeUInt32LE(text.length, 8);
    place.writeUInt32LE(crc32(text, sequence), 12);
    text.copy(place, SLOT_HEAD);
    const parts: [at: number, bytes: Buffer][] = [[(sequence % 2) * SLOT_BYTES, place], ...runsOf(marks)];
    let left = parts.length;
    let error: DiskError | undefined;
    const written: Finished = (result) => {
      error ??= result.error;
      left -= 1;
      if (left > 0) return;
      if (error !== undefined) noted({ error });
      else this.#syncFile(this.#marks, 0, noted);
    };
    for (const [at, bytes] of parts) this.#writeShort(this.#marks, bytes, at, written);
  }

  async grow(bytes: number): Promise<void> {
    const path = join(this.folder, 'data');
    if ((await this.disk.stat(path)).bytes < bytes) await this.disk.truncate(path, bytes);
  }

  /** Returns the size of the data and its disk usage. `isGone` is true if the open file was deleted or replaced. */
  async measure(): Promise<{ bytes: number; usedBytes: number; isGone: boolean }> {
    const { bytes, usedBytes, identity } = await this.#data.stat();
    const named = await undefinedIfPathMissing(this.disk.stat(join(this.folder, 'data')));
    return { bytes, usedBytes, isGone: named?.identity !== identity };
  }

  async close(): Promise<void> {
    await this.#data.close();
    await this.#durable.close();
    await this.#marks.close();
  }
}

interface Stored<Head> {
  head: Head;
  marks: Float64Array;
  sequence: number;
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

function writeAll(file: VolumeFileHandle, data: Uint8Array, at: number, finished: Finished): void {
  file.write(data, at, (error, count) => {
    if (error !== null) finished({ error: errorOf(error) });
    // After a short write, the remainder is written again, which also reports any error.
    else if (count < data.length) writeAll(file, data.subarray(count), at + count, finished);
    else finished({});
  });
}

/**
 * Reads `marks`. Returns undefined if the data file is missing, because the marks would then make zeros pass as valid
 * data.
 */
async function contentOf(disk: VolumeDisk, folder: string): Promise<Buffer | undefined> {
  if (!disk.exists(join(folder, 'data'))) return undefined;
  return await disk.readFile(join(folder, 'marks')).catch((error: SystemError) => {
    if (error.code !== 'ENOENT') throw error;
    return undefined;
  });
}

function storedIn<Head>(content: Buffer, folder: string): Stored<Head> | undefined {
  let newest: { head: Head; sequence: number } | undefined;
  for (const at of [0, SLOT_BYTES]) {
    const sequence = content.readDoubleLE(at);
    const length = content.readUInt32LE(at + 8);
    const text = content.subarray(at + SLOT_HEAD, at + SLOT_HEAD + length);
    if (sequence === 0 || length > SLOT_BYTES || crc32(text, sequence) !== content.readUInt32LE(at + 12)) continue;
    if (sequence > (newest?.sequence ?? 0)) newest = { head: JSON.parse(text.toString()) as Head, sequence };
  }
  const marks = new Float64Array(Math.floor((content.length - MARKS_AT) / MARK_BYTES));
  for (let region = 0; region < marks.length; region += 1)
    marks[region] = content.readDoubleLE(MARKS_AT + region * MARK_BYTES);
  if (newest === undefined) {
    if (content.every((byte) => byte === 0)) return undefined;
    throw new Fault('VOLUME_DAMAGED', `${join(folder, 'marks')} is damaged: the copy must be rebuilt`, 'elsewhere');
  }
  return { ...newest, marks };
}
