/**
 * Opens every connection that leaves the cluster, applying the machine's proxy, its trusted certificate authorities and
 * a User-Agent. The lint rule `one-way-out` keeps other files from opening such connections.
 * Read next: machine-proxy.ts (what goes through the proxy), tunnel.ts (how), mail.ts, ../trust.ts.
 */
import { lookup as lookupByHost, type LookupAddress } from 'node:dns';
import { Agent, ClientRequest, request as requestPlainly } from 'node:http';
import { Agent as SecureAgent, request as requestSecurely, type RequestOptions } from 'node:https';
import { connect, isIP, type LookupFunction, type Socket } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import {
  isLocalAddress,
  tlsServerNameOptions,
  nonLocalConnectOptions,
  tlsTrustOptions,
  type TlsTrust,
} from '../trust.ts';
import { hostHttpProxyFor } from './machine-proxy.ts';
import {
  awaitSocketConnected,
  connectToProxy,
  type EgressDestination,
  openProxyTunnel,
  type ProxyEndpoint,
  proxyHeaders,
  startClientTls,
  unbracketedUrlHost,
  urlPortOrDefault,
} from './tunnel.ts';

const USER_AGENT = 'Kontiki';
/**
 * The timeout for a local lookup of a name that the proxy will resolve anyway. Behind a proxy, the machine's own DNS
 * may not respond.
 */
const LOOKUP_MS_MAX = 2000;

/** How a destination is reached. With no field set, the machine's proxy is used where it applies. */
export interface EgressRoute {
  /**
   * True if the destination is a node, a Pod or a Service of this cluster. The machine's proxy is then not used,
   * whatever the address.
   */
  isInCluster?: boolean | undefined;
  /**
   * A proxy that the user has configured for this destination, replacing the machine's proxy. 'none' means no proxy at
   * all.
   */
  proxy?: ProxyEndpoint | 'none' | undefined;
  /** The destination's IP address, if its host name is that of a Service. */
  address?: string | undefined;
  lookup?: LookupFunction | undefined;
  /** Set if a user chose the destination, which then must not resolve to the machine itself. */
  guard?: { refusal: () => Error; isForbidden?: ((ip: string) => boolean) | undefined } | undefined;
}

export type EgressRequestOptions = Omit<RequestOptions, 'lookup' | 'headers' | 'createConnection'> &
  Pick<ConnectionOptions, 'secureContext'> & { headers?: Record<string, string | string[] | number> };

/** Creates keep-alive connection pools for requests that need no proxy. */
export function createEgressAgents(options: ConstructorParameters<typeof SecureAgent>[0]): {
  plain: Agent;
  secure: SecureAgent;
} {
  return { plain: new Agent(options), secure: new SecureAgent(options) };
}

/**
 * Starts a request, like `https.request`. If the options name no certificate authority, the machine's authorities are
 * trusted. A request through a proxy gets its own connection. @throws the guard's error, and HTTP_PROXY_INVALID.
 */
