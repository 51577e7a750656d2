/**
 * Decides which requests may pass, and answers some without a Pod. The order is that of ingress-nginx: limits count before logins, and
 * a browser's preflight, which carries no login, is answered before the login is checked.
 * Read next: answers.ts, logins.ts, crew.ts.
 */
import { BlockList, isIPv6 } from 'node:net';
import type { Field } from '#src/network/ingress/head.ts';
import { readPath, type Pattern } from '#src/network/ingress/match.ts';
import {
  CHALLENGE_PATH,
  type Handling,
  type Limits,
  type Route,
  type Cors,
  type ExternalAuth,
} from '#src/network/ingress/route.ts';
import { redirectTo, toChanged, toRewritten, toSecure, withVariables, type Reply } from './answers.ts';
import { field, valueOf, type Asker, type Request } from './asker.ts';
import { clientRefusal } from './client-certificates.ts';
import { bodyBytesMaxOf } from './forward.ts';
import type { Logins } from './logins.ts';
import type { Rates } from './crew.ts';
import type { Agent, ClientRequest, IncomingMessage } from 'node:http';
import type { RequestOptions } from 'node:https';
import { outsideOnly, trustIn } from '#src/drivers/trust.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Balancer } from './balance.ts';
import type { Ports } from './doors.ts';

/** The request may pass. These fields are added for the Pod and to the answer. */
interface Pass {
  toPod: readonly Field[];
  toClient: readonly Field[];
  /** Must be called when the request is over, since it counts towards a limit. */
  leave?: () => void;
}

export type Verdict = Reply | Pass;

export const isReply = (verdict: Verdict): verdict is Reply => 'status' in verdict;

const PASS: Pass = { toPod: [], toClient: [] };

export interface Gate {
  /** `port` is the one that the client used. */
  judge(route: Route, request: Request, asker: Asker, port: number): Verdict | Promise<Verdict>;
}

const TOO_MANY: Reply = { status: 503, text: '503: too many requests', fields: [field('Retry-After', '1')] };
const TOO_MANY_AT_ONCE: Reply = { status: 503, text: '503: too many requests at once' };

/** Calls `next` at once if the value is there already: most requests wait for nothing. */
function after<T, U>(value: T | Promise<T>, next: (value: T) => U | Promise<U>): U | Promise<U> {
  return value instanceof Promise ? value.then(next) : next(value);
}

