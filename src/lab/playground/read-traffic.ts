/** Reads the Raft messages in flight and the election timers from a simulated cluster. */
import type { SimCluster } from '#src/sim/cluster.ts';
import type { ElectionTimer } from '#src/sim/election-timer-state.ts';
import { readElectionTimer } from '#src/sim/election-timer.ts';
import type { RaftMessageId, RaftMessageInFlight } from '#src/sim/raft-messages.ts';
import { describeRaftMessage } from './message-words.ts';
import type { FlyingMessage, HeldMessages, Traffic } from './traffic.ts';

/** Of more flying messages, the newest are drawn. */
const FLYING_MAX = 40;
/** The simulator holds a frame at the end of a cut link. The picture has the cut in the middle. */
const CUT_PROGRESS = 0.5;

/** `atMs` is the world's time to draw. It may lie after the last event. */
export function readTraffic(sim: SimCluster, inFlight: readonly RaftMessageInFlight[], atMs: number): Traffic {
  const flying: FlyingMessage[] = [];
  const held = new Map<string, HeldMessages>();
  for (const message of inFlight) {
    const { from, to, serial, sentMs, dueMs, isDropped } = message;
    const words = describeRaftMessage(message);
    const progress = Math.min(1, (atMs - sentMs) / (dueMs - sentMs));
    const by = obstacleOf(sim, message, progress);
    if (by === undefined) flying.push({ from, to, serial, ...words, progress, isDropped });
    else if (!isDropped) held.getOrInsert(`${from}>${to}`, { from, to, by, labels: [] }).labels.push(words.label);
  }
  const sinceEventMs = atMs - sim.world.nowMs();
  const timers = sim.nodes.map((node): [string, ElectionTimer] => {
    const timer = readElectionTimer(node);
    if (timer.state !== 'running') return [node.name, timer];
    return [node.name, { ...timer, leftMs: Math.max(0, timer.leftMs - sinceEventMs) }];
  });
  return {
    flying: flying.slice(-FLYING_MAX),
    omitted: Math.max(0, flying.length - FLYING_MAX),
    held: [...held.keys()].toSorted().map((way) => held.get(way)!),
    timers: Object.fromEntries(timers),
  };
}

function obstacleOf(sim: SimCluster, { from, to }: RaftMessageId, progress: number): HeldMessages['by'] | undefined {
  if (progress >= CUT_PROGRESS && sim.network.fabric.isCut(from, to)) return 'cut';
  return progress === 1 && sim.node(to).process?.clock.paused === true ? 'frozenReceiver' : undefined;
}
