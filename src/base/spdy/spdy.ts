/**
 * The subset of SPDY/3.1 that Kubernetes clients use: one connection, its streams, and flow control in both directions.
 * Owns: frames, header compression, windows. A malformed frame closes the connection.
 * Imports: base. Never: sockets, HTTP, clocks. The caller provides the transport and passes in the received bytes.
 * Kubernetes clients (spdystream) neither send WINDOW_UPDATE nor respect windows. So the send window applies only after
 * the peer has shown that it uses flow control, and data beyond our receive window pauses the transport instead of
 * resetting the stream.
 * Read next: frames.ts (the bytes, compression).
 */
import { errorMessageOf } from '#src/base/errors.ts';
import {
  encodeSpdyFrame,
  SPDY_RESET_STATUS,
  SPDY_SETTING_INITIAL_WINDOW_SIZE,
  type SpdyFrame,
  SpdyFrameReader,
} from './frames.ts';
import { SpdyHeaderReader, type SpdyHeaders, SpdyHeaderWriter, spdyProtocolError } from './header-block.ts';
import { SPDY_INITIAL_WINDOW_BYTES, SPDY_WINDOW_BYTES_MAX, SpdySendWindow } from './send-window.ts';
import { type SpdyStream, SpdyStreamImpl } from './stream.ts';

export type { SpdyStream } from './stream.ts';

/** The maximum number of concurrently open streams. A port-forward needs two per forwarded connection. */
export const SPDY_STREAMS_MAX = 512;
/** The maximum of received but unread bytes across all streams. Above it, the transport is paused. */
export const SPDY_UNREAD_BYTES_MAX = 1024 * 1024;

/** The transport of the connection: a socket, or a WebSocket that tunnels one. */
export interface SpdyTransport {
  /** Returns false when the transport's buffer is full; the caller should then await `drained`. */
  write(bytes: Uint8Array): boolean;
  drained(): Promise<void>;
  pause(): void;
  resume(): void;
  end(): void;
}

export interface SpdyOptions {
  transport: SpdyTransport;
  role: 'server' | 'client';
  /** Called when the peer opens a stream. The stream is accepted immediately unless this callback throws. */
  onStream: (stream: SpdyStream) => void;
  /** Called once, when the connection has ended. */
  onClose: (reason: string) => void;
}

export interface SpdyConnection {
  /** Processes bytes received from the transport. */
  receive(chunk: Uint8Array): void;
  open(headers: SpdyHeaders): SpdyStream;
  /** Sends GOAWAY and ends the transport; reads and writes that still wait fail. */
  close(reason: string): void;
}

export function createSpdyConnection(options: SpdyOptions): SpdyConnection {
  return new SpdyConnectionImpl(options);
}

/** The implementation of `SpdyConnection`, with additional methods that its streams call. */
export class SpdyConnectionImpl implements SpdyConnection {
  /**
   * Whether streams keep unread data after a reset. Kubernetes servers reset all streams when a command exits, even if
   * its output has not been read yet.
   */
  readonly keepsUnread: boolean;
  readonly #options: SpdyOptions;
  readonly #frames = new SpdyFrameReader();
  readonly #headerReader = new SpdyHeaderReader();
  readonly #headerWriter = new SpdyHeaderWriter();
  readonly #streams = new Map<number, SpdyStreamImpl>();
  readonly #window = new SpdySendWindow();
  #streamWindowBytes = SPDY_INITIAL_WINDOW_BYTES;
  #lastPeerId = 0;
  #nextId: number;
  #closed: string | undefined;
  #unreadBytes = 0;
  #paused = false;
  #owedCredit = 0;

  constructor(options: SpdyOptions) {
    this.#options = options;
    this.keepsUnread = options.role === 'client';
    this.#nextId = options.role === 'client' ? 1 : 2;
  }

