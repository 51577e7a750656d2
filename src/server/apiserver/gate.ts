/**
 * The gate that every request to one of a node's ports passes through: it authenticates, waits for a
 * priority-and-fairness seat, authorizes and audits. Behind it are the route tables (route.ts) and the Kubernetes API.
 * No handler can be reached in any other way.
 */
import { ApiError } from '#src/api/api-error.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { FairEventLoopQueue } from '#src/base/fair-turns.ts';
import { errorMessageOf, Fault, isFault } from '#src/base/fault.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { HttpRequest, HttpResponse, HttpUpgrade } from '#src/base/ports/http.ts';
import type { Identity } from '#src/client/client.ts';
import { NotPermittedError } from '#src/server/registry/authorization-queries.ts';
import { WebhookCallError } from '#src/server/registry/admission/webhook-failures.ts';
import { yieldIfLargeWrite } from '#src/server/registry/large-writes.ts';
import { ExternalWaitTimer } from '#src/server/registry/waits.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { isAggregatedRoute } from './aggregated.ts';
import { createApiAuditor, type ApiAuditor, type AuditOptions, type RequestAuditRecord } from './audit/audit.ts';
import { withUpgradeAudit } from './audited-upgrade.ts';
import {
  ANONYMOUS_IDENTITY,
  isImpersonating,
  authenticateRequest,
  clientCertificateIdentity,
  unauthorizedError,
  type AuthenticatedCaller,
} from './authenticate.ts';
import { withBearerInHeader } from './bearer-protocol.ts';
import { API_BODY_BYTES_MAX } from './body.ts';
import { withWebhookAuthorization } from './webhook-authorization.ts';
import { RequestDeadlines } from './deadlines.ts';
import { ApiExchange } from './exchange.ts';
import { createPriorityAndFairness, type FairnessSeat, type PriorityAndFairness } from './fairness/fairness.ts';
import { LARGE_WRITE_BYTES, LargeWriteLimiter, withLargeBodyAdmission } from './fairness/large-writes.ts';
import { RequestLoadTracker } from './fairness/request-load.ts';
import { bytesOfRequest, estimateRequestSeats, requestSeatsForBytes } from './fairness/width.ts';
import { BodyReader } from './intake.ts';
import { durationQueryParamMs } from './query.ts';
import { type RequestInfo, requestInfoOf } from './request-info.ts';
import { createRequestMetrics, type RequestMetrics } from './request-metrics.ts';
import { type ApiRequestTarget, parseRequestTarget } from './request-path.ts';
import {
  encodeReply,
  findRoute,
  sendReply,
  type RouteRequestLine,
  type RoutePermission,
  type RouteReply,
  type NodeHttpRoute,
} from './route.ts';
import { NOT_READY_RETRY_AFTER_SECONDS, pathNotFoundError, toApiError, toFailureStatus } from './status.ts';
import { isWebSocket } from './stream-negotiation.ts';
import { negotiateWebSocketFraming, webSocketResponse } from './web-socket-response.ts';

/** The maximum number of concurrent watches and followed logs. */
export const LONG_RUNNING_REQUESTS_MAX = 20_000;
/** A request that has no response after this time gets 504, as in Kubernetes after 60 s. */
export const REQUEST_DEADLINE_MS = 60_000;

export interface ApiRequestGateOptions {
  registry: Registry;
  clock: Clock;
  log: Log;
  metrics: Metrics;
  audit?: AuditOptions | undefined;
  /** Returns the human-readable reason why the cluster has no leader; undefined if it has one. */
  outage?: (() => string | undefined) | undefined;
}

/**
 * The handler of the Kubernetes API. The gate authorizes its non-resource paths. Resource requests are authorized by
 * the registry's verbs, since only they know what a request amounts to: an apply may create an object.
 */
export interface KubernetesApi {
  answer(exchange: ApiExchange, target: ApiRequestTarget): Promise<void>;
  upgrade(
    upgrade: HttpUpgrade,
    target: ApiRequestTarget,
    caller: { identity: Identity; annotations: Record<string, string> },
  ): Promise<void>;
}

