/** Which classes and Gateways answer at the sites' address. Pure. */
import type { IngressEntrance } from '../route.ts';

/**
 * The sites' address is where the public arrives, often through a router's NAT, and it usually lies in the nodes' private
 * subnet. A class that is limited to that subnet, or to ports of its own, would become public on the day that the cluster
 * gets the address. So a range that merely contains the address does not count: the class must name it.
 */
export function answersAtSiteAddress({ addresses, ports }: IngressEntrance, ip: string): boolean {
  if (addresses !== undefined) return addresses.includes(`${ip}/32`) || addresses.includes('0.0.0.0/0');
  return ports === undefined || (ports.http === 80 && ports.https === 443);
}

/** Names the port of a listener, a Gateway's or the routing table's, as the servers' claims on the address do: `8080/TCP`. */
export const siteAddressPortName = ({ port, protocol }: { port: number; protocol: string }): string =>
  `${port}/${protocol.toUpperCase() === 'UDP' ? 'UDP' : 'TCP'}`;
