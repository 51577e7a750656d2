/** The DNS settings of a Pod, from its dnsPolicy and dnsConfig, as Kubernetes' kubelet reads them. Pure. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { CLUSTER_DOMAIN, isClusterDns, isDnsServedByNodes } from '#src/api/well-known.ts';
import type { DnsSpec, ResolverSettings } from '#src/base/ports/runtime.ts';

function clusterServer(services: readonly Service[], answersNames: boolean, address?: string): string | undefined {
  const found = services.find(isClusterDns);
  if (found && isDnsServedByNodes(found, [])) {
    if (!answersNames) return undefined;
    if (address !== undefined) return address;
  }
  const ip = found?.spec?.clusterIP;
  return ip === undefined || ip === 'None' || ip === '' ? undefined : ip;
}

function configured({ spec }: Pod): ResolverSettings | undefined {
  const config = spec?.dnsConfig;
  if (!config) return undefined;
  return {
    nameservers: config.nameservers ?? [],
    searches: config.searches ?? [],
    options: (config.options ?? []).map(({ name = '', value }) => (value === undefined ? name : `${name}:${value}`)),
  };
}

/**
 * The DNS settings of a Pod; undefined if it uses the host's resolvers, which is also the case for ClusterFirst in a
 * cluster without a DNS server. `address` is the address of the nodes' own DNS server, if it differs from its Service's
 * address.
 */
export function resolvePodDns(
  pod: Pod,
  services: readonly Service[],
  answersNames = true,
  address?: string,
): DnsSpec | undefined {
  const more = configured(pod);
  const rest = more ? { more } : {};
  if (pod.spec?.dnsPolicy === 'None') return { nameservers: [], searches: [], options: [], ...rest };
  const server = wantsClusterDns(pod) ? clusterServer(services, answersNames, address) : undefined;
  if (server === undefined)
    return more ? { nameservers: [], searches: [], options: [], fromHost: 'all', more } : undefined;
  const searches = [`${pod.metadata.namespace}.svc.${CLUSTER_DOMAIN}`, `svc.${CLUSTER_DOMAIN}`, CLUSTER_DOMAIN];
  return { nameservers: [server], searches, options: ['ndots:5'], fromHost: 'searches', ...rest };
}

function wantsClusterDns({ spec }: Pod): boolean {
  const { dnsPolicy = 'ClusterFirst', hostNetwork } = spec ?? {};
  return dnsPolicy === 'ClusterFirstWithHostNet' || (dnsPolicy === 'ClusterFirst' && !hostNetwork);
}

/** Returns true if the Pod asks for the cluster's DNS, and these settings give it the host's resolvers instead. */
export const fallsBackToHostDns = (pod: Pod, dns: DnsSpec | undefined): boolean =>
  wantsClusterDns(pod) && (dns?.nameservers.length ?? 0) === 0;
