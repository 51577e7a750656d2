/** The hosts and resolv.conf of a Pod, as Kubernetes' kubelet writes them. */
import { existsSync, readFileSync } from 'node:fs';
import type { ResolverSettings, DnsSpec, SandboxSpec, Runtime } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';

/** The header line of a managed hosts file. Programs look for it to know that they may rely on the rest. */
const MANAGED = '# Kubernetes-managed hosts file';
const NAMESERVERS_MAX = 3;
/**
 * The file that lists the upstream resolvers of systemd-resolved, whose stub server listens only on the machine's
 * loopback.
 */
const BEHIND_STUB = '/run/systemd/resolve/resolv.conf';
const STUB = /^\s*nameserver\s+127\.0\.0\.53\b/m;

/** Builds a Pod's hosts file. `host` is the content of the machine's hosts file, which host-network Pods get. */
export function buildHostsFile(
  spec: Pick<SandboxSpec, 'hostname' | 'hostNetwork' | 'fqdn' | 'hostAliases' | 'podIp' | 'secondIp'>,
  { ip, host }: { ip: string | undefined; host: string },
): string {
  // A Pod gets no second IP address if the container engine assigns the addresses itself.
  const ips = [ip ?? [], ip === spec.podIp ? (spec.secondIp ?? []) : []].flat();
  // With setHostnameAsFQDN the host name is the full name, and the line still ends with the short one.
  const names = spec.fqdn ? [spec.fqdn, spec.fqdn.split('.')[0]] : [spec.hostname];
  const aliases = (spec.hostAliases ?? []).map((alias) => `${alias.ip}\t${alias.hostnames.join('\t')}`);
  return [
    ...(spec.hostNetwork
      ? [`${MANAGED} (host network).`, host.trimEnd()]
      : [
          `${MANAGED}.`,
          '127.0.0.1\tlocalhost',
          '::1\tlocalhost ip6-localhost ip6-loopback',
          'fe00::0\tip6-localnet',
          'fe00::0\tip6-mcastprefix',
          'fe00::1\tip6-allnodes',
          'fe00::2\tip6-allrouters',
          ...ips.map((own) => [own, ...names].join('\t')),
        ]),
    ...(aliases.length > 0 ? ['', '# Entries added by HostAliases.', ...aliases] : []),
    '',
  ].join('\n');
}

/**
 * The machine's resolv.conf as a Pod can use it. If it names systemd's loopback stub, which a Pod cannot reach, the
 * upstream servers are used.
 */
export function hostResolvConfForPod({ hostNetwork }: Pick<SandboxSpec, 'hostNetwork'>): string {
  const text = hostResolvConf();
  return !hostNetwork && STUB.test(text) && existsSync(BEHIND_STUB) ? readFileSync(BEHIND_STUB, 'utf8') : text;
}

/** Builds a Pod's resolv.conf. `host` is the content of the machine's resolv.conf. */
export function buildResolvConf(dns: DnsSpec, host: string): string {
  const own = parseResolvConf(host);
  const none: ResolverSettings = { nameservers: [], searches: [], options: [] };
  // The search domain `.`, which systemd writes, is omitted: musl cannot parse it, and every name is tried unchanged
  // after the search domains anyway.
  const searchesOfHost = own.searches.filter((domain) => domain !== '.');
  const taken =
    dns.fromHost === 'all' ? own : dns.fromHost === 'searches' ? { ...none, searches: searchesOfHost } : none;
  const parts = [dns, taken, dns.more ?? none];
  const nameservers = [...new Set(parts.flatMap((part) => part.nameservers))].slice(0, NAMESERVERS_MAX);
  const searches = [...new Set(parts.flatMap((part) => part.searches))];
  const options = new Map(parts.flatMap((part) => part.options).map((option) => [option.split(':')[0], option]));
  return [
    ...nameservers.map((server) => `nameserver ${server}`),
    ...(searches.length > 0 ? [`search ${searches.join(' ')}`] : []),
    ...(options.size > 0 ? [`options ${[...options.values()].join(' ')}`] : []),
    '',
  ].join('\n');
}

/** The resolv.conf of this machine; '' when it has none. */
export function hostResolvConf(): string {
  return existsSync('/etc/resolv.conf') ? readFileSync('/etc/resolv.conf', 'utf8') : '';
}

export function parseResolvConf(text: string): ResolverSettings {
  const valuesOf = (keyword: string): string[][] =>
    [...text.matchAll(new RegExp(`^\\s*${keyword}\\s+(.+)$`, 'gm'))].map(([, rest = '']) => rest.trim().split(/\s+/));
  return {
    nameservers: valuesOf('nameserver').map(([server = '']) => server),
    // Only the last `search` line of resolv.conf takes effect.
    searches: valuesOf('search').at(-1) ?? [],
    options: valuesOf('options').flat(),
  };
}

/**
 * The two ports that an engine's driver implements, Runtime and Volumes. Only the driver knows how its containers
 * access their volumes.
 */
export interface ContainerEngine extends Runtime {
  readonly volumes: Volumes;
}
