/** Reads the election timer of a simulated node, and makes it expire early. */
import type { ElectionTimer } from './election-timer-state.ts';
import type { SimNode } from './node.ts';

/** Reading changes nothing in the run. */
export function readElectionTimer({ process }: SimNode): ElectionTimer {
  const replica = process?.node.inspect();
  if (process === undefined || replica?.consensus === undefined || !replica.isRunning) return { state: 'down' };
  if (process.clock.paused) return { state: 'frozen' };
  const { raft, consensus } = replica;
  if (raft.role === 'leader') return { state: 'leading' };
  if (consensus.stalled !== undefined) return { state: 'diskHangs' };
  const { tickMs, dueMs } = consensus.ticker.deadline;
  const lengthMs = (raft.silentTicks + raft.ticksUntilDue()) * tickMs;
  return { state: 'running', leftMs: Math.max(0, dueMs - process.clock.turnMs()), lengthMs };
}

/** Gives the node's Raft core at once all ticks until its election timeout. The timer must be running. */
export function expireElectionTimer({ process }: SimNode): void {
  const consensus = process!.node.inspect()!.consensus!;
  // Ticks that the core is still owed would otherwise shorten its next wait.
  consensus.ticker.catchUp();
  consensus.drive((raft) => raft.tick(raft.ticksUntilDue()));
}
