/**
 * Analyses the machine's other firewalls (ufw, firewalld, or a hand-written policy). For anything that only the
 * administrator should open, it produces a message with the command to run, which is reported as a node problem. Pure.
 * Read next: forwarding-rules.ts (what the node opens itself).
 */
import { normalizeIpv6Range } from '#src/base/cidr.ts';
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import { clusterNetDevicePrefix } from './devices.ts';
import { clusterNftTableName } from './service-nftables.ts';

/** The tables of iptables, whose chains Docker and ufw use. */
const IPTABLES = 'ip filter';
const FAMILIES = ['ip', 'ip6'] as const;

export interface NftChain {
  /** The family and name of the chain's table, such as `inet firewalld`. */
  table: string;
  name: string;
  hook: string | undefined;
  drops: boolean;
}

/** Parses the output of `nft list chains`. Pure. */
export function parseNftChains(listing: string): NftChain[] {
  const chains: NftChain[] = [];
  let table = '';
  for (const line of listing.split('\n')) {
    table = /^table (\S+ \S+) \{/.exec(line)?.[1] ?? table;
    const name = /^\s+chain (\S+) \{/.exec(line)?.[1];
    if (name !== undefined) chains.push({ table, name, hook: undefined, drops: false });
    const chain = chains.at(-1);
    const hook = /\bhook (\S+)/.exec(line)?.[1];
    if (chain && hook !== undefined) Object.assign(chain, { hook, drops: line.includes('policy drop') });
  }
  return chains;
}

export const findFirewalldChain = (chains: readonly NftChain[]): NftChain | undefined =>
  chains.find(({ table }) => table.endsWith(' firewalld'));

/**
 * Describes the blocking rules that only the machine's administrator should open, one sentence each. `list` returns the
 * output of `nft list …`.
 */
export async function describeFirewallBlocks(
  network: Pick<NodeNetwork, 'clusterId' | 'clusterPodCidr' | 'ipv6'>,
  list: (...what: string[]) => Promise<string>,
): Promise<string[]> {
  const { clusterId, clusterPodCidr: pods } = network;
  const chains = parseNftChains(await list('chains'));
  const limits: string[] = [];
  const firewalld = findFirewalldChain(chains);
  if (firewalld) {
    const rules = await list('table', ...firewalld.table.split(' '));
    const ranges = [pods, ...(network.ipv6 ? [normalizeIpv6Range(network.ipv6.clusterPodCidr)] : [])];
    const sources = ranges.flatMap((range) => (rules.includes(range) ? [] : `--add-source=${range}`)).join(' ');
    if (sources !== '')
      limits.push(
        `firewalld keeps Pods from each other and from the API of this node: firewall-cmd --permanent --zone=trusted ${sources} && firewall-cmd --reload`,
      );
  }
  const input = chains.find(({ table, hook, drops }) => table === IPTABLES && hook === 'input' && drops);
  if (input && !(await list('table', 'ip', 'filter')).includes(pods)) {
    const isUfw = chains.some(({ name }) => name.startsWith('ufw-'));
    const command = isUfw ? `ufw allow from ${pods}` : `iptables -I INPUT -s ${pods} -j ACCEPT`;
    const owner = isUfw ? 'ufw' : 'the policy DROP of the chain INPUT';
    limits.push(`${owner} keeps Pods from the API of this node: ${command}`);
  }
  // The iptables tables are skipped, because `allowPodForwardingInFirewall` handles them.
  const own = [
    ...FAMILIES.map((family) => `${family} filter`),
    `ip ${clusterNftTableName(clusterId)}`,
    firewalld?.table,
  ];
  for (const { table, name } of chains.filter((chain) => chain.hook === 'forward' && chain.drops)) {
    if (network.ipv6 === undefined && table.startsWith('ip6 ')) continue;
    const links = `"${clusterNetDevicePrefix(clusterId)}*"`;
    if (own.includes(table) || (await list('chain', ...table.split(' '), name)).includes(links)) continue;
    const rule = (side: string): string => `nft 'insert rule ${table} ${name} ${side} ${links} accept'`;
    limits.push(
      `the policy drop of the chain ${name} in the table ${table} keeps Pods from each other: ${rule('iifname')} && ${rule('oifname')}`,
    );
  }
  return limits;
}
