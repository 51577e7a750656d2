/**
 * Implements host ports as DNAT rules in the kernel, so that clients reach the Pod directly, as with the CNI plug-in
 * portmap. The Pod and its NetworkPolicies see the real clients, and connections continue while the node process is
 * down. Only ports that the node has reserved (host-ports.ts) are redirected, never those of another server.
 */
import { createCidrMatcher } from '#src/base/cidr.ts';
import type { NodeNetwork, PodNetworkAttachment, PodNetworkPolicy } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { HostPort } from '#src/base/ports/runtime.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { hostPortAddressesOf, type HostPortAddresses } from '../host-ports/listen-addresses.ts';
import { runSystemCommand } from '../system/commands.ts';
import { nftFamiliesOfNetwork, nodeNetworkForIpFamily, NFT_IPV4, NFT_IPV6, type NftFamily } from './family.ts';
import { networkPolicyNftTableName } from './network-policy-nftables.ts';
import {
  CLUSTER_DNS_PORT,
  clusterNftTableName,
  loopbackNftChains,
  skipOutsideClientsRules,
} from './service-nftables.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';

const NOT_APPLIED: ProblemKind = {
  part: 'host-ports',
  effect: 'Host ports of Pods on this node may not answer.',
  afterMs: 0,
};

/** A host port that is forwarded to the Pod at `ip`. */
export interface ForwardedHostPort extends HostPort {
  ip: string;
}

export interface HostPortRules {
  /** Forwards exactly these host ports from now on. `repair` retries rules that failed. */
  lead: (ports: readonly ForwardedHostPort[]) => Promise<void>;
  /**
   * Returns true if a node serves DNS at this address and port of the machine. The port is then not free there, and its
   * clients are not redirected.
   */
  isForNames: (ip: string, port: number) => boolean;
  /**
   * Returns true if the clients of such a port may be redirected all the same. That is so at the node's own address,
   * where its DNS server is only a fallback, until a Pod needs it.
   */
  isUnusedDnsPort: (ip: string, port: number) => boolean;
  /** Returns true if NetworkPolicies limit access to the Pod at this address, or if that is not known yet. */
  isLimited: (ip: string) => boolean;
  /** The addresses on which host ports without a `hostIP` are opened; undefined means all addresses of the machine. */
  places: () => HostPortAddresses | undefined;
}

/** The host port rules, with the methods through which the data plane keeps them up to date. */
export interface HostPortRuleWriter extends HostPortRules {
  prepare: (network: NodeNetwork) => void;
  /** Records a connected Pod, so that its IPv6 address gets rules too. */
  connected: (pod: PodNetworkAttachment) => Promise<void>;
  disconnected: (podUid: string) => void;
  limit: (policies: readonly PodNetworkPolicy[]) => void;
  /** Ends the redirection of port 53 at the node's own address. */
  reserveDnsPort: () => Promise<void>;
  /** Writes the rules again if they were removed. */
  repair: () => Promise<void>;
  /** Stops the updates; no rule is written after this. */
  end: () => Promise<void>;
}

export const hostPortTableName = (network: Pick<NodeNetwork, 'clusterId' | 'podCidr'>): string =>
  `${networkPolicyNftTableName(network)}-ports`;

/** The wildcard addresses with which a server listens on all addresses of a family. */
const EVERY: Record<NftFamily['ip'], readonly string[]> = { ip: ['', '0.0.0.0', '::'], ip6: ['', '::'] };

const block = (head: string, lines: readonly string[]): string =>
  `  ${head} {\n${lines.map((line) => `    ${line}\n`).join('')}  }\n`;

/**
 * The nftables map and key for a port in a family's rules. Undefined if the node process proxies the port itself, or if
 * the port belongs to the other family.
 */
function placeOf(
  { hostIp, hostPort, protocol }: HostPort,
  { ip, loopback, localhost }: NftFamily,
): { map: 'every' | 'single'; key: string } | undefined {
  const key = `${protocol.toLowerCase()} . ${hostPort}`;
  if (EVERY[ip].includes(hostIp)) return { map: 'every', key };
  if (hostIp.includes(':') !== (ip === 'ip6')) return undefined;
  // A port that is open on the loopback address alone needs no rule for packets from outside.
  const isLoopback = ip === 'ip' ? createCidrMatcher(loopback)(hostIp) : hostIp === localhost;
  return isLoopback ? undefined : { map: 'single', key: `${hostIp} . ${key}` };
}

/**
 * Builds the nftables table of host ports, which replaces the previous table in one transaction. `ports` have addresses
 * of this family; without any ports there is no table.
 */
