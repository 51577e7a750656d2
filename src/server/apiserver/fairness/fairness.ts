/**
 * API Priority and Fairness: decides when a request is served. Every request belongs to a flow of a FlowSchema, which names a
 * priority level. A level has seats, lends idle ones, and makes requests wait in fair queues or refuses them with 429.
 * Components inside the node (controllers, scheduler, kubelet) and the links between nodes do not pass through here.
 * Read next: configuration.ts (the data), queue-set.ts.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Identity } from '#src/client/client.ts';
import type { Metric, Metrics, MetricSeries } from '#src/base/metrics.ts';
import type { RequestInfo } from '../request-info.ts';
import { classifyRequestFlow, type RequestFlow, sortFlowSchemas } from './classify.ts';
import {
  CATCH_ALL_PRIORITY_LEVEL_NAME,
  EXEMPT_PRIORITY_LEVEL_NAME,
  type FlowControlConfiguration,
  type FlowSchemaConfig,
  type PriorityLevel,
  SUGGESTED_FLOW_CONFIGURATION,
} from './configuration.ts';
import { type QueuedFlowRequest, QueueSet } from './queue-set.ts';
import { REQUEST_SEATS_FRACTION_MAX } from './width.ts';

/** Seats of all levels together: --max-requests-inflight 400 and --max-mutating-requests-inflight 200 of Kubernetes. */
export const FAIRNESS_SEATS_TOTAL = 600;
/**
 * The longest time that a request waits for a seat before it is rejected: a quarter of its deadline, as in Kubernetes.
 */
export const FAIRNESS_QUEUE_WAIT_MS_MAX = 15_000;
export const FAIRNESS_RETRY_AFTER_SECONDS = 1;
/**
 * The maximum number of concurrent administrator requests. They skip the queues, but still need memory. Health checks
 * are exempt from this limit.
 */
export const EXEMPT_REQUESTS_MAX = 600;
/** The maximum number of queued requests across all levels, since each needs some memory. */
export const QUEUED_REQUESTS_MAX = 5_000;

export interface FairnessSeat {
  headers: Record<string, string>;
  schema: string;
  level: string;
  /** Releases the seats; safe to call twice. */
  release(): void;
}

export interface PriorityLevelView {
  name: string;
  exempt: boolean;
  nominalSeats: number;
  /** The number of seats in use. */
  executing: number;
  /** The number of waiting requests. */
  waiting: number;
}

export interface PriorityAndFairness {
  /**
   * Waits for a seat. `width` returns the number of seats that the request needs, capped at a fraction of its level's
   * seats (`REQUEST_SEATS_FRACTION_MAX`). @throws ApiError 429 if the queue is full or the wait is too long.
   */
  admit(identity: Identity, info: RequestInfo, width?: () => number): Promise<FairnessSeat>;
  /**
   * Returns a seat at once for an exempt request, such as an administrator's; undefined if the request must go through
   * `admit`.
   */
  exempt(identity: Identity, info: RequestInfo): FairnessSeat | undefined;
  /** Replaces the configuration, adding the mandatory objects. Queued and running requests stay in their level. */
  configure(configuration: FlowControlConfiguration): void;
  levels(): PriorityLevelView[];
}

/** The built-in schema for health checks. */
const PROBES = 'probes';

interface Level {
  config: PriorityLevel;
  nominal: number;
  lendable: number;
  borrowMax: number;
  /** The number of seats in use; in an exempt level the number of requests. */
  executing: number;
  queues: QueueSet | undefined;
  /** The counters of dispatched requests, keyed by schema. */
  dispatched: Map<string, MetricSeries>;
}

interface Meters {
  remove: Metric['remove'];
  dispatched: ReturnType<Metrics['counter']>;
  rejected: ReturnType<Metrics['counter']>;
  waited: ReturnType<Metrics['histogram']>;
  width: ReturnType<Metrics['histogram']>;
}

export function createPriorityAndFairness(setup: {
  clock: Clock;
  metrics: Metrics;
  seats?: number;
}): PriorityAndFairness {
  return new Admission(setup);
}

