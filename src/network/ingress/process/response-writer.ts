/**
 * Writes responses to a client in as few writes as possible. Body bytes are copied, because they arrive in a buffer
 * shared by all reads from Pods. The copy buffers are reused once the client's socket has written them; otherwise they
 * would pile up in memory between garbage collections.
 */
import type { Socket } from 'node:net';
import { encodeHttpChunk, LAST_HTTP_CHUNK, WRITE_COALESCE_BYTES_MAX } from './body.ts';

/** The size of a copy buffer: the maximum number of bytes that one read returns. */
const COPY_BYTES = 65_536;
/** The maximum number of free buffers kept for reuse, across all clients. */
const COPIES_MAX = 32;
const NONE: readonly Buffer[] = [];

const free: Buffer[] = [];

export class ResponseWriter {
  readonly #socket: Socket;
  /** The buffers that the socket may still be reading from. */
  #lent: readonly Buffer[] = NONE;
  /** The response head, held back so that it is sent together with the first bytes of the body. */
  #head = '';
  #isChunked = false;
  /**
   * The most recent chunk. It is held back because the end of a response often follows at once, and both can then be
   * sent in one write.
   */
  #chunk: Buffer | undefined;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  /** Starts a response with the given head. */
  begin(head: string, isChunked: boolean): void {
    this.#head = head;
    this.#isChunked = isChunked;
  }

  /** Writes a slice of the body. Returns false if the client's socket is full. */
  write(slice: Buffer): boolean {
    const before = this.#head;
    this.#head = '';
    if (!this.#isChunked) return this.#send(before, slice, false);
    const isTaken = this.#chunk === undefined || this.#socket.write(this.#chunk);
    this.#chunk = slice.length <= WRITE_COALESCE_BYTES_MAX ? encodeHttpChunk(before, slice) : undefined;
    return this.#chunk === undefined ? this.#send(before, slice, true) : isTaken;
  }

  /** Sends all buffered data. Returns false if the client's socket is full. */
  flush(): boolean {
    const chunk = this.#chunk;
    this.#chunk = undefined;
    if (chunk !== undefined) return this.#socket.write(chunk);
    const text = this.#head;
    this.#head = '';
    return text === '' || this.#socket.write(text, 'latin1');
  }

  /** Ends the response. */
  end(): void {
    const chunk = this.#chunk;
    const text = `${this.#head}${this.#isChunked ? LAST_HTTP_CHUNK : ''}`;
    this.#head = '';
    this.#chunk = undefined;
    this.#isChunked = false;
    if (chunk !== undefined) this.#socket.write(Buffer.concat([chunk, Buffer.from(text)]));
    else if (text !== '') this.#socket.write(text, 'latin1');
  }

  #send(before: string, slice: Buffer, isChunk: boolean): boolean {
    const socket = this.#socket;
    if (slice.length <= WRITE_COALESCE_BYTES_MAX) {
      const whole = Buffer.allocUnsafe(before.length + slice.length);
      if (before !== '') whole.write(before, 0, 'latin1');
      slice.copy(whole, before.length);
      return socket.write(whole);
    }
    const copy = this.#copyOf(slice);
    if (before === '' && !isChunk) {
      const isTaken = socket.write(copy);
      this.settle();
      return isTaken;
    }
    socket.cork();
    socket.write(isChunk ? `${before}${slice.length.toString(16)}\r\n` : before, 'latin1');
    const isTaken = socket.write(copy);
    if (isChunk) socket.write('\r\n');
    socket.uncork();
    this.settle();
    return isTaken;
  }

  /**
   * Returns the buffers to the free list if the socket has written everything. Call this periodically, and when the
   * socket drains.
   */
  settle(): void {
    // If a socket was closed during its last write, the kernel may still read from its buffers, so they are not reused.
    if (this.#lent === NONE || this.#socket.writableLength > 0 || this.#socket.destroyed) return;
    for (const copy of this.#lent) if (free.length < COPIES_MAX) free.push(copy);
    this.#lent = NONE;
  }

  #copyOf(slice: Buffer): Buffer {
    if (slice.length > COPY_BYTES) return Buffer.from(slice);
    const whole = free.pop() ?? Buffer.allocUnsafeSlow(COPY_BYTES);
    this.#lent = [...this.#lent, whole];
    slice.copy(whole);
    return slice.length === COPY_BYTES ? whole : whole.subarray(0, slice.length);
  }
}
