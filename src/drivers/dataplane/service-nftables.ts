/**
 * Builds the text of a cluster's nftables table: element maps plus one chain per endpoint count, so that a change of
 * endpoints only changes elements. Pure, except that `loopbackNftChains` checks what the kernel allows.
 *
 *   prerouting/output ─ cnt: (ip, proto, port) → chain r<N> | h<N>t<seconds>
 *   r3: slot = random mod 3, dnat to ep[(ip, proto, port, slot)]
 *   h3t60: the same, but first tries the client's endpoint in `aff` (ClientIP affinity)
 *
 * Read next: service-table.ts (what differs after a change), targets.ts (which endpoints a client gets).
 */
import { createCidrMatcher } from '#src/base/cidr.ts';
import type { DataplaneServicePort, NodeNetwork, ServiceRuleContext } from '#src/base/ports/dataplane.ts';
import { isInUserNamespace } from '../system/user-namespace.ts';
import { clusterNetDevicePrefix } from './devices.ts';
import { NFT_IPV4, type NftFamily } from './family.ts';
import { serviceNftMapsAndSets } from './service-elements.ts';
import { endpointSelectionRules, needsSessionAffinityMap, sessionAffinityNftMap } from './targets.ts';
import { ServiceNftTable, type ServiceNftTableChange } from './service-table.ts';
import { errorMessageOf } from '#src/base/errors.ts';

const keyOf = ({ ip }: NftFamily): string => `${ip} daddr . meta l4proto . th dport`;
/**
 * The key of interval sets: the client, then the Service. In such a key nft 1.0.6 compiles `meta l4proto` to a two-byte
 * swap of a one-byte value, which Linux 7.3 rejects. `ct protocol` needs no swap and, unlike `ip6 nexthdr`, skips
 * extension headers. A packet without a conntrack entry does not match, and is not translated either.
 */
const rangeKeyOf = ({ ip }: NftFamily): string => `${ip} saddr . ${ip} daddr . ct protocol . th dport`;
const NODE_KEY = 'meta l4proto . th dport';
/**
 * Accepts reply packets without a lookup. Only the side that opens a connection is ever rejected, and most packets of
 * this machine's own servers are replies.
 */
const PASS_ANSWERS = 'ct direction reply accept';
export const CLUSTER_DNS_PORT = 53;
/**
 * The mark on packets that this machine forwards between a client and an endpoint. The rules in the machine's firewall
 * match on it.
 */
export const FORWARDED_TRAFFIC_MARK = '0x6b740000';

/** Matches packets that come neither from this machine nor from a Pod on it, whichever cluster that Pod is in. */
export const FROM_OUTSIDE = 'iifname != "lo" iifname != "kt*"';

/** The first rule of a prerouting chain that translates addresses. A local cluster translates none for other computers. */
export const skipOutsideClientsRules = ({ isLocal }: NodeNetwork): string[] =>
  isLocal === true ? [`${FROM_OUTSIDE} return`] : [];

export type ServiceTableNetwork = NodeNetwork & Pick<ServiceRuleContext, 'needPodSource'>;

/**
 * The variant of the table. `basic` omits what only rare features need: interval sets, and the rewriting of loopback
 * addresses.
 */
export type ServiceTableVariant = 'full' | 'basic';

/** Whether nft failed because the table, or a part of it, does not exist. */
export const isNftObjectMissing = (error: unknown): boolean =>
  /Error: (Could not process rule: )?No such file/.test(errorMessageOf(error));

/** The name of a cluster's own table; nothing outside it is touched. */
export function clusterNftTableName(clusterId: string): string {
  return `kontiki-${clusterId.replaceAll('-', '').slice(0, 8)}`;
}

/** Whether a table is that of any cluster, or one of those whose names begin with its name. */
export const isClusterNftTable = (name: string): boolean => /^kontiki-[\da-f]{8}/.test(name);

function block(head: string, lines: string[]): string[] {
  return [`  ${head} {`, ...lines.map((line) => `    ${line}`), '  }'];
}

/** A Pod may send only from its own address: the route back to the source must be the link it arrived on. */
export function antiSpoofingRules(clusterId: string, { ip }: NftFamily): string[] {
  const fromPod = `iifname "${clusterNetDevicePrefix(clusterId)}*"`;
  const others = `${fromPod} fib saddr . iif oif missing drop`;
  // Link-local sources are dropped, because no policy covers that address. It is not needed, since all neighbour
  // entries are permanent.
  return ip === 'ip6' ? [others, `${fromPod} ip6 saddr fe80::/10 drop`] : [others];
}

/**
 * The chains for clients on the loopback address. Packets with a loopback source address never leave the machine, even
 * if the address is translated later. So a loopback client whose destination matches `ports` gets the node's address as
 * its source from the start, before conntrack records the connection.
 */
