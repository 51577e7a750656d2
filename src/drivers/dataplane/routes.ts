/**
 * Routes to the Pods of other machines. A machine in the same subnet is itself the gateway for its Pods. Routers have
 * no routes for Pods, so behind a router one VXLAN device with static entries carries the packets:
 *
 *   10.64.2.0/24 via 192.0.2.12 dev eth0                      same subnet
 *   10.64.3.0/24 via 10.64.3.1 dev kv… onlink                 10.64.3.1 is at a MAC that the device sends to 198.51.100.7
 *   10.64.3.0/24 dev kw…                                      encrypted (wireguard.ts)
 *
 * A network may also drop Pod packets within a subnet. The self-test detects that (network/pod-paths.ts), and the route
 * then uses the tunnel. IPv6 packets always use the tunnel, because there may be no IPv6 between the machines.
 *
 * `planPodRoutes` is pure; `PodRouteReconciler` applies the differences and removes obsolete routes.
 */
import { readFileSync } from 'node:fs';
import { ipv4AtOffset } from '#src/base/cidr.ts';
import { formatIpv6, ipv4ToBigInt } from '#src/base/ip-numbers.ts';
import type { NodeNetwork, PodRoute } from '#src/base/ports/dataplane.ts';
import { runSystemCommand } from '../system/commands.ts';
import {
  clusterNetDevicePrefix,
  enableDeviceIpv6,
  tunnelDeviceName,
  tunnelNetworkId,
  wireguardDeviceName,
} from './devices.ts';
import type { NetworkPath, NetworkPathFinder } from './paths.ts';
import { lastAddressOfCidr } from './test-namespace.ts';
import { createWireguard, WIREGUARD_OVERHEAD_BYTES, WIREGUARD_PORT, type WireguardPeer } from './wireguard.ts';

/** The protocol number that marks Kontiki's routes in the machine's routing table (`ip route show proto 75`). */
export const KERNEL_ROUTE_PROTOCOL_ID = '75';
/** The port that IANA has assigned to VXLAN. */
export const VXLAN_PORT = 4789;
/** The VXLAN overhead: the Ethernet, IPv4, UDP and VXLAN headers. */
const VXLAN_BYTES = 50;

/**
 * The MAC address of a machine's tunnel device: `0e:58:` followed by its IP address, so that every machine can derive
 * it for every other.
 */
export function tunnelMac(hostIp: string): string {
  const octets = hostIp.split('.').map((part) => Number(part).toString(16).padStart(2, '0'));
  return `0e:58:${octets.join(':')}`;
}

export interface PodRoutePlan {
  /** The arguments for `ip route replace`, keyed by destination range. */
  routes: Map<string, string>;
  /** The arguments for `ip neighbour replace` and `bridge fdb replace`; empty when no tunnel is needed. */
  neighbours: string[];
  forwarding: string[];
  tunnelMtu: number | undefined;
  /** The peers of the WireGuard device, if the tunnel setting is `wireguard`. */
  encrypted: WireguardPeer[];
  /** Machines that have not published their key yet; nothing is sent to them unencrypted. */
  keyless: string[];
}

/**
 * Plans the routes to other machines. A machine without a path gets no route, so packets for it are rejected and not
 * sent elsewhere. Pure.
 */