export interface ApiRequestGate {
  readonly fairness: PriorityAndFairness;
  /** Names the user who causes most of the recent requests to the Kubernetes API, if one stands out. */
  culprit(): string | undefined;
  /** Returns the handlers for a port. `api` receives the requests that match no route; without it they get 404. */
  port(
    routes: readonly NodeHttpRoute[],
    api?: KubernetesApi,
  ): { handle: (request: HttpRequest, response: HttpResponse) => void; upgrade: (upgrade: HttpUpgrade) => void };
  /**
   * Rejects further requests to the Kubernetes API, and resolves when those in progress have finished. Streams
   * continue.
   */
  settle(): Promise<void>;
}

const LOG_AGAIN_MS = 60_000;
/**
 * The maximum number of waiting requests resumed per event-loop turn. It exceeds the number of even the cheapest
 * requests that fit into one time slice.
 */
const RESUMED_PER_TURN_MAX = 64;

interface GateState {
  options: ApiRequestGateOptions;
  fairness: PriorityAndFairness;
  largeWrites: LargeWriteLimiter;
  /** Limits how many requests start in one event-loop turn, which priority-and-fairness seats do not. */
  turns: FairEventLoopQueue;
  load: RequestLoadTracker;
  deadlines: RequestDeadlines;
  bodyReader: BodyReader;
  requests: RequestMetrics;
  audit: ApiAuditor | undefined;
  /**
   * When each failure was last logged. Logging is throttled, because a dead backend server fails every request in the
   * same way.
   */
  loggedAtMs: BoundedCache<string, number>;
  longRunning: number;
  /** The number of requests in progress, not counting streams. */
  short: number;
  /** A callback that is set while the server shuts down, and is called whenever a non-streaming request finishes. */
  settling?: () => void;
}

type Handler = NodeHttpRoute | KubernetesApi;

const isRoute = (handler: Handler): handler is NodeHttpRoute => 'needs' in handler;
const isKubernetesPath = (url: string): boolean => url.startsWith('/api/') || url.startsWith('/apis/');

const NO_ROUTE: NodeHttpRoute = {
  method: '*',
  path: '*',
  needs: 'signed-in',
  answer: () => Promise.reject(pathNotFoundError()),
};

export function createApiRequestGate(options: ApiRequestGateOptions): ApiRequestGate {
  const { clock, metrics, registry } = options;
  const state: GateState = {
    options,
    fairness: createPriorityAndFairness({ clock, metrics }),
    largeWrites: new LargeWriteLimiter(clock),
    turns: new FairEventLoopQueue(clock, RESUMED_PER_TURN_MAX),
    load: new RequestLoadTracker(clock),
    deadlines: new RequestDeadlines(clock, REQUEST_DEADLINE_MS),
    bodyReader: new BodyReader(),
    requests: createRequestMetrics({ metrics, clock, countOf: (kind) => registry.countOf(kind) }),
    audit: options.audit === undefined ? undefined : createApiAuditor({ ...options.audit, clock, metrics }),
    loggedAtMs: new BoundedCache({ bytesMax: MIB, idle: { clock, ms: LOG_AGAIN_MS } }),
    longRunning: 0,
    short: 0,
  };
  return {
    fairness: state.fairness,
    culprit: () => state.load.culprit(),
    port(routes, api) {
      const handlerOf = (request: HttpRequest): Handler =>
        api !== undefined && isKubernetesPath(request.url) ? api : (findRoute(routes, request) ?? api ?? NO_ROUTE);
      return {
        handle: (request, response) => void serve(state, handlerOf(request), request, response),
        upgrade: (upgrade) => void serveUpgrade(state, handlerOf(upgrade.request), upgrade),
      };
    },
    settle: () =>
      new Promise((resolve) => {
        state.settling = () => {
          if (state.short === 0) resolve();
        };
        state.settling();
      }),
  };
}

