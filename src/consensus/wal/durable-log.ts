/**
 * The on-disk write-ahead log. Each batch is written after the previous batch, or as the first batch of a new segment.
 */
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { HardState, RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';
import { assert, errorMessageOf } from '#src/base/errors.ts';
import type { WalBatchPart } from './batch.ts';
import {
  type EncodedWalBatch,
  encodeWalBatch,
  maxWalBatchBytes,
  type WalRecord,
  walSegmentCrcSeed,
  type WalSnapshotRecord,
} from './format.ts';
import type { WalStats } from './interface.ts';
import type { WalSegmentFiles, RecoveredWalContents, RaftLogTerms } from './segments.ts';
import type { WritableWalContext } from './safeguards.ts';

export class DurableWalState {
  readonly #context: WritableWalContext;
  readonly #segments: WalSegmentFiles;
  readonly #clock: Clock | undefined;
  readonly #onRoll: () => void;
  readonly #terms: RaftLogTerms;
  #hardState: HardState;
  #snapshot: WalSnapshotRecord | undefined;
  #epoch: number;
  /**
   * True if the snapshot's record may be in the newest batch, with no batch after it. See `#writeAfterSnapshot` in
   * writer.ts.
   */
  #endsWithSnapshot: boolean;
  #chain: number;
  /** The offset in the newest segment at which the next batch is written. */
  #end: number;
  #syncs = 0;
  #lastSyncMs = 0;
  #syncSinceMs: number | undefined;

  constructor(from: {
    context: WritableWalContext;
    segments: WalSegmentFiles;
    contents: RecoveredWalContents;
    clock: Clock | undefined;
    /** Called after a new segment was started. */
    onRoll: () => void;
  }) {
    const { context, segments, contents, clock, onRoll } = from;
    this.#context = context;
    this.#segments = segments;
    this.#clock = clock;
    this.#onRoll = onRoll;
    this.#terms = contents.terms;
    this.#hardState = contents.hardState;
    this.#snapshot = contents.snapshot;
    this.#epoch = contents.epoch;
    this.#endsWithSnapshot = contents.snapshot !== undefined;
    this.#chain = contents.chain;
    this.#end = contents.end;
  }

  get snapshot(): WalSnapshotRecord | undefined {
    return this.#snapshot;
  }

  get endsWithSnapshot(): boolean {
    return this.#endsWithSnapshot;
  }

  get end(): LogEnd {
    return { epoch: this.#epoch, index: this.#terms.lastIndex };
  }

  get syncs(): Pick<WalStats, 'lastSyncMs' | 'syncSinceMs' | 'syncs'> {
    return { lastSyncMs: this.#lastSyncMs, syncSinceMs: this.#syncSinceMs, syncs: this.#syncs };
  }

  /** Returns a `ProjectedWalState` that starts from the current on-disk state. */
  plan(): ProjectedWalState {
    const terms = this.#terms;
    const hardState = this.#hardState;
    const snapshotIndex = this.#snapshot?.meta.index ?? 0;
    return new ProjectedWalState({ terms, hardState, snapshotIndex });
  }

  /** Writes one batch, which is durable when this resolves. */
  async write(parts: readonly WalBatchPart[]): Promise<void> {
    const before = { hardState: this.#hardState, snapshot: this.#snapshot, lastIndex: this.#terms.lastIndex };
    const { records, hardState, snapshot } = this.#context.safeguards.recordsOf(parts, before);
    const epoch = this.#epoch + 1;
    const hasSnapshot = parts.some((part) => part.snapshot !== undefined);
    const room = this.#segments.roomFor(hasSnapshot);
    if (this.#end + maxWalBatchBytes(records) <= room) {
      const batch = encodeWalBatch(records, { seed: this.#segments.seed, epoch, previous: this.#chain });
      await this.#segments.file.write(this.#end, batch.chunks);
      await this.#timed(() => this.#context.safeguards.syncBatch(this.#segments.file, parts));
      this.#end += batch.bytes;
      this.#chain = batch.chain;
    } else {
      await this.#timed(() => this.#roll(records, { epoch, hasSnapshot }));
    }
    this.#epoch = epoch;
    this.#hardState = hardState;
    this.#endsWithSnapshot = snapshot !== this.#snapshot;
    this.#snapshot = snapshot;
    for (const record of records) {
      if (record.type === 'entry') this.#terms.append(record.entry);
      if (record.type === 'snapshot') this.#terms.snapshot(record.snapshot.meta);
      if (record.type === 'entry') this.#segments.noteEntry(record.entry.index);
    }
  }

  /**
   * Starts a new segment with these records. It first repeats the hard state and the snapshot record, so that older
   * segments are needed only for their entries.
   */
  async #roll(records: WalRecord[], { epoch, hasSnapshot }: { epoch: number; hasSnapshot: boolean }): Promise<void> {
    const repeated: WalRecord[] = [{ type: 'hardState', hardState: this.#hardState }];
    if (this.#snapshot !== undefined) {
      repeated.push({ type: 'snapshot', snapshot: { ...this.#snapshot, keepsLog: true } });
    }
    let batch: EncodedWalBatch | undefined;
    const next = { firstIndex: this.#terms.lastIndex + 1, previousEnd: this.#end, previousChain: this.#chain };
    await this.#segments.roll({ ...next, hasSnapshot }, (header) => {
      batch = encodeWalBatch([...repeated, ...records], {
        seed: walSegmentCrcSeed(header),
        epoch,
        previous: this.#chain,
      });
      return batch.chunks;
    });
    assert(batch !== undefined, 'a new segment begins with a batch');
    this.#end = this.#segments.firstBatchOffset + batch.bytes;
    this.#chain = batch.chain;
    this.#onRoll();
  }

  async #timed(work: () => Promise<void>): Promise<void> {
    const startedMs = this.#clock?.monotonicMs() ?? 0;
    this.#syncSinceMs = this.#clock === undefined ? undefined : startedMs;
    await work();
    this.#syncSinceMs = undefined;
    this.#lastSyncMs = (this.#clock?.monotonicMs() ?? 0) - startedMs;
    this.#syncs += 1;
  }
}

/** The state that the log will have once all queued writes are on disk. New entries are validated against it. */
export class ProjectedWalState {
  readonly #terms: RaftLogTerms;
  #hardState: HardState;
  #snapshotIndex: number;

  /** Starts from the current on-disk state. */
  constructor(durable: { terms: RaftLogTerms; hardState: HardState; snapshotIndex: number }) {
    this.#terms = durable.terms.copy();
    this.#hardState = durable.hardState;
    this.#snapshotIndex = durable.snapshotIndex;
  }

  get lastIndex(): number {
    return this.#terms.lastIndex;
  }

  /** The index of the newest snapshot; 0 when there is none. */
  get snapshotIndex(): number {
    return this.#snapshotIndex;
  }

  /**
   * Validates an append and adds it to the planned state of the log. Violating the asserted rules would silently lose
   * entries.
   */
  append(hardState: HardState | undefined, entries: readonly RaftEntry[]): void {
    let last = this.lastIndex;
    const [first] = entries;
    if (first !== undefined) {
      const floor = this.#snapshotIndex;
      assert(first.index <= last + 1, 'append at index % leaves a gap behind %', first.index, last);
      assert(first.index > floor, 'append at index % is not above the snapshot at %', first.index, floor);
      entries.forEach((entry, i) => {
        assert(entry.index === first.index + i, 'entry % stands where % is due', entry.index, first.index + i);
      });
      last = first.index + entries.length - 1;
    }
    if (hardState !== undefined) {
      const { currentTerm } = this.#hardState;
      assert(hardState.currentTerm >= currentTerm, 'term % is below %', hardState.currentTerm, currentTerm);
      assert(hardState.commitIndex <= last, 'commit index % is past the log end %', hardState.commitIndex, last);
      this.#hardState = hardState;
    }
    for (const entry of entries) this.#terms.append(entry);
  }

  /**
   * Adds a snapshot to the planned state of the log. Returns true if the entries after the snapshot are kept, because
   * the log has the snapshot's last entry.
   */
  snapshot(meta: SnapshotMeta): boolean {
    const keepsLog = this.#terms.snapshot(meta);
    this.#snapshotIndex = meta.index;
    const commitIndex = Math.max(this.#hardState.commitIndex, meta.index);
    this.#hardState = { ...this.#hardState, commitIndex };
    return keepsLog;
  }
}

/**
 * The idle time after which the log's end marker is written. It is long enough that a busy log writes no markers, and
 * short compared with a machine's uptime.
 */
const noteDelayMs = 50;
/** After this many consecutive failures, writing the end marker is retried at the longer interval. */
const quickNotesMax = 4;
const slowNoteDelayMs = 1000;

const NOT_NOTED: ProblemKind = {
  part: 'log-end',
  effect: "Damage to this node's newest write would be taken for a torn write, and the write dropped.",
  remedy: 'Check the disk and the kernel log.',
};

interface LogEnd {
  epoch: number;
  index: number;
}

interface EndNotesHost {
  end: () => LogEnd;
  isIdle: () => boolean;
  write: (end: LogEnd) => Promise<void>;
}

/**
 * Writes the end marker, which records the last synced batch outside the log.
 *
 * At recovery, an invalid last batch looks the same whether it was torn by a power failure or was synced, acknowledged
 * and damaged later. Only in the first case may it be dropped. Under load, a valid later batch proves that the earlier
 * one had been synced. But the newest batch of an idle log has no successor, possibly for a long time, so damage to it
 * would be mistaken for a torn tail and acknowledged entries would be dropped. The marker supplies the missing proof,
 * and is written only when no batch follows for a while.
 */
export class WalEndMarkerWriter {
  readonly #clock: Clock | undefined;
  readonly #log: Log;
  readonly #host: EndNotesHost;
  #writing: Promise<void> | undefined;
  #timer: Timer | undefined;
  #failures = 0;

  constructor(options: { clock: Clock | undefined; log: Log; host: EndNotesHost }) {
    this.#clock = options.clock;
    this.#log = options.log;
    this.#host = options.host;
  }

  /** Writes the end marker once nothing has been written for a while, or immediately if there is no clock. */
  whenIdle(): void {
    if (this.#clock === undefined) {
      this.#writing ??= this.#write();
      return;
    }
    const { epoch } = this.#host.end();
    this.#timer ??= this.#clock.after(this.#failures < quickNotesMax ? noteDelayMs : slowNoteDelayMs, () => {
      this.#timer = undefined;
      if (!this.#host.isIdle()) return;
      if (this.#host.end().epoch === epoch) this.#writing ??= this.#write();
      else this.whenIdle();
    });
  }

  /** Writes the final end marker, unless the log's end is unknown. */
  async close({ isKnown }: { isKnown: boolean }): Promise<void> {
    await this.#writing;
    if (isKnown) await this.#write();
    this.#timer?.cancel();
  }

  /**
   * Writes the end marker. It is written again if this attempt fails or a batch was written meanwhile, because the next
   * append may be a long time away.
   */
  async #write(): Promise<void> {
    const end = this.#host.end();
    try {
      await this.#host.write(end);
      if (this.#failures > 0) this.#log.problems.ended(NOT_NOTED);
      this.#failures = 0;
    } catch (error) {
      // This is not fatal. The marker only helps a later start distinguish damage from a torn tail; the log itself is
      // intact.
      if (this.#failures === 0)
        this.#log.warn('failed to record the end position of the Raft log', { error: errorMessageOf(error) });
      this.#log.problems.failed(NOT_NOTED, errorMessageOf(error));
      this.#failures += 1;
    }
    this.#writing = undefined;
    const isOutdated = this.#failures > 0 || this.#host.end().epoch !== end.epoch;
    if (isOutdated && this.#clock !== undefined && this.#host.isIdle()) this.whenIdle();
  }
}
