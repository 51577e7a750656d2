/** One stream of a SPDY connection: its unread data, the state of both directions, and its window. */
import { assert, KontikiError } from '#src/base/errors.ts';
import { SPDY_DATA_BYTES_MAX, SPDY_RESET_STATUS, type SpdyFrame } from './frames.ts';
import type { SpdyHeaders } from './header-block.ts';
import { SPDY_INITIAL_WINDOW_BYTES, SpdySendWindow } from './send-window.ts';

const MERGED_BYTES_MAX = 4096;

/** The parts of the connection that a stream depends on. */
interface Carrier {
  /** Whether a stream keeps its unread data when it is closed. */
  readonly keepsUnread: boolean;
  allowance(bytes: number): Promise<number>;
  /** Sends a frame. Returns false if the caller should await `drained` before sending more. */
  send(frame: SpdyFrame): boolean;
  drained(): Promise<void>;
  take(bytes: number): void;
  forget(streamId: number): void;
}

export interface SpdyStream {
  readonly id: number;
  /** The headers of the stream's SYN_STREAM frame, with names in lower case. */
  readonly headers: SpdyHeaders;
  /** The next chunk; undefined when the other side has ended. One reader at a time. @throws KontikiError SPDY_CLOSED. */
  read(): Promise<Uint8Array | undefined>;
  /** Resolves when the window and the transport have taken the data. @throws KontikiError SPDY_CLOSED. */
  write(chunk: Uint8Array): Promise<void>;
  /** Ends the sending direction. */
  end(): void;
  /** Resets both directions. */
  reset(reason: string, status?: number): void;
  /** Called once, when both sides have ended or the stream is broken. */
  onClose(handle: (broken: boolean) => void): void;
}

interface Reader {
  resolve: (chunk: Uint8Array | undefined) => void;
  reject: (error: KontikiError) => void;
}

/** The implementation of `SpdyStream`, with additional methods that its connection calls. */
export class SpdyStreamImpl implements SpdyStream {
  readonly id: number;
  readonly headers: SpdyHeaders;
  readonly window = new SpdySendWindow();
  readonly #connection: Carrier;
  /** Data that arrived and was not read yet. */
  readonly #incoming: Uint8Array[] = [];
  readonly #closers: ((broken: boolean) => void)[] = [];
  #owedCredit = 0;
  #ended = false;
  #otherEnded = false;
  #failure: KontikiError | undefined;
  #closed = false;
  #reader: Reader | undefined;

  constructor(connection: Carrier, id: number, headers: SpdyHeaders) {
    this.#connection = connection;
    this.id = id;
    this.headers = headers;
  }

  read(): Promise<Uint8Array | undefined> {
    assert(this.#reader === undefined, `SPDY stream ${this.id} has two readers`);
    const chunk = this.#incoming.shift();
    if (chunk !== undefined) return Promise.resolve(this.#taken(chunk));
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    if (this.#otherEnded) return Promise.resolve(undefined);
    return new Promise((resolve, reject) => (this.#reader = { resolve, reject }));
  }

  async write(chunk: Uint8Array): Promise<void> {
    assert(!this.#ended, `SPDY stream ${this.id} was written to after its end`);
    for (let at = 0; at < chunk.length;) {
      const room = await this.window.room(chunk.length - at, () => this.#failure !== undefined);
      this.#requireWhole();
      const size = await this.#connection.allowance(Math.min(SPDY_DATA_BYTES_MAX, room));
      this.#requireWhole();
      this.window.take(size);
      const payload = chunk.subarray(at, at + size);
      const took = this.#connection.send({ type: 'data', streamId: this.id, payload, fin: false });
      at += size;
      if (!took) await this.#connection.drained();
    }
    this.#requireWhole();
  }

  end(): void {
    if (this.#ended || this.#failure !== undefined) return;
    this.#ended = true;
    this.#connection.send({ type: 'data', streamId: this.id, payload: new Uint8Array(), fin: true });
    this.#maybeClose();
  }

  reset(reason: string, status: number = SPDY_RESET_STATUS.cancel): void {
    if (this.#closed) return;
    this.#connection.send({ type: 'rstStream', streamId: this.id, status });
    this.fail(reason);
  }

  onClose(handle: (broken: boolean) => void): void {
    if (this.#closed) handle(this.#failure !== undefined);
    else this.#closers.push(handle);
  }

  receive(payload: Uint8Array): void {
    if (this.#otherEnded || this.#failure !== undefined) {
      this.#connection.take(payload.length);
      if (this.#otherEnded) {
        this.#connection.send({ type: 'rstStream', streamId: this.id, status: SPDY_RESET_STATUS.streamAlreadyClosed });
        this.fail('the other side sent data after its end');
      }
      return;
    }
    // The chunk is a view of the transport's buffer. It is copied, since a view would keep the whole buffer in memory.
    const chunk = new Uint8Array(payload);
    const reader = this.#reader;
    this.#reader = undefined;
    if (reader === undefined) this.#keep(chunk);
    else reader.resolve(this.#taken(chunk));
  }

  receiveEnd(): void {
    if (this.#otherEnded) return;
    this.#otherEnded = true;
    this.#reader?.resolve(undefined);
    this.#reader = undefined;
    this.#maybeClose();
  }

  fail(reason: string): void {
    if (this.#failure !== undefined || this.#closed) return;
    this.#failure = new KontikiError('SPDY_CLOSED', reason, 'never');
    if (!this.#connection.keepsUnread) this.#drop();
    this.#reader?.reject(this.#failure);
    this.#reader = undefined;
    this.window.wake();
    this.#maybeClose();
  }

  #requireWhole(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  #maybeClose(): void {
    if (this.#closed || (this.#failure === undefined && !(this.#ended && this.#otherEnded))) return;
    this.#closed = true;
    this.#connection.forget(this.id);
    for (const handle of this.#closers.splice(0)) handle(this.#failure !== undefined);
  }

  #drop(): void {
    const bytes = this.#incoming.reduce((sum, chunk) => sum + chunk.length, 0);
    this.#incoming.length = 0;
    if (bytes > 0) this.#connection.take(bytes);
  }

  /**
   * Queues a chunk, merging small ones. With one byte per frame, the per-chunk memory overhead would far exceed the
   * bytes that are counted.
   */
  #keep(chunk: Uint8Array): void {
    const last = this.#incoming.at(-1);
    if (last === undefined || last.length + chunk.length > MERGED_BYTES_MAX) {
      this.#incoming.push(chunk);
      return;
    }
    const merged = new Uint8Array(last.length + chunk.length);
    merged.set(last);
    merged.set(chunk, last.length);
    this.#incoming[this.#incoming.length - 1] = merged;
  }

  /** Records that the reader has consumed the chunk, which allows the peer to send that many more bytes. */
  #taken(chunk: Uint8Array): Uint8Array {
    this.#owedCredit += chunk.length;
    this.#connection.take(chunk.length);
    if (this.#owedCredit >= SPDY_INITIAL_WINDOW_BYTES / 2 && !this.#otherEnded) {
      this.#connection.send({ type: 'windowUpdate', streamId: this.id, delta: this.#owedCredit });
      this.#owedCredit = 0;
    }
    return chunk;
  }
}
