/** Executes single runs in this process, for workers and for `lab trace`. */
import { readFile } from 'node:fs/promises';
import { readFederationCrds } from '#src/host/manifests.ts';
import type { ExperimentRun, ExperimentRunOutcome } from '#src/lab/experiment.ts';
import { outcomeOfThrownError } from '#src/lab/failed-runs.ts';
import { shrinkFailingRun } from '#src/lab/shrink.ts';
import type { RunObserver } from '#src/lab/simulated/observed-group.ts';
import type { ShrunkFailingRun } from '#src/lab/results.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import { createDeterministicRunner } from '#src/sim/deterministic-code.ts';
import { consensusCoreTimingOf, runConsensusExperiment, type LabHost } from '#src/lab/simulated/run.ts';
import { resolvePlantedBugs } from './programs.ts';
import { runWithRandomFaults, shrinkRandomFaultRun, FAILURE_SHRINK_MS_MAX } from './safety.ts';
import { loadFreshModuleExport, loadRaftRules } from '#src/host/rules-module.ts';
import { loadConsensusCore } from '../sim/cores.ts';
import { createSimHost, runAsyncSimulation } from '../sim/event-loop.ts';
import { decodeText } from '#src/base/text.ts';

export class ExperimentRunner {
  /** Shrinks a failing run to the smallest test case that fails in the same way. */
  async shrink(given: ExperimentRun): Promise<ShrunkFailingRun | undefined> {
    const run = resolvePlantedBugs(given);
    if (run.hunt?.tier === 'nodes' || run.world.tier !== 'consensus') return undefined;
    if (run.hunt !== undefined) return shrinkRandomFaultRun(run);
    const untilMs = performance.now() + FAILURE_SHRINK_MS_MAX;
    return shrinkFailingRun(
      run,
      (smaller) => this.play(smaller),
      () => performance.now() > untilMs,
    );
  }

  async play(
    given: ExperimentRun,
    { watch, observer }: Pick<LabHost, 'watch' | 'observer'> = {},
  ): Promise<ExperimentRunOutcome> {
    const run = resolvePlantedBugs(given);
    try {
      if (run.hunt !== undefined) return await runWithRandomFaults(run);
      const rules = await loadRaftRules(run.variant.rules);
      if (run.world.tier === 'nodes') return await withNodes(run, { rules, observer });
      if (run.world.tier === 'federation') return await withSites(run);
      if (run.world.tier === 'scheduler') return await withWorkload(run);
      const core = await loadConsensusCore(run.variant.core, { pace: consensusCoreTimingOf(run.variant.settings), rules });
      const host = createSimHost();
      return await runConsensusExperiment(run, rules, { ...host, watch, observer }, core).finally(() => host.close());
    } catch (error) {
      return outcomeOfThrownError(run, error);
    }
  }
}

async function withNodes(
  run: ExperimentRun,
  { rules, observer }: { rules: Partial<RaftRules> | undefined; observer: RunObserver | undefined },
): Promise<ExperimentRunOutcome> {
  const { variant } = run;
  const modules = {
    rules,
    policy: await loadFreshModuleExport(variant.policy),
    lifecycle: await loadFreshModuleExport(variant.lifecycle),
    core: await loadConsensusCore(variant.core, { pace: consensusCoreTimingOf(variant.settings), rules }),
  };
  // Imported on demand: this module loads most of the program, and runs that simulate only consensus do not need it.
  const { runFullNodeExperiment } = await import('#src/lab/simulated/nodes-run.ts');
  return await runAsyncSimulation((settle) => runFullNodeExperiment(run, modules, { settle, observer }));
}

async function withWorkload(run: ExperimentRun): Promise<ExperimentRunOutcome> {
  const policy = await loadFreshModuleExport(run.variant.policy);
  const { runSchedulerWorkload } = await import('#src/lab/workload/play.ts');
  const { generateSchedulerWorkload, readSchedulerWorkload } = await import('#src/lab/workload/workload.ts');
  const { pods, nodes } = run.world.workload ?? {};
  const file = async (path: string): Promise<{ path: string; text: string }> => ({
    path,
    text: decodeText(await readFile(path)),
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

async function withSites(run: ExperimentRun): Promise<ExperimentRunOutcome> {
  const { runFederationExperiment } = await import('#src/lab/simulated/sites-run.ts');
  const federationKinds = await readFederationCrds();
  return await runAsyncSimulation((settle) => runFederationExperiment(run, { federationKinds, settle }));
}
