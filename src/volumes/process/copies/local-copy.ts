/** A volume copy on this node. It performs on the copy's files the operations that replication/copy.ts decides on. */
import type { Clock } from '#src/base/ports/clock.ts';
import { decodeBlockChecksums, encodeBlockChecksums } from '#src/volumes/replication/block-checksums.ts';
import {
  type VolumeCopyDiskOperation,
  type VolumeCopyHeader,
  type VolumeCopyOutput,
  VolumeCopyProtocol,
} from '#src/volumes/replication/copy.ts';
import {
  type MessageFromVolumeCopy,
  type MessageToVolumeCopy,
  regionsOfByteRange,
  VOLUME_REGION_BYTES,
  type VolumeDiskResult,
} from '#src/volumes/replication/messages.ts';
import type { BlockWriteSink } from '../checksums/block-file.ts';
import type { ChecksumPageCache } from '../checksums/checksum-file.ts';
import { diskResultOf, isFromElsewhere, VolumeCopyFiles } from './copy-files.ts';
import { CopyStep } from './copy-step.ts';
import { CopyDamage } from '../checksums/damage.ts';
import { diskErrorOf } from '../file-io.ts';
import { legacyChecksumsOf } from '../checksums/legacy-checksums.ts';
import type { VolumeStoragePorts } from '../machine.ts';
import { VolumeCopyProgressFile } from './progress-file.ts';
import { releaseBuffer } from '../buffer-pool.ts';
import { BATCH_BYTES_MAX, BatchTimer } from '../links/batch-timer.ts';
import { ScrubSchedule } from '../checksums/scrub.ts';
import { VolumeCopySnapshotFiles } from '../snapshots/snapshot-files.ts';
import type { SnapshotHolders } from '../snapshots/snapshot-healing.ts';
import { CopySyncMeter } from './sync-meter.ts';
import { initializeMissingRegionMarks } from './unmarked-data.ts';

type Answer = (message: MessageFromVolumeCopy) => void;
type Finished = (result: VolumeDiskResult) => void;

/** The number of regions with known damage that a step of the scrub checks again. */
const RECHECKED_REGIONS = 8;
/**
 * The responses of a step wait for its sync, and so do those of all writes that finish meanwhile. A sync of more than this
 * takes long, and is therefore a call of its own.
 */
const STEP_SYNC_BYTES_MAX = 1024 * 1024;

type Write = Extract<VolumeCopyDiskOperation, { type: 'write' }>;

const originOf = (fileId: string, incarnation: string): string => `${incarnation} ${fileId}`;

export interface LocalVolumeCopyOptions {
  folder: string;
  bytes: number;
  /** Identifies the current incarnation of the node's data directory. */
  incarnation: string;
  checksumPages: ChecksumPageCache;
  holders: SnapshotHolders;
  /** Called when the report of the copy's damage, snapshots or pace may have changed. */
  changed: () => void;
  log: (message: string) => void;
}

type Parts = Pick<LocalVolumeCopy, 'files' | 'snapshots' | 'damage'> & { progress: VolumeCopyProgressFile };

export class LocalVolumeCopy {
  readonly files: VolumeCopyFiles;
  readonly snapshots: VolumeCopySnapshotFiles;
  readonly damage: CopyDamage;
  readonly syncMeter: CopySyncMeter;
  readonly #clock: Clock;
  readonly #copy: VolumeCopyProtocol;
  /** The newest link to each writer. */
  readonly #writerLinks = new Map<string, Answer>();
  readonly #progress: VolumeCopyProgressFile;
  readonly #scrubSchedule = new ScrubSchedule();
  #rechecks = 0;
  #isPumping = false;
  #isClosed = false;
  /** The unfinished work on the files, oldest first. */
  readonly #working = new Set<{ sinceMs: number }>();
  #idle: (() => void) | undefined;
  /** The writes and the sync that wait for the next step (copy-step.ts). */
  #next: { writes: Write[]; bytes: number; syncId: number | undefined } = { writes: [], bytes: 0, syncId: undefined };
  /** Whether something waits for the next step. */
  #isStepDue = false;
  readonly #stepTimer: BatchTimer;
  #unsyncedBytes = 0;

