/**
 * A request body that the proxy collects before it asks a Pod, so that a slow client occupies no worker of the Pod, and a
 * WSGI or CGI program gets a Content-Length. Its first part may be in a file; the rest is in memory.
 * Read next: spool-space.ts (the budgets), forward.ts (the user).
 */
import type { FileHandle } from 'node:fs/promises';
import { errorMessageOf } from '#src/base/errors.ts';
import type { SpoolSpace } from './spool-space.ts';

/** It equals the default body limit, so that most sites never use the disk. */
const MEMORY_BYTES_MAX = 1024 ** 2;
/** A body of this size stays in memory even if others have filled that. */
const SMALL_BYTES = 16 * 1024;
/** The client is paused while this much waits for the disk. */
const UNWRITTEN_BYTES_MAX = 256 * 1024;
const READ_BYTES = 64 * 1024;
/** A tiny slice costs about this much memory, whatever its length. */
const SLICE_BYTES_MIN = 256;

const costOf = (slice: Buffer): number => Math.max(slice.length, SLICE_BYTES_MIN);

export interface BufferedBodyEvents {
  /** The client may send more, after `write` has returned false. */
  drained(): void;
  /** No more can be buffered. Nothing is lost: the owner must replay the body, and stream the rest. */
  full(): void;
  /** The next part of the body, during the replay. */
  slice(slice: Buffer): void;
  /** All that was written has been replayed. */
  replayed(): void;
  /** The file cannot be read back. */
  failed(why: string): void;
}

export class BufferedBody {
  readonly #space: SpoolSpace;
  readonly #address: string;
  readonly #events: BufferedBodyEvents;
  readonly #mayUseDisk: boolean;
  #state: 'filling' | 'replaying' | 'paused' | 'closed' = 'filling';
  /** The part of the body that follows the file's. */
  #slices: Buffer[] = [];
  #memoryBytes = 0;
  #file: FileHandle | undefined;
  #reservedBytes = 0;
  #writtenBytes = 0;
  #readBytes = 0;
  /** True while an operation on the file is under way. */
  #isBusy = false;

  constructor(space: SpoolSpace, client: { address: string; mayUseDisk: boolean }, events: BufferedBodyEvents) {
    this.#space = space;
    this.#address = client.address;
    this.#mayUseDisk = client.mayUseDisk && space.hasDisk;
    this.#events = events;
  }

  /** Appends a slice. Returns false if the client must be paused until `drained` or `replayed`. */
  write(slice: Buffer): boolean {
    this.#slices.push(slice);
    this.#count(costOf(slice));
    if (this.#state !== 'filling') return false;
    const bytesMax = this.#space.isMemoryFull ? SMALL_BYTES : MEMORY_BYTES_MAX;
    if (this.#file === undefined && this.#memoryBytes <= bytesMax) return true;
    if (this.#mayUseDisk) {
      if (!this.#isBusy) void this.#spool();
      return this.#memoryBytes <= UNWRITTEN_BYTES_MAX;
    }
    this.#events.full();
    return this.#isClosed;
  }

  /** Begins or continues the replay. What is in memory follows at once, within this call. */
  resume(): void {
    if (this.#state === 'closed') return;
    this.#state = 'replaying';
    this.#replay();
  }

  pause(): void {
    if (this.#state !== 'closed') this.#state = 'paused';
  }

  close(): void {
    this.#state = 'closed';
    this.#slices = [];
    this.#count(-this.#memoryBytes);
    if (this.#isBusy) return;
    if (this.#reservedBytes > 0) this.#space.releaseDisk(this.#address, this.#reservedBytes);
    this.#reservedBytes = 0;
    this.#file?.close().catch(() => undefined); // Nobody needs the file's content any more.
    this.#file = undefined;
  }

  get #isClosed(): boolean {
    return this.#state === 'closed';
  }

  #count(bytes: number): void {
    this.#memoryBytes += bytes;
    this.#space.memoryBytes += bytes;
  }

  async #spool(): Promise<void> {
    this.#isBusy = true;
    let hasRoom = true;
    try {
      const file = (this.#file ??= await this.#space.openFile());
      while (hasRoom && this.#state === 'filling' && this.#slices.length > 0) hasRoom = await this.#writeSlices(file);
    } catch (error) {
      hasRoom = false;
      this.#space.noteFailure(errorMessageOf(error));
    }
    this.#isBusy = false;
    if (this.#state === 'closed') this.close();
    else if (this.#state !== 'filling') this.#replay();
    else if (hasRoom) this.#events.drained();
    else this.#events.full();
  }

  /** Slices leave the memory only once they are in the file, so that a failed write loses nothing. */
  async #writeSlices(file: FileHandle): Promise<boolean> {
    const slices = [...this.#slices];
    const bytes = slices.reduce((sum, { length }) => sum + length, 0);
    if (!this.#space.reserveDisk(this.#address, bytes)) return false;
    this.#reservedBytes += bytes;
    const { bytesWritten } = await file.writev(slices, this.#writtenBytes);
    if (bytesWritten < bytes) throw new Error(`the disk took only ${bytesWritten} of ${bytes} bytes`);
    this.#writtenBytes += bytes;
    for (const slice of this.#slices.splice(0, slices.length)) this.#count(-costOf(slice));
    return true;
  }

  #replay(): void {
    while (this.#state === 'replaying' && !this.#isBusy) {
      if (this.#file !== undefined && this.#readBytes < this.#writtenBytes) return void this.#replayFrom(this.#file);
      const slice = this.#slices.shift();
      if (slice === undefined) {
        this.close();
        return this.#events.replayed();
      }
      this.#count(-costOf(slice));
      this.#events.slice(slice);
    }
  }

  async #replayFrom(file: FileHandle): Promise<void> {
    this.#isBusy = true;
    const slice = Buffer.allocUnsafe(Math.min(READ_BYTES, this.#writtenBytes - this.#readBytes));
    const problem = await file
      .read(slice, 0, slice.length, this.#readBytes)
      .then(
        ({ bytesRead }) => (bytesRead < slice.length ? 'the file is shorter than what was written' : undefined),
        errorMessageOf,
      );
    this.#isBusy = false;
    if (this.#state === 'closed') return this.close();
    if (problem !== undefined) {
      this.#space.noteFailure(problem);
      return this.#events.failed(problem);
    }
    this.#readBytes += slice.length;
    this.#events.slice(slice);
    this.#replay();
  }
}
