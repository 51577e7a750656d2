/** HTTP/1 connections to Pods: each serves one request at a time, and is kept for the next one. Read next: pods-http2.ts. */
import { connect, type Socket } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import {
  type HttpHeadParseError,
  isHttpHeadParseError,
  OutgoingHeaderFields,
  parseResponseHead,
  RESPONSE_HEAD_BYTES_MAX,
} from '#src/network/ingress/head.ts';
import type { BackendPool } from '#src/network/ingress/route.ts';
import type { ProxyResponseHead } from './downstream.ts';
import type { BalancedEndpoint } from './balance.ts';
import { Http1BodyReader, LAST_HTTP_CHUNK, writeRequestBodyChunk } from './body.ts';
import { coarseClock, type UpstreamEvents, type UpstreamLink, type UpstreamPodRequest } from './pod-link.ts';
import { type UpstreamTlsSettings, upstreamTlsSettingsOf } from './pod-tls.ts';
import type { PodHttp2Sessions } from './pods-http2.ts';
import { sharedBufferOnRead } from './read-buffer.ts';

/**
 * Many servers close a connection after 5 idle seconds, possibly while the next request is in flight, so the proxy closes it
 * earlier.
 */
const IDLE_MS_MAX = 4000;
const IDLE_PER_POD_MAX = 64;
const EMPTY = Buffer.alloc(0);
const CR = 13;
const LF = 10;
const WITH_BODY = new Set(['POST', 'PUT', 'PATCH']);

type Head = ProxyResponseHead & { isLast: boolean };

/** The cached head of an earlier response. */
interface Known {
  bytes: Buffer;
  /** The method of the request that this head responded to. */
  method: string;
  head: Head;
}

/**
 * Whether the lines of a head end in a bare LF instead of CRLF. Simple servers send such lines, and nginx accepts them
 * too (RFC 9112 §2.2).
 */
const hasBareFeeds = (bytes: Buffer): boolean => bytes[bytes.indexOf(LF) - 1] !== CR;

/** Returns the position after the empty line at the end of a head, or -1. */
function endOfHead(bytes: Buffer): number {
  const end = bytes.indexOf('\r\n\r\n', 0, 'latin1');
  if (end >= 0 && !hasBareFeeds(bytes)) return end + 4;
  const found = /\n\r?\n/.exec(bytes.toString('latin1', 0, RESPONSE_HEAD_BYTES_MAX));
  return found === null ? -1 : found.index + found[0].length;
}

/**
 * Makes a socket drop the writes that fail, instead of closing. A Pod that refuses an upload often responds and closes
 * without reading the body. The next write then fails, and Node would close the socket with the response still unread.
 */
function surviveWriteErrors(socket: Socket, onError: () => void): void {
  const tolerant = (done: () => void) => (error?: Error | null) => {
    if (error) onError();
    done();
  };
  const write = socket._write.bind(socket);
  const writev = socket._writev?.bind(socket);
  socket._write = (chunk, encoding, done) => write(chunk, encoding, tolerant(done));
  if (writev !== undefined) socket._writev = (chunks, done) => writev(chunks, tolerant(done));
}

export class PodHttp1Link implements UpstreamLink {
  readonly key: string;
  isConnected = false;
  isUsed = false;
  idleSinceMs = 0;
  caller: UpstreamEvents | undefined;
  readonly #socket: Socket;
  readonly #pods: PodConnectionPool;
  #rest: Buffer = EMPTY;
  #body: Http1BodyReader | undefined;
  #isLast = false;
  #hasSentBody = false;
  #status = 0;
  #isChunked = false;
  #isTunnel = false;
  #last: Known | undefined;
  /** True once the Pod has stopped accepting bytes. What it sent before is still read. */
  #hasWriteFailed = false;