  receive(chunk: Uint8Array): void {
    if (this.#closed !== undefined) return;
    try {
      for (const frame of this.#frames.push(chunk)) {
        this.#handle(frame);
        // Handling a frame may have ended the connection.
        if ((this.#closed as string | undefined) !== undefined) return;
      }
    } catch (error) {
      this.#end(errorMessageOf(error), SPDY_RESET_STATUS.protocolError);
    }
  }

  open(headers: SpdyHeaders): SpdyStream {
    const id = this.#nextId;
    this.#nextId += 2;
    const stream = this.#makeStream(id, headers);
    this.send({ type: 'synStream', streamId: id, fin: false, headers: this.#headerWriter.write(headers) });
    return stream;
  }

  close(reason: string): void {
    this.#end(reason, 0);
  }

  /** Sends a frame. Returns false when the transport's buffer is full. */
  send(frame: SpdyFrame): boolean {
    // A client sends no WINDOW_UPDATE, because Kubernetes servers do not use flow control. They close the connection
    // when a command exits, and any bytes that arrive later make their kernel discard output that a slow reader has not
    // read yet.
    const isInVain = this.#options.role === 'client' && frame.type === 'windowUpdate';
    return this.#closed !== undefined || isInVain || this.#options.transport.write(encodeSpdyFrame(frame));
  }

  drained(): Promise<void> {
    return this.#options.transport.drained();
  }

  /** Records that a stream's reader has consumed this many bytes. */
  take(bytes: number): void {
    this.#unreadBytes -= bytes;
    this.#owedCredit += bytes;
    if (this.#owedCredit >= SPDY_INITIAL_WINDOW_BYTES / 2) {
      this.send({ type: 'windowUpdate', streamId: 0, delta: this.#owedCredit });
      this.#owedCredit = 0;
    }
    if (this.#paused && this.#unreadBytes <= SPDY_UNREAD_BYTES_MAX / 2) {
      this.#paused = false;
      this.#options.transport.resume();
    }
  }

  /**
   * Waits until the connection's send window has space, then reserves up to `bytes` of it and returns the number
   * reserved.
   */
  async allowance(bytes: number): Promise<number> {
    const allowed = await this.#window.room(bytes, () => this.#closed !== undefined);
    this.#window.take(allowed);
    return allowed;
  }

  forget(id: number): void {
    this.#streams.delete(id);
  }

  #makeStream(id: number, headers: SpdyHeaders): SpdyStreamImpl {
    const stream = new SpdyStreamImpl(this, id, headers);
    if (this.#window.isLimited) stream.window.limit(this.#streamWindowBytes);
    this.#streams.set(id, stream);
    return stream;
  }

  #end(reason: string, status: number): void {
    if (this.#closed !== undefined) return;
    this.send({ type: 'goAway', lastStreamId: this.#lastPeerId, status });
    this.#closed = reason;
    for (const stream of [...this.#streams.values()]) stream.fail(reason);
    this.#streams.clear();
    this.#window.wake();
    this.#options.transport.end();
    this.#options.onClose(reason);
  }

  #handle(frame: SpdyFrame): void {
    switch (frame.type) {
      case 'data':
        this.#receiveData(frame);
        break;
      case 'synStream':
        this.#accept(frame);
        break;
      case 'synReply':
      case 'headers':
        this.#headerReader.read(frame.headers);
        if (frame.fin) this.#streams.get(frame.streamId)?.receiveEnd();
        break;
      case 'rstStream':
        this.#streams.get(frame.streamId)?.fail(`the other side reset the stream (status ${frame.status})`);
        break;
      case 'ping':
        // Echo only pings that the peer started, which have the parity of its stream ids. This side sends no pings of
        // its own.
        if (this.#isTheirs(frame.id)) this.send(frame);
        break;
      case 'goAway':
        break; // Ignore GOAWAY: this side opens no new streams anyway, and open streams continue.
      case 'settings':
        this.#changeStreamWindows(frame.values.get(SPDY_SETTING_INITIAL_WINDOW_SIZE));
        break;
      case 'windowUpdate':
        this.#limitWindows();
        if (frame.streamId !== 0) this.#streams.get(frame.streamId)?.window.widen(frame.delta);
        else if (!this.#window.widen(frame.delta)) throw spdyProtocolError('a window of more than 2^31 - 1 bytes');
        break;
    }
  }

  /** Returns true if the peer started the stream or ping with this id. A client uses odd ids, and a server even ids. */
  #isTheirs(id: number): boolean {
    return id % 2 === (this.#options.role === 'server' ? 1 : 0);
  }

  #accept(frame: Extract<SpdyFrame, { type: 'synStream' }>): void {
    // Decode the headers even if the stream is rejected, because all header blocks share one compression stream.
    const headers = this.#headerReader.read(frame.headers);
    const { streamId } = frame;
    if (!this.#isTheirs(streamId)) throw spdyProtocolError(`stream ${streamId} is not theirs to open`);
    if (streamId <= this.#lastPeerId)
      throw spdyProtocolError(`stream ${streamId} comes after stream ${this.#lastPeerId}`);
    this.#lastPeerId = streamId;
    if (this.#streams.size >= SPDY_STREAMS_MAX) {
      this.send({ type: 'rstStream', streamId, status: SPDY_RESET_STATUS.refusedStream });
      return;
    }
    const stream = this.#makeStream(streamId, headers);
    this.send({ type: 'synReply', streamId, fin: false, headers: this.#headerWriter.write(new Map()) });
    try {
      this.#options.onStream(stream);
    } catch (error) {
      stream.reset(errorMessageOf(error), SPDY_RESET_STATUS.refusedStream);
      return;
    }
    if (frame.fin) stream.receiveEnd();
  }

  #receiveData(frame: Extract<SpdyFrame, { type: 'data' }>): void {
    const stream = this.#streams.get(frame.streamId);
    if (stream === undefined) {
      // Drop data that was in flight for a recently closed stream. For a stream that was never opened, send RST_STREAM.
      const isKnown = frame.streamId <= this.#lastPeerId || frame.streamId < this.#nextId;
      if (!isKnown) this.send({ type: 'rstStream', streamId: frame.streamId, status: SPDY_RESET_STATUS.invalidStream });
      return;
    }
    if (frame.payload.length > 0) {
      this.#unreadBytes += frame.payload.length;
      stream.receive(frame.payload);
      if (!this.#paused && this.#unreadBytes > SPDY_UNREAD_BYTES_MAX) {
        this.#paused = true;
        this.#options.transport.pause();
      }
    }
    if (frame.fin) stream.receiveEnd();
  }

  /** Starts enforcing the send windows, once the peer has shown that it uses flow control. */
  #limitWindows(): void {
    if (this.#window.isLimited) return;
    this.#window.limit(SPDY_INITIAL_WINDOW_BYTES);
    for (const stream of this.#streams.values()) stream.window.limit(this.#streamWindowBytes);
  }

  #changeStreamWindows(bytes: number | undefined): void {
    if (bytes === undefined) return;
    if (bytes > SPDY_WINDOW_BYTES_MAX) throw spdyProtocolError(`a first window of ${bytes} bytes`);
    const difference = bytes - this.#streamWindowBytes;
    this.#streamWindowBytes = bytes;
    if (!this.#window.isLimited) this.#limitWindows();
    else for (const stream of this.#streams.values()) stream.window.widen(difference);
  }
}
