/**
 * Names of members in the consensus group and on peer links. A node's first membership has the node's name. After a removal a
 * node may join again under the same name with an empty directory. It is then another member (`n2`, then `n2.2`, `n2.3`), because
 * promises of the old disk must never count for it (docs/developers/raft-traps.md A3.12). A node's name has no dot.
 */
import type { ReplicaStatus } from '#src/consensus/replica/replica.ts';

type Members = Pick<ReplicaStatus, 'voters' | 'learners' | 'removed'>;

/** The name of the member's node. */
export function nodeOf(member: string): string {
  return member.split('.', 1)[0] ?? member;
}

/** The number of the membership of its node, from 1 on. */
export function lifeOf(member: string): number {
  return Number(member.split('.')[1] ?? 1);
}

export function memberOf(node: string, life: number): string {
  return life === 1 ? node : `${node}.${life}`;
}

/** The present member of this node. A member's own name works, too. */
export function presentMember({ voters, learners }: Omit<Members, 'removed'>, name: string): string | undefined {
  const members = [...voters, ...learners];
  return members.find((id) => id === name) ?? members.find((id) => nodeOf(id) === name);
}

/** The node's last removed member; undefined when none was removed. */
export function lastRemoved({ removed }: Pick<Members, 'removed'>, node: string): string | undefined {
  return removed.filter((id) => nodeOf(id) === node).toSorted((a, b) => lifeOf(b) - lifeOf(a))[0];
}
