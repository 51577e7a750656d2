/**
 * Writes responses to a client in as few writes as possible. Body bytes are copied, since they are in a buffer that all reads
 * from Pods share. The copies are reused once the client's socket has taken them; as garbage they would fill the memory
 * between two collections.
 */
import type { Socket } from 'node:net';
import { chunkOf, JOINED_BYTES_MAX, LAST_CHUNK } from './body.ts';

/** The most bytes that come with one read. */
const COPY_BYTES = 65_536;
/** The most copies that are kept for later, of all clients together. */
const COPIES_MAX = 32;
const NONE: readonly Buffer[] = [];

const free: Buffer[] = [];

export class Outbox {
  readonly #socket: Socket;
  /** The copies that the socket may still read. */
  #lent: readonly Buffer[] = NONE;
  /** The head of an answer; it waits here to be sent together with the first bytes of the body. */
  #head = '';
  #isChunked = false;
  /** The last chunk. It waits, since the end of many answers follows at once: then both are sent in one write. */
  #chunk: Buffer | undefined;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  /** Takes the head of an answer. */
  begin(head: string, isChunked: boolean): void {
    this.#head = head;
    this.#isChunked = isChunked;
  }

  /** Takes a slice of the body. Returns false if the client cannot take more now. */
  write(slice: Buffer): boolean {
    const before = this.#head;
    this.#head = '';
    if (!this.#isChunked) return this.#send(before, slice, false);
    const isTaken = this.#chunk === undefined || this.#socket.write(this.#chunk);
    this.#chunk = slice.length <= JOINED_BYTES_MAX ? chunkOf(before, slice) : undefined;
    return this.#chunk === undefined ? this.#send(before, slice, true) : isTaken;
  }

  /** Sends what waits. Returns false if the client cannot take more now. */
  flush(): boolean {
    const chunk = this.#chunk;
    this.#chunk = undefined;
    if (chunk !== undefined) return this.#socket.write(chunk);
    const text = this.#head;
    this.#head = '';
    return text === '' || this.#socket.write(text, 'latin1');
  }

  /** Ends the answer. */
  end(): void {
    const chunk = this.#chunk;
    const text = `${this.#head}${this.#isChunked ? LAST_CHUNK : ''}`;
    this.#head = '';
    this.#chunk = undefined;
    this.#isChunked = false;
    if (chunk !== undefined) this.#socket.write(Buffer.concat([chunk, Buffer.from(text)]));
    else if (text !== '') this.#socket.write(text, 'latin1');
  }

  #send(before: string, slice: Buffer, isChunk: boolean): boolean {
    const socket = this.#socket;
    if (slice.length <= JOINED_BYTES_MAX) {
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

  /** Takes back the copies if the socket has written everything. Call this periodically, and when the socket drains. */
  settle(): void {
    // The system may still read from the copies of a socket that was closed under its last write.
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
