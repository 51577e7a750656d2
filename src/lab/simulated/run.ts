/**
 * Runs an experiment in the consensus tier: the real replicas of one group, under conditions that depend only on the
 * seed. All checks of the simulator run after every event.
 * Read next: load.ts, faults.ts; src/lab/measurement/chance.ts (the conditions).
 */
import {
  generateTimedFaults,
  deterministicLinkRandom,
  type TimedFault,
  timedFaultsAsText,
} from '#src/lab/measurement/chance.ts';
import {
  type ExperimentRun,
  type ExperimentRunEnding,
  type ExperimentRunOutcome,
  type ExperimentWorld,
  hasRequests,
  joinRunMeasures,
} from '#src/lab/measurement/experiment.ts';
import { keepsSlowLeader } from '#src/lab/simulated/fixed-conditions.ts';
import { drain, type RunClock, warmUp, whyLeaderIsAnother } from '#src/lab/measurement/phases.ts';
import { measureFaults } from '#src/lab/measurement/fault-measures.ts';
import { ExperimentLinks } from '#src/lab/measurement/links.ts';
import { measureRecovery } from '#src/lab/measurement/overload.ts';
import { buildRunTimeline } from '#src/lab/measurement/run-timeline.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { walSegmentBytesDefault } from '#src/consensus/wal/wal.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { SimRaftGroup, type SimRaftGroupOptions } from '#src/sim/consensus/group.ts';
import type { ConsensusSimParams } from '#src/sim/consensus/knobs.ts';
import { calmPeerNetworkQuality } from '#src/sim/consensus/network.ts';
import type { CoreMaker } from '#src/sim/cores/core.ts';
import type { ConsensusCoreTiming } from '#src/sim/cores/kontiki.ts';
import type { SimHost } from '#src/sim/engine.ts';
import { describePlayedFault, FaultInjector } from '#src/sim/fault-injector.ts';
import { createProcessWork } from './work.ts';
import { createEventTraceHash } from '#src/sim/state-checks.ts';
import { BANDWIDTH_MODEL, ExperimentBandwidths } from './bandwidths.ts';
import { QueueMeter } from './queue-meter.ts';
import { ConsensusMeter, replicaSettingsOf } from './consensus-meter.ts';
import { createGroupFaultTarget, hashFaultsOfGroup } from './faults.ts';
import { RaftGroupLoadGenerator, runEndingForViolations, formatViolationReasons } from './load.ts';
import { observeRaftGroup, type RunObserver } from './observed-group.ts';
import { watchLeaderSpeed } from './slow-leader.ts';
import { membersNearestTo } from '#src/lab/measurement/nearness.ts';
import { generateLoadRequests } from '#src/lab/measurement/requests.ts';

/** The time that the requests of the drain get to complete, once the faults are healed. */
const settleMs = 15_000;
/** The event limit of a run. */
const stepsMax = 20_000_000;

export interface LabHost extends SimHost {
  /** For tests: gets the group before the first event. The function that it returns is called after each event. */
  watch?: ((group: SimRaftGroup) => (() => void) | undefined) | undefined;
  observer?: RunObserver | undefined;
}