/** Handles one request from beginning to end. Never rejects. */
async function serve(state: GateState, handler: Handler, request: HttpRequest, response: HttpResponse): Promise<void> {
  let target: ApiRequestTarget;
  try {
    target = targetOf(handler, request);
  } catch (error) {
    const query = new URLSearchParams();
    new ApiExchange({ request, response, query, identity: ANONYMOUS_IDENTITY }).sendError(toApiError(error));
    return;
  }
  const known = identified(state.options.registry, handler, request);
  const caller = known instanceof Promise ? await known : known;
  const { identity, stranger } = caller;
  const newest =
    identity !== ANONYMOUS_IDENTITY && readsNewest(request, target) ? startQuorumRead(state.options) : undefined;
  // Yield so that the quorum read is sent now, at the end of this event-loop turn. Its response takes about as long as
  // all the work that precedes the read.
  if (newest !== undefined) await new Promise<void>((resolve) => state.options.clock.soon(resolve));
  const info = infoOf(handler, request, target);
  const trail = state.audit?.begin(request, auditedUser(caller), info);
  if (isRoute(handler)) {
    await serveRoute(state, handler, { request, response, target, caller, info, trail });
    return;
  }
  const seen = trail?.watchRequest(request) ?? request;
  const exchange = new ApiExchange({ request: seen, response, query: target.query, identity, observer: trail });
  if (trail !== undefined) exchange.add({ 'audit-id': trail.id });
  const waits = new ExternalWaitTimer(state.options.clock);
  exchange.waits = waits;
  exchange.newest = newest;
  const measured = state.requests.begin(info, target.query);
  if (request.client?.expiresMs !== undefined) state.requests.certificate(request.client.expiresMs);
  let isMistake = false;
  try {
    if (stranger !== undefined) throw stranger as Error;
    await serveInTurn(state, handler, exchange, { target, info });
  } catch (error) {
    isMistake = refuse(state, exchange, error);
  }
  measured.end(exchange.status, waits.totalMs);
  trail?.complete(isMistake, exchange.annotations);
}

/**
 * Parses the request's target. A route's path is never parsed as a Kubernetes path, because a port opened by the
 * dashboard serves the `/api/…` paths of the Pod behind it. @throws ApiError 400.
 */
function targetOf(handler: Handler, { url }: HttpRequest): ApiRequestTarget {
  if (!isRoute(handler)) return parseRequestTarget(url);
  const [path = '', ...query] = url.split('?');
  return { route: { type: 'path', path }, query: new URLSearchParams(query.join('?')) };
}

function askedOf({ method, url }: HttpRequest, { query }: ApiRequestTarget): RouteRequestLine {
  return { method, path: url.split('?', 1)[0] ?? '', query };
}

function permissionsOf({ needs }: NodeHttpRoute, asked: RouteRequestLine): RoutePermission[] {
  if (typeof needs === 'string') return [];
  return (typeof needs === 'function' ? needs : needs[1])(asked);
}

/**
 * Describes a request for audit and flow control. A route that needs permission on a resource is recorded as a request
 * for that resource.
 */
function infoOf(handler: Handler, request: HttpRequest, target: ApiRequestTarget): RequestInfo {
  const info = requestInfoOf(request, target);
  const [first] = isRoute(handler) ? permissionsOf(handler, askedOf(request, target)) : [];
  if (first === undefined || 'path' in first) return info;
  const { verb, resource, subresource = '', namespace = '', name = '' } = first;
  const { group, version } = resource;
  return { ...info, isResource: true, verb, group, version, resource: resource.resource, subresource, namespace, name };
}

/**
 * Serves one of the node's own routes. Their bodies contain keys and tokens, so they are never audited. They have no
 * deadline and keep working while the server stops, which is when operators ask for its status.
 */
async function serveRoute(
  state: GateState,
  route: NodeHttpRoute,
  given: {
    request: HttpRequest;
    response: HttpResponse;
    target: ApiRequestTarget;
    caller: Known;
    info: RequestInfo;
    trail: RequestAuditRecord | undefined;
  },
): Promise<void> {
  const { request, target, caller, info, trail } = given;
  const { identity, behind: sender = identity } = caller;
  const response = new ObservedResponse(given.response, trail);
  const asked = askedOf(request, target);
  let seat: FairnessSeat | undefined;
  let isMistake = false;
  try {
    if (caller.stranger !== undefined) throw caller.stranger as Error;
    // Administrators skip flow control, because they must be able to reach a node whose seats are all taken.
    if (route.needs !== 'administrator' || !isAdministrator(request))
      seat = state.fairness.exempt(identity, info) ?? (await state.fairness.admit(identity, info));
    await requireNeed(state.options.registry, route, { ...asked, request, identity });
    if (route.lasts === true) seat?.release();
    const client = state.options.registry.clientFor(identity);
    const body: unknown = await route.answer({ ...asked, request, response, identity, sender, client });
    if (!response.hasHead) sendReply(response, { status: 200, body });
  } catch (error) {
    const reply = replyTo(state, route, error);
    isMistake = reply.status === 500;
    if (isMistake) state.options.log.warn('a request failed', { path: asked.path, error: errorMessageOf(error) });
    if (!response.hasHead) {
      trail?.refused(error instanceof ApiError ? error : new ApiError(reply.status, '', errorMessageOf(error)));
      sendReply(response, reply);
    } else if (!response.closed) response.abort(errorMessageOf(error));
  }
  seat?.release();
  trail?.complete(isMistake);
}

