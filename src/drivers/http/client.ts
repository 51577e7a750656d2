/** The client side of the Http port, over node:https. A response is either buffered within limits or streamed. */
import { EventEmitter } from 'node:events';
import type { Agent, ClientRequest, IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createSecureContext, type SecureContext } from 'node:tls';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { errorMessageOf, Fault } from '#src/base/fault.ts';
import type {
  HttpFetchOptions,
  HttpFetchResult,
  HttpOpenOptions,
  HttpStreamingResponse,
} from '#src/base/ports/http.ts';
import { createEgressAgents, type EgressRoute, sendEgressRequest } from '../egress/egress.ts';
import { tlsServerNameOptions, tlsTrustOptions } from '../trust.ts';
import { readRequestHeaders } from './headers.ts';
import { rawStreamFromSocket } from './upgraded-connections.ts';

type Identified = Omit<HttpOpenOptions, 'body'>;

/** The connection pools, keyed by TLS context, because Node's own pool keys ignore the context's certificates. */
const kept = new WeakMap<SecureContext, Agent>();

function keptFor(context: SecureContext): Agent {
  const known = kept.get(context);
  if (known !== undefined) return known;
  const agent = createEgressAgents({ keepAlive: true, maxFreeSockets: 1 }).secure;
  kept.set(context, agent);
  return agent;
}

/**
 * Sends one request and buffers the response. With `isKept` the connection stays open for later requests, so a command
 * that sends five requests needs only one handshake. Faults: HTTP_*.
 */
export function fetchHttpBuffered(options: HttpFetchOptions, { isKept = false } = {}): Promise<HttpFetchResult> {
  return new Promise((resolve, reject) => {
    const events = new EventEmitter();
    const sent = sendEgressRequest(
      new URL(options.url),
      {
        method: options.method,
        headers: { ...options.headers, ...(options.body ? { 'content-length': String(options.body.length) } : {}) },
        agent: isKept && options.url.startsWith('https:') ? keptFor(contextOf(options)) : false,
        ...trustOf(options),
      },
      routeOf(options),
    );
    sent.once('response', (response) => {
      const chunks: Buffer[] = [];
      let size = 0;
      response.on('data', (chunk: Buffer) => {
        size += chunk.length;
        chunks.push(chunk);
        if (size > options.bodyBytesMax) {
          events.emit(
            'done',
            new Fault(
              'HTTP_BODY_TOO_LARGE',
              `${options.url} answered more than ${options.bodyBytesMax} bytes`,
              'never',
            ),
          );
        }
      });
      response.on('error', (error) => events.emit('done', faultOf(error, options.url)));
      response.on('end', () =>
        events.emit('done', undefined, {
          status: response.statusCode ?? 0,
          headers: readRequestHeaders(response),
          body: Buffer.concat(chunks),
        }),
      );
    });
    const timer = setTimeout(
      () =>
        events.emit(
          'done',
          new Fault('HTTP_TIMEOUT', `${options.url} did not answer within ${options.timeoutMs} ms`, 'later'),
        ),
      options.timeoutMs,
    );
    events.once('done', (fault: Fault | undefined, result: HttpFetchResult | undefined) => {
      clearTimeout(timer);
      if (fault || !isKept) sent.destroy();
      if (fault || !result) reject(fault ?? new Fault('HTTP_UNREACHABLE', `${options.url}: no answer`, 'later'));
      else resolve(result);
    });
    sent.on('error', (error: NodeJS.ErrnoException) => {
      // Ignore errors after the request has finished, for example by its deadline. Our own abort would look like a
      // connection closed by the server.
      if (events.listenerCount('done') === 0) return;
      // The server closed the keep-alive connection just as the request was sent.
      const isStale = sent.reusedSocket && error.code === 'ECONNRESET' && options.method === 'GET';
      if (!isStale) return void events.emit('done', faultOf(error, options.url));
      clearTimeout(timer);
      events.removeAllListeners();
      resolve(fetchHttpBuffered(options));
    });
    sent.end(options.body);
  });
}

/** Sends one request and streams the response. Faults: HTTP_*. */
export function fetchHttpStreamed(options: HttpOpenOptions): Promise<HttpStreamingResponse> {
  return new Promise((resolve, reject) => {
    const { url, method, headers = {}, body, timeoutMs } = options;
    // Set Transfer-Encoding explicitly, because for a DELETE with a body Node sends neither that header nor
    // Content-Length.
    const isChunked = body !== undefined && headers['content-length'] === undefined;
    const all = isChunked ? { ...headers, 'transfer-encoding': 'chunked' } : headers;
    const sent = sendEgressRequest(new URL(url), { method, headers: all, ...trustOf(options) }, routeOf(options));
    const fail = (fault: Fault): void => {
      clearTimeout(timer);
      sent.destroy();
      reject(fault);
    };
    const timer = setTimeout(
      () => fail(new Fault('HTTP_TIMEOUT', `${url} did not answer within ${timeoutMs} ms`, 'later')),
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

function faultOf(error: NodeJS.ErrnoException, url: string): Fault {
  if (error instanceof Fault) return error;
  const code = error.code ?? '';
  if (
    code.startsWith('ERR_TLS') ||
    code.includes('CERT') ||
    code.includes('SELF_SIGNED') ||
    code.includes('UNABLE_TO_VERIFY')
  ) {
    // Node's advice is removed, because it refers to Node's own command line.
    const why = errorMessageOf(error).replace(/; if the root CA is installed locally.*/, '');
    return new Fault('HTTP_CERTIFICATE', `${url}: the certificate is not trusted (${why})`, 'never', error);
  }
  return new Fault('HTTP_UNREACHABLE', `${url}: ${errorMessageOf(error)}`, 'later', error);
}

/** The maximum number of cached TLS contexts. Creating one from certificates costs more than the request itself. */
const CONTEXTS_MAX = 64;
const contexts = new BoundedCache<string, SecureContext>({ bytesMax: 64 * MIB, entriesMax: CONTEXTS_MAX });

function contextOf({ authorityPem, systemAuthorities, certificatePem, privateKeyPem }: Identified): SecureContext {
  const name = JSON.stringify([authorityPem, systemAuthorities, certificatePem, privateKeyPem]);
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
  const refusal = (): Fault =>
    new Fault('HTTP_UNREACHABLE', `${url} leads to an address of the node itself, which is not asked`, 'never');
  return { guard: { refusal } };
}
