/** Reads HTTP/1 bodies up to their end, and writes them to the other side. */
import type { Socket } from 'node:net';
import type { HttpBodyLength } from '#src/network/ingress/head.ts';

/** The maximum length of a chunk-size line, including chunk extensions. */
const SIZE_LINE_BYTES_MAX = 256;
/** The maximum size of trailers. They are dropped, because a Pod might treat them as header fields. */
const TRAILER_BYTES_MAX = 8192;
const SIZE_LINE = /^([0-9A-Fa-f]{1,12})[\t ]*(?:;[\t -~]*)?\r$/;
const TRAILER_LINE = /^(?:[!#$%&'*+.^_`|~0-9A-Za-z-]+:[\t -~\x80-\xff]*)?\r$/;
const CR = 13;
const LF = 10;
/** Up to this size it is cheaper to copy two pieces into one buffer than to write them one by one. */
export const WRITE_COALESCE_BYTES_MAX = 16_384;

export class Http1BodyReader {
  state: 'open' | 'done' | 'broken';
  bytes = 0;
  readonly #length: HttpBodyLength;
  readonly #give: (slice: Buffer) => void;
  /** The bytes that are still missing from the body, or from the current chunk. */
  #left: number;
  #part: 'size' | 'data' | 'end' | 'trailer' = 'size';
  #line = '';
  #trailerBytes = 0;

  constructor(length: HttpBodyLength, give: (slice: Buffer) => void) {
    this.#length = length;
    this.#give = give;
    this.#left = typeof length === 'number' ? length : 0;
    this.state = length === 0 ? 'done' : 'open';
  }

  /** Whether the body ends only when the connection does. */
  get isOpenEnded(): boolean {
    return this.#length === 'open';
  }

  /** Consumes the bytes that belong to the body, starting at `at`. Returns the position after them. */
  take(chunk: Buffer, at: number): number {
    if (this.#length === 'chunked') return this.#takeChunks(chunk, at);
    if (this.#length === 'open') return this.#pass(chunk, at, chunk.length);
    const end = Math.min(chunk.length, at + this.#left);
    this.#left -= end - at;
    this.#pass(chunk, at, end);
    if (this.#left === 0) this.state = 'done';
    return end;
  }

  #pass(chunk: Buffer, at: number, end: number): number {
    if (end === at) return end;
    this.bytes += end - at;
    this.#give(at === 0 && end === chunk.length ? chunk : chunk.subarray(at, end));
    return end;
  }

  #takeChunks(chunk: Buffer, from: number): number {
    let at = from;
    while (at < chunk.length && this.state === 'open') {
      if (this.#part === 'data') {
        const end = Math.min(chunk.length, at + this.#left);
        this.#left -= end - at;
        if (this.#left === 0) this.#part = 'end';
        at = this.#pass(chunk, at, end);
        continue;
      }
      const end = chunk.indexOf(LF, at);
      const last = end < 0 ? chunk.length : end;
      const bytesMax = this.#part === 'trailer' ? TRAILER_BYTES_MAX : SIZE_LINE_BYTES_MAX;
      if (this.#line.length + last - at > bytesMax) this.state = 'broken';
      else this.#line += chunk.toString('latin1', at, last);
      at = last + 1;
      if (end >= 0 && this.state === 'open') this.#endLine();
    }
    return Math.min(at, chunk.length);
  }

  #endLine(): void {
    const line = this.#line;
    this.#line = '';
    if (this.#part === 'end') {
      this.#part = 'size';
      if (line !== '\r') this.state = 'broken';
    } else if (this.#part === 'size') {
      const size = SIZE_LINE.exec(line)?.[1];
      if (size === undefined) this.state = 'broken';
      this.#left = parseInt(size ?? '0', 16);
      this.#part = this.#left === 0 ? 'trailer' : 'data';
    } else {
      this.#trailerBytes += line.length;
      if (!TRAILER_LINE.test(line) || this.#trailerBytes > TRAILER_BYTES_MAX) this.state = 'broken';
      else if (line === '\r') this.state = 'done';
    }
  }
}

export const LAST_HTTP_CHUNK = '0\r\n\r\n';

/** Builds a chunk, with the text `before` in front of it. */
export function encodeHttpChunk(before: string, slice: Buffer): Buffer {
  const text = `${before}${slice.length.toString(16)}\r\n`;
  const whole = Buffer.allocUnsafe(text.length + slice.length + 2);
  whole.write(text, 0, 'latin1');
  slice.copy(whole, text.length);
  whole[whole.length - 2] = CR;
  whole[whole.length - 1] = LF;
  return whole;
}

/** Writes a slice of a request body to a Pod. Returns false if the Pod's socket cannot accept more data now. */
export function writeRequestBodyChunk(socket: Socket, slice: Buffer, isChunk: boolean): boolean {
  if (!isChunk) return socket.write(slice);
  if (slice.length <= WRITE_COALESCE_BYTES_MAX) return socket.write(encodeHttpChunk('', slice));
  socket.cork();
  socket.write(`${slice.length.toString(16)}\r\n`, 'latin1');
  const isTaken = socket.write(slice);
  socket.write('\r\n');
  socket.uncork();
  return isTaken;
}