function replyTo({ options }: GateState, handler: Handler, error: unknown): RouteReply {
  const own = isRoute(handler) ? handler.refusal?.(error) : undefined;
  if (own !== undefined) return own;
  const refusal = toApiError(error, options.outage);
  return { status: refusal.status, body: toFailureStatus(refusal) };
}

const isAdministrator = (request: HttpRequest): boolean =>
  !isImpersonating(request) && clientCertificateIdentity(request)?.groups.includes('system:masters') === true;

/** Checks that the caller meets the route's `needs`. @throws ApiError 401, 403. */
async function requireNeed(
  registry: Registry,
  route: NodeHttpRoute,
  { request, identity, ...asked }: RouteRequestLine & { request: HttpRequest; identity: Identity },
): Promise<void> {
  const { needs } = route;
  if (needs === 'open') return;
  const isAnonymous = identity.user === ANONYMOUS_IDENTITY.user;
  if (needs === 'administrator') {
    if (isAdministrator(request)) return;
    const message = `${asked.path} is for administrators (group system:masters), who show a client certificate`;
    throw isAnonymous
      ? new ApiError(401, 'Unauthorized', message)
      : new ApiError(403, 'Forbidden', `${message}; user "${identity.user}" cannot use it`);
  }
  if (isAnonymous && typeof needs !== 'function') throw unauthorizedError();
  if (needs !== 'signed-in') await requireAny(registry, identity, permissionsOf(route, asked));
}

/**
 * Requires at least one of the permissions. If all are denied, the first permission's denial is thrown. @throws
 * ApiError 403.
 */
async function requireAny(
  registry: Registry,
  identity: Identity,
  permissions: readonly RoutePermission[],
): Promise<void> {
  await withWebhookAuthorization(registry, () => {
    let refusal: NotPermittedError | undefined;
    for (const one of permissions) {
      try {
        if ('path' in one) registry.requirePath(identity, one.verb, one.path);
        else registry.requireAllowed({ ...one, identity });
        return;
      } catch (error) {
        if (!(error instanceof NotPermittedError)) throw error;
        refusal ??= error;
      }
    }
    throw refusal ?? unauthorizedError();
  });
}

/** Wraps a response so that the status which a route sends is recorded in the audit log. */
class ObservedResponse implements HttpResponse {
  hasHead = false;
  readonly #inner: HttpResponse;
  readonly #trail: RequestAuditRecord | undefined;

  constructor(inner: HttpResponse, trail: RequestAuditRecord | undefined) {
    this.#inner = inner;
    this.#trail = trail;
  }

  get closed(): boolean {
    return this.#inner.closed;
  }

  head(...[status, headers, options]: Parameters<HttpResponse['head']>): void {
    this.hasHead = true;
    this.#inner.head(status, this.#trail === undefined ? headers : { ...headers, 'audit-id': this.#trail.id }, options);
    this.#trail?.started(status);
  }

  write = (chunk: Uint8Array): boolean => this.#inner.write(chunk);
  drained = (): Promise<void> => this.#inner.drained();
  bufferedBytes = (): number => this.#inner.bufferedBytes();
  end = (chunk?: Uint8Array): void => this.#inner.end(chunk);
  abort = (reason: string): void => this.#inner.abort(reason);
  onClose = (handle: () => void): void => this.#inner.onClose(handle);
}