class Admission implements PriorityAndFairness {
  readonly #clock: Clock;
  readonly #meters: Meters;
  readonly #seats: number;
  #schemas: FlowSchemaConfig[] = [];
  #levels = new Map<string, Level>();
  #classified: { info: RequestInfo; flow: RequestFlow | undefined } | undefined;

  constructor({ clock, metrics, seats }: { clock: Clock; metrics: Metrics; seats?: number }) {
    this.#clock = clock;
    this.#seats = seats ?? FAIRNESS_SEATS_TOTAL;
    this.#meters = metersOf(metrics, () => this.levels());
    this.configure(SUGGESTED_FLOW_CONFIGURATION);
  }

  configure(given: FlowControlConfiguration): void {
    const configuration = withMandatory(given);
    const limited = configuration.priorityLevels.filter((level) => level.limited !== undefined);
    const shares = limited.reduce((sum, level) => sum + (level.limited?.nominalConcurrencyShares ?? 0), 0);
    const before = this.#levels;
    this.#levels = new Map();
    for (const config of configuration.priorityLevels) {
      const share = config.limited?.nominalConcurrencyShares ?? 0;
      const nominal = shares === 0 ? 0 : Math.ceil((this.#seats * share) / shares);
      const percent = config.limited?.borrowingLimitPercent;
      const sizes = {
        config,
        nominal,
        lendable: Math.round((nominal * (config.limited?.lendablePercent ?? 0)) / 100),
        borrowMax: percent === undefined ? this.#seats : Math.round((nominal * percent) / 100),
      };
      const known = before.get(config.name);
      const sameQueues = known !== undefined && sameQueuing(known.config, config);
      const queuing = config.limited?.queuing;
      if (known !== undefined && sameQueues) this.#levels.set(config.name, Object.assign(known, sizes));
      else {
        const queues = queuing === undefined ? undefined : new QueueSet(queuing);
        this.#levels.set(config.name, { ...sizes, executing: 0, queues, dispatched: new Map() });
      }
    }
    this.#schemas = sortFlowSchemas(
      configuration.flowSchemas.filter((schema) => this.#levels.has(schema.priorityLevel)),
    );
    const schemas = new Set(this.#schemas.map(({ name }) => name));
    this.#meters.remove(
      ({ priority_level: level = '', flow_schema: schema }) =>
        !this.#levels.has(level) || (schema !== undefined && !schemas.has(schema)),
    );
    for (const level of this.#levels.values()) level.dispatched.clear();
    this.#serveAll();
  }

  levels(): PriorityLevelView[] {
    return [...this.#levels.values()].map(({ config, nominal, executing, queues }) => ({
      name: config.name,
      exempt: config.limited === undefined,
      nominalSeats: nominal,
      executing,
      waiting: queues?.length ?? 0,
    }));
  }

  exempt(identity: Identity, info: RequestInfo): FairnessSeat | undefined {
    const flow = classifyRequestFlow(this.#schemas, identity, info);
    this.#classified = { info, flow };
    const level = flow && this.#levels.get(flow.schema.priorityLevel);
    if (level === undefined || level.config.limited !== undefined || level.executing >= EXEMPT_REQUESTS_MAX)
      return undefined;
    return this.#seat(level, flow!.schema, 1, () => undefined);
  }

  /** Classifies a request, reusing the last result, since `exempt` has often just classified the same request. */
  #flowOf(identity: Identity, info: RequestInfo): RequestFlow | undefined {
    const last = this.#classified;
    this.#classified = undefined;
    return last?.info === info ? last.flow : classifyRequestFlow(this.#schemas, identity, info);
  }

  async admit(identity: Identity, info: RequestInfo, asked: () => number = () => 1): Promise<FairnessSeat> {
    const flow = this.#flowOf(identity, info);
    const level = this.#levels.get(flow?.schema.priorityLevel ?? CATCH_ALL_PRIORITY_LEVEL_NAME);
    if (flow === undefined || level === undefined) throw tooManyRequestsError();
    const { schema } = flow;
    if (level.config.limited === undefined && level.executing >= EXEMPT_REQUESTS_MAX && isCapped(schema, info)) {
      this.#meters.rejected.add(labelsOf(level, schema, 'concurrency-limit'));
      throw tooManyRequestsError();
    }
    if (level.config.limited === undefined) return this.#seat(level, schema, 1, () => undefined);
    const width = Math.max(1, Math.min(asked(), Math.ceil(level.nominal * REQUEST_SEATS_FRACTION_MAX)));
    this.#meters.width.observe(labelsOf(level, schema), width);
    if (level.queues === undefined && this.#hasSeats(level, width)) {
      return this.#seat(level, schema, width, () => undefined);
    }
    if (level.queues === undefined) {
      this.#meters.rejected.add(labelsOf(level, schema, 'concurrency-limit'));
      throw tooManyRequestsError();
    }
    return await this.#queue(level, schema, {
      queues: level.queues,
      flow: `${schema.name}\n${flow.distinguisher}`,
      width,
    });
  }

