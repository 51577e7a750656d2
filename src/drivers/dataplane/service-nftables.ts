/**
 * The nftables table of a cluster as text: element maps plus one chain per endpoint count,
 * so that a change of endpoints is a change of elements. Pure, except that `loopbackChains` asks what the kernel allows.
 *
 *   prerouting/output ─ cnt: (ip, proto, port) → chain r<N> | h<N>t<seconds>
 *   r3: mark = random mod 3, dnat to ep[(ip, proto, port, mark)]
 *   h3t60: the same, but first what `aff` remembers of the client (ClientIP affinity)
 *
 * Read next: service-table.ts (what differs after a change), targets.ts (which endpoints a client gets).
 */
import type { NodeNetwork, ServicePort, ServiceSurroundings } from '#src/base/ports/dataplane.ts';
import { isInUserNamespace } from '../system/user-namespace.ts';
import { devicePrefix } from './devices.ts';
import { IPV4, isOfRange, type Family } from './family.ts';
import { containersOf } from './service-elements.ts';
import { affinityMap, drawingRules, needsAffinityMap } from './targets.ts';
import { ServiceTable, type TableChange } from './service-table.ts';
import { messageOf } from '#src/base/fault.ts';

const keyOf = ({ ip }: Family): string => `${ip} daddr . meta l4proto . th dport`;
/**
 * The key of sets with intervals: the client, then the Service. There nft 1.0.6 compiles `meta l4proto` to a byte swap of two bytes
 * on a value of one, which Linux 7.3 refuses. `ct protocol` needs no swap and, unlike `ip6 nexthdr`, skips extension headers. A
 * packet without a connection does not match, and is not translated either.
 */
const rangeKeyOf = ({ ip }: Family): string => `${ip} saddr . ${ip} daddr . ct protocol . th dport`;
const NODE_KEY = 'meta l4proto . th dport';
/**
 * Only the side that begins a connection is refused. Most packets of this machine's own servers are answers, which pass without a
 * look-up.
 */
const PASS_ANSWERS = 'ct direction reply accept';
export const DNS_PORT = 53;
/**
 * The mark of packets that go through this machine between a client and an endpoint: the rules for the machine's firewall know them
 * by it.
 */
export const PASSING_MARK = '0x6b740000';

export type TableNetwork = NodeNetwork & Pick<ServiceSurroundings, 'needPodSource'>;

/** `basic` lacks what only rare features need: sets with intervals, and the rewriting of loopback addresses. */
export type TableForm = 'full' | 'basic';

/** Whether nft failed because the table, or a part of it, does not exist. */
export const isMissing = (error: unknown): boolean =>
  /Error: (Could not process rule: )?No such file/.test(messageOf(error));

/** The name of a cluster's own table; nothing outside it is touched. */
export function tableName(clusterId: string): string {
  return `kontiki-${clusterId.replaceAll('-', '').slice(0, 8)}`;
}

function block(head: string, lines: string[]): string[] {
  return [`  ${head} {`, ...lines.map((line) => `    ${line}`), '  }'];
}

/** A Pod may send only from its own address: the route back to the source must be the link it arrived on. */
export function ownAddressOnly(clusterId: string, { ip }: Family): string[] {
  const fromPod = `iifname "${devicePrefix(clusterId)}*"`;
  const others = `${fromPod} fib saddr . iif oif missing drop`;
  // No policy knows the address that the link gave itself. It is not needed, since all neighbours are permanent.
  return ip === 'ip6' ? [others, `${fromPod} ip6 saddr fe80::/10 drop`] : [others];
}

/**
 * Packets with a loopback source address never leave the machine, even when the address is replaced on the way. So a client on the
 * loopback address that asks for what `ports` matches gets the address of the node from the start, before the kernel notes the
 * connection.
 */
export function loopbackChains(
  { nodeIp }: NodeNetwork,
  { ip, loopback, localhost }: Family,
  ports: string,
): [head: string, lines: string[]][] {
  // Recent kernels refuse rules that rewrite packets in a user namespace, and with them the whole table.
  if (isInUserNamespace()) return [];
  return [
    [
      'chain fromloopback',
      [
        'type filter hook output priority -310; policy accept;',
        `${ip} saddr ${localhost} ${ip} daddr ${loopback} ${ports} ${ip} saddr set ${nodeIp}`,
      ],
    ],
    [
      'chain toloopback',
      [
        'type filter hook input priority 110; policy accept;',
        `ct status dnat ct direction reply ${ip} saddr ${loopback} ${ip} daddr ${nodeIp} ${ip} daddr set ${localhost}`,
      ],
    ],
  ];
}

