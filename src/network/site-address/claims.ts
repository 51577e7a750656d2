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
  conflict: 'a node has that address as its own',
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

export const CLOSED_ADDRESS_REMEDY =
  "open ports 80 and 443 in that machine's firewall and in those before it, for the other servers too";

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
  /** For each other server, whether this one could connect to the address when that server last held it. */
  probes: Record<string, boolean>;
  /**
   * Whether any server has ever connected to it. Until then a failed probe does not show that visitors fail: some providers
   * do not route a floating IP between their own machines.
   */
  wasReached: boolean;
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
  /** What the other servers found when this one last held the address. It is `closed` only if none of them could connect. */
  reach: 'open' | 'closed' | 'unknown';
}

/** An agent may write any annotation on its own Node, so only those of servers count. */
export function siteAddressClaimOf(node: Node): SiteAddressClaim | undefined {
  const text = node.metadata.annotations?.[SITE_ADDRESS_ANNOTATION];
  if (text === undefined || !isServerNode(node)) return undefined;
  try {
    const { ip, state, epoch, wasHeld, probes, wasReached, lacking } = JSON.parse(text) as SiteAddressClaim;
    const isState = isAble({ state }) || Object.hasOwn(SITE_ADDRESS_OBSTACLES, state);
    if (!isState || !isIpv4(ip) || !Number.isSafeInteger(epoch)) return undefined;
    return {
      ip,
      state,
      epoch,
      wasHeld,
      probes: isRecord(probes) ? probes : {},
      wasReached: wasReached === true,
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
      .filter(({ ip, node }) => ip === server.ip && !isNodeSilent(node))
      .map(({ probes }) => probes[server.name]);
    return { ...server, reach: results.includes(true) ? 'open' : results.includes(false) ? 'closed' : 'unknown' };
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

/**
 * What a visitor can expect at the address.
 * - `closed`: the other servers once connected to it, and now cannot.
 * - `neverReached`: they never could, on any holder. That may be a firewall, or only the way between the servers.
 * - `held`: they can, or there is no result, as with a single server.
 */
export type SiteAddressStanding = 'unheld' | 'closed' | 'neverReached' | 'held';

export function siteAddressStanding(servers: readonly SiteAddressServer[]): SiteAddressStanding {
  const holder = siteAddressHolder(servers);
  if (holder === undefined) return 'unheld';
  if (holder.reach !== 'closed') return 'held';
  return servers.some(({ wasReached }) => wasReached) ? 'closed' : 'neverReached';
}

/**
 * Returns the name of the server that should have the address. Every move cuts the visitors' connections, so the address stays
 * with a healthy claimant. If only servers with a failed command are left, they try in turn.
 *
 * A server's `reach` changes only while it holds the address. So an address that is closed everywhere visits each server once,
 * and then stays: if only the probes are wrong, visitors lose no more than those few moves.
 */
export function chooseSiteAddressServer(servers: readonly SiteAddressServer[]): string | undefined {
  const willing = servers.filter(canTakeSiteAddress);
  const open = willing.filter(({ reach }) => reach !== 'closed');
  const able = open.length > 0 ? open : willing;
  const healthy = able.filter(({ node }) => isNodeReadyAndReachable(node) && !isNodeUnfitForTraffic(node));
  // A broken path between two machines blocks neither as a whole, but the holder must reach the Pods of all.
  const connected = healthy.filter(({ node }) => !nodeProblemsOf(node).some(({ part }) => part === 'pod-routes'));
  const fit = [connected, healthy].find(({ length }) => length > 0) ?? able;
  // A port that is lacking takes down only its own sites, so it counts last. One that all servers lack is no reason to move.
  const fewest = Math.min(...fit.map(({ lacking = [] }) => lacking.length));
  const best = fit.filter(({ lacking = [] }) => lacking.length === fewest);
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

function reasonOf({ node, state, reach }: SiteAddressServer): string {
  if (isNodeSilent(node)) return 'it does not answer';
  if (state === 'taking') return 'it is taking the address';
  if (state === 'standby' && reach === 'closed')
    return 'no other server could connect to the address when it last held it';
  return state === 'standby' || state === 'holding' ? 'it stands by' : SITE_ADDRESS_OBSTACLES[state];
}
