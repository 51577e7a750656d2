/**
 * Adds to a simulated Raft replica the monitor with which a real node hands over leadership when it is slow. That
 * handover decides what a slow disk or link costs.
 */
import { KontikiError } from '#src/base/errors.ts';
import { createSlowLeaderMonitor } from '#src/cluster/slow-leader.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { RaftGroupProcess } from '#src/sim/consensus/group-state.ts';
import type { SimRaftGroup } from '#src/sim/consensus/group.ts';

/** The monitor ends with the process, whose clock it uses. */
export function watchLeaderSpeed(group: SimRaftGroup, process: RaftGroupProcess & { replica: Replica }): void {
  const { replica, clock, log } = process;
  createSlowLeaderMonitor({
    membership: replica.members,
    ask(member) {
      const other = group.nodes.get(member)?.process?.replica;
      if (other === undefined) return Promise.reject(new KontikiError('SIM_DOWN', `${member} is down`, 'later'));
      return Promise.resolve(other.members.status());
    },
    // Work takes no time here, so the measurements need no correction for a busy thread.
    meter: { diskMs: (ms) => ms, linkMs: (ms) => ms },
    clock,
    log,
    note: () => Promise.resolve(),
  }).start();
}
