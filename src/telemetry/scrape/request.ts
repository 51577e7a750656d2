/**
 * Requests to Pods, and to the servers that monitors name beside them. The names of these servers must not lead to the node itself.
 */
import { lookup as lookupByHost } from 'node:dns';
import { Agent, type IncomingMessage, request as requestPlainly } from 'node:http';
import { Agent as SecureAgent, request as requestSecurely } from 'node:https';
import { isIP, type LookupFunction } from 'node:net';
import { isLocalAddress, namedAs, outsideOnly, trustIn } from '#src/drivers/trust.ts';
import {
  connectToProxy,
  hostOf,
  isNamed,
  portOf,
  proxyHeaders,
  proxyOfEnvironment,
  secured,
  tunnel,
  type Via,
} from './proxy.ts';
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
  const kept = { keepAlive: true, timeout: KEPT_MS_MAX, maxFreeSockets: 1 };
  const plain = new Agent(kept);
  const secure = new SecureAgent(kept);

  function viaOf(proxy: ScrapeProxy | undefined, url: URL): Via | undefined {
    if (proxy === undefined) return undefined;
    const found = proxy.url === undefined ? proxyOfEnvironment(url, process.env) : { ...proxy, url: proxy.url };
    if (found === undefined || isNamed(found.noProxy, { host: hostOf(url), port: portOf(url) })) return undefined;
    const { address, connectHeaders: headers, isVerified } = proxy;
    // The administrator of the machine may have a proxy on it.
    const lookup = proxy.url === undefined ? lookupByHost : outside(address, isForbidden, find);
    const at = new URL(found.url);
    if (proxy.url !== undefined) refuseForbidden(hostOf(at), isForbidden);
    return { url: at, lookup: lookup as LookupFunction, headers, isVerified };
  }

  async function send(asked: Asked): Promise<IncomingMessage> {
    const { timeoutMs, body, serverName, server } = asked;
    const url = new URL(asked.url);
    const isSecure = url.protocol === 'https:';
    const signal = AbortSignal.timeout(timeoutMs);
    const { isVerified = false, ca, cert, key, minVersion, maxVersion } = asked.tls ?? {};
    // Pods sign their certificates themselves, which does not matter for a request without secrets.
    const tls = {
      ...{ rejectUnauthorized: isVerified, cert, key, minVersion, maxVersion },
      ...(isSecure && isVerified && trustIn({ authorityPem: ca })),
      ...(serverName !== undefined && namedAs(serverName)),
    };
    const common = { method: body === undefined ? 'GET' : 'POST', headers: asked.headers, signal };
    const begin = async (): Promise<ReturnType<typeof requestPlainly>> => {
      if (server !== 'pod') refuseForbidden(hostOf(url), isForbidden);
      const via = viaOf(asked.proxy, url);
      if (via === undefined) {
        const agent = isSecure ? secure : plain;
        const lookup = server === 'pod' ? {} : { lookup: outside(server.address, isForbidden, find) };
        return (isSecure ? requestSecurely : requestPlainly)(url, {
          ...common,
          agent,
          ...lookup,
          ...(isSecure && tls),
        });
      }
      const headers = { host: url.host, ...asked.headers };
      if (!isSecure && via.url.protocol !== 'socks5:') {
        const socket = await connectToProxy(via, signal);
        const forProxy = { ...headers, ...proxyHeaders({ ...via, headers: {} }) };
        return requestPlainly({ ...common, path: asked.url, headers: forProxy, createConnection: () => socket });
      }
      const address = server === 'pod' ? undefined : server.address;
      const opened = await tunnel(via, { host: address ?? hostOf(url), port: portOf(url) }, signal);
      const named = namedAs(serverName ?? hostOf(url));
      const socket = isSecure ? await secured(opened, { ...tls, ...named, host: hostOf(url) }, signal) : opened;
      return requestPlainly({ ...common, path: url.pathname + url.search, headers, createConnection: () => socket });
    };
    try {
      const sent = await begin();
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
