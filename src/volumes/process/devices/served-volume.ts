/**
 * A volume that this node writes: the file that the kernel uses, and the writer that keeps all copies equal
 * (replication/writer.ts).
 */
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { VolumeLeaseState } from '#src/volumes/fencing/pod-fence.ts';
import { POD_LEASE_MS } from '#src/volumes/fencing/pod-lease.ts';
import type { VolumeRecord, VolumeVerifyProgress } from '#src/volumes/record.ts';
import type { MessageFromVolumeCopy, MessageToVolumeCopy } from '#src/volumes/replication/messages.ts';
import {
  VolumeWriter,
  type VolumeWriterResponse,
  type VolumeWriterSnapshotResult,
} from '#src/volumes/replication/writer.ts';
import { FUSE_FILE_ERRNO, type FuseFileRequestHandler } from './fuse.ts';
import type { VolumeFuseFile, VolumeKernel } from '../machine.ts';
import { releaseBuffer, takeBuffer } from '../buffer-pool.ts';

const ERRORS: Record<NonNullable<VolumeWriterResponse['error']>, number> = {
  full: FUSE_FILE_ERRNO.ENOSPC,
  damaged: FUSE_FILE_ERRNO.EIO,
  failed: FUSE_FILE_ERRNO.EIO,
  ended: FUSE_FILE_ERRNO.EIO,
};

/** The names under which nodes report a writer's first states to each other, also between releases. */
const REPORTED_STATES: Record<string, string | undefined> = { handshake: 'greeting', starting: 'evening' };

export interface ServedVolumeOptions {
  clock: Clock;
  kernel: Pick<VolumeKernel, 'fileOf'>;
  node: string;
  /** The committed volume record, with this node as the writer and a new generation. */
  record: VolumeRecord;
  send(to: string, message: MessageToVolumeCopy): void;
  /** Makes this node's copy begin the writes that wait for a flush. The other copies get a heartbeat for that. */
  hurry(): void;
  /** Requests a change of the volume record. The outcome arrives through `learn`. */
  change(revision: number, to: VolumeRecord): void;
  /** Whether Pods run under the writer's lease. */
  hasPods(): boolean;
  /** Called when the writer has stopped. All requests fail from then on. */
  ended(reason: string): void;
}

const FLUSHED = { state: 'yes' } as const;
const NOT_FLUSHED = { state: 'no' } as const;

/** The timeout for releasing the volume, well below the kernel's hung-task timeout. */
const RELEASE_MS = 20_000;

export class ServedVolume {
  readonly id: string;
  readonly file: VolumeFuseFile;
  /** Takes the kernel's requests. An injected fault replaces its methods while it lasts. */
  readonly requests: FuseFileRequestHandler;
  readonly #clock: Clock;
  readonly #writer: VolumeWriter<VolumeRecord>;
  readonly #options: ServedVolumeOptions;
  #isPumping = false;
  #isPaused = false;
  #isReleasing = false;
  #isEndReported = false;
  #hasFailed = false;
  /**
   * Whether a flush has covered every change, or which flush is about to. An idle file system is flushed each second
   * (write-back.ts). That must cost the copies no sync.
   */
  #flushed: { state: 'no' } | { state: 'pending'; request: number } | { state: 'yes' } = NOT_FLUSHED;
  /** The data of `writeCopy`, by request, until the copies have it. */
  readonly #copied = new Map<number, Buffer>();
  /** The pending requests of this process itself. They have odd numbers, and the kernel's requests have even ones. */
  readonly #own = new Map<
    number,
    { resolve: (answer: VolumeWriterResponse) => void; reject: (error: Error) => void }
  >();
  #nextOwn = 1;
  /** The answers that the kernel does not get yet; undefined unless answers are held. */
  #heldAnswers: VolumeWriterResponse[] | undefined;

