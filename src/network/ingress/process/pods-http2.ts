/** HTTP/2 sessions with Pods: each stays open, and serves many requests at once. */
import { connect as connectHttp2, constants, type ClientHttp2Session, type ClientHttp2Stream } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { errorMessageOf } from '#src/base/errors.ts';
import { type HttpHeaderField, OutgoingHeaderFields } from '#src/network/ingress/head.ts';
import type { BalancedEndpoint } from './balance.ts';
import { fromHttp2Headers, toHttp2Headers, toHttp2Trailers } from './answers.ts';
import type { UpstreamEvents, UpstreamLink, UpstreamPodRequest } from './pod-link.ts';
import type { UpstreamTlsSettings } from './pod-tls.ts';
import { HTTP2_CONNECTION_WINDOW_BYTES, HTTP2_FOR_PODS } from './protocol-options.ts';

/** The maximum number of concurrent requests on a session; the Pod may allow fewer. */
const STREAMS_MAX = 100;
const IDLE_MS_MAX = 60_000;
/**
 * If a request is aborted after the Pod has sent nothing for this long, the session accepts no new requests, because
 * the Pod's machine may be down.
 */
const SILENT_MS_MAX = 5000;

class Session {
  readonly http2: ClientHttp2Session;
  readonly isSecure: boolean;
  isConnected = false;
  streams = 0;
  served = 0;
  heardMs = performance.now();
  #fault = 'it closed the connection';