export async function runConsensusExperiment(
  run: ExperimentRun,
  rules: Partial<RaftRules> | undefined,
  host: LabHost,
  core?: CoreMaker,
): Promise<ExperimentRunOutcome> {
  const { world, variant, seed } = run;
  let hasBegun = false;
  const { group, links, work, bandwidths } = foundGroup(run, { rules, host, core, hasBegun: () => hasBegun });
  const faults = new FaultInjector<TimedFault>(createGroupFaultTarget(group, links), (leader) =>
    membersNearestTo(leader, world),
  );
  faults.onHit = hashFaultsOfGroup(group, world.durationMs);
  const load = new RaftGroupLoadGenerator(group, run, { links, bandwidths });
  const meter = new ConsensusMeter(observeRaftGroup(group), run, { work, links });
  let queues = undefined as QueueMeter | undefined;
  const after = host.watch?.(group);
  const observer = host.observer?.(observeRaftGroup(group), world.warmupMs);
  faults.onBegin = (fault) => observer?.fault(describePlayedFault(fault));
  // Members start at different times, because members with equal waits would never elect a leader.
  for (const [place, id] of [...group.nodes.keys()].entries())
    group.world.after(deterministicLinkRandom(seed, place, 0) * (world.warmupMs / 4), () => group.start(id));
  group.afterEvent = () => {
    if (work) for (const { id, process } of group.running()) work.applyUpTo(id, process.replica.store.revision);
    after?.();
    observer?.sample();
    meter.sample();
    queues?.sample();
  };
  const isBroken = (): boolean => group.violations.length > 0 || group.steps > stepsMax;
  const clock: RunClock = {
    isBroken,
    nowMs: () => group.world.nowMs(),
    pass: (ms, isEnough) => group.until(() => isBroken() || isEnough?.() === true, ms),
  };
  const pacer = hasRequests(world.load) ? load.pacer : undefined;
  const unready = await warmUp(world, clock, {
    load: pacer,
    isLed: () => meter.isLed(),
    handOver: () => void (core === undefined && handOverTo(world.leader, group)),
    onPostponed: (byMs) => observer?.postpone?.(byMs),
  });
  hasBegun = true;
  const beganMs = clock.nowMs();
  const whyNotStarted = whyLeaderIsAnother(world, meter.leader) ?? unready;
  const hadLeader = meter.isLed();
  meter.begin();
  queues = new QueueMeter(group.world, world, { work, bandwidths });
  load.log.begin(beganMs);
  faults.start(generateTimedFaults(world, seed));
  pacer?.begin();
  await clock.pass(world.durationMs);
  meter.end();
  const queued = queues.end();
  load.log.end(clock.nowMs());
  const windowMs = clock.nowMs() - beganMs;
  await drain(run, clock, { load: pacer, isSettled: () => meter.isSettled() && load.log.isSettled() });
  const { gaps, leaders, adaptations, ...consensus } = meter.measures(load.log.writes);
  const { throughput, ...clients } = load.log.measures();
  faults.heal();
  bandwidths?.lift();
  await clock.pass(settleMs, () => load.isIdle());
  const [ending, why] = endingOf(group, {
    whyNotStarted,
    // An outage that fills the whole window is a result, if somebody led before it.
    isLeaderless: !hadLeader && consensus.values['leaderlessMs']! >= windowMs,
  });
  const injected = measureFaults(faults, { beganMs, durationMs: world.durationMs });
  const recovery = measureRecovery(world, { requests: load.log.requests, faults: injected.timeline });
  return {
    ending,
    why,
    ...joinRunMeasures(consensus, clients, injected, queued, recovery),
    gaps,
    leaders,
    ...(throughput && { throughput }),
    actedFaults: injected.actedFaults,
    timeline: buildRunTimeline({ world, requests: load.log.requests, faults: injected.timeline, leaders }),
    adaptations: { ...adaptations, ...injected.adaptations },
    checks: group.applied,
    models: [...group.models],
    variant: variant.name,
    seed,
    virtualMs: Math.round(group.world.nowMs()),
    worldHash: hashOf(world, seed),
    traceHash: group.trace.digest(),
  };
}

/** Creates the group with the links, processors and disks of the file. */
function foundGroup(run: ExperimentRun, parts: Omit<Parameters<typeof groupFor>[1], 'world' | 'diskFlowsOf'>) {
  const { world, seed } = run;
  const sim = createSimWorld();
  const bandwidths = ExperimentBandwidths.of(sim, world);
  const group = groupFor(run, { ...parts, world: sim, diskFlowsOf: bandwidths?.diskOf });
  group.network.openFlow = world.network.bandwidth && bandwidths?.openLink;
  if (bandwidths) group.models.add(BANDWIDTH_MODEL);
  const links = new ExperimentLinks(world, seed);
  const work = createProcessWork(sim, run, [...group.nodes.keys()]);
  group.network.work = work;
  if (work) group.models.add('the cost of work');
  // The network numbers members as it first meets them, and link conditions number them by name.
  for (const id of group.nodes.keys()) group.network.place(id);
  group.network.conditions = links;
  return { group, links, work, bandwidths };
}

