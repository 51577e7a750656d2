/**
 * The interface to a simulated group of Raft state machines, which the random walk, the state summary (sketch.ts) and
 * the liveness check share.
 */
import type { NodeId, RaftMessage } from '#src/consensus/raft/types.ts';
import type { InFlightMessages } from '../../mail.ts';
import type { GuaranteeViolation } from '../../world.ts';
import type { RaftSimActionKind } from './actions.ts';
import type { RaftSimHistory } from './history.ts';
import type { RaftSimSnapshotMessage } from './letters.ts';
import type { RaftSimMemberInput, RaftSimMemberView } from './member.ts';
import type { RaftSimSetup } from './setup.ts';

export interface RaftCoreSimGroup {
  readonly setup: RaftSimSetup;
  /** The kinds of actions that the setup has. */
  readonly kinds: readonly RaftSimActionKind[];
  readonly views: readonly RaftSimMemberView[];
  readonly history: RaftSimHistory;
  readonly mail: InFlightMessages<RaftMessage | RaftSimSnapshotMessage>;
  readonly broken: GuaranteeViolation | undefined;
  give(on: NodeId, input: RaftSimMemberInput): void;
  passTicks(count: number): boolean;
}