/** Starts the quorum read early. A failure surfaces in the read that uses the result. */
function startQuorumRead({ registry }: ApiRequestGateOptions): Promise<number> {
  const newest = registry.newest();
  newest.catch(() => undefined);
  return newest;
}

/** Whether the request is a linearizable read of an object or a list. */
function readsNewest({ method }: HttpRequest, { route, query }: ApiRequestTarget): boolean {
  const isRead = method === 'GET' && route.type === 'resource' && route.subresource === undefined && !route.legacyWatch;
  return isRead && (query.size === 0 || !(query.has('resourceVersion') || query.has('watch') || query.has('continue')));
}

/** Returns the users for the audit record: the authenticated user, and the impersonated user if there is one. */
function auditedUser({ identity, behind }: AuthenticatedCaller): { identity: Identity; as?: Identity } {
  return behind === undefined ? { identity } : { identity: behind, as: identity };
}

/** Waits for a seat and then serves the request, within the deadline. */
async function serveInTurn(
  state: GateState,
  api: KubernetesApi,
  exchange: ApiExchange,
  { target, info }: { target: ApiRequestTarget; info: RequestInfo },
): Promise<void> {
  const { options } = state;
  if (info.longRunning && state.longRunning >= LONG_RUNNING_REQUESTS_MAX) throw tooMany();
  if (state.settling !== undefined) throw new Fault('API_ENDS', 'this server ends; another one answers', 'elsewhere');
  const timer = info.longRunning ? undefined : armDeadline(state, exchange);
  state[info.longRunning ? 'longRunning' : 'short'] += 1;
  let seat: FairnessSeat | undefined;
  /** The admission of a large write. It may still be pending when a body of unknown length has failed. */
  let large: Promise<() => void> | undefined;
  const admitLarge = (bytes: number): Promise<unknown> => {
    large ??= state.largeWrites.admit(exchange.identity.user, bytes, exchange.waits);
    return exchange.waits?.during(large) ?? large;
  };
  try {
    const isServedHere =
      info.isResource && info.subresource !== 'proxy' && !isAggregatedRoute(options.registry, target.route);
    const bytes = isServedHere ? bytesOf(options.registry, exchange, info) : 0;
    if (isServedHere) state.load.note(exchange.identity.user, info, bytes);
    const isWrite = isServedHere && WRITES.has(info.verb) && !info.longRunning;
    const isLarge = isWrite && bytes >= LARGE_WRITE_BYTES;
    if (isLarge) {
      await admitLarge(bytes);
      if (exchange.answered || exchange.response.closed) return;
    } else if (isWrite && exchange.request.headers['content-length'] === undefined)
      exchange.request = withLargeBodyAdmission(exchange.request, () => admitLarge(API_BODY_BYTES_MAX));
    // Administrators bypass the limits on buffered request bodies, so other users' uploads cannot lock them out.
    if (isServedHere && !exchange.identity.groups.includes('system:masters'))
      exchange.request = await state.bodyReader.take(exchange.identity.user, exchange.request);
    // A watch occupies its priority-and-fairness seat only while it starts; other streams need no seat.
    if (!info.longRunning || info.verb === 'watch') {
      const taken = state.fairness.exempt(exchange.identity, info) ?? (await queued(state, exchange, { info, bytes }));
      seat = taken;
      exchange.add(taken.headers);
      if (info.longRunning) exchange.onHead = () => taken.release();
    }
    if (isLarge) await yieldIfLargeWrite(options.clock, bytes);
    // The resource is part of the fairness key, so that an operator's hot loop does not delay the renewal of its own
    // Lease.
    const turn = state.turns.enter(`${exchange.identity.user} ${info.resource}`);
    if (turn !== undefined) await turn;
    if (exchange.answered) return;
    const { route } = target;
    if (route.type === 'path')
      await requireAny(options.registry, exchange.identity, [{ verb: info.verb, path: route.path }]);
    const beganMs = ownTimeMs(options.clock, exchange);
    await withWebhookAuthorization(options.registry, () => api.answer(exchange, target));
    if (isWrite && large === undefined) state.largeWrites.noteSmallWrite(ownTimeMs(options.clock, exchange) - beganMs);
  } finally {
    timer?.cancel();
    seat?.release();
    large?.then(
      (release) => release(),
      () => undefined, // A large write that was refused has reserved no bytes, so there is nothing to release.
    );
    state[info.longRunning ? 'longRunning' : 'short'] -= 1;
    notifyEnd(state);
  }
}

