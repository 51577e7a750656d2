/**
 * `/apis/cluster.karmada.io/v1alpha1/clusters/NAME/proxy/…`: proxies requests to the API of another cluster of the
 * federation. This cluster checks whether the user may do the same here; the other cluster decides which identity the
 * user gets. A request is sent as the header of a byte stream, followed by its body. The response is a line of JSON
 * with the status and headers, followed by its body.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Http, HttpHeaders, HttpOpenOptions, HttpUpgrade } from '#src/base/ports/http.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';
import type { Identity } from '#src/client/client.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { authorizeAggregatedRequest, forwardedRequestBody } from './aggregated.ts';
import type { ApiExchange } from './exchange.ts';
import { joinBytePieces } from './list-response.ts';
import { relayRawConnection } from './proxy.ts';
import { type ParsedApiPath, parseRequestTarget, type ResourceRoute } from './request-path.ts';

const HEAD_BYTES_MAX = 64 * 1024;
const REFUSAL_BYTES_MAX = 64 * 1024;
const ANSWER_TIMEOUT_MS = 60_000;
const NEWLINE = 10;
/** The log search path, which needs the same permissions as the Pods' logs. */
const LOGS = '/telemetry/v1/logs';
const NO_QUERY = new URLSearchParams();
/** Headers that are not forwarded: hop-by-hop headers, and those that identify the client. */
const KEPT_BACK =
  /^(?:connection|upgrade|host|content-length|transfer-encoding|te|trailer|keep-alive|proxy-.*|authorization|cookie|impersonate-.*|x-remote-.*|:.*)$/iu;

/**
 * The response headers from another cluster that are passed to the client. A browser treats the response as coming from
 * this cluster, so the other cluster must not be able to set cookies, or to serve a page that acts here as the
 * signed-in user.
 */
const ANSWERED =
  /^(?:content-(?:type|encoding|disposition)|cache-control|etag|last-modified|retry-after|vary|warning|x-kubernetes-pf-.*|x-stream-protocol-version|sec-websocket-.*)$/iu;
const SANDBOXED = { 'content-security-policy': 'sandbox', 'x-content-type-options': 'nosniff' };

export const filterRemoteResponseHeaders = (headers: HttpHeaders): HttpHeaders => ({
  ...Object.fromEntries(Object.entries(headers).filter(([name]) => ANSWERED.test(name))),
  ...SANDBOXED,
});

/** A request that is proxied to another cluster. */
export interface RemoteClusterRequest {
  method: string;
  /** The path with its query. */
  url: string;
  headers: HttpHeaders;
  hasBody: boolean;
  length?: number;
  /** The protocol that the client wants to upgrade to. */
  upgrade?: string;
  /** The requesting user, and whether that user may do this in their own cluster. */
  user: string;
  isAllowed: boolean;
}

export interface RemoteClusterProxy {
  /** Opens a stream for a request to another cluster. @throws FEDERATION_UNKNOWN_CLUSTER, and those of the links. */
  open(cluster: string, request: RemoteClusterRequest, identity: Identity): Promise<ByteStream>;
}

interface Head {
  status: number;
  headers: HttpHeaders;
}

interface FarAnswer extends Head {
  body: AsyncGenerator<Uint8Array>;
}

/** Returns the target cluster and path of a proxy request; undefined if the request is for this cluster. */
export function proxiedClusterOf(
  route: ParsedApiPath,
  /** Used to check that the kind Cluster is served, which it is only in a federation. */
  kinds?: Pick<Registry['kinds'], 'find'>,
): { cluster: string; path: string } | undefined {
  if (route.type !== 'resource' || route.subresource !== 'proxy' || route.name === undefined) return undefined;
  const isCluster = route.group === 'cluster.karmada.io' && route.resource === 'clusters';
  return isCluster && (kinds === undefined || kinds.find(route) !== undefined)
    ? { cluster: route.name, path: route.rest === '' ? '/' : route.rest }
    : undefined;
}

interface Passing {
  far: RemoteClusterProxy;
  registry: Registry;
  identity: Identity;
}

