/**
 * Forwards one request to a Pod, and its response back. The request's body is buffered first, if its route allows that. All
 * else is streamed from socket to socket, with backpressure from the slower side.
 * A request is retried only if no Pod can have acted on it, or if it is idempotent.
 */
import { bodyTooLargeReply, requestBodyBytesMaxOf } from '#src/network/ingress/body-limit.ts';
import type { HttpHeaderField, OutgoingHeaderFields } from '#src/network/ingress/head.ts';
import type { IngressRoute, RouteRetryPolicy } from '#src/network/ingress/route.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { replyToException, sendLocalReply } from './answers.ts';
import type { ConnectionOrigin, ProxyExchange, ProxyRequest, ProxyResponseHead } from './downstream.ts';
import type { PodBalancer, PodBalancerChoice } from './balance.ts';
import { BufferedBody } from './buffered-body.ts';
import { CLIENT_LEFT, CLIENT_STALLED } from './client-deadlines.ts';
import { TOO_MANY_BYTES } from './client-quotas.ts';
import { type ExchangeWait, timeoutMsOf } from './exchange-timeouts.ts';
import type { ForwardRequestOptions, ProxyForwardOutcome } from './forward-order.ts';
import type { MirroredRequest, RequestMirror } from './mirrored-requests.ts';
import {
  coarseClock,
  PROXY_TICK_MS,
  type UpstreamEvents,
  type UpstreamLink,
  type UpstreamPodRequest,
} from './pod-link.ts';
import { applyRequestHeaderChange } from './pod-request.ts';
import type { PodConnectionPool } from './pods.ts';
import { HTTP2_STREAM_WINDOW_BYTES } from './protocol-options.ts';
import { isRedirectLoop } from './redirects.ts';
import type { ArraySet, ArraySetMember } from './array-set.ts';
import type { SpoolSpace } from './spool-space.ts';
import { forwardedResponseHead, localReplyFields } from './response-fields.ts';

/** The default retry policy: try another Pod after a connection error, but not after a timeout. */
const RETRY_DEFAULT: RouteRetryPolicy = { retriesMax: 3, onError: true, onTimeout: false, statuses: [] };
const NONE: readonly string[] = [];
/** Requests with these methods have the same effect however often they are sent (RFC 9110 §9.2.2). */
const IDEMPOTENT = new Set(['GET', 'HEAD', 'OPTIONS', 'PUT', 'DELETE', 'TRACE']);
/** Up to this size, the body is retained until the Pod responds, so that it can be sent again. */
const REPEATED_BYTES_MAX = 65_536;
/**
 * How long a body is buffered before it is treated as a stream. Gateway routes have no field that turns buffering off.
 */
const HELD_MS_MAX = 5000;
/** The maximum number of informational responses that are forwarded for one request. */
const INFORMED_MAX = 16;
/** The time that a Pod gets to close a WebSocket or other tunnel after its client has closed it. */
const FAREWELL_MS_MAX = 5000;
/** A Pod that has not accepted the connection after this long is used only for requests that have no other Pod. */
const SLOW_CONNECT_MS = 1000;
/** A client that leaves a page after so long without a byte has given up on it. */
const STALLED_MS = 5000;

/** The most bytes that the proxy holds from a Pod that it has paused: full queues, and the window of HTTP/2. */
const heldBytesFromPod = (isHttp2: boolean): number => 256 * 1024 + (isHttp2 ? HTTP2_STREAM_WINDOW_BYTES : 0);
/** What waits in the queue to a Pod that takes no more of a body. */
const QUEUED_FOR_POD_BYTES = 64 * 1024;

export interface ProxyForwardContext {
  pods: PodConnectionPool;
  balancer: PodBalancer;
  copies: RequestMirror;
  spool: SpoolSpace;
  under: ArraySet<ForwardedExchange>;
  /** Returns the route that a request would get from the newest table. */
  routeNow: (request: ProxyRequest, origin: ConnectionOrigin) => IngressRoute | undefined;
  /** A WebSocket has its outcome only when it closes, which can be days after it has shown that its site works. */
  noteTunnel: (opened: ProxyForwardOutcome & Pick<ForwardRequestOptions, 'request' | 'route'>) => void;
}

