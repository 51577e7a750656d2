/**
 * Serves one file over FUSE. The kernel's requests are read when epoll reports them: no thread waits in `read`, an idle file costs
 * nothing, and a successor can take over the descriptor without a request being lost in a thread (docs: linux/fuse.h, version 7.31).
 */
import { closeSync, constants, openSync, writeSync, writevSync } from 'node:fs';
import { createServer, Socket } from 'node:net';
import { once } from 'node:events';
import { errorMessageOf } from '#src/base/errors.ts';
import { releaseBuffer, takeBuffer } from '../buffer-pool.ts';

export const FUSE_FILE_ERRNO = { EIO: 5, ENOENT: 2, EINVAL: 22, ENOSPC: 28, ENOSYS: 38, EOPNOTSUPP: 95 } as const;

/** The maximum size of a write request, and therefore the memory that each write in flight may take. */
const WRITE_BYTES_MAX = 256 * 1024;
/** Reads are as large as writes. The kernel would count them in its own pages, which may have 16 or 64 KiB. */
export const FUSE_DISK_READ_OPTION = `max_read=${WRITE_BYTES_MAX}`;
/** The smallest page of any kernel. */
const PAGE_BYTES = 4096;
const BUFFER_BYTES = WRITE_BYTES_MAX + PAGE_BYTES;
/** Requests are read consecutively into blocks of this size. A block is reused when none of its requests is needed any more. */
const BLOCK_BYTES = 1024 * 1024;
/** The maximum number of requests that the kernel sends without waiting for responses. */
const BACKGROUND_MAX = 64;

const PLACE_BYTES = 64;

const IN_HEAD = 40;
const OUT_HEAD = 16;
/** The offset of the data in a write request. */
const WRITE_HEAD = IN_HEAD + 40;
const ROOT = 1;
const FILE = 2;
/** The name of the file in the mounted folder. */
export const FUSE_DISK_FILE_NAME = 'disk';

const OP = {
  LOOKUP: 1,
  FORGET: 2,
  GETATTR: 3,
  SETATTR: 4,
  OPEN: 14,
  READ: 15,
  WRITE: 16,
  STATFS: 17,
  RELEASE: 18,
  FSYNC: 20,
  FLUSH: 25,
  INIT: 26,
  OPENDIR: 27,
  RELEASEDIR: 29,
  ACCESS: 34,
  INTERRUPT: 36,
  DESTROY: 38,
  BATCH_FORGET: 42,
  FALLOCATE: 43,
} as const;
/** Modes of fallocate(2). */
const PUNCH_HOLE = 2;
const ZERO_RANGE = 16;
/**
 * ASYNC_READ, BIG_WRITES, ASYNC_DIO, PARALLEL_DIROPS, MAX_PAGES. With ASYNC_DIO the kernel sends all parts of a large read,
 * and the reads of several programs, concurrently. PASSTHROUGH is unusable: writes would bypass the other copies, and reads
 * the checksums. Requests of 1 MiB are 10 % faster, but could take 64 MiB of memory.
 */
const INIT_FLAGS = 1 | 32 | (1 << 15) | (1 << 18) | (1 << 22);

/** The request handler. Each request is answered once, with `answer` or `fail`, in any order. */
export interface FuseFileRequestHandler {
  write(request: number, at: number, data: Uint8Array): void;
  read(request: number, at: number, length: number): void;
  /** Discards a range, which reads as zeros from then on. */
  discard(request: number, at: number, length: number): void;
  flush(request: number): void;
}

interface Block {
  buffer: Buffer;
  /** The offset at which the next request is stored. */
  at: number;
  /** The number of writes in this block whose data is still needed. */
  writes: number;
  /** False once a write's data was given up while a disk or a link may still read it. */
  isReusable: boolean;
}

/** The buffers for requests. A write's data stays where it was read until it is freed. */
export class FuseRequestBuffers {
  #block: Block | undefined;
  readonly #lent = new Map<number, Block>();

  /** Returns a buffer for the next request, large enough for any request. */
  place(): Buffer {
    let block = this.#block;
    if (block === undefined || block.at + BUFFER_BYTES > BLOCK_BYTES) {
      block = { buffer: takeBuffer(BLOCK_BYTES), at: 0, writes: 0, isReusable: true };
      this.#block = block;
    }
    return block.buffer.subarray(block.at, block.at + BUFFER_BYTES);
  }

  /** Reserves the most recently returned buffer for a write request's data. The next buffer starts after it. */
  lend(request: number, place: Buffer, length: number): void {
    const block = this.#block!;
    // The offset is computed from `place`, because freeing earlier writes may have reset `block.at` to 0 since `place`
    // was handed out.
    block.at = place.byteOffset - block.buffer.byteOffset + Math.ceil(length / PLACE_BYTES) * PLACE_BYTES;
    block.writes += 1;
    this.#lent.set(request, block);
  }

