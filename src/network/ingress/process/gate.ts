/**
 * Decides which requests may pass, and responds to some without a Pod. The order is that of ingress-nginx: limits apply
 * before logins, and a browser's preflight, which carries no login, is answered before the login is checked.
 * Read next: answers.ts, logins.ts, workers.ts.
 */
import { BlockList, isIPv6 } from 'node:net';
import type { Pattern } from '#src/network/ingress/match.ts';
import { readPath } from '#src/network/ingress/path.ts';
import { CHALLENGE_PATH, type Handling, type Limits, type Route } from '#src/network/ingress/route.ts';
import type { Reply } from './answers.ts';
import { type Asker, field, type Request } from './downstream.ts';
import { clientRefusal } from './client-certificates.ts';
import { corsFields, isPreflight } from './cors.ts';
import type { AskElsewhere } from './external-login.ts';
import { bodyBytesMaxOf } from './forward.ts';
import type { Logins } from './logins.ts';
import type { Rates } from './rate-limits.ts';
import { redirectTo, toChanged, toRewritten, toSecure } from './redirects.ts';
import type { Pass, Verdict } from './verdict.ts';

export const isReply = (verdict: Verdict): verdict is Reply => 'status' in verdict;

const PASS: Pass = { toPod: [], toClient: [] };

export interface Gate {
  /** Decides whether a request may pass. `port` is the port that the client used. */
  judge(route: Route, request: Request, asker: Asker, port: number): Verdict | Promise<Verdict>;
}

const TOO_MANY: Reply = { status: 503, text: '503: too many requests', fields: [field('Retry-After', '1')] };
const TOO_MANY_AT_ONCE: Reply = { status: 503, text: '503: too many requests at once' };

/** Calls `next` synchronously if the value is ready, as it is for most requests. */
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

  /** Returns a response that does not count towards any limit, or undefined if the request continues. */
  function uncounted({ handling }: Route, request: Request, { origin }: Asker): Reply | undefined {
    if (handling.answer !== undefined) return handling.answer;
    if (handling.closed !== undefined || isClosedPath(handling, request)) return { status: 503 };
    // A certificate authority that checks a host without a certificate must not be redirected to TLS.
    if (handling.httpsOnly === true && !origin.isSecure && !request.target.startsWith(CHALLENGE_PATH))
      return toSecure(request, origin, securePort());
    return undefined;
  }

  /** Returns a response that needs no login, or undefined if the request continues. */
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
    // An empty allow list admits no address, so the login decides.
    const isListed = isNear && (handling.allow ?? []).length > 0;
    if (!hasLogin || (isListed && isAnyEnough)) return pass;
    return login(handling, request, asker).then((verdict): Verdict => {
      if (isReply(verdict)) return { ...verdict, fields: [...(verdict.fields ?? []), ...shared] };
      return { toPod: verdict.toPod, toClient: [...verdict.toClient, ...shared] };
    });
  }

  /** Counts an admitted request against the limit on concurrent requests. */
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