export function hostPortRuleset(
  network: NodeNetwork,
  ports: readonly ForwardedHostPort[],
  family: NftFamily = NFT_IPV4,
): string {
  const { ip, address, loopback, localhost } = family;
  const own = nodeNetworkForIpFamily(network, family) ?? network;
  const name = `${ip} ${hostPortTableName(network)}`;
  const fresh = `table ${name}\ndelete table ${name}\n`;
  const maps = { every: new Map<string, string>(), single: new Map<string, string>() };
  for (const port of ports) {
    const place = placeOf(port, family);
    if (place) maps[place.map].set(place.key, `${port.ip} . ${port.containerPort}`);
  }
  const { every, single } = maps;
  if (every.size + single.size === 0) return fresh;
  const elements = (all: Iterable<string>): string[] => {
    const text = [...all].join(', ');
    return text === '' ? [] : [`elements = { ${text} }`];
  };
  const entries = (map: ReadonlyMap<string, string>): string[] =>
    elements([...map].map(([key, to]) => `${key} : ${to}`));
  const pods = new Set(ports.map((port) => `${port.ip} . ${port.ip}`));
  const ranges = `{ ${own.clusterPodCidr}, ${own.serviceCidr} }`;
  const forNames = `${ip} daddr ${ranges} meta l4proto { tcp, udp } th dport ${CLUSTER_DNS_PORT} return`;
  // Another node on the machine may use the same port on its own address.
  const notOwn = hostPortAddressesOf(network) ? `${ip} daddr != ${ranges} ` : '';
  // A local node has reserved the port only at localhost, and another server may have it at the machine's addresses.
  const shared = network.isLocal === true ? `${ip} daddr ${localhost} ` : notOwn;
  const skipOutside = skipOutsideClientsRules(network);
  const toSingle = [`dnat ${ip} to ${ip} daddr . meta l4proto . th dport map @single`];
  const toEvery = [forNames, `${shared}fib daddr type local dnat ${ip} to meta l4proto . th dport map @every`];
  const onlyLocalhost = `${ip} daddr ${loopback} ${ip} daddr != ${localhost} return`;
  const fromHere = [
    // Only localhost itself is matched, because other servers, such as DNS resolvers, may use the port on other
    // loopback addresses.
    ...loopbackNftChains(own, family, `${ip} daddr ${localhost} meta l4proto . th dport @open`),
    ['chain outputsingle', ['type nat hook output priority -99; policy accept', onlyLocalhost, ...toSingle]] as const,
    ['chain output', ['type nat hook output priority -98; policy accept', onlyLocalhost, ...toEvery]] as const,
  ];
  return [
    fresh,
    `table ${name} {\n`,
    block('map every', [`type inet_proto . inet_service : ${address} . inet_service`, ...entries(every)]),
    block('map single', [
      `type ${address} . inet_proto . inet_service : ${address} . inet_service`,
      ...entries(single),
    ]),
    block('set open', ['type inet_proto . inet_service', ...elements(every.keys())]),
    block('set self', [`type ${address} . ${address}`, ...elements(pods)]),
    // These host port chains run after the Service chains, so that a node port takes precedence over a host port. Rules
    // for specific addresses come first, including such rules in the tables of other nodes.
    block('chain preroutingsingle', [
      'type nat hook prerouting priority -99; policy accept',
      ...skipOutside,
      ...toSingle,
    ]),
    block('chain prerouting', ['type nat hook prerouting priority -98; policy accept', ...skipOutside, ...toEvery]),
    // IPv6 gets no chains for the machine's local clients. The node process proxies those, which also works for servers
    // that have no IPv6.
    ...(ip === 'ip' ? fromHere.map(([head, lines]) => block(head, lines)) : []),
    block('chain postrouting', [
      'type nat hook postrouting priority 99; policy accept',
      // Hairpin traffic is masqueraded: a Pod that reaches itself must see another source address, or it would reply to
      // itself directly.
      `ct status dnat ${ip} saddr . ${ip} daddr @self masquerade`,
    ]),
    '}\n',
  ].join('');
}