  free(request: number, isReusable: boolean): void {
    const block = this.#lent.get(request);
    if (block === undefined) return;
    this.#lent.delete(request);
    block.writes -= 1;
    block.isReusable &&= isReusable;
    if (block.writes > 0 || !block.isReusable) return;
    block.at = 0;
    if (block !== this.#block) releaseBuffer(block.buffer);
  }
}

type PipeHandle = { open(descriptor: number): number };
type PipeClass = new (type: number) => PipeHandle;

/**
 * Loads Node's internal pipe handle class. Node has no public way to poll a descriptor that is not a file, socket or
 * terminal.
 */
export async function loadPipeHandleClass(): Promise<PipeClass> {
  const server = createServer().listen(`\0kontiki-volumes-${process.pid}-${performance.now()}`);
  await once(server, 'listening');
  const handle = (server as unknown as { _handle: PipeHandle })._handle;
  server.close();
  return handle.constructor as PipeClass;
}

/** Opens a FUSE descriptor, which `mount` then binds to a folder. */
export const openFuse = (): number => openSync('/dev/fuse', constants.O_RDWR | constants.O_NONBLOCK);

export class FuseFile {
  readonly #descriptor: number;
  readonly #requests: FuseFileRequestHandler;
  readonly #memory = new FuseRequestBuffers();
  /** The header of responses, which is the entire response to a write. */
  readonly #head = Buffer.alloc(OUT_HEAD);
  readonly #written = Buffer.alloc(OUT_HEAD + 8);
  readonly #waiting = new Map<number, number>();
  #socket: Socket | undefined;
  #isEnded = false;
  #isPaused = false;
  #bytes: number;
  readonly ended: Promise<void>;
  readonly #end: () => void;

  /** `descriptor` is mounted already, and belongs to this object from now on. */
  constructor(descriptor: number, bytes: number, requests: FuseFileRequestHandler) {
    this.#descriptor = descriptor;
    this.#bytes = bytes;
    this.#requests = requests;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.ended = promise;
    this.#end = resolve;
  }

  get descriptor(): number {
    return this.#descriptor;
  }
  /** The number of requests that have no response yet. */
  get waiting(): number {
    return this.#waiting.size;
  }
  set bytes(bytes: number) {
    this.#bytes = bytes;
  }

