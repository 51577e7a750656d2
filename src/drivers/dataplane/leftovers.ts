/**
 * Removes what nodes leave in the network of their host. Links and rules belong to no process, so they outlive all of them. Links
 * of Pods belong to one node; the bridge and the table belong to the cluster, and are removed with its last node here.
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

/** The kernel takes the link of a Pod away a moment after the last process in it has ended. */
const LINKS_GONE_MS = 1000;
const POLL_MS = 50;

/** Remove everything of a cluster, whichever node made it. */
export async function removeClusterNetwork({ ip, nft }: Programs, clusterId: string): Promise<void> {
  await removeTables(nft, clusterId, ['ip', 'ip6']);
  await removeRoutes(ip, clusterId);
  await removeLink(ip, tunnelOf(clusterId));
  await removeLink(ip, wireguardOf(clusterId));
  await closeForwarding(nft, clusterId);
  for (const name of await linksOf(ip, clusterId)) await removeLink(ip, name);
}

const IPV6_LINKS = '/proc/sys/net/ipv6/conf';

/** Remove what was made while the cluster had IPv6. Inside of Pods it is removed when they are next connected. */
export async function removeIpv6({ nft }: Programs, clusterId: string): Promise<void> {
  await removeTables(nft, clusterId, ['ip6']);
  const bridge = devicePrefix(clusterId);
  const tunnels = [tunnelOf(clusterId), wireguardOf(clusterId)];
  const links = readdirSync(IPV6_LINKS).filter((name) => name.startsWith(bridge) || tunnels.includes(name));
  // The bridge comes last: by its routes `hasIpv6` tells that there is something to do.
  for (const name of [...links.filter((link) => link !== bridge), bridge]) {
    try {
      // The addresses and routes of the link go with this setting.
      writeFileSync(`${IPV6_LINKS}/${name}/disable_ipv6`, '1');
    } catch {
      // The link has gone.
    }
  }
}

/**
 * Returns true if a device has IPv6 entries beside those that links get by themselves. `listing`: /proc/…/net/ipv6_route or
 * if_inet6. Pure.
 */
export function hasIpv6(listing: string, device: string): boolean {
  return listing.split('\n').some((line) => line.endsWith(` ${device}`) && !/^f[ef]/.test(line));
}

export interface NodeRemains {
  podUids: string[];
  /** The ranges of the nodes. */
  podCidrs: string[];
}

/** Remove what ended nodes have left, except what another node of the cluster on this host still needs. */
export async function removeNodeNetwork(programs: Programs, clusterId: string, left: NodeRemains): Promise<void> {
  const { podUids, podCidrs } = left;
  const links = await linksOf(programs.ip, clusterId);
  for (const name of podUids.map((uid) => deviceOf(clusterId, uid)))
    if (links.includes(name)) await removeLink(programs.ip, name);
  // A node that joins again under its name has the range again, on whatever machine: these rules are not for its Pods.
  for (const podCidr of podCidrs) {
    const tables = [policyTableName({ clusterId, podCidr }), hostPortTableName({ clusterId, podCidr })];
    for (const table of tables)
      for (const family of ['ip', 'ip6'])
        await run(programs.nft, ['delete', 'table', family, table]).catch(() => undefined); // It had none.
  }
  const ownership = createOwnership(clusterId);
  try {
    if (!(await ownership.isAlone())) return;
    const bridge = devicePrefix(clusterId);
    const endMs = performance.now() + LINKS_GONE_MS;
    // A node that is stopped, not taken down, has its Pods here.
    while ((await linksOf(programs.ip, clusterId)).some((name) => name !== bridge)) {
      if (performance.now() > endMs) return;
      await sleep(POLL_MS);
    }
    await removeClusterNetwork(programs, clusterId);
  } finally {
    await ownership.release();
  }
}

/** Removes the table of the Services, and those of each node with NetworkPolicies or host ports. */
async function removeTables(nft: string, clusterId: string, families: readonly string[]): Promise<void> {
  const tables = await run(nft, ['list', 'tables']);
  for (const [, family = '', name = ''] of tables.matchAll(/^table (ip6?) (\S+)$/gm))
    if (families.includes(family) && (name === tableName(clusterId) || name.startsWith(`${tableName(clusterId)}-`)))
      await run(nft, ['delete', 'table', family, name]).catch(() => undefined); // Another took it away.
}

async function linksOf(ip: string, clusterId: string): Promise<string[]> {
  const listed = await run(ip, ['-o', 'link', 'show']);
  const names = [...listed.matchAll(/^\d+: ([^:@]+)/gm)].map(([, name = '']) => name);
  return names.filter((name) => name.startsWith(devicePrefix(clusterId)));
}

async function removeLink(ip: string, name: string): Promise<void> {
  await run(ip, ['link', 'del', 'dev', name]).catch(() => undefined); // Its Pod took it away.
}
