/**
 * The gate that every request to one of a node's ports passes through: it authenticates, waits for a
 * priority-and-fairness seat, authorizes and audits. Behind it are the route tables (route.ts) and the Kubernetes API.
 * No handler can be reached in any other way.
 * Read next: gate/requests.ts, which leads to gate/api-requests.ts or gate/route-requests.ts; gate/upgrade-requests.ts.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { FairEventLoopQueue } from '#src/base/fair-turns.ts';
import type { HttpRequest, HttpResponse, HttpUpgrade } from '#src/base/ports/http.ts';
import { createApiAuditor } from './audit/audit.ts';
import { RequestDeadlines } from './deadlines.ts';
import { createPriorityAndFairness, type PriorityAndFairness } from './fairness/fairness.ts';
import { LargeWriteLimiter } from './fairness/large-writes.ts';
import { RequestLoadTracker } from './fairness/request-load.ts';
import type { ApiRequestGateOptions, GateContext } from './gate/context.ts';
import { LOG_AGAIN_MS } from './gate/failures.ts';
import type { KubernetesApi, GateHandler } from './gate/handler.ts';
import { InFlightRequests } from './gate/in-flight.ts';
import { REQUEST_DEADLINE_MS } from './gate/permit.ts';
import { serveRequest } from './gate/requests.ts';
import { serveUpgrade } from './gate/upgrade-requests.ts';
import { BodyReader } from './intake.ts';
import { createRequestMetrics } from './request-metrics.ts';
import { findRoute, type NodeHttpRoute } from './route.ts';
import { pathNotFoundError } from './status.ts';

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

/**
 * The maximum number of waiting requests resumed per event-loop turn. It exceeds the number of even the cheapest
 * requests that fit into one time slice.
 */
const RESUMED_PER_TURN_MAX = 64;

const isKubernetesPath = (url: string): boolean => url.startsWith('/api/') || url.startsWith('/apis/');

const NO_ROUTE: NodeHttpRoute = {
  method: '*',
  path: '*',
  needs: 'signed-in',
  answer: () => Promise.reject(pathNotFoundError()),
};

export function createApiRequestGate(options: ApiRequestGateOptions): ApiRequestGate {
  const { clock, metrics, registry } = options;
  const gate: GateContext = {
    options,
    fairness: createPriorityAndFairness({ clock, metrics }),
    largeWrites: new LargeWriteLimiter(clock),
    eventLoopQueue: new FairEventLoopQueue(clock, RESUMED_PER_TURN_MAX),
    load: new RequestLoadTracker(clock),
    deadlines: new RequestDeadlines(clock, REQUEST_DEADLINE_MS),
    bodyReader: new BodyReader(),
    requests: createRequestMetrics({ metrics, clock, countOf: (kind) => registry.countOf(kind) }),
    audit: options.audit === undefined ? undefined : createApiAuditor({ ...options.audit, clock, metrics }),
    loggedAtMs: new BoundedCache({ bytesMax: MIB, idle: { clock, ms: LOG_AGAIN_MS } }),
    inFlight: new InFlightRequests(),
  };
  return {
    fairness: gate.fairness,
    culprit: () => gate.load.culprit(),
    port(routes, api) {
      const handlerOf = (request: HttpRequest): GateHandler =>
        api !== undefined && isKubernetesPath(request.url) ? api : (findRoute(routes, request) ?? api ?? NO_ROUTE);
      return {
        handle: (request, response) => void serveRequest(gate, handlerOf(request), request, response),
        upgrade: (upgrade) => void serveUpgrade(gate, handlerOf(upgrade.request), upgrade),
      };
    },
    settle: () => gate.inFlight.drain(),
  };
}