/** Proxies a request to another cluster. @throws ApiError. */
export async function proxyToRemoteCluster(
  exchange: ApiExchange,
  { cluster, path }: { cluster: string; path: string },
  at: Omit<Passing, 'identity'>,
): Promise<void> {
  const { request, response, identity } = exchange;
  const { body, length } = await forwardedRequestBody(request);
  const asked = requestFor({ ...request, path }, { ...at, identity });
  const sized = { ...asked, hasBody: body !== undefined, ...(length === undefined ? {} : { length }) };
  const stream = await opened(cluster, () => at.far.open(cluster, sized, identity));
  response.onClose(() => stream.cancel('the client went away'));
  if (body !== undefined) void send(stream, body).catch((error: unknown) => stream.cancel(errorMessageOf(error)));
  else stream.end();
  const isRead = request.method === 'GET' || request.method === 'HEAD';
  const answer = await opened(cluster, () => (isRead ? answerOf(stream) : answerOfWrite(cluster, stream)));
  if (!exchange.head(answer.status, answer.headers)) return stream.cancel('the client went away');
  for await (const part of answer.body) {
    if (response.closed) return;
    if (!response.write(part)) await response.drained();
  }
  response.end();
}

/**
 * Proxies an upgrade to another cluster, and resolves when the connection has closed. @throws ApiError before the
 * handshake.
 */
export async function proxyUpgradeToRemoteCluster(
  upgrade: HttpUpgrade,
  { cluster, path }: { cluster: string; path: string },
  { clock, ...at }: Passing & { clock: Clock },
): Promise<void> {
  const { request } = upgrade;
  const asked = { ...requestFor({ ...request, path }, at), upgrade: request.headers['upgrade'] ?? '' };
  const stream = await opened(cluster, () => at.far.open(cluster, asked, at.identity));
  const answer = await opened(cluster, () => answerOf(stream));
  if (answer.status !== 101) {
    const parts: Uint8Array[] = [];
    let bytes = 0;
    for await (const part of answer.body) {
      parts.push(part);
      bytes += part.length;
      if (bytes >= REFUSAL_BYTES_MAX) break;
    }
    upgrade.refuse(answer.status, answer.headers, joinBytePieces(parts));
    stream.cancel('the upgrade is refused');
    return;
  }
  const raw = upgrade.acceptRaw({ ...answer.headers, connection: 'Upgrade', upgrade: asked.upgrade });
  await relayRawConnection(raw, { stream, answer, clock });
}

function requestFor(
  { method, url, path, headers }: { method: string; url: string; path: string; headers: HttpHeaders },
  { registry, identity }: Passing,
): RemoteClusterRequest {
  const question = url.indexOf('?');
  const inner = `${path}${question === -1 ? '' : url.slice(question)}`;
  return {
    method,
    url: inner,
    headers: filterForwardedHeaders(headers),
    hasBody: false,
    user: identity.user,
    isAllowed: isAllowedHere(registry, identity, { method, url: inner }),
  };
}

function isAllowedHere(
  registry: Registry,
  identity: Identity,
  { method, url }: { method: string; url: string },
): boolean {
  const { route, query } = parseRequestTarget(url);
  if (proxiedClusterOf(route, registry.kinds) !== undefined)
    throw new ApiError(400, 'BadRequest', 'requests cannot be proxied through a second cluster');
  try {
    if (route.type === 'path' && route.path === LOGS)
      authorizeAggregatedRequest(registry, identity, {
        method,
        route: logsIn(query.get('namespace')),
        query: NO_QUERY,
      });
    else if (route.type === 'path') registry.requirePath(identity, method.toLowerCase(), route.path);
    else authorizeAggregatedRequest(registry, identity, { method, route, query });
    return true;
  } catch (error) {
    if (error instanceof ApiError && error.status === 403) return false;
    throw error;
  }
}

const logsIn = (namespace: string | null): ResourceRoute => ({
  type: 'resource',
  group: '',
  version: 'v1',
  resource: 'pods',
  subresource: 'log',
  rest: '',
  legacyWatch: false,
  namespace: namespace ?? undefined,
  name: '',
});

export const filterForwardedHeaders = (headers: HttpHeaders): HttpHeaders =>
  Object.fromEntries(Object.entries(headers).filter(([name]) => !KEPT_BACK.test(name)));

async function opened<T>(cluster: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if (error instanceof ApiError) throw error;
    if (isKontikiError(error, 'FEDERATION_UNKNOWN_CLUSTER'))
      throw new ApiError(404, 'NotFound', errorMessageOf(error), { cause: error });
    throw new ApiError(503, 'ServiceUnavailable', `cluster ${cluster} is not reached: ${errorMessageOf(error)}`, {
      cause: error,
    });
  }
}

async function send(stream: ByteStream, body: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const part of body) await stream.write(part);
  stream.end();
}

