/** The state of a group for its checks: nodes, processes and the network. */
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { NodeClock, World } from '../clock.ts';
import type { DiskMedium, SimDisk } from '../disk.ts';
import type { Violation } from '../history.ts';
import type { SimLog } from '../log.ts';
import type { Prng } from '../random.ts';
import type { Trace } from '../state-checks.ts';
import type { Knobs } from './knobs.ts';
import type { PlainNetwork } from './network.ts';

/** A process of a node. */
export interface GroupProcess {
  readonly clock: NodeClock;
  readonly disk: SimDisk;
  readonly log: SimLog;
  /** Undefined while its disk is being read. */
  replica: Replica | undefined;
  dead: boolean;
}

export interface GroupNode {
  readonly id: NodeId;
  medium: DiskMedium | undefined;
  incarnations: number;
  /** Undefined while the node is down. */
  process: GroupProcess | undefined;
  /** The newest Raft core of the node, for checks while the node is down. */
  raft: Raft | undefined;
  /** True for a node that never runs again, because it was removed or its disk is lost. */
  retired: boolean;
  /** True if the node's first start has written the beginning of the group to its disk. */
  born: boolean;
  /** True for the first members; false for nodes that join later. */
  readonly founder: boolean;
  readonly fatals: string[];
  /** The command versions of an older program that runs on the node for a while; undefined: those of this program. */
  commands: { min: number; max: number } | undefined;
}

export type RunningNode = GroupNode & { process: GroupProcess & { replica: Replica } };

export interface GroupState {
  readonly world: World;
  readonly prng: Prng;
  readonly trace: Trace;
  readonly network: PlainNetwork;
  readonly knobs: Knobs;
  readonly nodes: ReadonlyMap<NodeId, GroupNode>;
  /** True for a protocol of one's own: only what holds for every protocol is checked. */
  readonly isForeign: boolean;
  /** False when an experiment changes the rule for votes. */
  readonly favoursAsEver: boolean;
  /** Nodes whose process has a running replica. */
  running(): Iterable<RunningNode>;
  /** Tests what a power cut would leave of a node that has just made a new promise. */
  suspect(id: NodeId): void;
  report(violation: Violation): void;
}
