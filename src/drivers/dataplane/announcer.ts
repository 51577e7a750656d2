/**
 * Addresses of load balancers that this machine answers for. Each is added to the link in whose subnet it is, with a lifetime that
 * the kernel ends unless it is renewed. So a machine whose node process has died gives them up by itself. The machine's own servers
 * cannot be reached there.
 */
import type { Log } from '#src/base/ports/log.ts';
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import { run } from '../system/commands.ts';
import { announceToNeighbours } from './arp.ts';
import { tableName } from './service-nftables.ts';

/** A machine whose node process has died has it for this long beside the one that has taken over. Clients of both are served. */
export const ADDRESS_SECONDS = 10;

export interface Announcer {
  apply: (network: NodeNetwork, ips: readonly string[]) => Promise<void>;
}

interface Listed {
  ifname?: string;
  addr_info?: { prefixlen?: number; preferred_life_time?: number }[];
}

/** Put there by a node. All others are the machine's own, also those that a DHCP server lets it have for a time. */
const isLent = (one: NonNullable<Listed['addr_info']>[number]): boolean =>
  one.prefixlen === 32 && one.preferred_life_time === 0;

export function createAnnouncer(programs: { ip: string; nft: string }, log: Log): Announcer {
  const { ip, nft } = programs;
  const devices = new Map<string, string>();

  /**
   * The device with an address's subnet; undefined if there is none. `own`: the machine has the address anyway, and its other
   * servers are meant there, too.
   */
  async function placeOf(address: string): Promise<'own' | { device: string } | undefined> {
    const listed = JSON.parse(await run(ip, ['-j', 'address', 'show', 'to', `${address}/32`])) as Listed[];
    if (listed.some(({ addr_info: found = [] }) => !found.every(isLent))) return 'own';
    // An earlier process of this node may have put it there.
    const there = listed.find(({ ifname }) => ifname !== undefined)?.ifname;
    if (there !== undefined) return { device: there };
    // An address without a route must not delay the others; it is looked for again with them.
    const found = await run(ip, ['-j', 'route', 'get', address]).catch(() => '[]');
    const [route] = JSON.parse(found) as { dev?: string }[];
    return route?.dev === undefined ? undefined : { device: route.dev };
  }

  /** Refuse what is not for a Service: a server of the machine that listens everywhere does not mean these addresses. */
  async function guard(network: NodeNetwork, ips: readonly string[]): Promise<void> {
    const table = `ip ${tableName(network.clusterId)}-announced`;
    // Answers are to connections that the machine itself began from there.
    const to = `ct direction original meta l4proto != icmp ip daddr { ${ips.join(', ')} }`;
    const rules = `type filter hook input priority 0; ${to} reject`;
    const chain = ips.length === 0 ? '' : `table ${table} { chain input { ${rules}; }; }\n`;
    await run(nft, ['-f', '-'], `table ${table}\ndelete table ${table}\n${chain}`);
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
      // Done each time: loading the machine's own firewall again removes these rules, too.
      if (wanted.size + gone.length > 0) await guard(network, [...wanted.keys(), ...gone]);
      for (const [address, device] of wanted) {
        const life = `valid_lft ${ADDRESS_SECONDS} preferred_lft 0`;
        await run(ip, `address replace ${address}/32 dev ${device} ${life}`.split(' ')).catch((error: unknown) => {
          devices.delete(address); // The machine may have another link by now.
          throw error;
        });
        if (!devices.has(address)) log.info('answers for the address of a load balancer', { address, device });
        devices.set(address, device);
        // Each time: after a cut link was repaired, neighbours may still know another holder.
        await announceToNeighbours(address, device);
      }
      for (const address of gone) {
        await run(ip, ['address', 'del', `${address}/32`, 'dev', devices.get(address) ?? '']).catch(() => ''); // Its time was over.
        devices.delete(address);
      }
      if (gone.length > 0) await guard(network, [...wanted.keys()]);
    },
  };
}