export function createGate(options: {
  logins: Logins;
  askElsewhere: AskElsewhere;
  rates: Rates;
  securePort: () => number;
  compile: (pattern: string) => Pattern;
}): Gate {
  const { logins, askElsewhere, rates, securePort, compile } = options;
  const lists = new WeakMap<readonly string[], BlockList>();

  function has(ranges: readonly string[], address: string): boolean {
    const known = lists.get(ranges) ?? listOf(ranges);
    lists.set(ranges, known);
    return known.check(address, isIPv6(address) ? 'ipv6' : 'ipv4');
  }

  function isAllowed({ allow, deny }: Handling, address: string): boolean {
    if (deny !== undefined && has(deny, address)) return false;
    return allow === undefined || allow.length === 0 || has(allow, address);
  }

  function isClosedPath({ closedPaths }: Handling, { target }: Request): boolean {
    const readings = closedPaths === undefined ? [] : (readPath(target.split('?')[0] ?? '') ?? []);
    return readings.some((path) => closedPaths?.some((pattern) => compile(pattern)(path) !== undefined));
  }

  async function login(handling: Handling, request: Request, asker: Asker): Promise<Verdict> {
    if (handling.basic !== undefined && !(await logins.isKnown(handling.basic.users, request))) {
      const challenge = `Basic realm="${handling.basic.realm}"`;
      return { status: 401, fields: [field('WWW-Authenticate', challenge)] };
    }
    return handling.external === undefined ? PASS : await askElsewhere(handling.external, request, asker);
  }

  /** Returns an answer that no limit counts, or undefined if the request goes on. */
  function uncounted({ handling }: Route, request: Request, { origin }: Asker): Reply | undefined {
    if (handling.answer !== undefined) return handling.answer;
    if (handling.closed !== undefined || isClosedPath(handling, request)) return { status: 503 };
    // A certificate authority that checks a host without a certificate must not be redirected to TLS.
    if (handling.httpsOnly === true && !origin.isSecure && !request.target.startsWith(CHALLENGE_PATH))
      return toSecure(request, origin, securePort());
    return undefined;
  }

  /** Returns an answer that needs no login, or undefined if the request goes on. */
  function answered(route: Route, request: Request, asker: Asker, port: number): Reply | undefined {
    const { handling } = route;
    const { target } = request;
    if (handling.cors !== undefined && isPreflight(route, request))
      return { status: 204, fields: corsFields(handling.cors, request, route.listener !== undefined) };
    if (handling.redirect !== undefined) return redirectTo(handling.redirect.location, handling.redirect.status);
    if (handling.redirectTo !== undefined) return toChanged(handling.redirectTo, request, { ...asker.origin, port });
    if (handling.appRoot !== undefined && /^\/(?:\?|$)/.test(target)) return redirectTo(handling.appRoot, 302);
    const elsewhere = toRewritten(handling, request, asker, compile);
    if (elsewhere !== undefined) return elsewhere;
    const bytesMax = bodyBytesMaxOf(route);
    return typeof request.length === 'number' && bytesMax > 0 && request.length > bytesMax
      ? { status: 413 }
      : undefined;
  }

  function admitted(route: Route, request: Request, asker: Asker, port: number): Verdict | Promise<Verdict> {
    const reply = answered(route, request, asker, port);
    if (reply !== undefined) return reply;
    const { handling } = route;
    const shared = handling.cors === undefined ? [] : corsFields(handling.cors, request, route.listener !== undefined);
    const isNear = isAllowed(handling, asker.origin.address);
    const hasLogin = handling.basic !== undefined || handling.external !== undefined;
    const isAnyEnough = handling.isAnyEnough === true && hasLogin;
    if (!isNear && !isAnyEnough) return { status: 403, fields: shared };
    const pass: Pass = shared.length === 0 ? PASS : { toPod: [], toClient: shared };
    // An empty allow list admits nobody by address: then the login decides.
    const isListed = isNear && (handling.allow ?? []).length > 0;
    if (!hasLogin || (isListed && isAnyEnough)) return pass;
    return login(handling, request, asker).then((verdict): Verdict => {
      if (isReply(verdict)) return { ...verdict, fields: [...(verdict.fields ?? []), ...shared] };
      return { toPod: verdict.toPod, toClient: [...verdict.toClient, ...shared] };
    });
  }

  /** Counts a request that may pass among those that are under way. */
  function entered(verdict: Verdict, limits: Limits, client: string): Verdict | Promise<Verdict> {
    if (isReply(verdict) || limits.connections === undefined) return verdict;
    return after(rates.enter(limits, client), (may): Verdict =>
      may ? { ...verdict, leave: () => rates.leave(client) } : TOO_MANY_AT_ONCE,
    );
  }

  return {
    judge(route, request, asker, port) {
      const reply = uncounted(route, request, asker) ?? clientRefusal(route.handling, asker.origin);
      if (reply !== undefined) return reply;
      const { limits } = route.handling;
      const { address } = asker.origin;
      if (limits === undefined || has(limits.free, address)) return admitted(route, request, asker, port);
      const client = `${route.from.namespace}/${route.from.name} ${address}`;
      return after(rates.mayPass(limits, client), (may) =>
        may ? after(admitted(route, request, asker, port), (verdict) => entered(verdict, limits, client)) : TOO_MANY,
      );
    },
  };
}

function listOf(ranges: readonly string[]): BlockList {
  const list = new BlockList();
  for (const range of ranges) {
    const [address = '', prefix] = range.split('/');
    list.addSubnet(address, Number(prefix), isIPv6(address) ? 'ipv6' : 'ipv4');
  }
  return list;
}

/** The CORS headers: they tell browsers which pages of other origins may send requests here. */

/** Whether a request is a CORS preflight. For Ingresses any OPTIONS request counts as one, as in ingress-nginx. */
function isPreflight(route: Route, request: Request): boolean {
  if (route.handling.cors === undefined || request.method !== 'OPTIONS') return false;
  return (
    route.listener === undefined ||
    (valueOf(request, 'origin') !== undefined && valueOf(request, 'access-control-request-method') !== undefined)
  );
}

