/**
 * Converts the headers of node:http and node:http2 to the Http port's form: one string per name, and no pseudo-headers.
 */
import type { IncomingHttpHeaders } from 'node:http2';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { type HttpHeaders, REPEATED_HEADER_SEPARATOR } from '#src/base/ports/http.ts';

/**
 * A constructor for objects that inherit nothing. V8 stores the fields of constructed objects inline, but those of
 * `Object.create(null)` in a hash table.
 */
const Headers = function () {} as unknown as new () => HttpHeaders;
Headers.prototype = Object.create(null) as HttpHeaders;

/** A message of node:http, or the equivalent fields of a node:http2 stream. */
interface Received {
  headers: IncomingHttpHeaders;
  rawHeaders: string[];
}

/** A cache from header names as clients send them to lower case. Clients send the same few names again and again. */
const lowered = new BoundedCache<string, string>({ bytesMax: MIB / 8 });

function lowerCase(name: string): string {
  let found = lowered.get(name);
  if (found !== undefined) return found;
  found = name.toLowerCase();
  lowered.set(name, found);
  return found;
}

/**
 * Reads a request's headers from `rawHeaders`. Node's own headers object costs more, and is used only where its rules
 * for repeated names are needed.
 */
export function readRequestHeaders(request: Received): HttpHeaders {
  const { rawHeaders } = request;
  const headers = new Headers();
  let authority: string | undefined;
  for (let at = 0; at + 1 < rawHeaders.length; at += 2) {
    const name = lowerCase(rawHeaders[at]!);
    const value = rawHeaders[at + 1]!;
    if (name === ':authority') authority = value;
    if (name.startsWith(':')) continue;
    if (headers[name] !== undefined) return joinedHeadersOf(request);
    headers[name] = value;
  }
  if (authority !== undefined && headers['host'] === undefined) headers['host'] = authority;
  return headers;
}

function joinedHeadersOf(request: Received): HttpHeaders {
  const headers = new Headers();
  for (const [name, value] of Object.entries(request.headers)) {
    if (name.startsWith(':') || value === undefined) continue;
    headers[name] = Array.isArray(value) ? value.join(', ') : value;
  }
  for (const [name, values] of repeatedOf(request)) headers[name] = values.join(REPEATED_HEADER_SEPARATOR);
  const authority = request.headers[':authority'];
  if (headers['host'] === undefined && typeof authority === 'string') headers['host'] = authority;
  return headers;
}

/**
 * The separate values of repeated headers. Node joins them with commas, but user and group names may contain commas.
 */
function repeatedOf({ rawHeaders }: Received): Map<string, string[]> {
  const found = new Map<string, string[]>();
  for (let i = 0; i + 1 < rawHeaders.length; i += 2) {
    const name = rawHeaders[i]?.toLowerCase() ?? '';
    if (!name.startsWith('impersonate-')) continue;
    const values = found.get(name) ?? [];
    values.push(rawHeaders[i + 1] ?? '');
    found.set(name, values);
  }
  return found;
}
