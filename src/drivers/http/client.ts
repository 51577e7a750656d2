/** The client side of the Http port, over node:https. A response is either buffered within limits or streamed. */
import type { Agent, ClientRequest, IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createSecureContext, type SecureContext } from 'node:tls';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { HttpRequestError, requestFailureReason } from '#src/base/http-errors.ts';
import type {
  HttpFetchOptions,
  HttpFetchResult,
  HttpOpenOptions,
  HttpStreamingResponse,
} from '#src/base/ports/http.ts';
import { type EgressRoute, sendEgressRequest } from '../egress/egress.ts';
import { tlsServerNameOptions, tlsTrustOptions } from '../trust.ts';
import { ConnectionPool } from './connection-pool.ts';
import { readRequestHeaders } from './headers.ts';
import { rawStreamFromSocket } from './upgraded-connections.ts';

type Identified = Omit<HttpOpenOptions, 'body'>;

/** The connections of a pool that is dropped from here close when they have been idle for a while. */
const pools = new BoundedCache<string, ConnectionPool>({ bytesMax: 16 * MIB });
/** An estimate for a pool with one connection. */
const POOL_BYTES = 32 * 1024;

/** Requests share a pool only if they verify the server alike, which Node's own pool keys do not ensure. */
function poolOf(options: HttpFetchOptions): ConnectionPool {
  const { url, serverName, isOutside, headers } = options;
  const name = JSON.stringify([new URL(url).host, headers?.['host'], serverName, isOutside]) + contextNameOf(options);
  const known = pools.get(name);
  if (known !== undefined) return known;
  const pool = new ConnectionPool();
  pools.set(name, pool, POOL_BYTES);
  return pool;
}

/**
 * Sends one request and buffers the response. With `isKept` the connection stays open for later requests, so a command
 * that sends five requests needs only one handshake.
 * @throws HTTP_*.
 */
export function fetchHttpBuffered(options: HttpFetchOptions, { isKept = false } = {}): Promise<HttpFetchResult> {
  return new Promise((resolve, reject) => {
    const { url, method, body, timeoutMs, isRepeatable = false } = options;
    const headers = { ...options.headers, ...(body ? { 'content-length': String(body.length) } : {}) };
    const pool = (isKept || isRepeatable) && url.startsWith('https:') ? poolOf(options) : undefined;
    let sent: ClientRequest | undefined;
    let leaveQueue: (() => void) | undefined;
    let isOver = false;
    const timer = setTimeout(
      () => fail(new KontikiError('HTTP_TIMEOUT', `${url} did not answer within ${timeoutMs} ms`, 'later')),
      timeoutMs,
    );
    const onProgress =
      options.timeoutRestartsOnProgress === true ? (): void => void (isOver || timer.refresh()) : undefined;
    function fail(error: Error): void {
      isOver = true;
      clearTimeout(timer);
      leaveQueue?.();
      sent?.destroy();
      reject(error);
    }
    function succeed(result: HttpFetchResult): void {
      isOver = true;
      clearTimeout(timer);
      if (pool === undefined) sent?.destroy();
      resolve(result);
    }
    function send(agent: Agent | false): ClientRequest | undefined {
      try {
        sent = sendEgressRequest(new URL(url), { method, headers, agent, ...trustOf(options) }, routeOf(options));
      } catch (error) {
        fail(error as Error);
        return undefined;
      }
      let mayBeStale = sent.reusedSocket && (isRepeatable || method === 'GET');
      sent.once('response', (response) => {
        mayBeStale = false;
        readResponse(response, options).then(succeed, fail);
        if (onProgress !== undefined) response.on('data', onProgress);
      });
      sent.on('error', (error: NodeJS.ErrnoException) => {
        // Our own abort, for example at the deadline, would look like a connection closed by the server.
        if (isOver) return;
        // The server closed the idle connection just as the request was sent. It is sent once more, on a new one.
        if (mayBeStale && (error.code === 'ECONNRESET' || error.code === 'EPIPE')) send(false);
        else fail(faultOf(error, url));
      });
      if (onProgress === undefined || body === undefined) return sent.end(body);
      writeInPieces(sent, body, onProgress);
      return sent;
    }
    if (pool === undefined) send(false);
    else leaveQueue = pool.enqueue(() => send(pool.agent));
  });
}

const PIECE_BYTES = 64 * 1024;

/** Sends a body piece by piece, because Node reports only the end of a write. */
function writeInPieces(request: ClientRequest, body: Uint8Array, onProgress: () => void): void {
  if (body.length <= PIECE_BYTES) return void request.end(body, onProgress);
  request.write(body.subarray(0, PIECE_BYTES), (error) => {
    // The request itself reports an error.
    if (error) return;
    onProgress();
    writeInPieces(request, body.subarray(PIECE_BYTES), onProgress);
  });
}

function readResponse(response: IncomingMessage, { url, bodyBytesMax }: HttpFetchOptions): Promise<HttpFetchResult> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let size = 0;
    response.on('data', (chunk: Buffer) => {
      size += chunk.length;
      if (size <= bodyBytesMax) chunks.push(chunk);
      else reject(new KontikiError('HTTP_BODY_TOO_LARGE', `${url} answered more than ${bodyBytesMax} bytes`, 'never'));
    });
    response.on('error', (error) => reject(faultOf(error, url)));
    response.on('end', () =>
      resolve({ status: response.statusCode ?? 0, headers: readRequestHeaders(response), body: Buffer.concat(chunks) }),
    );
  });
}

