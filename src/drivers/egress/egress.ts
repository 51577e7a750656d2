/**
 * The one way out: every connection that leaves the cluster is made here, with the machine's proxy, its trusted authorities and a
 * User-Agent. The lint rule `one-way-out` keeps other files from opening such connections.
 * Read next: machine-proxy.ts (what goes through the proxy), tunnel.ts (how), mail.ts, ../trust.ts.
 */
import { lookup as lookupByHost, type LookupAddress } from 'node:dns';
import { Agent, ClientRequest, request as requestPlainly } from 'node:http';
import { Agent as SecureAgent, request as requestSecurely, type RequestOptions } from 'node:https';
import { connect, isIP, type LookupFunction, type Socket } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import { Fault, messageOf } from '#src/base/fault.ts';
import { isLocalAddress, namedAs, outsideOnly, trustIn, type Trusted } from '../trust.ts';
import { machineProxyFor } from './machine-proxy.ts';
import {
  connectToProxy,
  type Destination,
  hostOf,
  opened,
  portOf,
  proxyHeaders,
  secured,
  tunnel,
  type Via,
} from './tunnel.ts';

const USER_AGENT = 'Kontiki';
/** The time for a name that the proxy will resolve in any case: behind a proxy, the machine's own DNS may be silent. */
const LOOKUP_MS_MAX = 2000;

/** How a destination is reached. Without any field: through the machine's proxy, where that applies. */
export interface Route {
  /** The destination is a node, a Pod or a Service of this cluster, whatever its address: the machine's proxy is not used. */
  isInCluster?: boolean | undefined;
  /** A proxy that the user has named for this destination, in place of the machine's. 'none': the user wants none. */
  proxy?: Via | 'none' | undefined;
  /** The destination's address, if its name is that of a Service. */
  address?: string | undefined;
  lookup?: LookupFunction | undefined;
  /** A user has named the destination, so it must not lead to the machine itself. */
  guard?: { refusal: () => Error; isForbidden?: ((ip: string) => boolean) | undefined } | undefined;
}

export type OutgoingOptions = Omit<RequestOptions, 'lookup' | 'headers' | 'createConnection'> &
  Pick<ConnectionOptions, 'secureContext'> & { headers?: Record<string, string | string[] | number> };

/** Pools of connections that stay open, for requests that need no proxy. */
export function createAgents(options: ConstructorParameters<typeof Agent>[0]): { plain: Agent; secure: SecureAgent } {
  return { plain: new Agent(options), secure: new SecureAgent(options) };
}

/**
 * Begins a request, like `https.request`. Without an authority in `options` those of the machine are trusted. A request through a
 * proxy has a connection of its own. @throws the guard's refusal, and HTTP_PROXY_INVALID.
 */
export function sendRequest(url: URL, given: OutgoingOptions, route: Route = {}): ClientRequest {
  const isSecure = url.protocol === 'https:';
  const to = { host: hostOf(url), port: portOf(url) };
  const needsTrust = isSecure && given.rejectUnauthorized !== false && !given.secureContext && !given.ca;
  const isAnonymous = !Object.keys(given.headers ?? {}).some((name) => name.toLowerCase() === 'user-agent');
  const options = {
    agent: false,
    ...given,
    ...(needsTrust && trustIn({})),
    headers: { ...given.headers, ...(isAnonymous && route.isInCluster !== true && { 'user-agent': USER_AGENT }) },
  };
  const lookup = lookupFor(to, route);
  const proxy = proxyFor({ ...to, isPlainHttp: !isSecure }, route);
  if (proxy === undefined) return (isSecure ? requestSecurely : requestPlainly)(url, { ...options, lookup });

  // Many proxies allow tunnels only to port 443, and forward plain requests that name the whole URL (RFC 9112 §3.2.2).
  const isForwarded = !isSecure && proxy.via.url.protocol !== 'socks5:';
  const { method, signal, timeout, headers, ...tls } = options;
  const cancel = new AbortController();
  async function open(via: ChosenProxy): Promise<Socket> {
    const socket = await throughProxy(via, { to, route, isForwarded, signal: cancel.signal });
    const name = tls.servername === undefined ? namedAs(to.host) : {};
    return isSecure
      ? await secured(socket, { ...name, ...(tls as ConnectionOptions), host: to.host }, cancel.signal)
      : socket;
  }
  class ProxiedRequest extends ClientRequest {
    /** Node would report the end only when the connection has come, which a silent proxy delays for ever. */
    override destroy(error?: Error): this {
      if (this.socket === null) cancel.abort(error ?? new Error('the request was cancelled'));
      return super.destroy(error);
    }
  }
  return new ProxiedRequest({
    method,
    signal,
    timeout,
    path: (isForwarded ? url.origin : '') + url.pathname + url.search,
    auth: url.username === '' ? undefined : decodeURIComponent(`${url.username}:${url.password}`),
    headers: { host: url.host, ...headers, ...(isForwarded && proxyHeaders({ ...proxy.via, headers: {} })) },
    createConnection(_options, done) {
      const timer = timeout === undefined ? undefined : abortAfter(cancel, timeout);
      void open(proxy)
        .then(
          (socket) => done(null, socket.setTimeout(timeout ?? 0)),
          (error: unknown) => done(error as Error, undefined as never),
        )
        .finally(() => clearTimeout(timer));
      return undefined;
    },
  });
}