function corsFields(cors: Cors, request: Request, isGateway: boolean): Field[] {
  const origin = valueOf(request, 'origin');
  if (origin === undefined) return [];
  const isAnybody = cors.origins.includes('*');
  if (!isAnybody && !cors.origins.some((one) => isOrigin(one, origin, isGateway))) return [];
  // Browsers do not accept `*` together with credentials.
  const isNamed = !isAnybody || cors.hasCredentials;
  const fields = [field('Access-Control-Allow-Origin', isNamed ? origin : '*')];
  if (isNamed) fields.push(field('Vary', 'Origin'));
  if (cors.hasCredentials) fields.push(field('Access-Control-Allow-Credentials', 'true'));
  if (cors.exposed !== undefined) fields.push(field('Access-Control-Expose-Headers', cors.exposed));
  if (request.method !== 'OPTIONS') return fields;
  const allow = (what: string, wanted: string | undefined, given: string): void => {
    if (wanted !== undefined)
      fields.push(field(`Access-Control-Allow-${what}`, given === '*' && cors.hasCredentials ? wanted : given));
  };
  allow('Methods', valueOf(request, 'access-control-request-method'), cors.methods);
  allow('Headers', valueOf(request, 'access-control-request-headers'), cors.headers);
  fields.push(field('Access-Control-Max-Age', String(cors.maxAgeSeconds)));
  return fields;
}

const LABEL = /^[\w-]+$/;
const LABELS = /^[\w-]+(?:\.[\w-]+)*(?::\d+)?$/;

/** In `https://*.shop.example` the star covers one label for Ingresses, and any number for Gateways. */
function isOrigin(pattern: string, origin: string, isGateway: boolean): boolean {
  const star = pattern.indexOf('*');
  if (star < 0) return pattern === origin;
  const [before, after] = [pattern.slice(0, star), pattern.slice(star + 1)];
  if (!origin.startsWith(before) || !origin.endsWith(after)) return false;
  return (isGateway ? LABELS : LABEL).test(origin.slice(before.length, origin.length - after.length));
}

const ASK_MS_MAX = 10_000;
const CONNECT_MS_MAX = 5000;
/** The most Pods of a Service that are asked, one after the other, where some take no connection. */
const TRIES_MAX = 3;
const SOCKETS_MAX = 64;
/** A URL at the host of the request itself. A fixed name is another matter: a client could send it as its host. */
const HERE = /^https?:\/\/\$(?:http_)?host(?:\/|$)/;

type AskElsewhere = (external: ExternalAuth, request: Request, asker: Asker) => Promise<Verdict>;

/** External authentication: a program of the user is asked about each request, at the URL in `auth-url`. Read next: gate.ts. */
export function createExternalLogin({
  balancer,
  ports,
}: {
  balancer: () => Balancer;
  /** Returns the ports at which this proxy serves Ingresses. */
  ports: () => Ports;
}): AskElsewhere {
  const ask = createAsk();

  /** Returns how the connection differs from the one that the URL names. */
  function placeOf(url: URL, external: ExternalAuth, request: Request, asker: Asker): RequestOptions | string {
    if (!HERE.test(external.url)) {
      try {
        return outsideOnly(
          url.hostname,
          () => new Error(`${url.hostname} is a local address of the node, which is not asked`),
        );
      } catch (error) {
        return messageOf(error);
      }
    }
    // The request would be asked about without end.
    if (request.target.split('?')[0] === url.pathname) return 'its own path needs a login, too';
    // The client names this host, so no DNS may decide who answers. The node might not know the name either.
    const { http, https } = ports();
    return {
      hostname: asker.origin.localAddress,
      port: url.protocol === 'https:' ? https : http,
      servername: url.hostname,
      rejectUnauthorized: false,
    };
  }

  async function askPod(url: URL, pool: string, options: RequestOptions): Promise<Answer | string> {
    for (let tries = 1; ; tries += 1) {
      const endpoint = balancer().any(pool)?.endpoint;
      if (endpoint === undefined) return 'it has no ready Pod';
      const { host: hostname, port } = endpoint;
      // As for all Pods that are asked by TLS, the certificate is not checked.
      const place = { hostname, port, servername: url.hostname, rejectUnauthorized: false };
      const answer = await ask(url, { ...options, ...place });
      if (!('why' in answer)) return answer;
      if (answer.isUnseen) balancer().missed(endpoint);
      if (!answer.isUnseen || tries === TRIES_MAX) return answer.why;
    }
  }

  async function answerFor(url: URL, external: ExternalAuth, request: Request, asker: Asker): Promise<Answer | string> {
    const options = { method: external.method, headers: headersFor(url, request, asker) };
    if (external.pool !== undefined) return await askPod(url, external.pool, options);
    const place = placeOf(url, external, request, asker);
    const answer = typeof place === 'string' ? place : await ask(url, { ...options, ...place });
    return typeof answer !== 'string' && 'why' in answer ? answer.why : answer;
  }

  return async (external, request, asker) => {
    const fill = (text: string): string => withVariables(text, request, asker);
    const url = new URL(fill(external.url));
    const answer = await answerFor(url, external, request, asker);
    if (typeof answer === 'string')
      return { status: 500, text: '500: who decides about logins does not answer', why: `auth-url: ${answer}` };
    const cookies = answer['set-cookie'].map((value) => field('Set-Cookie', value));
    if (answer.status >= 200 && answer.status < 300) {
      const toPod = external.responseHeaders.flatMap((name) => {
        const value = answer.headers[name];
        return typeof value === 'string' ? [field(name, value)] : [];
      });
      return { toPod, toClient: cookies } satisfies Pass;
    }
    return refusalOf(answer, external.signInUrl && fill(external.signInUrl), cookies);
  };
}

