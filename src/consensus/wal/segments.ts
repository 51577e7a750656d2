/**
 * Manages the log's files: the active segment, older segments, preallocated spares, and the reserve file.
 * Owns: every name in the log's directory except snapshots. `roll` and the writes may run concurrently with `release`
 * and `prepareSpare`, of which writer.ts runs only one at a time.
 * Imports: ports, base.
 *
 * Files are filled with zeros and synced before use, and are recycled when released. Overwriting changes no file
 * metadata, which halves the time of a sync (docs: reference measurements).
 */
import type { DiskFile } from '#src/base/ports/disk.ts';
import { assert, errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import {
  encodeSegmentHeader,
  encodeWalEndMarker,
  walFormatVersion,
  walSectorBytes,
  walSegmentCrcSeed,
  type WalSegmentHeader,
  type WalSnapshotRecord,
} from './format.ts';
import {
  isPartialSnapshotName,
  isSpareSegmentFileName,
  spareSegmentFileName,
  walTemporaryFileSuffix,
  unusedSpareSegmentSuffix,
  walEndMarkerFile,
  walSegmentFileName,
  walSpaceReserveFile,
} from './names.ts';
import type { WalContext, WritableWalContext } from './safeguards.ts';
import type { HardState, RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';

/**
 * The maximum number of spare files: as many as a busy log uses between two snapshots (about 160 MB). Further released
 * segments are deleted.
 */
const sparesMax = 10;
/** A small disk keeps fewer spares, since the log needs the space. */
const sparesMaxSmall = 1;
/**
 * The space at the end of each segment that is reserved for snapshot records, so that a full disk can still record the
 * snapshot that frees space.
 */
const snapshotRoomBytes = 4096;
const zeros = new Uint8Array(256 * 1024);
/** A new file is synced in parts of this size, so that a log sync or process exit waits for at most one part. */
const partBytes = 1024 * 1024;

export interface NextWalSegment {
  firstIndex: number;
  previousEnd: number;
  previousChain: number;
  /** True if the first batch records a new snapshot. */
  hasSnapshot: boolean;
}

export class WalSegmentFiles {
  readonly #context: WritableWalContext;
  readonly #segmentBytes: number;
  readonly #sparesMax: number;
  #list: RecoveredWalSegment[];
  #file: DiskFile | undefined;
  #slot: DiskFile | undefined;
  #slotWrites = 0;
  #spares: string[];
  #spareCount = 0;
  readonly #newest: RecoveredWalContents['newest'];
  readonly #toErase: RecoveredWalContents['toErase'];
  #hasReserve: boolean;
  #isEnding = false;
  #seed: { id: number; value: number } | undefined;

  constructor(
    context: WritableWalContext,
    options: { segmentBytes: number; isSmallDisk: boolean; contents: RecoveredWalContents; names: string[] },
  ) {
    this.#sparesMax = options.isSmallDisk ? sparesMaxSmall : sparesMax;
    this.#context = context;
    this.#segmentBytes = options.segmentBytes;
    this.#list = options.contents.segments;
    this.#newest = options.contents.newest;
    this.#toErase = options.contents.toErase;
    this.#spares = [];
    this.#hasReserve = options.names.includes(walSpaceReserveFile);
  }

  get active(): RecoveredWalSegment {
    const active = this.#list.at(-1);
    assert(active !== undefined, 'the log has a segment to write on');
    return active;
  }

  /** The checksum seed of the active segment. */
  get seed(): number {
    const { id } = this.active;
    if (this.#seed?.id !== id) this.#seed = { id, value: walSegmentCrcSeed({ segmentId: id, ...this.#context }) };
    return this.#seed.value;
  }

  readonly firstBatchOffset = walSectorBytes;
  /** Segments up to this id are no longer written, and are deleted instead of recycled. */
  #renewedUntil = 0;
  /**
   * The space that a snapshot in progress still needs on a small disk. The log creates no new files in that space, and
   * waits instead.
   */
  keptBytes = 0;

  /** Records that the active segment now contains an entry with this index. */
  noteEntry(index: number): void {
    this.active.maxIndex = Math.max(this.active.maxIndex, index);
  }

  /** Returns the offset up to which the active segment may be filled. */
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

  /** Removes the files that a stopped node left unfinished, and opens the files for writing. */
  async start(names: string[]): Promise<void> {
    const unused = names.filter((name) => isSpareSegmentFileName(name) && name.endsWith(unusedSpareSegmentSuffix));
    for (const name of names) {
      const isLeft = (isSpareSegmentFileName(name) && !unused.includes(name)) || name.endsWith(walTemporaryFileSuffix);
      if (isLeft) await this.#context.disk.remove(this.#path(name));
    }
    for (const name of unused) await this.#takeOver(name);
    // Only one snapshot is received at a time. Several partial files are leftovers of crashes, and it is unknown which
    // is the newest.
    const partial = names.filter((name) => isPartialSnapshotName(name));
    if (partial.length > 1) for (const name of partial) await this.#context.disk.remove(this.#path(name));
    const known = new Set(this.#list.map(({ id }) => walSegmentFileName(id)));
    for (const name of names) {
      if (name.startsWith('segment-') && !known.has(name)) await this.#context.disk.remove(this.#path(name));
    }
    this.#slot = await this.#context.disk.open(this.#path(walEndMarkerFile), { create: true });
    await this.#roomForNotes(this.#slot);
    if (this.#list.length > 0) {
      this.#file = await this.#context.disk.open(this.#path(walSegmentFileName(this.active.id)));
      // Rewrite and sync the newest batch before relying on it. After kill -9, recovery may have read that batch from
      // the page cache although it never reached the disk. The node would then acknowledge those entries, and a later
      // power failure would lose them. A sync alone is not enough: if the previous process's sync failed, the kernel
      // may have marked the pages as clean and would not write them again (Rebello, ATC 2020). Older batches need no
      // rewrite, because each was synced before the next one started.
      if (this.#newest.bytes.length > 0) await this.#file.write(this.#newest.offset, [this.#newest.bytes]);
      for (const { from, to } of this.#toErase) await this.#file.write(from, [zeros.subarray(0, to - from)]);
      await this.#file.sync();
    }
    await this.#context.disk.syncDirectory(this.#context.directory);
  }

  /**
   * Starts a new segment with its first batch.
   *
   * The header and the batch are written to a spare file and synced, and only then is the file renamed to its segment
   * name. So a segment found at startup always contains at least one complete batch, and recovery can treat a bad
   * header or first batch as damage rather than as a torn write. The directory is synced before this resolves.
   * Otherwise a power failure could undo the rename, and recovery would not find entries that had been acknowledged in
   * the new segment.
   */
  async roll(
    { hasSnapshot, ...next }: NextWalSegment,
    encode: (header: WalSegmentHeader) => Uint8Array[],
  ): Promise<void> {
    const { disk, clusterId, nodeId } = this.#context;
    const segmentId = (this.#list.at(-1)?.id ?? 0) + 1;
    const previousId = segmentId - 1;
    const header: WalSegmentHeader = { version: walFormatVersion, segmentId, clusterId, nodeId, previousId, ...next };
    const batch = encode(header);
    const neededBytes = walSectorBytes + batch.reduce((sum, chunk) => sum + chunk.length, 0);
    const spare = neededBytes <= this.#segmentBytes ? this.#spares.pop() : undefined;
    const { name: from, bytes } =
      spare === undefined
        ? await this.#makeSegmentFile(neededBytes, { hasSnapshot })
        : { name: spare, bytes: this.#segmentBytes };
    const file = await disk.open(this.#path(from));
    try {
      await file.write(0, [encodeSegmentHeader(header), ...batch]);
      await file.sync();
      await disk.rename(this.#path(from), this.#path(walSegmentFileName(segmentId)));
      await this.#syncNewest();
    } catch (error) {
      // On storage that does not overwrite in place (btrfs, a thin volume), the disk can be full even here. Remove the
      // file, and the log continues.
      await file.close();
      await disk.remove(this.#path(from));
      throw error;
    }
    await this.#file?.close();
    this.#file = file;
    this.#list.push({ id: segmentId, maxIndex: 0, bytes });
  }

  /**
   * Creates the file for a new segment. Once a snapshot has used part of the reserve, the rest is less than a segment.
   * Its record then gets a segment of just its own size, because no space is freed until that record is written.
   */
  async #makeSegmentFile(
    neededBytes: number,
    { hasSnapshot }: { hasSnapshot: boolean },
  ): Promise<{ name: string; bytes: number }> {
    const name = this.#spareFile();
    const bytes = Math.max(neededBytes, this.#segmentBytes);
    try {
      return { name: await this.#makeFile(name, bytes), bytes };
    } catch (error) {
      if (!isKontikiError(error, 'DISK_FULL') || !hasSnapshot || this.#hasReserve) throw error;
      return { name: await this.#makeFile(name, neededBytes), bytes: neededBytes };
    }
  }

  /**
   * Syncs the directory after a new segment was renamed. Unlike for an append, a full disk is fatal here: the next
   * start may find the new segment, and would then ignore anything written to the previous segment in the meantime.
   */
  async #syncNewest(): Promise<void> {
    const { disk, directory, safeguards } = this.#context;
    try {
      await safeguards.syncNames(disk, directory);
    } catch (error) {
      if (!isKontikiError(error, 'DISK_FULL')) throw error;
      throw new KontikiError(
        'DISK_IO',
        `it is unknown whether a new log segment was created: ${error.message}`,
        'never',
        error,
      );
    }
  }

  /** Preallocates the end marker's two sectors, so that it can be written even when the disk is full. */
  async #roomForNotes(slot: DiskFile): Promise<void> {
    const size = await slot.size();
    if (size >= 2 * walSectorBytes) return;
    await this.#whenThereIsSpace('the metadata files of the Raft log', () =>
      slot.write(size, [new Uint8Array(2 * walSectorBytes - size)]),
    );
  }

  /**
   * Writes the end marker, which says that everything up to this batch is on disk. The marker is synced, because after
   * a power failure without it, the next start would mistake damage in the newest batch for a torn tail.
   */
  async note(synced: { epoch: number; index: number }): Promise<void> {
    const at = (this.#slotWrites++ % 2) * walSectorBytes;
    await this.#slot?.write(at, [encodeWalEndMarker(synced, walEndMarkerCrcSeed(this.#context))]);
    await this.#context.safeguards.syncNote(this.#slot);
  }

  /**
   * Releases the oldest segments whose entries are all at or below `index`. Some become spares, and the rest are
   * deleted.
   */
  async release(index: number): Promise<void> {
    const { disk, directory } = this.#context;
    const fresh: string[] = [];
    while (this.#list.length > 1 && (this.#list[0]?.maxIndex ?? 0) <= index) {
      const segment = this.#list.shift();
      if (segment === undefined) break;
      const path = this.#path(walSegmentFileName(segment.id));
      const isReused = segment.bytes === this.#segmentBytes && segment.id > this.#renewedUntil;
      if (isReused && this.#spares.length + fresh.length < this.#sparesMax) {
        const spare = this.#spareFile();
        await disk.rename(path, this.#path(spare));
        this.#context.mark?.('wal: segment used again');
        fresh.push(spare);
      } else {
        await disk.remove(path);
      }
    }
    // Sync the renames before reusing the files, or after a crash a file could reappear under its old name with new
    // contents.
    await disk.syncDirectory(directory);
    this.#spares.push(...fresh);
    await this.fillReserve();
  }

  /**
   * Makes the next write start a new segment in a new file. Existing spares are deleted, because they may contain data
   * of older segments.
   */
  async renew(): Promise<boolean> {
    const older = this.#spares;
    this.#spares = [];
    for (const name of older) await this.#context.disk.remove(this.#path(name));
    await this.prepareSpare();
    // Give up if no spare could be prepared, because the next write could then fail for lack of space.
    if (this.#spares.length === 0 || this.#list.length === 0) return false;
    this.#renewedUntil = this.active.id;
    return true;
  }

  /** Prepares a spare file in advance, so that starting a new segment does not wait for one. */
  async prepareSpare(): Promise<void> {
    if (this.#spares.length > 0 || this.keptBytes > 0) return;
    await this.#whenThereIsSpace('preallocating the next Raft log segment', async () => {
      this.#spares.push(await this.#makeFile(this.#spareFile(), this.#segmentBytes, { isForLater: true }));
    });
  }

  /**
   * Creates the reserve file, which is deleted when the disk is full. Without it, the snapshot that would free space
   * could not be written.
   */
  async fillReserve(): Promise<void> {
    if (this.#hasReserve || this.keptBytes > 0) return;
    await this.#whenThereIsSpace('the emergency reserve file of the Raft log', async () => {
      const filling = noise(Math.min(this.#segmentBytes, zeros.length));
      await this.#makeFile(walSpaceReserveFile, this.#segmentBytes, { filling, isForLater: true });
      this.#hasReserve = true;
    });
  }

  /** The total size of the log's files, including spares and the reserve. */
  get bytes(): number {
    const prepared = (this.#spares.length + (this.#hasReserve ? 1 : 0)) * this.#segmentBytes;
    return this.#list.reduce((sum, { bytes }) => sum + bytes, prepared);
  }

  /** Deletes the spares and the reserve file. Returns whether that freed anything. */
  async freeReserve(): Promise<boolean> {
    const names = [...this.#spares, ...(this.#hasReserve ? [walSpaceReserveFile] : [])];
    this.#spares = [];
    this.#hasReserve = false;
    for (const name of names) await this.#context.disk.remove(this.#path(name));
    return names.length > 0;
  }

  /** Signals that the log is closing, which aborts the preparation of spare and reserve files. */
  end(): void {
    this.#isEnding = true;
  }

  /**
   * Closes the files. `isOrderly` means that nothing has failed and nothing is in progress, so the spares can be kept
   * for the next start.
   */
  async close({ isOrderly }: { isOrderly: boolean }): Promise<void> {
    const spares = this.#spares;
    // Forget the spares first, because a snapshot that is still being saved may try to free space.
    this.#spares = [];
    const { disk } = this.#context;
    if (isOrderly)
      for (const name of spares) await disk.rename(this.#path(name), this.#path(name + unusedSpareSegmentSuffix));
    await this.#slot?.close();
    await this.#file?.close();
  }

  /**
   * Reuses a spare from the previous process if it has the right size. After a crash no spare is reused: the start of
   * the next segment may have been written to it, and could later be mistaken for part of that segment.
   */
  async #takeOver(name: string): Promise<void> {
    const { disk } = this.#context;
    const file = await disk.open(this.#path(name));
    const bytes = await file.size();
    await file.close();
    if (bytes !== this.#segmentBytes || this.#spares.length >= this.#sparesMax) {
      await disk.remove(this.#path(name));
      return;
    }
    // Rename the spare before using it, so that the next start does not treat it as unused.
    const spare = this.#spareFile();
    await disk.rename(this.#path(name), this.#path(spare));
    this.#context.mark?.('wal: spare of the last life used again');
    this.#spares.push(spare);
  }

  #path(name: string): string {
    return `${this.#context.directory}/${name}`;
  }

  #spareFile(): string {
    this.#spareCount += 1;
    return spareSegmentFileName(this.#spareCount);
  }

  /**
   * Creates a preallocated, synced file.
   * @throws those of the disk; WAL_CLOSED if the file is only for later use and the log is closing.
   */
  async #makeFile(
    name: string,
    bytes: number,
    { filling = zeros, isForLater = false }: { filling?: Uint8Array; isForLater?: boolean } = {},
  ): Promise<string> {
    const { disk, directory } = this.#context;
    if (this.keptBytes > 0 && (await disk.freeBytes()) - bytes < this.keptBytes) {
      const message = `what is free is needed for the snapshot that will shorten the log; the log goes on after it`;
      throw new KontikiError('DISK_FULL', message, 'later');
    }
    const temporary = this.#path(name + walTemporaryFileSuffix);
    await disk.remove(temporary);
    const file = await disk.open(temporary, { create: true });
    try {
      for (let at = 0; at < bytes; at += filling.length) {
        if (isForLater && this.#isEnding)
          throw new KontikiError('WAL_CLOSED', 'the log ends, and needs no more files', 'never');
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

  /** Runs optional work. If the disk is full, a warning is logged and the log continues without it. */
  async #whenThereIsSpace(what: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (isKontikiError(error, 'WAL_CLOSED')) return;
      if (!isKontikiError(error, 'DISK_FULL')) throw error;
      this.#context.log.warn(`no disk space for ${what}`, { error: errorMessageOf(error) });
    }
  }
}

/**
 * Generates incompressible bytes with xorshift (Marsaglia 2003). Compressing file systems (btrfs, ZFS) would reserve no
 * space for zeros.
 */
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

export interface RecoveredWalSegment {
  id: number;
  /** The highest entry index in the segment, or 0 if it has no entries. */
  maxIndex: number;
  bytes: number;
}

export interface RecoveredWalContents {
  hardState: HardState;
  snapshot: WalSnapshotRecord | undefined;
  /** The contiguous entries after the snapshot. */
  entries: RaftEntry[];
  terms: RaftLogTerms;
  /** The segments, oldest first; the last is the active one. A new log has none. */
  segments: RecoveredWalSegment[];
  /** The offset in the active segment at which the next batch is written. */
  end: number;
  epoch: number;
  chain: number;
  /** The newest batch in the active segment, which is the only batch whose sync may have failed. */
  newest: { offset: number; bytes: Uint8Array };
  /**
   * The ranges after the last batch in the active segment that are zeroed before the next write: unreadable sectors,
   * which a disk remaps when they are written, and the leftovers of torn batches.
   */
  toErase: readonly { from: number; to: number }[];
  /** The last entry that the final batch was meant to contain, if that batch was torn. */
  cutOff: { index: number; term: number } | undefined;
}

export function walEndMarkerCrcSeed({ clusterId, nodeId }: Pick<WalContext, 'clusterId' | 'nodeId'>): number {
  return walSegmentCrcSeed({ segmentId: 0, clusterId, nodeId });
}

/**
 * The terms of the log's entries, run-length encoded so that a log of any length takes a few numbers. The writer needs
 * the terms of entries that it no longer holds.
 * Invariant: runs increase in index and in term.
 */
export class RaftLogTerms {
  #runs: { index: number; term: number }[] = [];
  lastIndex = 0;

  copy(): RaftLogTerms {
    const copied = new RaftLogTerms();
    copied.#runs = this.#runs.slice();
    copied.lastIndex = this.lastIndex;
    return copied;
  }

  /** Adds an entry. An entry at or below the last index replaces the entry there and all later ones. */
  append({ index, term }: Pick<RaftEntry, 'index' | 'term'>): void {
    while (this.#runs.length > 0 && (this.#runs.at(-1)?.index ?? 0) >= index) this.#runs.pop();
    if (this.#runs.at(-1)?.term !== term) this.#runs.push({ index, term });
    this.lastIndex = index;
  }

  termAt(index: number): number | undefined {
    if (index > this.lastIndex) return undefined;
    return this.#runs.findLast((run) => run.index <= index)?.term;
  }

  /**
   * Replaces the log up to a snapshot's index. Later entries are kept only if the log has the snapshot's last entry;
   * otherwise they belong to a conflicting history (Raft §7). Returns whether they were kept.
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