export function planPodRoutes(
  network: NodeNetwork,
  routes: readonly PodRoute[],
  paths: ReadonlyMap<string, NetworkPath>,
): PodRoutePlan {
  const plan: PodRoutePlan = {
    routes: new Map(),
    neighbours: [],
    forwarding: [],
    tunnelMtu: undefined,
    encrypted: [],
    keyless: [],
  };
  const ends = new Set<string>();
  for (const route of routes) {
    const { podCidr, via } = route;
    const path = paths.get(via);
    const isIpv6 = podCidr.includes(':');
    const src = isIpv6 ? network.ipv6?.nodeIp : network.nodeIp;
    if (!path || src === undefined) continue;
    if (network.tunnel === 'wireguard') encrypt(plan, network, { route, path, src });
    else {
      const direct = (): string => `via ${via} dev ${path.device} src ${src} mtu ${path.mtu}`;
      const tunnelled = (): string => {
        const end = isIpv6 ? linkLocal(via) : ipv4AtOffset(podCidr, 1);
        const tunnel = tunnelDeviceName(network.clusterId);
        const mac = tunnelMac(via);
        plan.neighbours.push(`${end} lladdr ${mac} dev ${tunnel} nud permanent`);
        if (!ends.has(via)) plan.forwarding.push(`${mac} dev ${tunnel} dst ${via} self permanent`);
        ends.add(via);
        plan.tunnelMtu = Math.min(plan.tunnelMtu ?? Infinity, path.mtu - VXLAN_BYTES);
        return `via ${end} dev ${tunnel} onlink src ${src}`;
      };
      const hasChoice = path.isDirect && network.tunnel !== 'always' && !isIpv6;
      const [way, otherWay] = hasChoice && !route.isTunnelled ? [direct, tunnelled] : [tunnelled, direct];
      plan.routes.set(podCidr, way());
      if (hasChoice && route.triesOtherWay) plan.routes.set(`${lastAddressOfCidr(podCidr)}/32`, otherWay());
    }
  }
  return plan;
}

/**
 * Returns the size of the largest packet that the planned routes let through to a range; undefined if there is no route
 * to it.
 */
export function routeMtu(plan: PodRoutePlan, range: string): number | undefined {
  const how = plan.routes.get(range);
  if (how === undefined) return undefined;
  const own = / mtu (\d+)$/.exec(how)?.[1];
  return own === undefined ? plan.tunnelMtu : Number(own);
}

function encrypt(
  plan: PodRoutePlan,
  { clusterId }: NodeNetwork,
  { route, path, src }: { route: PodRoute; path: NetworkPath; src: string },
): void {
  const { podCidr, via, publicKey, wireguardPort: port = WIREGUARD_PORT } = route;
  if (publicKey === undefined) {
    if (!plan.keyless.includes(via)) plan.keyless.push(via);
    return;
  }
  plan.routes.set(podCidr, `dev ${wireguardDeviceName(clusterId)} src ${src}`);
  plan.tunnelMtu = Math.min(plan.tunnelMtu ?? Infinity, path.mtu - WIREGUARD_OVERHEAD_BYTES);
  // The nodes of one machine share a WireGuard key; if two of them report different keys, a key change is in progress.
  const known = plan.encrypted.find((peer) => peer.publicKey === publicKey);
  if (known) known.ranges.push(podCidr);
  else plan.encrypted.push({ publicKey, via, port, ranges: [podCidr] });
}

/**
 * The link-local gateway address for IPv6 routes. The kernel rejects an IPv6 gateway that is covered by another route,
 * such as the route of the cluster's whole range.
 */
const linkLocal = (via: string): string => formatIpv6((0xfe80n << 112n) | ipv4ToBigInt(via));

/** Parses the routed IPv6 ranges from /proc/net/ipv6_route. */
export function parseIpv6RouteTable(table: string): Map<string, string> {
  const ranges = new Map<string, string>();
  const address = (hex: string): string => formatIpv6(BigInt(`0x${hex}`));
  for (const line of table.split('\n')) {
    const [destination = '', bits = '', , , gateway = '', , , , , device = ''] = line.trim().split(/\s+/);
    if (device === '') continue;
    const via = /^0+$/.test(gateway) ? '' : `via ${address(gateway)} `;
    ranges.set(`${address(destination)}/${parseInt(bits, 16)}`, `${via}dev ${device} `);
  }
  return ranges;
}

