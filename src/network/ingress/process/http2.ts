/** A client's HTTP/2 connection. Read next: http2-stream.ts (one request), protocol-options.ts. */
import {
  constants,
  type IncomingHttpHeaders,
  performServerHandshake,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import type { Socket } from 'node:net';
import {
  HEAD_TOO_LARGE,
  type HttpHeadParseError,
  isHttpHeadParseError,
  REQUEST_HEAD_BYTES_MAX,
  RequestHeadReader,
} from '#src/network/ingress/head.ts';
import { sendLocalReply } from './answers.ts';
import { ArraySet } from './array-set.ts';
import { CLIENT_IDLE_MS_MAX, CLIENT_LEFT, CLIENT_STALL_MS_MAX, lingerDeadlineMs } from './client-deadlines.ts';
import { TOO_MANY_CONNECTIONS } from './client-quotas.ts';
import type { ClientConnection, ClientConnectionContext } from './client-connection.ts';
import type { ConnectionOrigin, RequestFieldMemo } from './downstream.ts';
import type { ReadForwardedOrigin } from './forwarded.ts';
import { Http2ClientStream, type Http2StreamOwner } from './http2-stream.ts';
import { coarseClock } from './pod-link.ts';
import {
  HTTP2_CONNECTION_WINDOW_BYTES,
  HTTP2_FOR_CLIENTS,
  HTTP2_STREAM_WINDOW_BYTES,
  http2WindowBytesFor,
} from './protocol-options.ts';
import { SendProgress } from './send-progress.ts';

/**
 * A client is treated as an attacker if it has immediately reset more than this many unanswered requests, and they are
 * most of its requests (CVE-2023-44487). Honest clients also reset streams: at a deadline, or when they do not need the
 * rest of a response.
 */
const RUSHED_MAX = 500;

export class Http2ClientConnection implements ClientConnection, Http2StreamOwner {
  position = 0;
  readonly origin: ConnectionOrigin;
  readonly progress: SendProgress;
  readonly #socket: Socket;
  readonly #session: ServerHttp2Session;
  readonly #context: ClientConnectionContext;
  readonly #readOrigin: ReadForwardedOrigin | undefined;
  readonly #reader = new RequestHeadReader();
  readonly #streams = new ArraySet<Http2ClientStream>();
  /** The memo of the last request. Requests overlap, so one with other fields gets a new memo instead of clearing this. */
  #memo: RequestFieldMemo = {};
  /** The open streams that have a body. */
  #uploads = 0;
  #windowBytes = HTTP2_STREAM_WINDOW_BYTES;
  #served = 0;
  #rushed = 0;
  /** When the last stream was released, or the session was closed. */
  #idleSinceMs = coarseClock.nowMs;
  /** How many bytes had arrived at the last check of a closed session, and when that number last grew. */
  #heard = { bytes: 0, atMs: 0 };

  constructor(socket: Socket, origin: ConnectionOrigin, context: ClientConnectionContext) {
    this.#socket = socket;
    this.origin = origin;
    this.#context = context;
    this.#readOrigin = context.forwarders.readerFor(origin);
    this.progress = new SendProgress(socket);
    // A client that stops sending has disconnected, because HTTP/2 has no half-open connections.
    socket.once('end', () => socket.destroy());
    const session = performServerHandshake(socket, HTTP2_FOR_CLIENTS);
    this.#session = session;
    session.setLocalWindowSize(HTTP2_CONNECTION_WINDOW_BYTES);
    session.on('error', () => session.destroy());
    session.on('stream', (stream, headers) => this.#serve(stream, headers));
    socket.once('close', () => this.#streams.each((stream) => stream.abort(CLIENT_LEFT)));
  }

  get isGone(): boolean {
    return this.#socket.destroyed;
  }

  /** Always true: the client acknowledges bytes while it reads them, and an acknowledgement to a closed socket loses the rest. */
  get isBusy(): boolean {
    return true;
  }

  check(nowMs: number): void {
    this.progress.check();
    // Node ends a session with many unacknowledged settings, so the window grows only when there are none.
    if (!this.#session.pendingSettingsAck) this.#fitWindow();
    if (this.#streams.size > 0) {
      this.#streams.each((stream) => stream.check(nowMs));
      return;
    }
    const sinceMs = Math.max(this.#idleSinceMs, this.progress.atMs);
    if (this.progress.unsentBytes > 0) {
      if (nowMs - sinceMs > CLIENT_STALL_MS_MAX) this.#socket.destroy();
    } else if (this.#isClosed) {
      const bytes = this.#socket.bytesRead;
      if (bytes !== this.#heard.bytes) this.#heard = { bytes, atMs: coarseClock.nowMs };
      if (nowMs > lingerDeadlineMs(sinceMs, Math.max(sinceMs, this.#heard.atMs))) this.#socket.destroy();
    } else if (nowMs - sinceMs > CLIENT_IDLE_MS_MAX) this.finish();
  }

  finish(): void {
    if (this.#isClosed) return;
    this.#idleSinceMs = coarseClock.nowMs;
    this.#session.close();
  }

  drain(): void {
    // Nothing to do: the GOAWAY of `finish` tells the client which requests to repeat, so none can race with it.
  }

  release(stream: Http2ClientStream): void {
    if (this.#streams.delete(stream)) this.#context.quotas.leave(this.origin.address);
    this.#idleSinceMs = coarseClock.nowMs;
    if (stream.wasResetAtOnce) this.#rushed += 1;
    // Closing the session still lets the requests in flight finish.
    if (this.#rushed > RUSHED_MAX && this.#rushed * 2 > this.#served) this.finish();
  }

  get #isClosed(): boolean {
    return this.#session.closed || this.#session.destroyed;
  }

  #serve(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    this.#served += 1;
    const downstream = new Http2ClientStream(stream, this, this.origin);
    if (!this.#context.quotas.enter(this.origin.address)) {
      this.#context.noteRefusal(this.origin, { status: 429, why: TOO_MANY_CONNECTIONS });
      // Nothing counts this stream or gives it a deadline, so it must end now: by a response without a body, or by a reset
      // if the client is still sending.
      if (!stream.endAfterHeaders) stream.close(constants.NGHTTP2_REFUSED_STREAM);
      else if (!stream.destroyed && !stream.closed)
        stream.respond({ ':status': 429, 'retry-after': '1' }, { endStream: true });
      return;
    }
    this.#streams.add(downstream);
    const text = headTextOf(headers);
    const head = text.length > REQUEST_HEAD_BYTES_MAX ? HEAD_TOO_LARGE : this.#reader.read(text);
    if (isHttpHeadParseError(head)) {
      this.#refuse(downstream, headers[':method'] ?? '', head);
      return;
    }
    if (this.#memo.fields !== head.fields) this.#memo = { fields: head.fields };
    downstream.memo = this.#memo;
    if (this.#readOrigin !== undefined) downstream.origin = this.#readOrigin(head.fields);
    downstream.isWaiting = head.expectsContinue;
    const hasBody = !stream.endAfterHeaders;
    const length = hasBody && headers['content-length'] === undefined ? 'chunked' : head.length;
    const exchange = this.#context.handle({ ...head, length, upgrade: undefined, isHttp2: true }, downstream);
    downstream.attach(exchange, hasBody || length !== 0 ? length : undefined);
    if (!hasBody) return;
    this.#uploads += 1;
    stream.once('close', () => (this.#uploads -= 1));
    if (http2WindowBytesFor(this.#uploads) < this.#windowBytes) this.#fitWindow();
  }

  #fitWindow(): void {
    const bytes = http2WindowBytesFor(this.#uploads);
    if (bytes === this.#windowBytes || this.#session.destroyed) return;
    this.#windowBytes = bytes;
    this.#session.settings({ initialWindowSize: bytes });
  }

  #refuse(downstream: Http2ClientStream, method: string, refusal: HttpHeadParseError): void {
    this.#context.noteRefusal(this.origin, refusal);
    sendLocalReply(downstream, { method }, { status: refusal.status, text: `${refusal.status}: ${refusal.why}` });
  }
}

/**
 * Writes the head of a request as HTTP/1 text, so that one parser checks the requests of both protocols. Node has already
 * joined the cookies, which HTTP/2 may send in several fields (RFC 9113 §8.2.3).
 */
function headTextOf(headers: IncomingHttpHeaders): string {
  const { ':method': method = '', ':path': path = '', ':authority': authority = headers.host ?? '' } = headers;
  let text = `${method} ${path} HTTP/1.1\r\nHost: ${authority}`;
  for (const name in headers) {
    const value = headers[name];
    if (name.startsWith(':') || name === 'host') continue;
    if (Array.isArray(value)) for (const one of value) text += `\r\n${name}: ${one}`;
    else text += `\r\n${name}: ${value}`;
  }
  return text;
}
