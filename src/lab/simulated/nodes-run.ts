/**
 * Runs an experiment with complete nodes: it starts a workload, changes it and fails nodes, and measures Pods, clients
 * and consensus together. All per-event checks of the nodes tier run here too.
 * Read next: nodes/cluster.ts (the nodes), nodes/workloads.ts, run.ts (the same for consensus alone).
 */
import { createPrng } from '#src/sim/random.ts';
import { generateTimedFaults, type TimedFault, timedFaultsAsText } from '#src/lab/measurement/chance.ts';
import {
  type ExperimentRun,
  type ExperimentRunEnding,
  type ExperimentRunOutcome,
  hasRequests,
  joinRunMeasures,
} from '#src/lab/measurement/experiment.ts';
import { drain, passWindow, type RunClock, warmUp, whyLeaderIsAnother } from '#src/lab/measurement/phases.ts';
import { CheckedStoryRun } from '#src/lab/story/checked-run.ts';
import { STORY_MACHINE } from '#src/lab/story/simulated-nodes.ts';
import { KontikiError } from '#src/base/errors.ts';
import { measureFaults } from '#src/lab/measurement/fault-measures.ts';
import { measureRecovery } from '#src/lab/measurement/overload.ts';
import { buildRunTimeline } from '#src/lab/measurement/run-timeline.ts';
import { MeasuredStory } from '#src/lab/story/measured-story.ts';
import { describePlayedFault, FaultInjector } from '#src/sim/fault-injector.ts';
import type { SimViolation } from '#src/sim/history.ts';
import { haveSameAppliedIndex, readFinalNodeStates } from '#src/sim/sim.ts';
import { createEventTraceHash } from '#src/sim/state-checks.ts';
import { QueueMeter } from './queue-meter.ts';
import { ApiLoadGenerator } from './api-load.ts';
import { ConsensusMeter } from './consensus-meter.ts';
import type { ExperimentApi } from './experiment-api.ts';
import { formatViolationReasons, runEndingForViolations } from './load.ts';
import { ExperimentCluster, type VariantModules } from './nodes/cluster.ts';
import { createNodeFaultTarget } from './nodes/faults.ts';
import { type NodeWorkload, runInBackground, startStoryWorkload } from './nodes/workloads.ts';
import type { RunObserver } from './observed-group.ts';
import { watchFields } from './nodes/field-watch.ts';
import { membersNearestTo } from '#src/lab/measurement/nearness.ts';
import { listFieldValues } from '#src/sim/story/field-values.ts';
import { storyOfPods } from '#src/lab/story/pods-story.ts';
import type { StoryJudgement } from '#src/lab/story/running-checks.ts';

const whyMax = 3;
/** The time after the end of the run within which all nodes must reach the same state. */
const levelMs = 60_000;
/** Before that, the members get this time for the requests that an overload has left in their queues. */
const backlogMs = 3_600_000;

type Measured = Omit<
  ExperimentRunOutcome,
  'variant' | 'seed' | 'ending' | 'why' | 'virtualMs' | 'worldHash' | 'traceHash'
>;

/** Runs an experiment with complete simulated nodes. @throws LAB_LIFECYCLE, LAB_STORY, LAB_CLUSTER. */
export async function runFullNodeExperiment(
  run: ExperimentRun,
  modules: VariantModules,
  { settle, observer }: { settle: () => Promise<void>; observer?: RunObserver | undefined },
): Promise<ExperimentRunOutcome> {
  const isChecked = run.world.story?.checked !== undefined;
  const cluster = new ExperimentCluster(isChecked ? { ...run, machine: STORY_MACHINE } : run, modules, settle);
  const checked = isChecked ? new CheckedStoryRun(cluster, run, modules.invariants) : undefined;
  const { sim, work } = cluster;
  let measured: Measured = { values: {}, samples: {} };
  let watched: StoryJudgement = {};
  let hasBegun = false;
  let story = undefined as MeasuredStory | undefined;
  await sim.play(async () => {
    // A founding writes dozens of objects at once. Their retries after a refusal would last into the window, or past the setup's limit.
    if (work !== undefined) work.isBounded = false;
    await cluster.found();
    if (cluster.moduleFaults.size > 0) return;
    const api = cluster.api();
    // The Pods of `pods` must name the policy's scheduler.
    const { schedulerName } = (modules.policy ?? {}) as { schedulerName?: string };
    const plan = run.world.story ?? storyOfPods(run.world.pods, { label: 'run', schedulerName });
    const hooks = { loseAgent: (name: string) => cluster.loseAgent(name) };
    story = checked?.story ?? new MeasuredStory(cluster.waterfall?.api(api) ?? api, run, plan, hooks);
    const workload = await (checked?.start() ?? startStoryWorkload(cluster, story, run.world));
    if (run.world.story !== undefined) {
      // Stored times have whole seconds. If every seed began at the same part of one, `minReadySeconds` would be cut by that part in all.
      const phaseMs = createPrng(run.seed, 'story').below(1000);
      await sim.until(() => false, 1000 - ((sim.world.nowMs() + phaseMs) % 1000));
    }
    const { imageMegabytes } = run.variant.settings;
    if (imageMegabytes !== undefined)
      cluster.chargeImages(Number(imageMegabytes), listFieldValues(plan.setup, 'image'));
    if (work !== undefined) work.isBounded = true;
    hasBegun = true;
    if (story.failure !== undefined) return;
    measured = await measure(cluster, run, { api, workload, observer });
    watched = await story.judge(sim);
  });
  await cluster.replicas.close();
  const [ending, why] = endingOfFullNodeRun(sim.violations, { hasBegun, moduleFaults: [...cluster.moduleFaults] });
  if (ending === 'measured' && story?.failure !== undefined) throw story.failure;
  const judged = ending === 'measured' ? (checked?.judge() ?? watched) : undefined;
  const planned = createEventTraceHash();
  planned.text(timedFaultsAsText(run.world, run.seed));
  return {
    variant: run.variant.name,
    seed: run.seed,
    ending,
    why,
    ...measured,
    ...judged,
    checks: sim.applied,
    models: [...sim.models],
    virtualMs: Math.round(sim.world.nowMs()),
    worldHash: planned.digest(),
    traceHash: sim.trace.digest(),
  };
}