export class ForwardedExchange implements ProxyExchange, UpstreamEvents, ArraySetMember {
  position = 0;
  readonly method: string;
  readonly #ground: ProxyForwardContext;
  #order: ForwardRequestOptions;
  readonly #bodyBytesMax: number;
  /** The names of the Pods that did not accept the connection. */
  #tried: readonly string[] = NONE;
  #retries = 0;
  #choice: PodBalancerChoice | undefined;
  #link: UpstreamLink | undefined;
  /**
   * The state of the exchange. In `holding`, no Pod has been contacted yet, because the body is being buffered.
   */
  #state: 'holding' | 'sending' | 'answering' | 'tunnel' | 'over' = 'sending';
  /** The body, from the first slice that is buffered until the last of those has gone to the Pod. */
  #buffered: BufferedBody | undefined;
  /** The balancer when buffering began. Each change of the table makes a new one. */
  #balancerAtHold: PodBalancer | undefined;
  /** The request body so far, kept for the Pod that accepts the connection, and for a retry on another Pod. */
  #held: Buffer[] = [];
  /** True if `#held` has the whole body so far and no response has begun. */
  #mayRepeat = true;
  /** Whether the client has sent its whole body, of which a part may still be in `#buffered`. */
  #hasWholeBody = false;
  #isBodyDone: boolean;
  #trailers: readonly HttpHeaderField[] | undefined;
  #wasSent = false;
  #sinceMs = coarseClock.nowMs;
  #outcome: ProxyForwardOutcome = { status: 0, pool: '', endpoint: '', bytesIn: 0, bytesOut: 0 };
  #copies: MirroredRequest[] | undefined;
  /** The request for the Pod. */
  #sent: UpstreamPodRequest;
  #informed = 0;
  #answer: ProxyResponseHead | undefined;
  /** True while the Pod is not read, because the client's queue is full. */
  #waitsForClient = false;
  /** True while the body is not read, because the Pod does not take it. */
  #waitsForPod = false;
  /**
   * True if a slow Pod was abandoned only because other Pods are ready. If they all refuse, the slow Pod may be tried
   * again.
   */
  #isHasty = false;
  #requestTimer: NodeJS.Timeout | undefined;
  #tryTimer: NodeJS.Timeout | undefined;

  constructor(ground: ProxyForwardContext, order: ForwardRequestOptions) {
    this.#ground = ground;
    this.#order = order;
    this.method = order.request.method;
    this.#isBodyDone = order.request.length === 0;
    this.#bodyBytesMax = requestBodyBytesMaxOf(order.route);
    this.#sent = order.sent;
    ground.under.add(this);
    const { requestTimeoutMs } = order.route.handling;
    if (requestTimeoutMs !== undefined && requestTimeoutMs > 0) {
      const leftMs = Math.max(0, order.beganMs + requestTimeoutMs - performance.now());
      this.#requestTimer = setTimeout(() => this.#refuse(504, 'the request took too long'), leftMs);
    }
    if (isBuffered(order, ground.balancer)) this.#hold();
    else this.#begin();
  }

