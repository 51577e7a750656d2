/** The view of a `core` run that is shared by the random walk, the state sketch and the liveness check. */
import type { NodeId, RaftMessage } from '#src/consensus/raft/types.ts';
import type { Mail } from '../mail.ts';
import type { Broken } from '../world.ts';
import type { Kind } from './actions.ts';
import type { History } from './history.ts';
import type { Offer } from './letters.ts';
import type { Input, View } from './member.ts';
import type { CoreSetup } from './setup.ts';

export interface Group {
  readonly setup: CoreSetup;
  /** The kinds of actions that the setup has. */
  readonly kinds: readonly Kind[];
  readonly views: readonly View[];
  readonly history: History;
  readonly mail: Mail<RaftMessage | Offer>;
  readonly broken: Broken | undefined;
  give(on: NodeId, input: Input): void;
  passTick(): boolean;
}
