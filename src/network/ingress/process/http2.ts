/** Clients that speak HTTP/2: each stream is handled like a request in HTTP/1. */
import {
  createServer,
  type Http2Server,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import type { Socket } from 'node:net';
import {
  isHttpHeadParseError,
  parseRequestHead,
  OutgoingHeaderFields,
  type HttpHeaderField,
} from '#src/network/ingress/head.ts';
import { fromHttp2Headers, sendLocalReply, toHttp2Headers } from './answers.ts';
import { CLIENT_LEFT } from './client-deadlines.ts';
import type {
  ConnectionOrigin,
  DownstreamClient,
  HandleProxyRequest,
  OnResponseSent,
  ProxyExchange,
  ProxyResponseHead,
  RequestFieldMemo,
} from './downstream.ts';
import type { ReadForwardedOrigin, TrustedForwarders } from './forwarded.ts';
import { coarseClock } from './pod-link.ts';

const CONTINUE = 100;
const NO_FIELDS = new OutgoingHeaderFields([]);
const STREAMS_MAX = 128;
/**
 * A client is treated as an attacker if it has immediately reset more than this many unanswered requests, and they are
 * most of its requests (CVE-2023-44487). Honest clients also reset streams: at a deadline, or when they do not need the
 * rest of a response.
 */
const RUSHED_MAX = 500;
/**
 * A value that disables Node's own limits on reset and rejected streams. At such a limit Node would end the session,
 * with all its other requests, even if the reset streams had already received a response. Node also briefly counts
 * reset streams as open, and so refuses new streams from clients that respect `STREAMS_MAX`.
 */
const NO_LIMIT = 2 ** 31;
const HEAD_BYTES_MAX = 32_768;
const IDLE_MS_MAX = 75_000;
/** The most bytes of one request body that wait in the proxy for a slow Pod. */
const WINDOW_BYTES = 256 * 1024;

class Stream implements DownstreamClient {
  origin: ConnectionOrigin;
  /** Whether the client waits for `100 Continue` before it sends its body. */
  isWaiting = false;
  readonly memo: RequestFieldMemo = {};
  readonly #stream: ServerHttp2Stream;
  #trailers: readonly HttpHeaderField[] = [];

  constructor(stream: ServerHttp2Stream, origin: ConnectionOrigin) {
    this.#stream = stream;
    this.origin = origin;
  }

  begin({ status, fields, length, mayHaveTrailers = false }: ProxyResponseHead): void {
    if (this.#isGone()) return;
    const headers = toHttp2Headers(fields.list, { ':status': status });
    if (typeof length === 'number' && length > 0) headers['content-length'] = length;
    if (mayHaveTrailers)
      this.#stream.once('wantTrailers', () => this.#stream.sendTrailers(toHttp2Headers(this.#trailers)));
    this.#stream.respond(headers, { endStream: length === 0, waitForTrailers: mayHaveTrailers });
  }

  write(slice: Buffer): boolean {
    return this.#isGone() || this.#stream.write(Buffer.from(slice));
  }

  flush(): boolean {
    return true;
  }

  end(trailers: readonly HttpHeaderField[] = [], onSent?: OnResponseSent): void {
    const stream = this.#stream;
    if (stream.destroyed) onSent?.(stream.writableFinished ? undefined : CLIENT_LEFT);
    else stream.once('close', () => onSent?.(stream.writableFinished ? undefined : CLIENT_LEFT));
    if (this.#isGone()) return;
    this.#trailers = trailers;
    if (!this.#stream.writableEnded) this.#stream.end();
    // The rest of the request's body is read and dropped.
    this.#stream.resume();
  }

  break(): void {
    reset(this.#stream);
  }

  pause(): void {
    this.#stream.pause();
  }

  resume(): void {
    this.#stream.resume();
  }

  inform(status: number, fields: OutgoingHeaderFields): void {
    if (!this.#isGone() && !this.#stream.headersSent)
      this.#stream.additionalHeaders(toHttp2Headers(fields.list, { ':status': status }));
  }

  goOn(): void {
    if (this.isWaiting) this.inform(CONTINUE, NO_FIELDS);
  }

  #isGone(): boolean {
    return this.#stream.destroyed || this.#stream.closed;
  }
}

/**
 * Resets a stream whose response will not be finished. Do not use `stream.close(code)` for this: Node would first end
 * the response, so the client would mistake the partial body for a complete body.
 */
function reset(stream: ServerHttp2Stream): void {
  stream.destroy(new Error('the answer cannot be finished'));
}

/** Writes the head of a request as HTTP/1 text, so that one parser checks the requests of both protocols. */
function textOf(headers: IncomingHttpHeaders): string {
  const { ':method': method = '', ':path': path = '', ':authority': authority = headers.host ?? '' } = headers;
  const lines = [`${method} ${path} HTTP/1.1`, `Host: ${authority}`];
  for (const { name, value } of fromHttp2Headers(headers)) if (name !== 'host') lines.push(`${name}: ${value}`);
  return lines.join('\r\n');
}

function serve(
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  {
    origin,
    readOrigin,
    handle,
  }: { origin: ConnectionOrigin; readOrigin: ReadForwardedOrigin | undefined; handle: HandleProxyRequest },
): void {
  const asker = new Stream(stream, origin);
  stream.on('error', () => undefined); // Errors are ignored here, because a `close` event follows.
  const head = parseRequestHead(textOf(headers));
  const method = headers[':method'] ?? '';
  if (isHttpHeadParseError(head)) {
    sendLocalReply(asker, { method }, { status: head.status, text: `${head.status}: ${head.why}` });
    return;
  }
  if (readOrigin !== undefined) asker.origin = readOrigin(head.fields);
  asker.isWaiting = head.expectsContinue;
  const hasBody = !stream.endAfterHeaders;
  const length = hasBody && headers['content-length'] === undefined ? 'chunked' : head.length;
  const exchange: ProxyExchange = handle(
    { ...head, fields: withOneCookie(head.fields), length, upgrade: undefined, isHttp2: true },
    asker,
  );
  let left = typeof length === 'number' ? length : undefined;
  let trailers: HttpHeaderField[] | undefined;
  stream.on('data', (slice: Buffer) => {
    if (left !== undefined) left -= slice.length;
    // The proxy checks the body against Content-Length itself, because Node does not.
    if (left !== undefined && left < 0) {
      exchange.gone();
      reset(stream);
    } else exchange.body(slice);
  });
  stream.on('trailers', (sent) => (trailers = fromHttp2Headers(sent)));
  stream.on('end', () => {
    // `end` is also emitted when the client resets the stream.
    if (stream.aborted || (left !== undefined && left !== 0)) exchange.gone();
    else if (hasBody) exchange.bodyDone(trailers);
  });
  stream.on('drain', () => exchange.drained());
  stream.on('close', () => exchange.gone());
}

/** Joins the cookies, which HTTP/2 may send in several fields (RFC 9113 §8.2.3), into the single field of HTTP/1.1. */
function withOneCookie(fields: readonly HttpHeaderField[]): readonly HttpHeaderField[] {
  const cookies = fields.filter(({ key }) => key === 'cookie');
  if (cookies.length < 2) return fields;
  const value = cookies.map((one) => one.value).join('; ');
  return [...fields.filter(({ key }) => key !== 'cookie'), { name: 'cookie', key: 'cookie', value }];
}

export interface Http2Connections {
  /** Starts serving a new connection. `bytes` have already been read from it. */
  welcome(socket: Socket, origin: ConnectionOrigin, bytes?: Buffer): void;
  /** Closes the sessions of one port, or all, once their streams have finished. */
  finish(door?: number): void;
  readonly isBusy: boolean;
  readonly size: number;
}

export function createHttp2Connections(handle: HandleProxyRequest, forwarders: TrustedForwarders): Http2Connections {
  const sessions = new Map<ServerHttp2Session, ConnectionOrigin>();
  const server: Http2Server = createServer({
    maxSessionInvalidFrames: 100,
    streamResetBurst: NO_LIMIT,
    streamResetRate: NO_LIMIT,
    maxSessionRejectedStreams: NO_LIMIT,
    settings: {
      maxConcurrentStreams: STREAMS_MAX,
      maxHeaderListSize: HEAD_BYTES_MAX,
      initialWindowSize: WINDOW_BYTES,
      enablePush: false,
    },
  });
  let welcomed: ConnectionOrigin | undefined;
  server.on('session', (session) => {
    const origin = welcomed;
    if (origin === undefined) return;
    sessions.set(session, origin);
    const readOrigin = forwarders.readerFor(origin);
    let streams = 0;
    let served = 0;
    let rushed = 0;
    session.setTimeout(IDLE_MS_MAX, () => {
      if (streams === 0) session.close();
    });
    session.on('error', () => session.destroy());
    session.on('close', () => sessions.delete(session));
    session.on('stream', (stream, headers) => {
      streams += 1;
      served += 1;
      const beganMs = coarseClock.nowMs;
      stream.once('close', () => {
        streams -= 1;
        // The clock does not advance within a tick, so an equal time means that the reset was immediate.
        if (stream.aborted && !stream.headersSent && coarseClock.nowMs === beganMs) rushed += 1;
        // Closing the session still lets the requests in flight finish.
        if (rushed > RUSHED_MAX && rushed * 2 > served) session.close();
      });
      serve(stream, headers, { origin, readOrigin, handle });
    });
  });
  return {
    welcome(socket, origin, bytes) {
      if (bytes !== undefined) socket.unshift(bytes);
      // A client that stops sending has disconnected, because HTTP/2 has no half-open connections.
      socket.once('end', () => socket.destroy());
      // The origin is stored first, because the `session` event is emitted synchronously during this call.
      welcomed = origin;
      server.emit('connection', socket);
      welcomed = undefined;
    },
    finish(door) {
      for (const [session, origin] of sessions) if (door === undefined || origin.door === door) session.close();
    },
    get isBusy() {
      return sessions.size > 0;
    },
    get size() {
      return sessions.size;
    },
  };
}
