/** Collects the evidence about each machine on the leader, and stores its verdict (machine-verdict.ts) on its Node. */
import type { EarlyMoveView } from '#actors/early-moves/early-moves.ts';
import {
  describeBrokenPath,
  hasBadLink,
  isNodeUnresponsive,
  MACHINE_DEGRADATIONS,
  MACHINE_DEGRADED_CONDITION,
  MACHINE_LOSSES,
  machineDegradationOf,
  machineLossOf,
} from '#src/api/machine-conditions.ts';
import { MACHINE_LOST_CONDITION } from '#src/api/node-grace.ts';
import { nodeProblemsOf } from '#src/api/node-problems.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Log } from '#src/base/ports/log.ts';
import { type Client, found } from '#src/client/client.ts';
import { isDiskStalledProblem } from '#src/volumes/records/process-problems.ts';
import type { BrokenPath, BrokenPathObserver } from './broken-path.ts';
import type { LinkMeter } from './link-meter.ts';
import type { LinkPoll } from './link-poll.ts';
import { findBrokenPath, hasFreshLinkGaps, type LinkReport } from '#src/cluster/link-verdict.ts';
import { type MachinePeer, type MachineProbeOptions, MachineProbes } from './machine-probes.ts';
import {
  GIVES_WAY_AFTER_MS,
  judgeMachines,
  type MachineEvidence,
  type MachineVerdict,
  sicknessOf,
  type VerdictContext,
} from './machine-verdict.ts';
import { type LeaderNodeCondition, writeNodeCondition } from './node-conditions.ts';

const POLL_MS = 500;
/** The pause of a server that does not lead, or while all nodes answer and no volume is in use. */
const IDLE_POLL_MS = 1000;

export interface MachineMonitorOptions extends MachineProbeOptions {
  client: Client;
  log: Log;
  nodeGraceMs: number;
  avoidsDegraded: boolean;
  judgesEarly?: boolean;
  slowDiskOf: (name: string) => MachineEvidence['slowDisk'];
  links: LinkMeter;
  linkPoll: LinkPoll;
  paths: BrokenPathObserver;
  readMoveView: () => Promise<EarlyMoveView>;
  /** Returns the node names of the voters. */
  voters: () => readonly string[];
  /** Returns the term while this node leads. */
  leaderTerm: () => number | undefined;
  /** Returns all servers and agents, this one too. */
  peers: () => MachinePeer[];
  nodeOf: (name: string) => Node | undefined;
}

export function createMachineMonitor(options: MachineMonitorOptions): PeriodicLoop {
  const { client, clock, links, linkPoll, paths, nodeGraceMs, avoidsDegraded, judgesEarly } = options;
  const log = options.log.scope('machines');
  const probes = new MachineProbes(options);
  const episodes = new Map<string, { count: number; sinceMs: number }>();
  const noPodNetworkSinceMs = new Map<string, number>();
  let observedTerm: number | undefined;

  const observe = (): (MachinePeer & MachineEvidence)[] =>
    options.peers().flatMap((peer) => {
      const node = options.nodeOf(peer.name);
      if (node === undefined || !lacksPodNetwork(node)) noPodNetworkSinceMs.delete(peer.name);
      else noPodNetworkSinceMs.getOrInsert(peer.name, clock.monotonicMs());
      if (node === undefined) return [];
      return {
        ...peer,
        ...probes.runsOf(peer.name),
        slowDisk: options.slowDiskOf(peer.name),
        isDiskHung: nodeProblemsOf(node).some(isDiskStalledProblem),
        noPodNetworkSinceMs: noPodNetworkSinceMs.get(peer.name),
        episodes: episodes.get(peer.name),
        before: verdictOf(node),
        isUnresponsive: isNodeUnresponsive(node),
      };
    });

  async function reconcile(): Promise<number> {
    const beganMs = clock.monotonicMs();
    const peers = options.peers();
    links.observe(peers.filter((peer) => probes.provenAddressOf(peer) !== undefined));
    await probes.tryAgents(peers);
    const term = options.leaderTerm();
    if (term === undefined) {
      paths.observe(undefined, beganMs);
      if (hasUnexplainedBreak(options)) linkPoll.alertLeader();
      return IDLE_POLL_MS;
    }
    if (observedTerm !== term) {
      probes.forgetRuns();
      episodes.clear();
      noPodNetworkSinceMs.clear();
    }
    observedTerm = term;
    for (const byNode of [episodes, noPodNetworkSinceMs])
      for (const name of byNode.keys()) if (options.nodeOf(name) === undefined) byNode.delete(name);
    const silent = observe().filter((machine) => !machine.isHeard && !isKnownToBeGone(machine));
    await probes.probe(silent);
    const machines = observe();
    const { linkReports, brokenPath } = await observeLinks(options);
    const context = { nowMs: clock.monotonicMs(), nodeGraceMs, avoidsDegraded, judgesEarly, linkReports, brokenPath };
    const verdicts = judgeMachines(machines, context);
    for (const machine of machines) {
      const { name, before } = machine;
      const verdict = verdicts.get(name)!;
      if (before.state === 'degraded') {
        // The verdict of an earlier leader begins anew, but may give way at once: a newly sick leader causes elections.
        const episode = episodes.getOrInsert(name, { count: 1, sinceMs: beganMs - GIVES_WAY_AFTER_MS });
        if (sicknessOf(machine, context) !== undefined) episode.sinceMs = beganMs;
      }
      if (deepEqual(verdict, before)) continue;
      let isNews = false;
      for (const condition of conditionsOf(verdict, brokenPath))
        if ((await found(writeNodeCondition({ client, term, nowMs: clock.wallMs() }, name, condition))) === true)
          isNews = true;
      if (!isNews) continue;
      if (verdict.state === 'degraded' && before.state !== 'degraded')
        episodes.set(name, { count: (episodes.get(name)?.count ?? 0) + 1, sinceMs: beganMs });
      log.info('the verdict on a machine has changed', { node: name, ...verdict });
    }
    if (silent.length + linkReports.size + options.writers().size === 0) return IDLE_POLL_MS;
    return Math.max(1, POLL_MS - (clock.monotonicMs() - beganMs));
  }

  return createLoop({
    clock,
    log,
    run: reconcile,
    pauseMs: POLL_MS,
    failed: (error) => log.debug('failed to judge the machines; retrying', { error: errorMessageOf(error) }),
    problem: {
      part: 'failover',
      effect: 'Pods move late when their machine fails.',
      needsLeader: true,
      afterMs: 30_000,
    },
  });
}