/** A client may repeat a write after 503, which promises that it had no effect. The other cluster may have done this one. */
async function answerOfWrite(cluster: string, stream: ByteStream): Promise<FarAnswer> {
  try {
    return await answerOf(stream);
  } catch (error) {
    if (isKontikiError(error, 'FEDERATION_UNKNOWN_CLUSTER')) throw error;
    const lost = `cluster ${cluster} did not answer (${errorMessageOf(error)})`;
    const message = `the outcome of the write is unknown: ${lost}; read the object before trying again`;
    throw new ApiError(504, 'Timeout', message, { cause: error });
  }
}

async function answerOf(stream: ByteStream): Promise<FarAnswer> {
  let text = new Uint8Array();
  for (;;) {
    const end = text.indexOf(NEWLINE);
    if (end !== -1) {
      const { status, headers } = JSON.parse(new TextDecoder().decode(text.subarray(0, end))) as Head;
      if (!(Number.isInteger(status) && status > 100 && status < 600)) throw new Error('its answer has no status');
      return {
        status,
        headers: filterRemoteResponseHeaders(headers),
        body: chunksOf(stream, text.subarray(end + 1)),
      };
    }
    const part = await stream.read();
    if (part === undefined || text.length > HEAD_BYTES_MAX) throw new Error('it gave no answer');
    const longer = new Uint8Array(text.length + part.length);
    longer.set(text);
    longer.set(part, text.length);
    text = longer;
  }
}

async function* chunksOf(stream: ByteStream, first?: Uint8Array): AsyncGenerator<Uint8Array> {
  if (first !== undefined && first.length > 0) yield first;
  for (let part = await stream.read(); part !== undefined; part = await stream.read()) yield part;
}

/** The connection settings with which a cluster calls its own API on behalf of other clusters. */
export interface LocalApiConnection extends Pick<HttpOpenOptions, 'authorityPem' | 'certificatePem' | 'privateKeyPem'> {
  http: Http;
  /** The API's URL: https://HOST:PORT. */
  server: string;
  clock: Clock;
}

/** Matches a plain path, and nothing that could change the host when appended to the server's URL. */
const PATH = /^\/[\x21-\x7e]*$/u;

/** Encodes a name for a header: names are sent in UTF-8, and the HTTP port expects one character per byte. */
const inHeader = (name: string): string =>
  Array.from(new TextEncoder().encode(name), (byte) => String.fromCharCode(byte)).join('');

async function begin(stream: ByteStream, head: Head): Promise<void> {
  await stream.write(new TextEncoder().encode(`${JSON.stringify(head)}\n`));
}

/** Rejects another cluster's request with a Kubernetes Status. */
export async function rejectRemoteClusterRequest(stream: ByteStream, message: string): Promise<void> {
  const status = {
    kind: 'Status',
    apiVersion: 'v1',
    metadata: {},
    status: 'Failure',
    message,
    reason: 'Forbidden',
    code: 403,
  };
  await begin(stream, { status: 403, headers: { 'content-type': 'application/json' } });
  await stream.write(new TextEncoder().encode(JSON.stringify(status)));
  stream.end();
}

/**
 * Serves another cluster's request with the permissions of `identity`. The certificate must be allowed to impersonate
 * that identity.
 */
export async function serveRemoteClusterRequest(
  stream: ByteStream,
  { method, url, headers, hasBody, length, upgrade }: RemoteClusterRequest,
  { http, server, clock, ...credentials }: LocalApiConnection & { identity: Identity },
): Promise<void> {
  const { identity, ...own } = credentials;
  if (!PATH.test(url)) return await rejectRemoteClusterRequest(stream, 'the path of the request is none');
  const answer = await http.open({
    ...own,
    method,
    url: `${server}${url}`,
    serverName: 'kubernetes',
    isInCluster: true,
    timeoutMs: ANSWER_TIMEOUT_MS,
    headers: {
      ...filterForwardedHeaders(headers),
      'impersonate-user': inHeader(identity.user),
      ...(identity.groups.length === 0 ? {} : { 'impersonate-group': identity.groups.map(inHeader) }),
      ...(length === undefined ? {} : { 'content-length': String(length) }),
      ...(upgrade === undefined ? {} : { connection: 'Upgrade', upgrade }),
    },
    ...(hasBody ? { body: chunksOf(stream) } : {}),
  });
  stream.onClose(() => answer.cancel());
  await begin(stream, { status: answer.status, headers: filterForwardedHeaders(answer.headers) });
  if (answer.raw !== undefined) {
    await relayRawConnection(answer.raw, { stream, answer: { body: chunksOf(stream) }, clock });
    return;
  }
  for (let part = await answer.read(); part !== undefined; part = await answer.read()) await stream.write(part);
  stream.end();
}
