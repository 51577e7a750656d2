/** What each server publishes on its Node about the sites' address, and which server follows from that as its holder. Pure. */
import { isNodeUnfitForTraffic, nodeProblemsOf } from '#src/api/node-problems.ts';
import type { Node } from '#src/api/objects/node.ts';
import { isIpv4 } from '#src/base/ip-numbers.ts';
import { isRecord } from '#src/base/is-record.ts';
import { chooseHostToAnnounceIp } from '../announcements.ts';
import { isNodeReadyAndReachable, isNodeSilent, isServerNode } from '../node-facts.ts';

export const SITE_ADDRESS_ANNOTATION = 'kontiki/site-address';

/** The states in which a server cannot take the address, with the reason that users read. */
export const SITE_ADDRESS_OBSTACLES = {
  unprivileged: 'it lacks root, or the commands ip and nft',
  conflict: 'another device or a node has that address as its own',
  otherSubnet: 'the address is outside its subnets, and it has no network.siteAddressCommand',
  reserved: 'the address is the network or broadcast address of its subnet',
  excluded: 'it has the label node.kubernetes.io/exclude-from-external-load-balancers',
  firewall: 'its firewall closes port 80 or 443',
  noProxy: 'its proxy does not answer at ports 80 and 443',
  noLink: 'it failed to add the address to a network link',
  noCommand: 'the program of its network.siteAddressCommand does not exist, or is not executable',
  commandFailed: 'its network.siteAddressCommand has failed',
  stopping: 'its node is stopping',
} as const;

/** Visitors know no other ports, so a proxy that had to choose high ones cannot serve the address. */
export const SITE_PORTS: readonly number[] = [80, 443];

export const describePorts = (ports: readonly number[]): string =>
  `port${ports.length > 1 ? 's' : ''} ${ports.join(' and ')}`;

export const closedPortsRemedy = (ports: readonly number[]): string =>
  `open ${describePorts(ports)} in that machine's firewall and in those before it, for the other servers too`;

export type SiteAddressObstacle = keyof typeof SITE_ADDRESS_OBSTACLES;

/** A server is `taking` the address until it has announced it, and its command has succeeded. */
const ABLE_STATES = ['standby', 'taking', 'holding'] as const;

export interface SiteAddressClaim {
  ip: string;
  state: (typeof ABLE_STATES)[number] | SiteAddressObstacle;
  /** One more than the highest of all servers when this one last took the address; 0 if it never has. */
  epoch: number;
  /** Whether any server has held the address. Until then sites do not publish it, since external-dns would follow a typing error. */
  wasHeld: boolean;
  /** For each other server, the `SITE_PORTS` to which this one could not connect when that server last held the address. */
  probes: Record<string, number[]>;
  /**
   * The ports to which any server has ever connected. At another one, a failed probe does not show that visitors fail: some
   * providers do not route a floating IP between their own machines.
   */
  reached: number[];
  /** The ports that sites need at the address and that its proxy failed to open, as `siteAddressPortName` writes them. Never empty. */
  lacking?: readonly string[];
}

/** Bounds the annotation. A Gateway has at most this many listeners. */
const LACKING_PORTS_MAX = 64;

/** Reads `lacking` from what a proxy or an annotation says. */
export function parseLackingPorts(value: unknown): Pick<SiteAddressClaim, 'lacking'> {
  const names = [value]
    .flat()
    .filter((one): one is string => typeof one === 'string' && /^\d{1,5}\/(?:TCP|UDP)$/.test(one));
  return names.length === 0 ? {} : { lacking: names.slice(0, LACKING_PORTS_MAX) };
}

export interface SiteAddressServer extends SiteAddressClaim {
  name: string;
  node: Node;
  /** The ports to which none of the other servers could connect when this one last held the address. */
  closed: number[];
}

const sitePortsIn = (list: unknown): number[] => SITE_PORTS.filter((port) => [list].flat().includes(port));

/** An agent may write any annotation on its own Node, so only those of servers count. */
export function siteAddressClaimOf(node: Node): SiteAddressClaim | undefined {
  const text = node.metadata.annotations?.[SITE_ADDRESS_ANNOTATION];
  if (text === undefined || !isServerNode(node)) return undefined;
  try {
    const { ip, state, epoch, wasHeld, probes, reached, lacking } = JSON.parse(text) as SiteAddressClaim;
    const isState = isAble({ state }) || Object.hasOwn(SITE_ADDRESS_OBSTACLES, state);
    if (!isState || !isIpv4(ip) || !Number.isSafeInteger(epoch)) return undefined;
    return {
      ip,
      state,
      epoch,
      wasHeld,
      probes: Object.fromEntries(
        Object.entries(isRecord(probes) ? probes : {}).map(([name, ports]) => [name, sitePortsIn(ports)]),
      ),
      reached: sitePortsIn(reached),
      ...parseLackingPorts(lacking),
    };
  } catch {
    return undefined; // The annotation was corrupted by an edit; the node will write it again.
  }
}

/** Groups the servers by their address. There are several only while the setting differs between servers. */
export function serversBySiteAddress(nodes: readonly Node[]): Map<string, SiteAddressServer[]> {
  const claims = nodes.flatMap((node) => {
    const claim = siteAddressClaimOf(node);
    return claim === undefined ? [] : { ...claim, name: node.metadata.name ?? '', node };
  });
  const servers = claims.map((server): SiteAddressServer => {
    // A silent server can no longer correct what it has found.
    const results = claims
      .filter(({ ip, node, probes }) => ip === server.ip && !isNodeSilent(node) && Object.hasOwn(probes, server.name))
      .map(({ probes }) => probes[server.name]!);
    return { ...server, closed: (results[0] ?? []).filter((port) => results.every((ports) => ports.includes(port))) };
  });
  return Map.groupBy(
    servers.toSorted((a, b) => (a.name < b.name ? -1 : 1)),
    ({ ip }) => ip,
  );
}