/** Opens a TCP connection, with TLS if `tls` is given. @throws Error if there is none within `timeoutMs`. */
export async function openConnection(
  to: Destination,
  { tls, timeoutMs, ...route }: Route & { tls?: Trusted | undefined; timeoutMs: number },
): Promise<Socket> {
  const lookup = lookupFor(to, route);
  const proxy = proxyFor({ ...to, isPlainHttp: false }, route);
  const cancel = new AbortController();
  const { signal } = cancel;
  const timer = abortAfter(cancel, timeoutMs);
  try {
    const socket = await (proxy === undefined
      ? opened(connect({ ...to, lookup }), 'connect', signal)
      : throughProxy(proxy, { to, route, isForwarded: false, signal }));
    if (tls === undefined) return socket;
    return await secured(
      socket,
      { ...trustIn({ ...tls, serverName: tls.serverName ?? to.host }), host: to.host },
      signal,
    );
  } finally {
    clearTimeout(timer);
  }
}

const abortAfter = (cancel: AbortController, timeoutMs: number): NodeJS.Timeout =>
  setTimeout(() => cancel.abort(new Error(`no connection within ${timeoutMs / 1000} s`)), timeoutMs);

/** How a direct connection finds its address. @throws the guard's refusal for an address that is forbidden as it stands. */
function lookupFor({ host }: Destination, { address, lookup, guard }: Route): LookupFunction | undefined {
  const find = address === undefined ? lookup : lookupOf(address);
  if (guard === undefined) return find;
  const { refusal, isForbidden = isLocalAddress } = guard;
  return outsideOnly(host, refusal, { isForbidden, ...(find && { find }) }).lookup;
}

function lookupOf(address: string): LookupFunction {
  const family = isIP(address);
  return (_host, { all }, done) => (all === true ? done(null, [{ address, family }]) : done(null, address, family));
}

interface ChosenProxy {
  via: Via;
  /** The environment variable that names it; absent if the user has named it. */
  variable?: string;
}

function proxyFor(to: Parameters<typeof machineProxyFor>[0], route: Route): ChosenProxy | undefined {
  if (route.proxy !== undefined) return route.proxy === 'none' ? undefined : { via: route.proxy };
  if (route.isInCluster === true || route.address !== undefined) return undefined;
  const found = machineProxyFor(to);
  return (
    found && {
      via: { url: found.url, headers: { 'user-agent': [USER_AGENT] }, isVerified: true },
      variable: found.variable,
    }
  );
}

/** A tunnel to the destination, or for a request that is forwarded a connection to the proxy itself. */
async function throughProxy(
  { via, variable }: ChosenProxy,
  { to, route, isForwarded, signal }: { to: Destination; route: Route; isForwarded: boolean; signal: AbortSignal },
): Promise<Socket> {
  if (variable !== undefined) await refuseLocalName(to.host, route);
  try {
    if (isForwarded) return await connectToProxy(via, signal);
    return await tunnel(via, { host: route.address ?? to.host, port: to.port }, signal);
  } catch (error) {
    if (variable === undefined) throw error;
    const proxy = `the proxy ${via.url.host} (${variable})`;
    const why = signal.aborted ? 'it did not answer in time' : messageOf(error);
    const message = `no connection through ${proxy}: ${why}; to connect directly, add ${to.host} to NO_PROXY`;
    throw new Fault('HTTP_UNREACHABLE', message, 'later', error);
  }
}

/**
 * The machine's proxy may run on the machine, and resolves names itself. So a guarded name is refused if any of its addresses is local.
 * A name that the machine cannot resolve is left to the proxy's own rules.
 */
async function refuseLocalName(host: string, { guard, lookup = lookupByHost }: Route): Promise<void> {
  if (guard === undefined || isIP(host) > 0) return;
  const { refusal, isForbidden = isLocalAddress } = guard;
  const addresses = await new Promise<LookupAddress[]>((resolve) => {
    const timer = setTimeout(() => resolve([]), LOOKUP_MS_MAX);
    lookup(host, { all: true }, (error, found) => {
      clearTimeout(timer);
      resolve(error === null ? (found as LookupAddress[]) : []);
    });
  });
  if (addresses.some(({ address }) => isForbidden(address))) throw refusal();
}