export function sendEgressRequest(url: URL, given: EgressRequestOptions, route: EgressRoute = {}): ClientRequest {
  const isSecure = url.protocol === 'https:';
  const to = { host: unbracketedUrlHost(url), port: urlPortOrDefault(url) };
  const needsTrust = isSecure && given.rejectUnauthorized !== false && !given.secureContext && !given.ca;
  const isAnonymous = !Object.keys(given.headers ?? {}).some((name) => name.toLowerCase() === 'user-agent');
  const options = {
    agent: false,
    ...given,
    ...(needsTrust && tlsTrustOptions({})),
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
    const name = tls.servername === undefined ? tlsServerNameOptions(to.host) : {};
    return isSecure
      ? await startClientTls(socket, { ...name, ...(tls as ConnectionOptions), host: to.host }, cancel.signal)
      : socket;
  }
  class ProxiedRequest extends ClientRequest {
    /**
     * Node would report the cancellation only once the connection is established, which an unresponsive proxy delays
     * forever.
     */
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

/** Opens a TCP connection, with TLS if `tls` is given. @throws Error if it is not established within `timeoutMs`. */
export async function openEgressConnection(
  to: EgressDestination,
  { tls, timeoutMs, ...route }: EgressRoute & { tls?: TlsTrust | undefined; timeoutMs: number },
): Promise<Socket> {
  const lookup = lookupFor(to, route);
  const proxy = proxyFor({ ...to, isPlainHttp: false }, route);
  const cancel = new AbortController();
  const { signal } = cancel;
  const timer = abortAfter(cancel, timeoutMs);
  try {
    const socket = await (proxy === undefined
      ? awaitSocketConnected(connect({ ...to, lookup }), 'connect', signal)
      : throughProxy(proxy, { to, route, isForwarded: false, signal }));
    if (tls === undefined) return socket;
    return await startClientTls(
      socket,
      { ...tlsTrustOptions({ ...tls, serverName: tls.serverName ?? to.host }), host: to.host },
      signal,
    );
  } finally {
    clearTimeout(timer);
  }
}

const abortAfter = (cancel: AbortController, timeoutMs: number): NodeJS.Timeout =>
  setTimeout(() => cancel.abort(new Error(`no connection within ${timeoutMs / 1000} s`)), timeoutMs);

/** The lookup function for a direct connection. @throws the guard's error if the host is a forbidden IP address. */
function lookupFor({ host }: EgressDestination, { address, lookup, guard }: EgressRoute): LookupFunction | undefined {
  const find = address === undefined ? lookup : lookupOf(address);
  if (guard === undefined) return find;
  const { refusal, isForbidden = isLocalAddress } = guard;
  return nonLocalConnectOptions(host, refusal, { isForbidden, ...(find && { find }) }).lookup;
}

function lookupOf(address: string): LookupFunction {
  const family = isIP(address);
  return (_host, { all }, done) => (all === true ? done(null, [{ address, family }]) : done(null, address, family));
}

interface ChosenProxy {
  via: ProxyEndpoint;
  /** The environment variable that names the proxy; absent if the user configured it. */
  variable?: string;
}

function proxyFor(to: Parameters<typeof hostHttpProxyFor>[0], route: EgressRoute): ChosenProxy | undefined {
  if (route.proxy !== undefined) return route.proxy === 'none' ? undefined : { via: route.proxy };
  if (route.isInCluster === true || route.address !== undefined) return undefined;
  const found = hostHttpProxyFor(to);
  return (
    found && {
      via: { url: found.url, headers: { 'user-agent': [USER_AGENT] }, isVerified: true },
      variable: found.variable,
    }
  );
}

/** Opens a tunnel to the destination or, for a forwarded request, a connection to the proxy itself. */
async function throughProxy(
  { via, variable }: ChosenProxy,
  {
    to,
    route,
    isForwarded,
    signal,
  }: { to: EgressDestination; route: EgressRoute; isForwarded: boolean; signal: AbortSignal },
): Promise<Socket> {
  if (variable !== undefined) await refuseLocalName(to.host, route);
  try {
    if (isForwarded) return await connectToProxy(via, signal);
    return await openProxyTunnel(via, { host: route.address ?? to.host, port: to.port }, signal);
  } catch (error) {
    if (variable === undefined) throw error;
    const proxy = `the proxy ${via.url.host} (${variable})`;
    const why = signal.aborted ? 'it did not answer in time' : errorMessageOf(error);
    const message = `no connection through ${proxy}: ${why}; to connect directly, add ${to.host} to NO_PROXY`;
    throw new KontikiError('HTTP_UNREACHABLE', message, 'later', error);
  }
}

/**
 * Rejects a guarded name if any of its addresses is local, because the machine's proxy may run on this machine and
 * resolves names itself. A name that the machine cannot resolve is left to the proxy's own rules.
 */
async function refuseLocalName(host: string, { guard, lookup = lookupByHost }: EgressRoute): Promise<void> {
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
