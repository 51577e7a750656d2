/** Proxies requests to aggregated API servers: plain requests, watches, and their discovery. */
import { compareApiVersionPriority } from '#src/api/custom/custom-kinds.ts';
import { buildApiGroupEntry } from '#src/api/discovery.ts';
import { BUILT_IN_KINDS, findKindByResource } from '#src/api/kinds.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpRequest, HttpStreamingResponse, HttpUpgrade, RawStream } from '#src/base/ports/http.ts';
import type { Identity } from '#src/client/client.ts';
import { type ApiAggregator, asSingleChunkBody } from '#src/server/registry/extensions/aggregation.ts';
import type { StoredApiService } from '#src/server/registry/extensions/api-services.ts';
import { noteAuthorized } from '#src/server/registry/auth/authorization-queries.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { API_BODY_BYTES_MAX, API_BODY_TIMEOUT_MS } from './body.ts';
import type { ApiExchange } from './exchange.ts';
import { joinBytePieces } from './list-response.ts';
import { booleanQueryParam } from './query.ts';
import type { ApiRequestTarget, ParsedApiPath, ResourceRoute } from './request-path.ts';
import { createStreamIdleTimer } from './stream-socket.ts';

export interface AggregatedApiGroup {
  name: string;
  versions: { version: string; freshness: 'Current' | 'Stale'; resources: unknown[] }[];
}

const REFUSAL_BYTES_MAX = 64 * 1024;
const HOP_BY_HOP = new Set(['connection', 'keep-alive', 'te', 'trailer', 'transfer-encoding', 'upgrade']);
const VERBS: Record<string, string> = { GET: 'get', POST: 'create', PUT: 'update', PATCH: 'patch', DELETE: 'delete' };

/** Whether an aggregated API server handles this request, in which case this server's body limits do not apply. */
export function isAggregatedRoute(registry: Registry, route: ParsedApiPath): boolean {
  if (isBuiltInKindRoute(route)) return false;
  const place = placeOf(route);
  if (place === undefined || place.version === '') return false;
  if (isBuiltInApi(place)) return false;
  return registry.aggregation.find(place.group, place.version) !== undefined;
}

/** Whether the request is for a built-in kind. Most requests are, and they need no lookup of APIServices and CRDs. */
export function isBuiltInKindRoute(route: ParsedApiPath): boolean {
  return route.type === 'resource' && findKindByResource(route) !== undefined;
}

/**
 * Proxies the request if an aggregated API server serves its group, and returns whether it did. As in Kubernetes, an
 * APIService takes its group and version from definitions. It never takes them from built-in kinds. @throws ApiError 403, 503.
 */
export async function proxyToAggregatedServer(
  registry: Registry,
  exchange: ApiExchange,
  route: ParsedApiPath,
): Promise<boolean> {
  const place = placeOf(route);
  if (place === undefined || isBuiltInApi(place)) return false;
  if (place.version === '') return sendGroup(registry, exchange, place.group);
  const service = registry.aggregation.find(place.group, place.version);
  if (service === undefined) return false;
  if (route.type === 'resource') {
    const { identity, request, query } = exchange;
    authorizeAggregatedRequest(registry, identity, { method: request.method, route, query });
    noteAuthorized(exchange.annotations);
  }
  await relay(registry.aggregation, service, exchange);
  return true;
}

const BUILT_IN_APIS = new Set(BUILT_IN_KINDS.flatMap(({ group, version }) => [`${group}/`, `${group}/${version}`]));

/** An empty version stands for the whole group. */
const isBuiltInApi = ({ group, version }: { group: string; version: string }): boolean =>
  BUILT_IN_APIS.has(`${group}/${version}`);

/** Returns the APIServices that discovery and OpenAPI show: all but those in a built-in group. */
export const discoverableApiServices = (aggregation: ApiAggregator): StoredApiService[] =>
  aggregation.all().filter(({ spec }) => !isBuiltInApi({ group: spec?.group ?? '', version: '' }));

function placeOf(route: ParsedApiPath): { group: string; version: string } | undefined {
  if (route.type === 'resource') return route.group === '' ? undefined : route;
  const [, root, group = '', version = '', ...rest] = route.path.split('/');
  return root === 'apis' && group !== '' && rest.join('') === '' ? { group, version } : undefined;
}

/** Authorizes a request for an aggregated API. @throws ApiError 403. */
export function authorizeAggregatedRequest(
  registry: Registry,
  identity: Identity,
  { method, route, query }: { method: string; route: ResourceRoute; query: URLSearchParams },
): void {
  const verb = VERBS[method] ?? method.toLowerCase();
  const { group, version, resource, namespace, name, subresource } = route;
  const isMany = name === undefined && (verb === 'get' || verb === 'delete');
  const isWatch = route.legacyWatch || (isMany && verb === 'get' && booleanQueryParam(query, 'watch') === true);
  registry.requireAllowed({
    identity,
    verb: isWatch ? 'watch' : isMany ? (verb === 'get' ? 'list' : 'deletecollection') : verb,
    resource: { group, version, resource },
    namespace,
    name,
    subresource,
  });
}

