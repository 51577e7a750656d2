/**
 * Other users's firewalls (Docker, ufw, firewalld, a policy set by hand): an accept in our own table cannot override
 * their drop. Forwarding for our links is let through where rules can be added beside theirs; what is theirs to decide
 * becomes a sentence with the command, for the node's condition.
 */
import { readFileSync } from 'node:fs';
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import { findProgram, run } from '../system/commands.ts';
import { devicePrefix } from './devices.ts';
import { familiesOf } from './family.ts';
import { PASSING_MARK, tableName } from './service-nftables.ts';

/** The tables of iptables, whose chains Docker and ufw use. */
const IPTABLES = 'ip filter';
const FAMILIES = ['ip', 'ip6'] as const;
const LEGACY_TABLES = '/proc/net/ip_tables_names';

export interface Chain {
  /** `inet firewalld` */
  table: string;
  name: string;
  hook: string | undefined;
  drops: boolean;
}

/** Parses the output of `nft list chains`. Pure. */
export function parseChains(listing: string): Chain[] {
  const chains: Chain[] = [];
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

/** The chain of iptables where forwarded packets are let through; the first of them is Docker's, made for users. */
function forwardChain(chains: Chain[], family: string): string | undefined {
  const names = chains.filter(({ table }) => table === `${family} filter`).map(({ name }) => name);
  return ['DOCKER-USER', 'FORWARD'].find((name) => names.includes(name));
}

const legacyProgram = (): string | undefined => {
  try {
    // The program itself would bring the old tables into being.
    return readFileSync(LEGACY_TABLES, 'utf8').split('\n').includes('filter')
      ? findProgram('iptables-legacy')
      : undefined;
  } catch {
    return undefined; // This kernel has none.
  }
};

/**
 * Rules that accept packets of Pod links and packets that our own rules have marked. No other kinds of rules are added:
 * iptables refuses to work with chains that hold rules it cannot express.
 */
const passes = (links: string): string[] => [
  `iifname ${links} accept`,
  `oifname ${links} accept`,
  `iifname != ${links} meta mark ${PASSING_MARK} accept`,
];

/** The same for the older iptables, as it lists them. */
const legacyPasses = (links: string): string[] => [
  `FORWARD -i ${links} -j ACCEPT`,
  `FORWARD -o ${links} -j ACCEPT`,
  `FORWARD ! -i ${links} -m mark --mark ${PASSING_MARK} -j ACCEPT`,
];

/** Lets packets of our Pods pass the firewall. Returns true if rules were added. */
export async function openForwarding(nft: string, network: NodeNetwork): Promise<boolean> {
  const prefix = devicePrefix(network.clusterId);
  let added = false;
  const chains = parseChains(await run(nft, ['list', 'chains']));
  for (const { ip: family } of familiesOf(network)) {
    const name = forwardChain(chains, family);
    const listed = name === undefined ? '' : await run(nft, ['list', 'chain', family, 'filter', name]);
    const isOpen = name === 'FORWARD' && !/\b(drop|reject|jump|goto)\b/.test(listed);
    const missing = passes(`"${prefix}*"`).filter((rule) => !listed.includes(rule));
    if (name === undefined || isOpen || missing.length === 0) continue;
    await run(nft, ['-f', '-'], missing.map((rule) => `insert rule ${family} filter ${name} ${rule}\n`).join(''));
    added = true;
  }
  const legacy = legacyProgram();
  if (legacy === undefined) return added;
  const rules = await run(legacy, ['-S', 'FORWARD']);
  const missing = legacyPasses(`${prefix}+`).filter((rule) => !rules.includes(rule));
  if (missing.length === 0 || rules.trim() === '-P FORWARD ACCEPT') return added;
  for (const rule of missing) await run(legacy, ['-w', '-I', ...rule.split(' ')]);
  return true;
}

/** Take back what `openForwarding` added. */
export async function closeForwarding(nft: string, clusterId: string): Promise<void> {
  const prefix = devicePrefix(clusterId);
  const chains = parseChains(await run(nft, ['list', 'chains']));
  for (const { table, name } of chains.filter((one) => ['DOCKER-USER', 'FORWARD'].includes(one.name))) {
    if (!FAMILIES.some((family) => table === `${family} filter`)) continue;
    const listed = await run(nft, ['-a', 'list', 'chain', ...table.split(' '), name]).catch(() => ''); // It has gone.
    for (const line of listed.split('\n')) {
      const handle = line.includes(`"${prefix}*"`) ? /# handle (\d+)/.exec(line)?.[1] : undefined;
      if (handle) await run(nft, ['delete', 'rule', ...table.split(' '), name, 'handle', handle]);
    }
  }
  const legacy = legacyProgram();
  if (legacy === undefined) return;
  const rules = await run(legacy, ['-S', 'FORWARD']);
  for (const [, rule = ''] of rules.matchAll(/^-A (FORWARD .*)$/gm))
    if (rule.includes(` ${prefix}+ `)) await run(legacy, ['-w', '-D', ...rule.trim().split(' ')]);
}

/** Rules that only the machine's administrator should open, each in a sentence. `list` returns the output of `nft list …`. */
export async function firewallLimits(
  network: Pick<NodeNetwork, 'clusterId' | 'clusterPodCidr' | 'ipv6'>,
  list: (...what: string[]) => Promise<string>,
): Promise<string[]> {
  const { clusterId, clusterPodCidr: pods } = network;
  const chains = parseChains(await list('chains'));
  const limits: string[] = [];
  const firewalld = chains.find(({ table }) => table.endsWith(' firewalld'));
  if (firewalld && !(await list('table', ...firewalld.table.split(' '))).includes(pods))
    limits.push(
      `firewalld keeps Pods from each other and from the API of this node: firewall-cmd --permanent --zone=trusted --add-source=${pods} && firewall-cmd --reload`,
    );
  const input = chains.find(({ table, hook, drops }) => table === IPTABLES && hook === 'input' && drops);
  if (input && !(await list('table', 'ip', 'filter')).includes(pods)) {
    const isUfw = chains.some(({ name }) => name.startsWith('ufw-'));
    const command = isUfw ? `ufw allow from ${pods}` : `iptables -I INPUT -s ${pods} -j ACCEPT`;
    const owner = isUfw ? 'ufw' : 'the policy DROP of the chain INPUT';
    limits.push(`${owner} keeps Pods from the API of this node: ${command}`);
  }
  // `openForwarding` sees to those of iptables.
  const own = [...FAMILIES.map((family) => `${family} filter`), `ip ${tableName(clusterId)}`, firewalld?.table];
  for (const { table, name } of chains.filter((chain) => chain.hook === 'forward' && chain.drops)) {
    if (network.ipv6 === undefined && table.startsWith('ip6 ')) continue;
    const links = `"${devicePrefix(clusterId)}*"`;
    if (own.includes(table) || (await list('chain', ...table.split(' '), name)).includes(links)) continue;
    const rule = (side: string): string => `nft 'insert rule ${table} ${name} ${side} ${links} accept'`;
    limits.push(
      `the policy drop of the chain ${name} in the table ${table} keeps Pods from each other: ${rule('iifname')} && ${rule('oifname')}`,
    );
  }
  return limits;
}