/** Sends one request and streams the response. @throws HTTP_*. */
export function fetchHttpStreamed(options: HttpOpenOptions): Promise<HttpStreamingResponse> {
  return new Promise((resolve, reject) => {
    const { url, method, headers = {}, body, timeoutMs } = options;
    // Set Transfer-Encoding explicitly, because for a DELETE with a body Node sends neither that header nor
    // Content-Length.
    const isChunked = body !== undefined && headers['content-length'] === undefined;
    const all = isChunked ? { ...headers, 'transfer-encoding': 'chunked' } : headers;
    const sent = sendEgressRequest(new URL(url), { method, headers: all, ...trustOf(options) }, routeOf(options));
    const fail = (fault: KontikiError): void => {
      clearTimeout(timer);
      sent.destroy();
      reject(fault);
    };
    const timer = setTimeout(
      () => fail(new KontikiError('HTTP_TIMEOUT', `${url} did not answer within ${timeoutMs} ms`, 'later')),
      timeoutMs,
    );
    sent.on('error', (error) => fail(faultOf(error, url)));
    sent.once('response', (response) => {
      clearTimeout(timer);
      resolve(answerOf(sent, response, url));
    });
    sent.once('upgrade', (response, socket, head) => {
      clearTimeout(timer);
      if (head.length > 0) socket.unshift(head);
      resolve({
        ...answerOf(sent, response, url),
        cancel: () => void socket.destroy(),
        raw: rawStreamFromSocket(socket),
      });
    });
    if (body === undefined) sent.end();
    // A failure here destroys the request, which reports its own error. After an early response the rest of the body is
    // not needed.
    else pipeline(Readable.from(body), sent).catch((error: unknown) => sent.destroy(error as Error));
  });
}

function answerOf(sent: ClientRequest, response: IncomingMessage, url: string): HttpStreamingResponse {
  const parts = response[Symbol.asyncIterator]() as AsyncIterator<Buffer>;
  return {
    status: response.statusCode ?? 0,
    headers: readRequestHeaders(response),
    async read() {
      try {
        const { done, value } = await parts.next();
        return done === true ? undefined : value;
      } catch (error) {
        throw faultOf(error as Error, url);
      }
    },
    cancel: () => void sent.destroy(),
  };
}

function faultOf(error: NodeJS.ErrnoException, url: string): KontikiError {
  if (error instanceof KontikiError) return error;
  const code = error.code ?? '';
  if (
    code.startsWith('ERR_TLS') ||
    code.includes('CERT') ||
    code.includes('SELF_SIGNED') ||
    code.includes('UNABLE_TO_VERIFY')
  ) {
    const detail = `the certificate is not trusted (${requestFailureReason(error)})`;
    return new HttpRequestError('HTTP_CERTIFICATE', { url, detail, cause: error });
  }
  return new HttpRequestError('HTTP_UNREACHABLE', { url, detail: errorMessageOf(error), cause: error });
}

/** The maximum number of cached TLS contexts. Creating one from certificates costs more than the request itself. */
const CONTEXTS_MAX = 64;
const contexts = new BoundedCache<string, SecureContext>({ bytesMax: 64 * MIB, entriesMax: CONTEXTS_MAX });

const contextNameOf = ({ authorityPem, systemAuthorities, certificatePem, privateKeyPem }: Identified): string =>
  JSON.stringify([authorityPem, systemAuthorities, certificatePem, privateKeyPem]);

function contextOf(options: Identified): SecureContext {
  const { authorityPem, systemAuthorities, certificatePem, privateKeyPem } = options;
  const name = contextNameOf(options);
  const known = contexts.get(name);
  if (known !== undefined) return known;
  const own = certificatePem === undefined ? {} : { cert: certificatePem, key: privateKeyPem };
  const isVerified = authorityPem !== undefined || systemAuthorities === true;
  const made = createSecureContext({ ...(isVerified ? tlsTrustOptions({ authorityPem }) : {}), ...own });
  // The cache entry's size is estimated: OpenSSL's parsed certificates use about four times as much memory as their PEM
  // text.
  contexts.set(name, made, 4 * name.length);
  return made;
}

function trustOf(options: Identified): object {
  const { url, authorityPem, systemAuthorities, serverName } = options;
  if (!url.startsWith('https:')) return {};
  return {
    secureContext: contextOf(options),
    ...(serverName === undefined ? {} : tlsServerNameOptions(serverName)),
    ...(authorityPem !== undefined || systemAuthorities === true ? {} : { rejectUnauthorized: false }),
  };
}

function routeOf({ url, isOutside, isInCluster }: Identified): EgressRoute {
  if (isOutside !== true) return { isInCluster };
  const refusal = (): KontikiError =>
    new KontikiError('HTTP_UNREACHABLE', `${url} leads to an address of the node itself, which is not asked`, 'never');
  return { guard: { refusal } };
}