/**
 * Streams the response body at the pace of the slower side. When one side closes the connection, the other is closed
 * too.
 */
async function relay(aggregation: ApiAggregator, service: StoredApiService, exchange: ApiExchange): Promise<void> {
  const { request, response, identity } = exchange;
  const { method, url, headers } = request;
  const body = await forwardedRequestBody(request);
  const answer = await aggregation.send(service, { method, url, headers, ...body, identity });
  response.onClose(() => answer.cancel());
  const kept = Object.fromEntries(Object.entries(answer.headers).filter(([name]) => !HOP_BY_HOP.has(name)));
  if (!exchange.head(answer.status, kept)) {
    answer.cancel();
    return;
  }
  for (let part = await answer.read(); part !== undefined; part = await answer.read()) {
    if (response.closed) return;
    if (!response.write(part)) await response.drained();
  }
  response.end();
}

/**
 * Proxies an upgraded connection, such as the console of a virtual machine. Resolves to true after an aggregated API
 * server has served it and it has closed.
 * @throws ApiError 403, 503.
 */
export async function proxyUpgradeToAggregated(
  registry: Registry,
  upgrade: HttpUpgrade,
  { target, identity, clock }: { target: ApiRequestTarget; identity: Identity; clock: Clock },
): Promise<boolean> {
  const { route, query } = target;
  if (route.type !== 'resource' || !isAggregatedRoute(registry, route)) return false;
  const service = registry.aggregation.find(route.group, route.version);
  if (service === undefined) return false;
  const { method, url, headers } = upgrade.request;
  authorizeAggregatedRequest(registry, identity, { method, route, query });
  const asked = { method, url, headers, identity, upgrade: headers['upgrade'] ?? '' };
  const answer = await registry.aggregation.send(service, asked);
  const kept = Object.fromEntries(Object.entries(answer.headers).filter(([name]) => !HOP_BY_HOP.has(name)));
  if (answer.raw === undefined) {
    const { 'content-length': _counted, ...plain } = kept;
    upgrade.refuse(answer.status, plain, await beginningOf(answer));
    answer.cancel();
    return true;
  }
  const client = upgrade.acceptRaw({ ...kept, connection: 'Upgrade', upgrade: answer.headers['upgrade'] ?? '' });
  await join(client, answer.raw, clock);
  return true;
}

/** Reads the start of an error response's body, which is a Status or plain text. */
async function beginningOf(answer: HttpStreamingResponse): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let bytes = 0;
  for (let part = await answer.read(); part !== undefined && bytes < REFUSAL_BYTES_MAX; part = await answer.read()) {
    parts.push(part);
    bytes += part.length;
  }
  return joinBytePieces(parts);
}

/** Relays both directions until both have ended. Nothing is buffered: each side waits for the other. */
async function join(one: RawStream, other: RawStream, clock: Clock): Promise<void> {
  const idle = createStreamIdleTimer(clock, () => {
    one.end();
    other.end();
  });
  const copy = (from: RawStream, to: RawStream): Promise<void> => {
    from.onData((chunk) => {
      idle.touch();
      if (to.write(chunk)) return;
      from.pause();
      void to.drained().then(() => from.resume());
    });
    return new Promise((resolve) => {
      from.onEnd(() => to.end());
      from.onClose(() => {
        to.end();
        resolve();
      });
    });
  };
  await Promise.all([copy(one, other), copy(other, one)]);
  idle.stop();
}

/** Returns the request body for forwarding, with its declared length or for chunked transfer. */
export async function forwardedRequestBody(
  request: HttpRequest,
): Promise<{ body?: AsyncIterable<Uint8Array>; length?: number }> {
  if (request.method === 'GET' || request.method === 'HEAD') return {};
  if (request.parts !== undefined) {
    const length = request.headers['content-length'];
    if (length === '0') return {};
    return { body: request.parts(), ...(length === undefined ? {} : { length: Number(length) }) };
  }
  const bytes = await request.body({ bytesMax: API_BODY_BYTES_MAX, timeoutMs: API_BODY_TIMEOUT_MS });
  return bytes.length === 0 ? {} : { body: asSingleChunkBody(bytes), length: bytes.length };
}

