/**
 * Parses the heads (start line and header fields) of HTTP/1 messages once and strictly. A head that another program
 * might read differently is rejected (RFC 9112 §11.2). `text` is the head in Latin-1, without its final empty line.
 */

export interface HttpHeaderField {
  /** The name as the sender wrote it. */
  name: string;
  /** The name in lower case. */
  key: string;
  value: string;
}

/** The length of a body: a number of bytes, `chunked`, or `open` when the body lasts until the connection ends. */
export type HttpBodyLength = number | 'chunked' | 'open';

export interface Http1RequestHead {
  method: string;
  /** The path and the query. */
  target: string;
  /** The host in lower case, without a port. */
  host: string;
  /** The host and port as the client wrote them. */
  authority: string;
  isHttp10: boolean;
  length: number | 'chunked';
  /** All fields except those about the connection, the host or the length, and those in `underscored`. */
  fields: readonly HttpHeaderField[];
  /** The fields with an underscore in their names. Some servers read `X_Real_IP` as `X-Real-IP`, which only the proxy may set. */
  underscored?: readonly HttpHeaderField[] | undefined;
  /** The protocol to which the client wants to switch. */
  upgrade: string | undefined;
  isLast: boolean;
  expectsContinue: boolean;
  /** True if the client accepts trailers, which gRPC needs. */
  takesTrailers: boolean;
}

export interface Http1ResponseHead {
  status: number;
  reason: string;
  length: HttpBodyLength;
  fields: HttpHeaderField[];
  upgrade: string | undefined;
  isLast: boolean;
}

/** The error response for a head that cannot be parsed. */
export interface HttpHeadParseError {
  status: number;
  why: string;
}

