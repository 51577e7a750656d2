/**
 * POST /ui/api/open: forwards a port of a Pod to the browser. Each forward gets its own port on this node, so that
 * browsers isolate its pages from the dashboard, and its links, cookies and WebSockets work unchanged.
 * Only the browser that opened the forward has access: first through a single-use URL, and then through a cookie. Each
 * request needs the permission for `kubectl port-forward`, and access ends with the dashboard session.
 */
import { ApiError } from '#src/api/api-error.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { PODS } from '#src/api/resources.ts';
import { isCrossSiteRequest } from '#src/server/apiserver/authenticate.ts';
import type { ApiRequestGate } from '#src/server/apiserver/gate.ts';
import type { HttpRouteCall, NodeHttpRoute, RouteReply } from '#src/server/apiserver/route.ts';
import {
  sendHttpOverStream,
  findInHeaderList,
  type PodHttpResponse,
  type HeaderList,
} from '#src/server/apiserver/http-client.ts';
import { dialPod, type PortForwardTarget } from '#src/server/apiserver/port-forward.ts';
import { relayRawConnection } from '#src/server/apiserver/proxy.ts';
import type { Identity } from '#src/client/client.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Http, HttpRequest, HttpServer, HttpServerIdentity, HttpUpgrade } from '#src/base/ports/http.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { DASHBOARD_SERVER_IDENTITY } from '#src/health/server-identity.ts';
import type { PortForwardTicket } from './answers.ts';
import { isDashboardCookie } from '#src/base/dashboard-cookies.ts';

/** A forwarded port that is unused for this long is closed. */
const UNUSED_MS = 30 * 60_000;
const PER_USER_MAX = 8;
const ALL_MAX = 64;
/** The timeout of the test request that checks whether a port speaks HTTP. */
const TRIAL_MS = 3_000;
/** Responses in progress may continue for this long after a forwarded port is closed. */
const GRACE_MS = 1_000;
const SECRET_BYTES = 24;
const ENTRY = '/.kontiki/';
const HTTPS_PORTS = [443, 8443];
/** Headers that apply to a single connection and are not forwarded (RFC 9110 §7.6.1). */
const HOP_BY_HOP = ['connection', 'keep-alive', 'proxy-connection', 'te', 'trailer', 'transfer-encoding', 'upgrade'];

interface PodPort {
  namespace: string;
  name: string;
  port: number;
}

interface OpenForward {
  key: string;
  user: string;
  place: PodPort;
  isTls: boolean;
  /** The bearer token of the session that opened the forward. */
  token: string;
  /** The secret in the single-use URL; '' once it has been used. */
  entry: string;
  secret: string;
  server: HttpServer | undefined;
  usedMs: number;
  /** The number of long-lived connections, such as WebSockets. */
  lasting: number;
}

export interface BrowserPortForwards {
  /**
   * Opens a forward to a port of a Pod. @throws ApiError 400 if the port does not speak HTTP, and 403, 404, 429 or 503.
   */
  open(identity: Identity, asked: PodPort & { token: string }): Promise<PortForwardTicket>;
}

