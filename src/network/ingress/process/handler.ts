/**
 * Handles each request: finds its route, checks whether it may pass, prepares the request for the Pod, and logs the
 * outcome.
 * Read next: ../port-routing.ts (the route), gate.ts, pod-request.ts, forward.ts.
 */
import { randomBytes } from 'node:crypto';
import type { Socket } from 'node:net';
import { HeadFields, type Field } from '#src/network/ingress/head.ts';
import type { Asked, Pattern } from '#src/network/ingress/match.ts';
import { createPlaces, type Place, type Places } from '#src/network/ingress/port-routing.ts';
import { nothingHeld, type Held } from '#src/network/ingress/parts.ts';
import type { Listener, Route } from '#src/network/ingress/route.ts';
import { answerWith, type Reply } from './answers.ts';
import {
  type Asker,
  type Exchange,
  type Handle,
  type Memo,
  memoFor,
  type Origin,
  type Request,
  valueOf,
} from './downstream.ts';
import { createBalancer, type Absences, type Endpoint } from './balance.ts';
import type { Ready } from './certificates.ts';
import { withClient } from './client-certificates.ts';
import { Paged } from './error-pages.ts';
import { createExternalLogin } from './external-login.ts';
import { Forward, type Ground, type Order, type Outcome } from './forward.ts';
import { createGate, isReply } from './gate.ts';
import type { Ports } from './listen.ts';
import { createLogins } from './logins.ts';
import { createCopies } from './mirrored-requests.ts';
import { createPassage, type Passed } from './passthrough.ts';
import { podRequestFor } from './pod-request.ts';
import type { Pods } from './pods.ts';
import type { Rates } from './rate-limits.ts';
import { Roster } from './roster.ts';
import { withStrictTransport } from './strict-transport.ts';
import type { Verdict } from './verdict.ts';
import { SELF_TEST_HOST } from '#src/network/ingress/route.ts';

const COUNTER_LETTERS = 12;
const NONE: readonly string[] = [];

export interface Note extends Outcome {
  request: Request;
  address: string;
  route: Route | undefined;
  id: string;
  durationMs: number;
  memo: Memo;
}

export interface Handler {
  handle: Handle;
  /** Returns true if a listener on this port forwards bytes without parsing them. */
  mayPassThrough(door: number): boolean;
  /** Chooses a Pod for a client on a UDP port. */
  podFor(door: number): Endpoint | undefined;
  /** Takes over a connection if it belongs to a passthrough listener, and returns whether it did. */
  passThrough(socket: Socket, bytes: Buffer, origin: Origin): boolean;
  /** True if any passthrough connection is open. */
  readonly isPassingThrough: boolean;
  /** Replaces a route, like the matcher's `put`. Requests in flight keep their routes. */
  put: Places['put'];
  /** Sets the current listeners and pools. */
  use(listeners: readonly Listener[], held: Held): void;
  /** Called every second. */
  check(nowMs: number): void;
}

interface HandlerOptions {
  pods: Pods;
  rates: Rates;
  compile: (pattern: string) => Pattern;
  certificateToOpen: (door: number, name: string) => Ready | undefined;
  /** Returns the ports at which Ingresses are served. */
  ports: () => Ports;
  /** Whether this port of the proxy serves Ingresses. */
  isForIngresses: (door: number) => boolean;
  note: (note: Note) => void;
  /** Called when a passed-through connection has closed. */
  notePassed: (passed: Passed) => void;
}

