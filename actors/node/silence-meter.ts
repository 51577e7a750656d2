/**
 * Measures how long each node has been unresponsive, without mistaking the leader's own delays for a node failure.
 * Elapsed time alone is not enough: while the leader is paused, overloaded or reading a stale cache, heartbeats are
 * delayed. So towards the end of a node's grace period the leader runs confirmation rounds, each a quorum read after
 * which its informers catch up. The grace period ends only after enough rounds. A healthy leader completes them in
 * time; a slow one detects a dead node later, but still detects it. No rounds run while all nodes renew their Leases.
 */
import type { Informers } from '#actors/controllers/informers.ts';
import { isApiError } from '#src/api/api-error.ts';
import { shortNodeGraceMs } from '#src/api/node-grace.ts';
import { NODES } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Client } from '#src/client/client.ts';

/**
 * The number of confirmation rounds (quorum reads) before a node is declared unresponsive. It must cover the up to five
 * round trips that a node needs to renew its Lease: a failed attempt, a new connection, a read and a write.
 */
const ROUNDS = 8;
/**
 * The pause between confirmation rounds, as a fraction of the shortest node grace period. Ten rounds fit into the
 * second half of that period.
 */
const PAUSE_SHARE = 1 / 20;

export interface NodeHeartbeatMonitor {
  /** Starts measuring, and gives every node a full grace period. */
  start(): void;
  stop(): void;
  /** Records that the node's Lease or heartbeat has changed. */
  heardFrom(name: string): void;
  forget(name: string): void;
  /**
   * Returns the monotonic time since the node's last heartbeat. The value stays below the grace period until the
   * leader's quorum reads have confirmed that the node is unresponsive.
   */
  silentMs(name: string): number;
  /** Returns true if the node has sent no heartbeat since this leader's election. */
  isUnheard(name: string): boolean;
}

interface Contact {
  readonly atMs: number;
  rounds: number;
  /**
   * True if `atMs` is the time of a heartbeat. If absent, it is the time at which this leader first checked the node.
   */
  isHeartbeat?: true;
}

export function createNodeHeartbeatMonitor(setup: {
  client: Client;
  clock: Clock;
  log: Log;
  informers: Pick<Informers, 'nodes' | 'leases'>;
  config: { readonly nodeMonitorGraceMs: number };
  graceMs: (name: string) => number;
  /** True if the voters have confirmed that the node's machine is lost, so that no rounds are needed. */
  isLost: (name: string) => boolean;
}): NodeHeartbeatMonitor {
  const { client, clock, log, config, graceMs } = setup;
  const { nodes, leases } = setup.informers;
  const heard = new Map<string, Contact>();
  const pauseMs = (): number => shortNodeGraceMs(config.nodeMonitorGraceMs) * PAUSE_SHARE;

  function contactOf(name: string): Contact {
    const known = heard.get(name) ?? { atMs: clock.monotonicMs(), rounds: 0 };
    // Pods and Leases may name any node, so only existing nodes are remembered.
    if (nodes.get(undefined, name) !== undefined) heard.set(name, known);
    return known;
  }

  async function runConfirmationRound(): Promise<number> {
    const halfMs = shortNodeGraceMs(config.nodeMonitorGraceMs) / 2;
    const nowMs = clock.monotonicMs();
    const open = [...heard]
      .filter(([, { rounds }]) => rounds < ROUNDS)
      .map(([name, last]) => ({ name, last, inMs: last.atMs + graceMs(name) - halfMs - nowMs }));
    const late = open.filter(({ inMs }) => inMs <= 0);
    if (late[0] === undefined) return Math.ceil(open.reduce((least, { inMs }) => Math.min(least, inMs), halfMs));
    await client.get(NODES, late[0].name).catch((error: unknown) => {
      if (!isApiError(error, 'NotFound')) throw error;
    });
    await Promise.all([leases.caughtUp(), nodes.caughtUp()]);
    // A node that sent a heartbeat meanwhile has a new heartbeat entry, so this confirmation round is not added to its
    // count.
    for (const { last } of late) last.rounds += 1;
    return pauseMs();
  }

  const loop = createLoop({
    clock,
    run: runConfirmationRound,
    pauseMs: pauseMs(),
    log,
    failed: (error: unknown) =>
      log.debug('failed to confirm missed node heartbeats with a quorum; retrying', { error: errorMessageOf(error) }),
    problem: {
      part: 'node-health',
      effect: 'Nodes that have failed stay Ready, and their Pods are not replaced.',
      needsLeader: true,
      afterMs: 30_000,
    },
  });

  return {
    start() {
      heard.clear();
      loop.start();
    },
    stop: () => loop.stop(),
    heardFrom(name) {
      heard.delete(name);
      contactOf(name).isHeartbeat = true;
    },
    isUnheard: (name) => heard.get(name)?.isHeartbeat !== true,
    forget: (name) => void heard.delete(name),
    silentMs(name) {
      const { atMs, rounds } = contactOf(name);
      const passedMs = clock.monotonicMs() - atMs;
      return rounds >= ROUNDS || setup.isLost(name) ? passedMs : Math.min(passedMs, graceMs(name) - pauseMs());
    },
  };
}