function groupFor(
  run: ExperimentRun,
  {
    hasBegun,
    core,
    ...options
  }: Pick<SimRaftGroupOptions, 'rules' | 'host' | 'core' | 'world' | 'diskFlowsOf'> & { hasBegun: () => boolean },
): SimRaftGroup {
  const { leader } = run.world;
  // A core cannot hand leadership over, so the other members let the chosen one win the first election.
  const holdsCoreTimers = (id: string): boolean =>
    leader !== undefined && id !== leader && !hasBegun() && group.nodes.get(id)?.raft?.leader !== leader;
  const group: SimRaftGroup = new SimRaftGroup({
    ...options,
    seed: run.seed,
    knobs: knobsOf(run),
    mutations: run.variant.mutations as ReplicaPlantedBug[],
    core,
    holdsCoreTimers,
    powerCuts: false,
    ...(core === undefined && !keepsSlowLeader(run) && { onStarted: (process) => watchLeaderSpeed(group, process) }),
  });
  return group;
}

function handOverTo(member: string | undefined, group: SimRaftGroup): void {
  const leader = group.leader();
  if (member === undefined || leader === undefined || leader.id === member) return;
  // The warm-up tries again.
  leader.process.replica.members.transferLeadership(member).catch(() => undefined);
}

function endingOf(
  group: SimRaftGroup,
  { whyNotStarted, isLeaderless }: { whyNotStarted: string | undefined; isLeaderless: boolean },
): [ExperimentRunEnding, string[]] {
  const { violations } = group;
  const ending = runEndingForViolations(violations);
  if (ending !== undefined) return [ending, formatViolationReasons(violations)];
  if (group.steps > stepsMax)
    return ['not-started', [`it has reached the limit of ${stepsMax} events; shorten 'duration', or lower 'load'`]];
  if (whyNotStarted !== undefined) return ['not-started', [whyNotStarted]];
  if (isLeaderless) return ['leaderless', ['nobody led at any time']];
  return ['measured', []];
}

function hashOf(world: ExperimentWorld, seed: number): string {
  const trace = createEventTraceHash();
  trace.text(timedFaultsAsText(world, seed));
  for (const { atMs, key, member, kind } of generateLoadRequests(world, seed)) {
    trace.number(atMs);
    trace.text(`${kind} ${key} ${member}`);
  }
  return trace.digest();
}

/** Returns the timing settings for running Kontiki's Raft core on its own. */
export function consensusCoreTimingOf(settings: ExperimentRun['variant']['settings']): ConsensusCoreTiming {
  const { tickMs, electionMs, heartbeatMs } = replicaSettingsOf(settings);
  return { tickMs, electionMs, heartbeatMs };
}

function knobsOf({ world, variant }: ExperimentRun): ConsensusSimParams {
  return {
    voters: world.members,
    safetyMs: world.durationMs,
    replica: replicaSettingsOf(variant.settings),
    walSegmentBytes: walSegmentBytesDefault,
    quality: { ...calmPeerNetworkQuality, minMs: world.network.delayMs, jitterMs: world.network.jitterMs },
    clocks: { wallOffsetMs: 0, driftPpm: 0 },
    syncMs: world.disk.syncMs,
    faultEveryMs: 0,
    faultLastsMs: 0,
    weights: {},
    rotten: undefined,
    liar: undefined,
    forgetful: undefined,
    clients: { registers: 0, lists: 0, bank: 0, watchers: 0, locks: 0, thinkMs: 1, padBytes: 0 },
  };
}
