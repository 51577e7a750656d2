/**
 * The FUSE connection of a shared volume on this machine: requests come in, responses and notifications go out (linux/fuse.h,
 * 7.31).
 * Owns: the descriptor. mount.ts decides the responses.
 */
import { closeSync, writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { messageOf } from '#src/base/fault.ts';
import { pipeClass } from '#src/volumes/process/fuse.ts';
import { answerTo, IN_HEAD, OP, OUT_HEAD, requestIn, type Request } from './protocol.ts';

const WRITE_BYTES_MAX = 1024 * 1024;
const PAGE_BYTES = 4096;
/** Requests that the kernel sends without waiting for answers. */
const BACKGROUND_MAX = 64;
/**
 * The FUSE_* flags of INIT. READDIRPLUS_AUTO is off: with it only the first names of a listing come with attributes, and
 * since most programs ask for those after the whole listing, each file of a large folder would cost a request.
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
/** Needs Linux 6.16. An older kernel caches names for a second. */
const NOTIFY_INC_EPOCH = 8;

export interface KernelOptions {
  /** `bytes` is the entire request, and is overwritten by the next one. */
  take(request: Request, bytes: Buffer): void;
  /** The folder was unmounted. */
  ended(): void;
}

export class Kernel {
  readonly descriptor: number;
  readonly #options: KernelOptions;
  #socket: Socket | undefined;
  #isEnded = false;
  #isPaused = false;
  #hasEpochs = true;

  /** `descriptor` is mounted already. */
  constructor(descriptor: number, options: KernelOptions) {
    this.descriptor = descriptor;
    this.#options = options;
  }

  async serve(): Promise<void> {
    const Pipe = await pipeClass();
    const handle = new Pipe(0);
    const code = handle.open(this.descriptor);
    if (code !== 0) throw new Error(`the descriptor of a FUSE folder cannot be watched: error ${code}`);
    const buffer = Buffer.allocUnsafeSlow(WRITE_BYTES_MAX + PAGE_BYTES);
    const callback = (length: number): boolean => {
      this.#take(buffer.subarray(0, length));
      return !this.#isPaused;
    };
    const options = { handle, onread: { buffer, callback } };
    const socket = new Socket(options as unknown as ConstructorParameters<typeof Socket>[0]);
    this.#socket = socket;
    socket.on('error', () => undefined);
    socket.on('close', () => {
      this.#isEnded = true;
      this.#options.ended();
    });
    socket.resume();
  }

  #take(bytes: Buffer): void {
    if (bytes.length < IN_HEAD) return;
    const request = requestIn(bytes);
    if (request.operation === OP.INIT) this.answer(request.unique, 0, initAnswer(request));
    else if (request.operation === OP.DESTROY) this.answer(request.unique, 0);
    // Numbers of files are those of inodes, so there is nothing to forget.
    else if (request.operation !== OP.FORGET && request.operation !== OP.BATCH_FORGET)
      this.#options.take(request, bytes);
  }

  /** While it is true, requests wait in the kernel. */
  set isPaused(isPaused: boolean) {
    if (this.#socket === undefined || this.#isEnded || isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#socket.pause();
    else this.#socket.resume();
  }

  close(): void {
    if (this.#socket === undefined) closeSync(this.descriptor);
    this.#socket?.destroy();
  }

  answer(unique: bigint, errno: number, body?: Uint8Array): void {
    this.write(answerTo(unique, errno, body));
  }

  write(answer: Uint8Array): void {
    if (this.#isEnded) return;
    try {
      writeSync(this.descriptor, answer);
    } catch (error) {
      // ENOENT: the caller was interrupted, or the kernel does not know this file. ENODEV, EPERM: it was unmounted.
      if (!['ENOENT', 'ENODEV', 'EPERM'].includes((error as NodeJS.ErrnoException).code ?? ''))
        process.emitWarning(`a FUSE request was not answered: ${messageOf(error)}`);
    }
  }

  /** Invalidates the file's attributes: the kernel asks again, and drops data that has changed. */
  forget(node: bigint): void {
    const notice = Buffer.alloc(OUT_HEAD + 24);
    notice.writeUInt32LE(notice.length, 0);
    notice.writeInt32LE(NOTIFY_INVAL_INODE, 4);
    notice.writeBigUInt64LE(node, OUT_HEAD);
    notice.writeBigInt64LE(-1n, OUT_HEAD + 8);
    this.write(notice);
  }

  /** The kernel asks for each name again. */
  forgetNames(): void {
    if (!this.#hasEpochs) return;
    const notice = Buffer.alloc(OUT_HEAD);
    notice.writeUInt32LE(notice.length, 0);
    notice.writeInt32LE(NOTIFY_INC_EPOCH, 4);
    try {
      writeSync(this.descriptor, notice);
    } catch {
      this.#hasEpochs = false;
    }
  }
}

function initAnswer({ body }: Request): Buffer {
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