export function createBrowserPortForwards(of: {
  http: Http;
  clock: Clock;
  random: Random;
  registry: Registry;
  gate: () => ApiRequestGate;
  streams: PortForwardTarget['streams'];
  /** The address on which the API server listens. */
  host: string;
  /** The local ports to choose from; if absent, any free port is used. */
  ports?: readonly number[] | undefined;
  certificate: () => Promise<Pick<HttpServerIdentity, 'certificatePem' | 'privateKeyPem'>>;
}): BrowserPortForwards {
  const { http, clock, random, registry, streams, host } = of;
  const doors = new Map<string, OpenForward>();

  /** Checks the port-forward permission and reads the Pod. @throws ApiError 403, 404. */
  async function podFor(identity: Identity, { namespace, name }: PodPort): Promise<Pod> {
    const kind = findKindByResource(PODS);
    if (kind === undefined) throw new ApiError(503, 'ServiceUnavailable', 'there are no Pods');
    registry.verbsFor(identity).require(kind, 'create', { namespace, name, subresource: 'portforward' });
    return await registry
      .clientFor(DASHBOARD_SERVER_IDENTITY)
      .get<Pod>(PODS, name, { namespace, resourceVersion: '0' });
  }

  /** Returns whether the port speaks HTTP over TLS. @throws ApiError 400. */
  async function detectTls(pod: Pod, port: number): Promise<boolean> {
    const isHttp = async (isTls: boolean): Promise<boolean> => {
      // A failed TLS connection only means that the port does not speak TLS. A failed plain connection is an error.
      const stream = await dialPod({ streams, pod }, port, isTls).catch((error: unknown) => {
        if (isTls) return undefined;
        throw error;
      });
      if (stream === undefined) return false;
      const late = clock.after(TRIAL_MS, () => stream.cancel('it does not answer'));
      try {
        const headers: HeaderList = [
          ['Host', `${pod.status?.podIP ?? 'pod'}:${port}`],
          ['Connection', 'close'],
        ];
        // A TLS server answers a plain HTTP request with 400.
        return (await sendHttpOverStream(stream, { method: 'HEAD', target: '/', headers })).status !== 400 || isTls;
      } catch {
        return false;
      } finally {
        late.cancel();
        stream.cancel('it was asked whether it speaks HTTP');
      }
    };
    try {
      const first = HTTPS_PORTS.includes(port);
      if (await isHttp(first)) return first;
      if (await isHttp(!first)) return !first;
    } catch (error) {
      throw new ApiError(503, 'ServiceUnavailable', `port ${port} cannot be reached: ${errorMessageOf(error)}`);
    }
    throw new ApiError(400, 'BadRequest', `port ${port} does not speak HTTP; use kubectl port-forward`);
  }

  function closeUnused(): void {
    const nowMs = clock.monotonicMs();
    for (const door of doors.values()) if (door.lasting === 0 && nowMs - door.usedMs >= UNUSED_MS) close(door);
    if (doors.size === 0) closing.stop();
  }

  const closing = createLoop({ clock, run: closeUnused, pauseMs: UNUSED_MS / 10 });

  function close(door: OpenForward): void {
    doors.delete(door.key);
    void door.server?.close(GRACE_MS);
  }

  /**
   * Authenticates a request by its cookie, which represents the session that opened the forward. @throws ApiError 403.
   */
  function withSession(door: OpenForward, request: HttpRequest): HttpRequest {
    if (isCrossSiteRequest(request)) throw new ApiError(403, 'Forbidden', 'this address answers its own pages only');
    if (!hasKey(door, request)) throw notInvited();
    door.usedMs = clock.monotonicMs();
    const { client: _certificate, ...rest } = request;
    return { ...rest, headers: { authorization: `Bearer ${door.token}` } };
  }

  function routesOf(door: OpenForward): NodeHttpRoute[] {
    const { namespace, name } = door.place;
    const refusal = (error: unknown): RouteReply => {
      const status = error instanceof ApiError ? error.status : 502;
      // The session has ended.
      if (status === 401) close(door);
      return { status, body: `${errorMessageOf(error)}\n` };
    };
    return [
      { method: 'GET', path: `${ENTRY}*`, needs: 'open', refusal, answer: (call) => enter(door, call) },
      {
        method: '*',
        path: '*',
        needs: ['signed-in', () => [{ verb: 'create', resource: PODS, subresource: 'portforward', namespace, name }]],
        lasts: true,
        credentials: (request) => withSession(door, request),
        refusal,
        answer: (call) => serve(door, call),
        upgrade: (asked, { identity }) => upgrade(door, asked, identity),
      },
    ];
  }

  async function requestFromPod(door: OpenForward, request: HttpRequest, pod: Pod, extra: HeaderList) {
    const stream = await dialPod({ streams, pod }, door.place.port, door.isTls);
    const isUpgrade = extra.some(([name]) => name === 'Upgrade');
    const body = isUpgrade || ['GET', 'HEAD'].includes(request.method) ? undefined : request.parts?.();
    const asked = { method: request.method, target: request.url, headers: [...headersFor(request), ...extra] };
    try {
      return { stream, answer: await sendHttpOverStream(stream, body === undefined ? asked : { ...asked, body }) };
    } catch (error) {
      stream.cancel(errorMessageOf(error));
      throw new ApiError(503, 'ServiceUnavailable', `the Pod did not answer: ${errorMessageOf(error)}`);
    }
  }

  async function serve(door: OpenForward, { request, response, identity }: HttpRouteCall): Promise<void> {
    const pod = await podFor(identity, door.place);
    const { stream, answer } = await requestFromPod(door, request, pod, [['Connection', 'close']]);
    response.onClose(() => stream.cancel('the client went away'));
    response.head(answer.status, answerHeaders(answer));
    try {
      for await (const chunk of answer.body) {
        if (response.closed) break;
        if (!response.write(chunk)) await response.drained();
      }
      response.end();
    } catch (error) {
      // Aborting the connection is the only way to signal to the client that the response is incomplete.
      response.abort(errorMessageOf(error));
    }
    stream.cancel('the answer is whole');
  }

  async function upgrade(door: OpenForward, asked: HttpUpgrade, identity: Identity): Promise<void> {
    const { request } = asked;
    const pod = await podFor(identity, door.place);
    const { stream, answer } = await requestFromPod(door, request, pod, [
      ['Connection', 'Upgrade'],
      ['Upgrade', request.headers['upgrade'] ?? ''],
    ]);
    const headers = Object.fromEntries(answer.headers.filter(([name]) => !HOP_BY_HOP.includes(name)));
    if (answer.status !== 101) {
      stream.cancel('the upgrade was refused');
      asked.refuse(answer.status, {}, new Uint8Array());
      return;
    }
    const raw = asked.acceptRaw({
      ...headers,
      connection: 'Upgrade',
      upgrade: findInHeaderList(answer.headers, 'upgrade') ?? '',
    });
    door.lasting += 1;
    try {
      await relayRawConnection(raw, { stream, answer, clock });
    } finally {
      door.lasting -= 1;
    }
  }

  async function listen(door: OpenForward): Promise<HttpServer> {
    const own = await of.certificate();
    const serve = (port: number): Promise<HttpServer> =>
      http.serve({
        ...own,
        // Name the server's own certificate as the client CA. It has issued no client certificates, so browsers do not
        // prompt users to choose one.
        clientAuthorityPem: own.certificatePem,
        listen: [{ host, port }],
        ...of.gate().port(routesOf(door)),
      });
    if (of.ports === undefined) return await serve(0);
    for (const port of of.ports) {
      const server = await serve(port).catch(() => undefined); // Listening fails if this node or another node already uses the port; then the next port is tried.
      if (server !== undefined) return server;
    }
    throw new ApiError(
      429,
      'TooManyRequests',
      `${of.ports.length} ports are open in this cluster; close one, or use kubectl port-forward`,
    );
  }

  return {
    async open(identity, { token, ...place }) {
      const pod = await podFor(identity, place);
      const isTls = await detectTls(pod, place.port);
      const newSecret = (): string => random.bytes(SECRET_BYTES).toHex();
      const key = `${identity.user}/${place.namespace}/${place.name}/${place.port}`;
      const known = doors.get(key);
      const own = [...doors.values()].filter(({ user }) => user === identity.user);
      if (known === undefined && own.length >= PER_USER_MAX && own[0] !== undefined) close(own[0]);
      if (known === undefined && doors.size >= ALL_MAX)
        throw new ApiError(
          429,
          'TooManyRequests',
          `${ALL_MAX} ports are open at this node; close one, or use kubectl port-forward`,
        );
      const door: OpenForward = known ?? {
        key,
        user: identity.user,
        place,
        isTls,
        token,
        entry: '',
        secret: newSecret(),
        server: undefined,
        usedMs: clock.monotonicMs(),
        lasting: 0,
      };
      Object.assign(door, { token, isTls, entry: newSecret(), usedMs: clock.monotonicMs() });
      door.server ??= await listen(door);
      doors.set(key, door);
      closing.start();
      return { port: door.server.ports[0] ?? 0, path: ENTRY + door.entry };
    },
  };
}