  /** `descriptor` is a FUSE descriptor that is already mounted. */
  constructor(descriptor: number, options: ServedVolumeOptions) {
    const { node, record, clock, kernel } = options;
    this.#clock = clock;
    this.id = record.id;
    this.#options = options;
    this.#writer = new VolumeWriter({ node, record, nowMs: this.#clock.monotonicMs() });
    const now = (): number => this.#clock.monotonicMs();
    this.requests = {
      write: (request, at, data) => {
        this.#writer.write(request, at, data, now());
        this.#pump();
      },
      read: (request, at, length) => {
        this.#writer.read(request, at, length, now());
        this.#pump();
      },
      discard: (request, at, length) => {
        this.#writer.discard(request, at, length, now());
        this.#pump();
      },
      // Starting the flush early, right after a write when all earlier ones were flushed, made no measurable
      // difference.
      flush: (request) => {
        if (this.#flushed.state === 'yes' && this.#holdsLease()) return this.file.answer(request);
        this.#flushed = { state: 'pending', request };
        this.#writer.flush(request, now());
        this.#pump();
      },
    };
    this.file = kernel.fileOf(descriptor, record.bytes, this.requests);
  }

  get state(): string {
    return this.#writer.endReason ?? this.#writer.state;
  }
  get reportedState(): string {
    return REPORTED_STATES[this.state] ?? this.state;
  }
  get leaseState(): VolumeLeaseState {
    const { state } = this;
    const { confirmedMs, ownDiskFailedMs } = this.#writer;
    if (state === 'serving') return { name: state, confirmedMs, ownDiskFailedMs };
    if (state === 'replaced') return { name: state };
    return { name: !this.hasEnded || (state === 'closed' && this.#isReleasing) ? 'starting' : 'failed' };
  }
  get generation(): number {
    return this.#writer.generation;
  }
  get hasEnded(): boolean {
    return this.#writer.state === 'ended';
  }
  /** Whether the kernel has received an error, after which a file system may refuse all writes. */
  get hasFailed(): boolean {
    return this.#hasFailed;
  }
  get hasLostBlocks(): boolean {
    return this.#writer.hasLostBlocks;
  }
  get missing(): Record<string, number> {
    return Object.fromEntries(Object.entries(this.#writer.missing).map(([node, regions]) => [node, regions ?? 0]));
  }
  get verifying(): VolumeVerifyProgress | undefined {
    return this.#writer.verifying;
  }
  get comparedRegions(): number {
    return this.#writer.comparedRegions;
  }
  get isComparing(): boolean {
    return this.#writer.isComparing;
  }

  /** A string that changes whenever the state reported to users may have changed. */
  get doing(): string {
    return `${this.state} ${this.#writer.asked} ${Object.values(this.#writer.missing).join()}`;
  }

  linked(node: string): void {
    this.#writer.linked(node, this.#clock.monotonicMs());
    this.#pump();
  }

  learn(record: VolumeRecord): void {
    this.file.bytes = record.bytes;
    this.#writer.learn(record, this.#clock.monotonicMs());
    this.#pump();
  }

  compareNow(): void {
    this.#writer.compareNow(this.#clock.monotonicMs());
    this.#pump();
  }

  abandon(): void {
    this.#writer.abandon();
    this.#pump();
  }

  receive(from: string, message: MessageFromVolumeCopy): void {
    this.#writer.receive(from, message, this.#clock.monotonicMs());
    this.#pump();
  }

  tick(): void {
    this.#writer.hasPods = this.#options.hasPods();
    this.#writer.tick(this.#clock.monotonicMs());
    this.#pump();
  }

  /** Returns true if the region is known to be all zeros, without reading it. */
  isUnwritten(region: number): boolean {
    return this.#writer.isUnwritten(region);
  }

  /** Reads data once the writer is serving. Throws if the writer stops before that. */
  async read(at: number, length: number): Promise<Uint8Array> {
    return (await this.#ask((request) => this.#writer.read(request, at, length, this.#clock.monotonicMs()))).data!;
  }

  async write(at: number, data: Uint8Array): Promise<void> {
    await this.#ask((request) => this.#writer.write(request, at, data, this.#clock.monotonicMs()));
  }

  /** Like `write`, but the caller may free the data as soon as this call has returned. */
  async writeCopy(at: number, data: Uint8Array): Promise<void> {
    const copy = takeBuffer(data.length);
    copy.set(data);
    await this.#ask((request) => {
      this.#copied.set(request, copy);
      this.#writer.write(request, at, copy, this.#clock.monotonicMs());
    });
  }

  /** Marks whole blocks as lost. @throws VOLUME_DAMAGED if a copy runs a release that cannot store that. */
  async lose(at: number, length: number): Promise<void> {
    if (!this.#writer.storesLostBlocks)
      throw new KontikiError(
        'VOLUME_DAMAGED',
        `the content for ${this.id} has lost blocks: upgrade the nodes of its replicas`,
        'later',
      );
    await this.#ask((request) => this.#writer.lose(request, at, length, this.#clock.monotonicMs()));
  }

  async flush(): Promise<void> {
    await this.#ask((request) => this.#writer.flush(request, this.#clock.monotonicMs()));
  }

  /** Takes a snapshot, and returns the copies that keep it. */
  async snapshot(about: Uint8Array): Promise<VolumeWriterSnapshotResult> {
    return (await this.#ask((request) => this.#writer.snapshot(request, about, this.#clock.monotonicMs()))).snapshot!;
  }

  /** Keeps the answers to the kernel's writes and flushes until `releaseAnswers`. The requests are carried out, and reads go on. */
  holdAnswers(): void {
    this.#heldAnswers ??= [];
  }

  releaseAnswers(): void {
    const held = this.#heldAnswers ?? [];
    this.#heldAnswers = undefined;
    for (const answer of held) this.#answer(answer);
  }

  async #ask(begin: (request: number) => void): Promise<VolumeWriterResponse> {
    return await new Promise((resolve, reject) => {
      const request = this.#nextOwn;
      this.#nextOwn += 2;
      this.#own.set(request, { resolve, reject });
      begin(request);
      this.#pump();
    });
  }

  #free(request: number, isReusable: boolean): void {
    const copy = this.#copied.get(request);
    if (copy === undefined) return this.file.free(request, isReusable);
    this.#copied.delete(request);
    if (isReusable) releaseBuffer(copy);
  }

  /** Closes the writer cleanly, so that the next writer has nothing to resync. Later requests fail. */
  closeWriter(): void {
    this.#writer.hasPods = this.#options.hasPods();
    this.#writer.close(this.#clock.monotonicMs());
    this.#pump();
  }

  /**
   * Releases these volumes for a successor process: stops reading requests, finishes and syncs those already read, and
   * closes the writers.
   * @throws VOLUME_BUSY if that takes too long, in which case all volumes keep being served.
   *
   * A closed writer cannot be reopened, so none is closed until all can be. Otherwise one stalled volume would fail the
   * handover, and leave the Pods of the others waiting for a successor that never comes.
   */
  static async releaseAll(clock: Clock, volumes: readonly ServedVolume[]): Promise<void> {
    for (const volume of volumes) volume.#holdRequests(true);
    for (const endMs = clock.monotonicMs() + RELEASE_MS; ; await pause(clock, 1)) {
      const busy = volumes.filter((volume) => !volume.#prepareClose());
      if (busy.length === 0) break;
      if (clock.monotonicMs() < endMs) continue;
      for (const volume of volumes) volume.#holdRequests(false);
      const ids = busy.map(({ id }) => id).join(', ');
      throw new KontikiError('VOLUME_BUSY', `requests to ${ids} did not finish within ${RELEASE_MS / 1000} s`, 'later');
    }
    for (const volume of volumes) volume.closeWriter();
    // A synced writer waits for its copies for at most VOLUME_COPY_UNRESPONSIVE_MS.
    while (volumes.some(({ hasEnded }) => !hasEnded)) await pause(clock, 1);
  }

  /** Without the lease another node may write the volume, and no flush may succeed here, not even an empty one. */
  #holdsLease(): boolean {
    return this.state === 'serving' && this.#clock.monotonicMs() < this.#writer.confirmedMs + POD_LEASE_MS;
  }

  #holdRequests(isHeld: boolean): void {
    this.#isReleasing = isHeld;
    if (isHeld || this.#isPaused) this.file.pause();
    else this.file.resume();
    this.#pump();
  }

  #prepareClose(): boolean {
    const isReady = this.file.waiting === 0 && this.#writer.prepareClose(this.#clock.monotonicMs());
    this.#pump();
    return isReady;
  }

  #pump(): void {
    if (this.#isPumping) return;
    this.#isPumping = true;
    const { node } = this.#options;
    for (;;) {
      const { messages, answers, freed, abandoned, change } = this.#writer.take();
      if (messages.length + answers.length + freed.length + abandoned.length === 0 && change === undefined) break;
      for (const answer of answers) this.#answer(answer);
      // The other nodes come first, since a flush waits longest for them.
      for (const { to, message } of messages) if (to !== node) this.#options.send(to, message);
      for (const { to, message } of messages) if (to === node) this.#options.send(to, message);
      for (const request of freed) this.#free(request, true);
      for (const request of abandoned) this.#free(request, false);
      if (change !== undefined) this.#options.change(change.revision, change.to);
    }
    this.#isPumping = false;
    if (this.#writer.hasWaitingOperations) this.#options.hurry();
    const { isFull } = this.#writer;
    if (isFull !== this.#isPaused && !this.#isReleasing) {
      this.#isPaused = isFull;
      if (isFull) this.file.pause();
      else this.file.resume();
    }
    if (!this.hasEnded || this.#isEndReported) return;
    this.#isEndReported = true;
    this.#options.ended(this.state);
  }

  #answer(answer: VolumeWriterResponse): void {
    const { request, data, error } = answer;
    // A flush covers only the changes that were answered before it came. So any other answer but a read's calls for a new one.
    const isAwaitedFlush = this.#flushed.state === 'pending' && this.#flushed.request === request;
    if (data === undefined) this.#flushed = isAwaitedFlush && error === undefined ? FLUSHED : NOT_FLUSHED;
    const own = this.#own.get(request);
    if (own !== undefined) {
      this.#own.delete(request);
      if (error === undefined) own.resolve(answer);
      else own.reject(new KontikiError('VOLUME_FAILED', `the volume ${this.id} does not answer: ${error}`, 'later'));
    } else if (this.#heldAnswers !== undefined && data === undefined && error === undefined) {
      this.#heldAnswers.push(answer);
    } else if (error === undefined) {
      this.file.answer(request, data);
      // The kernel has copied the data, so the buffer can be reused.
      if (data !== undefined) releaseBuffer(data);
    } else {
      this.#hasFailed = true;
      this.file.fail(request, ERRORS[error]);
    }
  }
}