export function createHandler(options: HandlerOptions): Handler {
  const { pods, rates, ports, isForIngresses, note, notePassed, compile } = options;
  const copies = createCopies(pods);
  const absences: Absences = new Map();
  const ground: Ground = { pods, copies, balancer: createBalancer(nothingHeld(), Math.random), under: new Roster() };
  const gate = createGate({
    logins: createLogins(),
    askElsewhere: createExternalLogin({ balancer: () => ground.balancer, ports }),
    rates,
    securePort: () => ports().https,
    compile: (pattern) => compile(pattern),
  });
  const places = createPlaces({ routes: [] }, compile);
  const passage = createPassage(notePassed, options.certificateToOpen);
  let closedDoors: ReadonlySet<number> = new Set();
  const idOf = createIds();

  function placeOf(request: Request, origin: Origin): Place {
    const question = new Question(request);
    const place = places.find(
      question,
      origin.forwarded?.connection ?? origin,
      isForIngresses(origin.door),
      request.isHttp2,
    );
    if (origin.forwarded === undefined || !origin.isSecure || place.listener === undefined) return place;
    const { scheme, host, path } = place.route?.handling.redirectTo ?? {};
    // The client would be redirected to the URL that it requested, in an endless loop.
    const isEndless = scheme === 'https' && host === undefined && path === undefined;
    return (isEndless ? places.findBehindTls(question, place.listener) : undefined) ?? place;
  }

  function handle(request: Request, asker: Asker): Exchange {
    if (request.host === SELF_TEST_HOST) {
      answerWith(asker, request, { status: 204 });
      return NOTHING;
    }
    const beganMs = performance.now();
    const id = idOf(request);
    const { origin } = asker;
    const { address } = origin;
    const memo = memoFor(asker, request);
    const place = placeOf(request, origin);
    const { route, listener } = place;
    const done = (outcome: Outcome): void => {
      const durationMs = performance.now() - beganMs;
      if (route?.handling.isUnlogged !== true || outcome.status >= 500)
        note({ ...outcome, request, address, route, id, durationMs, memo });
    };
    const reply = (answer: Reply): Exchange => {
      const { status, why } = answer;
      done({ status, pool: '', endpoint: '', bytesIn: 0, bytesOut: 0, ...(why === undefined ? {} : { why }) });
      const fields = withStrictTransport(new HeadFields(answer.fields ?? []), route?.handling ?? {}, origin).list;
      answerWith(asker, request, { ...answer, fields }, route?.handling.isGrpc);
      return NOTHING;
    };
    if (route === undefined) return reply(refusalOf(place));
    const { handling } = route;
    const port = origin.forwarded?.port ?? listener?.publicPort ?? origin.port;

    const pass = (verdict: Verdict): Exchange => {
      if (isReply(verdict)) return reply(verdict);
      const { affinity } = handling;
      if (request.length !== 0) asker.goOn();
      const known = withClient(request, handling, origin);
      const facts = { origin, memo, port, handling, id, more: [...verdict.toPod, ...known.headers], compile };
      const order: Order = {
        request,
        asker,
        route,
        beganMs,
        sent: podRequestFor(known.request, facts),
        sticky: affinity === undefined ? NONE : cookiesOf(request, affinity.cookie),
        fields: verdict.toClient,
        done(outcome) {
          verdict.leave?.();
          done(outcome);
        },
      };
      const { errorPages } = handling;
      return errorPages === undefined ? new Forward(ground, order) : new Paged(ground, order, errorPages);
    };
    const verdict = gate.judge(route, request, asker, port);
    return verdict instanceof Promise ? new Waiting(verdict, pass, asker) : pass(verdict);
  }

  return {
    handle,
    mayPassThrough: (door) => closedDoors.has(door),
    podFor(door) {
      const backends = places.findClosed({ door }, false)?.route?.backends ?? [];
      let left = Math.random() * backends.reduce((sum, { weight }) => sum + weight, 0);
      const drawn = backends.find(({ weight }) => (left -= weight) < 0);
      return drawn && ground.balancer.any(drawn.pool)?.endpoint;
    },
    passThrough: (socket, bytes, origin) =>
      passage.take(socket, bytes, origin, {
        places,
        balancer: ground.balancer,
        isForIngresses: isForIngresses(origin.door),
      }),
    get isPassingThrough() {
      return passage.isBusy;
    },
    put: (key, now, before) => places.put(key, now, before),
    use(listeners, held) {
      places.serve(listeners);
      closedDoors = new Set(
        listeners.flatMap(({ protocol, port }) => (protocol === 'tls' || protocol === 'tcp' ? [port] : [])),
      );
      ground.balancer = createBalancer(held, Math.random, absences);
    },
    check(nowMs) {
      pods.check(nowMs);
      copies.check(nowMs);
      ground.under.each((one) => one.check(nowMs));
    },
  };
}

