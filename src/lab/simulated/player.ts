/** Executes one run of a measurement in the simulator that its `tier` selects, or shrinks a failing run. */
import {
  COUNTED_MODULES,
  type ExperimentRun,
  type ExperimentRunOutcome,
  type VariantCalls,
} from '#src/lab/measurement/experiment.ts';
import { outcomeOfThrownError } from '#src/lab/measurement/failed-runs.ts';
import { setsTimers, withSteadyHeartbeats } from '#src/lab/simulated/fixed-conditions.ts';
import { shrinkFailingRun } from '#src/lab/measurement/shrink.ts';
import { withCountedPolicy, withCountedRules } from '#src/sim/module-calls.ts';
import type { RunObserver } from './observed-group.ts';
import type { ShrunkFailingRun } from '#src/lab/measurement/results.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import { createDeterministicRunner } from '#src/sim/deterministic-code.ts';
import type { SimulatedRunPorts } from './ports.ts';
import { consensusCoreTimingOf, runConsensusExperiment, type LabHost } from './run.ts';
import { runWithRandomFaults, shrinkRandomFaultRun, FAILURE_SHRINK_MS_MAX } from './safety.ts';

/** Shrinks a failing run to the smallest test case that fails in the same way. */
export async function shrinkSimulatedRun(
  ports: SimulatedRunPorts,
  run: ExperimentRun,
): Promise<ShrunkFailingRun | undefined> {
  if (run.hunt?.tier === 'nodes' || run.world.tier !== 'consensus') return undefined;
  if (run.hunt !== undefined) return shrinkRandomFaultRun(ports, run);
  const untilMs = ports.nowMs() + FAILURE_SHRINK_MS_MAX;
  return shrinkFailingRun(
    run,
    (smaller) => playSimulatedRun(ports, smaller),
    () => ports.nowMs() > untilMs,
  );
}

export async function playSimulatedRun(
  ports: SimulatedRunPorts,
  run: ExperimentRun,
  observers: Pick<LabHost, 'watch' | 'observer'> = {},
): Promise<ExperimentRunOutcome> {
  const calls: VariantCalls = { rules: {}, policy: {}, lifecycle: {} };
  const outcome = await playOnTier(ports, run, { ...observers, calls });
  return COUNTED_MODULES.some((module) => run.variant[module] !== undefined) ? { ...outcome, calls } : outcome;
}

async function playOnTier(
  ports: SimulatedRunPorts,
  run: ExperimentRun,
  { watch, observer, calls }: Pick<LabHost, 'watch' | 'observer'> & { calls: VariantCalls },
): Promise<ExperimentRunOutcome> {
  try {
    if (run.hunt !== undefined) return await runWithRandomFaults(ports, run, calls.rules);
    const own = withCountedRules(await ports.loadRaftRules(run.variant.rules), calls.rules);
    const rules = setsTimers(run.variant) ? withSteadyHeartbeats(own) : own;
    if (run.world.tier === 'nodes') return await withNodes(ports, run, { rules, observer, calls });
    if (run.world.tier === 'federation') return await withSites(ports, run);
    if (run.world.tier === 'scheduler') return await withWorkload(ports, run, calls);
    const core = await ports.loadConsensusCore(run.variant.core, {
      pace: consensusCoreTimingOf(run.variant.settings),
      rules,
    });
    const host = ports.createSimHost();
    return await runConsensusExperiment(run, rules, { ...host, watch, observer }, core).finally(() => host.close());
  } catch (error) {
    return outcomeOfThrownError(run, error);
  }
}

async function withNodes(
  ports: SimulatedRunPorts,
  run: ExperimentRun,
  {
    rules,
    observer,
    calls,
  }: { rules: Partial<RaftRules> | undefined; observer: RunObserver | undefined; calls: VariantCalls },
): Promise<ExperimentRunOutcome> {
  const { variant } = run;
  const modules = {
    rules,
    policy: withCountedPolicy(await ports.loadFreshModuleExport(variant.policy), calls.policy),
    lifecycleCalls: calls.lifecycle,
    lifecycle: await ports.loadFreshModuleExport(variant.lifecycle),
    invariants: await ports.loadFreshModuleExport(run.world.story?.checked?.invariants),
    core: await ports.loadConsensusCore(variant.core, { pace: consensusCoreTimingOf(variant.settings), rules }),
  };
  // Imported on demand: this module loads most of the program, and runs that simulate only consensus do not need it.
  const { runFullNodeExperiment } = await import('./nodes-run.ts');
  return await ports.runAsyncSimulation((settle) => runFullNodeExperiment(run, modules, { settle, observer }));
}

async function withWorkload(
  ports: SimulatedRunPorts,
  run: ExperimentRun,
  calls: VariantCalls,
): Promise<ExperimentRunOutcome> {
  const policy = withCountedPolicy(await ports.loadFreshModuleExport(run.variant.policy), calls.policy);
  const { runSchedulerWorkload } = await import('#src/lab/workload/play.ts');
  const { generateSchedulerWorkload, readSchedulerWorkload } = await import('#src/lab/workload/workload.ts');
  const { pods, nodes } = run.world.workload ?? {};
  const file = async (path: string): Promise<{ path: string; text: string }> => ({
    path,
    text: await ports.readText(path),
  });
  const workload =
    pods === undefined || nodes === undefined
      ? generateSchedulerWorkload(run.seed)
      : readSchedulerWorkload(await file(pods), await file(nodes));
  return runSchedulerWorkload(
    run,
    workload,
    policy,
    createDeterministicRunner(run.seed, () => 0),
  );
}

async function withSites(ports: SimulatedRunPorts, run: ExperimentRun): Promise<ExperimentRunOutcome> {
  const { runFederationExperiment } = await import('./sites-run.ts');
  const federationKinds = await ports.readFederationCrds();
  return await ports.runAsyncSimulation((settle) => runFederationExperiment(run, { federationKinds, settle }));
}
