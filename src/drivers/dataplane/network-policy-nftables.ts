/**
 * Builds the text of the nftables table with the NetworkPolicies of one node's Pods. Pure.
 *
 *   forward ─ senders:   address → jump p…   (egress)
 *           └ receivers: address → jump p…   (ingress)
 *   p…: a line for each flow that a rule allows (return), then drop
 *
 * Pods with the same rules share a chain, and rules with the same Pods share a set. Each node has its own table. The
 * process that connects a Pod writes it, whether or not it owns the Services' table, and the table stays in force while
 * that process is down.
 */
import { createHash } from 'node:crypto';
import { splitCidr } from '#src/base/cidr.ts';
import type {
  DataplanePolicyRule,
  NetworkPolicyPortRange,
  NodeNetwork,
  PodNetworkPolicy,
} from '#src/base/ports/dataplane.ts';
import { NFT_IPV4, type NftFamily, nodeNetworkForIpFamily } from './family.ts';
import { antiSpoofingRules, CLUSTER_DNS_PORT, clusterNftTableName } from './service-nftables.ts';

const COMMENT_CHARACTERS_MAX = 120;

/** The name of a node's NetworkPolicy table, which is derived from its Pod CIDR. */
export function networkPolicyNftTableName({ clusterId, podCidr }: Pick<NodeNetwork, 'clusterId' | 'podCidr'>): string {
  return `${clusterNftTableName(clusterId)}-${splitCidr(podCidr).address}`;
}

const shortHash = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 12);

/** The port ranges of one protocol, merged because nft rejects overlaps; undefined means all ports. */
function portSet(ports: readonly NetworkPolicyPortRange[]): string | undefined {
  if (ports.some(({ from }) => from === undefined)) return undefined;
  const merged: [number, number][] = [];
  for (const { from = 0, to = from } of ports.toSorted((a, b) => (a.from ?? 0) - (b.from ?? 0))) {
    const last = merged.at(-1);
    if (last && from <= last[1] + 1) last[1] = Math.max(last[1], to);
    else merged.push([from, to]);
  }
  return merged.map(([from, to]) => (from === to ? String(from) : `${from}-${to}`)).join(', ');
}

function portMatches(ports: DataplanePolicyRule['ports']): string[] {
  if (ports === undefined) return [''];
  return [...Map.groupBy(ports, ({ protocol }) => protocol.toLowerCase())].map(([protocol, mine]) => {
    const set = portSet(mine);
    return `meta l4proto ${protocol} ${set === undefined ? '' : `th dport { ${set} } `}`;
  });
}

class Table {
  readonly #ip: string;
  readonly sets = new Map<string, readonly string[]>();
  readonly chains = new Map<string, string[]>();
  readonly #known = new Map<readonly DataplanePolicyRule[], string>();
  readonly #setOf = new Map<readonly string[], string>();

  constructor({ ip }: NftFamily) {
    this.#ip = ip;
  }

  /** Returns the chain for these rules. A list that many Pods share is processed only once. */
  chainOf(rules: readonly DataplanePolicyRule[], side: 'saddr' | 'daddr'): string {
    const known = this.#known.get(rules);
    if (known !== undefined) return known;
    const lines = rules.flatMap((rule) => this.#linesOf(rule, side));
    const name = `p${shortHash(lines.join('\n'))}`;
    this.#known.set(rules, name);
    this.chains.set(name, [...lines, 'drop']);
    return name;
  }

  #linesOf({ policy, peers, ports }: DataplanePolicyRule, side: 'saddr' | 'daddr'): string[] {
    const from: string[] = [];
    if (peers === undefined) from.push('');
    else if (peers.ips.length > 0) from.push(`${this.#ip} ${side} @${this.#setFor(peers.ips)} `);
    for (const { cidr, except } of peers?.blocks ?? [])
      from.push(
        `${this.#ip} ${side} ${cidr} ${except.length === 0 ? '' : `${this.#ip} ${side} != { ${except.join(', ')} } `}`,
      );
    const comment = `comment "${policy.slice(0, COMMENT_CHARACTERS_MAX)}"`;
    return from.flatMap((who) => portMatches(ports).map((what) => `${who}${what}return ${comment}`));
  }

  #setFor(ips: readonly string[]): string {
    const known = this.#setOf.get(ips);
    if (known !== undefined) return known;
    const name = `s${shortHash(ips.join())}`;
    this.#setOf.set(ips, name);
    this.sets.set(name, ips);
    return name;
  }
}

const block = (head: string, lines: readonly string[]): string =>
  `  ${head} {\n${lines.map((line) => `    ${line}\n`).join('')}  }\n`;
const elements = (all: readonly string[]): string[] => (all.length === 0 ? [] : [`elements = { ${all.join(', ')} }`]);

/**
 * Builds the nftables table of NetworkPolicies, which replaces the previous table in one transaction. Without any
 * policy there is no table.
 */
export function networkPolicyNftRuleset(
  network: NodeNetwork,
  policies: readonly PodNetworkPolicy[],
  family = NFT_IPV4,
): string {
  const { ip, address } = family;
  const { serviceCidr, nodeIp } = nodeNetworkForIpFamily(network, family) ?? network;
  const name = `${ip} ${networkPolicyNftTableName(network)}`;
  const fresh = `table ${name}\ndelete table ${name}\n`;
  if (policies.length === 0) return fresh;
  const table = new Table(family);
  const from = policies.flatMap((pod) =>
    pod.egress ? [`${pod.ip} : jump ${table.chainOf(pod.egress, 'daddr')}`] : [],
  );
  const to = policies.flatMap((pod) =>
    pod.ingress ? [`${pod.ip} : jump ${table.chainOf(pod.ingress, 'saddr')}`] : [],
  );
  const known = 'ct state established,related accept';
  return [
    fresh,
    `table ${name} {\n`,
    ...[...table.sets].map(([set, ips]) => block(`set ${set}`, [`type ${address}`, ...elements(ips)])),
    ...[...table.chains].map(([chain, lines]) => block(`chain ${chain}`, lines)),
    block('set self', [`type ${address} . ${address}`, ...elements(policies.map((pod) => `${pod.ip} . ${pod.ip}`))]),
    // In nft 1.0.2, words such as `to` and `from` are keywords everywhere, and cannot be names.
    block('map senders', [`type ${address} : verdict`, ...elements(from)]),
    block('map receivers', [`type ${address} : verdict`, ...elements(to)]),
    block('chain guard', [
      'type filter hook prerouting priority -300; policy accept;',
      ...antiSpoofingRules(network.clusterId, family),
    ]),
    block('chain forward', [
      'type filter hook forward priority -10; policy accept;',
      known,
      // No policy blocks a Pod's traffic to itself, not even through its Service.
      `${ip} saddr . ${ip} daddr @self accept`,
      `${ip} saddr vmap @senders`,
      `${ip} daddr vmap @receivers`,
    ]),
    // This chain filters packets for the node itself: its API, host ports and host-network Pods. Queries to cluster DNS
    // always pass.
    block('chain input', [
      'type filter hook input priority -10; policy accept;',
      known,
      `${ip} daddr { ${serviceCidr}, ${nodeIp} } meta l4proto { tcp, udp } th dport ${CLUSTER_DNS_PORT} accept`,
      `${ip} saddr vmap @senders`,
    ]),
    '}\n',
  ].join('');
}
