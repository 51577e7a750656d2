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
  readonly #onWritten: (error?: Error | null) => void;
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

  /** `onProgress` is called whenever the socket has handed a write to the kernel. */
  constructor(socket: Socket, onProgress: () => void) {
    this.#socket = socket;
    this.#onWritten = (error) => {
      // Node also reports the writes that were cancelled by closing the socket as done.
      if (error || socket.destroyed) return;
      this.#settle();
      onProgress();
    };
  }

  /** Whether the kernel has everything that was sent. */
  get isEmpty(): boolean {
    return this.#socket.writableLength === 0;
  }

  /** Sends a head that no body of known framing follows: an informational response, or a switch of protocols. */
  sendHead(head: string): void {
    this.#put(head);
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
    const isTaken = this.#chunk === undefined || this.#put(this.#chunk);
    this.#chunk = slice.length <= WRITE_COALESCE_BYTES_MAX ? encodeHttpChunk(before, slice) : undefined;
    return this.#chunk === undefined ? this.#send(before, slice, true) : isTaken;
  }

  /** Sends all buffered data. Returns false if the client's socket is full. */
  flush(): boolean {
    const chunk = this.#chunk;
    this.#chunk = undefined;
    if (chunk !== undefined) return this.#put(chunk);
    const text = this.#head;
    this.#head = '';
    return text === '' || this.#put(text);
  }

  /** Ends the response. */
  end(): void {
    const chunk = this.#chunk;
    const text = `${this.#head}${this.#isChunked ? LAST_HTTP_CHUNK : ''}`;
    this.#head = '';
    this.#chunk = undefined;
    this.#isChunked = false;
    if (chunk !== undefined) this.#put(Buffer.concat([chunk, Buffer.from(text)]));
    else if (text !== '') this.#put(text);
  }

  #put(data: Buffer | string): boolean {
    return this.#socket.write(data, 'latin1', this.#onWritten);
  }

  #send(before: string, slice: Buffer, isChunk: boolean): boolean {
    const socket = this.#socket;
    if (slice.length <= WRITE_COALESCE_BYTES_MAX) {
      const whole = Buffer.allocUnsafe(before.length + slice.length);
      if (before !== '') whole.write(before, 0, 'latin1');
      slice.copy(whole, before.length);
      return this.#put(whole);
    }
    const copy = this.#copyOf(slice);
    if (before === '' && !isChunk) return this.#put(copy);
    socket.cork();
    this.#put(isChunk ? `${before}${slice.length.toString(16)}\r\n` : before);
    this.#put(copy);
    if (isChunk) this.#put('\r\n');
    socket.uncork();
    return !socket.writableNeedDrain;
  }

  /** Returns the buffers to the free list if the socket has written everything. */
  #settle(): void {
    if (this.#lent === NONE || !this.isEmpty) return;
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
