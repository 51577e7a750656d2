/**
 * Checks the reads of a leader that was replaced and does not know it. A walk seldom draws a read at such a moment, and most setups have
 * no reads. So every walk that ends with such a leader asks it, in any setup.
 */
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { Group } from './group.ts';
import type { History } from './history.ts';
import type { View } from './member.ts';

/** The number of reads that arrive together, tick by tick. A rule may decide by how many wait, or by how long. */
const BATCHES = [1, 2, 8, 64];

/** Returns true if this member leads, and a leader of a later term has committed an entry. */
export const isReplaced = ({ role, term }: View, { committedIn }: History): boolean =>
  role === 'leader' && term < (committedIn.at(-1) ?? 0);

/** No message arrives meanwhile, so any answer is stale. */
export function readLate(group: Group, on: NodeId): void {
  for (const count of BATCHES) {
    group.give(on, { do: 'read', on, count });
    group.passTick();
    group.give(on, { do: 'tick', on });
  }
}