export function createHostPortRuleWriter(options: {
  nft: string;
  conntrack: string | undefined;
  log: Log;
}): HostPortRuleWriter {
  const { nft, conntrack, log } = options;
  let network: NodeNetwork | undefined;
  /**
   * The host ports to forward. Undefined until the runtime has reported them; until then the rules of an earlier
   * process stay in force.
   */
  let wanted: readonly ForwardedHostPort[] | undefined;
  let written: string | undefined;
  /** The ports whose rules are in force. */
  let led: ReadonlySet<string> = new Set();
  let writing: Promise<void> = Promise.resolve();
  let ended = false;
  let isDnsPortReserved = false;
  let limited: ReadonlySet<string> | undefined;
  const secondOf = new Map<string, { ip: string; ip6: string }>();

  async function writeNow(): Promise<void> {
    const known = network;
    if (!known || !wanted || ended) return;
    const isReserved = ({ hostIp, hostPort }: HostPort): boolean =>
      isDnsPortReserved && hostIp === known.nodeIp && hostPort === CLUSTER_DNS_PORT;
    const allowed = wanted.filter((port) => !isReserved(port));
    const text = textOf(known, allowed, [...secondOf.values()]);
    if (text === written) return;
    const all = new Map(allowed.map((port) => [JSON.stringify(port), port]));
    await runSystemCommand(nft, ['-f', '-'], text);
    written = text;
    const fresh = [...all].flatMap(([key, port]) => (led.has(key) ? [] : [port]));
    led = new Set(all.keys());
    if (fresh.length === 0) return;
    await takeOver(nft, fresh, known);
    if (conntrack !== undefined) await forgetFlows(conntrack, fresh, known);
  }

  /** Writes run one after another, each with the ports that are desired at that time. */
  function write(): Promise<void> {
    writing = writing.then(writeNow).then(
      () => log.problems.ended(NOT_APPLIED),
      (error: unknown) => {
        log.problems.failed(NOT_APPLIED, errorMessageOf(error));
        log.warn('failed to apply the hostPort rules; retrying', { error: errorMessageOf(error) });
      },
    );
    return writing;
  }

  return {
    prepare(next) {
      network = next;
    },
    async lead(ports) {
      wanted = ports;
      await write();
    },
    isForNames(ip, port) {
      if (port !== CLUSTER_DNS_PORT || !network) return false;
      return [network.clusterPodCidr, network.serviceCidr].some((range) => createCidrMatcher(range)(ip));
    },
    isUnusedDnsPort: (ip, port) => !isDnsPortReserved && ip === network?.nodeIp && port === CLUSTER_DNS_PORT,
    async reserveDnsPort() {
      isDnsPortReserved = true;
      await write();
    },
    isLimited: (ip) => limited?.has(ip) ?? true,
    places: () => network && hostPortAddressesOf(network),
    async connected({ podUid, ip, ip6 }) {
      if (secondOf.get(podUid)?.ip6 === ip6) return;
      if (ip6 === undefined) secondOf.delete(podUid);
      else secondOf.set(podUid, { ip, ip6 });
      if (wanted?.some((port) => port.ip === ip)) await write();
    },
    disconnected: (podUid) => void secondOf.delete(podUid),
    limit(policies) {
      limited = new Set(policies.flatMap(({ ip, ingress }) => (ingress ? [ip] : [])));
    },
    async repair() {
      if (network && wanted && wanted.length > 0 && written !== undefined) {
        const table = hostPortTableName(network);
        const listed = await runSystemCommand(nft, ['list', 'chain', 'ip', table, 'prerouting']).catch(() => ''); // The table has been removed.
        if (!listed.includes('@every')) written = undefined;
      }
      await write();
    },
    async end() {
      ended = true;
      await writing;
    },
  };
}

/** Builds the rules for all IP families. `pods` holds the addresses of dual-stack Pods. */
function textOf(known: NodeNetwork, ports: readonly ForwardedHostPort[], pods: { ip: string; ip6: string }[]): string {
  const seconds = new Map(pods.map(({ ip, ip6 }) => [ip, ip6]));
  const inIpv6 = ports.flatMap((port) => {
    const ip6 = seconds.get(port.ip);
    return ip6 === undefined ? [] : [{ ...port, ip: ip6 }];
  });
  return nftFamiliesOfNetwork(known)
    .map((family) => hostPortRuleset(known, family === NFT_IPV6 ? inIpv6 : ports, family))
    .join('');
}

/** Removes rules that a stopped node on this machine has left for ports that now belong to this node. */
async function takeOver(nft: string, ports: readonly ForwardedHostPort[], known: NodeNetwork): Promise<void> {
  const tables = await runSystemCommand(nft, ['list', 'tables']);
  const others = [...tables.matchAll(/^table (?:ip6?) (\S+-ports)$/gm)].flatMap(([, name = '']) =>
    name.startsWith(`${clusterNftTableName(known.clusterId)}-`) && name !== hostPortTableName(known) ? [name] : [],
  );
  for (const name of new Set(others))
    for (const family of nftFamiliesOfNetwork(known))
      for (const port of ports) {
        const place = placeOf(port, family);
        const element = place && `delete element ${family.ip} ${name} ${place.map} { ${place.key} }\n`;
        if (element) await runSystemCommand(nft, ['-f', '-'], element).catch(() => undefined); // The other table has no rule for this port.
      }
}

/**
 * Deletes the UDP conntrack entries of these ports. Otherwise a client that keeps sending would still reach the
 * previous Pod, or bypass the rules.
 */
async function forgetFlows(conntrack: string, ports: readonly ForwardedHostPort[], known: NodeNetwork): Promise<void> {
  for (const port of new Set(ports.flatMap(({ protocol, hostPort }) => (protocol === 'UDP' ? [hostPort] : []))))
    for (const family of nftFamiliesOfNetwork(known)) {
      const which = ['-f', family === NFT_IPV4 ? 'ipv4' : 'ipv6', '-p', 'udp', '--orig-port-dst', String(port)];
      await runSystemCommand(conntrack, ['-D', ...which]).catch(() => undefined); // There are no such flows.
    }
}
