/** The view of a `core` run that is shared by the random walk, the state sketch and the liveness check. */
import type { NodeId, RaftMessage } from '#src/consensus/raft/types.ts';
import type { InFlightMessages } from '../mail.ts';
import type { GuaranteeViolation } from '../world.ts';
import type { CoreActionKind } from './actions.ts';
import type { CoreRunHistory } from './history.ts';
import type { CoreSnapshotMessage } from './letters.ts';
import type { CoreMemberInput, CoreMemberView } from './member.ts';
import type { CoreSetup } from './setup.ts';

export interface CoreSearchGroup {
  readonly setup: CoreSetup;
  /** The kinds of actions that the setup has. */
  readonly kinds: readonly CoreActionKind[];
  readonly views: readonly CoreMemberView[];
  readonly history: CoreRunHistory;
  readonly mail: InFlightMessages<RaftMessage | CoreSnapshotMessage>;
  readonly broken: GuaranteeViolation | undefined;
  give(on: NodeId, input: CoreMemberInput): void;
  passTick(): boolean;
}
