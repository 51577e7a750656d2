/** Prepares the host for Pod networking: a bridge with the node's address, routes, and kernel settings. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { normalizeIpv6Range } from '#src/base/cidr.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import { runSystemCommand } from '../system/commands.ts';
import { clusterNetDevicePrefix } from './devices.ts';
import { logRestoredNetworkState } from './restored.ts';
import { parseIpv4RouteTable, parseIpv6RouteTable } from './routes.ts';

/** The kernel's IPv6 settings. A kernel without IPv6 lacks this directory. */
const IPV6_SETTINGS = '/proc/sys/net/ipv6/conf';

const IP_FORWARD = '/proc/sys/net/ipv4/ip_forward';

type OwnRanges = Pick<NodeNetwork, 'nodeIp' | 'serviceCidr' | 'clusterPodCidr'>;

export const hasKernelIpv6 = (): boolean => existsSync(IPV6_SETTINGS);

/**
 * Returns true if the device exists in the network namespace of this process, or of the process `pid`. It reads /proc
 * because /sys may have been mounted in another network namespace.
 */
export const hasNetworkDevice = (name: string, pid = 'self'): boolean =>
  readFileSync(`/proc/${pid}/net/dev`, 'utf8')
    .split('\n')
    .some((line) => line.trimStart().startsWith(`${name}:`));

/** Reads a /proc file about IPv6 in the network namespace of a process. */
export function readIpv6ProcTable(pid: string, name: 'ipv6_route' | 'if_inet6'): string {
  try {
    return readFileSync(`/proc/${pid}/net/${name}`, 'utf8');
  } catch {
    return ''; // The kernel has no IPv6, or the process has exited.
  }
}

export async function runIpBatch(ip: string, lines: string[]): Promise<void> {
  await runSystemCommand(ip, ['-batch', '-'], `${lines.join('\n')}\n`);
}

/** Creates the cluster's bridge with its addresses and routes, and enables packet forwarding. */
export async function prepareHostNetwork(ip: string, network: NodeNetwork): Promise<void> {
  const device = clusterNetDevicePrefix(network.clusterId);
  if (!hasNetworkDevice(device)) {
    // Nodes on one host race to create the bridge; the loser finds that it already exists.
    await runSystemCommand(ip, ['link', 'add', device, 'type', 'bridge']).catch(async (error: unknown) => {
      if (!hasNetworkDevice(device)) throw error;
    });
  }
  await runIpBatch(ip, [
    `address replace ${network.nodeIp}/32 dev ${device}`,
    `link set dev ${device} up`,
    `link set dev lo up`,
    ...ownRoutes(device, network).map(([, route]) => route),
  ]);
  set(IP_FORWARD, '1');
  if (!network.ipv6) return;
  forwardIpv6();
  set(`${IPV6_SETTINGS}/${device}/disable_ipv6`, '0');
  await runIpBatch(ip, [
    `address replace ${network.ipv6.nodeIp}/128 dev ${device} nodad`,
    ...ownRoutes(device, network.ipv6).map(([, route]) => route),
  ]);
}

/** Switches forwarding on again where another program has switched it off. @throws DATAPLANE_SYSCTL. */
export function ensureIpForwarding({ ipv6 }: NodeNetwork, log: Log): void {
  if (set(IP_FORWARD, '1')) logRestoredNetworkState(log, 'net.ipv4.ip_forward was set to 0');
  if (ipv6 === undefined || readFileSync(`${IPV6_SETTINGS}/all/forwarding`, 'utf8').trim() === '1') return;
  forwardIpv6();
  logRestoredNetworkState(log, 'net.ipv6.conf.all.forwarding was set to 0');
}

/** Enables IPv4 forwarding on one link. Returns true if it was off. */
export function ensureLinkForwarding(device: string): boolean {
  const file = `/proc/sys/net/ipv4/conf/${device}/forwarding`;
  try {
    return set(file, '1');
  } catch (error) {
    if (existsSync(file)) throw error;
    return false; // The link has just been removed.
  }
}

/**
 * Restores missing routes. Another cluster on this host may use the same ranges; when it is removed, the kernel drops
 * the routes together with its bridge.
 */
export async function ensureBridgeRoutes(ip: string, network: NodeNetwork, log: Log): Promise<void> {
  const { ipv6 } = network;
  const device = clusterNetDevicePrefix(network.clusterId);
  const there = parseIpv4RouteTable(readFileSync('/proc/self/net/route', 'utf8'));
  const there6 = ipv6 && parseIpv6RouteTable(readIpv6ProcTable('self', 'ipv6_route'));
  const lost = [
    ...ownRoutes(device, network).filter(([range]) => !there.has(range)),
    ...(ipv6 ? ownRoutes(device, ipv6).filter(([range]) => there6?.has(normalizeIpv6Range(range)) === false) : []),
  ];
  if (lost.length === 0 || !hasNetworkDevice(device)) return;
  await runIpBatch(
    ip,
    lost.map(([, route]) => route),
  );
  log.info('restored the routes to Pods and Services on this host', {
    ranges: lost.map(([range]) => range).join(),
  });
}

/**
 * The routes of the Service and Pod ranges to the bridge. They also catch packets for Pods that do not exist, which
 * would otherwise leave the machine by the default route.
 */
function ownRoutes(
  device: string,
  { nodeIp, serviceCidr, clusterPodCidr }: OwnRanges,
): [range: string, route: string][] {
  return [serviceCidr, clusterPodCidr].map((range) => [range, `route replace ${range} dev ${device} src ${nodeIp}`]);
}

/**
 * Enables IPv6 forwarding while still accepting router advertisements. By default a forwarding machine ignores them,
 * and would lose its default route.
 */
function forwardIpv6(): void {
  for (const name of readdirSync(IPV6_SETTINGS)) {
    const file = `${IPV6_SETTINGS}/${name}/accept_ra`;
    try {
      if (readFileSync(file, 'utf8').trim() === '1') writeFileSync(file, '2');
    } catch {
      // The link has been removed. If settings cannot be written at all, the next write reports that.
    }
  }
  set(`${IPV6_SETTINGS}/all/forwarding`, '1');
}

/** Writes a kernel setting. Returns true if it had a different value. */
function set(file: string, value: string): boolean {
  try {
    if (readFileSync(file, 'utf8').trim() === value) return false;
    writeFileSync(file, value);
    return true;
  } catch (error) {
    throw new KontikiError(
      'DATAPLANE_SYSCTL',
      `cannot set ${file} to ${value}: ${errorMessageOf(error)}; Pods would not reach each other`,
      'never',
      error,
    );
  }
}
