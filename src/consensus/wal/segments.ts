/**
 * The files of the log: the segment being written, older ones, pre-written spares and the reserve.
 * Owns: every name in the log's directory except snapshots. `roll` and the writes may run concurrently with
 * `release` and `prepareSpare`, of which writer.ts lets one run at a time.
 * Imports: ports, std.
 *
 * Files are filled with zeros and synced before they are used, and used again when released: an
 * overwrite changes no metadata, which halves the time of a sync (docs: reference measurements).
 */
import type { DiskFile } from '#src/base/ports/disk.ts';
import { assert, Fault, isFault, messageOf } from '#src/base/fault.ts';
import {
  encodeHeader,
  encodeSlot,
  formatVersion,
  sectorBytes,
  segmentSeed,
  type SegmentHeader,
  type SnapshotRecord,
} from './format.ts';
import {
  isPartial,
  isSpare,
  reserveFile,
  segmentName,
  slotFile,
  spareName,
  temporarySuffix,
  unusedSuffix,
} from './names.ts';
import type { OpenPlace, Place } from './safeguards.ts';
import type { Entry, HardState, SnapshotMeta } from '#src/consensus/raft/types.ts';
import type { Hole } from './worn-file.ts';

/** How many spares are kept: as many as are used between two snapshots of a busy log (about 160 MB). Others are removed. */
const sparesMax = 10;
/** A small disk keeps fewer spares, since the log needs the space. */
const sparesMaxSmall = 1;
/** The end of each segment is for snapshot records only: a full disk then still takes the snapshot that frees it. */
const snapshotRoomBytes = 4096;
const zeros = new Uint8Array(256 * 1024);
/** A new file is synced in parts of this size: a sync of the log, or the end of the process, waits for no more than one part. */
const partBytes = 1024 * 1024;

export interface NextSegment {
  firstIndex: number;
  previousEnd: number;
  previousChain: number;
}

export class Segments {
  readonly #place: OpenPlace;
  readonly #segmentBytes: number;
  readonly #sparesMax: number;
  #list: FoundSegment[];
  #file: DiskFile | undefined;
  #slot: DiskFile | undefined;
  #slotWrites = 0;
  #spares: string[];
  #spareCount = 0;
  readonly #newest: Found['newest'];
  readonly #holes: Found['holes'];
  #hasReserve: boolean;
  #isEnding = false;
  #seed: { id: number; value: number } | undefined;

  constructor(
    place: OpenPlace,
    options: { segmentBytes: number; isSmallDisk: boolean; found: Found; names: string[] },
  ) {
    this.#sparesMax = options.isSmallDisk ? sparesMaxSmall : sparesMax;
    this.#place = place;
    this.#segmentBytes = options.segmentBytes;
    this.#list = options.found.segments;
    this.#newest = options.found.newest;
    this.#holes = options.found.holes;
    this.#spares = [];
    this.#hasReserve = options.names.includes(reserveFile);
  }

  get active(): FoundSegment {
    const active = this.#list.at(-1);
    assert(active !== undefined, 'the log has a segment to write on');
    return active;
  }