const NOTHING: Exchange = {
  body: () => undefined,
  bodyDone: () => undefined,
  drained: () => undefined,
  gone: () => undefined,
};

const refusalOf = ({ refused = 404, why }: Place): Reply =>
  why === undefined ? { status: refused } : { status: refused, text: `${refused}: ${why}` };

/** Creates a function that returns the client's id for a request, or generates a new one. */
function createIds(): (request: Request) => string {
  const runMark = randomBytes(10).toString('hex');
  let count = 0;
  return (request) => {
    const given = valueOf(request, 'x-request-id');
    if (given !== undefined && /^[\w.:-]{1,128}$/.test(given)) return given;
    count += 1;
    return runMark + count.toString(16).padStart(COUNTER_LETTERS, '0');
  };
}

class Question implements Asked {
  readonly host: string;
  readonly method: string;
  readonly path: string;
  readonly #request: Request;

  constructor(request: Request) {
    const { host, method, target } = request;
    const mark = target.indexOf('?');
    this.host = host;
    this.method = method;
    this.path = mark < 0 ? target : target.slice(0, mark);
    this.#request = request;
  }

  header(name: string): string | undefined {
    const { underscored } = this.#request;
    return valueOf(this.#request, name) ?? (underscored && valueOf({ fields: underscored }, name));
  }

  cookie(name: string): string | undefined {
    return cookiesOf(this.#request, name)[0];
  }

  query(name: string): string | undefined {
    const { target } = this.#request;
    const query = target.slice(this.path.length);
    return query === '' ? undefined : (new URLSearchParams(query).get(name) ?? undefined);
  }
}

/** Returns the values of all cookies with this name: a client may have one for each path. */
function cookiesOf(request: Request, name: string): readonly string[] {
  return request.fields.flatMap(({ key, value }) => {
    if (key !== 'cookie') return NONE;
    return value.split(';').flatMap((pair) => {
      const at = pair.indexOf('=');
      return at > 0 && pair.slice(0, at).trim() === name ? pair.slice(at + 1).trim() : NONE;
    });
  });
}

/** Holds a request until its login or a shared limit has been checked; the client's body is paused meanwhile. */
class Waiting implements Exchange {
  #next: Exchange | undefined;
  #held: Buffer[] = [];
  #isDone = false;
  #trailers: readonly Field[] | undefined;
  #isGone = false;
  readonly #asker: Asker;

  constructor(verdict: Promise<Verdict>, pass: (verdict: Verdict) => Exchange, asker: Asker) {
    this.#asker = asker;
    const go = (one: Verdict): void => {
      if (this.#isGone) {
        if (!isReply(one)) one.leave?.();
        return;
      }
      const next = pass(one);
      this.#next = next;
      asker.resume();
      for (const slice of this.#held) next.body(slice);
      this.#held = [];
      if (this.#isDone) next.bodyDone(this.#trailers);
    };
    verdict.then(go, () => go({ status: 500 }));
  }

  body(slice: Buffer): void {
    if (this.#next !== undefined) {
      this.#next.body(slice);
      return;
    }
    this.#held.push(slice);
    this.#asker.pause();
  }

  bodyDone(trailers?: readonly Field[]): void {
    this.#isDone = true;
    this.#trailers = trailers;
    this.#next?.bodyDone(trailers);
  }

  drained(): void {
    this.#next?.drained();
  }

  gone(): void {
    this.#isGone = true;
    this.#next?.gone();
  }
}