export const HEAD_FIELDS_MAX = 1000;
export const REQUEST_HEAD_BYTES_MAX = 32_768;
/** The largest head of a Pod or a login service. */
export const RESPONSE_HEAD_BYTES_MAX = 65_536;
export const HEAD_TOO_LARGE: HttpHeadParseError = {
  status: 431,
  why: `the head has more than ${REQUEST_HEAD_BYTES_MAX} bytes`,
};
const TAB = 9;
const SPACE = 32;
const LF = 10;
const CR = 13;
const REQUEST_LINE = /^([!#$%&'*+.^_`|~0-9A-Za-z-]{1,32}) ([!-"$-~\x80-\xff]+) HTTP\/1\.([01])$/;
/** Matches a request target in origin form, which names no host. */
const PATH = /^\/[!-"$-~\x80-\xff]*$/;
const VERSION = ' HTTP/1.1';
const STATUS_LINE = /^HTTP\/1\.([01]) ([1-5]\d\d)(?: ([\t -~\x80-\xff]*))?$/;
/** Matches all header lines at once, which is much cheaper than one match per line. */
const FIELDS = /^(?:\r\n[!#$%&'*+.^_`|~0-9A-Za-z-]+:[\t -~\x80-\xff]*)*$/;
const HOST = /^(?:([A-Za-z0-9_](?:[A-Za-z0-9_.-]*[A-Za-z0-9_])?)\.?|\[([0-9A-Fa-f:.]+)\])(?::\d{1,5})?$/;
const LENGTH = /^\d{1,15}$/;
/** Fields that concern one connection only (RFC 9110 §7.6.1), or that the proxy writes itself on each side. */
const OF_CONNECTION = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'transfer-encoding',
  'content-length',
  'te',
  'trailer',
  'upgrade',
  'expect',
  'host',
  'http2-settings',
]);
/** Fields that reach the Pod even if a client lists them in `Connection`, which would remove them. */
const KEPT = new Set(['authorization', 'cookie', 'content-type', 'content-encoding', 'cache-control', 'origin']);

/** Values of `Connection` that name no other field. */
const COMMON = /^(?:keep-alive|close|upgrade),$/i;

interface Framing {
  host: string | undefined;
  hosts: number;
  length: string | undefined;
  lengths: number;
  coding: string | undefined;
  connection: string;
  upgrade: string | undefined;
  expect: string | undefined;
  te: string;
  /** The fields with underscores in their names; undefined for responses, where such names need no special handling. */
  underscored: HttpHeaderField[] | undefined;
}

const refusal = (why: string, status = 400): HttpHeadParseError => ({ status, why });

/** Whether a field with this lower-case name stays on one connection and is not forwarded. */
export const isHopByHopField = (key: string): boolean => OF_CONNECTION.has(key);

export const isHttpHeadParseError = (head: object): head is HttpHeadParseError => 'why' in head;

/**
 * Parses the request heads of one connection. Clients repeat most fields, so lines equal to those of the previous
 * request are not parsed again.
 */
export class RequestHeadReader {
  #last: Http1RequestHead | undefined;
  /** All lines of the last head except the first. */
  #lines = '';

  read(text: string): Http1RequestHead | HttpHeadParseError {
    const end = endOfLine(text);
    const last = this.#last;
    if (last !== undefined && text.length - end === this.#lines.length && text.endsWith(this.#lines)) {
      const from = last.method.length + 1;
      const to = end - VERSION.length;
      const target = text.slice(from, to);
      if (text.startsWith(last.method) && text[from - 1] === ' ' && text.startsWith(VERSION, to) && PATH.test(target))
        return { ...last, target };
    }
    const head = parseRequestHead(text);
    // A head whose target names a host is not reused, because that host would then apply to the next request too.
    const isPlain = !isHttpHeadParseError(head) && !head.isHttp10 && text.startsWith('/', head.method.length + 1);
    this.#last = isPlain ? head : undefined;
    this.#lines = isPlain ? text.slice(end) : '';
    return head;
  }
}

export function parseRequestHead(text: string): Http1RequestHead | HttpHeadParseError {
  const end = endOfLine(text);
  const line = REQUEST_LINE.exec(text.slice(0, end));
  if (line === null) return refusal('this is no line of a request');
  const [, method = '', asked = '', minor] = line;
  const isHttp10 = minor === '0';
  const framing = newFraming([]);
  const fields = fieldsOf(text, end, framing);
  if ('why' in fields) return fields;
  if (framing.hosts > 1) return refusal('there is more than one Host');
  if (framing.hosts === 0 && !isHttp10) return refusal('there is no Host');
  const length = requestLength(framing, isHttp10);
  if (typeof length === 'object') return length;
  if (framing.expect !== undefined && framing.expect.toLowerCase() !== '100-continue')
    return refusal('only 100-continue can be expected', 417);
  const place = placeOf(asked, framing.host ?? '');
  if ('why' in place) return place;
  if (method === 'CONNECT') return refusal('this is no forward proxy', 405);
  const wants = tokens(framing.connection);
  const isUpgrade = wants.includes('upgrade') && !/^(?:h2c|tls)/i.test(framing.upgrade ?? 'h2c');
  return {
    method,
    target: place.target,
    host: place.host,
    authority: place.authority,
    isHttp10,
    length,
    fields,
    underscored: framing.underscored?.length === 0 ? undefined : framing.underscored,
    upgrade: isUpgrade && length === 0 && !isHttp10 ? framing.upgrade : undefined,
    isLast: isHttp10 || wants.includes('close'),
    expectsContinue: framing.expect !== undefined && !isHttp10,
    takesTrailers: framing.te !== '' && tokens(framing.te).includes('trailers'),
  };
}

export function parseResponseHead(text: string, method: string): Http1ResponseHead | HttpHeadParseError {
  const end = endOfLine(text);
  const line = STATUS_LINE.exec(text.slice(0, end));
  if (line === null) return refusal('this is no line of a status', 502);
  const framing = newFraming();
  const fields = fieldsOf(text, end, framing);
  if ('why' in fields) return { status: 502, why: fields.why };
  const status = Number(line[2]);
  const isBare = method === 'HEAD' || status < 200 || status === 204 || status === 304;
  const length = responseLength(framing);
  if (typeof length === 'object') return length;
  const wants = tokens(framing.connection);
  // A response to HEAD states the length that the body of a GET would have.
  if (isBare && framing.length !== undefined && status !== 204 && status >= 200)
    fields.push({ name: 'Content-Length', key: 'content-length', value: framing.length });
  return {
    status,
    reason: line[3] ?? '',
    fields,
    length: isBare ? 0 : length,
    upgrade: status === 101 ? framing.upgrade : undefined,
    isLast:
      (!isBare && length === 'open') || wants.includes('close') || (line[1] === '0' && !wants.includes('keep-alive')),
  };
}

function endOfLine(text: string): number {
  const end = text.indexOf('\r\n');
  return end < 0 ? text.length : end;
}

const newFraming = (underscored?: HttpHeaderField[]): Framing => ({
  host: undefined,
  hosts: 0,
  length: undefined,
  lengths: 0,
  coding: undefined,
  connection: '',
  upgrade: undefined,
  expect: undefined,
  te: '',
  underscored,
});

/**
 * Reads the header fields after position `from`. Connection-level fields are stored in `framing` instead of being
 * returned.
 */
function fieldsOf(text: string, from: number, framing: Framing): HttpHeaderField[] | HttpHeadParseError {
  if (!FIELDS.test(text.slice(from))) return refusal('a line is no field of a head');
  const fields: HttpHeaderField[] = [];
  let count = 0;
  for (let at = from; at < text.length; count += 1) {
    const begin = at + 2;
    const next = text.indexOf('\r\n', begin);
    at = next < 0 ? text.length : next;
    const colon = text.indexOf(':', begin);
    const name = text.slice(begin, colon);
    const key = name.toLowerCase();
    const value = trimFieldValue(text, colon + 1, at);
    if (OF_CONNECTION.has(key)) note(framing, key, value);
    else if (framing.underscored !== undefined && name.includes('_')) framing.underscored.push({ name, key, value });
    else fields.push({ name, key, value });
  }
  if (count > HEAD_FIELDS_MAX) return refusal(`there are more than ${HEAD_FIELDS_MAX} fields`, 431);
  if (framing.lengths > 1) return refusal('there is more than one Content-Length');
  if (framing.connection === '' || COMMON.test(framing.connection)) return fields;
  const named = new Set(tokens(framing.connection));
  return fields.filter(({ key }) => !named.has(key) || KEPT.has(key));
}

const isBlank = (code: number): boolean => code === SPACE || code === TAB;

/** Returns a part of `text` without the spaces and tabs around it. `trim` would also take the byte A0, which ends `à` in UTF-8. */
export function trimFieldValue(text: string, from = 0, to = text.length): string {
  let begin = from;
  let end = to;
  while (begin < end && isBlank(text.charCodeAt(begin))) begin += 1;
  while (end > begin && isBlank(text.charCodeAt(end - 1))) end -= 1;
  return text.slice(begin, end);
}

function note(framing: Framing, key: string, value: string): void {
  if (key === 'host') {
    framing.host = value;
    framing.hosts += 1;
  } else if (key === 'content-length') {
    framing.length = value;
    framing.lengths += 1;
  } else if (key === 'transfer-encoding')
    framing.coding = framing.coding === undefined ? value : `${framing.coding},${value}`;
  else if (key === 'connection') framing.connection += `${value},`;
  else if (key === 'upgrade') framing.upgrade = value;
  else if (key === 'expect') framing.expect = value;
  else if (key === 'te') framing.te += `${value},`;
}

function requestLength({ length, coding }: Framing, isHttp10: boolean): number | 'chunked' | HttpHeadParseError {
  if (coding !== undefined) {
    if (length !== undefined) return refusal('there are both Content-Length and Transfer-Encoding');
    if (isHttp10) return refusal('HTTP/1.0 has no Transfer-Encoding');
    return coding.toLowerCase() === 'chunked' ? 'chunked' : refusal('the only Transfer-Encoding is chunked', 501);
  }
  if (length === undefined) return 0;
  return LENGTH.test(length) ? Number(length) : refusal('Content-Length is no number');
}

/** Returns the body length of a response. Chunked coding overrides a stated length (RFC 9112 §6.3). */
function responseLength({ length, coding }: Framing): HttpBodyLength | HttpHeadParseError {
  if (coding !== undefined)
    return coding.toLowerCase() === 'chunked' ? 'chunked' : refusal('the only Transfer-Encoding is chunked', 502);
  if (length === undefined) return 'open';
  return LENGTH.test(length) ? Number(length) : refusal('Content-Length is no number', 502);
}

function placeOf(
  asked: string,
  host: string,
): Pick<Http1RequestHead, 'target' | 'host' | 'authority'> | HttpHeadParseError {
  let target = asked;
  let authority = host;
  if (!asked.startsWith('/')) {
    const [, named, rest = ''] = /^https?:\/\/([^/?]+)(.*)$/i.exec(asked) ?? [];
    if (named === undefined) return refusal('the target is no path');
    // The target's host replaces `Host` (RFC 9112 §3.2.2), also for the Pod, so both read the same one.
    [target, authority] = [rest.startsWith('/') ? rest : `/${rest}`, named];
  }
  const [, name, ipv6] = HOST.exec(authority) ?? [];
  if (authority !== '' && name === undefined && ipv6 === undefined) return refusal('Host is no name of a host');
  return { target, authority, host: (name ?? ipv6 ?? '').toLowerCase() };
}

const tokens = (text: string): string[] =>
  text === '' ? [] : text.split(',').flatMap((one) => one.trim().toLowerCase() || []);

/** Whether the bytes have a line feed without a carriage return, or the reverse. */
export function hasBareLineBreak(bytes: Buffer): boolean {
  for (let at = bytes.indexOf(LF); at >= 0; at = bytes.indexOf(LF, at + 1)) if (bytes[at - 1] !== CR) return true;
  for (let at = bytes.indexOf(CR); at >= 0 && at < bytes.length - 1; at = bytes.indexOf(CR, at + 1))
    if (bytes[at + 1] !== LF) return true;
  return false;
}

/** The fields of a head to be sent. Their HTTP/1 text is built once, however often they are sent. */
export class OutgoingHeaderFields {
  readonly list: readonly HttpHeaderField[];
  #text: string | undefined;
  #hasDate: boolean | undefined;

  constructor(list: readonly HttpHeaderField[]) {
    this.list = list;
  }

  get hasDate(): boolean {
    return (this.#hasDate ??= this.list.some(({ key }) => key === 'date'));
  }

  /** The fields as text, each terminated by CR LF. */
  get text(): string {
    // Use `join`, because V8 stores a concatenated string as a tree of pieces and would traverse it for every head that
    // contains it.
    return (this.#text ??= this.list.map(({ name, value }) => `${name}: ${value}\r\n`).join(''));
  }
}