/** Parses the routed IPv4 ranges from the kernel's table (/proc/net/route), which avoids starting a program. */
export function parseIpv4RouteTable(table: string): Map<string, string> {
  const address = (hex: string): string =>
    (hex.match(/../g) ?? [])
      .map((byte) => parseInt(byte, 16))
      .toReversed()
      .join('.');
  const ranges = new Map<string, string>();
  for (const line of table.split('\n').slice(1)) {
    const [device = '', destination = '', gateway = '', , , , , mask = ''] = line.trim().split(/\s+/);
    const bits = [...parseInt(mask || '0', 16).toString(2)].filter((bit) => bit === '1').length;
    if (gateway === '') continue;
    const via = /^0+$/.test(gateway) ? '' : `via ${address(gateway)} `;
    ranges.set(`${address(destination)}/${bits}`, `${via}dev ${device} `);
  }
  return ranges;
}

export interface PodRouteReconciler {
  apply: (network: NodeNetwork, routes: readonly PodRoute[]) => Promise<void>;
  /** The reasons why Pods of other machines cannot be reached, in sentences. */
  limits: () => string[];
}

export function createPodRouteReconciler(
  programs: { ip: string; bridge: string | undefined },
  paths: Pick<NetworkPathFinder, 'toAll' | 'forget'>,
  wireguard = createWireguard(programs.ip),
): PodRouteReconciler {
  const { ip, bridge } = programs;
  /**
   * The routes of the last `apply`, and the kernel's tables at the time when they were last verified to contain them.
   */
  let applied: { text: string; routes: PodRoutePlan['routes']; tables?: string } | undefined;
  let keyless: readonly string[] = [];

  /** Creates the tunnel or WireGuard device that encapsulates packets between machines. */
  async function prepareCarrier(network: NodeNetwork, plan: PodRoutePlan): Promise<void> {
    if (network.tunnel !== 'wireguard') return await prepareTunnel(network, plan);
    if (plan.tunnelMtu !== undefined) await wireguard.apply(network, plan.encrypted, plan.tunnelMtu);
    // Recreate a deleted WireGuard device even if there are no peers, because other machines route to this machine only
    // once it has a key.
    else if (wireguard.isLost?.()) await wireguard.prepare(network);
  }

  async function prepareTunnel(network: NodeNetwork, plan: PodRoutePlan): Promise<void> {
    const { clusterId, nodeIp, hostIp = '' } = network;
    const device = tunnelDeviceName(clusterId);
    const isThere = readFileSync('/proc/self/net/dev', 'utf8').includes(`${device}:`);
    if (plan.tunnelMtu === undefined) {
      if (isThere) await runSystemCommand(ip, ['link', 'del', 'dev', device]);
      return;
    }
    if (!isThere) {
      const type = `type vxlan id ${tunnelNetworkId(clusterId)} local ${hostIp} dstport ${VXLAN_PORT} nolearning`;
      await runSystemCommand(ip, ['link', 'add', device, 'address', tunnelMac(hostIp), ...type.split(' ')]);
    }
    if (network.ipv6) enableDeviceIpv6(device);
    const lines = [
      `link set dev ${device} mtu ${plan.tunnelMtu} up`,
      `address replace ${nodeIp}/32 dev ${device}`,
      ...(network.ipv6 ? [`address replace ${network.ipv6.nodeIp}/128 dev ${device} nodad`] : []),
      ...plan.neighbours.map((one) => `neighbour replace ${one}`),
    ];
    await runSystemCommand(ip, ['-batch', '-'], `${lines.join('\n')}\n`);
    const entries = plan.forwarding.map((one) => `fdb replace ${one}\n`);
    await runSystemCommand(bridge ?? 'bridge', ['-batch', '-'], entries.join(''));
  }

  return {
    async apply(network, wanted) {
      const found = await paths.toAll([...new Set(wanted.map((route) => route.via))]);
      const plan = planPodRoutes(network, wanted, found);
      keyless = plan.keyless;
      const table = readFileSync('/proc/self/net/route', 'utf8');
      const table6 = network.ipv6 ? readFileSync('/proc/self/net/ipv6_route', 'utf8') : '';
      const text = JSON.stringify([[...plan.routes], plan]);
      const before = applied;
      const isSame = text === before?.text && !(network.tunnel === 'wireguard' && wireguard.isLost?.());
      if (isSame && before.tables === table + table6) return;
      const there = parseIpv4RouteTable(table);
      const there6 = parseIpv6RouteTable(table6);
      const isThere = ([range, how]: [string, string]): boolean =>
        how.startsWith((there.get(range) ?? there6.get(range)) || 'none');
      if (isSame && [...plan.routes].every(isThere)) {
        before.tables = table + table6;
        return;
      }
      applied = undefined;
      // If machines have only been added, there is nothing to remove, and the other routes stay as they are.
      const isKept = (route: [string, string]): boolean => plan.routes.get(route[0]) === route[1] && isThere(route);
      const kept = before !== undefined && [...before.routes].every(isKept) ? before.routes : undefined;
      // Machines in the same subnet must stay reachable even if the tunnel cannot be created.
      const tunnel = prepareCarrier(network, plan);
      await tunnel.catch(() => undefined); // The error is reported at the end.
      const lines: string[] = [];
      const all = kept ? [] : [network.clusterPodCidr, network.ipv6?.clusterPodCidr ?? []].flat();
      for (const range of (await Promise.all(all.map((one) => ownRanges(ip, one)))).flat()) {
        const how = plan.routes.get(range);
        // Traffic that should be encrypted must not continue over the old unencrypted route if the new route cannot be
        // created.
        const isLeft = how !== undefined && (network.tunnel !== 'wireguard' || isThere([range, how]));
        if (!isLeft) lines.push(`route del ${range} proto ${KERNEL_ROUTE_PROTOCOL_ID}\n`);
      }
      for (const [range, how] of plan.routes)
        if (!kept?.has(range)) lines.push(`route replace ${range} ${how} proto ${KERNEL_ROUTE_PROTOCOL_ID}\n`);
      try {
        // With `-force`, a rejected line does not prevent the other lines from being applied.
        if (lines.length > 0) await runSystemCommand(ip, ['-force', '-batch', '-'], lines.join(''));
      } catch (error) {
        await tunnel;
        paths.forget();
        throw error;
      }
      await tunnel;
      applied = { text, routes: plan.routes };
    },
    limits: () => [
      ...[wireguard.trouble() ?? []].flat(),
      ...(keyless.length === 0
        ? []
        : [`the Pods of ${keyless.join(', ')} are not reached: there network.tunnel has to be wireguard, too`]),
    ],
  };
}