  #hold(): void {
    const { downstream, request, route } = this.#order;
    this.#state = 'holding';
    this.#balancerAtHold = this.#ground.balancer;
    const client = { address: downstream.origin.address, mayUseDisk: route.listener === undefined };
    this.#buffered = new BufferedBody(this.#ground.spool, client, {
      drained: () => downstream.resume(),
      full: () => this.#letGo(request.length),
      slice: (slice) => this.#pass(slice),
      failed: (why) => this.#refuse(500, `the buffered body cannot be read: ${why}`),
      replayed: () => {
        this.#buffered = undefined;
        if (this.#hasWholeBody) this.bodyDone(this.#trailers);
        else downstream.resume();
      },
    });
  }

  #begin(): void {
    const { copies, balancer } = this.#ground;
    const { mirrors } = this.#order.route.handling;
    if (mirrors !== undefined)
      this.#copies = mirrors.flatMap(
        ({ pool, percent }) => (Math.random() * 100 < percent && copies.send(balancer, pool, this.#sent)) || [],
      );
    this.#send(false);
  }

  /** Stops buffering and sends the request to a Pod. `length` is the body's length, if the body has ended. */
  #letGo(length: number | 'chunked'): void {
    this.#state = 'sending';
    this.#sent = { ...this.#sent, length };
    // While the body was buffered, its rule may have moved to another Service, and the old pool may be gone.
    const { request, downstream, route } = this.#order;
    const now =
      this.#ground.balancer === this.#balancerAtHold ? route : this.#ground.routeNow(request, downstream.origin);
    if (now !== route && now !== undefined && isSameRule(now, route))
      this.#order = { ...this.#order, route: { ...route, backends: now.backends } };
    this.#begin();
    this.#buffered?.resume();
  }

  // The following methods are called from the client's side.

  body(slice: Buffer): void {
    if (this.#state === 'over') return;
    this.#sinceMs = coarseClock.nowMs;
    this.#outcome.bytesIn += slice.length;
    if (this.#state !== 'tunnel' && this.#bodyBytesMax > 0 && this.#outcome.bytesIn > this.#bodyBytesMax) {
      const { status, why, text } = bodyTooLargeReply(this.#bodyBytesMax);
      this.#refuse(status, why, text);
      return;
    }
    if (this.#buffered === undefined) this.#pass(slice);
    else if (!this.#buffered.write(slice)) this.#order.downstream.pause();
  }

  /** Sends a slice of the body to the Pod. */
  #pass(slice: Buffer): void {
    this.#sinceMs = coarseClock.nowMs;
    if (this.#copies !== undefined) for (const copy of this.#copies) copy.write(slice);
    if (this.#mayRepeat) this.#held.push(slice);
    const link = this.#link;
    if (link?.isConnected !== true) {
      this.#waitForPod();
      return;
    }
    if (this.#outcome.bytesIn > REPEATED_BYTES_MAX) this.#forget();
    if (!link.write(slice)) this.#waitForPod();
  }

  #waitForPod(): void {
    this.#waitsForPod = true;
    (this.#buffered ?? this.#order.downstream).pause();
  }

  bodyDone(trailers?: readonly HttpHeaderField[]): void {
    this.#hasWholeBody = true;
    this.#trailers = trailers;
    this.#sinceMs = coarseClock.nowMs;
    if (this.#buffered !== undefined) {
      // A disconnect is noticed only on a connection that is being read.
      this.#order.downstream.resume();
      if (this.#state === 'holding') this.#letGo(this.#outcome.bytesIn);
      return;
    }
    this.#isBodyDone = true;
    if (this.#copies !== undefined) for (const copy of this.#copies) copy.end();
    if (this.#link?.isConnected === true) this.#link.end(trailers);
  }

  drained(): void {
    this.#waitsForClient = false;
    this.#sinceMs = coarseClock.nowMs;
    this.#link?.resume();
  }

  gone(): void {
    if (this.#state === 'over') return;
    this.#outcome.status ||= 499;
    if (this.#state === 'answering') this.#outcome.why = `cut: ${CLIENT_LEFT}`;
    if (coarseClock.nowMs - this.#sinceMs >= STALLED_MS) this.#markUnfinished('stalled');
    this.#finish(false);
    this.#order.done(this.#outcome);
  }

  /** Streams of events and the like are silent and end abruptly as a rule. A page has a length, or is HTML. */
  #markUnfinished(how: 'stalled' | 'cut'): void {
    if (this.#state !== 'answering' || this.#waitsForClient || this.#answer === undefined) return;
    const { length, fields } = this.#answer;
    const isHtml = fields.list.some(({ key, value }) => key === 'content-type' && /^text\/html/i.test(value));
    if (typeof length === 'number' || isHtml) this.#outcome.unfinished = how;
  }

  // The following methods are called from the Pod's side.

  connected(): void {
    this.#sinceMs = coarseClock.nowMs;
    const link = this.#link;
    if (link === undefined) return;
    if (this.#choice !== undefined) this.#ground.balancer.met(this.#choice.endpoint);
    let isTaken = true;
    for (const slice of this.#held) isTaken = link.write(slice);
    if (this.#outcome.bytesIn > REPEATED_BYTES_MAX) this.#forget();
    if (this.#order.request.length === 0) return;
    if (this.#isBodyDone) link.end(this.#trailers);
    // Keep reading even after the body, because a disconnect is noticed only on a connection that is being read.
    if (this.#isBodyDone || isTaken) this.podDrained();
  }

  podDrained(): void {
    this.#waitsForPod = false;
    (this.#buffered ?? this.#order.downstream).resume();
  }

  head(given: ProxyResponseHead): void {
    const { status, upgrade } = given;
    this.#sinceMs = coarseClock.nowMs;
    if (this.#retry.statuses.includes(status) && this.#askAnother(`it answered ${status}`)) return;
    clearTimeout(this.#tryTimer);
    const { downstream, request } = this.#order;
    this.#outcome.status = status;
    if (status === 101 && (upgrade === undefined || request.upgrade === undefined)) {
      this.#link?.fail('it changed the protocol without being asked');
      return;
    }
    let answer: ProxyResponseHead;
    try {
      answer = forwardedResponseHead(given, this.#order, this.#choice);
      if (status > 300 && isRedirectLoop(answer, request, downstream.origin)) this.#outcome.isRedirectLoop = true;
      if (status > 300 && status < 400 && request.method === 'GET')
        this.#outcome.location = answer.fields.list.find(({ key }) => key === 'location')?.value;
      // A tunnel passes on bytes as soon as it begins. Otherwise `begin` comes first, since HTTP/2 may refuse the fields.
      if (upgrade === undefined) downstream.begin(answer);
    } catch (error) {
      this.#refuseAfter(error);
      return;
    }
    this.#state = 'answering';
    this.#answer = given;
    this.#forget();
    if (upgrade !== undefined) {
      this.#state = 'tunnel';
      this.#isBodyDone = false;
      clearTimeout(this.#requestTimer);
      this.#ground.noteTunnel({ ...this.#outcome, request, route: this.#order.route });
      this.#link?.openTunnel();
      downstream.begin(answer);
    }
  }

  informed(status: number, fields: OutgoingHeaderFields): void {
    this.#sinceMs = coarseClock.nowMs;
    this.#informed += 1;
    // A 100 is not forwarded, because the proxy itself has answered a client that waited for `100 Continue`.
    try {
      if (status !== 100 && this.#informed <= INFORMED_MAX) this.#order.downstream.inform(status, fields);
    } catch (error) {
      this.#refuseAfter(error);
    }
  }

  slice(slice: Buffer): void {
    this.#sinceMs = coarseClock.nowMs;
    this.#outcome.bytesOut += slice.length;
    if (!this.#order.downstream.write(slice)) this.#waitForClient();
  }

  pausing(): void {
    if (!this.#order.downstream.flush()) this.#waitForClient();
  }

  #waitForClient(): void {
    this.#waitsForClient = true;
    this.#link?.pause();
  }

  done(trailers?: readonly HttpHeaderField[]): void {
    if (this.#state === 'over') return;
    this.#finish(this.#isBodyDone);
    this.#order.downstream.end(trailers, (cutBecause) => {
      if (cutBecause !== undefined) this.#outcome.why = `cut: ${cutBecause}`;
      this.#order.done(this.#outcome);
    });
  }

  failed(why: string): void {
    if (this.#state === 'over') return;
    const link = this.#link;
    if (link?.isConnected === false && this.#choice !== undefined) this.#ground.balancer.missed(this.#choice.endpoint);
    if (this.#retry.onError && this.#mayRetry(link?.isUnseen !== false)) {
      this.#retries += 1;
      // The same Pod may be retried, because a Pod can close a reused connection at any moment, or refuse one request
      // of many, and still serve the next request.
      const mayServeNext = this.#isHasty || (link?.isConnected === true && (link.isUsed || link.isUnseen));
      this.#isHasty = false;
      if (!mayServeNext && this.#choice !== undefined) this.#tried = [...this.#tried, this.#choice.endpoint.name];
      this.#wasSent = true;
      this.#outcome.why = why;
      this.#send(link?.isConnected === true);
      return;
    }
    this.#refuse(502, why);
  }

  /** Counts the bytes that may be waiting in the proxy for either side, and ends the exchange if its client has too many. */
  checkHeldBytes(mayHold: (address: string, bytes: number) => boolean): void {
    const { downstream, route } = this.#order;
    let bytes = 0;
    if (this.#waitsForPod) bytes += QUEUED_FOR_POD_BYTES + downstream.unreadBytes;
    if (this.#waitsForClient) bytes += heldBytesFromPod(this.#ground.balancer.speaksHttp2(route));
    if (bytes > 0 && !mayHold(downstream.origin.address, bytes)) this.#refuse(429, TOO_MANY_BYTES);
  }

  /** Enforces the exchange's timeouts. Called every second. */
  check(nowMs: number): void {
    const wait = this.#wait;
    const isConnecting = wait === 'connect';
    const isTunnel = this.#state === 'tunnel';
    const usualMs = timeoutMsOf(wait, this.#order.route.handling, isTunnel);
    if (this.#waitsForClient) {
      if (nowMs - Math.max(this.#sinceMs, this.#order.downstream.progressMs) > usualMs + PROXY_TICK_MS)
        this.#refuse(504, CLIENT_STALLED);
      return;
    }
    const mostMs = isTunnel && this.#isBodyDone ? FAREWELL_MS_MAX : usualMs;
    if (isConnecting && this.#choice !== undefined && nowMs - this.#sinceMs > SLOW_CONNECT_MS + PROXY_TICK_MS) {
      const { balancer } = this.#ground;
      balancer.missed(this.#choice.endpoint);
      if (this.#retry.onError && this.#mayRetry(true) && balancer.hasOther(this.#choice, this.#tried)) {
        this.#isHasty = true;
        this.#link?.fail('it did not take the connection in time');
        return;
      }
    }
    if (
      this.#state === 'holding' &&
      this.#order.route.listener !== undefined &&
      performance.now() - this.#order.beganMs > HELD_MS_MAX
    )
      this.#letGo('chunked');
    if (nowMs - this.#sinceMs <= mostMs + PROXY_TICK_MS) return;
    if (isConnecting) this.#link?.fail('it did not take the connection in time');
    else if (wait === 'client') this.#refuse(408, 'the client sent no more of its body');
    else if (!this.#retry.onTimeout || !this.#askAnother('it was silent for too long'))
      this.#refuse(504, 'it was silent for too long');
  }

  get #wait(): ExchangeWait {
    // While the client accepts nothing, the Pod is not silent but held back, so a short `proxy-read-timeout` does not apply.
    if (this.#waitsForClient || this.#state === 'holding') return 'client';
    if (this.#link?.isConnected === false) return 'connect';
    if (this.#state !== 'sending') return 'read';
    if (this.#waitsForPod || this.#buffered !== undefined) return 'send';
    // A gRPC client may wait for the Pod before it sends more.
    return this.#isBodyDone || this.#order.route.handling.isGrpc === true ? 'read' : 'client';
  }

  get #retry(): RouteRetryPolicy {
    return this.#order.route.handling.retry ?? RETRY_DEFAULT;
  }

  /** Returns true if the request may be retried. `isUnseen` is true if no Pod can have acted on it. */
  #mayRetry(isUnseen: boolean): boolean {
    const { retriesMax, isForAll, withinMs } = this.#retry;
    const isInTime = withinMs === undefined || performance.now() - this.#order.beganMs < withinMs;
    const isHarmless = isUnseen || isForAll === true || IDEMPOTENT.has(this.method);
    return this.#mayRepeat && isHarmless && isInTime && this.#retries < retriesMax;
  }

  /** Retries on another Pod after a response or a timeout. Returns false if no retry is possible. */
  #askAnother(why: string): boolean {
    const { route, sticky, hashKey } = this.#order;
    const { pauseMs = 0, isForSamePod = false } = this.#retry;
    if (this.#state !== 'sending' || !this.#mayRetry(false)) return false;
    const tried = this.#choice === undefined ? this.#tried : [...this.#tried, this.#choice.endpoint.name];
    const next = this.#ground.balancer.choose(route, sticky, tried, hashKey);
    if ((next === undefined || next === 'broken') && !isForSamePod) return false;
    this.#tried = next === undefined ? NONE : tried;
    this.#retries += 1;
    this.#wasSent = true;
    this.#outcome.why = why;
    clearTimeout(this.#tryTimer);
    const link = this.#link;
    this.#link = undefined;
    link?.release(false);
    if (pauseMs === 0) this.#send(true);
    else this.#tryTimer = setTimeout(() => this.#state === 'sending' && this.#send(true), pauseMs);
    return true;
  }

  #send(isFresh: boolean): void {
    const { request, route, sticky, hashKey } = this.#order;
    const sent = this.#sent;
    const choice = this.#ground.balancer.choose(route, sticky, this.#tried, hashKey);
    if (choice === undefined || choice === 'broken') {
      if (choice === 'broken') this.#refuse(500, 'the route leads nowhere');
      else this.#refuse(this.#wasSent ? 502 : 503, this.#outcome.why ?? 'no Pod is ready');
      return;
    }
    this.#choice = choice;
    this.#sinceMs = coarseClock.nowMs;
    const { pool, endpoint, backend } = choice;
    this.#outcome.pool = pool.name;
    this.#outcome.endpoint = endpoint.name;
    let link: UpstreamLink;
    try {
      link = this.#ground.pods.take(endpoint, pool, route.handling.upstreamHost ?? request.host, isFresh);
    } catch (error) {
      this.#refuse(502, `its certificates cannot be checked: ${errorMessageOf(error)}`);
      return;
    }
    this.#link = link;
    link.caller = this;
    const { tryTimeoutMs } = route.handling;
    if (tryTimeoutMs !== undefined && tryTimeoutMs > 0) {
      clearTimeout(this.#tryTimer);
      const late = 'the Pod took too long';
      this.#tryTimer = setTimeout(() => {
        if (!this.#retry.onTimeout || !this.#askAnother(late)) this.#refuse(504, late);
      }, tryTimeoutMs);
    }
    try {
      link.ask(backend.requestHeaders === undefined ? sent : applyRequestHeaderChange(sent, backend.requestHeaders));
    } catch (error) {
      this.#refuseAfter(error);
      return;
    }
    // Send the buffered slices to this Pod.
    const mayHold = request.length !== 0 && (this.#retries > 0 || this.#held.length > 0 || this.#isBodyDone);
    if (link.isConnected && mayHold) this.connected();
  }

  #forget(): void {
    this.#mayRepeat = false;
    if (this.#held.length > 0) this.#held = [];
  }

  #refuseAfter(error: unknown): void {
    const { status, why, text } = replyToException(error);
    this.#refuse(status, why, text);
  }

  /** Sends an error response if the Pod has not begun to respond; otherwise aborts the response. */
  #refuse(status: number, why: string, text?: string): void {
    if (this.#state === 'over') return;
    const { downstream, request, route, edit, fields } = this.#order;
    const hasBegun = this.#state === 'answering' || this.#state === 'tunnel';
    this.#outcome.why = hasBegun ? `cut: ${why}` : why;
    if (!hasBegun) this.#outcome.status = status;
    else if (status >= 500) this.#markUnfinished('cut');
    this.#finish(false);
    this.#order.done(this.#outcome);
    if (hasBegun) return downstream.break();
    try {
      sendLocalReply(
        downstream,
        request,
        { status, text, fields: localReplyFields({ status, fields }, route, { origin: downstream.origin, edit }) },
        route.handling.isGrpc,
      );
    } catch {
      // The route's own headers are at fault, and the response does without them.
      sendLocalReply(downstream, request, { status, text }, route.handling.isGrpc);
    }
  }

  #finish(mayServe: boolean): void {
    this.#buffered?.close();
    this.#state = 'over';
    this.#ground.under.delete(this);
    clearTimeout(this.#requestTimer);
    clearTimeout(this.#tryTimer);
    if (this.#copies !== undefined && !this.#isBodyDone) for (const copy of this.#copies) copy.drop();
    const link = this.#link;
    this.#link = undefined;
    link?.release(mayServe);
  }
}

const isSameRule = (a: IngressRoute, b: IngressRoute): boolean =>
  JSON.stringify([a.from, a.host, a.path]) === JSON.stringify([b.from, b.host, b.path]);

function isBuffered({ request, route }: ForwardRequestOptions, balancer: PodBalancer): boolean {
  // A Gateway route cannot turn buffering off, so it buffers only what a Pod could not read otherwise.
  if (request.length === 0 || (route.listener !== undefined && request.length !== 'chunked')) return false;
  // An HTTP/2 Pod needs no length, and may respond while the body is still being sent.
  const { isGrpc, isBodyStreamed = balancer.speaksHttp2(route) } = route.handling;
  return isGrpc !== true && !isBodyStreamed;
}