async function measure(
  cluster: ExperimentCluster,
  run: ExperimentRun,
  { api, workload, observer }: { api: ExperimentApi; workload: NodeWorkload; observer: RunObserver | undefined },
): Promise<Measured> {
  const { world, seed } = run;
  const { sim, replicas, moduleFaults } = cluster;
  const isBroken = (): boolean => moduleFaults.size > 0;
  const meter = new ConsensusMeter(replicas, run, cluster);
  const faults = new FaultInjector<TimedFault>(createNodeFaultTarget(cluster), (leader) =>
    membersNearestTo(leader, world),
  );
  const load = new ApiLoadGenerator(api, run, 'lab');
  const observed = observer?.(replicas, sim.world.nowMs() + world.warmupMs);
  faults.onBegin = (fault) => observed?.fault(describePlayedFault(fault));
  let queues = undefined as QueueMeter | undefined;
  sim.checks.push(() => {
    meter.sample();
    queues?.sample();
    observed?.sample();
  });
  const clock: RunClock = {
    isBroken,
    nowMs: () => sim.world.nowMs(),
    pass: (ms, isEnough) => sim.pass(ms, () => isBroken() || isEnough?.() === true),
  };
  const pacer = hasRequests(world.load) ? load.pacer : undefined;
  const unready = await warmUp(world, clock, {
    load: pacer,
    isLed: () => meter.isLed(),
    handOver: () => cluster.handOverTo(world.leader),
    onPostponed: (byMs) => observed?.postpone?.(byMs),
  });
  const whyNotStarted = whyLeaderIsAnother(world, meter.leader) ?? unready;
  if (whyNotStarted !== undefined && !isBroken()) throw new KontikiError('LAB_CLUSTER', whyNotStarted, 'never');

  const beganMs = sim.world.nowMs();
  for (const one of [meter, cluster.waterfall]) one?.begin();
  load.log.begin(beganMs);
  queues = new QueueMeter(sim.world, world, cluster);
  const ceased = watchFields(cluster, run);
  faults.start(generateTimedFaults(world, seed));
  runInBackground(sim, workload.play());
  pacer?.begin();
  await passWindow(world, clock, () => workload.isSettled());
  meter.end();
  const queued = queues.end();
  load.log.end(clock.nowMs());
  workload.endWindow();
  const isSettled = (): boolean =>
    meter.isSettled() && load.log.isSettled() && (world.story !== undefined || workload.isSettled());
  await drain(run, clock, { load: pacer, isSettled });
  const { gaps = [], ...pods } = workload.finish();
  const { throughput, ...clients } = load.log.measures();
  const { leaders, adaptations, ...consensus } = meter.measures(load.log.writes);
  faults.heal();
  cluster.bandwidths?.lift();
  if (pacer && !isBroken()) await judge(cluster, load);

  const ways = cluster.waterfall?.measures(run.variant);
  const injected = measureFaults(faults, { beganMs, durationMs: world.durationMs });
  const recovery = measureRecovery(world, { requests: load.log.requests, faults: injected.timeline });
  return {
    ...ways,
    ...joinRunMeasures(injected, pods, ways, pacer && clients, consensus, queued, recovery),
    ...(throughput && { throughput }),
    gaps,
    leaders,
    adaptations: { ...adaptations, ...injected.adaptations, ...ceased },
    actedFaults: injected.actedFaults,
    timeline: buildRunTimeline({ world, requests: load.log.requests, faults: injected.timeline, leaders }),
  };
}

/** How a run with these violations ended, and why. It has begun when its nodes and Pods have run. */
export function endingOfFullNodeRun(
  violations: readonly SimViolation[],
  { hasBegun, moduleFaults = [] }: { hasBegun: boolean; moduleFaults?: readonly string[] },
): [ExperimentRunEnding, string[]] {
  const ending = runEndingForViolations(violations) ?? 'measured';
  if (ending !== 'unsafe' && moduleFaults.length > 0) return ['broken-rule', moduleFaults.slice(0, whyMax)];
  return [ending === 'stuck' && !hasBegun ? 'not-started' : ending, formatViolationReasons(violations)];
}

/**
 * Checks the clients' responses against the final state, once every request has been answered and all nodes have the
 * same state.
 */
async function judge({ sim: cluster, work }: ExperimentCluster, load: ApiLoadGenerator): Promise<void> {
  if ((work?.queuedRequests ?? 0) > 0) await cluster.pass(backlogMs, () => work!.queuedRequests === 0);
  const isMended = (): boolean =>
    load.isIdle() &&
    cluster.nodes.every(({ process }) => process?.stage === 'running') &&
    haveSameAppliedIndex(cluster);
  if (!(await cluster.until(() => cluster.violations.length > 0 || isMended(), levelMs)))
    cluster.report({ kind: 'liveness', message: `${levelMs} ms after the end the nodes have not applied the same` });
  for (const violation of load.judge(readFinalNodeStates(cluster), cluster.applied)) cluster.report(violation);
}
