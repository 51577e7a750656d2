/**
 * The writing side of the log. It implements group commit, with one write and one sync at a time for everything that is
 * queued, and the order in which a snapshot replaces the entries that it covers.
 * Imports: ports, base.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { HardState, RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { WalBatchPart } from './batch.ts';
import { removeTornWriteMarker } from './doubt.ts';
import { DurableWalState, type ProjectedWalState, WalEndMarkerWriter } from './durable-log.ts';
import type { WalSnapshotRecord } from './format.ts';
import type { PartialSnapshot, SnapshotOffer, Wal, WalSnapshotReader, WalStats } from './interface.ts';
import { raftSnapshotFileName } from './names.ts';
import { clearWalRepairMarker, recordLostWalEntries } from './repair.ts';
import type { WalSegmentFiles, RecoveredWalContents } from './segments.ts';
import type { SnapshotChunks } from './snapshot-file.ts';
import type { WritableWalContext } from './safeguards.ts';
import { WalSnapshotFiles } from './snapshot-files.ts';

/** The maximum bytes of queued appends in one batch. A single larger append is written alone. */
const batchBytesMax = 8 * 1024 * 1024;
/**
 * Appends are rejected while more than this many bytes are queued, so that a disk that is slower than the network
 * cannot fill memory.
 */
const queueBytesMax = 64 * 1024 * 1024;

interface Request extends WalBatchPart {
  bytes: number;
  resolve: () => void;
  reject: (error: unknown) => void;
}

type State = { is: 'open' } | { is: 'closed' } | { is: 'failed'; cause: unknown };

export interface WalWriterOptions {
  context: WritableWalContext;
  segments: WalSegmentFiles;
  contents: RecoveredWalContents;
  clock: Clock | undefined;
  scarceBytes: number | undefined;
}

export class WalWriter implements Wal {
  readonly scarceBytes: number | undefined;
  readonly #context: WritableWalContext;
  readonly #segments: WalSegmentFiles;
  readonly #clock: Clock | undefined;
  #state: State = { is: 'open' };
  #queue: Request[] = [];
  #queuedBytes = 0;
  #running: Promise<void> | undefined;
  /** The chain of file maintenance tasks, which run one at a time, concurrently with appends. */
  #background: Promise<void> = Promise.resolve();
  /** The latest write of the repair marker for lost entries. These writes are chained so that they run in order. */
  #noted: Promise<void> = Promise.resolve();
  readonly #notes: WalEndMarkerWriter;
  readonly #files: WalSnapshotFiles;
  #savingSnapshot = false;

  readonly #durable: DurableWalState;
  /** The state that the log will have once the queue has been written. */
  #plan: ProjectedWalState;

