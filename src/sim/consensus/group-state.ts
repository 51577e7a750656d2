/** The state of a group for its checks: nodes, processes and the network. */
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { SimNodeClock, SimWorld } from '../clock.ts';
import type { SimDisk, SimDiskMedium } from '../disk.ts';
import type { SimViolation } from '../history.ts';
import type { SimLog } from '../log.ts';
import type { Prng } from '../random.ts';
import type { RunCheckCounts } from '../run-checks.ts';
import type { EventTraceHash } from '../state-checks.ts';
import type { ConsensusSimParams } from './knobs.ts';
import type { SimPeerNetwork } from './network.ts';

/** A process of a node. */
export interface RaftGroupProcess {
  readonly clock: SimNodeClock;
  readonly disk: SimDisk;
  readonly log: SimLog;
  /** The replica; undefined while the process is still reading its disk. */
  replica: Replica | undefined;
  dead: boolean;
}

export interface RaftGroupNode {
  readonly id: NodeId;
  medium: SimDiskMedium | undefined;
  incarnations: number;
  /** The node's process; undefined while the node is down. */
  process: RaftGroupProcess | undefined;
  /** The newest Raft core of the node, for checks while the node is down. */
  raft: Raft | undefined;
  /** True for a node that never runs again, because it was removed or its disk is lost. */
  retired: boolean;
  /** True if the node's first start has written the group's initial state to its disk. */
  born: boolean;
  /** True for the first members; false for nodes that join later. */
  readonly founder: boolean;
  readonly fatals: string[];
  /**
   * The command versions of an older release that the node is temporarily running; undefined means this release's
   * versions.
   */
  commands: { min: number; max: number } | undefined;
}

export type RunningRaftGroupNode = RaftGroupNode & { process: RaftGroupProcess & { replica: Replica } };

export interface RaftGroupState {
  readonly applied: RunCheckCounts;
  readonly world: SimWorld;
  readonly prng: Prng;
  readonly trace: EventTraceHash;
  readonly network: SimPeerNetwork;
  readonly knobs: ConsensusSimParams;
  readonly nodes: ReadonlyMap<NodeId, RaftGroupNode>;
  /** True if the group runs a custom protocol, so that only protocol-independent invariants are checked. */
  readonly isForeign: boolean;
  /** False if an experiment overrides the rule for granting votes. */
  readonly favoursAsEver: boolean;
  /** Nodes whose process has a running replica. */
  running(): Iterable<RunningRaftGroupNode>;
  /** Schedules a power-cut test for a node that has just made a promise to other nodes, such as a vote. */
  suspect(id: NodeId): void;
  report(violation: SimViolation): void;
}
