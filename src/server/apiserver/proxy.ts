/**
 * `…/proxy`: forwards a request to a server in a Pod, behind a Service, or in a node's kubelet, over the streams
 * between nodes. The client's credentials are removed, as are hop-by-hop headers in both directions. The server's
 * redirects and links to itself are rewritten to go through the proxy.
 */
import type { ApiKind, ApiVerb } from '#src/api/kinds.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { isDashboardCookie, withoutDashboardCookies } from '#src/base/dashboard-cookies.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpHeaders, HttpRequest, HttpUpgrade, RawStream } from '#src/base/ports/http.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import { badRequest } from '#src/server/registry/refusals.ts';
import type { RegistryVerbs } from '#src/server/registry/verbs.ts';
import { noKubeletsError } from './kubelet-stream.ts';
import { connectOptionsOf } from './connect-options.ts';
import type { ApiExchange, ResponseHeaders } from './exchange.ts';
import { findInHeaderList, type HeaderList, type PodHttpResponse, sendHttpOverStream } from './http-client.ts';
import { type KubeletPathRequest, serveKubeletPath, serveKubeletUpgrade } from './kubelet/paths.ts';
import { writeAndYield } from './list-response.ts';
import { type ProxiedPageAddress, rewriteProxiedLink } from './proxy-links.ts';
import { REWRITABLE_PAGE_ENCODINGS, rewriteProxiedPage } from './proxy-page.ts';
import {
  type PodProxyTarget,
  proxyUnavailableError,
  resolvePodProxyTarget,
  splitSchemeNamePort,
} from './proxy-target.ts';
import type { ResourceRoute } from './request-path.ts';
import { createStreamIdleTimer } from './stream-socket.ts';

/** The maximum size of a body that is sent in one piece; streamed bodies have no limit. */
export const PROXY_BODY_BYTES_MAX = 16 * 1024 * 1024;
const PROXY_BODY_TIMEOUT_MS = 60_000;
/** The maximum size of the response to a rejected upgrade. */
const REFUSAL_BYTES_MAX = 64 * 1024;
const RAW_PENDING_BYTES_MAX = 1024 * 1024;

const VERBS: Record<string, ApiVerb> = {
  GET: 'get',
  HEAD: 'get',
  OPTIONS: 'get',
  POST: 'create',
  PUT: 'update',
  PATCH: 'patch',
  DELETE: 'delete',
};
const HOP_BY_HOP = [
  'connection',
  'keep-alive',
  'proxy-connection',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
  'http2-settings',
];
/** Credential headers, which are meant for this server and are not forwarded. */
const CREDENTIALS = ['authorization', 'proxy-authorization', 'proxy-authenticate'];

interface ProxyContext {
  kind: ApiKind;
  route: ResourceRoute;
  verbs: RegistryVerbs;
  own: RegistryVerbs;
  streams: Peers | undefined;
  clock: Clock;
}

/**
 * Authorizes and admits the request. Returns the context with the path as admission webhooks left it. @throws ApiError.
 */
async function authorized<T extends ProxyContext>(at: T, method: string): Promise<{ at: T; warnings: string[] }> {
  const { kind, route, verbs } = at;
  const verb = VERBS[method];
  if (verb === undefined) throw badRequest(`the method ${method} is not proxied`);
  const subresource = 'proxy';
  const place = { namespace: route.namespace, name: route.name ?? '', subresource };
  verbs.require(kind, verb, place);
  const { rest } = route;
  const asked = connectOptionsOf(kind, { subresource, query: new URLSearchParams(), rest });
  const { options, warnings } = await verbs.connect(kind, place, asked);
  const { path = '' } = options as { path?: string };
  return { at: path === (rest ?? '') ? at : { ...at, route: { ...route, rest: path } }, warnings };
}