  private constructor(clock: Clock, parts: Parts, { bytes, incarnation, changed }: LocalVolumeCopyOptions) {
    const { files, progress } = parts;
    ({ files: this.files, snapshots: this.snapshots, damage: this.damage } = parts);
    this.#progress = progress;
    this.#clock = clock;
    this.syncMeter = new CopySyncMeter(clock, changed);
    this.#stepTimer = new BatchTimer(clock, () => this.#pump());
    const { stored } = files;
    this.#copy = new VolumeCopyProtocol({
      ...(stored && { stored }),
      progress: progress.stored,
      origin: originOf(files.fileId, incarnation),
      regions: Math.ceil(bytes / VOLUME_REGION_BYTES),
      bootId: files.disk.bootId(),
      nowMs: clock.monotonicMs(),
    });
    this.damage.isCounted = () => this.#copy.isReliable;
  }

  static async open(storage: VolumeStoragePorts, options: LocalVolumeCopyOptions): Promise<LocalVolumeCopy> {
    const { disk, clock, hashBlock } = storage;
    const { folder, bytes, checksumPages, holders, changed, log } = options;
    const damage = await CopyDamage.open(storage, folder, changed);
    const context = { disk, hashBlock, checksumPages, damage };
    const files = await VolumeCopyFiles.open(context, folder, bytes);
    if (files.stored !== undefined && isFromElsewhere(files.stored.head, files.fileId))
      await initializeMissingRegionMarks(files);
    const regions = Math.ceil(bytes / VOLUME_REGION_BYTES);
    const snapshots = await VolumeCopySnapshotFiles.open({ context, files, regions, holders, changed, log });
    const progress = await VolumeCopyProgressFile.open(disk, folder);
    if (progress.isDamaged) damage.noteRepairedFile();
    return new LocalVolumeCopy(clock, { files, snapshots, damage, progress }, options);
  }

  leaseEndMsOf(node: string): number {
    return this.#copy.leaseEndMsOf(node);
  }

  get head(): VolumeCopyHeader {
    return this.#copy.head;
  }

  get isMoved(): boolean {
    return this.#copy.isMoved;
  }

  /** How long the oldest operation of a writer has been waiting for the disk. */
  get stalledMs(): number {
    const [oldest] = this.#working;
    return oldest === undefined ? 0 : this.#clock.monotonicMs() - oldest.sinceMs;
  }

  set incarnation(incarnation: string) {
    this.#copy.origin = originOf(this.files.fileId, incarnation);
  }

  receive(from: string, message: MessageToVolumeCopy, answer: Answer): void {
    const { blocks } = this.files;
    // A repair arrives as a write, which first saves the block for the snapshots. They must not get the damaged block.
    if (message.type === 'write' && message.data !== undefined && blocks.damaged.hasAny)
      // If this fails, so does the write.
      blocks.heal(message.at, message.data).catch(() => undefined);
    this.#writerLinks.set(from, answer);
    this.#copy.receive(from, message, this.#clock.monotonicMs());
    this.#pump(message.type === 'write' && message.mayWait === true);
  }

  /** Begins the writes that wait for a flush. */
  hurry(): void {
    this.#pump();
  }

  async grow(bytes: number): Promise<void> {
    const regions = Math.ceil(bytes / VOLUME_REGION_BYTES);
    this.#copy.grow(regions);
    this.snapshots.grow(regions);
    await this.files.grow(bytes);
  }

  /** Closes the copy's files once all pending disk operations have finished. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#pump();
    if (this.#working.size > 0) await new Promise<void>((resolve) => (this.#idle = resolve));
    await this.snapshots.close();
    await this.files.close();
    await this.#progress.close();
    await this.damage.close();
  }

  /**
   * Runs the next step of the scrub. It verifies the regions that are due and some with known damage, in the volume and
   * in its snapshots. The writer repairs the volume, and a snapshot is repaired from another node that has it.
   */
  async scrub(): Promise<void> {
    const { blocks } = this.files;
    const damaged = this.damage.regions;
    const first = (this.#rechecks += RECHECKED_REGIONS) % Math.max(1, damaged.length);
    const rechecked = [...damaged.slice(first), ...damaged].slice(0, RECHECKED_REGIONS);
    const due = this.#scrubSchedule.due(this.#copy.marks, this.#clock.wallMs());
    for (const region of new Set([...rechecked, ...due])) {
      if (this.#isClosed || !this.#copy.isReliable) return;
      // An error is recorded as damage.
      await blocks.checksumsOf(region, false).catch(() => undefined);
      if (this.#isClosed) return;
      if (blocks.damaged.has(region)) this.#copy.damaged(region);
      this.#pump();
      await this.snapshots.scrub(region);
    }
  }

  /** Carries out what the protocol has decided. With `mayWait`, small writes wait for a flush to share their step. */
  #pump(mayWait = false): void {
    this.#isStepDue ||= !mayWait || this.#isClosed;
    // A response may trigger the next message synchronously.
    if (this.#isPumping) return;
    this.#isPumping = true;
    for (;;) {
      const { messages, work, progress } = this.#copy.take();
      if (messages.length === 0 && work.length === 0 && progress === undefined) {
        const { writes, bytes, syncId } = this.#next;
        if (writes.length === 0 && syncId === undefined) break;
        if (!this.#isStepDue && bytes < BATCH_BYTES_MAX && syncId === undefined) {
          this.#stepTimer.postpone();
          break;
        }
        this.#beginStep();
      }
      for (const one of work) this.#begin(one);
      if (progress === undefined) this.#send(messages);
      else {
        const ended = this.#track();
        this.#progress.write(progress, () => {
          this.#send(messages);
          ended();
        });
      }
    }
    this.#isStepDue = false;
    this.#isPumping = false;
  }

  #beginStep(): void {
    const { files } = this;
    const { writes, bytes } = this.#next;
    let { syncId } = this.#next;
    this.#next = { writes: [], bytes: 0, syncId: undefined };
    this.#stepTimer.cancel();
    this.#unsyncedBytes += bytes;
    const step = new CopyStep(files.disk);
    const ids = writes.filter((write) => this.#addWrite(step, write)).map(({ id }) => id);
    const isFlushed = syncId !== undefined || this.#copy.hasWaitingFlush;
    const hasSync = isFlushed && this.#unsyncedBytes <= STEP_SYNC_BYTES_MAX && files.disk.canSyncWithWrites();
    if (hasSync) syncId ??= this.#copy.syncAfter(ids);
    if (syncId !== undefined) {
      const finished = this.#finisherOf(syncId, this.syncMeter.begin());
      this.#unsyncedBytes = 0;
      if (hasSync) {
        ids.push(syncId);
        step.add([{ file: files.blocks.dataFile, isSync: true }], (error) => finished(diskResultOf(error)));
      } else files.sync('data', finished);
    }
    const progress = ids.length > 0 && this.#progress.isIdle ? this.#copy.progressAfter(ids) : undefined;
    step.begin(progress && this.#progress.beginWrite(progress), (report, hasProgress) => {
      const ended = this.#track();
      // The responses are taken together, since the stored progress is that of the whole step.
      this.#isPumping = true;
      report();
      if (progress !== undefined) this.#progress.endWrite(hasProgress);
      this.#isPumping = false;
      this.#pump();
      ended();
    });
  }

  /** Begins a write. Returns true if the step has all of it, and false if it first needs a lock, a read or a snapshot. */
  #addWrite(step: CopyStep, { id, at, data }: Write): boolean {
    const [first, last] = regionsOfByteRange(at, data.length);
    let isAdded = false;
    this.#write({ at, length: data.length, data }, this.#finisherOf(id), (calls, done) => {
      isAdded = true;
      step.add(calls, done);
    });
    return isAdded && first === last;
  }

  #send(messages: VolumeCopyOutput['messages']): void {
    for (const { to, message } of messages) this.#writerLinks.get(to)?.(message);
  }

  /** Counts work as unfinished until the returned function is called. */
  #track(): () => void {
    const work = { sinceMs: this.#clock.monotonicMs() };
    this.#working.add(work);
    return () => {
      this.#working.delete(work);
      if (this.#working.size === 0) this.#idle?.();
    };
  }

  #begin(work: VolumeCopyDiskOperation): void {
    if (work.type === 'write') {
      this.#next.writes.push(work);
      this.#next.bytes += work.data.length;
    } else if (work.type === 'sync') this.#next.syncId = work.id;
    else this.#carryOut(work, this.#finisherOf(work.id));
  }

  /** Counts an operation as unfinished, and returns the function that takes its result. */
  #finisherOf(id: number, timed?: () => void): Finished {
    const ended = this.#track();
    return (result) => {
      timed?.();
      this.#copy.finished(id, result, this.#clock.monotonicMs());
      this.#pump();
      ended();
    };
  }

  #write(
    write: { at: number; length: number; data?: Uint8Array; isLost?: boolean },
    finished: Finished,
    sink?: BlockWriteSink,
  ): void {
    const { blocks } = this.files;
    this.snapshots.beforeWrite(write, () => {
      if (write.isLost !== true) blocks.write(write, finished, sink);
      else
        blocks.lose(write.at, write.length).then(finished, (error: unknown) => finished({ error: diskErrorOf(error) }));
    });
  }

  #carryOut(work: Exclude<VolumeCopyDiskOperation, { type: 'write' | 'sync' }>, finished: Finished): void {
    const { files } = this;
    const { blocks } = files;
    const settle = (result: Promise<Uint8Array | void>): void =>
      void result.then(
        (data) => finished(data instanceof Uint8Array ? { data } : {}),
        (error: unknown) => finished({ error: diskErrorOf(error) }),
      );
    switch (work.type) {
      case 'zero':
        return this.#write(work, finished);
      case 'read':
        return blocks.read(work.at, work.length, finished);
      case 'syncChecksums':
        return files.sync('checksums', finished);
      case 'checksums':
        return settle(blocks.checksumsOf(work.at / VOLUME_REGION_BYTES, work.isQuick).then(encodeBlockChecksums));
      case 'adopt':
        return settle(blocks.adopt(work.at / VOLUME_REGION_BYTES, decodeBlockChecksums(work.data)));
      case 'rewrite':
        return settle(blocks.rewrite(work.region));
      case 'legacyChecksums':
        return blocks.read(work.at, work.length, ({ data, error }) => {
          const checksums = data && legacyChecksumsOf(data, work.isQuick);
          if (data !== undefined) releaseBuffer(data);
          finished(checksums === undefined ? { error: error! } : { data: checksums });
        });
      case 'writeMarks':
        files.initialize(work.marks, work.fresh);
        return this.snapshots.beforeMarks(work, (data) =>
          files.writeMarks(work.head, work.marks, (result) => {
            if (result.error === undefined) this.snapshots.noted(work.marks);
            finished(data === undefined ? result : { ...result, data });
          }),
        );
    }
  }
}