  constructor({ host, port }: BalancedEndpoint, tls: UpstreamTlsSettings | undefined) {
    this.isSecure = tls !== undefined;
    const open = (): Socket =>
      tls === undefined
        ? connect({ host, port })
        : connectSecurely({ host, port, ALPNProtocols: ['h2'], ...tls.options });
    this.http2 = connectHttp2(`${this.isSecure ? 'https' : 'http'}://pod.invalid`, {
      createConnection: () => open().setNoDelay(true),
      ...HTTP2_FOR_PODS,
    });
    this.http2.setMaxListeners(0);
    this.http2.on('connect', () => {
      if (!this.http2.destroyed) this.http2.setLocalWindowSize(HTTP2_CONNECTION_WINDOW_BYTES);
      this.isConnected = true;
      this.heardMs = performance.now();
    });
    this.http2.on('error', (error) => (this.#fault = errorMessageOf(error)));
  }

  get fault(): string {
    return this.#fault;
  }

  get isOpen(): boolean {
    return !this.http2.closed && !this.http2.destroyed;
  }

  get hasRoom(): boolean {
    const most = this.isConnected ? (this.http2.remoteSettings.maxConcurrentStreams ?? STREAMS_MAX) : STREAMS_MAX;
    return this.isOpen && this.streams < Math.min(most, STREAMS_MAX);
  }
}

class StreamLink implements UpstreamLink {
  caller: UpstreamEvents | undefined;
  readonly isUsed: boolean;
  readonly #session: Session;
  #stream: ClientHttp2Stream | undefined;
  #trailers: HttpHeaderField[] | undefined;
  #sentTrailers: readonly HttpHeaderField[] = [];
  #isRefused = false;

  constructor(session: Session) {
    this.#session = session;
    this.isUsed = session.served > 0;
    session.streams += 1;
    session.served += 1;
  }

  get isConnected(): boolean {
    return this.#session.isConnected;
  }

  get isUnseen(): boolean {
    return !this.isConnected || this.#isRefused;
  }

  ask({ method, target, host, fields, id, length, takesTrailers }: UpstreamPodRequest): void {
    const headers = toHttp2Headers(fields.list, {
      ':method': method,
      ':path': target,
      ':scheme': this.#session.isSecure ? 'https' : 'http',
      ':authority': host,
    });
    if (typeof length === 'number' && length > 0) headers['content-length'] = length;
    if (id !== undefined) headers['x-request-id'] = id;
    if (takesTrailers) headers['te'] = 'trailers';
    try {
      const hasBody = length !== 0;
      this.#follow(this.#session.http2.request(headers, { endStream: !hasBody, waitForTrailers: hasBody }));
    } catch (error) {
      this.#session.streams -= 1;
      this.#isRefused = true;
      // The failure is reported on the next tick, because the caller cannot handle `failed` before this call has
      // returned.
      process.nextTick(() => this.fail(errorMessageOf(error)));
    }
  }

  #follow(stream: ClientHttp2Stream): void {
    this.#stream = stream;
    const session = this.#session;
    if (!session.isConnected) session.http2.once('connect', () => this.caller?.connected());
    const heard = (): void => void (session.heardMs = performance.now());
    /** The bytes that the response still lacks, if it has stated its length. */
    let missingBytes = Infinity;
    stream.on('response', (headers, flags) => {
      heard();
      const fields = fromHttp2Headers(headers);
      const isOver = (flags & constants.NGHTTP2_FLAG_END_STREAM) !== 0;
      const given = headers['content-length'];
      const isBare = isOver || this.caller?.method === 'HEAD';
      const length = isBare ? 0 : /^\d{1,15}$/.test(given ?? '') ? Number(given) : 'chunked';
      if (typeof length === 'number') missingBytes = length;
      const kept = isBare ? fields : fields.filter(({ key }) => key !== 'content-length');
      const status = headers[':status'] ?? 502;
      const mayHaveTrailers = !isBare;
      this.caller?.head({ status, fields: new OutgoingHeaderFields(kept), length, mayHaveTrailers });
    });
    stream.on('headers', (headers) => {
      heard();
      this.caller?.informed(headers[':status'] ?? 0, new OutgoingHeaderFields(fromHttp2Headers(headers)));
    });
    stream.on('data', (slice: Buffer) => {
      heard();
      missingBytes -= slice.length;
      this.caller?.slice(slice);
      if (stream.readableLength === 0) this.caller?.pausing();
    });
    stream.on('trailers', (headers) => (this.#trailers = fromHttp2Headers(headers)));
    stream.on('wantTrailers', () => stream.sendTrailers(toHttp2Trailers(this.#sentTrailers)));
    stream.on('drain', () => this.caller?.podDrained());
    stream.on('end', () => {
      // `end` is also emitted when the stream is reset. A Pod that has responded in full may reset it, to stop an upload.
      const isWhole = missingBytes === 0 || this.#trailers !== undefined;
      if (stream.rstCode !== constants.NGHTTP2_NO_ERROR || (stream.aborted && !isWhole)) return;
      const { caller } = this;
      this.caller = undefined;
      caller?.done(this.#trailers);
    });
    stream.on('error', () => undefined); // Errors are handled in the `close` event, which follows.
    stream.on('close', () => {
      session.streams -= 1;
      this.#isRefused = stream.rstCode === constants.NGHTTP2_REFUSED_STREAM;
      this.fail(session.isOpen ? `it reset the request with code ${stream.rstCode ?? 0}` : session.fault);
    });
  }

  write(slice: Buffer): boolean {
    return this.#stream?.write(slice) ?? true;
  }

  end(trailers: readonly HttpHeaderField[] = []): void {
    this.#sentTrailers = trailers;
    this.#stream?.end();
  }

  pause(): void {
    this.#stream?.pause();
  }

  resume(): void {
    this.#stream?.resume();
  }

  openTunnel(): void {
    // Nothing to do: requests to switch the protocol are never sent over HTTP/2.
  }

  release(mayServe: boolean): void {
    this.caller = undefined;
    if (mayServe) return;
    this.#stream?.close(constants.NGHTTP2_CANCEL);
    if (performance.now() - this.#session.heardMs > SILENT_MS_MAX) this.#session.http2.close();
  }

  fail(why: string): void {
    const { caller } = this;
    this.caller = undefined;
    this.#stream?.close(constants.NGHTTP2_CANCEL);
    // The session never connected, so the other requests that wait for it must fail, too.
    if (!this.isConnected) this.#session.http2.destroy();
    caller?.failed(why);
  }
}

export class PodHttp2Sessions {
  readonly #all = new Map<string, Session[]>();

  take(endpoint: BalancedEndpoint, key: string, tls: UpstreamTlsSettings | undefined): UpstreamLink {
    const those = this.#all.get(key) ?? [];
    this.#all.set(key, those);
    let session = those.find((one) => one.hasRoom);
    if (session === undefined) those.push((session = new Session(endpoint, tls)));
    return new StreamLink(session);
  }

  /** Closes idle sessions. Called every second. */
  check(nowMs: number): void {
    for (const [key, sessions] of this.#all) {
      const kept = sessions.filter((one) => {
        if (one.streams === 0 && nowMs - one.heardMs > IDLE_MS_MAX) one.http2.close();
        return one.isOpen;
      });
      if (kept.length === 0) this.#all.delete(key);
      else this.#all.set(key, kept);
    }
  }
}