  /** Opens a connection to a Pod. `tls` is undefined for Pods without TLS. */
  constructor(
    pods: PodConnectionPool,
    key: string,
    { host, port }: BalancedEndpoint,
    tls: UpstreamTlsSettings | undefined,
  ) {
    this.#pods = pods;
    this.key = key;
    const onread = sharedBufferOnRead((bytes) => this.#take(bytes));
    const socket =
      tls === undefined ? connect({ host, port, onread }) : connectSecurely({ host, port, ...tls.options });
    this.#socket = socket;
    socket.setNoDelay(true);
    socket.on(tls === undefined ? 'connect' : 'secureConnect', () => {
      this.isConnected = true;
      this.caller?.connected();
    });
    socket.on('data', (chunk: Buffer) => this.#take(chunk));
    socket.on('drain', () => this.caller?.podDrained());
    socket.on('error', (error) => this.fail(error.message));
    socket.on('end', () => this.#end());
    socket.on('close', () => this.#end());
  }

  get isUnseen(): boolean {
    return !this.isConnected;
  }

  get isGone(): boolean {
    return this.#socket.destroyed;
  }

  ask({ method, target, host, fields, id, length, upgrade }: UpstreamPodRequest): void {
    this.#isChunked = length === 'chunked';
    let text = `${method} ${target} HTTP/1.1\r\nHost: ${host}\r\n${fields.text}`;
    if (id !== undefined) text += `X-Request-ID: ${id}\r\n`;
    if (upgrade !== undefined) text += `Connection: upgrade\r\nUpgrade: ${upgrade}\r\n`;
    else if (length === 'chunked') text += 'Transfer-Encoding: chunked\r\n';
    else if (length > 0 || WITH_BODY.has(method)) text += `Content-Length: ${length}\r\n`;
    this.#socket.write(`${text}\r\n`, 'latin1');
  }

  write(slice: Buffer): boolean {
    if (!this.#hasSentBody)
      surviveWriteErrors(this.#socket, () => {
        this.#hasWriteFailed = true;
        this.#isLast = true;
      });
    this.#hasSentBody = true;
    return writeRequestBodyChunk(this.#socket, slice, this.#isChunked && !this.#isTunnel);
  }

  end(): void {
    if (this.#isTunnel) this.#socket.end();
    else if (this.#isChunked) this.#socket.write(LAST_HTTP_CHUNK);
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  openTunnel(): void {
    this.#body = new Http1BodyReader('open', (slice) => this.caller?.slice(slice));
    this.#isLast = true;
    this.#isTunnel = true;
  }

  #take(chunk: Buffer): void {
    if (this.caller === undefined) {
      // The Pod sent bytes without a request. They could be mistaken for the response to the next request, so the
      // connection is closed.
      this.#socket.destroy();
      return;
    }
    let rest = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    this.#rest = EMPTY;
    while (this.#body === undefined) {
      const known = this.#knownHead(rest, this.caller.method);
      if (known !== undefined) {
        rest = rest.subarray(known.bytes.length);
        this.#begin(known.head);
        break;
      }
      const end = endOfHead(rest);
      if (end < 0) {
        this.#rest = Buffer.from(rest);
        if (rest.length > RESPONSE_HEAD_BYTES_MAX)
          this.fail(`the head of its answer has more than ${RESPONSE_HEAD_BYTES_MAX} bytes`);
        return;
      }
      const head = this.#read(rest.subarray(0, end), this.caller.method);
      rest = rest.subarray(end);
      if (isHttpHeadParseError(head)) {
        this.fail(`its answer cannot be read: ${head.why}`);
        return;
      }
      // A 1xx response other than 101 is only informational: the final response follows.
      if (head.status < 200 && head.status !== 101) {
        this.caller.informed(head.status, head.fields);
        continue;
      }
      this.#begin(head);
    }
    this.#takeBody(rest);
  }

  /**
   * Returns the cached head if the response starts with the same bytes. Pods often send many responses with the same
   * head.
   */
  #knownHead(bytes: Buffer, method: string): Known | undefined {
    const last = this.#last;
    if (last === undefined || last.method !== method || last.bytes.length > bytes.length) return undefined;
    return last.bytes.compare(bytes, 0, last.bytes.length) === 0 ? last : undefined;
  }

  /** Parses a response head. `bytes` include the empty line at its end. */
  #read(bytes: Buffer, method: string): Head | HttpHeadParseError {
    const text = bytes.toString('latin1');
    const lines = hasBareFeeds(bytes) ? text.replaceAll(/\r?\n/g, '\r\n') : text;
    const head = parseResponseHead(lines.slice(0, -4), method);
    if (isHttpHeadParseError(head)) return head;
    const made = { ...head, fields: new OutgoingHeaderFields(head.fields) };
    // Only the head of a final response is cached, not that of an informational one.
    if (head.status >= 200) this.#last = { bytes: Buffer.from(bytes), method, head: made };
    return made;
  }

  #begin(head: Head): void {
    this.#isLast = head.isLast || this.#hasWriteFailed;
    this.#status = head.status;
    this.#body = new Http1BodyReader(head.length, (slice) => this.caller?.slice(slice));
    this.caller?.head(head);
  }

  #takeBody(rest: Buffer): void {
    const body = this.#body;
    if (body === undefined || this.caller === undefined) return;
    const at = body.state === 'open' && rest.length > 0 ? body.take(rest, 0) : 0;
    if (body.state === 'broken') this.fail('the chunks of its answer are broken');
    if (body.state === 'open') this.caller?.pausing();
    if (body.state !== 'done') return;
    if (at < rest.length) this.#isLast = true;
    this.#finish();
  }

  #finish(): void {
    const { caller } = this;
    this.caller = undefined;
    this.#body = undefined;
    if (this.#isLast) this.#socket.destroy();
    caller?.done();
  }

  release(mayServe: boolean): void {
    this.caller = undefined;
    if (!mayServe || this.#isLast || this.isGone) this.#socket.destroy();
    else this.#pods.keep(this);
  }

  close(): void {
    this.#socket.destroy();
  }

  fail(why: string): void {
    const { caller } = this;
    this.caller = undefined;
    this.#socket.destroy();
    caller?.failed(why);
  }

  #end(): void {
    // A body without a declared length ends when the connection closes. A failed write may have consumed the reset that
    // marks an abort, so such a body is then not passed off as a complete success.
    const isDoubtful = this.#hasWriteFailed && this.#status >= 200 && this.#status < 300;
    if (this.#body?.isOpenEnded === true && !isDoubtful) this.#finish();
    else this.fail('it closed the connection');
  }
}

export class PodConnectionPool {
  readonly #idle = new Map<string, PodHttp1Link[]>();
  #sessions: PodHttp2Sessions | undefined;

  /** Loads HTTP/2 support. Call this before the first request to a pool that uses HTTP/2. */
  async prepareHttp2(): Promise<void> {
    this.#sessions ??= new (await import('./pods-http2.ts')).PodHttp2Sessions();
  }

  /**
   * Returns an idle connection or a new one; with `isFresh`, an HTTP/1 connection is always new. @throws if the pool's
   * CA certificates cannot be parsed
   */
  take(
    endpoint: BalancedEndpoint,
    pool: Pick<BackendPool, 'protocol' | 'trust'>,
    host: string,
    isFresh: boolean,
  ): UpstreamLink {
    const isSecure = pool.protocol === 'https' || pool.protocol === 'h2';
    const tls = isSecure ? upstreamTlsSettingsOf(pool.trust, host) : undefined;
    const key = tls === undefined ? endpoint.name : `${endpoint.name} ${tls.key}`;
    if (this.#sessions !== undefined && (pool.protocol === 'h2' || pool.protocol === 'h2c'))
      return this.#sessions.take(endpoint, key, tls);
    const idle = isFresh ? undefined : this.#idle.get(key);
    for (let link = idle?.pop(); link !== undefined; link = idle?.pop()) if (!link.isGone) return link;
    return new PodHttp1Link(this, key, endpoint, tls);
  }

  keep(link: PodHttp1Link): void {
    const those = this.#idle.get(link.key) ?? [];
    this.#idle.set(link.key, those);
    link.isUsed = true;
    link.idleSinceMs = coarseClock.nowMs;
    link.resume();
    if (those.length >= IDLE_PER_POD_MAX) link.close();
    else those.push(link);
  }

  /** Closes connections that have been idle for too long. Called every second. */
  check(nowMs: number): void {
    this.#sessions?.check(nowMs);
    for (const [key, links] of this.#idle) {
      const kept = links.filter((link) => {
        const isOld = link.isGone || nowMs - link.idleSinceMs > IDLE_MS_MAX;
        if (isOld) link.close();
        return !isOld;
      });
      if (kept.length === 0) this.#idle.delete(key);
      else this.#idle.set(key, kept);
    }
  }
}
