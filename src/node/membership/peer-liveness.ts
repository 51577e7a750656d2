/**
 * Tracks which members this node receives messages from. A member that a majority of voters does not hear from is
 * unreachable; others take over what it held, such as load balancer addresses, long before its Node object becomes
 * NotReady.
 */
import type { Peers } from '#src/base/ports/peers.ts';
import { findCurrentMember } from '#src/cluster/member-names.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';

/**
 * The time without a message after which a member counts as unreachable. Members send one every second, and a busy
 * machine is sometimes late.
 */
export const PEER_UNREACHABLE_MS = 2000;

/** Returns the members from which this node has recently received a message. */
export function reachablePeers(wire: Pick<Peers, 'states'>): Set<string> {
  const heard = wire.states().filter(({ connected, heardAgoMs = 0 }) => connected && heardAgoMs <= PEER_UNREACHABLE_MS);
  return new Set(heard.map(({ name }) => name));
}

/** Returns a predicate that tells whether the named node is currently reachable. */
export const nodeReachabilityCheck =
  (
    membership: Pick<RaftMembership, 'status'>,
    wire: Pick<Peers, 'states'>,
    /** Maps a node name to its agent's peer name. */
    agentOf: (node: string) => string | undefined = () => undefined,
  ) =>
  (node: string): boolean => {
    const members = membership.status();
    const member = agentOf(node) ?? findCurrentMember(members, node);
    return member !== undefined && (member === members.self || reachablePeers(wire).has(member));
  };