function fixedChains(network: TableNetwork, family: Family, form: TableForm): string[] {
  const ifFull = (...lines: string[]): string[] => (form === 'full' ? lines : []);
  const { ip, loopback } = family;
  const KEY = keyOf(family);
  const pods = network.clusterPodCidr;
  const { needPodSource = [] } = network;
  const fromOutside = `${ip} saddr != ${pods} fib saddr type != local`;
  const links = `"${devicePrefix(network.clusterId)}*"`;
  // A reply without a conntrack entry, such as a late one, would not be translated back to the Service's address, and the
  // client would reset the connection. All packets of these Pods pass here, so that each has an entry.
  const stray = (way: 'iifname' | 'oifname'): string => `${way} ${links} ct state invalid drop`;
  const dispatch = [
    `${fromOutside} ${KEY} vmap @out`,
    `${fromOutside} fib daddr type local ${NODE_KEY} vmap @nout`,
    `${KEY} vmap @cnt`,
    `fib daddr type local ${NODE_KEY} vmap @ncnt`,
  ];
  const refuse = [
    `${KEY} @noep meta l4proto tcp reject with tcp reset`,
    `${KEY} @noep reject`,
    // No Service has this port, since the packet was not led anywhere. The address of the cluster's DNS is the machine's own.
    `${ip} daddr ${network.serviceCidr} fib daddr type != local reject`,
  ];
  return [
    ...block('chain guard', [
      'type filter hook prerouting priority -300; policy accept;',
      // Node ports of 127.0.0.1 need route_localnet, with which others could reach what listens there only.
      `iifname != "lo" ${ip} daddr ${loopback} drop`,
      ...ownAddressOnly(network.clusterId, family),
    ]),
    ...ifFull(...loopbackChains(network, family, `${NODE_KEY} @nport`).flatMap(([head, lines]) => block(head, lines))),
    ...block('chain restrict', [
      'type filter hook prerouting priority -110; policy accept;',
      stray('iifname'),
      PASS_ANSWERS,
      ...ifFull(`${KEY} @closed ${rangeKeyOf(family)} != @allowed drop`),
    ]),
    ...block('chain prerouting', [
      'type nat hook prerouting priority -100; policy accept;',
      // Another cluster of this host may have Services at the same addresses: its Pods mean those. Node ports are for all.
      `iifname "kt*" iifname != ${links} ${ip} daddr ${network.serviceCidr} return`,
      ...ifFull(`${rangeKeyOf(family)} vmap @pods`),
      ...dispatch,
    ]),
    ...block('chain passing', [
      // Before any firewall, and after the route has been chosen, for which others may use marks.
      'type filter hook forward priority -150; policy accept;',
      `iifname ${links} accept`,
      `oifname ${links} accept`,
      ...[pods, '@hosts'].flatMap((endpoints) => [
        `ct status dnat ct direction original ${ip} daddr ${endpoints} meta mark set ${PASSING_MARK}`,
        `ct status dnat ct direction reply ${ip} saddr ${endpoints} meta mark set ${PASSING_MARK}`,
      ]),
    ]),
    ...block('chain output', ['type nat hook output priority -100; policy accept;', ...dispatch]),
    ...block('chain postrouting', [
      'type nat hook postrouting priority 100; policy accept;',
      // A Pod that reaches itself through its Service must see another source, or it answers itself.
      `ct status dnat ${ip} saddr . ${ip} daddr @hairpin masquerade`,
      // On a direct route, masquerading gives a client the machine's address, which firewalld on the other machine refuses. Other
      // machines keep seeing that address, since the ipBlock of a NetworkPolicy may name it.
      ...(needPodSource.length === 0
        ? []
        : [
            `ct status dnat ${ip} saddr != ${pods} ${ip} daddr { ${needPodSource.join(', ')} } snat to ${network.nodeIp}`,
          ]),
      `ct status dnat ${ip} saddr ${loopback} ${ip} daddr != ${loopback} masquerade`,
      // The reply must return through this node, over the Pod network. For a Pod on this host it does, so that Pod sees the
      // client's address.
      `ct status dnat ${ip} saddr != ${pods} ${ip} daddr ${pods} oifname != ${links} masquerade`,
      `ct status dnat ${ip} saddr != ${pods} ${ip} daddr @hosts oifname != "kt*" fib saddr type != local masquerade`,
      `${ip} saddr ${pods} ${ip} daddr != ${pods} fib daddr type != local masquerade`,
    ]),
    ...block('chain forward', [
      'type filter hook forward priority 0; policy accept;',
      stray('oifname'),
      ...refuse,
      // No link leads to this address, so the Pod is gone. (A local packet still has the device from before its address was
      // changed.)
      `oifname "${devicePrefix(network.clusterId)}" reject with ${family.unreachable}`,
    ]),
    ...block('chain local', [
      'type filter hook output priority 0; policy accept;',
      // The node process answers names, and may only be restarting: a client without an answer asks again, while one that is
      // refused gives up.
      `${family.closedPort} ${DNS_PORT} ${ip} saddr ${network.serviceCidr} drop`,
      PASS_ANSWERS,
      ...refuse,
    ]),
  ];
}

