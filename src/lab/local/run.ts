/** One run of a measurement on real node processes, which src/lab/real/nodes/local.ts has started. */
import type { Clock } from '#src/base/ports/clock.ts';
import { failedRunOutcome } from '#src/lab/measurement/failed-runs.ts';
import { measureFaults } from '#src/lab/measurement/fault-measures.ts';
import {
  deriveLeadershipHistory,
  type RoleLogRecord,
  type LeadershipEvidence,
  type LeadershipHistory,
} from '#src/lab/measurement/leadership-history.ts';
import { firstLeaderOf } from '#src/lab/simulated/fixed-conditions.ts';
import { absentFor, drain, passWindow, type RunClock, warmUp } from '#src/lab/measurement/phases.ts';
import { generateTimedFaults, type TimedFault } from '#src/lab/measurement/chance.ts';
import type { ApiLoadGenerator } from '#src/lab/simulated/api-load.ts';
import { storyOfPods } from '#src/lab/story/pods-story.ts';
import { MeasuredStory } from '#src/lab/story/measured-story.ts';
import { FaultInjector } from '#src/sim/fault-injector.ts';
import { WaterfallMeter, type WaterfallMeasures } from '#src/lab/simulated/waterfall-meter.ts';
import type { ExperimentApi } from '#src/lab/simulated/experiment-api.ts';
import type { FaultTarget } from '#src/sim/fault-target.ts';
import type { SimViolation } from '#src/sim/history.ts';
import type { RunCheckCounts } from '#src/sim/run-checks.ts';
import {
  type ExperimentRunOutcome,
  type ExperimentRun,
  hasRequests,
  joinRunMeasures,
} from '#src/lab/measurement/experiment.ts';
import { formatViolationReasons, runEndingForViolations } from '#src/lab/simulated/load.ts';
import { DEFAULT_REPLICA_SETTINGS } from '#src/consensus/replica/settings.ts';
import { buildRunTimeline } from '#src/lab/measurement/run-timeline.ts';
import { membersNearestTo } from '#src/lab/measurement/nearness.ts';
import { measureRecovery } from '#src/lab/measurement/overload.ts';
import { measureWork } from '#src/lab/measurement/measures.ts';

const POLL_MS = 20;
/** A node rounds its timeouts to ticks of this length. */
const TICK_MS = DEFAULT_REPLICA_SETTINGS.tickMs;

export interface LocalRunPorts {
  cluster: {
    handOverTo(node: string): Promise<void>;
    faultTarget(): FaultTarget;
    settleFaults(): Promise<void>;
    mainThreadTimesMs(): Map<number, number>;
  };
  clients: {
    api: ExperimentApi;
    load: ApiLoadGenerator;
    writes: LeadershipEvidence['writes'];
    watchElectionTimeouts(durationMs: number): Promise<number>;
    judge(applied: RunCheckCounts): Promise<SimViolation[]>;
  };
  clock: Pick<Clock, 'wallMs'>;
  /** The clock by which the nodes record the steps of a waterfall. */
  stepClockMs: () => number;
  processorTimes(): { idle: number; all: number };
  configuredElectionMs(): number;
  readRoleChanges(sinceMs: number): RoleLogRecord[];
  measureWaterfalls(meter: WaterfallMeter): Promise<WaterfallMeasures>;
  /** Starts the clients of the outside judge, if they are asked for. Returns the function that writes their history. */
  recordHistory(): Promise<(() => Promise<unknown>) | undefined>;
}