  /** Every limited request passes through a queue, even if it leaves at once, so that the usage of its flow is counted. */
  #queue(
    level: Level,
    schema: FlowSchemaConfig,
    { queues, flow, width }: { queues: QueueSet; flow: string; width: number },
  ): Promise<FairnessSeat> {
    return new Promise((resolve, reject) => {
      let timer: Timer | undefined;
      let isWaiting = true;
      const sinceMs = this.#clock.monotonicMs();
      const refuse = (reason: string) => {
        this.#meters.rejected.add(labelsOf(level, schema, reason));
        reject(tooManyRequestsError());
      };
      const request: QueuedFlowRequest = {
        flow,
        width,
        sinceMs,
        dispatch: (done) => {
          isWaiting = false;
          timer?.cancel();
          const waitedMs = this.#clock.monotonicMs() - sinceMs;
          this.#meters.waited.observe({ ...labelsOf(level, schema), execute: 'true' }, waitedMs / 1000);
          resolve(this.#seat(level, schema, width, () => done(this.#clock.monotonicMs())));
        },
      };
      let waiting = 0;
      for (const one of this.#levels.values()) waiting += one.queues?.length ?? 0;
      if (waiting >= QUEUED_REQUESTS_MAX || !queues.enqueue(request, sinceMs)) {
        refuse('queue-full');
        return;
      }
      this.#serve(level);
      // Most requests leave the queue at once.
      if (!isWaiting) return;
      timer = this.#clock.after(FAIRNESS_QUEUE_WAIT_MS_MAX, () => {
        if (queues.remove(request, this.#clock.monotonicMs())) refuse('time-out');
      });
    });
  }

  #seat(level: Level, schema: FlowSchemaConfig, width: number, done: () => void): FairnessSeat {
    level.executing += width;
    let dispatched = level.dispatched.get(schema.name);
    if (dispatched === undefined)
      level.dispatched.set(schema.name, (dispatched = this.#meters.dispatched.of(labelsOf(level, schema))));
    dispatched.add();
    let over = false;
    return {
      schema: schema.name,
      level: level.config.name,
      headers: {
        'x-kubernetes-pf-flowschema-uid': schema.uid,
        'x-kubernetes-pf-prioritylevel-uid': level.config.uid,
      },
      release: () => {
        if (over) return;
        over = true;
        level.executing -= width;
        done();
        this.#serve(level);
        // All priority levels are checked for requests to dispatch, because any level may borrow a freed seat.
        this.#serveAll();
      },
    };
  }

  #serveAll(): void {
    for (const level of this.#levels.values()) this.#serve(level);
  }

  #serve(level: Level): void {
    const { queues } = level;
    if (queues === undefined) return;
    const hasRoom = (width: number): boolean => this.#hasSeats(level, width);
    while (queues.length > 0 && queues.dispatchNext(this.#clock.monotonicMs(), hasRoom));
  }

  /**
   * Whether a priority level has free seats for a request. A level can always use its non-lendable seats. It can use
   * its other nominal seats while any are free, and borrow more while other levels have idle lendable seats.
   */
  #hasSeats(level: Level, width: number): boolean {
    const executing = level.executing + width;
    if (executing <= level.nominal - level.lendable) return true;
    let total = width;
    let borrowed = 0;
    let idle = 0;
    for (const other of this.#levels.values()) {
      if (other.config.limited === undefined) continue;
      total += other.executing;
      if (other === level) continue;
      borrowed += Math.max(0, other.executing - other.nominal);
      // Seats that another priority level needs for its queued requests do not count as idle, because that level could
      // not get them back from a flooded borrower.
      const wanted = other.executing + (other.queues?.waitingSeats ?? 0);
      idle += Math.max(0, Math.min(other.lendable, other.nominal - wanted));
    }
    if (total > this.#seats) return false;
    const above = executing - level.nominal;
    return above <= 0 || (above <= level.borrowMax && borrowed + above <= idle);
  }
}

/**
 * Whether an exempt request counts toward `EXEMPT_REQUESTS_MAX`. Health checks must pass during a flood, and watches have their
 * own limit.
 */
function isCapped(schema: FlowSchemaConfig, info: RequestInfo): boolean {
  return schema.name !== PROBES && !info.longRunning;
}

function sameQueuing(a: PriorityLevel, b: PriorityLevel): boolean {
  return JSON.stringify(a.limited?.queuing) === JSON.stringify(b.limited?.queuing);
}

/** The levels exempt and catch-all always exist with fixed values (mandatory objects of Kubernetes). */
function withMandatory(given: FlowControlConfiguration): FlowControlConfiguration {
  const names = [EXEMPT_PRIORITY_LEVEL_NAME, CATCH_ALL_PRIORITY_LEVEL_NAME];
  const mandatory = <T extends { name: string }>(all: T[], own: T[]): T[] => [
    ...all.filter(({ name }) => !names.includes(name)),
    ...own
      .filter(({ name }) => names.includes(name))
      .map((one) => ({ ...one, uid: uidOf(all, one.name) ?? (one as { uid?: string }).uid })),
  ];
  return {
    priorityLevels: mandatory(given.priorityLevels, SUGGESTED_FLOW_CONFIGURATION.priorityLevels),
    flowSchemas: mandatory(given.flowSchemas, SUGGESTED_FLOW_CONFIGURATION.flowSchemas),
  };
}

function uidOf(all: readonly { name: string }[], wanted: string): string | undefined {
  return (all.find(({ name }) => name === wanted) as { uid?: string } | undefined)?.uid;
}

function labelsOf(level: Level, schema: FlowSchemaConfig, reason?: string): Record<string, string> {
  const labels = { priority_level: level.config.name, flow_schema: schema.name };
  return reason === undefined ? labels : { ...labels, reason };
}

function metersOf(metrics: Metrics, levels: () => PriorityLevelView[]): Meters {
  const both = ['priority_level', 'flow_schema'];
  const gauge = (name: string, help: string) =>
    metrics.gauge(`apiserver_flowcontrol_${name}`, help, ['priority_level']);
  const executing = gauge('current_executing_seats', 'Seats occupied by requests that are being worked on');
  const waiting = gauge('current_inqueue_requests', 'Requests that wait in the queues of a priority level');
  const nominal = gauge('nominal_limit_seats', 'Seats a priority level has by its shares');
  metrics.onCollect(() => {
    for (const level of levels()) {
      executing.set({ priority_level: level.name }, level.executing);
      waiting.set({ priority_level: level.name }, level.waiting);
      nominal.set({ priority_level: level.name }, level.nominalSeats);
    }
  });
  const meters = {
    dispatched: metrics.counter(
      'apiserver_flowcontrol_dispatched_requests_total',
      'Requests that were given a seat',
      both,
    ),
    rejected: metrics.counter('apiserver_flowcontrol_rejected_requests_total', 'Requests that were refused', [
      ...both,
      'reason',
    ]),
    waited: metrics.histogram(
      'apiserver_flowcontrol_request_wait_duration_seconds',
      'Time a request waited in its queue',
      [...both, 'execute'],
      [0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30],
    ),
    width: metrics.histogram(
      'apiserver_flowcontrol_work_estimated_seats',
      'Seats that requests were estimated to take',
      both,
      [1, 2, 4, 10],
    ),
  };
  const all = [executing, waiting, nominal, ...Object.values(meters)];
  return { ...meters, remove: (isGone) => all.forEach((metric) => metric.remove(isGone)) };
}

export function tooManyRequestsError(): ApiError {
  return new ApiError(429, 'TooManyRequests', 'too many requests, please try again later', {
    details: { retryAfterSeconds: FAIRNESS_RETRY_AFTER_SECONDS },
  });
}
