/**
 * A minimal HTTP/1.1 client over a byte stream into a Pod: one request and one response. After a 101 the caller gets
 * the connection; otherwise it is closed. It implements only what a proxy needs, with every size bounded. RFC 9112.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';

export const POD_RESPONSE_HEAD_BYTES_MAX = 64 * 1024;
const INTERIM_ANSWERS_MAX = 16;
const CHUNK_LINE_BYTES_MAX = 4096;

export type HeaderList = [name: string, value: string][];

export interface PodHttpRequest {
  method: string;
  /** The path with its query, percent-encoded. */
  target: string;
  headers: HeaderList;
  /** The body in parts, if there is one. It is sent chunked unless the headers have a `Content-Length`. */
  body?: AsyncIterable<Uint8Array>;
}

export interface PodHttpResponse {
  status: number;
  /** The response headers, with names in lower case. */
  headers: HeaderList;
  /** The response body. After a 101 it is the bytes of the new protocol, until the other side closes. */
  body: AsyncGenerator<Uint8Array>;
}

const bad = (why: string): KontikiError =>
  new KontikiError('HTTP_UPSTREAM', `the server in the pod sent no valid HTTP: ${why}`, 'never');

/** Sends one request over the stream and returns the response. @throws KontikiError HTTP_UPSTREAM, or those of the stream. */
export async function sendHttpOverStream(stream: ByteStream, request: PodHttpRequest): Promise<PodHttpResponse> {
  const { body } = request;
  const isChunked = body !== undefined && findInHeaderList(lowered(request.headers), 'content-length') === undefined;
  const headers: HeaderList = isChunked ? [...request.headers, ['Transfer-Encoding', 'chunked']] : request.headers;
  const lines = [
    `${request.method} ${request.target} HTTP/1.1`,
    ...headers.map(([name, value]) => `${name}: ${value}`),
  ];
  if (lines.some((line) => /[\r\n\0]/.test(line)))
    throw new KontikiError('HTTP_UPSTREAM', 'a request with a line break in its head is not sent', 'never');
  const head = new TextEncoder().encode(`${lines.join('\r\n')}\r\n\r\n`);
  // The write is not awaited, because a server may respond before it has read the whole body.
  void (async () => {
    await stream.write(head);
    if (body !== undefined) await writeBody(stream, body, isChunked);
  })().catch((error: unknown) => stream.cancel(errorMessageOf(error))); // The stream is cancelled on failure, so that the server does not mistake a partial request for a complete one.
  const source = new Source(stream);
  for (let interim = 0; interim < INTERIM_ANSWERS_MAX; interim += 1) {
    const { status, headers } = parseHead(await source.head());
    if (status >= 200 || status === 101)
      return { status, headers, body: bodyOf({ source, status, headers, method: request.method }) };
  }
  throw bad('nothing but interim answers');
}

const lowered = (headers: HeaderList): HeaderList => headers.map(([name, value]) => [name.toLowerCase(), value]);

async function writeBody(stream: ByteStream, body: AsyncIterable<Uint8Array>, isChunked: boolean): Promise<void> {
  const encoder = new TextEncoder();
  for await (const part of body) {
    if (part.length === 0) continue;
    if (isChunked) await stream.write(encoder.encode(`${part.length.toString(16)}\r\n`));
    await stream.write(part);
    if (isChunked) await stream.write(encoder.encode('\r\n'));
  }
  if (isChunked) await stream.write(encoder.encode('0\r\n\r\n'));
}

/** A reader that buffers the bytes received on a stream. */
class Source {
  readonly #stream: ByteStream;
  #bytes: Uint8Array = new Uint8Array();

  constructor(stream: ByteStream) {
    this.#stream = stream;
  }

  /** The next bytes; undefined at the end. */
  async some(): Promise<Uint8Array | undefined> {
    if (this.#bytes.length === 0) return await this.#stream.read();
    const bytes = this.#bytes;
    this.#bytes = new Uint8Array();
    return bytes;
  }

  unread(bytes: Uint8Array): void {
    this.#bytes = bytes;
  }

  /** Reads the response head, up to the empty line. */
  async head(): Promise<string> {
    return await this.#until('\r\n\r\n', POD_RESPONSE_HEAD_BYTES_MAX);
  }

  async line(): Promise<string> {
    return await this.#until('\r\n', CHUNK_LINE_BYTES_MAX);
  }

  async #until(mark: string, bytesMax: number): Promise<string> {
    let held = new Uint8Array();
    for (;;) {
      const chunk = await this.some();
      if (chunk === undefined) throw bad(held.length === 0 ? 'it closed the connection' : 'it ends in the middle');
      const joined = new Uint8Array(held.length + chunk.length);
      joined.set(held);
      joined.set(chunk, held.length);
      const at = indexOf(joined, mark, Math.max(0, held.length - mark.length));
      if (at >= 0) {
        this.unread(joined.subarray(at + mark.length));
        if (at > bytesMax) throw bad(`more than ${bytesMax} bytes of head`);
        return latin1(joined.subarray(0, at));
      }
      if (joined.length > bytesMax) throw bad(`more than ${bytesMax} bytes of head`);
      held = joined;
    }
  }
}