function sendGroup({ aggregation, kinds }: Registry, exchange: ApiExchange, group: string): boolean {
  const versions = aggregation.all().filter(({ spec }) => spec?.group === group);
  if (versions.length === 0) return false;
  const defined = kinds.all().flatMap((kind) => (kind.group === group ? kind.version : []));
  const names = [...new Set([...versions.map(({ spec }) => spec?.version ?? ''), ...defined])];
  if (defined.length > 0) names.sort(compareApiVersionPriority);
  exchange.sendJson(200, { kind: 'APIGroup', apiVersion: 'v1', ...buildApiGroupEntry(group, names) });
  return true;
}

/** A cache of the discovery documents of aggregated API servers. */
export interface AggregatedDiscoveryCache {
  groups(): Promise<AggregatedApiGroup[]>;
}

/**
 * How long a discovery response, or a failure to respond, is cached, because aggregated discovery waits for the slowest
 * server.
 */
export const AGGREGATED_DISCOVERY_TTL_MS = 10_000;

interface Discovered {
  /** The monotonic time of the response. */
  atMs: number;
  freshness: AggregatedApiGroup['versions'][number]['freshness'];
  resources: unknown[];
}

/**
 * Creates the discovery cache. A server that does not respond is shown as stale, with the resources from its last
 * response.
 */
export function createAggregatedDiscoveryCache(registry: Registry, clock: Clock): AggregatedDiscoveryCache {
  const { aggregation } = registry;
  const known = new BoundedCache<string, Discovered>({ bytesMax: 16 * MIB, idle: { clock, ms: 60 * 60_000 } });
  const asking = new Map<string, Promise<Discovered>>();
  const fetchDiscovery = async (key: string, service: StoredApiService): Promise<Discovered> => {
    const resources = await resourcesOf(aggregation, service);
    const entry: Discovered = {
      atMs: clock.monotonicMs(),
      freshness: resources === undefined ? 'Stale' : 'Current',
      resources: resources ?? known.get(key)?.resources ?? [],
    };
    known.set(key, entry);
    asking.delete(key);
    return entry;
  };
  const discovered = (service: StoredApiService): Promise<Discovered> | Discovered => {
    // The key includes the spec, so that a cached result is not used after the APIService points to another server.
    const key = `${service.metadata.uid ?? ''} ${JSON.stringify(service.spec)}`;
    const last = known.get(key);
    if (last !== undefined && clock.monotonicMs() - last.atMs < AGGREGATED_DISCOVERY_TTL_MS) return last;
    const running = asking.get(key) ?? fetchDiscovery(key, service);
    asking.set(key, running);
    return running;
  };
  return {
    async groups() {
      const remote = discoverableApiServices(aggregation);
      const answers = await Promise.all(remote.map(async (service) => await discovered(service)));
      const groups = new Map<string, AggregatedApiGroup>();
      remote.forEach(({ spec }, i) => {
        const { group = '', version = '' } = spec ?? {};
        const entry = groups.get(group) ?? { name: group, versions: [] };
        const { freshness, resources } = answers[i] ?? { freshness: 'Stale', resources: [] };
        entry.versions.push({ version, freshness, resources });
        groups.set(group, entry);
      });
      return [...groups.values()];
    },
  };
}

interface PlainResource {
  name: string;
  singularName?: string;
  namespaced?: boolean;
  kind?: string;
  group?: string;
  version?: string;
  verbs?: string[];
  shortNames?: string[];
  categories?: string[];
}

async function resourcesOf(aggregation: ApiAggregator, service: StoredApiService): Promise<unknown[] | undefined> {
  const { group = '', version = '' } = service.spec ?? {};
  try {
    const list = (await aggregation.discover(service)) as { resources?: PlainResource[] };
    const resources = Array.isArray(list.resources) ? list.resources : [];
    return resources
      .filter(({ name }) => !name.includes('/'))
      .map((resource) => aggregatedResource(resource, resources, { group, version }));
  } catch {
    return undefined; // The server is shown as stale, so that the discovery of the others does not fail.
  }
}

function aggregatedResource(
  resource: PlainResource,
  all: readonly PlainResource[],
  own: { group: string; version: string },
): Record<string, unknown> {
  const kindOf = (one: PlainResource) => ({
    group: one.group ?? own.group,
    version: one.version ?? own.version,
    kind: one.kind ?? '',
  });
  const below = all.filter(({ name }) => name.startsWith(`${resource.name}/`));
  return {
    resource: resource.name,
    responseKind: kindOf(resource),
    scope: resource.namespaced === true ? 'Namespaced' : 'Cluster',
    singularResource: resource.singularName ?? '',
    verbs: resource.verbs ?? [],
    ...(resource.shortNames === undefined ? {} : { shortNames: resource.shortNames }),
    ...(resource.categories === undefined ? {} : { categories: resource.categories }),
    ...(below.length === 0
      ? {}
      : {
          subresources: below.map((one) => ({
            subresource: one.name.slice(resource.name.length + 1),
            responseKind: kindOf(one),
            verbs: one.verbs ?? [],
          })),
        }),
  };
}
