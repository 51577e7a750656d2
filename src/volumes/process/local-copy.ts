/** A volume copy on this node. It performs on the copy's files the operations that replication/copy.ts decides on. */
import { join } from 'node:path';
import type { Clock } from '#src/base/ports/clock.ts';
import {
  type VolumeCopyDiskOperation,
  type VolumeCopyHeader,
  VolumeCopyProtocol,
} from '#src/volumes/replication/copy.ts';
import {
  type MessageFromVolumeCopy,
  type MessageToVolumeCopy,
  VOLUME_REGION_BYTES,
} from '#src/volumes/replication/messages.ts';
import { BlockChecksumFile, blockComparisonHashes, blockCrcs } from './block-sums.ts';
import { releaseReadBuffer, VolumeCopyFiles } from './copy-files.ts';
import type { VolumeStoragePorts } from './machine.ts';
import { VolumeCopyProgressFile } from './progress-file.ts';
import { VolumeCopySnapshotFiles } from './snapshot-files.ts';
import { initializeMissingRegionMarks } from './unmarked-data.ts';

type Answer = (message: MessageFromVolumeCopy) => void;
type Result = Parameters<VolumeCopyProtocol['finished']>[1];

/**
 * The maximum number of regions that one scrub step examines to find a region to read. Of the regions that already have
 * checksums, each scrub pass reads only one in CHECK_EVERY.
 */
const SCRUB_REGIONS = 256;
const CHECK_EVERY = 64;

const originOf = (fileId: string, incarnation: string): string => `${incarnation} ${fileId}`;

export class LocalVolumeCopy {
  readonly files: VolumeCopyFiles<VolumeCopyHeader>;
  readonly snapshots: VolumeCopySnapshotFiles;
  readonly #clock: Clock;
  readonly #copy: VolumeCopyProtocol;
  /** The newest link to each writer. */
  readonly #writerLinks = new Map<string, Answer>();
  readonly #sums: BlockChecksumFile;
  readonly #progress: VolumeCopyProgressFile;
  readonly #fileId: string;
  #nextCheck = 0;
  /** The number of the current scrub pass over all regions. */
  #passes = 1;
  #isPumping = false;
  #working = 0;
  #idle: (() => void) | undefined;