export function loopbackNftChains(
  { nodeIp }: NodeNetwork,
  { ip, loopback, localhost }: NftFamily,
  ports: string,
): [head: string, lines: string[]][] {
  // In a user namespace, recent kernels reject rules that rewrite packets, and with them the whole table.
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

function fixedChains(network: ServiceTableNetwork, family: NftFamily, form: ServiceTableVariant): string[] {
  const ifFull = (...lines: string[]): string[] => (form === 'full' ? lines : []);
  const { ip, loopback } = family;
  const KEY = keyOf(family);
  const pods = network.clusterPodCidr;
  const { needPodSource = [] } = network;
  const fromOutside = `${ip} saddr != ${pods} fib saddr type != local`;
  const links = `"${clusterNetDevicePrefix(network.clusterId)}*"`;
  // Drops Pod packets without a conntrack entry. A reply without one, such as a late reply, would not be translated
  // back to the Service's address, and the client would reset the connection. All packets of these Pods pass through
  // this machine, so every valid packet has an entry.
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
    // The packet was not translated, so no Service has this port. The cluster DNS address is exempt, because it is
    // local to the machine.
    `${ip} daddr ${network.serviceCidr} fib daddr type != local reject`,
  ];
  return [
    ...block('chain guard', [
      'type filter hook prerouting priority -300; policy accept;',
      // Node ports on 127.0.0.1 need route_localnet, which would let other hosts reach servers that listen only on
      // loopback.
      `iifname != "lo" ${ip} daddr ${loopback} drop`,
      ...antiSpoofingRules(network.clusterId, family),
    ]),
    ...ifFull(
      ...loopbackNftChains(network, family, `${NODE_KEY} @nport`).flatMap(([head, lines]) => block(head, lines)),
    ),
    ...block('chain restrict', [
      'type filter hook prerouting priority -110; policy accept;',
      stray('iifname'),
      PASS_ANSWERS,
      ...ifFull(`${KEY} @closed ${rangeKeyOf(family)} != @allowed drop`),
    ]),
    ...block('chain prerouting', [
      'type nat hook prerouting priority -100; policy accept;',
      ...skipOutsideClientsRules(network),
      // Another cluster on this host may use the same Service addresses, so traffic from its Pods is left to its own
      // table. Node ports apply to all traffic.
      `iifname "kt*" iifname != ${links} ${ip} daddr ${network.serviceCidr} return`,
      ...ifFull(`${rangeKeyOf(family)} vmap @pods`),
      ...dispatch,
    ]),
    ...block('chain passing', [
      // Packets are marked after routing, because other programs may route by marks, and before any firewall sees them.
      'type filter hook forward priority -150; policy accept;',
      `iifname ${links} accept`,
      `oifname ${links} accept`,
      ...[pods, '@hosts'].flatMap((endpoints) => [
        `ct status dnat ct direction original ${ip} daddr ${endpoints} meta mark set ${FORWARDED_TRAFFIC_MARK}`,
        `ct status dnat ct direction reply ${ip} saddr ${endpoints} meta mark set ${FORWARDED_TRAFFIC_MARK}`,
      ]),
    ]),
    ...block('chain output', ['type nat hook output priority -100; policy accept;', ...dispatch]),
    ...block('chain postrouting', [
      'type nat hook postrouting priority 100; policy accept;',
      // Hairpin traffic is masqueraded: a Pod that reaches itself through its Service must see another source address,
      // or it would reply to itself directly.
      `ct status dnat ${ip} saddr . ${ip} daddr @hairpin masquerade`,
      // For the destinations in `needPodSource`, use the node's Pod-side address as the source. On a direct route,
      // masquerading would use the machine's address, which firewalld on those machines rejects. All other destinations
      // still see the machine's address, since the ipBlock of a NetworkPolicy may name it.
      ...(needPodSource.length === 0
        ? []
        : [
            `ct status dnat ${ip} saddr != ${pods} ${ip} daddr { ${needPodSource.join(', ')} } snat to ${network.nodeIp}`,
          ]),
      `ct status dnat ${ip} saddr ${loopback} ${ip} daddr != ${loopback} masquerade`,
      // Masquerade, because the reply must return through this node, over the Pod network. A Pod on this host replies
      // that way anyway, so it is exempt and sees the client's address.
      `ct status dnat ${ip} saddr != ${pods} ${ip} daddr ${pods} oifname != ${links} masquerade`,
      `ct status dnat ${ip} saddr != ${pods} ${ip} daddr @hosts oifname != "kt*" fib saddr type != local masquerade`,
      `${ip} saddr ${pods} ${ip} daddr != ${pods} fib daddr type != local masquerade`,
    ]),
    ...block('chain forward', [
      'type filter hook forward priority 0; policy accept;',
      stray('oifname'),
      ...refuse,
      // A packet that is routed to the bridge matches no Pod link, so its Pod is gone. (This does not work for locally
      // generated packets, which still have the output device from before DNAT.)
      `oifname "${clusterNetDevicePrefix(network.clusterId)}" reject with ${family.unreachable}`,
    ]),
    ...block('chain local', [
      'type filter hook output priority 0; policy accept;',
      // ICMP "port unreachable" for DNS is dropped. The node process serves DNS and may just be restarting: a client
      // without a response retries, while a rejected client gives up.
      `${family.closedPort} ${CLUSTER_DNS_PORT} ${ip} saddr ${network.serviceCidr} drop`,
      PASS_ANSWERS,
      ...refuse,
    ]),
  ];
}