  constructor({ context, segments, contents, clock, scarceBytes }: WalWriterOptions) {
    this.scarceBytes = scarceBytes;
    this.#context = context;
    this.#segments = segments;
    this.#clock = clock;
    this.#durable = new DurableWalState({ context, segments, contents, clock, onRoll: () => this.maintain() });
    this.#plan = this.#durable.plan();
    this.#files = new WalSnapshotFiles(context, (work) => this.#withReserve(work));
    this.#notes = new WalEndMarkerWriter({
      clock,
      log: context.log,
      host: {
        end: () => this.#durable.end,
        isIdle: () => this.#state.is === 'open' && this.#running === undefined,
        write: (end) => this.#segments.note(end),
      },
    });
  }

  get lastIndex(): number {
    return this.#plan.lastIndex;
  }

  get snapshotIndex(): number {
    return this.#plan.snapshotIndex;
  }

  get lastSyncMs(): number {
    return this.#durable.syncs.lastSyncMs;
  }

  stats(): WalStats {
    return {
      ...this.#durable.syncs,
      queuedBytes: this.#queuedBytes,
      segments: this.#segments.count,
      failed: this.#state.is === 'failed',
    };
  }

  /**
   * Writes the repair marker without waiting for other background work, because a restart before it is written would
   * forget the loss.
   */
  beginRepair(lost: { index: number; term: number }): Promise<void> {
    const noted = this.#noted.then(() => recordLostWalEntries(this.#context, lost));
    this.#noted = noted.catch((error: unknown) => this.#fail(error));
    return noted;
  }

  async endRepair(): Promise<void> {
    await this.#inBackground(async () => {
      await this.#noted;
      await clearWalRepairMarker(this.#context);
    });
  }

  async endDoubt(): Promise<void> {
    await this.#inBackground(() => removeTornWriteMarker(this.#context));
  }

  async append({ hardState, entries = [] }: { hardState?: HardState; entries?: RaftEntry[] }): Promise<void> {
    this.#checkOpen();
    if (hardState === undefined && entries.length === 0) return;
    const bytes = entries.reduce((sum, entry) => sum + entry.data.length, 0);
    if (this.#queuedBytes + bytes > queueBytesMax && this.#queue.length > 0) {
      const message = `${this.#queuedBytes} bytes wait for the disk, more than ${queueBytesMax}; slow down and try again`;
      throw new KontikiError('WAL_BUSY', message, 'later');
    }
    this.#plan.append(hardState, entries);
    await this.#enqueue({ hardState, entries, snapshot: undefined, bytes });
  }

  partialSnapshot(offer: SnapshotOffer): Promise<PartialSnapshot> {
    return this.#files.partial(offer);
  }

  async saveSnapshot(meta: SnapshotMeta, chunks: SnapshotChunks, offer?: SnapshotOffer): Promise<void> {
    this.#checkOpen();
    if (meta.index <= (this.#durable.snapshot?.meta.index ?? 0)) {
      this.#context.log.info('ignored a Raft snapshot that is not newer than the local one', { index: meta.index });
      for await (const chunk of chunks) void chunk; // Consume the stream anyway, so that any other reader of it gets all chunks.
      if (!this.#savingSnapshot) this.#segments.keptBytes = 0;
      return;
    }
    if (this.#savingSnapshot) throw new KontikiError('WAL_BUSY', 'another snapshot is being saved; try again', 'later');
    this.#savingSnapshot = true;
    try {
      const previous = this.#durable.snapshot?.file;
      const file = raftSnapshotFileName(meta);
      const isKept = this.#segments.keptBytes > 0;
      const facts = await this.#files.write(file, isKept ? this.#taken(chunks) : chunks, offer);
      const record = (): Promise<void> => this.#recordSnapshot({ meta, file, ...facts });
      await this.#context.safeguards.replaceSnapshot(record, async () => {
        await this.removeSnapshots(previous === undefined ? [] : [previous]);
        this.#checkOpen();
        await this.#inBackground(() => this.#segments.release(meta.index));
      });
    } finally {
      this.#segments.keptBytes = 0;
      this.#savingSnapshot = false;
    }
  }

  /** Removes the files of snapshots that the log's snapshot has replaced. */
  async removeSnapshots(files: readonly string[]): Promise<void> {
    await this.#writeAfterSnapshot();
    for (const file of files) await this.#files.remove(file);
  }

  /**
   * Writes one more batch after a snapshot's record, before anything that the snapshot replaces is deleted.
   *
   * A disk may lose its last write even after reporting it as durable, and to recovery that looks like a torn tail. If
   * that write were the snapshot's record, the log would refer to the previous snapshot again and need the old
   * segments. Had those been deleted, the node would have lost its whole state rather than one batch. With another
   * batch after it, the snapshot's record is no longer the last write (docs/developers/raft-traps.md A3.13).
   */
  async #writeAfterSnapshot(): Promise<void> {
    if (!this.#durable.endsWithSnapshot) return;
    this.#checkOpen();
    try {
      await this.#enqueue({ hardState: undefined, entries: [], snapshot: undefined, bytes: 0 });
    } catch (error) {
      // On a full disk, continue without the extra batch, because only the deletion can free space.
      if (!isKontikiError(error, 'DISK_FULL')) throw error;
    }
  }

  async openSnapshot(): Promise<WalSnapshotReader | undefined> {
    const { snapshot } = this.#durable;
    return snapshot === undefined ? undefined : this.#files.open(snapshot);
  }

  async spaceBytes(): Promise<number> {
    return (await this.#context.disk.freeBytes()) + this.#segments.bytes + (this.#durable.snapshot?.bytes ?? 0);
  }

  keepForSnapshot(bytes: number): void {
    this.#segments.keptBytes = bytes;
  }

  async *#taken(chunks: SnapshotChunks): AsyncGenerator<Uint8Array, void, void> {
    for await (const chunk of chunks) {
      yield chunk;
      this.#segments.keptBytes = Math.max(0, this.#segments.keptBytes - chunk.length);
    }
    this.#segments.keptBytes = 0;
  }

  async compact(index: number): Promise<void> {
    this.#checkOpen();
    const covered = Math.min(index, this.#durable.snapshot?.meta.index ?? 0);
    await this.#writeAfterSnapshot();
    await this.#inBackground(() => this.#segments.release(covered));
  }

  async renewFiles(): Promise<boolean> {
    this.#checkOpen();
    let isDone = false;
    await this.#inBackground(async () => {
      isDone = await this.#segments.renew();
    });
    return isDone;
  }

  async close(): Promise<void> {
    if (this.#state.is === 'closed') return;
    const failed = this.#state.is === 'failed';
    this.#state = { is: 'closed' };
    this.#segments.end();
    await this.#running;
    await this.#background;
    await this.#noted;
    await this.#notes.close({ isKnown: !failed });
    // Check again, because a write that was in flight may have failed in the meantime.
    await this.#segments.close({ isOrderly: !failed && !this.stats().failed });
  }

  /** Prepare in the background the files that a new segment and a full disk will need. */
  maintain(): void {
    const work = async (): Promise<void> => {
      await this.#segments.fillReserve();
      await this.#segments.prepareSpare();
    };
    void this.#inBackground(work).catch(() => undefined); // `#fail` has already recorded the error.
  }

  /**
   * Schedules an end marker for the log found at startup, which has been synced again. Later starts need that record,
   * since the next append may be a long time away.
   */
  noteStart(): void {
    if (this.#clock !== undefined) this.#notes.whenIdle();
  }

  #enqueue({ hardState, entries, snapshot, bytes }: Omit<Request, 'resolve' | 'reject'>): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#queue.push({ hardState, entries, snapshot, bytes, resolve, reject });
      this.#queuedBytes += bytes;
      this.#running ??= this.#run();
    });
  }

  async #run(): Promise<void> {
    // Start writing only after this turn's other callers have queued their appends, so that they share the first sync.
    await Promise.resolve();
    while (this.#queue.length > 0) await this.#commitNext();
    this.#running = undefined;
    if (this.#state.is === 'open') this.#notes.whenIdle();
  }

  async #commitNext(): Promise<void> {
    const requests = this.#take();
    try {
      await this.#durable.write(requests);
    } catch (error) {
      const rest = this.#queue;
      this.#queue = [];
      this.#queuedBytes = 0;
      this.#plan = this.#durable.plan();
      if (!isKontikiError(error, 'DISK_FULL')) this.#fail(error);
      else this.#context.mark?.('wal: append refused by a full disk');
      const reason = this.#state.is === 'failed' ? failedError(this.#state.cause) : error;
      for (const request of [...requests, ...rest]) request.reject(reason);
      return;
    }
    for (const request of requests) request.resolve();
  }

  #take(): Request[] {
    let count = 0;
    let bytes = 0;
    for (const request of this.#queue) {
      if (count > 0 && bytes + request.bytes > batchBytesMax) break;
      bytes += request.bytes;
      count += 1;
    }
    this.#queuedBytes -= bytes;
    return this.#queue.splice(0, count);
  }

  async #recordSnapshot(input: Omit<WalSnapshotRecord, 'keepsLog'>): Promise<void> {
    await this.#withReserve(async () => {
      this.#checkOpen();
      const held = this.#plan.lastIndex;
      const keepsLog = this.#plan.snapshot(input.meta);
      if (!keepsLog && held > 0) this.#context.mark?.('wal: log emptied by a snapshot from a leader');
      await this.#enqueue({ hardState: undefined, entries: [], snapshot: { ...input, keepsLog }, bytes: 0 });
    });
  }

  async #withReserve<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      if (!isKontikiError(error, 'DISK_FULL')) throw error;
      const freed = await this.#segments.freeReserve();
      if (freed) this.#context.mark?.('wal: reserve given up for a snapshot');
      if (freed) this.#context.log.warn('the disk is full; using the reserved space to save a Raft snapshot');
      // Retry even if there was no reserve to free: the disk-full error may have come from another part of the same
      // batch, which has been rejected by now.
      return await work();
    }
  }

  #inBackground(work: () => Promise<void>): Promise<void> {
    const done = this.#background.then(async () => {
      try {
        if (this.#state.is !== 'failed') await work();
      } catch (error) {
        this.#fail(error);
        throw error;
      }
    });
    this.#background = done.catch(() => undefined); // The next task learns of the failure from `#state`.
    return done;
  }

  /**
   * Puts the log into the failed state for good. A failed sync may have lost pages that the kernel now considers clean,
   * so a retry would falsely succeed (Rebello, ATC 2020).
   */
  #fail(cause: unknown): void {
    if (this.#state.is === 'failed') return;
    this.#state = { is: 'failed', cause };
    this.#context.mark?.('wal: log ended by a failed write or sync');
    // DISK_LOCKED is not reported as an error. It means that another process now holds the disk and writes the log, as
    // happens when the leader that held the disk is replaced.
    const isTaken = isKontikiError(cause, 'DISK_LOCKED');
    this.#context.log[isTaken ? 'info' : 'error']('the Raft log is no longer writable', {
      error: errorMessageOf(cause),
    });
  }

  #checkOpen(): void {
    if (this.#state.is === 'failed') throw failedError(this.#state.cause);
    if (this.#state.is === 'closed') throw new KontikiError('WAL_CLOSED', 'the log was closed', 'elsewhere');
  }
}

function failedError(cause: unknown): KontikiError {
  const message = `the log cannot be written any more: ${errorMessageOf(cause)}; restart this node, which reads the disk again`;
  return new KontikiError('WAL_FAILED', message, 'elsewhere', cause);
}
