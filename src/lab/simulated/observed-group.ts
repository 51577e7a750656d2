/**
 * A simulated consensus group as the measuring code sees it. The simulations of replicas alone and of complete nodes
 * both provide this interface, so that one meter (consensus-meter.ts) and one recorder (recorder.ts) serve both.
 */
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { SimNodeClock, SimWorld } from '#src/sim/clock.ts';
import type { SimRaftGroup } from '#src/sim/consensus/group.ts';
import type { TimedPeerMessage } from '#src/sim/consensus/network.ts';
import { CONSENSUS_CORE_CHANNEL } from '#src/sim/cores/host.ts';

export interface ObservedGroup {
  readonly world: SimWorld;
  /** True if the members run a core. */
  readonly isForeign: boolean;
  readonly marks: ReadonlyMap<string, number>;
  members(): Iterable<NodeId>;
  /** Returns the member's process; undefined while it is down. Its replica is undefined while it reads its disk. */
  processOf(id: NodeId): { clock: SimNodeClock; replica: Replica | undefined } | undefined;
  isCut(from: NodeId, to: NodeId): boolean;
  /** Returns a number that changes whenever a link is cut or healed. */
  cutChanges(): number;
  /**
   * Calls `handle` for each message of the protocol when it is sent. A tier may fill in `arrivesMs` only when the message
   * has arrived, and only if `needsArrival` is set.
   */
  onMessage(handle: (passage: TimedPeerMessage) => void, options?: { needsArrival: boolean }): void;
}

/** Follows a run from the start of its warm-up. `zeroMs` is the world's time at which the window is to begin. */
export type RunObserver = (
  group: ObservedGroup,
  zeroMs: number,
) => { sample(): void; fault(text: string): void; postpone?(byMs: number): void };

export function observeRaftGroup(group: SimRaftGroup): ObservedGroup {
  const { world, isForeign, marks, nodes, network } = group;
  return {
    world,
    isForeign,
    marks,
    members: () => nodes.keys(),
    processOf: (id) => nodes.get(id)?.process,
    isCut: (from, to) => network.isCut(from, to),
    cutChanges: () => network.changes,
    onMessage(handle) {
      const { witness } = network;
      network.witness = (passage) => {
        witness?.(passage);
        if (passage.channel === CONSENSUS_CORE_CHANNEL) handle(passage);
      };
    },
  };
}
