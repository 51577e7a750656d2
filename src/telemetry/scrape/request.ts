/**
 * Requests to Pods, and to the servers that monitors name beside them. The names of these servers must not lead to the node itself.
 */
import { lookup as lookupByHost } from 'node:dns';
import type { IncomingMessage } from 'node:http';
import { isIP, type LookupFunction } from 'node:net';
import { createAgents, type Route, sendRequest } from '#src/drivers/egress/egress.ts';
import { environmentProxyFor, isNamed } from '#src/drivers/egress/machine-proxy.ts';
import { hostOf, portOf } from '#src/drivers/egress/tunnel.ts';
import { isLocalAddress, namedAs, outsideOnly, trustIn } from '#src/drivers/trust.ts';
import type { ScrapeProxy, TlsAccess } from './target.ts';

const KEPT_MS_MAX = 90_000;

export interface Asked {
  url: string;
  headers: Record<string, string>;
  /** The body of a POST request; without it, the request is a GET. */
  body?: string;
  tls?: TlsAccess | undefined;
  serverName?: string | undefined;
  proxy?: ScrapeProxy | undefined;
  /** Who chose the address: the cluster for a Pod, and for another server a user who may only create monitors. */
  server: 'pod' | { address?: string | undefined };
  timeoutMs: number;
}

export interface Requester {
  /** Sends a request. Redirects are not followed. @throws Error when there is no answer. */
  send(asked: Asked): Promise<IncomingMessage>;
  close(): void;
}

export function createRequester({
  isForbidden = isLocalAddress,
  lookup: find = lookupByHost as LookupFunction,
}: {
  isForbidden?: ((ip: string) => boolean) | undefined;
  /** Finds the addresses behind names. */
  lookup?: LookupFunction | undefined;
} = {}): Requester {
  const { plain, secure } = createAgents({ keepAlive: true, timeout: KEPT_MS_MAX, maxFreeSockets: 1 });

  /** The proxy that a monitor's own fields ask for. */
  function proxyOf(proxy: ScrapeProxy, url: URL): Route['proxy'] {
    const { address, connectHeaders: headers, isVerified } = proxy;
    const to = { host: hostOf(url), port: portOf(url), isPlainHttp: url.protocol !== 'https:' };
    if (proxy.url === undefined) {
      // The administrator of the machine may have a proxy on it.
      const found = environmentProxyFor(to);
      return found === undefined ? 'none' : { url: found.url, headers, isVerified };
    }
    if (isNamed(proxy.noProxy, to)) return 'none';
    const at = new URL(proxy.url);
    refuseForbidden(hostOf(at), isForbidden);
    return { url: at, lookup: outside(address, isForbidden, find), headers, isVerified };
  }

  function routeOf({ server, proxy: wanted }: Asked, url: URL): Route {
    if (server !== 'pod') refuseForbidden(hostOf(url), isForbidden);
    const proxy = wanted && proxyOf(wanted, url);
    if (server === 'pod') return { isInCluster: true, proxy };
    const refusal = (): Error => new Error(`${hostOf(url)} has only addresses of the node itself`);
    return { proxy, address: server.address, lookup: find, guard: { refusal, isForbidden } };
  }

  async function send(asked: Asked): Promise<IncomingMessage> {
    const { timeoutMs, body, serverName } = asked;
    const url = new URL(asked.url);
    const isSecure = url.protocol === 'https:';
    const signal = AbortSignal.timeout(timeoutMs);
    const { isVerified = false, ca, cert, key, minVersion, maxVersion } = asked.tls ?? {};
    // Pods sign their certificates themselves, which does not matter for a request without secrets.
    const tls = {
      rejectUnauthorized: isVerified,
      cert,
      key,
      minVersion,
      maxVersion,
      ...(isSecure && isVerified && trustIn({ authorityPem: ca })),
      ...(serverName !== undefined && namedAs(serverName)),
    };
    const common = { method: body === undefined ? 'GET' : 'POST', headers: asked.headers, signal };
    try {
      const options = isSecure ? { ...common, ...tls, agent: secure } : { ...common, agent: plain };
      const sent = sendRequest(url, options, routeOf(asked, url));
      return await new Promise<IncomingMessage>((resolve, reject) => {
        sent.once('response', resolve);
        sent.once('error', reject);
        sent.end(body);
      });
    } catch (error) {
      throw signal.aborted ? late(timeoutMs) : error;
    }
  }

  return {
    send,
    close() {
      plain.destroy();
      secure.destroy();
    },
  };
}

export const late = (timeoutMs: number): Error => new Error(`it did not answer within ${timeoutMs / 1000} s`);

function refuseForbidden(host: string, isForbidden: (ip: string) => boolean): void {
  if (isIP(host) > 0 && isForbidden(host)) throw new Error('its address is one of the node itself');
}

/** Finds a server by its name, or at the address of its Service, but never on the node itself. */
function outside(
  address: string | undefined,
  isForbidden: (ip: string) => boolean,
  find: LookupFunction,
): LookupFunction {
  const known: LookupFunction =
    address === undefined ? find : (_host, _options, done) => done(null, [{ address, family: isIP(address) }]);
  return (host, options, done) => {
    const refusal = (): Error => new Error(`${host} has only addresses of the node itself`);
    outsideOnly(host, refusal, { isForbidden, find: known }).lookup(host, options, done);
  };
}

/**
 * Which hosts a monitor's fields must not name. It decides for the host of a URL too, as far as possible without resolving
 * it.
 */
export function isLocalHost(host: string): boolean {
  return host === 'localhost' || (isIP(host) > 0 && isLocalAddress(host));
}
