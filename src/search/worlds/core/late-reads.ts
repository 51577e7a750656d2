/**
 * Checks the reads of a leader that has been replaced without knowing it. The simulator's random walks seldom draw a
 * read at such a moment, and most setups have no reads. So every walk that ends with such a leader sends reads to it.
 */
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { RaftCoreSimGroup } from './group.ts';
import type { RaftSimHistory } from './history.ts';
import type { RaftSimMemberView } from './member.ts';

/**
 * The number of reads that arrive together in each tick. A Raft rule may depend on how many reads are waiting, or for
 * how long.
 */
const BATCHES = [1, 2, 8, 64];

/** Returns true if this member leads, and a leader of a later term has committed an entry. */
export const isReplacedLeader = ({ role, term }: RaftSimMemberView, { committedIn }: RaftSimHistory): boolean =>
  role === 'leader' && term < (committedIn.at(-1) ?? 0);

/** Sends reads to a replaced leader. No message arrives meanwhile, so any response would be stale. */
export function readFromReplacedLeader(group: RaftCoreSimGroup, on: NodeId): void {
  for (const count of BATCHES) {
    group.give(on, { do: 'read', on, count });
    group.passTicks(1);
    group.give(on, { do: 'tick', on });
  }
}
