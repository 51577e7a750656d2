/** The simulated `/dev/fuse` of one mount: the kernel's queue of requests, and the FuseConnection of the process that reads it. */
import type { FuseConnection } from '#src/volumes/shared/ports.ts';
import { FUSE_IN_HEADER_BYTES, FUSE_OP, FUSE_OUT_HEADER_BYTES } from '#src/volumes/shared/protocol.ts';
import type { SimNodeClock } from '#src/sim/clock.ts';
import { createSimFileError, SIM_ERRNO } from './system-calls.ts';

const NOTIFY_INVAL_INODE = 2;
const NOTIFY_INC_EPOCH = 8;
const READ_MS = 0.02;

/**
 * The program call on whose behalf a request is made. Its id is sent as the group id, so that effects at the file
 * server can be traced to it.
 */
export interface SimFuseCaller {
  readonly id: number;
  readonly uid: number;
}

export interface SimFuseDeviceEvents {
  forget(node: bigint): void;
  /** Drops all cached names. Returns false if the kernel is too old to support this. */
  forgetNames(): boolean;
  /** Called when the process has sent something that a real kernel would reject. */
  refused(message: string): void;
}

interface Reader {
  clock: SimNodeClock;
  take(request: Buffer): void;
  ended(): void;
  isPaused: boolean;
  isReading: boolean;
}

export class SimFuseDevice {
  isAborted = false;
  readonly #events: SimFuseDeviceEvents;
  readonly #queue: Buffer[] = [];
  readonly #waiting = new Map<bigint, PromiseWithResolvers<Buffer>>();
  #reader: Reader | undefined;
  #unique = 0n;

  constructor(events: SimFuseDeviceEvents) {
    this.#events = events;
  }

  /** The unique id of the last request. */
  get lastUnique(): bigint {
    return this.#unique;
  }

  get unanswered(): number {
    return this.#waiting.size;
  }

  request(operation: number, node: bigint, body: Buffer, caller: SimFuseCaller): Promise<Buffer> {
    if (this.isAborted) return Promise.reject(createSimFileError(SIM_ERRNO.ENOTCONN));
    const answer = Promise.withResolvers<Buffer>();
    this.#waiting.set((this.#unique += 2n), answer);
    this.#enqueue(operation, this.#unique, node, body, caller);
    return answer.promise;
  }

  /** Sends a request that expects no reply. */
  tell(operation: number, node: bigint, body: Buffer): void {
    this.#enqueue(operation, (this.#unique += 2n), node, body, { id: 0, uid: 0 });
  }

  /** Sends an interrupt for a request, as when a signal reaches the program that waits for it. */
  interrupt(unique: bigint): void {
    const body = Buffer.alloc(8);
    body.writeBigUInt64LE(unique);
    if (this.#waiting.has(unique)) this.#enqueue(FUSE_OP.INTERRUPT, unique | 1n, 0n, body, { id: 0, uid: 0 });
  }

  #enqueue(operation: number, unique: bigint, node: bigint, body: Buffer, { id, uid }: SimFuseCaller): void {
    const bytes = Buffer.allocUnsafe(FUSE_IN_HEADER_BYTES + body.length).fill(0, 32, FUSE_IN_HEADER_BYTES);
    bytes.writeUInt32LE(bytes.length, 0);
    bytes.writeUInt32LE(operation, 4);
    bytes.writeBigUInt64LE(unique, 8);
    bytes.writeBigUInt64LE(node, 16);
    bytes.writeUInt32LE(uid, 24);
    bytes.writeUInt32LE(id, 28);
    body.copy(bytes, FUSE_IN_HEADER_BYTES);
    this.#queue.push(bytes);
    this.#wake();
  }

  #wake(): void {
    const reader = this.#reader;
    if (reader === undefined || reader.isReading || reader.isPaused || this.#queue.length === 0) return;
    reader.isReading = true;
    reader.clock.after(READ_MS, () => {
      reader.isReading = false;
      while (!reader.isPaused && !this.isAborted && this.#queue.length > 0) {
        const bytes = this.#queue.shift()!;
        reader.take(bytes);
        // Overwrite the buffer, because the real driver reads the next request into the same memory.
        bytes.fill(0xee);
      }
    });
  }

  /** Aborts the connection after an unmount or the exit of its process. All requests fail. */
  abort(): void {
    if (this.isAborted) return;
    this.isAborted = true;
    for (const { reject } of this.#waiting.values()) reject(createSimFileError(SIM_ERRNO.ENOTCONN));
    this.#waiting.clear();
    const reader = this.#reader;
    reader?.clock.after(READ_MS, () => reader.ended());
  }

  /** Returns the connection for the descriptor in the process that has this clock. */
  connection(clock: SimNodeClock, descriptor: number): FuseConnection {
    let reader: Reader | undefined;
    return {
      descriptor,
      serve: (events) => {
        this.#reader = reader = { ...events, clock, isPaused: false, isReading: false };
        this.#wake();
        return Promise.resolve();
      },
      setPaused: (isPaused) => {
        if (reader !== undefined) reader.isPaused = isPaused;
        this.#wake();
      },
      write: (bytes) => void this.#written(Buffer.from(bytes)),
      tryWrite: (bytes) => this.#written(Buffer.from(bytes)),
      close: () => this.abort(),
    };
  }

  #written(bytes: Buffer): boolean {
    if (this.isAborted) return false;
    const code = bytes.readInt32LE(4);
    const unique = bytes.readBigUInt64LE(8);
    if (bytes.readUInt32LE(0) !== bytes.length)
      return this.#refuse(`${bytes.length} bytes whose head says ${bytes.readUInt32LE(0)}`);
    if (unique === 0n) {
      if (code === NOTIFY_INC_EPOCH) return this.#events.forgetNames();
      // Page invalidation is rejected, because it would wait for reads that only this process can answer.
      if (code !== NOTIFY_INVAL_INODE || bytes.readBigInt64LE(FUSE_OUT_HEADER_BYTES + 8) >= 0n)
        return this.#refuse(`the notification ${code}`);
      this.#events.forget(bytes.readBigUInt64LE(FUSE_OUT_HEADER_BYTES));
      return true;
    }
    const waiting = this.#waiting.get(unique);
    if (waiting === undefined) return this.#refuse(`a response to request ${unique}, which waits for none`);
    if (code > 0 || (code < 0 && bytes.length > FUSE_OUT_HEADER_BYTES))
      return this.#refuse(`the error ${code} with content`);
    this.#waiting.delete(unique);
    if (code === 0) waiting.resolve(bytes.subarray(FUSE_OUT_HEADER_BYTES));
    else waiting.reject(createSimFileError(-code));
    return true;
  }

  #refuse(what: string): false {
    this.#events.refused(`the kernel got ${what}`);
    return false;
  }
}