/** Returns the addresses that Ingresses and Gateways show. They stay while nobody holds them, so that DNS stays, too. */
export const publishedSiteAddresses = (nodes: readonly Node[]): string[] =>
  [...serversBySiteAddress(nodes)].flatMap(([ip, servers]) => (servers.some(({ wasHeld }) => wasHeld) ? ip : []));

const isAble = ({ state }: Pick<SiteAddressClaim, 'state'>): boolean => ABLE_STATES.some((one) => one === state);

export const canTakeSiteAddress = (server: SiteAddressServer): boolean => isAble(server) && !isNodeSilent(server.node);

/**
 * Returns the server that took the address last, if it still claims it. A machine that was lost comes back with `holding` on
 * its Node, while the network has long been told of its successor, so no older claim counts. Of two servers that took the
 * same epoch at once, the first by name wins.
 */
export function siteAddressClaimant(servers: readonly SiteAddressServer[]): SiteAddressServer | undefined {
  const newest = Math.max(...servers.map(({ epoch }) => epoch));
  return servers.find((one) => one.epoch === newest && one.state !== 'standby' && canTakeSiteAddress(one));
}

export function siteAddressHolder(servers: readonly SiteAddressServer[]): SiteAddressServer | undefined {
  const claimant = siteAddressClaimant(servers);
  return claimant?.state === 'holding' ? claimant : undefined;
}

/** Returns the closed ports of `server` that were once open, on any holder. */
export const lostPortsOf = (server: SiteAddressServer, servers: readonly SiteAddressServer[]): number[] =>
  server.closed.filter((port) => servers.some(({ reached }) => reached.includes(port)));

/** What a visitor can expect at the address. If both lists are empty, the probes pass or have no result, as with a single server. */
export interface SiteAddressStanding {
  holder: string | undefined;
  /** The ports to which the other servers once connected, and now cannot. */
  lost: number[];
  /** Those to which they never have, while a probe fails. That may be a firewall, or only the way between the servers. */
  unknown: number[];
}

/** Judges the `ports` of one site. Only `SITE_PORTS` are probed, since a connection to another port may reach a database. */
export function siteAddressStanding(servers: readonly SiteAddressServer[], ports = SITE_PORTS): SiteAddressStanding {
  const holder = siteAddressHolder(servers);
  if (holder === undefined || holder.closed.length === 0) return { holder: holder?.name, lost: [], unknown: [] };
  const lost = lostPortsOf(holder, servers).filter((port) => ports.includes(port));
  const unknown = ports.filter(
    (port) => !lost.includes(port) && (holder.closed.includes(port) || !SITE_PORTS.includes(port)),
  );
  return { holder: holder.name, lost, unknown };
}

export const describeUnknownPorts = (ip: string, ports: readonly number[]): string =>
  `no other server has ever connected to ${ip} at ${describePorts(ports)}, so it is unknown whether visitors can`;

const isHealthy = ({ node }: SiteAddressServer): boolean =>
  isNodeReadyAndReachable(node) && !isNodeUnfitForTraffic(node);

/** A broken path between two machines blocks neither as a whole, but the holder must reach the Pods of all. */
export const isFitForSiteAddress = (server: SiteAddressServer): boolean =>
  isHealthy(server) && !nodeProblemsOf(server.node).some(({ part }) => part === 'pod-routes');

function withFewest(servers: readonly SiteAddressServer[], count: (one: SiteAddressServer) => number) {
  const fewest = Math.min(...servers.map(count));
  return servers.filter((one) => count(one) === fewest);
}

/**
 * Returns the name of the server that should have the address. Every move cuts the visitors' connections, so the address stays
 * with a healthy claimant. If only servers with a failed command are left, they try in turn.
 *
 * A server's `closed` changes only while it holds the address. So an address that is closed everywhere visits each server once,
 * and then stays: if only the probes are wrong, visitors lose no more than those few moves.
 */
export function chooseSiteAddressServer(servers: readonly SiteAddressServer[]): string | undefined {
  const able = withFewest(servers.filter(canTakeSiteAddress), ({ closed }) => closed.length);
  const fit = [able.filter(isFitForSiteAddress), able.filter(isHealthy)].find(({ length }) => length > 0) ?? able;
  // A port that is lacking takes down only its own sites, so it counts last. One that all servers lack is no reason to move.
  const best = withFewest(fit, ({ lacking = [] }) => lacking.length);
  const claimant = siteAddressClaimant(servers);
  if (claimant !== undefined && best.includes(claimant)) return claimant.name;
  if (best[0] !== undefined)
    return chooseHostToAnnounceIp(
      best[0].ip,
      best.map(({ name }) => name),
    );
  const failed = servers.filter(({ state, node }) => state === 'commandFailed' && !isNodeSilent(node));
  return failed.toSorted((a, b) => a.epoch - b.epoch)[0]?.name;
}

/** Says of each server why it does not hold the address. */
export const explainSiteAddressServers = (servers: readonly SiteAddressServer[]): string =>
  servers.map((server) => `${server.name}: ${reasonOf(server)}`).join('; ');

function reasonOf({ node, state, closed }: SiteAddressServer): string {
  if (isNodeSilent(node)) return 'it does not answer';
  if (state === 'taking') return 'it is taking the address';
  if (state === 'standby' && closed.length > 0)
    return `no other server could connect to ${describePorts(closed)} when it last held the address`;
  return state === 'standby' || state === 'holding' ? 'it stands by' : SITE_ADDRESS_OBSTACLES[state];
}