/** Handles the single-use URL, which gives the browser its access cookie. @throws ApiError 403. */
function enter(door: OpenForward, { request, response }: HttpRouteCall): void {
  if (door.entry !== '' && request.url === ENTRY + door.entry) door.entry = '';
  else if (!hasKey(door, request)) throw notInvited();
  const cookie = `${cookieOf(door)}=${door.secret}; Path=/; HttpOnly; Secure; SameSite=Strict`;
  // A meta refresh is used instead of a redirect, because browsers send a `SameSite=Strict` cookie only with requests
  // that this site started.
  response.head(200, { 'set-cookie': cookie, 'content-type': 'text/html', 'referrer-policy': 'no-referrer' });
  response.end(
    new TextEncoder().encode('<!doctype html><title>…</title><meta http-equiv="refresh" content="0;url=/">'),
  );
}

const hasKey = (door: OpenForward, request: HttpRequest): boolean =>
  cookiesIn(request).find(([name]) => name === cookieOf(door))?.[1] === door.secret;

const notInvited = (): ApiError =>
  new ApiError(403, 'Forbidden', 'this address opens from the dashboard only, in the browser that asked for it');

/** Cookies are shared by all ports of a host, so each forward needs its own cookie name. */
const cookieOf = ({ server }: OpenForward): string => `kontiki-door-${server?.ports[0] ?? 0}`;

const cookiesIn = ({ headers }: HttpRequest): [name: string, value: string][] =>
  (headers['cookie'] ?? '').split(/[;,] */).map((one) => {
    const at = one.indexOf('=');
    return [one.slice(0, at).trim(), one.slice(at + 1)];
  });

/**
 * The Pod receives the browser's headers without the access cookies of forwarded ports, so that one Pod cannot reach
 * another Pod's forward.
 */
function headersFor(request: HttpRequest): HeaderList {
  const named = (request.headers['connection'] ?? '').split(',').map((name) => name.trim().toLowerCase());
  const cookies = cookiesIn(request).filter(([name]) => name !== '' && !isDashboardCookie(name));
  const kept = Object.entries(request.headers).filter(
    ([name]) => !name.startsWith(':') && name !== 'cookie' && ![...HOP_BY_HOP, ...named].includes(name),
  );
  const cookie = cookies.map(([name, value]) => `${name}=${value}`).join('; ');
  return [
    ...kept,
    ...(cookie === '' ? [] : ([['Cookie', cookie]] satisfies HeaderList)),
    ['X-Forwarded-Host', request.headers['host'] ?? ''],
    ['X-Forwarded-Proto', 'https'],
  ];
}

function answerHeaders({ headers }: PodHttpResponse): Record<string, string | string[]> {
  const kept = headers.filter(
    ([name, value]) => !HOP_BY_HOP.includes(name) && !(name === 'set-cookie' && isDashboardCookie(value)),
  );
  return Object.fromEntries(
    [...Map.groupBy(kept, ([name]) => name)].map(([name, all]) => {
      const values = all.map(([, value]) => value);
      return [name, values.length === 1 ? (values[0] ?? '') : values];
    }),
  );
}
