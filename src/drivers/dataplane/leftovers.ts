/**
 * Removes what nodes leave behind in their host's network. Links and rules belong to no process, so they outlive all of
 * them. Pod links belong to one node; the bridge and the table belong to the cluster, and are removed with its last
 * node on this host.
 */
import { readdirSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { runSystemCommand } from '../system/commands.ts';
import { clusterNetDevicePrefix, podDeviceName, tunnelDeviceName, wireguardDeviceName } from './devices.ts';
import { removePodForwardingRules } from './forwarding-rules.ts';
import { hostPortTableName } from './host-port-rules.ts';
import { createDataplaneLock } from './ownership.ts';
import { networkPolicyNftTableName } from './network-policy-nftables.ts';
import { removeClusterRoutes } from './routes.ts';
import { clusterNftTableName } from './service-nftables.ts';
import { selfTestPodUids } from './test-namespace.ts';

interface Programs {
  ip: string;
  nft: string;
}

/**
 * How long to wait for Pod links to disappear. The kernel removes a Pod's link shortly after the last process in the
 * Pod has exited.
 */
const LINKS_GONE_MS = 1000;
const POLL_MS = 50;

/** Removes all network state of a cluster, whichever node created it. */
export async function removeClusterNetwork({ ip, nft }: Programs, clusterId: string): Promise<void> {
  await removeTables(nft, clusterId, ['ip', 'ip6']);
  await removeClusterRoutes(ip, clusterId);
  await removeLink(ip, tunnelDeviceName(clusterId));
  await removeLink(ip, wireguardDeviceName(clusterId));
  await removePodForwardingRules(nft, clusterId);
  for (const name of await linksOf(ip, clusterId)) await removeLink(ip, name);
}

const IPV6_LINKS = '/proc/sys/net/ipv6/conf';

/**
 * Removes the IPv6 state created while the cluster had IPv6. Inside Pods it is removed when they are next connected.
 */
export async function removeClusterIpv6({ nft }: Programs, clusterId: string): Promise<void> {
  await removeTables(nft, clusterId, ['ip6']);
  const bridge = clusterNetDevicePrefix(clusterId);
  const tunnels = [tunnelDeviceName(clusterId), wireguardDeviceName(clusterId)];
  const links = readdirSync(IPV6_LINKS).filter((name) => name.startsWith(bridge) || tunnels.includes(name));
  // The bridge comes last, because `hasIpv6Entries` uses its routes to detect that cleanup is still needed.
  for (const name of [...links.filter((link) => link !== bridge), bridge]) {
    try {
      // Disabling IPv6 also removes the link's IPv6 addresses and routes.
      writeFileSync(`${IPV6_LINKS}/${name}/disable_ipv6`, '1');
    } catch {
      // The link has been removed.
    }
  }
}

/**
 * Returns true if a device has IPv6 entries other than the automatic link-local and multicast ones. `listing` is the
 * content of /proc/…/net/ipv6_route or if_inet6. Pure.
 */
export function hasIpv6Entries(listing: string, device: string): boolean {
  return listing.split('\n').some((line) => line.endsWith(` ${device}`) && !/^f[ef]/.test(line));
}

export interface NodeNetworkLeftovers {
  podUids: string[];
  /** The Pod CIDRs of the nodes. */
  podCidrs: string[];
}

/** Removes what terminated nodes have left behind, except what another node of the cluster on this host still needs. */
export async function removeNodeNetwork(
  programs: Programs,
  clusterId: string,
  left: NodeNetworkLeftovers,
): Promise<void> {
  const { podUids, podCidrs } = left;
  const links = await linksOf(programs.ip, clusterId);
  // A self-test namespace can outlive its node: a test program may still run in it, and the kernel deletes namespaces
  // in the background. Its link would then be mistaken below for the Pod of another node.
  const uids = [...podUids, ...podCidrs.flatMap(selfTestPodUids)];
  for (const name of uids.map((uid) => podDeviceName(clusterId, uid)))
    if (links.includes(name)) await removeLink(programs.ip, name);
  // A node that rejoins under the same name gets the same range again, possibly on another machine, and these rules
  // must not apply to its Pods.
  for (const podCidr of podCidrs) {
    const tables = [networkPolicyNftTableName({ clusterId, podCidr }), hostPortTableName({ clusterId, podCidr })];
    for (const table of tables)
      for (const family of ['ip', 'ip6'])
        await runSystemCommand(programs.nft, ['delete', 'table', family, table]).catch(() => undefined); // The node had no such table.
  }
  const ownership = createDataplaneLock(clusterId);
  try {
    if (!(await ownership.isAlone())) return;
    const bridge = clusterNetDevicePrefix(clusterId);
    const endMs = performance.now() + LINKS_GONE_MS;
    // If Pod links remain after the wait, they belong to a node that is stopped but not removed, so the cluster's
    // network is kept.
    while ((await linksOf(programs.ip, clusterId)).some((name) => name !== bridge)) {
      if (performance.now() > endMs) return;
      await sleep(POLL_MS);
    }
    await removeClusterNetwork(programs, clusterId);
  } finally {
    await ownership.release();
  }
}

/** Removes the table of the Services, and each node's tables for NetworkPolicies and host ports. */
async function removeTables(nft: string, clusterId: string, families: readonly string[]): Promise<void> {
  const tables = await runSystemCommand(nft, ['list', 'tables']);
  for (const [, family = '', name = ''] of tables.matchAll(/^table (ip6?) (\S+)$/gm))
    if (
      families.includes(family) &&
      (name === clusterNftTableName(clusterId) || name.startsWith(`${clusterNftTableName(clusterId)}-`))
    )
      await runSystemCommand(nft, ['delete', 'table', family, name]).catch(() => undefined); // Another node has already removed the table.
}

async function linksOf(ip: string, clusterId: string): Promise<string[]> {
  const listed = await runSystemCommand(ip, ['-o', 'link', 'show']);
  const names = [...listed.matchAll(/^\d+: ([^:@]+)/gm)].map(([, name = '']) => name);
  return names.filter((name) => name.startsWith(clusterNetDevicePrefix(clusterId)));
}

async function removeLink(ip: string, name: string): Promise<void> {
  await runSystemCommand(ip, ['link', 'del', 'dev', name]).catch(() => undefined); // The link was already removed with its Pod.
}