/** A clock that stands still while the request waits for other servers. */
const ownTimeMs = (clock: Clock, { waits }: ApiExchange): number => clock.monotonicMs() - (waits?.totalMs ?? 0);

const notifyEnd = ({ settling }: GateState): void => settling?.();

const WRITES: ReadonlySet<string> = new Set(['create', 'update', 'patch', 'delete']);

/** Estimates the bytes that a request writes or reads. A body of unknown length is counted while it is read. */
function bytesOf(registry: Registry, { request, query }: ApiExchange, info: RequestInfo): number {
  const announced = Number(request.headers['content-length'] ?? 0);
  // A body over the size limit is estimated as 0 bytes, because it is rejected without being read.
  const bodyBytes = announced <= API_BODY_BYTES_MAX ? announced : 0;
  return bytesOfRequest(info, { query, bodyBytes }, () => {
    const kind = registry.kinds.find(info);
    const place = { namespace: info.namespace || undefined, name: info.name || undefined };
    return kind === undefined ? 0 : registry.bytesOf(kind, place);
  });
}

async function queued(
  { options, fairness }: GateState,
  { identity, waits, query }: ApiExchange,
  { info, bytes }: { info: RequestInfo; bytes: number },
): Promise<FairnessSeat> {
  const count = (): number | undefined => storedCount(options.registry, info);
  const width = (): number => Math.max(estimateRequestSeats(info, query, count), requestSeatsForBytes(bytes));
  const admitted = fairness.admit(identity, info, width);
  return await (waits?.during(admitted) ?? admitted);
}

/**
 * Returns the number of objects in the collection, from the local state; undefined if the kind is aggregated or
 * unknown.
 */
function storedCount(registry: Registry, { group, version, resource, namespace }: RequestInfo): number | undefined {
  const kind = registry.kinds.find({ group, version, resource });
  return kind === undefined ? undefined : registry.countOf(kind, namespace === '' ? undefined : namespace);
}

/** Starts the request's deadline, which `?timeout=` may shorten. @throws ApiError 400. */
function armDeadline({ options, deadlines }: GateState, exchange: ApiExchange): Timer {
  const askedMs = durationQueryParamMs(exchange.query, 'timeout');
  const deadlineMs = Math.min(askedMs ?? REQUEST_DEADLINE_MS, REQUEST_DEADLINE_MS);
  const expire = (): void => {
    exchange.sendError(
      new ApiError(
        504,
        'Timeout',
        `request did not complete within ${deadlineMs / 1000}s; the outcome of a write is unknown`,
        { details: {} },
      ),
    );
  };
  return deadlineMs === REQUEST_DEADLINE_MS ? deadlines.after(expire) : options.clock.after(deadlineMs, expire);
}

/** Handles an upgrade. Never rejects. The audit record has its start, the switch of protocols and the end of the connection. */
async function serveUpgrade(state: GateState, handler: Handler, given: HttpUpgrade): Promise<void> {
  const { registry, clock, outage } = state.options;
  const upgrade = isRoute(handler) ? given : withBearerInHeader(given);
  const { request } = upgrade;
  state.longRunning += 1;
  let trail: RequestAuditRecord | undefined;
  try {
    if (state.longRunning > LONG_RUNNING_REQUESTS_MAX) throw tooMany();
    const target = targetOf(handler, request);
    const answered = isRoute(handler) ? undefined : answeredInMessages(registry, request, target);
    if (answered !== undefined) {
      await serve(
        state,
        handler,
        request,
        webSocketResponse(upgrade, { clock, ...negotiateWebSocketFraming(answered, upgrade) }),
      );
      return;
    }
    const caller = await identified(registry, handler, request);
    const { identity, stranger } = caller;
    const judged = isRoute(handler) ? { ...request, method: 'POST' } : request;
    trail = state.audit?.begin(request, auditedUser(caller), infoOf(handler, judged, target));
    if (stranger !== undefined) throw stranger as Error;
    const annotations: Record<string, string> = {};
    const auditedUpgrade = withUpgradeAudit(upgrade, trail);
    if (isRoute(handler)) {
      const asked = { ...askedOf(judged, target), identity };
      await requireNeed(registry, handler, { ...asked, request });
      if (handler.upgrade === undefined) throw pathNotFoundError();
      await handler.upgrade(auditedUpgrade, asked);
    } else
      await withWebhookAuthorization(registry, () =>
        handler.upgrade(auditedUpgrade, target, { identity, annotations }),
      );
    trail?.complete(false, annotations);
  } catch (error) {
    trail?.refused(toApiError(error, outage));
    const reply = replyTo(state, handler, error);
    const { headers, bytes } = encodeReply(reply);
    upgrade.refuse(reply.status, headers, bytes);
    trail?.complete(false);
  } finally {
    state.longRunning -= 1;
  }
}

