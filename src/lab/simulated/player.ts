/** Plays one run of a measurement on its simulated tier, or shrinks it. */
import type { ExperimentRun, ExperimentRunOutcome } from '#src/lab/measurement/experiment.ts';
import { outcomeOfThrownError } from '#src/lab/measurement/failed-runs.ts';
import { shrinkFailingRun } from '#src/lab/measurement/shrink.ts';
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
  { watch, observer }: Pick<LabHost, 'watch' | 'observer'> = {},
): Promise<ExperimentRunOutcome> {
  try {
    if (run.hunt !== undefined) return await runWithRandomFaults(ports, run);
    const rules = await ports.loadRaftRules(run.variant.rules);
    if (run.world.tier === 'nodes') return await withNodes(ports, run, { rules, observer });
    if (run.world.tier === 'federation') return await withSites(ports, run);
    if (run.world.tier === 'scheduler') return await withWorkload(ports, run);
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
  { rules, observer }: { rules: Partial<RaftRules> | undefined; observer: RunObserver | undefined },
): Promise<ExperimentRunOutcome> {
  const { variant } = run;
  const modules = {
    rules,
    policy: await ports.loadFreshModuleExport(variant.policy),
    lifecycle: await ports.loadFreshModuleExport(variant.lifecycle),
    core: await ports.loadConsensusCore(variant.core, { pace: consensusCoreTimingOf(variant.settings), rules }),
  };
  // Imported on demand: this module loads most of the program, and runs that simulate only consensus do not need it.
  const { runFullNodeExperiment } = await import('./nodes-run.ts');
  return await ports.runAsyncSimulation((settle) => runFullNodeExperiment(run, modules, { settle, observer }));
}

async function withWorkload(ports: SimulatedRunPorts, run: ExperimentRun): Promise<ExperimentRunOutcome> {
  const policy = await ports.loadFreshModuleExport(run.variant.policy);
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