const elementLines = (verb: 'add' | 'delete', table: string, all: ReadonlyMap<string, string[]>): string[] =>
  [...all].map(([name, elements]) => `${verb} element ${table} ${name} { ${elements.join()} }`);

/** The commands from the last state of the table to the next, in one transaction; '' when nothing changes. */
export function changeText({ clusterId }: NodeNetwork, change: TableChange, family = IPV4): string {
  const table = `${family.ip} ${tableName(clusterId)}`;
  const affinity = change.newChains.some(needsAffinityMap)
    ? [`add map ${table} aff { ${affinityMap(family.ip).join('; ')}; }`]
    : [];
  const lines = [
    ...elementLines('delete', table, change.removed),
    ...affinity,
    ...change.newChains.map((name) => `add chain ${table} ${name} { ${rulesOf(name, family).join('; ')}; }`),
    ...elementLines('add', table, change.added),
    ...change.unusedChains.map((name) => `delete chain ${table} ${name}`),
  ];
  return lines.map((line) => `${line}\n`).join('');
}

/** Commands after which the table leads no new connection to an endpoint, and refuses none. Masquerading stays. */
export const disarmText = ({ clusterId }: NodeNetwork): string =>
  ['prerouting', 'output', 'forward', 'local']
    .map((chain) => `flush chain ip ${tableName(clusterId)} ${chain}\n`)
    .join('');

/** A mark by which its writer knows the table again. In a set: to list a chain, nft reads all elements of the table. */
export function stampText({ clusterId }: NodeNetwork, stamp: number, family = IPV4): string {
  const set = `${family.ip} ${tableName(clusterId)} stamp`;
  return `add set ${set} { type mark; }\nflush set ${set}\nadd element ${set} { ${stamp} }\n`;
}

/**
 * The rules of one chain. There is one chain for each number of endpoints in use: this gives an exact balance, whatever the
 * number of Services.
 */
function rulesOf(chain: string, family: Family): string[] {
  const isNodePort = chain.startsWith('n');
  return drawingRules(isNodePort ? chain.slice(1) : chain, {
    key: isNodePort ? NODE_KEY : keyOf(family),
    prefix: isNodePort ? 'n' : '',
    ip: family.ip,
  });
}

/**
 * The whole table, for `nft -f`, in one transaction. `replace` puts it in the place of any earlier one; `renew` keeps
 * what it remembers of clients, and fails where an earlier one has other types.
 */
export function rulesetText(
  network: TableNetwork,
  services: ServicePort[] | ServiceTable,
  {
    how = 'replace',
    family = IPV4,
    form = 'full',
  }: { how?: 'replace' | 'renew'; family?: Family; form?: TableForm } = {},
): string {
  const table = `${family.ip} ${tableName(network.clusterId)}`;
  const containers = containersOf(family).filter(([, , type]) => form === 'full' || !type.includes('interval'));
  const state =
    services instanceof ServiceTable ? services : new ServiceTable(services, isOfRange(network.clusterPodCidr));
  const chains = state.chains();
  const flush = [`flush table ${table}`, ...containers.map(([kind, name]) => `flush ${kind} ${table} ${name}`)];
  return [
    ...(how === 'replace' ? [`table ${table}`, `delete table ${table}`] : []),
    `table ${table} {`,
    ...containers.flatMap(([kind, name, type]) => block(`${kind} ${name}`, [`type ${type}`])),
    '}',
    ...(how === 'renew' ? flush : []),
    `table ${table} {`,
    ...(chains.some(needsAffinityMap) ? block('map aff', affinityMap(family.ip)) : []),
    ...chains.flatMap((name) => block(`chain ${name}`, rulesOf(name, family))),
    ...fixedChains(network, family, form),
    '}',
    // Written in a map that is declared already, they take nft a sixth longer.
    ...elementLines('add', table, state.elements()),
    '',
  ].join('\n');
}