export async function playLocalRun(run: ExperimentRun, ports: LocalRunPorts): Promise<ExperimentRunOutcome> {
  const { cluster, clients, clock } = ports;
  const { world, variant, seed } = run;
  const leader = firstLeaderOf(world, seed);
  if (leader !== undefined) await cluster.handOverTo(leader);
  const { load } = clients;
  const waterfall = world.pods.waterfall && new WaterfallMeter(ports.stepClockMs);
  const plan = world.story ?? storyOfPods(world.pods, { label: `${seed}-${clock.wallMs()}` });
  const story =
    world.tier === 'nodes' ? new MeasuredStory(waterfall?.api(clients.api) ?? clients.api, run, plan) : undefined;
  await story?.setUp().catch(story.fail);
  const requireSoundStory = (): void => {
    if (story?.failure !== undefined) throw story.failure;
  };
  requireSoundStory();
  const writeHistory = await ports.recordHistory();
  const runClock = runClockOf(clients.api);
  const pacer = hasRequests(world.load) ? load.pacer : undefined;
  const unready = await warmUp(world, runClock, { load: pacer, isLed: () => true });
  if (unready !== undefined) {
    pacer?.stop();
    story?.close();
    // This also stops the outside judge's clients.
    await writeHistory?.();
    return failedRunOutcome(run, 'not-started', unready);
  }
  const startedMs = clock.wallMs();
  const usedBefore = ports.processorTimes();
  const workedBefore = cluster.mainThreadTimesMs();
  const target = cluster.faultTarget();
  const faults = new FaultInjector<TimedFault>(target, (member) => membersNearestTo(member, world));
  load.log.begin(clients.api.nowMs());
  faults.start(generateTimedFaults(world, seed));
  waterfall?.begin();
  const changes = story?.play();
  pacer?.begin();
  const [longestElectionMs] = await Promise.all([
    clients.watchElectionTimeouts(world.durationMs),
    passWindow(world, runClock, () => story!.isSettled()),
  ]);
  load.log.end(runClock.nowMs());
  story?.endWindow();
  const workedMs = [...cluster.mainThreadTimesMs()].map(([pid, ms]) => ms - (workedBefore.get(pid) ?? 0));
  const endMs = clock.wallMs();
  const busy = busyPart(usedBefore, ports.processorTimes());
  const hasSuccessor = watchSuccession(target, faults);
  const isSettled = (): boolean =>
    hasSuccessor() && load.log.isSettled() && (world.story !== undefined || story?.isSettled() !== false);
  await drain(run, runClock, { load: pacer, isSettled });
  const drainedMs = clock.wallMs();
  const absent = hasSuccessor() ? {} : absentFor('failoverMs unseatedMs', 'nobody led');
  const { throughput, ...requests } = load.log.measures();
  story?.stop();
  const pods = story?.measures();
  faults.heal();
  await cluster.settleFaults();
  const injected = measureFaults(faults, { beganMs: startedMs, durationMs: world.durationMs });
  const watched = await story?.judge(runClock);
  await changes;
  const checks = {};
  const violations = await clients.judge(checks);
  const ways = waterfall && (await ports.measureWaterfalls(waterfall));
  await writeHistory?.();
  if (violations.length === 0) requireSoundStory();
  const electionMs = Number(variant.settings['electionMs'] ?? ports.configuredElectionMs());
  const history = deriveLeadershipHistory({
    notes: ports.readRoleChanges(startedMs),
    writes: clients.writes,
    faults: faults.played.map(({ atMs, nodes }) => ({ atMs, members: [...nodes] })),
    fromMs: startedMs,
    toMs: drainedMs,
  });
  const { leaders, gaps, ...leadership } = measureLeadership(history, { startedMs, endMs });
  const recovery = measureRecovery(world, { requests: load.log.requests, faults: injected.timeline });
  const work = { values: { ...measureWork(workedMs, load.log.writes), busy } };
  return {
    variant: variant.name,
    seed,
    ending: runEndingForViolations(violations) ?? 'measured',
    why: formatViolationReasons(violations),
    checks,
    ...(violations.length === 0 && watched),
    ...ways,
    ...joinRunMeasures(pods, ways, { ...leadership, absent }, work, requests, injected, recovery),
    ...(throughput && { throughput }),
    actedFaults: injected.actedFaults,
    adaptations: {
      ...injected.adaptations,
      ...(longestElectionMs > electionMs + TICK_MS && { electionMs: [electionMs, longestElectionMs] }),
    },
    // In the tier `nodes`, gaps are times in which Pods were missing, which is not observed on real nodes.
    gaps: world.tier === 'nodes' ? [] : gaps,
    leaders,
    timeline: buildRunTimeline({ world, requests: load.log.requests, faults: injected.timeline, leaders }),
    virtualMs: endMs - startedMs,
    worldHash: '',
    traceHash: '',
  };
}

/** Keeps the gaps that began in the window. The times of the result are in ms since that began. */
function measureLeadership(history: LeadershipHistory, { startedMs, endMs }: { startedMs: number; endMs: number }) {
  const ofWindow = (all: [number, number][]): [number, number][] => all.filter(([fromMs]) => fromMs < endMs);
  const lengthOf = ([fromMs, toMs]: [number, number]): number => toMs - fromMs;
  const failoverMs = ofWindow(history.failovers).map(lengthOf);
  const unseatedMs = ofWindow(history.unseatings).map(lengthOf);
  const gaps = ofWindow(history.gaps).map(([fromMs, toMs]): [number, number] => [
    fromMs - startedMs,
    Math.min(toMs, endMs) - startedMs,
  ]);
  return {
    values: {
      leaderlessMs: gaps.reduce((sum, gap) => sum + lengthOf(gap), 0),
      failovers: failoverMs.length,
      unseatings: unseatedMs.length,
      elections: history.elections,
    },
    samples: { failoverMs, unseatedMs },
    gaps,
    leaders: history.leaders.map(([member, atMs]): [string, number] => [member, atMs - startedMs]),
  };
}

const runClockOf = (api: ExperimentApi): RunClock => ({
  nowMs: () => api.nowMs(),
  isBroken: () => false,
  async pass(ms, isEnough = () => false) {
    for (const endMs = api.nowMs() + ms; !isEnough() && api.nowMs() < endMs;)
      await api.wait(Math.min(POLL_MS, Math.ceil(endMs - api.nowMs())));
    return isEnough();
  },
});

/** Returns a function that says whether a member leads that no fault holds down or cuts off. Each call may ask the nodes. */
function watchSuccession({ roles }: FaultTarget, faults: FaultInjector<TimedFault>): () => boolean {
  let isLed = faults.played.length === 0;
  let isAsking = false;
  const isHeld = (node: string): boolean =>
    (['kill', 'power', 'pause', 'isolate', 'deaf', 'mute'] as const).some((kind) => faults.isUnder(node, kind));
  return () => {
    if (isLed || isAsking) return isLed;
    isAsking = true;
    roles!.read(({ leader }) => {
      isAsking = false;
      isLed = leader !== undefined && !isHeld(leader);
    });
    return isLed;
  };
}

/** Returns the machine's CPU utilization in percent. Measurements from a busy machine are unreliable. */
const busyPart = (before: { idle: number; all: number }, after: { idle: number; all: number }): number =>
  Math.round(100 * (1 - (after.idle - before.idle) / Math.max(1, after.all - before.all)));
