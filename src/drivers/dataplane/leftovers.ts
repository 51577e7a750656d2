/**
 * Removes what nodes leave behind in their host's network. Links and rules belong to no process, so they outlive all of
 * them. Pod links belong to one node; the bridge and the table belong to the cluster, and are removed with its last
 * node on this host.
 */
import { readdirSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { run } from '../system/commands.ts';
import { deviceOf, devicePrefix, tunnelOf, wireguardOf } from './devices.ts';
import { closeForwarding } from './forwarding-rules.ts';
import { hostPortTableName } from './host-port-rules.ts';
import { createOwnership } from './ownership.ts';
import { policyTableName } from './network-policy-nftables.ts';
import { removeRoutes } from './routes.ts';
import { tableName } from './service-nftables.ts';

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
  await removeRoutes(ip, clusterId);
  await removeLink(ip, tunnelOf(clusterId));
  await removeLink(ip, wireguardOf(clusterId));
  await closeForwarding(nft, clusterId);
  for (const name of await linksOf(ip, clusterId)) await removeLink(ip, name);
}

const IPV6_LINKS = '/proc/sys/net/ipv6/conf';

/**
 * Removes the IPv6 state created while the cluster had IPv6. Inside Pods it is removed when they are next connected.
 */
export async function removeIpv6({ nft }: Programs, clusterId: string): Promise<void> {
  await removeTables(nft, clusterId, ['ip6']);
  const bridge = devicePrefix(clusterId);
  const tunnels = [tunnelOf(clusterId), wireguardOf(clusterId)];
  const links = readdirSync(IPV6_LINKS).filter((name) => name.startsWith(bridge) || tunnels.includes(name));
  // The bridge comes last, because `hasIpv6` uses its routes to detect that cleanup is still needed.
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
export function hasIpv6(listing: string, device: string): boolean {
  return listing.split('\n').some((line) => line.endsWith(` ${device}`) && !/^f[ef]/.test(line));
}

export interface NodeRemains {
  podUids: string[];
  /** The Pod CIDRs of the nodes. */
  podCidrs: string[];
}

/** Removes what terminated nodes have left behind, except what another node of the cluster on this host still needs. */
export async function removeNodeNetwork(programs: Programs, clusterId: string, left: NodeRemains): Promise<void> {
  const { podUids, podCidrs } = left;
  const links = await linksOf(programs.ip, clusterId);
  for (const name of podUids.map((uid) => deviceOf(clusterId, uid)))
    if (links.includes(name)) await removeLink(programs.ip, name);
  // A node that rejoins under the same name gets the same range again, possibly on another machine, and these rules
  // must not apply to its Pods.
  for (const podCidr of podCidrs) {
    const tables = [policyTableName({ clusterId, podCidr }), hostPortTableName({ clusterId, podCidr })];
    for (const table of tables)
      for (const family of ['ip', 'ip6'])
        await run(programs.nft, ['delete', 'table', family, table]).catch(() => undefined); // The node had no such table.
  }
  const ownership = createOwnership(clusterId);
  try {
    if (!(await ownership.isAlone())) return;
    const bridge = devicePrefix(clusterId);
    const endMs = performance.now() + LINKS_GONE_MS;
    // Remaining links belong to the Pods of a node that is only stopped, not taken down.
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
  const tables = await run(nft, ['list', 'tables']);
  for (const [, family = '', name = ''] of tables.matchAll(/^table (ip6?) (\S+)$/gm))
    if (families.includes(family) && (name === tableName(clusterId) || name.startsWith(`${tableName(clusterId)}-`)))
      await run(nft, ['delete', 'table', family, name]).catch(() => undefined); // Another node has already removed the table.
}

async function linksOf(ip: string, clusterId: string): Promise<string[]> {
  const listed = await run(ip, ['-o', 'link', 'show']);
  const names = [...listed.matchAll(/^\d+: ([^:@]+)/gm)].map(([, name = '']) => name);
  return names.filter((name) => name.startsWith(devicePrefix(clusterId)));
}

async function removeLink(ip: string, name: string): Promise<void> {
  await run(ip, ['link', 'del', 'dev', name]).catch(() => undefined); // The link was already removed with its Pod.
}
