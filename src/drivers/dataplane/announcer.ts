/**
 * Announces the addresses of load balancers and of the sites. Each address is added to the link whose subnet
 * contains it, with a lifetime after which the kernel removes it unless it is renewed. So a machine whose node process
 * has died releases its addresses by itself. The machine's own servers cannot be reached at these addresses.
 */
import { networkInterfaces } from 'node:os';
import { KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { NodeNetwork, SiteAddressAnnouncer, SiteAddressPorts } from '#src/base/ports/dataplane.ts';
import { createProber } from '../probes/probes.ts';
import { runSystemCommand } from '../system/commands.ts';
import { canRunSiteAddressCommand, runSiteAddressCommand } from './address-command.ts';
import { announceToNeighbours, isAnsweredByNeighbour } from './arp.ts';
import { clusterNftTableName } from './service-nftables.ts';

/**
 * The lifetime of an announced address. After a node process dies, its machine keeps the address for this long,
 * alongside the machine that took over. Clients of both are served.
 */
export const ANNOUNCED_IP_LIFETIME_SECONDS = 10;

export interface AddressAnnouncer {
  apply: (
    network: NodeNetwork,
    ips: readonly string[],
    how?: { ports: SiteAddressPorts; isAttracting: boolean },
  ) => Promise<void>;
  /** Returns the link to which an address was added. */
  deviceOf: (ip: string) => string | undefined;
  isUsedByNeighbour: SiteAddressAnnouncer['isUsedByNeighbour'];
}

const BALANCERS = { table: 'announced', what: 'a LoadBalancer address' };
const SITES = { table: 'site-address', what: 'the virtual IP' };

interface Listed {
  ifname?: string;
  addr_info?: { prefixlen?: number; preferred_life_time?: number }[];
}

/** Whether an address was added by a node. All other addresses belong to the machine, including DHCP leases. */
const isLent = (one: NonNullable<Listed['addr_info']>[number]): boolean =>
  one.prefixlen === 32 && one.preferred_life_time === 0;

export function createAddressAnnouncer(
  programs: { ip: string; nft: string },
  log: Log,
  kind = BALANCERS,
): AddressAnnouncer {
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

  async function guard(network: NodeNetwork, ips: readonly string[], ports?: SiteAddressPorts): Promise<void> {
    const table = `ip ${clusterNftTableName(network.clusterId)}-${kind.table}`;
    const chains = ips.length === 0 ? '' : `table ${table} { ${guardChains(ips, ports)} }\n`;
    await runSystemCommand(nft, ['-f', '-'], `table ${table}\ndelete table ${table}\n${chains}`);
  }

  return {
    deviceOf: (address) => devices.get(address),
    async isUsedByNeighbour(address) {
      const place = await placeOf(address);
      return typeof place === 'object' && (await isAnsweredByNeighbour(address, place.device));
    },
    async apply(network, ips, how) {
      const wanted = new Map<string, string>();
      for (const address of ips) {
        const known = devices.get(address);
        const place = known === undefined ? await placeOf(address) : { device: known };
        if (place !== undefined && place !== 'own') wanted.set(address, place.device);
      }
      const gone = [...devices.keys()].filter((address) => !wanted.has(address));
      // The rules are rewritten at every announcement, because reloading the machine's own firewall removes them.
      if (wanted.size + gone.length > 0) await guard(network, [...wanted.keys(), ...gone], how?.ports);
      for (const [address, device] of wanted) {
        const life = `valid_lft ${ANNOUNCED_IP_LIFETIME_SECONDS} preferred_lft 0`;
        await runSystemCommand(ip, `address replace ${address}/32 dev ${device} ${life}`.split(' ')).catch(
          (error: unknown) => {
            devices.delete(address); // The address may belong on a different link by now.
            throw error;
          },
        );
        if (!devices.has(address)) log.info(`announcing ${kind.what} from this node`, { address, device });
        devices.set(address, device);
        // The ARP announcement is repeated at every renewal, because after a link outage neighbours may still have
        // cached another machine for this address.
        if (how?.isAttracting !== false) await announceToNeighbours(address, device);
      }
      for (const address of gone) {
        await runSystemCommand(ip, ['address', 'del', `${address}/32`, 'dev', devices.get(address) ?? '']).catch(
          () => '',
        ); // The address has already expired.
        devices.delete(address);
      }
      if (gone.length > 0) await guard(network, [...wanted.keys()], how?.ports);
    },
  };
}

/**
 * Returns the chains that reject traffic which is neither for a Service nor for the proxy's `ports`. A server on the machine
 * that listens on all addresses is not meant to be exposed on these.
 */
function guardChains(ips: readonly string[], ports: SiteAddressPorts | undefined): string {
  // Only the original direction is rejected, because replies belong to connections that the machine itself opened
  // from these addresses.
  const to = `ct direction original meta l4proto != icmp ip daddr { ${ips.join(', ')} }`;
  const open = (['tcp', 'udp'] as const)
    .map((protocol) => (ports?.[protocol].length ? `${protocol} dport { ${ports[protocol].join(', ')} } accept; ` : ''))
    .join('');
  const input = `chain input { type filter hook input priority 0; ${open}${to} reject; };`;
  // The sites' address is public, so NodePorts and the ports that Docker publishes are stopped before their NAT.
  return ports === undefined
    ? input
    : `${input} chain arriving { type filter hook prerouting priority -150; ${open}${to} fib daddr type local drop; };`;
}

/** `network` returns undefined once the data plane has been removed. */
export function createSiteAddressAnnouncer(
  programs: { ip: string; nft: string },
  log: Log,
  network: () => NodeNetwork | undefined,
): SiteAddressAnnouncer {
  const announcer = createAddressAnnouncer(programs, log, SITES);
  let heldIn: NodeNetwork | undefined;
  return {
    async hold({ ip, ...how }) {
      const current = network();
      if (current === undefined) return;
      heldIn = current;
      await announcer.apply(current, [ip], how);
      const device = announcer.deviceOf(ip);
      if (device === undefined)
        throw new KontikiError(
          'DATAPLANE_COMMAND',
          `this machine has no route to ${ip}, or has it as a permanent address`,
          'later',
        );
      // Node lists only links with a carrier. The cluster would not notice this one if it uses another cable.
      if (!(device in networkInterfaces()))
        throw new KontikiError('DATAPLANE_COMMAND', `the link ${device} of ${ip} is down`, 'later');
    },
    async release() {
      if (heldIn !== undefined) await announcer.apply(heldIn, []);
    },
    async connect({ ip, port }, timeoutMs) {
      if (Object.values(networkInterfaces()).some((own) => own?.some(({ address }) => address === ip))) return 'local';
      return await createProber()
        .probe({ type: 'tcp', host: ip, port }, timeoutMs)
        .then(
          () => 'connected',
          () => 'failed',
        );
    },
    isUsedByNeighbour: announcer.isUsedByNeighbour,
    canRun: canRunSiteAddressCommand,
    route: runSiteAddressCommand,
  };
}
