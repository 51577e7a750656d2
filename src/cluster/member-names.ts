/**
 * The names of members in the Raft group and on peer links. A node's first membership uses the node's name, which
 * contains no dot. After a removal, a node may rejoin under the same name with an empty directory. It is then a
 * different member (`n2`, then `n2.2`, `n2.3`), because the votes and acknowledgements of the old disk must never be
 * attributed to it (docs/developers/raft-traps.md A3.12).
 */
import type { ReplicaStatus } from '#src/consensus/replica/replica.ts';

type Members = Pick<ReplicaStatus, 'voters' | 'learners' | 'removed'>;

/** Returns the node name of a member name. */
export function nodeNameOfMember(member: string): string {
  return member.split('.', 1)[0] ?? member;
}

/**
 * Returns the membership number in a member name: 1 for a node's first membership (`n2`), 2 after it has rejoined
 * (`n2.2`), and so on.
 */
export function membershipNumberOf(member: string): number {
  return Number(member.split('.')[1] ?? 1);
}

export function formatMemberName(node: string, life: number): string {
  return life === 1 ? node : `${node}.${life}`;
}

/** Returns a node's current member name. `name` may also be a member name. */
export function findCurrentMember({ voters, learners }: Omit<Members, 'removed'>, name: string): string | undefined {
  const members = [...voters, ...learners];
  return members.find((id) => id === name) ?? members.find((id) => nodeNameOfMember(id) === name);
}

/** The node's last removed member; undefined when none was removed. */
export function lastRemovedMember({ removed }: Pick<Members, 'removed'>, node: string): string | undefined {
  return removed
    .filter((id) => nodeNameOfMember(id) === node)
    .toSorted((a, b) => membershipNumberOf(b) - membershipNumberOf(a))[0];
}
