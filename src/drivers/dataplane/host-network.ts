/** Prepares the host for the network of Pods: a bridge with the node's address, routes, and settings of the kernel. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/clock.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { run, findProgram } from '../system/commands.ts';
import { devicePrefix } from './devices.ts';
import { asRouted, routedIpv6Ranges, routedRanges } from './routes.ts';
import { familiesOf } from './family.ts';
import { PASSING_MARK, tableName } from './ruleset.ts';
import { reportRestored } from './restored.ts';

/** The kernel's IPv6 settings. A kernel without IPv6 lacks this directory. */
const IPV6_SETTINGS = '/proc/sys/net/ipv6/conf';

const IP_FORWARD = '/proc/sys/net/ipv4/ip_forward';

type OwnRanges = Pick<NodeNetwork, 'nodeIp' | 'serviceCidr' | 'clusterPodCidr'>;

export const hasKernelIpv6 = (): boolean => existsSync(IPV6_SETTINGS);

/**
 * Returns true if the network of this process, or of another one, has the device. /proc is read since /sys may have been
 * mounted in another network.
 */
export const hasDevice = (name: string, pid = 'self'): boolean =>
  readFileSync(`/proc/${pid}/net/dev`, 'utf8')
    .split('\n')
    .some((line) => line.trimStart().startsWith(`${name}:`));

/** A file of the kernel about IPv6 in the network of a process. */
export function ipv6TableOf(pid: string, name: 'ipv6_route' | 'if_inet6'): string {
  try {
    return readFileSync(`/proc/${pid}/net/${name}`, 'utf8');
  } catch {
    return ''; // It has none, or the process has ended.
  }
}

export async function ipBatch(ip: string, lines: string[]): Promise<void> {
  await run(ip, ['-batch', '-'], `${lines.join('\n')}\n`);
}

/** Makes the bridge of the cluster with its addresses and routes, and lets the machine forward packets. */
export async function prepareHost(ip: string, network: NodeNetwork): Promise<void> {
  const device = devicePrefix(network.clusterId);
  if (!hasDevice(device)) {
    // Nodes of one host race for it; the loser finds it there.
    await run(ip, ['link', 'add', device, 'type', 'bridge']).catch(async (error: unknown) => {
      if (!hasDevice(device)) throw error;
    });
  }
  await ipBatch(ip, [
    `address replace ${network.nodeIp}/32 dev ${device}`,
    `link set dev ${device} up`,
    `link set dev lo up`,
    ...ownRoutes(device, network).map(([, route]) => route),
  ]);
  set(IP_FORWARD, '1');
  if (!network.ipv6) return;
  forwardIpv6();
  set(`${IPV6_SETTINGS}/${device}/disable_ipv6`, '0');
  await ipBatch(ip, [
    `address replace ${network.ipv6.nodeIp}/128 dev ${device} nodad`,
    ...ownRoutes(device, network.ipv6).map(([, route]) => route),
  ]);
}

/** Switches forwarding on again where another program has switched it off. Faults: DATAPLANE_SYSCTL. */
export function keepForwarding({ ipv6 }: NodeNetwork, log: Log): void {
  if (set(IP_FORWARD, '1')) reportRestored(log, 'net.ipv4.ip_forward was set to 0');
  if (ipv6 === undefined || readFileSync(`${IPV6_SETTINGS}/all/forwarding`, 'utf8').trim() === '1') return;
  forwardIpv6();
  reportRestored(log, 'net.ipv6.conf.all.forwarding was set to 0');
}

/** The same for one link. Returns true if it was off. */
export function keepLinkForwarding(device: string): boolean {
  const file = `/proc/sys/net/ipv4/conf/${device}/forwarding`;
  try {
    return set(file, '1');
  } catch (error) {
    if (existsSync(file)) throw error;
    return false; // The link has just gone.
  }
}

/**
 * Makes missing routes again. Another cluster of this host may have the same ranges; when it goes, the kernel drops the
 * routes with its bridge.
 */
export async function keepOwnRoutes(ip: string, network: NodeNetwork, log: Log): Promise<void> {
  const { ipv6 } = network;
  const device = devicePrefix(network.clusterId);
  const there = routedRanges(readFileSync('/proc/self/net/route', 'utf8'));
  const there6 = ipv6 && routedIpv6Ranges(ipv6TableOf('self', 'ipv6_route'));
  const lost = [
    ...ownRoutes(device, network).filter(([range]) => !there.has(range)),
    ...(ipv6 ? ownRoutes(device, ipv6).filter(([range]) => there6?.has(asRouted(range)) === false) : []),
  ];
  if (lost.length === 0 || !hasDevice(device)) return;
  await ipBatch(
    ip,
    lost.map(([, route]) => route),
  );
  log.info('made the routes to Pods and Services of this host again', {
    ranges: lost.map(([range]) => range).join(),
  });
}

/** Packets for Pods that are nowhere end at the bridge, too. By the default route they would leave the machine. */
function ownRoutes(
  device: string,
  { nodeIp, serviceCidr, clusterPodCidr }: OwnRanges,
): [range: string, route: string][] {
  return [serviceCidr, clusterPodCidr].map((range) => [range, `route replace ${range} dev ${device} src ${nodeIp}`]);
}

/** A machine that forwards takes no more routes from its router, unless it is told to: it would lose its way out. */
function forwardIpv6(): void {
  for (const name of readdirSync(IPV6_SETTINGS)) {
    const file = `${IPV6_SETTINGS}/${name}/accept_ra`;
    try {
      if (readFileSync(file, 'utf8').trim() === '1') writeFileSync(file, '2');
    } catch {
      // The link has gone. If no setting may be written at all, the next one fails.
    }
  }
  set(`${IPV6_SETTINGS}/all/forwarding`, '1');
}

/** Returns true if the setting had another value. */
function set(file: string, value: string): boolean {
  try {
    if (readFileSync(file, 'utf8').trim() === value) return false;
    writeFileSync(file, value);
    return true;
  } catch (error) {
    throw new Fault(
      'DATAPLANE_SYSCTL',
      `cannot set ${file} to ${value}: ${messageOf(error)}; Pods would not reach each other`,
      'never',
      error,
    );
  }
}

// Other people's firewalls (Docker, ufw, firewalld, a policy set by hand): an accept in our own table cannot override
// their drop. Forwarding for our links is let through where rules can be added beside theirs; what is theirs to decide
// becomes a sentence with the command, for the node's condition.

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
