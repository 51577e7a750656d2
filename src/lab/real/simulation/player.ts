/** Executes single runs in this process, for workers and for `lab trace`. */
import { readFile } from 'node:fs/promises';
import { readFederationCrds, readManifests } from '#src/host/manifests.ts';
import type { ExperimentRun, ExperimentRunOutcome } from '#src/lab/measurement/experiment.ts';
import type { ShrunkFailingRun } from '#src/lab/measurement/results.ts';
import { playSimulatedRun, shrinkSimulatedRun } from '#src/lab/simulated/player.ts';
import type { SimulatedRunPorts } from '#src/lab/simulated/ports.ts';
import type { LabHost } from '#src/lab/simulated/run.ts';
import { runConsensusCase } from './consensus-case.ts';
import { resolvePlantedBugs } from '#src/lab/simulated/course-programs.ts';
import { loadFreshModuleExport, loadRaftRules } from '#src/host/rules-module.ts';
import { loadConsensusCore } from './cores.ts';
import { createSimHost, runAsyncSimulation } from './event-loop.ts';
import { decodeText } from '#src/base/text.ts';

const PORTS: SimulatedRunPorts = {
  loadRaftRules,
  loadFreshModuleExport,
  loadConsensusCore,
  readManifests,
  readFederationCrds,
  createSimHost,
  runAsyncSimulation,
  runConsensusCase,
  // Imported on demand, because few experiments replace the rule `reads`.
  searchForStaleRead: async (...args) =>
    (await import('#src/search/worlds/core/read-rule-search.ts')).searchForStaleRead(...args),
  readText: async (path) => decodeText(await readFile(path)),
  nowMs: () => performance.now(),
};

export class ExperimentRunner {
  shrink(run: ExperimentRun): Promise<ShrunkFailingRun | undefined> {
    return shrinkSimulatedRun(PORTS, resolvePlantedBugs(run));
  }

  play(run: ExperimentRun, observers?: Pick<LabHost, 'watch' | 'observer'>): Promise<ExperimentRunOutcome> {
    return playSimulatedRun(PORTS, resolvePlantedBugs(run), observers);
  }
}
