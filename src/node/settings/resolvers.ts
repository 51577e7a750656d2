/**
 * The DNS resolvers for names outside the cluster: those in the node's settings, or else those in the host's
 * resolv.conf.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { DatagramTarget } from '#src/base/ports/datagrams.ts';
import { isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';
import type { HostDnsConfig } from '#src/network/dns/respond.ts';

export interface DnsSettings {
  /** Resolvers for names outside the cluster, as ADDRESS or ADDRESS:PORT. By default the host's resolvers are used. */
  upstream?: string[];
  /** Resolvers for specific domains, keyed by domain. */
  stubDomains: Record<string, string[]>;
}

const PORT = 53;
/** How often the host's resolvers are read again, since they change when a machine moves to another network. */
const POLL_AGAIN_MS = 5000;

/** Whether the text is an IPv6 resolver address. A link-local address may include its interface: `fe80::1%eth0`. */
const isServer6 = (text: string): boolean => isIpv6(text.replace(/^(fe[89ab][\da-f]:.*)%[\w.-]{1,15}$/i, '$1'));

/**
 * Parses a resolver address: `10.0.0.2`, `10.0.0.2:5353`, `fd00::2` or `[fd00::2]:5353`. Returns undefined for anything
 * else.
 */
export function parseResolverAddress(text: string): DatagramTarget | undefined {
  if (isIpv4(text) || isServer6(text)) return { host: text, port: PORT };
  const [, six, four, digits] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(text) ?? [];
  const port = Number(digits);
  const isAddress = six === undefined ? isIpv4(four ?? '') : isServer6(six);
  return isAddress && port > 0 && port < 65_536 ? { host: six ?? four ?? '', port } : undefined;
}

const serversOf = (texts: readonly string[]): DatagramTarget[] =>
  texts.flatMap((text) => parseResolverAddress(text) ?? []);

export function createUpstreamResolvers(options: {
  clock: Clock;
  settings: DnsSettings;
  resolvers: (() => { nameservers: string[]; searches: string[] }) | undefined;
}): () => HostDnsConfig {
  const { clock, settings, resolvers } = options;
  const stubDomains = Object.fromEntries(
    Object.entries(settings.stubDomains).map(([domain, servers]) => [domain, serversOf(servers)]),
  );
  let known: HostDnsConfig | undefined;
  let lookedAtMs = 0;
  return () => {
    if (known !== undefined && clock.monotonicMs() - lookedAtMs < POLL_AGAIN_MS) return known;
    lookedAtMs = clock.monotonicMs();
    const host = resolvers?.() ?? { nameservers: [], searches: [] };
    known = { servers: serversOf(settings.upstream ?? host.nameservers), stubDomains, searches: host.searches };
    return known;
  };
}