function indexOf(bytes: Uint8Array, mark: string, from: number): number {
  for (let at = from; at + mark.length <= bytes.length; at += 1) {
    let same = 0;
    while (same < mark.length && bytes[at + same] === mark.charCodeAt(same)) same += 1;
    if (same === mark.length) return at;
  }
  return -1;
}

function latin1(bytes: Uint8Array): string {
  let text = '';
  for (const byte of bytes) text += String.fromCharCode(byte);
  return text;
}

function parseHead(head: string): { status: number; headers: HeaderList } {
  const [first = '', ...lines] = head.split('\r\n');
  const status = Number(/^HTTP\/1\.[01] ([1-5]\d\d)(?: |$)/.exec(first)?.[1] ?? 0);
  if (status === 0) throw bad(`it begins with ${JSON.stringify(first.slice(0, 80))}`);
  const headers = lines.map((line): [string, string] => {
    const colon = line.indexOf(':');
    const name = line.slice(0, colon).toLowerCase();
    if (colon < 1 || !/^[!#$%&'*+\-.^_`|~0-9a-z]+$/.test(name))
      throw bad(`the header line ${JSON.stringify(line.slice(0, 80))}`);
    const value = line.slice(colon + 1).trim();
    if (/[\u0000-\u0008\u000a-\u001f\u007f]/.test(value)) throw bad(`a control character in the header ${name}`);
    return [name, value];
  });
  return { status, headers };
}

export function findInHeaderList(headers: HeaderList, wanted: string): string | undefined {
  return headers.find(([name]) => name === wanted)?.[1];
}

/** Selects how the response body is delimited (RFC 9112 §6.3). */
function bodyOf(at: {
  source: Source;
  status: number;
  headers: HeaderList;
  method: string;
}): AsyncGenerator<Uint8Array> {
  const { source, status, headers, method } = at;
  if (status === 101) return toTheEnd(source);
  if (method === 'HEAD' || status === 204 || status === 304) return nothing();
  if (/\bchunked\s*$/i.test(findInHeaderList(headers, 'transfer-encoding') ?? '')) return chunks(source);
  const length = findInHeaderList(headers, 'content-length');
  if (length === undefined) return toTheEnd(source);
  if (!/^\d{1,15}$/.test(length)) throw bad(`the content-length ${JSON.stringify(length.slice(0, 80))}`);
  return exactly(source, Number(length));
}

async function* nothing(): AsyncGenerator<Uint8Array> {
  // This response has no body.
}

async function* toTheEnd(source: Source): AsyncGenerator<Uint8Array> {
  for (let chunk = await source.some(); chunk !== undefined; chunk = await source.some())
    if (chunk.length > 0) yield chunk;
}

async function* exactly(source: Source, bytes: number): AsyncGenerator<Uint8Array> {
  for (let left = bytes; left > 0;) {
    const chunk = await source.some();
    if (chunk === undefined) throw bad(`it ends ${left} bytes before its content-length`);
    const part = chunk.subarray(0, left);
    source.unread(chunk.subarray(part.length));
    left -= part.length;
    if (part.length > 0) yield part;
  }
}

async function* chunks(source: Source): AsyncGenerator<Uint8Array> {
  for (;;) {
    const line = await source.line();
    const size = /^([0-9a-f]{1,12})\s*(?:;.*)?$/i.exec(line)?.[1];
    if (size === undefined) throw bad(`the chunk size ${JSON.stringify(line.slice(0, 80))}`);
    const bytes = Number.parseInt(size, 16);
    if (bytes === 0) break;
    yield* exactly(source, bytes);
    if ((await source.line()) !== '') throw bad('a chunk is longer than its size');
  }
  for (let trailers = 0; trailers < 64; trailers += 1) if ((await source.line()) === '') return;
  throw bad('too many trailers');
}
