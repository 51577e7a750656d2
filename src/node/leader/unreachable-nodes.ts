/**
 * Marks unreachable nodes with a condition on their Node object, so that other nodes can take over exclusive resources,
 * such as a floating address, within seconds. The Pods of such a node still wait for `times.nodeGraceMs`: they may
 * still be running, and moving them is costly. They move sooner if the machine is lost (machine-verdict.ts).
 */
import { isApiError } from '#src/api/api-error.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Client } from '#src/client/client.ts';
import { findCurrentMember, nodeNameOfMember } from '#src/cluster/member-names.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { NODE_UNREACHABLE_CONDITION } from '#src/network/node-facts.ts';
import { reachablePeers } from '../membership/peer-liveness.ts';
import { nodesWithCondition, writeNodeCondition } from './node-conditions.ts';
import { isMajorityOf, type VoterPoll } from './voter-poll.ts';

const POLL_MS = 250;
/**
 * How long after its start a server waits for agents that it has never heard from. The wait avoids needless changes of
 * the condition, each of which is sent to every node.
 */
const ARRIVAL_MS = 20_000;

const UNANSWERED = {
  status: 'True',
  reason: 'NoAnswer',
  message: 'a majority of the voters does not hear this node',
} as const;
const ANSWERS = { status: 'False', reason: 'Answers', message: 'this node is heard' } as const;

export interface UnreachableNodeMonitor {
  start(): void;
  stop(): void;
  /** Whether this node itself cannot reach a majority. */
  isCutOff(): boolean;
}

/** Creates the monitor. It runs on every node, but queries other voters and writes conditions only on the leader. */
export function createUnreachableNodeMonitor(options: {
  membership: RaftMembership;
  wire: Peers;
  unheardBy: VoterPoll;
  client: Client;
  clock: Clock;
  log: Log;
  /** Returns the silent servers that are only slow (slow-servers.ts). A move would break the connections that they still serve. */
  slowServers: () => ReadonlySet<string>;
  /** Returns the peer names of the agents, which can hold floating addresses too. Absent if there are no agents. */
  agents?: () => readonly string[];
}): UnreachableNodeMonitor {
  const { membership, wire, unheardBy, client, clock, agents = () => [] } = options;
  const log = options.log.scope('silence');
  /** The nodes that are marked as unreachable; undefined until the marks of earlier leaders have been read. */
  let marked: Set<string> | undefined;

  let startedMs = 0;

  async function mark(name: string, isUnanswered: boolean, term: number): Promise<void> {
    const condition = { type: NODE_UNREACHABLE_CONDITION, ...(isUnanswered ? UNANSWERED : ANSWERS) };
    const isNews = await writeNodeCondition({ client, term, nowMs: clock.wallMs() }, name, condition);
    if (isNews) log.info(isUnanswered ? 'a node is unreachable' : 'a node is reachable again', { node: name });
  }

  function watchedAgents(): readonly string[] {
    if (clock.monotonicMs() - startedMs >= ARRIVAL_MS) return agents();
    const arrived = new Set(wire.states().flatMap(({ name, heardAgoMs }) => (heardAgoMs === undefined ? [] : name)));
    return agents().filter((id) => arrived.has(id));
  }

  async function reconcileMarks(): Promise<void> {
    const status = membership.status();
    if (status.role !== 'leader') {
      marked = undefined;
      return;
    }
    const { self, term, voters, learners } = status;
    marked ??= await nodesWithCondition(client, NODE_UNREACHABLE_CONDITION);
    const heard = reachablePeers(wire);
    const watched = [...voters, ...learners, ...watchedAgents()];
    const slow = options.slowServers();
    const suspects = watched.filter(
      (id) => id !== self && !heard.has(id) && !slow.has(id) && !marked?.has(nodeNameOfMember(id)),
    );
    for (const id of suspects.length === 0 ? [] : await unheardBy(suspects)) {
      // The node may have become reachable again while the others were being marked.
      if (reachablePeers(wire).has(id)) continue;
      await mark(nodeNameOfMember(id), true, term);
      marked.add(nodeNameOfMember(id));
    }
    // Removed members are marked too: they get no more updates, yet their Node objects stay Ready for a while.
    const left = status.removed.map(nodeNameOfMember).filter((name) => findCurrentMember(status, name) === undefined);
    const removed = new Set(left.filter((name) => !agents().some((id) => nodeNameOfMember(id) === name)));
    for (const name of removed) {
      if (marked.has(name)) continue;
      await mark(name, true, term).catch((error: unknown) => {
        if (!isApiError(error, 'NotFound')) throw error;
      });
      marked.add(name);
    }
    const agentOf = new Map(marked.size === 0 ? [] : agents().map((id) => [nodeNameOfMember(id), id]));
    for (const name of marked) {
      if (removed.has(name)) continue;
      const member = findCurrentMember(status, name) ?? agentOf.get(name);
      if (member !== undefined && member !== self && !heard.has(member)) continue;
      if (member !== undefined) await mark(name, false, term);
      marked.delete(name);
    }
  }

  const loop = createLoop({
    clock,
    run: reconcileMarks,
    pauseMs: POLL_MS,
    // The member may have no Node object yet, or this node may no longer be the leader.
    failed: (error) => log.debug('failed to check which nodes answer; retrying', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'failover',
      effect: 'Addresses of load balancers move late when a node fails.',
      needsLeader: true,
      afterMs: 30_000,
    },
  });
  return {
    start() {
      startedMs = clock.monotonicMs();
      loop.start();
    },
    stop: () => loop.stop(),
    isCutOff() {
      const { self, voters } = membership.status();
      const heard = reachablePeers(wire);
      return !isMajorityOf(voters.filter((id) => id === self || heard.has(id)).length, voters);
    },
  };
}
