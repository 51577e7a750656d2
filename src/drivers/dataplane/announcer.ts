/**
 * Announces the load balancer addresses that this machine serves. Each address is added to the link whose subnet
 * contains it, with a lifetime after which the kernel removes it unless it is renewed. So a machine whose node process
 * has died releases its addresses by itself. The machine's own servers cannot be reached at these addresses.
 */
import type { Log } from '#src/base/ports/log.ts';
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import { runSystemCommand } from '../system/commands.ts';
import { announceToNeighbours } from './arp.ts';
import { clusterNftTableName } from './service-nftables.ts';

/**
 * The lifetime of an announced address. After a node process dies, its machine keeps the address for this long,
 * alongside the machine that took over. Clients of both are served.
 */
export const ANNOUNCED_IP_LIFETIME_SECONDS = 10;

export interface AddressAnnouncer {
  apply: (network: NodeNetwork, ips: readonly string[]) => Promise<void>;
}

interface Listed {
  ifname?: string;
  addr_info?: { prefixlen?: number; preferred_life_time?: number }[];
}

/** Whether an address was added by a node. All other addresses belong to the machine, including DHCP leases. */
const isLent = (one: NonNullable<Listed['addr_info']>[number]): boolean =>
  one.prefixlen === 32 && one.preferred_life_time === 0;

export function createAddressAnnouncer(programs: { ip: string; nft: string }, log: Log): AddressAnnouncer {
  const { ip, nft } = programs;
  const devices = new Map<string, string>();

  /**
   * Finds the device whose subnet contains an address; undefined if there is none. Returns 'own' for one of the
   * machine's own addresses, at which its other servers must stay reachable.
   */
  async function placeOf(address: string): Promise<'own' | { device: string } | undefined> {
    const listed = JSON.parse(await runSystemCommand(ip, ['-j', 'address', 'show', 'to', `${address}/32`])) as Listed[];
    if (listed.some(({ addr_info: found = [] }) => !found.every(isLent))) return 'own';
    // An earlier process of this node may have added the address.
    const there = listed.find(({ ifname }) => ifname !== undefined)?.ifname;
    if (there !== undefined) return { device: there };
    // An address without a route must not delay the other addresses; it is retried at the next announcement.
    const found = await runSystemCommand(ip, ['-j', 'route', 'get', address]).catch(() => '[]');
    const [route] = JSON.parse(found) as { dev?: string }[];
    return route?.dev === undefined ? undefined : { device: route.dev };
  }

  /**
   * Rejects traffic to announced addresses that is not for a Service. A server on the machine that listens on all
   * addresses is not meant to be exposed on these.
   */
  async function guard(network: NodeNetwork, ips: readonly string[]): Promise<void> {
    const table = `ip ${clusterNftTableName(network.clusterId)}-announced`;
    // Only the original direction is rejected, because replies belong to connections that the machine itself opened
    // from these addresses.
    const to = `ct direction original meta l4proto != icmp ip daddr { ${ips.join(', ')} }`;
    const rules = `type filter hook input priority 0; ${to} reject`;
    const chain = ips.length === 0 ? '' : `table ${table} { chain input { ${rules}; }; }\n`;
    await runSystemCommand(nft, ['-f', '-'], `table ${table}\ndelete table ${table}\n${chain}`);
  }

  return {
    async apply(network, ips) {
      const wanted = new Map<string, string>();
      for (const address of ips) {
        const known = devices.get(address);
        const place = known === undefined ? await placeOf(address) : { device: known };
        if (place !== undefined && place !== 'own') wanted.set(address, place.device);
      }
      const gone = [...devices.keys()].filter((address) => !wanted.has(address));
      // The rules are rewritten at every announcement, because reloading the machine's own firewall removes them.
      if (wanted.size + gone.length > 0) await guard(network, [...wanted.keys(), ...gone]);
      for (const [address, device] of wanted) {
        const life = `valid_lft ${ANNOUNCED_IP_LIFETIME_SECONDS} preferred_lft 0`;
        await runSystemCommand(ip, `address replace ${address}/32 dev ${device} ${life}`.split(' ')).catch(
          (error: unknown) => {
            devices.delete(address); // The address may belong on a different link by now.
            throw error;
          },
        );
        if (!devices.has(address)) log.info('announcing a LoadBalancer address from this node', { address, device });
        devices.set(address, device);
        // The ARP announcement is repeated at every renewal, because after a link outage neighbours may still have
        // cached another machine for this address.
        await announceToNeighbours(address, device);
      }
      for (const address of gone) {
        await runSystemCommand(ip, ['address', 'del', `${address}/32`, 'dev', devices.get(address) ?? '']).catch(
          () => '',
        ); // The address has already expired.
        devices.delete(address);
      }
      if (gone.length > 0) await guard(network, [...wanted.keys()]);
    },
  };
}