  /** The start value of the checksums in the segment that is being written. */
  get seed(): number {
    const { id } = this.active;
    if (this.#seed?.id !== id) this.#seed = { id, value: segmentSeed({ segmentId: id, ...this.#place }) };
    return this.#seed.value;
  }

  readonly firstBatchOffset = sectorBytes;
  /** Segments up to this id are not written any more, and are removed instead of used again. */
  #renewedUntil = 0;
  /** The space that a snapshot under way still needs on a small disk: the log makes no new files of it, and waits. */
  keptBytes = 0;

  /** The segment being written now holds an entry of this index. */
  noteEntry(index: number): void {
    this.active.maxIndex = Math.max(this.active.maxIndex, index);
  }

  /** Offset up to which the present segment may be filled. */
  roomFor(snapshot: boolean): number {
    if (this.#list.length === 0 || this.active.id <= this.#renewedUntil) return 0;
    return this.active.bytes - (snapshot ? 0 : Math.min(snapshotRoomBytes, this.#segmentBytes / 4));
  }

  get count(): number {
    return this.#list.length;
  }

  get file(): DiskFile {
    assert(this.#file !== undefined, 'the segment to write on is open');
    return this.#file;
  }

  /** Remove files that a stopped node has left unfinished, and open the files that are written. */
  async start(names: string[]): Promise<void> {
    const unused = names.filter((name) => isSpare(name) && name.endsWith(unusedSuffix));
    for (const name of names) {
      const isLeft = (isSpare(name) && !unused.includes(name)) || name.endsWith(temporarySuffix);
      if (isLeft) await this.#place.disk.remove(this.#path(name));
    }
    for (const name of unused) await this.#takeOver(name);
    // Only one snapshot is received at a time: more than one partial file is left of crashes, and the newest is not known.
    const partial = names.filter((name) => isPartial(name));
    if (partial.length > 1) for (const name of partial) await this.#place.disk.remove(this.#path(name));
    const known = new Set(this.#list.map(({ id }) => segmentName(id)));
    for (const name of names) {
      if (name.startsWith('segment-') && !known.has(name)) await this.#place.disk.remove(this.#path(name));
    }
    this.#slot = await this.#place.disk.open(this.#path(slotFile), { create: true });
    await this.#roomForNotes(this.#slot);
    if (this.#list.length > 0) {
      this.#file = await this.#place.disk.open(this.#path(segmentName(this.active.id)));
      // After kill -9 the kernel may hold data that was just read and believed, and that is not on the disk: it is made durable before it
      // is used. After a failed sync the kernel may even hold it as clean, and a sync alone would not write it (Rebello, ATC 2020).
      if (this.#newest.bytes.length > 0) await this.#file.write(this.#newest.offset, [this.#newest.bytes]);
      // A disk puts another sector in the place of a bad one when that is written.
      for (const { from, to } of this.#holes) await this.#file.write(from, [zeros.subarray(0, to - from)]);
      await this.#file.sync();
    }
    await this.#place.disk.syncDirectory(this.#place.directory);
  }

  /**
   * Begin a new segment with its first batch. It gets its name only when both are durable, so a
   * segment found at a start always holds at least one whole batch.
   */
  async roll(next: NextSegment, encode: (header: SegmentHeader) => Uint8Array[]): Promise<void> {
    const { disk, clusterId, nodeId } = this.#place;
    const segmentId = (this.#list.at(-1)?.id ?? 0) + 1;
    const previousId = segmentId - 1;
    const header: SegmentHeader = { version: formatVersion, segmentId, clusterId, nodeId, previousId, ...next };
    const batch = encode(header);
    const bytes = sectorBytes + batch.reduce((sum, chunk) => sum + chunk.length, 0);
    const spare = bytes <= this.#segmentBytes ? this.#spares.pop() : undefined;
    const from = spare ?? (await this.#makeFile(this.#spareFile(), Math.max(bytes, this.#segmentBytes)));
    const file = await disk.open(this.#path(from));
    try {
      await file.write(0, [encodeHeader(header), ...batch]);
      await file.sync();
      await disk.rename(this.#path(from), this.#path(segmentName(segmentId)));
      await this.#syncNewest();
    } catch (error) {
      // Where files are not overwritten in place (btrfs, a thin volume) the disk may be full even here. The log continues.
      await file.close();
      await disk.remove(this.#path(from));
      throw error;
    }
    await this.#file?.close();
    this.#file = file;
    this.#list.push({ id: segmentId, maxIndex: 0, bytes: Math.max(bytes, this.#segmentBytes) });
  }

  /**
   * A failure here ends the process, unlike that of an append: the next start may find this segment, and would then not look for what has
   * been written to the segment before it meanwhile.
   */
  async #syncNewest(): Promise<void> {
    const { disk, directory, safeguards } = this.#place;
    try {
      await safeguards.syncNames(disk, directory);
    } catch (error) {
      if (!isFault(error, 'DISK_FULL')) throw error;
      throw new Fault(
        'DISK_IO',
        `it is unknown whether a new log segment was created: ${error.message}`,
        'never',
        error,
      );
    }
  }

  /** Notes are written even if the disk is full: their two sectors exist from the beginning. */
  async #roomForNotes(slot: DiskFile): Promise<void> {
    const size = await slot.size();
    if (size >= 2 * sectorBytes) return;
    await this.#whenThereIsSpace('the notes of the log', () =>
      slot.write(size, [new Uint8Array(2 * sectorBytes - size)]),
    );
  }

  /**
   * Note that everything up to this batch is on the disk. The note is synced, since the power may go as well: without it the next start
   * takes damage in the newest batch for a torn tail.
   */
  async note(synced: { epoch: number; index: number }): Promise<void> {
    const at = (this.#slotWrites++ % 2) * sectorBytes;
    await this.#slot?.write(at, [encodeSlot(synced, slotSeed(this.#place))]);
    await this.#place.safeguards.syncNote(this.#slot);
  }

  /** Release the segments in front whose entries all are at or below `index`; some become spares. */
  async release(index: number): Promise<void> {
    const { disk, directory } = this.#place;
    const fresh: string[] = [];
    while (this.#list.length > 1 && (this.#list[0]?.maxIndex ?? 0) <= index) {
      const segment = this.#list.shift();
      if (segment === undefined) break;
      const path = this.#path(segmentName(segment.id));
      const isReused = segment.bytes === this.#segmentBytes && segment.id > this.#renewedUntil;
      if (isReused && this.#spares.length + fresh.length < this.#sparesMax) {
        const spare = this.#spareFile();
        await disk.rename(path, this.#path(spare));
        this.#place.mark?.('wal: segment used again');
        fresh.push(spare);
      } else {
        await disk.remove(path);
      }
    }
    // Before the new names are durable a file could come back under its old name, with other contents.
    await disk.syncDirectory(directory);
    this.#spares.push(...fresh);
    await this.fillReserve();
  }

  /** The next write begins a new segment in a new file: spares may hold what was in older segments. */
  async renew(): Promise<boolean> {
    const older = this.#spares;
    this.#spares = [];
    for (const name of older) await this.#place.disk.remove(this.#path(name));
    await this.prepareSpare();
    // Without a file that is ready the next write could fail for lack of space.
    if (this.#spares.length === 0 || this.#list.length === 0) return false;
    this.#renewedUntil = this.active.id;
    return true;
  }

  /** Have a spare ready before it is needed, so that rolling does not wait for it. */
  async prepareSpare(): Promise<void> {
    if (this.#spares.length > 0 || this.keptBytes > 0) return;
    await this.#whenThereIsSpace('a spare log file', async () => {
      this.#spares.push(await this.#makeFile(this.#spareFile(), this.#segmentBytes, { isForLater: true }));
    });
  }

  /** Make a reserve for a full disk: without it the snapshot that would free space could not be written. */
  async fillReserve(): Promise<void> {
    if (this.#hasReserve || this.keptBytes > 0) return;
    await this.#whenThereIsSpace('the reserve of the log', async () => {
      const filling = noise(Math.min(this.#segmentBytes, zeros.length));
      await this.#makeFile(reserveFile, this.#segmentBytes, { filling, isForLater: true });
      this.#hasReserve = true;
    });
  }

  /** The bytes of all files, with spares and reserve. */
  get bytes(): number {
    const prepared = (this.#spares.length + (this.#hasReserve ? 1 : 0)) * this.#segmentBytes;
    return this.#list.reduce((sum, { bytes }) => sum + bytes, prepared);
  }

  /** Give up spares and reserve. Returns whether that freed anything. */
  async freeReserve(): Promise<boolean> {
    const names = [...this.#spares, ...(this.#hasReserve ? [reserveFile] : [])];
    this.#spares = [];
    this.#hasReserve = false;
    for (const name of names) await this.#place.disk.remove(this.#path(name));
    return names.length > 0;
  }

  /** The log ends: files that are only made ready for later are given up. */
  end(): void {
    this.#isEnding = true;
  }

  /** `isOrderly`: nothing has failed, and nothing is under way. */
  async close({ isOrderly }: { isOrderly: boolean }): Promise<void> {
    const spares = this.#spares;
    // A snapshot that is being saved may still need space.
    this.#spares = [];
    const { disk } = this.#place;
    if (isOrderly) for (const name of spares) await disk.rename(this.#path(name), this.#path(name + unusedSuffix));
    await this.#slot?.close();
    await this.#file?.close();
  }

  /**
   * Take over a spare of the process before, if it is like those of this one. After a crash no spare is taken over: the beginning of the
   * next segment may have been written to it, and could be taken for a part of that segment one day.
   */
  async #takeOver(name: string): Promise<void> {
    const { disk } = this.#place;
    const file = await disk.open(this.#path(name));
    const bytes = await file.size();
    await file.close();
    if (bytes !== this.#segmentBytes || this.#spares.length >= this.#sparesMax) {
      await disk.remove(this.#path(name));
      return;
    }
    // It gets another name before it is used, so that the next start does not take it for an unused one.
    const spare = this.#spareFile();
    await disk.rename(this.#path(name), this.#path(spare));
    this.#place.mark?.('wal: spare of the last life used again');
    this.#spares.push(spare);
  }

  #path(name: string): string {
    return `${this.#place.directory}/${name}`;
  }

  #spareFile(): string {
    this.#spareCount += 1;
    return spareName(this.#spareCount);
  }

  /** Faults: those of the disk; WAL_CLOSED when the file is for later and the log ends. */
  async #makeFile(
    name: string,
    bytes: number,
    { filling = zeros, isForLater = false }: { filling?: Uint8Array; isForLater?: boolean } = {},
  ): Promise<string> {
    const { disk, directory } = this.#place;
    if (this.keptBytes > 0 && (await disk.freeBytes()) - bytes < this.keptBytes) {
      const message = `what is free is needed for the snapshot that will shorten the log; the log goes on after it`;
      throw new Fault('DISK_FULL', message, 'later');
    }
    const temporary = this.#path(name + temporarySuffix);
    await disk.remove(temporary);
    const file = await disk.open(temporary, { create: true });
    try {
      for (let at = 0; at < bytes; at += filling.length) {
        if (isForLater && this.#isEnding)
          throw new Fault('WAL_CLOSED', 'the log ends, and needs no more files', 'never');
        if (at > 0 && at % partBytes === 0) await file.sync();
        await file.write(at, [filling.subarray(0, Math.min(filling.length, bytes - at))]);
      }
      await file.sync();
    } catch (error) {
      await disk.remove(temporary);
      throw error;
    } finally {
      await file.close();
    }
    await disk.rename(temporary, this.#path(name));
    await disk.syncDirectory(directory);
    return name;
  }

  /** Do work that only improves things: a full disk is reported, and the log continues without it. */
  async #whenThereIsSpace(what: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (isFault(error, 'WAL_CLOSED')) return;
      if (!isFault(error, 'DISK_FULL')) throw error;
      this.#place.log.warn(`no space for ${what}`, { reason: messageOf(error) });
    }
  }
}

/** Noise by xorshift (Marsaglia 2003): file systems that compress (btrfs, ZFS) would reserve no space for zeros. */
function noise(bytes: number): Uint8Array {
  let state = 0x9e3779b9;
  const words = new Int32Array(Math.ceil(bytes / 4));
  for (let i = 0; i < words.length; i += 1) {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    words[i] = state;
  }
  return new Uint8Array(words.buffer, 0, bytes);
}

export interface FoundSegment {
  id: number;
  /** The highest index of an entry in it; 0 when it has none. */
  maxIndex: number;
  bytes: number;
}

export interface Found {
  hardState: HardState;
  snapshot: SnapshotRecord | undefined;
  /** The entries behind the snapshot, without a gap. */
  entries: Entry[];
  terms: LogTerms;
  /** The segments, oldest first; the last is written on. A new log has none. */
  segments: FoundSegment[];
  /** Where the next batch goes. */
  end: number;
  epoch: number;
  chain: number;
  /** The newest batch in the segment that is written on: the only one whose sync may have failed. */
  newest: { offset: number; bytes: Uint8Array };
  /** Places behind the end of the segment that is written on which cannot be read. They do not matter before they are written. */
  holes: readonly Hole[];
  /** The last batch was cut off, and was to go up to this entry. */
  cutOff: { index: number; term: number } | undefined;
}

export function slotSeed({ clusterId, nodeId }: Pick<Place, 'clusterId' | 'nodeId'>): number {
  return segmentSeed({ segmentId: 0, clusterId, nodeId });
}

/**
 * The terms of the log as runs, which take a few numbers for any length: the writer needs them of entries that it no longer holds.
 * Invariant: runs rise in index and in term.
 */
export class LogTerms {
  #runs: { index: number; term: number }[] = [];
  lastIndex = 0;

  copy(): LogTerms {
    const copied = new LogTerms();
    copied.#runs = this.#runs.slice();
    copied.lastIndex = this.lastIndex;
    return copied;
  }

  /** An entry at or below the last index replaces it and everything behind it. */
  append({ index, term }: Pick<Entry, 'index' | 'term'>): void {
    while (this.#runs.length > 0 && (this.#runs.at(-1)?.index ?? 0) >= index) this.#runs.pop();
    if (this.#runs.at(-1)?.term !== term) this.#runs.push({ index, term });
    this.lastIndex = index;
  }

  termAt(index: number): number | undefined {
    if (index > this.lastIndex) return undefined;
    return this.#runs.findLast((run) => run.index <= index)?.term;
  }

  /**
   * A snapshot replaces the log up to its index. The entries behind it are kept only when the log has the same entry there; otherwise they
   * belong to another history (Raft §7). Returns whether they were kept.
   */
  snapshot({ index, term }: Pick<SnapshotMeta, 'index' | 'term'>): boolean {
    const kept = this.termAt(index) === term;
    if (kept) {
      this.#runs = [{ index, term }, ...this.#runs.filter((run) => run.index > index)];
    } else {
      this.#runs = [{ index, term }];
      this.lastIndex = index;
    }
    return kept;
  }
}