/** Proxies a plain HTTP request. @throws ApiError. */
export async function proxyRequest(exchange: ApiExchange, asked: ProxyContext): Promise<void> {
  const { request } = exchange;
  const { at, warnings } = await authorized(asked, request.method);
  const { route, streams } = at;
  for (const warning of warnings) exchange.warn(warning);
  if (streams === undefined) throw noKubeletsError();
  if (at.kind.resource === 'nodes') return await askNode(exchange, { ...at, streams });
  const target = await resolvePodProxyTarget({ ...at, streams });
  const question = request.url.indexOf('?');
  if (route.rest === '' && (request.method === 'GET' || request.method === 'HEAD')) {
    const [path, query] =
      question === -1 ? [request.url, ''] : [request.url.slice(0, question), request.url.slice(question)];
    exchange.sendBytes(301, 'text/plain; charset=utf-8', new Uint8Array(), { location: `${path}/${query}` });
    return;
  }
  const stream = await target.open();
  exchange.response.onClose(() => stream.cancel('the client went away'));
  const body = bodyOf(request);
  const answer = await sendToPod(stream, { request, target, route, body, extra: [['Connection', 'close']] });
  await answerWith(exchange, { at, answer, target, stream });
}

/** Returns the request body; undefined if the request has none. */
function bodyOf(request: HttpRequest): AsyncIterable<Uint8Array> | undefined {
  const { method, headers, httpVersion } = request;
  const isAnnounced = (headers['content-length'] ?? '0') !== '0' || headers['transfer-encoding'] !== undefined;
  // HTTP/2 need not announce the length of a body.
  const mayCome = httpVersion === '2' && headers['content-length'] === undefined && VERBS[method] !== 'get';
  if (!isAnnounced && !mayCome) return undefined;
  return (
    request.parts?.() ??
    once(async () => await request.body({ bytesMax: PROXY_BODY_BYTES_MAX, timeoutMs: PROXY_BODY_TIMEOUT_MS }))
  );
}

async function* once(read: () => Promise<Uint8Array>): AsyncGenerator<Uint8Array> {
  yield await read();
}

interface Asked {
  request: HttpRequest;
  target: PodProxyTarget;
  route: ResourceRoute;
  body: AsyncIterable<Uint8Array> | undefined;
  extra: HeaderList;
}

async function sendToPod(stream: ByteStream, at: Asked): Promise<PodHttpResponse> {
  const { request, target, route, body } = at;
  const question = request.url.indexOf('?');
  const path = `${route.rest === '' ? '/' : route.rest}${question === -1 ? '' : request.url.slice(question)}`;
  if (!/^[\x21-\x7e]+$/.test(path)) throw badRequest('the path holds characters that a URL has not');
  const named = (request.headers['connection'] ?? '').split(',').map((name) => name.trim().toLowerCase());
  const dropped = new Set([...HOP_BY_HOP, ...CREDENTIALS, ...named, 'host', 'content-length', 'expect']);
  const kept = Object.entries(withoutDashboardCookies(request.headers)).filter(
    ([name]) => !dropped.has(name) && !name.startsWith(':') && !name.startsWith('impersonate-'),
  );
  const forwardedFor = [request.headers['x-forwarded-for'], request.remoteAddress].filter(
    (part) => (part ?? '') !== '',
  );
  const length = request.headers['content-length'];
  const headers: HeaderList = [
    ['Host', target.host],
    ...kept.filter(([name]) => !name.startsWith('x-forwarded-')).map(readable),
    ['X-Forwarded-For', forwardedFor.join(', ')],
    ['X-Forwarded-Host', request.headers['host'] ?? ''],
    ['X-Forwarded-Proto', 'https'],
    ['X-Forwarded-Uri', `${prefixOf(request.url, route)}${path.split('?')[0] ?? ''}`],
    ...(length === undefined ? [] : ([['Content-Length', length]] satisfies HeaderList)),
    ...at.extra,
  ];
  try {
    const asked = { method: request.method, target: path, headers };
    return await sendHttpOverStream(stream, body === undefined ? asked : { ...asked, body });
  } catch (error) {
    stream.cancel(errorMessageOf(error));
    if (isKontikiError(error)) throw proxyUnavailableError(`error trying to reach service: ${error.message}`);
    throw error;
  }
}

/**
 * Limits Accept-Encoding to the encodings that we can decompress, because the links in any other page could not be
 * rewritten.
 */