function headersFor(url: URL, request: Request, { origin }: Asker): Record<string, string> {
  const headers: Record<string, string> = {};
  for (const { key, value } of request.fields)
    if (!/^(?:content-.*|range|if-.*|accept-encoding)$/.test(key)) headers[key] = value;
  const scheme = origin.isSecure ? 'https' : 'http';
  return {
    ...headers,
    host: url.host,
    'x-original-url': `${scheme}://${request.authority}${request.target}`,
    'x-original-method': request.method,
    'x-auth-request-redirect': request.target,
    'x-real-ip': origin.address,
    'x-forwarded-for': origin.address,
    'x-forwarded-proto': scheme,
    'x-forwarded-host': request.authority,
    'x-forwarded-uri': request.target,
    'x-forwarded-method': request.method,
  };
}

interface Answer {
  status: number;
  headers: IncomingMessage['headers'];
  'set-cookie': string[];
}

function refusalOf({ status, headers }: Answer, signInUrl: string | undefined, cookies: readonly Field[]): Reply {
  if (status === 401 && signInUrl)
    return { status: 302, text: signInUrl, fields: [field('Location', signInUrl), ...cookies] };
  if (status !== 401 && status !== 403) return { status: 500, text: '500: who decides about logins has a problem' };
  const challenge = headers['www-authenticate'];
  return { status, fields: [...(challenge === undefined ? [] : [field('WWW-Authenticate', challenge)]), ...cookies] };
}

interface Silence {
  why: string;
  /** Whether no connection was made. */
  isUnseen: boolean;
}

type Ask = (url: URL, options: RequestOptions) => Promise<Answer | Silence>;

/** Asks the external URL. Node's HTTP module is loaded at the first call. */
function createAsk(): Ask {
  const agents = new Map<string, Agent>();
  return async (url, given) => {
    const options = url.protocol === 'https:' ? { ...given, ...trustIn({ serverName: given.servername }) } : given;
    const http = url.protocol === 'https:' ? await import('node:https') : await import('node:http');
    const agent = agents.get(url.protocol) ?? new http.Agent({ keepAlive: true, maxSockets: SOCKETS_MAX });
    agents.set(url.protocol, agent);
    return await new Promise((resolve) => {
      const sent: ClientRequest = http.request(url, { ...options, agent, timeout: ASK_MS_MAX });
      let isUnseen = true;
      sent.on('socket', (socket) => {
        isUnseen = socket.connecting;
        if (!isUnseen) return;
        const late = setTimeout(() => sent.destroy(new Error('it took no connection in time')), CONNECT_MS_MAX);
        socket.once('connect', () => (isUnseen = false));
        for (const event of ['connect', 'close']) socket.once(event, () => clearTimeout(late));
      });
      sent.on('response', (response: IncomingMessage) => {
        response.resume();
        const { statusCode = 0, headers } = response;
        resolve({ status: statusCode, headers, 'set-cookie': headers['set-cookie'] ?? [] });
      });
      sent.on('timeout', () => sent.destroy(new Error('it was silent for too long')));
      sent.on('error', (error) => resolve({ why: messageOf(error), isUnseen }));
      sent.on('close', () => resolve({ why: 'it closed the connection', isUnseen }));
      sent.end();
    });
  };
}
