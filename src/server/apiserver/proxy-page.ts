/** Streams a page of a proxied server: decompresses it and rewrites its links (proxy-target.ts). */
import { findInHeaderList, type HeaderList, type PodHttpResponse } from './http-client.ts';
import { HtmlLinkRewriter, type ProxiedPageAddress } from './proxy-links.ts';

/** The content encodings that the proxy can decompress. Links in a page with any other encoding are not rewritten. */
export const REWRITABLE_PAGE_ENCODINGS = ['gzip', 'deflate'];
const ZLIB_FIRST_BYTE = 0x78;

/** Returns an HTML response with its links rewritten; undefined if the response is not a page, or only part of one. */
export function rewriteProxiedPage(
  { status, headers, body }: PodHttpResponse,
  { method, address }: { method: string; address: ProxiedPageAddress },
): { headers: HeaderList; body: AsyncGenerator<Uint8Array>; wasPacked: boolean } | undefined {
  const encoding = (findInHeaderList(headers, 'content-encoding') ?? '').trim().toLowerCase();
  const isPage = /^\s*text\/html\s*(?:;|$)/i.test(findInHeaderList(headers, 'content-type') ?? '');
  const isReadable = encoding === '' || encoding === 'identity' || REWRITABLE_PAGE_ENCODINGS.includes(encoding);
  // The body of a redirect is not rewritten, as in Kubernetes.
  const isWhole = method !== 'HEAD' && status !== 206 && findInHeaderList(headers, 'location') === undefined;
  if (!isPage || !isReadable || !isWhole) return undefined;
  const wasPacked = REWRITABLE_PAGE_ENCODINGS.includes(encoding);
  return {
    headers: headers.filter(([name]) => name !== 'content-length' && name !== 'content-encoding'),
    body: rewritten(wasPacked ? unpacked(body, encoding) : body, new HtmlLinkRewriter(address)),
    wasPacked,
  };
}

async function* rewritten(body: AsyncIterable<Uint8Array>, links: HtmlLinkRewriter): AsyncGenerator<Uint8Array> {
  for await (const chunk of body) yield* links.push(chunk);
  const rest = links.end();
  if (rest.length > 0) yield rest;
}

async function* unpacked(body: AsyncGenerator<Uint8Array>, encoding: string): AsyncGenerator<Uint8Array> {
  const { value: first, done } = await body.next();
  if (done === true) return;
  // Some servers send deflate without the zlib header that RFC 9110 §8.4.1.2 requires.
  const format = encoding === 'gzip' ? 'gzip' : first[0] === ZLIB_FIRST_BYTE ? 'deflate' : 'deflate-raw';
  async function* whole(): AsyncGenerator<Uint8Array<ArrayBuffer>> {
    yield Uint8Array.from(first as Uint8Array);
    for await (const chunk of body) yield Uint8Array.from(chunk);
  }
  yield* ReadableStream.from(whole()).pipeThrough(new DecompressionStream(format));
}