  private constructor(
    files: VolumeCopyFiles<VolumeCopyHeader>,
    parts: {
      sums: BlockChecksumFile;
      snapshots: VolumeCopySnapshotFiles;
      progress: VolumeCopyProgressFile;
      clock: Clock;
    },
    { bytes, fileId, incarnation }: { bytes: number; fileId: string; incarnation: string },
  ) {
    const { sums, snapshots, progress, clock } = parts;
    this.#progress = progress;
    this.#fileId = fileId;
    this.files = files;
    this.snapshots = snapshots;
    this.#sums = sums;
    this.#clock = clock;
    const { stored } = files;
    this.#copy = new VolumeCopyProtocol({
      ...(stored && { stored }),
      progress: progress.stored,
      origin: originOf(fileId, incarnation),
      regions: Math.ceil(bytes / VOLUME_REGION_BYTES),
      life: files.disk.bootId(),
      nowMs: this.#clock.monotonicMs(),
    });
  }

  /** Opens a volume copy. `incarnation` identifies the current incarnation of the node's data directory. */
  static async open(
    storage: VolumeStoragePorts,
    { folder, bytes, incarnation }: { folder: string; bytes: number; incarnation: string },
    log: (message: string) => void,
  ): Promise<LocalVolumeCopy> {
    const files = await VolumeCopyFiles.open<VolumeCopyHeader>(storage, folder, bytes);
    const { lastingIdentity: fileId } = await storage.disk.stat(join(folder, 'data'));
    if (files.stored?.head.origin?.endsWith(originOf(fileId, '')) === false) await initializeMissingRegionMarks(files);
    const sums = await BlockChecksumFile.open(storage.disk, folder);
    const regions = Math.ceil(bytes / VOLUME_REGION_BYTES);
    const isRight = sums.isRight.bind(sums);
    const snapshots = await VolumeCopySnapshotFiles.open({ files, isRight, regions, log });
    const progress = await VolumeCopyProgressFile.open(storage.disk, folder);
    return new LocalVolumeCopy(
      files,
      { sums, snapshots, progress, clock: storage.clock },
      { bytes, fileId, incarnation },
    );
  }

  get head(): VolumeCopyHeader {
    return this.#copy.head;
  }

  get isMoved(): boolean {
    return this.#copy.isMoved;
  }

  set incarnation(incarnation: string) {
    this.#copy.origin = originOf(this.#fileId, incarnation);
  }

  receive(from: string, message: MessageToVolumeCopy, answer: Answer): void {
    this.#writerLinks.set(from, answer);
    this.#copy.receive(from, message, this.#clock.monotonicMs());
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
    if (this.#working > 0) await new Promise<void>((resolve) => (this.#idle = resolve));
    await this.snapshots.close();
    await this.files.close();
    await this.#sums.close();
    await this.#progress.close();
  }

  /** Reads and verifies data. Damaged data yields an error, and is never returned. */
  #read({ at, length }: { at: number; length: number }, finished: (result: Result) => void): void {
    this.files.read(at, length, (result) => {
      const isRight = result.data === undefined || this.#sums.isRight(at, result.data, this.#copy.marks);
      finished(isRight ? result : { error: 'damaged' });
    });
  }

  #rewrite(at: number, finished: (result: Result) => void): void {
    this.files.read(at, VOLUME_REGION_BYTES, ({ data }) => {
      if (data === undefined) finished({});
      else this.files.write(at, data, finished);
    });
  }

  #checksums(work: Extract<VolumeCopyDiskOperation, { type: 'checksums' }>, finished: (result: Result) => void): void {
    const region = work.at / VOLUME_REGION_BYTES;
    const mayUseStored = work.isQuick && work.length === VOLUME_REGION_BYTES && this.#copy.isSettled(region);
    const stored = mayUseStored ? this.#sums.get(region, this.#copy.marks[region]!) : undefined;
    if (stored !== undefined) {
      finished({ data: stored });
      return;
    }
    this.#read(work, (result) => {
      const { data } = result;
      const checksums = data && (work.isQuick ? blockCrcs(data) : blockComparisonHashes(data));
      if (data !== undefined) releaseReadBuffer(data);
      finished(checksums === undefined ? result : { data: checksums });
    });
  }

  /**
   * Runs the next step of a slow scrub: verifies a region that has checksums, or computes them for a region that has
   * none. Returns true if it computed checksums, because other regions may lack them too.
   */
  check(): boolean {
    const { marks } = this.#copy;
    for (let count = 0; count < SCRUB_REGIONS && count < marks.length; count += 1) {
      const region = this.#nextCheck;
      this.#nextCheck = (region + 1) % marks.length;
      if (region === 0) this.#passes += 1;
      if (!this.#copy.isSettled(region)) continue;
      const mark = marks[region]!;
      const isKnown = this.#sums.has(region, mark);
      // Each pass verifies a different subset of the regions, regardless of their number.
      if (isKnown && (region + this.#passes) % CHECK_EVERY !== 0) continue;
      this.#working += 1;
      this.files.read(region * VOLUME_REGION_BYTES, VOLUME_REGION_BYTES, ({ data }) => {
        this.#working -= 1;
        const isSame = marks === this.#copy.marks && marks[region] === mark;
        if (isSame && data !== undefined && !isKnown) this.#sums.set(region, mark, data);
        else if (isSame && (data === undefined || !this.#sums.isRight(region * VOLUME_REGION_BYTES, data, marks)))
          this.#copy.damaged(region);
        if (data !== undefined) releaseReadBuffer(data);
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
      const { messages, work, progress } = this.#copy.take();
      if (progress !== undefined) this.#progress.write(progress);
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
        else if (one.type === 'checksums') this.#checksums(one, finished);
        else if (one.type === 'rewrite') this.#rewrite(one.region * VOLUME_REGION_BYTES, finished);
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
