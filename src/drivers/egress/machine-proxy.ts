/** Decides which connections go through the proxy that is set in the machine's environment variables. */
import { BlockList, isIP, isIPv6 } from 'node:net';
import { networkInterfaces } from 'node:os';
import { KontikiError } from '#src/base/errors.ts';
import { isLocalAddress } from '../trust.ts';
import type { EgressDestination } from './tunnel.ts';

export interface HostHttpProxy {
  url: URL;
  /** The environment variable that names the proxy, for messages. */
  variable: string;
}

/**
 * Private ranges that bypass the proxy. Pods, Services and most nodes have addresses in them. A rule for whole ranges
 * needs no knowledge of the cluster, so it also works in CLI commands, in helper processes, and before a node has
 * joined.
 */
const PRIVATE_RANGES = '10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 100.64.0.0/10, 198.18.0.0/15, fc00::/7';
const OWN_DOMAINS = 'localhost, .svc, .cluster.local, .clusterset.local';
const SCHEMES = ['http:', 'https:', 'socks5:'];

/**
 * The proxy for a destination; undefined if it is reached directly. Only plain HTTP uses `HTTP_PROXY`; everything else
 * is tunnelled through `HTTPS_PROXY`.
 * @throws HTTP_PROXY_INVALID.
 */
export function hostHttpProxyFor(
  to: EgressDestination & { isPlainHttp: boolean },
  env: NodeJS.ProcessEnv = process.env,
): HostHttpProxy | undefined {
  if (variableOf(to, env) === undefined || isOwn(to)) return undefined;
  return environmentProxyFor(to, env);
}

/**
 * Like `hostHttpProxyFor`, but without the exception for the cluster's own addresses, as Prometheus'
 * `proxyFromEnvironment` requires.
 */
export function environmentProxyFor(
  to: EgressDestination & { isPlainHttp: boolean },
  env: NodeJS.ProcessEnv = process.env,
): HostHttpProxy | undefined {
  const variable = variableOf(to, env);
  if (variable === undefined || matchesNoProxyList(env['no_proxy'] || env['NO_PROXY'] || '', to)) return undefined;
  const text = (env[variable] ?? '').trim().replace(/^socks5h:/i, 'socks5:');
  const url = URL.parse(text.includes('://') ? text : `http://${text}`);
  if (url !== null && SCHEMES.includes(url.protocol) && url.hostname !== '') return { url, variable };
  const shown = text.replace(/^(\w+:\/\/)?.*@/, '$1…@');
  const want = 'a URL such as http://proxy.example:3128, with http, https or socks5';
  throw new KontikiError('HTTP_PROXY_INVALID', `${variable} is '${shown}', and must be ${want}`, 'never');
}

/** The proxy variable that is set. As in curl, the lower-case name takes precedence. */
function variableOf({ isPlainHttp }: { isPlainHttp: boolean }, env: NodeJS.ProcessEnv): string | undefined {
  const name = isPlainHttp ? 'HTTP_PROXY' : 'HTTPS_PROXY';
  return [name.toLowerCase(), name].find((one) => (env[one] ?? '').trim() !== '');
}

/** Returns true if the destination is the machine itself, or may be part of the cluster. */
function isOwn(to: EgressDestination): boolean {
  if (isIP(to.host) === 0) return matchesNoProxyList(OWN_DOMAINS, to);
  if (isLocalAddress(to.host) || matchesNoProxyList(PRIVATE_RANGES, to)) return true;
  return Object.values(networkInterfaces()).some((own) => own?.some(({ address }) => address === to.host));
}

/** Returns true if a NO_PROXY-style list such as `10.0.0.0/8, .example.com, web:8080` matches the destination. */
export function matchesNoProxyList(list: string, { host: given, port }: EgressDestination): boolean {
  const host = given.toLowerCase().replace(/\.$/, '');
  return list.split(/[,\s]/).some((item) => {
    const text = item.toLowerCase();
    if (text === '') return false;
    if (text === '*') return true;
    const [, range = '', prefix] = /^(.+)\/(\d+)$/.exec(text) ?? [];
    if (isIP(range) > 0) {
      if (isIP(host) === 0 || Number(prefix) > (isIPv6(range) ? 128 : 32)) return false;
      const block = new BlockList();
      block.addSubnet(range, Number(prefix), isIPv6(range) ? 'ipv6' : 'ipv4');
      return block.check(host, isIPv6(host) ? 'ipv6' : 'ipv4');
    }
    if (isIP(text) > 0) return text === host;
    const [, name = '', ownPort] = /^\[?(.*?)\]?(?::(\d+))?$/.exec(text) ?? [];
    if (ownPort !== undefined && Number(ownPort) !== port) return false;
    const domain = name.replace(/^\*?\./, '');
    // A domain with a leading dot matches only subdomains, not the domain itself.
    return host.endsWith(`.${domain}`) || (host === domain && domain === name);
  });
}
