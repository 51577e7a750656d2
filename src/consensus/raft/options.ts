/** The result of a proposal, and the initial Raft state of a new cluster. */
import { encodeConfiguration } from './configuration.ts';
import type { HardState, NodeId, RaftConfiguration, RaftEntry } from './types.ts';

export type RaftProposalResult =
  | { accepted: true; firstIndex: number; term: number }
  | {
      accepted: false;
      reason: 'notLeader' | 'transferring' | 'overloaded' | 'changeInFlight' | 'termNotCommitted';
      leader: NodeId | undefined;
    };

/** The state that the first node of a cluster writes before its first start: one committed entry with the configuration. */
export function bootstrapState(configuration: RaftConfiguration): { hardState: HardState; entries: RaftEntry[] } {
  return {
    hardState: { currentTerm: 1, votedFor: undefined, commitIndex: 1 },
    entries: [{ index: 1, term: 1, type: 'configuration', data: encodeConfiguration(configuration) }],
  };
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export { type RaftProposalResult as Proposal };