const elementLines = (verb: 'add' | 'delete', table: string, all: ReadonlyMap<string, string[]>): string[] =>
  [...all].map(([name, elements]) => `${verb} element ${table} ${name} { ${elements.join()} }`);

/**
 * Returns the nft commands that turn the previous Service table into the new table, in one transaction; '' if nothing
 * changes.
 */
export function renderServiceTableChange(
  { clusterId }: NodeNetwork,
  change: ServiceNftTableChange,
  family = NFT_IPV4,
): string {
  const table = `${family.ip} ${clusterNftTableName(clusterId)}`;
  const affinity = change.newChains.some(needsSessionAffinityMap)
    ? [`add map ${table} aff { ${sessionAffinityNftMap(family.ip).join('; ')}; }`]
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

/**
 * The nft commands that disable the table, so that it neither forwards nor rejects new connections. Masquerading stays
 * active.
 */
export const renderServiceTableDisable = ({ clusterId }: NodeNetwork): string =>
  ['prerouting', 'output', 'forward', 'local']
    .map((chain) => `flush chain ip ${clusterNftTableName(clusterId)} ${chain}\n`)
    .join('');

/**
 * The nft commands that store a stamp, a number by which this process recognizes the table that it wrote. The stamp is
 * in a set and not in a chain, because nft reads all elements of the table to list a chain.
 */
export function renderServiceTableStamp({ clusterId }: NodeNetwork, stamp: number, family = NFT_IPV4): string {
  const set = `${family.ip} ${clusterNftTableName(clusterId)} stamp`;
  return `add set ${set} { type mark; }\nflush set ${set}\nadd element ${set} { ${stamp} }\n`;
}

/**
 * The rules of one chain. There is one chain for each number of endpoints in use: this gives an exact balance, whatever the
 * number of Services.
 */
function rulesOf(chain: string, family: NftFamily): string[] {
  const isNodePort = chain.startsWith('n');
  return endpointSelectionRules(isNodePort ? chain.slice(1) : chain, {
    key: isNodePort ? NODE_KEY : keyOf(family),
    prefix: isNodePort ? 'n' : '',
    ip: family.ip,
  });
}

/**
 * The text of the whole table for `nft -f`, as one transaction. `replace` discards any earlier table. `renew` keeps the
 * clients' affinity entries, and fails if the earlier table has different types.
 */
export function renderServiceTable(
  network: ServiceTableNetwork,
  services: DataplaneServicePort[] | ServiceNftTable,
  {
    how = 'replace',
    family = NFT_IPV4,
    form = 'full',
  }: { how?: 'replace' | 'renew'; family?: NftFamily; form?: ServiceTableVariant } = {},
): string {
  const table = `${family.ip} ${clusterNftTableName(network.clusterId)}`;
  const containers = serviceNftMapsAndSets(family).filter(
    ([, , type]) => form === 'full' || !type.includes('interval'),
  );
  const state =
    services instanceof ServiceNftTable
      ? services
      : new ServiceNftTable(services, createCidrMatcher(network.clusterPodCidr));
  const chains = state.chains();
  const flush = [`flush table ${table}`, ...containers.map(([kind, name]) => `flush ${kind} ${table} ${name}`)];
  return [
    ...(how === 'replace' ? [`table ${table}`, `delete table ${table}`] : []),
    `table ${table} {`,
    ...containers.flatMap(([kind, name, type]) => block(`${kind} ${name}`, [`type ${type}`])),
    '}',
    ...(how === 'renew' ? flush : []),
    `table ${table} {`,
    ...(chains.some(needsSessionAffinityMap) ? block('map aff', sessionAffinityNftMap(family.ip)) : []),
    ...chains.flatMap((name) => block(`chain ${name}`, rulesOf(name, family))),
    ...fixedChains(network, family, form),
    '}',
    // The elements are added separately, because nft takes a sixth longer when they are written inside the map
    // declaration.
    ...elementLines('add', table, state.elements()),
    '',
  ].join('\n');
}