/**
 * Returns whether a WebSocket upgrade is a watch or a log request. These are ordinary requests whose response is sent
 * over the WebSocket.
 */
function answeredInMessages(
  registry: Registry,
  request: HttpRequest,
  target: ApiRequestTarget,
): 'watch' | 'log' | undefined {
  if (!isWebSocket(request.headers) || isAggregatedRoute(registry, target.route)) return undefined;
  const { verb, subresource } = requestInfoOf(request, target);
  if (verb === 'watch') return 'watch';
  return verb === 'get' && subresource === 'log' ? 'log' : undefined;
}

type Known = AuthenticatedCaller & { stranger?: unknown };

/**
 * Authenticates the request. A failure is returned instead of thrown, so that it is counted and audited like any other
 * response. Returns a promise only for tokens.
 */
function identified(registry: Registry, handler: Handler, given: HttpRequest): Known | Promise<Known> {
  const strange = (stranger: unknown): Known => {
    const behind = clientCertificateIdentity(given);
    return { identity: ANONYMOUS_IDENTITY, stranger, ...(behind === undefined ? {} : { behind }) };
  };
  try {
    const request = isRoute(handler) ? (handler.credentials?.(given) ?? given) : given;
    // A token sent to an open route belongs to that route, such as a dashboard login, and must not be shown to any
    // webhook.
    if (isRoute(handler) && handler.needs === 'open')
      return { identity: clientCertificateIdentity(request) ?? ANONYMOUS_IDENTITY };
    if (registry.webhook !== undefined && isImpersonating(request))
      return withWebhookAuthorization(registry, () => authenticateRequest(registry, request)).catch(strange);
    const known = authenticateRequest(registry, request);
    return known instanceof Promise ? known.catch(strange) : known;
  } catch (stranger) {
    return strange(stranger);
  }
}

/** Responds with an error. Returns true if the error is a bug in our code. */
function refuse({ options, loggedAtMs }: GateState, exchange: ApiExchange, error: unknown): boolean {
  const refusal = toApiError(error, options.outage);
  const isMistake = !isFault(error);
  const nowMs = options.clock.monotonicMs();
  const isNews = (): boolean => nowMs - (loggedAtMs.get(refusal.message) ?? -Infinity) >= LOG_AGAIN_MS;
  // These errors are already reported as cluster problems.
  const isReported = error instanceof WebhookCallError || refusal.reason === 'InsufficientStorage';
  if (refusal.status >= 500 && !isReported && isNews()) {
    loggedAtMs.set(refusal.message, nowMs);
    const { method, url } = exchange.request;
    options.log.warn('a request failed', { method, url, status: refusal.status, error: errorMessageOf(error) });
    if (isMistake && error instanceof Error) options.log.error('this is a mistake of ours', { stack: error.stack });
  }
  if (!exchange.answered) {
    exchange.sendError(refusal);
    return isMistake;
  }
  // The head has already been sent, so only aborting the connection tells the client that the response is incomplete.
  if (!exchange.response.closed) exchange.response.abort(refusal.message);
  return isMistake;
}

function tooMany(): ApiError {
  return new ApiError(429, 'TooManyRequests', 'Too many requests, please try again later.', {
    details: { retryAfterSeconds: NOT_READY_RETRY_AFTER_SECONDS },
  });
}
