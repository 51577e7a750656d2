/**
 * Tests an experiment variant with the simulator's random faults, and finds the smallest test case in which it fails.
 */
import {
  type ExperimentRun,
  type ExperimentRunOutcome,
  replicaSettingsOfVariant,
} from '#src/lab/measurement/experiment.ts';
import type { ShrunkFailingRun } from '#src/lab/measurement/results.ts';
import type { ReplicaPlantedBug, ReplicaSettings } from '#src/consensus/replica/replica.ts';
import { type ConsensusSimCase, type ConsensusSimResult, randomConsensusSimCase } from '#src/sim/consensus/run.ts';
import { shrinkConsensusCase } from '#src/sim/consensus/shrink.ts';
import { type ModuleCalls, withCountedRules } from '#src/sim/module-calls.ts';
import { formatViolationReasons, runEndingForViolations } from './load.ts';
import type { SimulatedRunPorts } from './ports.ts';

const SHRINK_RUNS_MAX = 120;
/** The real-time limit for shrinking a failing simulator test case. */
export const FAILURE_SHRINK_MS_MAX = 60_000;

export async function runWithRandomFaults(
  ports: SimulatedRunPorts,
  run: ExperimentRun,
  ruleCalls: ModuleCalls = {},
): Promise<ExperimentRunOutcome> {
  const { lifecycle, rules, core, mutations } = run.variant;
  if (lifecycle === undefined) return huntConsensus(ports, run, ruleCalls);
  const { playStoryWithRandomFaults } = await import('#src/lab/story/random-runs.ts');
  const ofStory = await playStoryWithRandomFaults(run, {
    simulate: (play) => ports.runAsyncSimulation(play),
    lifecycle: await ports.loadFreshModuleExport(lifecycle),
    invariants: await ports.loadFreshModuleExport(run.world.story?.checked?.invariants),
  });
  const changesConsensus = (rules ?? core) !== undefined || mutations.length > 0 || run.hunt?.tier === 'nodes';
  if (ofStory.ending !== 'measured' || !changesConsensus) return ofStory;
  return { ...ofStory, ...(await huntConsensus(ports, run, ruleCalls)) };
}

async function huntConsensus(
  ports: SimulatedRunPorts,
  run: ExperimentRun,
  ruleCalls: ModuleCalls,
): Promise<ExperimentRunOutcome> {
  const outcome = await (run.hunt?.tier === 'nodes' ? huntNodes : huntReplicas)(ports, run, ruleCalls);
  if (outcome.ending !== 'measured' || run.variant.core !== undefined) return outcome;
  const rules = await ports.loadRaftRules(run.variant.rules);
  if (rules?.reads === undefined) return outcome;
  const { states, why } = await ports.searchForStaleRead(rules, run.seed);
  const checks = { ...outcome.checks, readRule: states };
  return why.length === 0 ? { ...outcome, checks } : { ...outcome, checks, ending: 'unsafe', why };
}

async function huntReplicas(
  ports: SimulatedRunPorts,
  run: ExperimentRun,
  ruleCalls: ModuleCalls,
): Promise<ExperimentRunOutcome> {
  const result = await ports.runConsensusCase(caseOf(run), { ruleCalls });
  return outcomeOf(run, { ...result, counts: { ...result.counts } });
}

async function huntNodes(
  ports: SimulatedRunPorts,
  run: ExperimentRun,
  ruleCalls: ModuleCalls,
): Promise<ExperimentRunOutcome> {
  const { seed, variant, hunt } = run;
  // Imported on demand, as in `kontiki sim`.
  const { runSimulation } = await import('#src/sim/sim.ts');
  const rules = withCountedRules(await ports.loadRaftRules(variant.rules), ruleCalls);
  const own = { rules, replica: replicaSettingsOfVariant(variant.settings) };
  const mutations = variant.mutations as ReplicaPlantedBug[];
  const manifests = await ports.readManifests();
  const result = await ports.runAsyncSimulation((settle) =>
    runSimulation({
      seed,
      profile: hunt?.profile ?? 'flaky',
      mutations,
      variant: own,
      manifests,
      settle,
      ...(hunt?.hasOwnMembers && { nodes: run.world.members }),
    }),
  );
  const { events, acknowledged, unknown, leaderChanges } = result;
  return outcomeOf(run, { ...result, counts: { events, acknowledged, unknown, leaderChanges } });
}

function outcomeOf(
  { variant, seed }: ExperimentRun,
  found: Pick<ConsensusSimResult, 'virtualMs' | 'traceHash' | 'applied' | 'models'> & {
    violations: { kind: string; message: string }[];
    counts: Record<string, number>;
  },
): ExperimentRunOutcome {
  return {
    variant: variant.name,
    isHunt: true,
    seed,
    ending: runEndingForViolations(found.violations) ?? 'measured',
    why: formatViolationReasons(found.violations),
    values: found.counts,
    samples: {},
    checks: found.applied,
    models: found.models,
    virtualMs: found.virtualMs,
    worldHash: '',
    traceHash: found.traceHash,
  };
}

/**
 * Shrinks a failing run with random faults to the smallest test case that still fails. Returns undefined if the
 * recorded run does not fail again.
 */
export async function shrinkRandomFaultRun(
  ports: SimulatedRunPorts,
  run: ExperimentRun,
): Promise<ShrunkFailingRun | undefined> {
  const untilMs = ports.nowMs() + FAILURE_SHRINK_MS_MAX;
  const failed = await ports.runConsensusCase(caseOf(run));
  const found = await shrinkConsensusCase({
    failed,
    // After the time limit, every smaller test case is treated as passing, which ends the shrinking.
    run: (smaller) =>
      ports.nowMs() < untilMs ? ports.runConsensusCase(smaller) : Promise.resolve({ ...failed, violations: [] }),
    runsMax: SHRINK_RUNS_MAX,
  });
  if (found === undefined) return undefined;
  const { knobs, faults = [] } = found.played;
  const { clients } = knobs;
  const count = clients.registers + clients.lists + clients.bank + clients.watchers + clients.locks;
  return {
    message: `${found.kind}: ${found.message.split('\n')[0]}`,
    story: [
      `${knobs.voters} members, ${count} clients`,
      ...faults.map(
        ({ atMs, kind, nodes, lastsMs }) => `${atMs.toFixed(0)} ms: ${kind} ${nodes.join(', ')} for ${lastsMs} ms`,
      ),
      `${found.kind}: ${found.message.split('\n')[0]}`,
    ],
    run: found.played,
  };
}

function caseOf({ world, variant, seed, hunt: wanted }: ExperimentRun): ConsensusSimCase {
  const { settings, mutations, rules: module, core } = variant;
  const drawn = randomConsensusSimCase({
    seed,
    profile: wanted?.profile ?? 'hostile',
    nodes: wanted?.hasOwnMembers && world.members,
    mutations: mutations as ReplicaPlantedBug[],
  });
  const replica = { ...drawn.knobs.replica, ...(settings as Partial<ReplicaSettings>) };
  const recorded = { ...(module === undefined ? {} : { rules: module }), ...(core === undefined ? {} : { core }) };
  return { ...drawn, ...recorded, knobs: { ...drawn.knobs, replica } };
}
