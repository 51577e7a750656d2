/**
 * Discovers targets from DNS records (`dnsSDConfigs`).
 * Source: Prometheus 3, documentation of dns_sd_config.
 */
import { isIPv6 } from 'node:net';
import type { ClusterNameResolver } from './cluster-names.ts';
import type { ScrapeJob } from './job.ts';
import type { ScrapeCredentials } from './target.ts';

export type TargetDiscoveryConfig = {
  refreshMs: number;
  job: ScrapeJob;
} & (
  | {
      type: 'http';
      url: string;
      /** The address of the Service that the URL names, if any. */ address?: string;
      serverName?: string;
      access?: ScrapeCredentials;
    }
  | {
      type: 'dns';
      names: readonly string[];
      record: 'A' | 'AAAA' | 'MX' | 'NS' | 'SRV';
      /** The port of the targets, or 0 for SRV records. */ port: number;
    }
);

type Asked = Pick<Extract<TargetDiscoveryConfig, { type: 'dns' }>, 'names' | 'record' | 'port'>;
type Labels = Record<string, string>;

/** Returns the labels of each target. @throws those of Node's resolver. */
export async function discoverDnsTargets(
  { names, record, port }: Asked,
  { resolverFor }: Pick<ClusterNameResolver, 'resolverFor'>,
): Promise<Labels[]> {
  const found: Labels[] = [];
  for (const name of names) {
    const { resolver, full } = await resolverFor(name);
    const add = (host: string, at: number, more: Labels = {}): void => {
      const bare = host.replace(/\.$/, '');
      const address = isIPv6(bare) ? `[${bare}]:${at}` : `${bare}:${at}`;
      found.push({ __meta_dns_name: name, ...more, __address__: address });
    };
    if (record === 'SRV')
      for (const one of await resolver.resolveSrv(full))
        add(one.name, one.port, {
          __meta_dns_srv_record_target: one.name,
          __meta_dns_srv_record_port: String(one.port),
        });
    else if (record === 'MX')
      for (const { exchange } of await resolver.resolveMx(full))
        add(exchange, port, { __meta_dns_mx_record_target: exchange });
    else if (record === 'NS')
      for (const host of await resolver.resolveNs(full)) add(host, port, { __meta_dns_ns_record_target: host });
    else for (const ip of await (record === 'A' ? resolver.resolve4(full) : resolver.resolve6(full))) add(ip, port);
  }
  return found;
}
