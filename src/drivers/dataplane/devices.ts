/**
 * Names of network devices. A name has at most 15 characters: `kt`, 4 from a hash of the cluster id, and 8 from a hash
 * of the Pod's uid.
 */
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';

function hash(text: string, length: number): string {
  return createHash('sha256').update(text).digest('hex').slice(0, length);
}

/** The name prefix of all Pod links of a cluster, which is also the full name of its bridge. */
export const clusterNetDevicePrefix = (clusterId: string): string => `kt${hash(clusterId, 4)}`;

/** The name of the host end of a Pod's veth pair. */
export const podDeviceName = (clusterId: string, podUid: string): string =>
  `${clusterNetDevicePrefix(clusterId)}${hash(podUid, 8)}`;

/**
 * The name of the tunnel device that carries Pod traffic to machines in other subnets. It does not start with
 * `clusterNetDevicePrefix`, because it is not a Pod link.
 */
export const tunnelDeviceName = (clusterId: string): string => `kv${hash(clusterId, 4)}`;

/** The name of the WireGuard device, the encrypted variant of the tunnel. */
export const wireguardDeviceName = (clusterId: string): string => `kw${hash(clusterId, 4)}`;

/** The 24-bit id that distinguishes the tunnels of several clusters on one machine. */
export const tunnelNetworkId = (clusterId: string): number => Number.parseInt(hash(clusterId, 6), 16);

/** Enables IPv6 on a device. Some machines disable it for new links, which then reject IPv6 addresses. */
export const enableDeviceIpv6 = (device: string): void =>
  writeFileSync(`/proc/sys/net/ipv6/conf/${device}/disable_ipv6`, '0');
