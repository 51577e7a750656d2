/**
 * Tracks which members this node hears from. A member that a majority of voters does not hear from is unreachable; others
 * take over what it held, such as load balancer addresses, long before its Node object becomes NotReady.
 */
import type { Peers } from '#src/base/ports/peers.ts';
import { presentMember } from '#src/cluster/member-names.ts';
import type { Membership } from '#src/consensus/replica/replica.ts';

/** Members say something every second, and a busy machine is late sometimes. */
export const UNHEARD_MS = 2000;

/** The members that this one hears now. */
export function heardNow(wire: Pick<Peers, 'states'>): Set<string> {
  const heard = wire.states().filter(({ connected, heardAgoMs = 0 }) => connected && heardAgoMs <= UNHEARD_MS);
  return new Set(heard.map(({ name }) => name));
}

/** Returns true if the node of this name is heard. */
export const isHeard =
  (
    membership: Pick<Membership, 'status'>,
    wire: Pick<Peers, 'states'>,
    /** The name of an agent on the links, by that of its node. */
    agentOf: (node: string) => string | undefined = () => undefined,
  ) =>
  (node: string): boolean => {
    const members = membership.status();
    const member = agentOf(node) ?? presentMember(members, node);
    return member !== undefined && (member === members.self || heardNow(wire).has(member));
  };