async function ownRanges(ip: string, within: string): Promise<string[]> {
  const family = within.includes(':') ? '-6' : '-4';
  const listed = await runSystemCommand(ip, [
    family,
    '-j',
    'route',
    'show',
    'root',
    within,
    'proto',
    KERNEL_ROUTE_PROTOCOL_ID,
  ]);
  return (JSON.parse(listed || '[]') as { dst: string }[]).map(({ dst }) =>
    // `ip` omits the prefix length of a single address.
    dst.includes('/') || dst.includes(':') ? dst : `${dst}/32`,
  );
}

/**
 * Removes all routes of a cluster. The cluster's ranges are read from the routes to its bridge, which `prepareNode`
 * created.
 */
export async function removeClusterRoutes(ip: string, clusterId: string): Promise<void> {
  for (const family of ['-4', '-6']) {
    const onBridge = await runSystemCommand(ip, [
      family,
      '-j',
      'route',
      'show',
      'dev',
      clusterNetDevicePrefix(clusterId),
    ]).catch(() => ''); // The bridge no longer exists.
    for (const { dst } of JSON.parse(onBridge || '[]') as { dst: string }[])
      if (dst.includes('/'))
        await runSystemCommand(ip, [family, 'route', 'flush', 'root', dst, 'proto', KERNEL_ROUTE_PROTOCOL_ID]);
  }
}
