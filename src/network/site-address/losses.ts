/** Which addresses of the sites are dead, and which would die with a machine. Pure, over Node objects. */
import type { Node } from '#src/api/objects/node.ts';
import { ALL_ADDRESSES_ENTRANCE, ingressAddressesOfNode, siteAddressesFor } from '../ingress/announce.ts';
import type { IngressEntrance } from '../ingress/route.ts';
import { isNodeSilent, isServerNode } from '../node-facts.ts';
import {
  canTakeSiteAddress,
  closedPortsRemedy,
  describeUnknownPorts,
  explainSiteAddressServers,
  lostPortsOf,
  serversBySiteAddress,
  siteAddressHolder,
  type SiteAddressServer,
  siteAddressStanding,
} from './claims.ts';

const nameOf = ({ metadata }: Node): string => metadata.name ?? '';

/** Returns the addresses that only the lost nodes serve. The nodes of one machine may share an address. */
function addressesOnlyOn(
  nodes: readonly Node[],
  isLost: (node: Node) => boolean,
  entrance = ALL_ADDRESSES_ENTRANCE,
): string[] {
  const lost = nodes.filter(isLost);
  if (lost.length === 0) return [];
  const hasSiteAddress = siteAddressesFor(nodes, entrance).length > 0;
  const addressesOf = (some: readonly Node[]): Set<string> =>
    new Set(some.flatMap((node) => ingressAddressesOfNode(node, entrance, hasSiteAddress).map(({ ip }) => ip)));
  return [...addressesOf(lost).difference(addressesOf(nodes.filter((node) => !isLost(node) && !isNodeSilent(node))))];
}

/** Returns the addresses of silent nodes that a site would show if they were up. Its status drops them, but DNS does not. */
export const deadNodeAddressesOf = (nodes: readonly Node[], entrance: IngressEntrance): string[] =>
  addressesOnlyOn(nodes, isNodeSilent, entrance);

/** A server at which a port was closed that the holder has open still takes it as the last resort, but nobody should count on that. */
function isSuccessor(server: SiteAddressServer, servers: readonly SiteAddressServer[]): boolean {
  const holder = siteAddressHolder(servers);
  return canTakeSiteAddress(server) && lostPortsOf(server, servers).every((port) => holder?.closed.includes(port));
}

const successorsOf = (servers: readonly SiteAddressServer[], lost: string): string[] =>
  servers.flatMap((server) => (server.name !== lost && isSuccessor(server, servers) ? server.name : []));

/** `hasMajority`: whether the remaining voters could still agree on a successor. */
export function addressEffectsOfLoss(
  nodes: readonly Node[],
  lost: string,
  hasMajority: boolean,
): { dying: string[]; moving: string[] } {
  const effects = { dying: addressesOnlyOn(nodes, (node) => nameOf(node) === lost), moving: [] as string[] };
  for (const [ip, servers] of serversBySiteAddress(nodes))
    if (siteAddressHolder(servers)?.name === lost)
      effects[hasMajority && successorsOf(servers, lost).length > 0 ? 'moving' : 'dying'].push(ip);
  return effects;
}

/** What `kontiki status` has just seen. It is newer than the Nodes, which do not change at all without a leader. */
export interface SeenMembers {
  hasLeader: boolean;
  voters: readonly string[];
  unreachable: readonly string[];
}

const NODES_SHOWN = 5;

/** Returns the lines of `kontiki status` about the addresses of the sites. */
export function describeSiteAddresses(nodes: readonly Node[], seen: SeenMembers): string[] {
  const isAway = (node: Node): boolean => isNodeSilent(node) || seen.unreachable.includes(nameOf(node));
  const list = (some: readonly Node[]): string => {
    const all = some.flatMap((node) => {
      const ips = ingressAddressesOfNode(node, ALL_ADDRESSES_ENTRANCE, false).map(({ ip }) => ip);
      return ips.length === 0 ? [] : `${[...new Set(ips)].join(' and ')} (${nameOf(node)})`;
    });
    return (
      all.slice(0, NODES_SHOWN).join(', ') + (all.length > NODES_SHOWN ? ` and ${all.length - NODES_SHOWN} more` : '')
    );
  };
  const moving = [...serversBySiteAddress(nodes)].flatMap(([ip, servers]) => {
    const without = nodes.filter((node) => isServerNode(node) && !servers.some((one) => one.node === node)).map(nameOf);
    const unset = `${ip} is not set on ${without.join(', ')}: run 'kontiki up --address-for-sites ${ip}' there`;
    const { unknown } = siteAddressStanding(servers);
    return [
      `${ip} ${describeHolder(servers, seen)}`,
      ...servers.flatMap(({ name, node, lacking }) =>
        lacking === undefined || isAway(node)
          ? []
          : `${ip} lacks port ${lacking.join(', ')} while it is on ${name}, whose proxy cannot open that`,
      ),
      ...(unknown.length > 0 ? [describeUnknownPorts(ip, unknown)] : []),
      ...(without.length > 0 ? [unset] : []),
    ];
  });
  const dead = list(nodes.filter(isAway));
  const fixed = list(nodes.filter((node) => !isAway(node)));
  const advice =
    moving.length === 0 && nodes.length > 1
      ? "; 'kontiki up --address-for-sites ADDRESS' on each server adds one that moves"
      : '';
  return [
    ...moving,
    ...(dead === '' ? [] : [`addresses of machines that do not answer: ${dead}`]),
    ...(fixed === '' ? [] : [`addresses that die with their machine: ${fixed}${advice}`]),
  ];
}

function describeHolder(
  servers: readonly SiteAddressServer[],
  { hasLeader, voters, unreachable }: SeenMembers,
): string {
  const { holder, lost } = siteAddressStanding(servers);
  if (holder === undefined) return `is held by no server (${explainSiteAddressServers(servers)})`;
  const stuck = hasLeader ? '' : '; it cannot move without a leader';
  if (unreachable.includes(holder)) return `was last on ${holder}, which does not answer${stuck}`;
  if (!hasLeader) return `was last on ${holder}${stuck}`;
  if (lost.length > 0)
    return `is on ${holder}, but the other servers can no longer connect to it: ${closedPortsRemedy(lost)}`;
  const left = voters.filter((name) => name !== holder && !unreachable.includes(name));
  if (2 * left.length <= voters.length)
    return `is on ${holder}, and dies with it: no majority of the voters would be left to move it`;
  const successors = successorsOf(servers, holder).filter((name) => !unreachable.includes(name));
  const unable = servers.filter((server) => !isSuccessor(server, servers));
  const why = unable.length === 0 ? '' : ` (${explainSiteAddressServers(unable)})`;
  // Only taking the address shows whether the cause of a command's failure is gone.
  const retrying = servers.flatMap(({ name, state, node }) =>
    state === 'commandFailed' && !isNodeSilent(node) && !unreachable.includes(name) ? name : [],
  );
  if (successors.length === 0 && retrying.length > 0)
    return `is on ${holder}, and may die with it: ${retrying.join(' and ')} would try to take it${why}`;
  return successors.length === 0
    ? `is on ${holder}, and dies with it: no other server can take it${why}`
    : `is on ${holder}, and moves to ${successors.join(' or ')} if ${holder} is lost${why}`;
}