function readable([name, value]: [string, string]): [string, string] {
  if (name !== 'accept-encoding') return [name, value];
  const kept = value
    .split(',')
    .filter((one) => REWRITABLE_PAGE_ENCODINGS.includes((one.split(';')[0] ?? '').trim().toLowerCase()));
  return [name, kept.length === 0 ? 'identity' : kept.map((one) => one.trim()).join(', ')];
}

/** Returns the proxy prefix of a URL, such as `/api/v1/namespaces/x/pods/y/proxy`. */
function prefixOf(url: string, route: ResourceRoute): string {
  const path = url.split('?')[0] ?? '';
  return path.slice(0, path.length - route.rest.length);
}

/** Names that the server may use for itself: the Host of the request, or the one in X-Forwarded-Host. */
function hostsOf({ headers }: HttpRequest, { host }: PodProxyTarget): string[] {
  return [host, headers['host'] ?? ''].filter((name) => name !== '');
}

/** Rewrites a redirect from the server to itself so that it goes through this proxy. */
export function rewriteLocationHeader(location: string, at: ProxiedPageAddress & { base: string }): string {
  const [host = ''] = at.hosts;
  let resolved: URL;
  try {
    resolved = new URL(location, `http://${host}${at.base}`);
  } catch {
    return location; // The text is not a URL, so it is left for the client to handle.
  }
  if (!at.hosts.some((own) => new URL(`http://${own}`).host === resolved.host)) return location;
  const { pathname, search, hash } = resolved;
  return rewriteProxiedLink(`${pathname}${search}${hash}`, at);
}

function answerHeaders(
  answer: PodHttpResponse,
  at: { request: HttpRequest; route: ResourceRoute; target: PodProxyTarget },
): ResponseHeaders {
  const named = (findInHeaderList(answer.headers, 'connection') ?? '')
    .split(',')
    .map((name) => name.trim().toLowerCase());
  const dropped = new Set([...HOP_BY_HOP, ...named]);
  const headers: ResponseHeaders = {};
  for (const [name, value] of answer.headers) {
    if (dropped.has(name) || (name === 'set-cookie' && isDashboardCookie(value))) continue;
    const before = headers[name];
    headers[name] = before === undefined ? value : [...(Array.isArray(before) ? before : [before]), value];
  }
  const location = findInHeaderList(answer.headers, 'location');
  if (location !== undefined) {
    const { request, route, target } = at;
    const base = route.rest === '' ? '/' : route.rest;
    const address = { hosts: hostsOf(request, target), prefix: prefixOf(request.url, route) };
    headers['location'] = rewriteLocationHeader(location, { ...address, base });
  }
  return headers;
}

async function answerWith(
  exchange: ApiExchange,
  {
    at,
    answer,
    target,
    stream,
  }: { at: ProxyContext; answer: PodHttpResponse; target: PodProxyTarget; stream: ByteStream },
): Promise<void> {
  const { route } = at;
  const { request } = exchange;
  const address = { hosts: hostsOf(request, target), prefix: prefixOf(request.url, route) };
  const page = rewriteProxiedPage(answer, { method: request.method, address });
  const headers = answerHeaders({ ...answer, ...page }, { request, route, target });
  if (!exchange.head(answer.status, headers, { compress: page?.wasPacked ?? false })) return;
  try {
    for await (const chunk of (page ?? answer).body) if (!(await writeAndYield(exchange, at.clock, chunk))) break;
    exchange.response.end();
  } catch (error) {
    // The head has already been sent, so only aborting the connection tells the client that the response is incomplete.
    exchange.response.abort(errorMessageOf(error));
  }
  stream.cancel('the answer is whole');
}

async function askNode(exchange: ApiExchange, at: ProxyContext & { streams: Peers }): Promise<void> {
  await serveKubeletPath(exchange, await kubeletOf(at));
}

async function kubeletOf(at: ProxyContext & { streams: Peers }): Promise<KubeletPathRequest> {
  const { name } = splitSchemeNamePort(at.route.name ?? '', 'node');
  await at.own.get(at.kind, { namespace: undefined, name });
  return { node: name, path: at.route.rest === '' ? '/' : at.route.rest, ...at };
}

