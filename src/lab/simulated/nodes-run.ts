/**
 * Runs an experiment with complete nodes: it creates a Deployment, changes it and fails nodes, and measures Pods, clients
 * and consensus together. All per-event checks of the nodes tier run here too.
 * Read next: nodes/cluster.ts (the nodes), deployment.ts (the Pods' client), run.ts (the same for consensus alone).
 */
import { errorMessageOf } from '#src/base/fault.ts';
import { generateTimedFaults, type TimedFault, timedFaultsAsText } from '#src/lab/chance.ts';
import {
  type ExperimentRun,
  type ExperimentRunEnding,
  type ExperimentRunOutcome,
  hasRequests,
} from '#src/lab/experiment.ts';
import { measureFaults } from '#src/lab/fault-measures.ts';
import { buildRunTimeline } from '#src/lab/run-timeline.ts';
import type { SimCluster } from '#src/sim/cluster.ts';
import { describePlayedFault, FaultInjector } from '#src/sim/fault-injector.ts';
import type { SimViolation } from '#src/sim/history.ts';
import { haveSameAppliedIndex, readFinalNodeStates } from '#src/sim/run.ts';
import { createEventTraceHash } from '#src/sim/state-checks.ts';
import { ApiLoadGenerator } from './api-load.ts';
import { ConsensusMeter } from './consensus-meter.ts';
import { DeploymentClient } from './deployment.ts';
import { formatViolationReasons, runEndingForViolations } from './load.ts';
import { ExperimentCluster, FOUNDING_MS, type VariantModules } from './nodes/cluster.ts';
import { createNodeFaultTarget } from './nodes/faults.ts';
import { StoredPodMeter } from './nodes/stored-pods.ts';
import type { RunObserver } from './observed-group.ts';
import { podHostsOfCluster, RunningPodMeter } from './running-pods.ts';
import { withWaterfalls } from './waterfall-meter.ts';

export const PODS_DO_NOT_RUN = "the Pods do not run; a simulated node has 8 cores for 'pods.replicas' times 'pods.cpu'";
const whyMax = 3;
/** The time after the end of the run within which all nodes must reach the same state. */
const levelMs = 60_000;

type Measured = Omit<
  ExperimentRunOutcome,
  'variant' | 'seed' | 'ending' | 'why' | 'virtualMs' | 'worldHash' | 'traceHash'
>;

/** Runs an experiment with complete simulated nodes. Faults: LAB_LIFECYCLE. */
export async function runFullNodeExperiment(
  run: ExperimentRun,
  modules: VariantModules,
  { settle, observer }: { settle: () => Promise<void>; observer?: RunObserver | undefined },
): Promise<ExperimentRunOutcome> {
  const cluster = new ExperimentCluster(run, modules, settle);
  const { sim } = cluster;
  let measured: Measured = { values: {}, samples: {} };
  let hasBegun = false;
  const onBegin = (): void => void (hasBegun = true);
  await sim.play(async () => {
    await cluster.found();
    if (cluster.moduleFaults.size === 0)
      measured = await measure(cluster, run, { policy: modules.policy, observer, onBegin });
  });
  await cluster.replicas.close();
  const [ending, why] = endingOfFullNodeRun(sim.violations, { hasBegun, moduleFaults: [...cluster.moduleFaults] });
  const planned = createEventTraceHash();
  planned.text(timedFaultsAsText(run.world, run.seed));
  return {
    variant: run.variant.name,
    seed: run.seed,
    ending,
    why,
    ...measured,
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
  { policy, observer, onBegin }: { policy: unknown; onBegin: () => void; observer: RunObserver | undefined },
): Promise<Measured> {
  const { world, seed } = run;
  const { sim, replicas, moduleFaults } = cluster;
  const isBroken = (): boolean => moduleFaults.size > 0;
  const inBackground = (work: Promise<unknown>): void =>
    void work.catch((error: unknown) => sim.report({ kind: 'mistake', message: errorMessageOf(error) }));
  const api = cluster.api();
  const deployment = new DeploymentClient(cluster.waterfall?.api(api) ?? api, world);
  const pods = new RunningPodMeter(podHostsOfCluster(sim), world.pods.replicas);
  inBackground(deployment.create(schedulerNameOf(policy)));
  await sim.demand(PODS_DO_NOT_RUN, FOUNDING_MS, () => isBroken() || pods.running() === world.pods.replicas);
  onBegin();

  const meter = new ConsensusMeter(replicas, run, cluster.work);
  const stored = new StoredPodMeter(sim.nodes, world.pods);
  const faults = new FaultInjector<TimedFault>(createNodeFaultTarget(cluster));
  const load = new ApiLoadGenerator(api, world, 'lab');
  const observed = observer?.(replicas, sim.world.nowMs() + world.warmupMs);
  faults.onBegin = (fault) => observed?.fault(describePlayedFault(fault));
  sim.checks.push(() => {
    meter.sample();
    stored.sample();
    observed?.sample();
  });
  if ((world.pods.rollouts ?? 0) + (world.pods.starts ?? 0) > 0) deployment.follow();
  await sim.pass(world.warmupMs, isBroken);

  const beganMs = sim.world.nowMs();
  for (const one of [pods, meter, stored, cluster.waterfall]) one?.begin();
  cluster.refusedCreates = 0;
  const isAsked = hasRequests(world.load);
  faults.start(generateTimedFaults(world, seed));
  inBackground(deployment.play('run'));
  if (isAsked) inBackground(load.play(seed));
  await sim.pass(world.durationMs, isBroken);
  pods.end();
  meter.end();
  deployment.stop();
  const ofStore = {
    ...stored.values(),
    ...(world.pods.quota !== undefined && { refusedCreates: cluster.refusedCreates }),
  };
  faults.heal();
  if (isAsked && !isBroken()) await judge(sim, load);

  const changes = withWaterfalls(deployment.measures(), cluster.waterfall?.measures(run.variant));
  const clients = isAsked ? load.log.measures() : { values: {}, samples: {} };
  const { leaders, adaptations, ...consensus } = meter.measures(load.log.writes);
  const injected = measureFaults(faults, beganMs);
  return {
    ...changes,
    ...clients,
    values: {
      ...pods.values(),
      freeNodes: pods.freeNodes,
      ...injected.values,
      ...ofStore,
      ...changes.values,
      ...clients.values,
      ...consensus.values,
    },
    samples: { replacedMs: pods.replacedMs, ...changes.samples, ...clients.samples, ...consensus.samples },
    gaps: pods.gaps.map(([fromMs, toMs]) => [fromMs - beganMs, toMs - beganMs]),
    leaders,
    adaptations: { ...adaptations, ...injected.adaptations },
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
async function judge(cluster: SimCluster, load: ApiLoadGenerator): Promise<void> {
  const isMended = (): boolean =>
    load.isIdle() &&
    cluster.nodes.every(({ process }) => process?.stage === 'running') &&
    haveSameAppliedIndex(cluster);
  if (!(await cluster.until(() => cluster.violations.length > 0 || isMended(), levelMs)))
    cluster.report({ kind: 'liveness', message: `${levelMs} ms after the end the nodes have not applied the same` });
  for (const violation of load.judge(readFinalNodeStates(cluster), cluster.applied)) cluster.report(violation);
}

/** The scheduler name of the policy, which its Pods must have. */
function schedulerNameOf(policy: unknown): string | undefined {
  const { schedulerName } = (policy ?? {}) as { schedulerName?: unknown };
  return typeof schedulerName === 'string' ? schedulerName : undefined;
}
