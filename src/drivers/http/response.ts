/**
 * Implements the Http port's responses for HTTP/1.1 and HTTP/2: compression, buffering, and detection of client
 * disconnects.
 */
import type { EventEmitter } from 'node:events';
import type { ServerResponse } from 'node:http';
import { constants as http2Constants, type OutgoingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import { constants, createGzip, type Gzip } from 'node:zlib';
import type { HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import { concatIntoPooledBuffer } from '../system/buffers.ts';

const HIGH_WATER_BYTES = 256 * 1024;
/** Bodies up to this size are sent as a latin1 string, with one character per byte. */
const TEXT_BYTES_MAX = 8 * 1024;
const { latin1Slice } = Buffer.prototype as unknown as {
  latin1Slice: (this: Uint8Array, start: number, end: number) => string;
};

type Headers = Parameters<HttpResponse['head']>[1];

/** These headers do not exist in HTTP/2 (RFC 9113 §8.2.2). */
const HTTP1_ONLY = new Set([
  'connection',
  'http2-settings',
  'keep-alive',
  'proxy-connection',
  'te',
  'transfer-encoding',
  'upgrade',
]);

/** Whether Accept-Encoding lists gzip with a quality above 0 (RFC 9110 §12.5.3). */
function acceptsGzip({ headers }: HttpRequest): boolean {
  const accepted = headers['accept-encoding'] ?? '';
  return accepted.split(',').some((one) => /^\s*gzip\s*(;\s*q=(?!0(\.0*)?\s*$)[\d.]+\s*)?$/i.test(one));
}

// An error listener that does nothing. After a broken pipe the 'close' event follows and informs the handlers.
export const ignoreStreamError = (): void => undefined;

/**
 * The base class of responses. It is a class because an object with its own closures for each request costs more than
 * sending a small response.
 */
abstract class Response<Raw extends ServerResponse | ServerHttp2Stream> implements HttpResponse {
  protected readonly raw: Raw;
  /** True once part of the body has been written, or the body has been ended. */
  protected hasBody = false;
  readonly #request: HttpRequest;
  #isClosed = false;
  /**
   * The gzip stream, which uses the fastest level and runs in the thread pool. It saves network bytes without costing
   * event-loop time.
   */
  #gzip: Gzip | undefined;
  #closers: (() => void)[] | undefined;

  constructor(request: HttpRequest, raw: Raw) {
    this.#request = request;
    this.raw = raw;
    (raw as EventEmitter).on('close', () => this.#close());
    (raw as EventEmitter).on('error', ignoreStreamError);
  }

  protected abstract sendHead(status: number, headers: Headers): void;
  protected abstract sendLast(chunk: Uint8Array): void;
  abstract abort(): void;

  get closed(): boolean {
    // For an HTTP/2 HEAD request Node ends the stream before the headers are sent, so such a response does not count as
    // closed yet.
    return this.#isClosed || this.raw.destroyed || (this.raw.writableEnded && this.raw.headersSent);
  }

  head(status: number, headers: Headers, options?: { compress?: boolean }): void {
    if (this.closed || this.raw.headersSent) return;
    const compressed = options?.compress === true && this.#request.method !== 'HEAD' && acceptsGzip(this.#request);
    if (!compressed) {
      this.sendHead(status, headers);
      return;
    }
    const { 'content-length': _length, ...kept } = headers;
    this.sendHead(status, { ...kept, 'content-encoding': 'gzip', vary: 'Accept-Encoding' });
    this.#gzip = createGzip({ level: constants.Z_BEST_SPEED });
    this.#gzip.on('error', () => this.raw.destroy());
    this.#gzip.pipe(this.raw);
  }

  write(chunk: Uint8Array): boolean {
    if (this.closed) return true;
    this.hasBody = true;
    return this.#body.write(chunk) || this.#hasRoom();
  }

  writeAll(pieces: readonly Uint8Array[]): boolean {
    if (this.closed) return true;
    this.hasBody = true;
    const { chunk, release } = concatIntoPooledBuffer(pieces);
    // After a write error the buffer may still be in use, so it is left to the garbage collector instead of being
    // returned to the pool.
    const sent = (error?: Error | null): void => {
      if (!error) release();
    };
    return this.#body.write(chunk, sent) || this.#hasRoom();
  }

  drained(): Promise<void> {
    if (this.closed || this.#hasRoom()) return Promise.resolve();
    const source: EventEmitter = this.#body;
    const raw: EventEmitter = this.raw;
    return new Promise((resolve) => {
      const done = (): void => {
        source.off('drain', done);
        raw.off('close', done);
        resolve();
      };
      source.on('drain', done);
      raw.on('close', done);
    });
  }

  bufferedBytes(): number {
    return this.raw.writableLength + (this.#gzip?.writableLength ?? 0);
  }

  end(chunk?: Uint8Array): void {
    if (this.closed) return;
    this.hasBody = true;
    if (this.#gzip) this.#gzip.end(chunk);
    else if (chunk) this.sendLast(chunk);
    else this.raw.end();
  }

  onClose(handle: () => void): void {
    if (this.#isClosed) handle();
    else (this.#closers ??= []).push(handle);
  }

  get #body(): NodeJS.WritableStream & { writableLength: number } {
    return this.#gzip ?? this.raw;
  }

  #hasRoom(): boolean {
    return this.#body.writableLength < HIGH_WATER_BYTES;
  }

  #close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#gzip?.destroy();
    const closers = this.#closers ?? [];
    this.#closers = undefined;
    for (const handle of closers) handle();
  }
}

export class Http1Response extends Response<ServerResponse> {
  protected sendHead(status: number, headers: Headers): void {
    this.raw.writeHead(status, headers);
    // The headers are held back for a body written in the same event-loop turn, which needs one TLS record and one
    // system call instead of two.
    process.nextTick(flushHead, this);
  }

  protected sendLast(chunk: Uint8Array): void {
    // Node sends a string together with the headers, but a buffer in a separate write, which costs more than a small
    // body itself.
    if (chunk.length <= TEXT_BYTES_MAX) this.raw.end(latin1Slice.call(chunk, 0, chunk.length), 'latin1');
    else this.raw.end(chunk);
  }

  abort(): void {
    this.raw.destroy();
  }

  /** Sends the headers if no body has followed them. A watch sends its headers long before its first event. */
  flushHead(): void {
    if (!this.hasBody && !this.closed) this.raw.flushHeaders();
  }
}

const flushHead = (response: Http1Response): void => response.flushHead();

export class Http2Response extends Response<ServerHttp2Stream> {
  protected sendHead(status: number, headers: Headers): void {
    // The headers are passed as a list, because Node would copy an object once more.
    const sent: (string | string[] | number)[] = [http2Constants.HTTP2_HEADER_STATUS, status];
    for (const name in headers) if (!HTTP1_ONLY.has(name)) sent.push(name, headers[name]!);
    this.raw.respond(sent as unknown as OutgoingHttpHeaders);
  }

  protected sendLast(chunk: Uint8Array): void {
    this.raw.end(chunk);
  }

  abort(): void {
    this.raw.close(http2Constants.NGHTTP2_CANCEL);
  }
}
