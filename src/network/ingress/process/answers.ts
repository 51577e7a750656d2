/** The responses that the proxy generates itself, without a Pod: a line of text, or a gRPC status for gRPC clients. */
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http2';
import { errorMessageOf } from '#src/base/errors.ts';
import { type HttpHeaderField, isHopByHopField, OutgoingHeaderFields } from '#src/network/ingress/head.ts';
import { type DownstreamClient, headerField, type ProxyRequest, requestFieldValue } from './downstream.ts';

export interface LocalProxyReply {
  status: number;
  text?: string | undefined;
  /** Replaces the text. Its type is among the fields. */
  body?: Buffer;
  fields?: readonly HttpHeaderField[];
  /** The reason, for the log. */
  why?: string;
}

const TEXTS: Readonly<Record<number, string>> = {
  400: '400: this request can be read in several ways',
  401: '401: log in first',
  403: '403: not from here',
  404: '404: nothing leads here',
  408: '408: the body of the request did not come in time',
  421: '421: this connection was made for another host',
  429: '429: too many requests at once',
  500: '500: the route of this address leads nowhere',
  502: '502: the Pods behind this address do not answer',
  503: '503: nothing serves this address now',
  504: '504: the Pod behind this address takes too long',
};

const DEADLINE_EXCEEDED = 4;
const PERMISSION_DENIED = 7;
const RESOURCE_EXHAUSTED = 8;
const UNIMPLEMENTED = 12;
const INTERNAL = 13;
const UNAVAILABLE = 14;
const UNAUTHENTICATED = 16;
const GRPC_STATUSES: Readonly<Record<number, number>> = {
  401: UNAUTHENTICATED,
  403: PERMISSION_DENIED,
  404: UNIMPLEMENTED,
  413: RESOURCE_EXHAUSTED,
  421: UNIMPLEMENTED,
  429: RESOURCE_EXHAUSTED,
  500: UNAVAILABLE,
  502: UNAVAILABLE,
  503: UNAVAILABLE,
  504: DEADLINE_EXCEEDED,
};

export const redirectTo = (location: string, status: number): LocalProxyReply => ({
  status,
  text: location,
  fields: [headerField('Location', location)],
});

/** The response to a request whose handling threw. One site's rules or responses must never end the proxy of all. */
export const replyToException = (error: unknown) =>
  ({
    status: 500,
    text: '500: the rules of this site failed for this request',
    why: errorMessageOf(error),
  }) satisfies LocalProxyReply;

export function sendLocalReply(
  downstream: DownstreamClient,
  request: Pick<ProxyRequest, 'method'> & Partial<ProxyRequest>,
  { status, text, body: given, fields = [] }: LocalProxyReply,
  isGrpc = false,
): void {
  const said = text ?? TEXTS[status] ?? String(status);
  if (status >= 400 && request.isHttp2 === true && (isGrpc || speaksGrpc(request))) {
    const code = GRPC_STATUSES[status] ?? INTERNAL;
    const extraHeaders = [
      headerField('content-type', 'application/grpc'),
      headerField('grpc-status', String(code)),
      headerField('grpc-message', encodeURI(said)),
    ];
    // This is what gRPC calls a "Trailers-Only" response: a status without a body.
    downstream.begin({
      status: 200,
      fields: new OutgoingHeaderFields([...extraHeaders, ...fields.filter(({ key }) => key !== 'content-type')]),
      length: 0,
    });
    downstream.end();
    return;
  }
  const body = given ?? Buffer.from(status === 204 ? '' : `${said}\n`);
  const all = new OutgoingHeaderFields(
    given === undefined ? [headerField('Content-Type', 'text/plain; charset=utf-8'), ...fields] : fields,
  );
  downstream.begin({ status, fields: all, length: body.length });
  if (request.method !== 'HEAD' && body.length > 0) downstream.write(body);
  downstream.end();
}

const speaksGrpc = ({ fields = [] }: Partial<ProxyRequest>): boolean =>
  /^application\/grpc(?:$|[+;])/i.test(requestFieldValue({ fields }, 'content-type') ?? '');

/** The only fields that may occur several times. Node accepts no list for other fields. */
const REPEATED = new Set(['set-cookie', 'cookie']);

/** Converts HTTP/1 fields into the header object of Node's HTTP/2 module. */
export function toHttp2Headers(
  fields: readonly HttpHeaderField[],
  headers: OutgoingHttpHeaders = {},
): OutgoingHttpHeaders {
  for (const { key, value } of fields) {
    const before = headers[key];
    if (before === undefined) headers[key] = value;
    else if (REPEATED.has(key)) headers[key] = [before, value].flat().map(String);
    else headers[key] = `${String(before)}, ${value}`;
  }
  return headers;
}

/** Trailers pass unparsed, and Node throws for a field that belongs to a connection. */
export const toHttp2Trailers = (fields: readonly HttpHeaderField[]): OutgoingHttpHeaders =>
  toHttp2Headers(fields.filter(({ key }) => !isHopByHopField(key)));

export function fromHttp2Headers(headers: IncomingHttpHeaders): HttpHeaderField[] {
  const fields: HttpHeaderField[] = [];
  for (const [key, value] of Object.entries(headers)) {
    if (key.startsWith(':')) continue;
    if (Array.isArray(value)) for (const one of value) fields.push({ name: key, key, value: one });
    else if (value !== undefined) fields.push({ name: key, key, value });
  }
  return fields;
}