/** Proxies an upgrade, and resolves when the connection has closed. @throws ApiError before the handshake. */
export async function proxyUpgrade(upgrade: HttpUpgrade, asked: ProxyContext & { streams: Peers }): Promise<void> {
  const { request } = upgrade;
  const { at } = await authorized(asked, request.method);
  if (at.kind.resource === 'nodes') {
    // A WebSocket begins with GET; read access alone must not give access to containers.
    at.verbs.require(at.kind, 'create', { name: at.route.name, subresource: 'proxy' });
    const query = new URLSearchParams(request.url.split('?').slice(1).join('?'));
    return await serveKubeletUpgrade(upgrade, { ...(await kubeletOf(at)), query });
  }
  const target = await resolvePodProxyTarget(at);
  const stream = await target.open();
  const extra: HeaderList = [
    ['Connection', 'Upgrade'],
    ['Upgrade', request.headers['upgrade'] ?? ''],
  ];
  const answer = await sendToPod(stream, { request, target, route: at.route, body: undefined, extra });
  if (answer.status !== 101) {
    upgrade.refuse(
      answer.status,
      plainHeaders(answer, { request, route: at.route, target }),
      await upTo(answer, REFUSAL_BYTES_MAX),
    );
    stream.cancel('the upgrade was refused');
    return;
  }
  const raw = upgrade.acceptRaw({
    ...plainHeaders(answer, { request, route: at.route, target }),
    connection: 'Upgrade',
    upgrade: findInHeaderList(answer.headers, 'upgrade') ?? '',
  });
  await relayRawConnection(raw, { stream, answer, clock: at.clock });
}

function plainHeaders(
  answer: PodHttpResponse,
  at: { request: HttpRequest; route: ResourceRoute; target: PodProxyTarget },
): HttpHeaders {
  const { 'content-length': _counted, ...headers } = answerHeaders(answer, at);
  return Object.fromEntries(
    Object.entries(headers).map(([name, value]) => [name, Array.isArray(value) ? value.join(', ') : value]),
  );
}

async function upTo(answer: PodHttpResponse, bytesMax: number): Promise<Uint8Array> {
  let body = new Uint8Array();
  for await (const chunk of answer.body) {
    const joined = new Uint8Array(body.length + chunk.length);
    joined.set(body);
    joined.set(chunk, body.length);
    body = joined;
    if (body.length >= bytesMax) break;
  }
  return body.subarray(0, bytesMax);
}

/**
 * Relays between an upgraded connection and a stream until both have closed. `answer` supplies the bytes that arrive on
 * the stream.
 */
export async function relayRawConnection(
  raw: RawStream,
  at: { stream: ByteStream; answer: Pick<PodHttpResponse, 'body'>; clock: Clock },
): Promise<void> {
  const { stream, answer } = at;
  const idle = createStreamIdleTimer(at.clock, () => stream.cancel('nothing went over the connection for too long'));
  let pendingBytes = 0;
  let last: Promise<void> = Promise.resolve();
  raw.onData((chunk) => {
    idle.touch();
    pendingBytes += chunk.length;
    if (pendingBytes > RAW_PENDING_BYTES_MAX) raw.pause();
    last = last.then(async () => {
      await stream.write(chunk);
      pendingBytes -= chunk.length;
      if (pendingBytes <= RAW_PENDING_BYTES_MAX / 2) raw.resume();
    });
    last.catch(() => raw.resume()); // On a write error reading just resumes, because the other direction closes the connection.
  });
  raw.onEnd(() => void last.then(() => stream.end()).catch(() => undefined)); // Errors are ignored here too, because the other direction closes the connection.
  raw.onClose(() => stream.cancel('the client went away'));
  try {
    for await (const chunk of answer.body) {
      idle.touch();
      if (!raw.write(chunk)) await raw.drained();
    }
  } catch {
    // The failure can only be reported by closing the connection.
  }
  idle.stop();
  raw.end();
}
