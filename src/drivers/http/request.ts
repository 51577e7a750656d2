/**
 * Converts HTTP/1.1 and HTTP/2 requests to the Http port's type, with the client's certificate and size-limited bodies.
 */
import type { IncomingMessage } from 'node:http';
import type { Http2Session, IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import type { PeerCertificate, TLSSocket } from 'node:tls';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { HttpBodyLimits, HttpClientIdentity, HttpHeaders, HttpRequest } from '#src/base/ports/http.ts';
import { readRequestHeaders } from './headers.ts';

type Body = IncomingMessage | ServerHttp2Stream;

/**
 * Cached information about the client of a connection. Parsing its certificate costs more than most requests, and so
 * does each socket access through an HTTP/2 session.
 */
interface Peer {
  remoteAddress: string;
  client: HttpClientIdentity | undefined;
}

const peers = new WeakMap<TLSSocket | Http2Session, Peer>();

/**
 * Returns the cached client of a connection. For HTTP/2, `connection` is the session, because its socket is a proxy
 * object.
 */
function peerOf(connection: TLSSocket | Http2Session | undefined, socketOf: () => TLSSocket): Peer | undefined {
  if (connection === undefined) return undefined;
  let peer = peers.get(connection);
  if (peer !== undefined) return peer;
  const socket = socketOf();
  peer = { remoteAddress: socket.remoteAddress ?? '', client: socket.authorized ? subjectOf(socket) : undefined };
  peers.set(connection, peer);
  return peer;
}

/** A certificate's fingerprint: the lower-case hex SHA-256 of its DER form, or '' if there is no certificate. */
export const peerCertificateFingerprint = ({ fingerprint256 = '' }: Partial<PeerCertificate>): string =>
  fingerprint256.replaceAll(':', '').toLowerCase();

function subjectOf(socket: TLSSocket): HttpClientIdentity | undefined {
  const certificate = socket.getPeerCertificate();
  const subject = certificate.subject as { CN?: string | string[]; O?: string | string[] } | undefined;
  const commonName = Array.isArray(subject?.CN) ? subject.CN[0] : subject?.CN;
  if (commonName === undefined) return undefined;
  const organizations = subject?.O === undefined ? [] : Array.isArray(subject.O) ? subject.O : [subject.O];
  const fingerprint = peerCertificateFingerprint(certificate);
  return { commonName, organizations, expiresMs: Date.parse(certificate.valid_to), fingerprint };
}

interface Limits extends HttpBodyLimits {
  /** The value of the Content-Length header. */
  announced: string | undefined;
}

function readBody(request: Body, { bytesMax, timeoutMs, pause, announced }: Limits): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let size = 0;
    const timer = setTimeout(
      () => finish(new KontikiError('HTTP_BODY_TIMEOUT', `the body did not arrive within ${timeoutMs} ms`, 'never')),
      timeoutMs,
    );
    function finish(fault?: Error): void {
      clearTimeout(timer);
      request.removeAllListeners('data');
      if (fault) {
        // The rest of the body is read and discarded, so that the response reaches the client.
        request.resume();
        reject(fault);
      } else {
        resolve(chunks.length === 1 && chunks[0] ? chunks[0] : Buffer.concat(chunks, size));
      }
    }
    const tooLarge = (): KontikiError =>
      new KontikiError('HTTP_BODY_TOO_LARGE', `the body is larger than ${bytesMax} bytes`, 'never');
    if (Number(announced ?? 0) > bytesMax) {
      finish(tooLarge());
      return;
    }
    request.on('data', (chunk: Buffer) => {
      size += chunk.length;
      if (size > bytesMax) return finish(tooLarge());
      chunks.push(chunk);
      if (pause === undefined || size < pause.atBytes || size - chunk.length >= pause.atBytes) return;
      request.pause();
      pause.wait().then(() => request.resume(), finish);
    });
    let ended = false;
    request.once('end', () => {
      ended = true;
      finish();
    });
    request.once('error', (error) =>
      finish(new KontikiError('HTTP_ABORTED', `the request broke off: ${error.message}`, 'never', error)),
    );
    request.once('close', () => {
      if (!ended) finish(new KontikiError('HTTP_ABORTED', 'the client went away before the end of the body', 'never'));
    });
  });
}

async function* partsOf(request: Body): AsyncGenerator<Uint8Array> {
  try {
    // The stream is not destroyed on return, because the server must be able to respond after it has stopped reading.
    for await (const part of request.iterator({ destroyOnReturn: false })) yield part as Buffer;
  } catch (error) {
    throw new KontikiError('HTTP_ABORTED', `the request broke off: ${errorMessageOf(error)}`, 'never', error);
  }
}

interface Head {
  method: string | undefined;
  url: string | undefined;
  headers: HttpHeaders;
  httpVersion: '1.1' | '2';
}

/** Builds a request as a plain object with only own properties, because callers copy it to override fields. */
function buildRequest(
  { method = 'GET', url = '/', headers, httpVersion }: Head,
  peer: Peer | undefined,
  body: Body,
): HttpRequest {
  const request: HttpRequest = {
    method,
    url,
    headers,
    httpVersion,
    remoteAddress: peer?.remoteAddress ?? '',
    body: (limits) => readBody(body, { ...limits, announced: headers['content-length'] }),
    parts: () => partsOf(body),
  };
  const client = peer?.client;
  // Expiry is checked for each request, because the handshake checks it only once and a connection may stay open for
  // months.
  if (client !== undefined && !(client.expiresMs !== undefined && client.expiresMs < Date.now()))
    request.client = client;
  return request;
}

export function requestFromHttp1(request: IncomingMessage): HttpRequest {
  const { method, url } = request;
  const socket = request.socket as TLSSocket;
  const headers = readRequestHeaders(request);
  const peer = helpers.has(socket) ? peerIn(headers) : peerOf(socket, () => socket);
  return buildRequest({ method, url, headers, httpVersion: '1.1' }, peer, request);
}

/**
 * The header that names the original client of a request forwarded by one of this server's helper processes. It is
 * ignored from any other sender.
 */
const PASSED_FOR = 'kontiki-passed-for';
/** The connections that come from this server's helper processes. */
const helpers = new WeakSet<Socket>();

/** Marks a connection as coming from a helper process, so that the client identities forwarded over it are trusted. */
export const trustHelperConnection = (connection: Socket): void => void helpers.add(connection);

/** Builds the header that identifies the original client of a forwarded request. */
export const forwardedClientHeader = ({ remoteAddress, client }: HttpRequest): Record<string, string> => ({
  [PASSED_FOR]: encodeURIComponent(JSON.stringify({ remoteAddress, client })),
});

function peerIn(headers: HttpHeaders): Peer {
  const header = headers[PASSED_FOR];
  delete headers[PASSED_FOR];
  return header === undefined
    ? { remoteAddress: '', client: undefined }
    : (JSON.parse(decodeURIComponent(header)) as Peer);
}

export function requestFromHttp2Stream(
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  rawHeaders: string[],
): HttpRequest {
  const { ':method': method, ':path': url } = headers;
  const { session } = stream;
  const peer = peerOf(session, () => session?.socket as TLSSocket);
  return buildRequest(
    { method, url, headers: readRequestHeaders({ headers, rawHeaders }), httpVersion: '2' },
    peer,
    stream,
  );
}
