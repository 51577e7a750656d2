/** What the gate gives its pipelines: the parts that all requests share, and the request as far as it is known. */
import type { BoundedCache } from '#src/base/bounded-cache.ts';
import type { FairEventLoopQueue } from '#src/base/fair-turns.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { ApiAuditor, AuditOptions, RequestAuditRecord } from '../audit/audit.ts';
import type { RequestDeadlines } from '../deadlines.ts';
import type { PriorityAndFairness } from '../fairness/fairness.ts';
import type { LargeWriteLimiter } from '../fairness/large-writes.ts';
import type { RequestLoadTracker } from '../fairness/request-load.ts';
import type { BodyReader } from '../intake.ts';
import type { RequestInfo } from '../request-info.ts';
import type { RequestMetrics } from '../request-metrics.ts';
import type { ApiRequestTarget } from '../request-path.ts';
import type { GateCaller } from './caller.ts';
import type { InFlightRequests } from './in-flight.ts';

export interface ApiRequestGateOptions {
  registry: Registry;
  clock: Clock;
  log: Log;
  metrics: Metrics;
  audit?: AuditOptions | undefined;
  /** Returns the human-readable reason why the cluster has no leader; undefined if it has one. */
  outage?: (() => string | undefined) | undefined;
}

export interface GateContext {
  options: ApiRequestGateOptions;
  fairness: PriorityAndFairness;
  largeWrites: LargeWriteLimiter;
  /** Limits how many requests start in one event-loop turn, which priority-and-fairness seats do not. */
  eventLoopQueue: FairEventLoopQueue;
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
  inFlight: InFlightRequests;
}

/** A request that the gate has parsed and tried to authenticate. It is not authorized yet. */
export interface IncomingRequest {
  request: HttpRequest;
  response: HttpResponse;
  target: ApiRequestTarget;
  caller: GateCaller;
  info: RequestInfo;
  auditRecord: RequestAuditRecord | undefined;
  /** For a linearizable read: the quorum read, which is already under way. */
  quorumRead: Promise<number> | undefined;
}
