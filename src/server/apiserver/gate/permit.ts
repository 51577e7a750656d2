/** Which limiters apply to a request to the Kubernetes API, and what it holds of each. api-requests.ts has their order. */
import { ApiError } from '#src/api/api-error.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { isAggregatedRoute } from '../aggregated.ts';
import { API_BODY_BYTES_MAX } from '../body.ts';
import type { ApiExchange } from '../exchange.ts';
import type { FairnessSeat } from '../fairness/fairness.ts';
import { LARGE_WRITE_BYTES, withLargeBodyAdmission } from '../fairness/large-writes.ts';
import { bytesOfRequest, estimateRequestSeats, requestSeatsForBytes } from '../fairness/width.ts';
import { durationQueryParamMs } from '../query.ts';
import type { RequestInfo } from '../request-info.ts';
import type { ApiRequestTarget } from '../request-path.ts';
import type { GateContext } from './context.ts';
import { tooManyRequestsError } from './in-flight.ts';

/** A request that has no response after this time gets 504, as in Kubernetes after 60 s. */
export const REQUEST_DEADLINE_MS = 60_000;

const WRITES: ReadonlySet<string> = new Set(['create', 'update', 'patch', 'delete']);

export class RequestPermit {
  readonly #gate: GateContext;
  readonly #exchange: ApiExchange;
  readonly #info: RequestInfo;
  #hasEntered = false;
  /** False for non-resource paths, and for requests that are passed on to another server. */
  #isServedHere = false;
  #isWrite = false;
  #bytes = 0;
  #deadline: Timer | undefined;
  /** The admission of a large write. It may still be pending when a body of unknown length has failed. */
  #largeWrite: Promise<() => void> | undefined;
  #seat: FairnessSeat | undefined;

  constructor(gate: GateContext, exchange: ApiExchange, info: RequestInfo) {
    this.#gate = gate;
    this.#exchange = exchange;
    this.#info = info;
  }

  /** Counts the request as in progress, and starts its deadline. @throws ApiError 400, 429; API_ENDS. */
  enter(): void {
    const { inFlight } = this.#gate;
    if (this.#info.longRunning && inFlight.isFull) throw tooManyRequestsError();
    if (inFlight.isDraining) throw new KontikiError('API_ENDS', 'this server ends; another one answers', 'elsewhere');
    if (!this.#info.longRunning) this.#deadline = armDeadline(this.#gate, this.#exchange);
    inFlight.add(this.#info);
    this.#hasEntered = true;
  }

  /** Estimates the size, on which the limits below depend, and adds it to the user's load. */
  estimateSize({ route }: ApiRequestTarget): void {
    const { registry } = this.#gate.options;
    const info = this.#info;
    this.#isServedHere = info.isResource && info.subresource !== 'proxy' && !isAggregatedRoute(registry, route);
    if (!this.#isServedHere) return;
    this.#isWrite = WRITES.has(info.verb) && !info.longRunning;
    this.#bytes = bytesOf(registry, this.#exchange, info);
    this.#gate.load.note(this.#exchange.identity.user, info, this.#bytes);
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Returns a promise if the write is known to be large. A body of unknown length waits once it has proved large. */
  reserveLargeWrite(): Promise<unknown> | undefined {
    if (!this.#isWrite) return undefined;
    if (this.#bytes >= LARGE_WRITE_BYTES) return this.#admitLargeWrite(this.#bytes);
    const exchange = this.#exchange;
    if (exchange.request.headers['content-length'] === undefined)
      exchange.request = withLargeBodyAdmission(exchange.request, this.#admitLargeWrite.bind(this, API_BODY_BYTES_MAX));
    return undefined;
  }

  #admitLargeWrite(bytes: number): Promise<unknown> {
    const { identity, waits } = this.#exchange;
    this.#largeWrite ??= this.#gate.largeWrites.admit(identity.user, bytes, waits);
    return waits?.during(this.#largeWrite) ?? this.#largeWrite;
  }

  get isSmallWrite(): boolean {
    return this.#isWrite && this.#largeWrite === undefined;
  }

  /** Administrators bypass the limits on buffered request bodies, so other users' uploads cannot lock them out. */
  get hasBodyLimit(): boolean {
    return this.#isServedHere && !this.#exchange.identity.groups.includes('system:masters');
  }

  /** A watch occupies its priority-and-fairness seat only while it starts; other streams need no seat. */
  get needsSeat(): boolean {
    return !this.#info.longRunning || this.#info.verb === 'watch';
  }

  queueForSeat(): Promise<FairnessSeat> {
    const { identity, waits, query } = this.#exchange;
    const count = (): number | undefined => storedCount(this.#gate.options.registry, this.#info);
    const width = (): number =>
      Math.max(estimateRequestSeats(this.#info, query, count), requestSeatsForBytes(this.#bytes));
    const admitted = this.#gate.fairness.admit(identity, this.#info, width);
    return waits?.during(admitted) ?? admitted;
  }

  holdSeat(seat: FairnessSeat): void {
    this.#seat = seat;
    this.#exchange.add(seat.headers);
    if (this.#info.longRunning) this.#exchange.onHead = () => seat.release();
  }

  /**
   * Returns a promise if the request must wait for a later event-loop turn. The resource is part of the fairness key,
   * so that an operator's hot loop does not delay the renewal of its own Lease.
   */
  queueForTurn(): Promise<void> | undefined {
    return this.#gate.eventLoopQueue.enter(`${this.#exchange.identity.user} ${this.#info.resource}`);
  }

  /** Gives back whatever the request has taken so far. */
  release(): void {
    this.#deadline?.cancel();
    this.#seat?.release();
    this.#largeWrite?.then(
      (release) => release(),
      () => undefined, // A large write that was refused has reserved no bytes, so there is nothing to release.
    );
    if (this.#hasEntered) this.#gate.inFlight.remove(this.#info);
  }
}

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

/**
 * Returns the number of objects in the collection, from the local state; undefined if the kind is aggregated or
 * unknown.
 */
function storedCount(registry: Registry, { group, version, resource, namespace }: RequestInfo): number | undefined {
  const kind = registry.kinds.find({ group, version, resource });
  return kind === undefined ? undefined : registry.countOf(kind, namespace === '' ? undefined : namespace);
}

/** Starts the request's deadline, which `?timeout=` may shorten. @throws ApiError 400. */
function armDeadline({ options, deadlines }: GateContext, exchange: ApiExchange): Timer {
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