  async serve(): Promise<void> {
    const Pipe = await loadPipeHandleClass();
    const handle = new Pipe(0);
    const code = handle.open(this.#descriptor);
    if (code !== 0) throw new Error(`the descriptor of a FUSE file cannot be watched: error ${code}`);
    const options = {
      handle,
      // Node asks for the next buffer after each request.
      onread: {
        buffer: () => this.#memory.place(),
        callback: (length: number, buffer: Uint8Array): boolean => {
          this.#take(buffer as Buffer, length);
          return !this.#isPaused;
        },
      },
    };
    const socket = new Socket(options as unknown as ConstructorParameters<typeof Socket>[0]);
    this.#socket = socket;
    // The error is ENODEV, which means that the file was unmounted.
    socket.on('error', () => undefined);
    socket.on('close', () => {
      this.#isEnded = true;
      this.#end();
    });
    socket.resume();
  }

  /** Stops reading requests; new ones wait in the kernel. */
  pause(): void {
    this.#isPaused = true;
    this.#socket?.pause();
  }

  resume(): void {
    this.#isPaused = false;
    this.#socket?.resume();
  }

  /**
   * Closes the descriptor. Pending requests for this file fail at once, unless a successor process also holds the
   * descriptor.
   */
  close(): void {
    if (this.#socket === undefined && !this.#isEnded) closeSync(this.#descriptor);
    this.#isEnded = true;
    this.#socket?.destroy();
    if (this.#socket === undefined) this.#end();
  }

  answer(request: number, data?: Uint8Array): void {
    const length = this.#waiting.get(request);
    if (length === undefined) return;
    this.#waiting.delete(request);
    if (data !== undefined || length === 0) this.#reply(request, 0, data);
    else {
      this.#written.writeUInt32LE(length, OUT_HEAD);
      this.#replyWith(this.#written, request, 0);
    }
  }

  /** Releases the buffer of a write whose data is no longer needed. Unless it `isReusable`, it stays unchanged. */
  free(request: number, isReusable: boolean): void {
    this.#memory.free(request, isReusable);
  }

  fail(request: number, errno: number): void {
    if (this.#waiting.delete(request)) this.#reply(request, errno);
  }

  #reply(request: number, errno: number, data?: Uint8Array): void {
    this.#replyWith(this.#head, request, errno, data);
  }

  #replyWith(head: Buffer, request: number, errno: number, data?: Uint8Array): void {
    if (this.#isEnded) return;
    head.writeUInt32LE(head.length + (data?.length ?? 0), 0);
    head.writeInt32LE(-errno, 4);
    head.writeUInt32LE(request % 2 ** 32, 8);
    head.writeUInt32LE(Math.floor(request / 2 ** 32), 12);
    try {
      if (data === undefined) writeSync(this.#descriptor, head);
      else writevSync(this.#descriptor, [head, data]);
    } catch (error) {
      // ENOENT means that the caller was interrupted. ENODEV and EPERM mean that the file was unmounted.
      if (!['ENOENT', 'ENODEV', 'EPERM'].includes((error as NodeJS.ErrnoException).code ?? ''))
        process.emitWarning(`a FUSE request was not answered: ${errorMessageOf(error)}`);
    }
  }

  #take(buffer: Buffer, length: number): void {
    if (length < IN_HEAD) return;
    const operation = buffer.readUInt32LE(4);
    const request = buffer.readUInt32LE(8) + buffer.readUInt32LE(12) * 2 ** 32;
    const node = buffer.readUInt32LE(16);
    if (operation === OP.WRITE) {
      const at = Number(buffer.readBigUInt64LE(IN_HEAD + 8));
      const data = buffer.subarray(WRITE_HEAD, length);
      this.#waiting.set(request, data.length);
      if (at + data.length > this.#bytes) this.fail(request, FUSE_FILE_ERRNO.ENOSPC);
      else {
        this.#memory.lend(request, buffer, length);
        this.#requests.write(request, at, data);
      }
    } else if (operation === OP.READ) {
      const at = Number(buffer.readBigUInt64LE(IN_HEAD + 8));
      const wanted = Math.max(0, Math.min(buffer.readUInt32LE(IN_HEAD + 16), this.#bytes - at));
      this.#waiting.set(request, 0);
      if (wanted === 0) this.answer(request);
      else this.#requests.read(request, at, wanted);
    } else if (operation === OP.FSYNC) {
      this.#waiting.set(request, 0);
      this.#requests.flush(request);
    } else if (operation === OP.FALLOCATE && (buffer.readUInt32LE(IN_HEAD + 24) & (PUNCH_HOLE | ZERO_RANGE)) !== 0) {
      const at = Number(buffer.readBigUInt64LE(IN_HEAD + 8));
      const zeros = Math.min(Number(buffer.readBigUInt64LE(IN_HEAD + 16)), this.#bytes - at);
      this.#waiting.set(request, 0);
      if (zeros > 0) this.#requests.discard(request, at, zeros);
      else this.answer(request);
    } else this.#other(operation, request, node, buffer);
  }

  #other(operation: number, request: number, node: number, buffer: Buffer): void {
    switch (operation) {
      case OP.INIT:
        this.#reply(request, 0, initAnswer(buffer));
        return;
      case OP.LOOKUP: {
        const name = buffer.toString('latin1', IN_HEAD, buffer.indexOf(0, IN_HEAD));
        if (node !== ROOT || name !== FUSE_DISK_FILE_NAME) {
          this.#reply(request, FUSE_FILE_ERRNO.ENOENT);
          return;
        }
        const entry = Buffer.alloc(40);
        entry.writeUInt32LE(FILE, 0);
        this.#reply(request, 0, Buffer.concat([entry, this.#attributes(FILE)]));
        return;
      }
      case OP.GETATTR:
      case OP.SETATTR:
        this.#reply(request, 0, Buffer.concat([Buffer.alloc(16), this.#attributes(node)]));
        return;
      case OP.OPEN:
      case OP.OPENDIR:
        this.#reply(request, 0, Buffer.alloc(16));
        return;
      case OP.STATFS: {
        // The loop device discards in blocks of this size.
        const about = Buffer.alloc(80);
        about.writeUInt32LE(PAGE_BYTES, 40);
        this.#reply(request, 0, about);
        return;
      }
      case OP.FLUSH:
      case OP.RELEASE:
      case OP.RELEASEDIR:
      case OP.ACCESS:
      case OP.DESTROY:
        this.#reply(request, 0);
        return;
      case OP.FORGET:
      case OP.BATCH_FORGET:
      case OP.INTERRUPT:
        return;
      default:
        this.#reply(request, FUSE_FILE_ERRNO.ENOSYS);
    }
  }

  #attributes(node: number): Buffer {
    const attributes = Buffer.alloc(88);
    const isFile = node === FILE;
    attributes.writeUInt32LE(node, 0);
    attributes.writeBigUInt64LE(BigInt(isFile ? this.#bytes : 0), 8);
    attributes.writeBigUInt64LE(BigInt(isFile ? Math.ceil(this.#bytes / 512) : 0), 16);
    attributes.writeUInt32LE(isFile ? 0o100600 : 0o40700, 60);
    attributes.writeUInt32LE(1, 64);
    attributes.writeUInt32LE(PAGE_BYTES, 80);
    return attributes;
  }
}

function initAnswer(request: Buffer): Buffer {
  const answer = Buffer.alloc(64);
  answer.writeUInt32LE(7, 0);
  answer.writeUInt32LE(31, 4);
  // Read ahead as far as the kernel would.
  answer.writeUInt32LE(request.readUInt32LE(IN_HEAD + 8), 8);
  answer.writeUInt32LE(INIT_FLAGS, 12);
  answer.writeUInt16LE(BACKGROUND_MAX, 16);
  answer.writeUInt16LE((BACKGROUND_MAX * 3) / 4, 18);
  answer.writeUInt32LE(WRITE_BYTES_MAX, 20);
  answer.writeUInt32LE(1, 24);
  answer.writeUInt16LE(WRITE_BYTES_MAX / PAGE_BYTES, 28);
  return answer;
}