const lacksPodNetwork = (node: Node): boolean =>
  nodeProblemsOf(node).some(({ part, blocks }) => part === 'pod-network' && blocks === 'new-pods');

/** Whether this server has no link to a voter that is not known to be lost. */
const hasUnexplainedBreak = ({ avoidsDegraded, links, voters, nodeOf }: MachineMonitorOptions): boolean =>
  avoidsDegraded &&
  links.report().some(({ to, isBroken }) => isBroken && voters().includes(to) && !machineLossOf(nodeOf(to)));

async function observeLinks(
  options: MachineMonitorOptions,
): Promise<Pick<VerdictContext, 'linkReports' | 'brokenPath'>> {
  const { avoidsDegraded, links, linkPoll, paths, clock } = options;
  // The leader is at one end of a bad link, whichever machine has it. A broken path may lie between two followers.
  const isSuspect =
    avoidsDegraded && (hasFreshLinkGaps(links.report()) || hasUnexplainedBreak(options) || linkPoll.isAlerted());
  const linkReports = isSuspect ? linkPoll.reports() : new Map<string, LinkReport>();
  paths.observe(isSuspect ? findBrokenPath(linkReports, options.voters()) : undefined, clock.monotonicMs());
  const isDegraded = (name: string): boolean => hasBadLink(options.nodeOf(name));
  return { linkReports, brokenPath: await paths.lastingPath({ isDegraded, readView: options.readMoveView }) };
}

/** No probe could change this verdict, so a machine that stays away for days costs no requests. */
const isKnownToBeGone = ({ before, isUnresponsive }: MachineEvidence): boolean =>
  isUnresponsive && before.state === 'lost' && before.reason === 'MachineSilent';

function verdictOf(node: Node): MachineVerdict {
  const reason = machineLossOf(node);
  if (reason !== undefined) return { state: 'lost', reason };
  const cause = machineDegradationOf(node);
  return cause === undefined ? { state: 'healthy' } : { state: 'degraded', reason: cause };
}

const NOT_LOST = { status: 'False', reason: 'Answers', message: 'this machine is not known to be lost' } as const;
const NOT_DEGRADED = {
  status: 'False',
  reason: 'NotAvoided',
  message: 'this machine gets work like any other',
} as const;

function conditionsOf(verdict: MachineVerdict, brokenPath: BrokenPath | undefined): LeaderNodeCondition[] {
  const holds = <R extends string>(reason: R, messages: Record<R, string>) =>
    ({ status: 'True', reason, message: messages[reason] }) as const;
  const lost = verdict.state === 'lost' ? holds(verdict.reason, MACHINE_LOSSES) : NOT_LOST;
  const causes = { ...MACHINE_DEGRADATIONS, ...(brokenPath && { BrokenPath: describeBrokenPath(brokenPath.peer) }) };
  const degraded = verdict.state === 'degraded' ? holds(verdict.reason, causes) : NOT_DEGRADED;
  return [
    { type: MACHINE_LOST_CONDITION, ...lost },
    { type: MACHINE_DEGRADED_CONDITION, ...degraded },
  ];
}
