/**
 * The FUSE connection of a shared volume on this machine: requests come in, responses and notifications go out (linux/fuse.h,
 * 7.31).
 * The mount decides the responses.
 */
import type { FuseConnection } from './ports.ts';
import {
  encodeFuseResponse,
  FUSE_IN_HEADER_BYTES,
  FUSE_OP,
  FUSE_OUT_HEADER_BYTES,
  parseFuseRequest,
  type FuseRequest,
} from './protocol.ts';

const WRITE_BYTES_MAX = 1024 * 1024;
/** Reads are as large as writes. The kernel would count them in its own pages, which may have 16 or 64 KiB. */
export const SHARED_FUSE_READ_OPTION = `max_read=${WRITE_BYTES_MAX}`;
/** The smallest page of any kernel. */
const PAGE_BYTES = 4096;
export const SHARED_FUSE_REQUEST_BYTES_MAX = WRITE_BYTES_MAX + PAGE_BYTES;
/** The maximum number of requests that the kernel sends without waiting for responses. */
const BACKGROUND_MAX = 64;
/**
 * The FUSE_* flags of INIT. READDIRPLUS_AUTO is off, because with it only the first names of a listing come with
 * attributes. Most programs request the attributes after the whole listing, so each file of a large folder would cost a
 * request.
 */
const INIT_FLAGS =
  (1 << 0) | // ASYNC_READ
  (1 << 1) | // POSIX_LOCKS
  (1 << 3) | // ATOMIC_O_TRUNC
  (1 << 5) | // BIG_WRITES
  (1 << 10) | // FLOCK_LOCKS
  (1 << 12) | // AUTO_INVAL_DATA
  (1 << 13) | // DO_READDIRPLUS
  (1 << 15) | // ASYNC_DIO
  (1 << 18) | // PARALLEL_DIROPS
  (1 << 22) | // MAX_PAGES
  (1 << 24) | // NO_OPENDIR_SUPPORT
  (1 << 28); // HANDLE_KILLPRIV_V2
const NOTIFY_INVAL_INODE = 2;
/**
 * The notification that invalidates all cached names. It needs Linux 6.16, and an older kernel caches names for a
 * second.
 */
const NOTIFY_INC_EPOCH = 8;

export interface SharedFuseKernelOptions {
  /** Handles a request. `bytes` is the entire request, and is overwritten by the next one. */
  take(request: FuseRequest, bytes: Buffer): void;
  /** Called when the folder was unmounted. */
  ended(): void;
}

export class SharedFuseKernel {
  readonly #connection: FuseConnection;
  readonly #options: SharedFuseKernelOptions;
  #hasEpochs = true;

  constructor(connection: FuseConnection, options: SharedFuseKernelOptions) {
    this.#connection = connection;
    this.#options = options;
  }

  get descriptor(): number {
    return this.#connection.descriptor;
  }

  async serve(): Promise<void> {
    await this.#connection.serve({ take: (bytes) => this.#take(bytes), ended: () => this.#options.ended() });
  }

  #take(bytes: Buffer): void {
    if (bytes.length < FUSE_IN_HEADER_BYTES) return;
    const request = parseFuseRequest(bytes);
    if (request.operation === FUSE_OP.INIT) this.answer(request.unique, 0, initAnswer(request));
    else if (request.operation === FUSE_OP.DESTROY) this.answer(request.unique, 0);
    // FORGET is ignored, because file numbers are inode numbers and no state is kept for them.
    else if (request.operation !== FUSE_OP.FORGET && request.operation !== FUSE_OP.BATCH_FORGET)
      this.#options.take(request, bytes);
  }

  /** Pauses or resumes reading. While paused, requests wait in the kernel. */
  set isPaused(isPaused: boolean) {
    this.#connection.setPaused(isPaused);
  }

  close(): void {
    this.#connection.close();
  }

  answer(unique: bigint, errno: number, body?: Uint8Array): void {
    this.write(encodeFuseResponse(unique, errno, body));
  }

  write(answer: Uint8Array): void {
    this.#connection.write(answer);
  }

  /** Invalidates a file's attributes, so that the kernel requests them again and drops data that has changed. */
  forget(node: bigint): void {
    const notice = Buffer.alloc(FUSE_OUT_HEADER_BYTES + 24);
    notice.writeUInt32LE(notice.length, 0);
    notice.writeInt32LE(NOTIFY_INVAL_INODE, 4);
    notice.writeBigUInt64LE(node, FUSE_OUT_HEADER_BYTES);
    notice.writeBigInt64LE(-1n, FUSE_OUT_HEADER_BYTES + 8);
    this.write(notice);
  }

  /** Invalidates all cached names, so that the kernel looks each up again. */
  forgetNames(): void {
    if (!this.#hasEpochs) return;
    const notice = Buffer.alloc(FUSE_OUT_HEADER_BYTES);
    notice.writeUInt32LE(notice.length, 0);
    notice.writeInt32LE(NOTIFY_INC_EPOCH, 4);
    this.#hasEpochs = this.#connection.tryWrite(notice);
  }
}

function initAnswer({ body }: FuseRequest): Buffer {
  const answer = Buffer.alloc(64);
  answer.writeUInt32LE(7, 0);
  answer.writeUInt32LE(31, 4);
  answer.writeUInt32LE(body.readUInt32LE(8), 8);
  answer.writeUInt32LE((INIT_FLAGS & body.readUInt32LE(12)) >>> 0, 12);
  answer.writeUInt16LE(BACKGROUND_MAX, 16);
  answer.writeUInt16LE((BACKGROUND_MAX * 3) / 4, 18);
  answer.writeUInt32LE(WRITE_BYTES_MAX, 20);
  answer.writeUInt32LE(1, 24);
  answer.writeUInt16LE(WRITE_BYTES_MAX / PAGE_BYTES, 28);
  return answer;
}
