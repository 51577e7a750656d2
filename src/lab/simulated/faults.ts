/** The operations that inject faults into a simulated consensus group (the tier `consensus`). */
import type { RaftMessage } from '#src/consensus/raft/types.ts';
import type { ExperimentLinks } from '#src/lab/measurement/links.ts';
import { RaftMemberFaults } from '#src/sim/consensus/faults.ts';
import type { SimRaftGroup } from '#src/sim/consensus/group.ts';
import type { PeerMessageDelivery } from '#src/sim/consensus/network.ts';
import type { FaultInjector } from '#src/sim/fault-injector.ts';
import type { FaultTarget } from '#src/sim/fault-target.ts';
import { createMachineFaultTarget } from './machine-target.ts';

/** The interval between writes. It is longer than a write takes, so that each write gets its own entry. */
const UNEVEN_EVERY_MS = 15;

export function createGroupFaultTarget(group: SimRaftGroup, links: ExperimentLinks): FaultTarget {
  const leader = () => group.leader()?.process.replica;
  return {
    ...createMachineFaultTarget({
      sim: group,
      nodes: [...group.nodes.keys()],
      network: group.network,
      links,
      work: group.network.work,
      processOf: (id) => group.nodes.get(id)?.process,
      running: () => [...group.running()].map(({ id }) => id),
      leader,
    }),
    removeMember(id, onEffect) {
      const before = leader()?.raft.log.lastIndex;
      new RaftMemberFaults(group).change('remove', [id], 0);
      if (leader()?.raft.log.lastIndex !== before) onEffect();
    },
    spreadLogs: (part, then) => spreadLogs(group, part, then),
  };
}

/** Adds each fault to the hash of the run. Archives hold these hashes for `lab verify`, so the texts are fixed. */
export const hashFaultsOfGroup =
  ({ trace }: SimRaftGroup, durationMs: number): FaultInjector['onHit'] =>
  ({ order: { kind, lastsMs, amount, awaitsSuccessor }, nodes }, node, isLeaderCrash) => {
    if (isLeaderCrash)
      trace.text(`fault ${kind === 'kill' ? kind : 'power'} ${node} ${lastsMs + (awaitsSuccessor ? durationMs : 0)} 0`);
    else if (kind === 'cut' ? node === nodes[0] : !kind.endsWith('-link'))
      trace.text(`fault ${kind} ${kind === 'cut' ? nodes.join() : node} ${lastsMs} ${amount}`);
  };

/**
 * Prepares the fault in the measurements by Ongaro and Ousterhout (Raft §9.3). The first follower gets none of the last
 * entries, the second gets one, and so on, so that some followers cannot be elected. Then a heartbeat reaches all of
 * them at about the same time, and the leader dies before the next one.
 */
function spreadLogs(group: SimRaftGroup, part: number, die: () => void): () => void {
  const { network, world, knobs } = group;
  const leader = group.leader()!;
  const { replica } = leader.process;
  const followers = [...group.nodes.keys()].filter((id) => id !== leader.id);
  const end = replica.raft.log.lastIndex;
  const unevenMs = world.nowMs() + followers.length * UNEVEN_EVERY_MS;
  let isDying = false;
  const filter = ({ from, to, message }: PeerMessageDelivery): boolean => {
    const sent = message as RaftMessage;
    if (from !== leader.id) return false;
    if (sent.type === 'heartbeat' && !isDying && world.nowMs() > unevenMs) {
      isDying = true;
      world.after(part * (knobs.replica.heartbeatMs ?? 0), die);
    }
    const last = sent.type === 'append' ? sent.entries.at(-1)?.index : undefined;
    return last !== undefined && last > end + followers.indexOf(to);
  };
  network.filter = filter;
  for (const [i] of followers.entries())
    world.after(i * UNEVEN_EVERY_MS, () => {
      const put = { type: 'put', key: `d/last${i}`, head: new Uint8Array([124]), tail: new Uint8Array() } as const;
      // Nobody waits for the result of these writes.
      replica.writes.propose([{ conditions: [], operations: [put] }], { deadlineMs: 100 }).catch(() => undefined);
    });
  return () => {
    if (network.filter === filter) network.filter = undefined;
  };
}
