/** The result of a proposal, and the initial Raft state of a new cluster. */
import { encodeConfiguration } from './configuration.ts';
import type { Configuration, Entry, HardState, NodeId } from './types.ts';

export type Proposal =
  | { accepted: true; firstIndex: number; term: number }
  | {
      accepted: false;
      reason: 'notLeader' | 'transferring' | 'overloaded' | 'changeInFlight' | 'termNotCommitted';
      leader: NodeId | undefined;
    };

/** The state that the first node of a cluster writes before its first start: one committed entry with the configuration. */
export function bootstrapState(configuration: Configuration): { hardState: HardState; entries: Entry[] } {
  return {
    hardState: { currentTerm: 1, votedFor: undefined, commitIndex: 1 },
    entries: [{ index: 1, term: 1, type: 'configuration', data: encodeConfiguration(configuration) }],
  };
}
