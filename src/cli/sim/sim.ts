/**
 * `kontiki sim`: runs a cluster with faults and clients in virtual time, from a seed, and checks what the clients
 * observed. There are three tiers: full nodes with API clients; only the consensus group and its store, which is many
 * times faster; and a federation of clusters with its workloads. A failing seed is printed with the command that
 * replays it.
 * Read next: event-loop.ts, consensus.ts; search.ts for `--search`.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { REPLICA_PLANTED_BUGS, type ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { readFederationCrds } from '#src/host/manifests.ts';
import { findingsOfMissedMarks, SeedEvidence } from '#src/lab/simulated/seed-evidence.ts';
import { isExperimentMistake } from '#src/lab/verdict/mistakes.ts';
import { faultProfiles } from '#src/sim/faults.ts';
import { isPlantedSiteBug, PLANTED_SITE_BUGS } from '#src/sim/sites/planted-bugs.ts';
import { type MultiSiteSimResult, runMultiSiteSimulation } from '#src/sim/sites/run.ts';
import { missedCoverageMarks } from '#src/sim/state-checks.ts';
import { VERDICT_FLAGS } from '../lab/verdict-writer.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { readChoiceFlag, readIntegerFlag, type ParsedFlags, readFlags, readTextFlag, UsageError } from '../usage.ts';
import { runConsensusCase } from '#src/lab/real/simulation/consensus-case.ts';
import { replayConsensusCaseFile, runConsensusSimulation, shrinkFirstFailingSeed } from './consensus.ts';
import { parseConsensusCoreChoice } from '#src/lab/real/simulation/cores.ts';
import { runAsyncSimulation, runFullNodeSimulation } from '#src/lab/real/simulation/event-loop.ts';
import { findPlantedBugs } from '#src/lab/simulated/mutants.ts';
import { SIM_TIERS, type SimOptions } from '#src/lab/simulated/seed-options.ts';
import { hasSimSearchFlags, SIM_SEARCH_FLAGS, simSearchCommand, usedCpuSeconds } from './search.ts';
import { playToSimVerdict, type PrintLine, type SimResult } from './sim-verdict.ts';
import {
  addSeedToSimTotals,
  emptySimTotals,
  type SimSeedOutcome,
  printSimTotals,
} from '#src/lab/simulated/seed-totals.ts';
import { runWithExitGuard } from './exit-guard.ts';
import { readOrPlay } from '#src/lab/spread/run-store.ts';
import { refuseIdleFlags } from '../lab/run-flags.ts';
import { SPREAD_FLAG_NAMES, SPREAD_FLAGS } from '../lab/spread/flags.ts';
import type { ResultFolders } from '../lab/spread/result-folders.ts';
import { keyOfSeed, openSeedFolders, playSpreadSeeds, type SpreadSimResult } from './spread-seeds.ts';

const mutations: readonly string[] = ['none', ...REPLICA_PLANTED_BUGS, ...Object.keys(PLANTED_SITE_BUGS)];

/** The maximum number of nodes in each cluster of a simulated federation. */
const CLUSTER_NODES_MAX = 5;

export const SIM_FLAGS = {
  tier: {
    type: 'string',
    value: 'TIER',
    default: 'nodes',
    choices: SIM_TIERS,
    meaning:
      'nodes: whole nodes; consensus: consensus, log and store alone, many times faster; federation: clusters that run workloads together',
  },
  seed: { type: 'string', value: 'N', default: '1', meaning: 'the first seed' },
  seeds: { type: 'string', value: 'COUNT', meaning: 'number of seeds (default: 1, or as many as fit into --minutes)' },
  minutes: { type: 'string', value: 'M', meaning: 'time limit, in real time; with --search, in processor time' },
  profile: {
    type: 'string',
    value: 'PROFILE',
    default: 'flaky',
    choices: ['calm', 'flaky', 'hostile'],
    meaning: 'calm (no faults), flaky or hostile',
  },
  nodes: {
    type: 'string',
    value: 'COUNT',
    meaning:
      'initial number of nodes, per cluster with --tier federation (default: 3 with --tier nodes, otherwise random)',
  },
  writes: {
    type: 'string',
    value: 'COUNT',
    default: '200',
    meaning: 'writes to acknowledge before the faults end; --tier nodes only',
  },
  mutation: {
    type: 'string',
    value: 'NAME',
    default: 'none',
    meaning: 'plant this bug (docs/developers/raft-traps.md)',
  },
  core: {
    type: 'string',
    value: 'CORE',
    meaning:
      'your own protocol instead of Raft: a module such as ./my-core.ts, or a program such as "python3 my_raft.py"; with --tier consensus, --search or --replay',
  },
  story: { type: 'boolean', meaning: 'print a timeline of the run; --tier federation only' },
  coverage: { type: 'boolean', meaning: 'count rare situations; exit code 1 if one never occurred' },
  quiet: { type: 'boolean', meaning: 'print failures and totals only' },
  json: {
    type: 'string',
    value: 'FILE',
    meaning: 'write the verdict and totals, or the case that was shrunk or found, to FILE (- for stdout)',
  },
  junit: VERDICT_FLAGS.junit,
  html: VERDICT_FLAGS.html,
  shrink: {
    type: 'boolean',
    meaning: 'shrink the first failing seed to a minimal case; --tier consensus only',
  },
  faults: { type: 'string', value: 'FILE', meaning: 'replay a case that --shrink wrote' },
  mutants: { type: 'boolean', meaning: 'plant every known bug in turn, and report which are found' },
  ...SIM_SEARCH_FLAGS,
  ...SPREAD_FLAGS,
} as const;

/** Runs `kontiki sim`, and returns the exit code of its verdict. */
export const simCommand = (args: string[]): Promise<number> => runWithExitGuard(() => simulate(args));

async function simulate(args: string[]): Promise<number> {
  const flags = readFlags(args, SIM_FLAGS);
  if (SPREAD_FLAG_NAMES.some((name) => name in flags.values)) {
    const whole = [
      'mutants',
      'faults',
      'shrink',
      'exhaustive',
      'older',
      'search' in flags.values ? 'coverage' : 'minutes',
    ];
    refuseIdleFlags(
      flags,
      whole,
      'does not go with --results, --shard or --merge, which take a number of --seeds; leave it out',
    );
  }
  if (hasSimSearchFlags(flags)) return simSearchCommand(flags);
  const wanted = wantedOf(flags);
  const seed = readIntegerFlag(flags, 'seed', 1, { min: 0, max: 2 ** 31 });
  const minutes = readIntegerFlag(flags, 'minutes', 0, { min: 0, max: 24 * 60 });
  refuseMixtures(flags, wanted);
  const { mutants, faults, shrink } = flags.values;
  if (typeof faults === 'string') return replayConsensusCaseFile(faults, flags);
  // If a time limit is given but no seed count, run as many seeds as the time allows.
  const most = minutes > 0 && shrink !== true ? 2 ** 31 : 1;
  const count = readIntegerFlag(flags, 'seeds', most, { min: 1, max: 2 ** 31 });
  const { core, mistake, ...options } = wanted;
  const folders = openSeedFolders<StoredSeed>(flags, { ...options, mutation: mistake ?? wanted.mutation }, { core });
  if (folders !== undefined)
    return playSpreadSeeds(flags, folders, (print) =>
      runSeeds(flags, { wanted, seed, count, minutes, print, folders }),
    );
  const { json } = flags.values;
  const caseFile = typeof json === 'string' && json !== '-' ? json : undefined;
  return playToSimVerdict(flags, (print) => {
    if (mutants === true) return huntWithRandomRuns({ minutes: minutes || 10, seed, print });
    if (shrink === true) return shrinkFirstFailingSeed({ first: seed, count, caseFile }, wanted, print);
    return runSeeds(flags, { wanted, seed, count, minutes, print });
  });
}

export async function huntWithRandomRuns(options: {
  minutes: number;
  seed: number;
  print: PrintLine;
}): Promise<SimResult> {
  const ports = { runConsensusCase, nowMs: () => performance.now(), cpuMs: () => 1000 * usedCpuSeconds() };
  const { evidence, table } = await findPlantedBugs({ ...options, ports });
  return { evidence, saved: table, exitsAsFailed: table.some(({ found }) => !found) };
}

type StoredSeed = SimSeedOutcome & { seed: number };

async function runSeeds(
  { values }: ParsedFlags,
  options: {
    wanted: SimOptions;
    seed: number;
    count: number;
    minutes: number;
    print: PrintLine;
    folders?: ResultFolders<StoredSeed>;
  },
): Promise<SpreadSimResult> {
  const { wanted, seed, count, minutes, print, folders } = options;
  const startedMs = performance.now();
  const totals = emptySimTotals(wanted);
  const evidence = new SeedEvidence();
  for (let at = seed; at < seed + count && evidence.doubts.length === 0; at += 1) {
    if (minutes > 0 && performance.now() - startedMs > minutes * 60_000) break;
    try {
      const outcome = await readOrPlay(folders, keyOfSeed(at, seed), async () => ({
        seed: at,
        ...(await runOne(at, wanted)),
      }));
      if (outcome === undefined) continue;
      addSeedToSimTotals(totals, at, outcome);
      evidence.add(at, outcome, outcome.again);
      if (outcome.failed || values['quiet'] !== true) print(outcome.lines.join('\n'));
    } catch (error) {
      if (isExperimentMistake(error) || error instanceof UsageError) throw error;
      // The findings of the earlier seeds still count, and reach the reports.
      evidence.doubts.push(
        `seed ${at} could not be played: ${(error instanceof Error && error.stack) || errorMessageOf(error)}`,
      );
    }
  }
  if (folders === undefined) totals.tookMs = Math.round(performance.now() - startedMs);
  if (totals.seeds > 1) printSimTotals(totals, print);
  if (values['coverage'] === true && evidence.doubts.length === 0 && (folders?.doubts() ?? []).length === 0) {
    const missed = missedCoverageMarks(Object.keys(totals.marks));
    for (const [mark, times] of Object.entries(totals.marks).sort(([a], [b]) => (a < b ? -1 : 1)))
      print(`  ${times} × ${mark}`);
    for (const mark of missed) print(`  never: ${mark}`);
    evidence.findings.push(...findingsOfMissedMarks(missed));
  }
  return { evidence: evidence.sum(), json: () => totals, failed: totals.failed, accidents: evidence.doubts };
}

function runOne(seed: number, wanted: SimOptions): Promise<SimSeedOutcome> {
  if (wanted.tier === 'federation') return runFederationSeed(seed, wanted);
  return wanted.tier === 'nodes' ? runFullNodeSimulation(seed, wanted) : runConsensusSimulation(seed, wanted);
}

function wantedOf(flags: ParsedFlags): SimOptions {
  const planted = readChoiceFlag(flags, 'mutation', 'none', mutations);
  const nodes = readIntegerFlag(flags, 'nodes', 0, { min: 0, max: 9 });
  return {
    tier: readChoiceFlag(flags, 'tier', 'nodes', SIM_TIERS),
    profile: readChoiceFlag(flags, 'profile', 'flaky', faultProfiles),
    nodes: nodes === 0 ? undefined : nodes,
    ...(flags.values['core'] === undefined ? {} : { core: parseConsensusCoreChoice(readTextFlag(flags, 'core', '')) }),
    writes: readIntegerFlag(flags, 'writes', 200, { min: 1, max: 1_000_000 }),
    ...(isPlantedSiteBug(planted)
      ? { mutation: 'none', mistake: planted }
      : { mutation: planted as ReplicaPlantedBug | 'none' }),
    ...(flags.values['story'] === true ? { story: true } : {}),
  };
}

/** Refuses options that would have no effect. */
function refuseMixtures({ values }: ParsedFlags, { tier, nodes, mistake, story, core }: SimOptions): void {
  if (tier !== 'nodes' && values['writes'] !== undefined)
    throw new UsageError(`--writes needs --tier nodes; --tier ${tier} chooses its own run length`);
  if (tier !== 'federation' && mistake !== undefined)
    throw new UsageError(`--mutation ${mistake} is a federation bug; add --tier federation`);
  if (core !== undefined && tier !== 'consensus')
    throw new UsageError('--core needs --tier consensus: whole nodes always use the built-in Raft');
  if (core !== undefined && (values['mutation'] !== undefined || values['mutants'] === true))
    throw new UsageError('--core cannot be combined with planted bugs, which are in the built-in Raft');
  if (tier !== 'federation' && story === true)
    throw new UsageError('--story needs --tier federation; in the other tiers a failed run prints its events');
  if (tier === 'federation' && (nodes ?? 0) > CLUSTER_NODES_MAX)
    throw new UsageError(`--nodes is '${nodes}'; with --tier federation each cluster has at most ${CLUSTER_NODES_MAX}`);
  if (tier === 'consensus' && (nodes ?? 0) > 7)
    throw new UsageError(`--nodes is '${nodes}'; --tier consensus starts with at most 7 voters`);
  if (tier !== 'consensus' && values['shrink'] === true)
    throw new UsageError('--shrink needs --tier consensus: only its faults are recorded as a list');
  const modes = ['mutants', 'faults', 'shrink'].filter((name) => values[name] !== undefined);
  if (modes.length > 1) throw new UsageError(`--${modes.join(' and --')} cannot be combined`);
  const report = ['junit', 'html'].find((name) => name in values);
  if (report !== undefined && 'faults' in values)
    throw new UsageError(`--faults takes no --${report}; 'kontiki lab replay' does`);
  if (values['mutants'] === true && values['mutation'] !== undefined)
    throw new UsageError('--mutants plants every mutation in turn; for a single one give --mutation without it');
}

/** `kontiki sim --tier federation`: runs a seed with several clusters of full nodes that run workloads together. */
async function runFederationSeed(seed: number, wanted: SimOptions): Promise<SimSeedOutcome> {
  const startedMs = performance.now();
  const { profile, nodes, mutation, mistake } = wanted;
  const federationKinds = await readFederationCrds();
  const mutations = mutation === 'none' ? [] : [mutation];
  const result = await runAsyncSimulation((settle) =>
    runMultiSiteSimulation({ seed, profile, nodes, mutations, mistake, federationKinds, settle }),
  );
  const { virtualMs, events, edits, leaderChanges, faultsByKind, violations, traceHash } = result;
  return {
    failed: violations.length > 0,
    virtualMs,
    counts: { events, edits, leaderChanges },
    faults: faultsByKind,
    marks: {},
    violations,
    applied: result.applied,
    models: result.models,
    again: replayCommand(seed, wanted),
    traceHash,
    lines: linesOf(result, wanted, performance.now() - startedMs),
  };
}

function linesOf(result: MultiSiteSimResult, wanted: SimOptions, tookMs: number): string[] {
  const { seed, violations, story, details } = result;
  const failed = violations.length > 0;
  const faults = Object.values(result.faultsByKind).reduce((sum, times) => sum + times, 0);
  const seconds = (ms: number): string => (ms / 1000).toFixed(1);
  const verdict =
    `${failed ? '✘' : '✔'} seed ${seed} ${wanted.profile}: ${result.edits} changes acknowledged, ` +
    `${result.leaderChanges} leader changes, ${faults} faults, ${result.events} events in ${seconds(result.virtualMs)} s ` +
    `(took ${seconds(tookMs)} s), trace ${result.traceHash}`;
  if (!failed) return wanted.story === true ? [...story, verdict] : [verdict];
  return [
    verdict,
    ...violations.map(({ kind, message }) => `    ${kind}: ${message}`),
    ...story,
    // Print the nodes' logs only with `--story`, because they are long and the run's events usually explain enough.
    ...(wanted.story === true ? [details] : []),
    `  again: ${replayCommand(seed, wanted)}`,
  ];
}

function replayCommand(seed: number, { profile, nodes, mutation, mistake }: SimOptions): string {
  const planted = mistake ?? mutation;
  return [
    `${KONTIKI_INVOCATION} sim --tier federation --seed ${seed} --profile ${profile}`,
    ...(nodes === undefined ? [] : [`--nodes ${nodes}`]),
    ...(planted === 'none' ? [] : [`--mutation ${planted}`]),
    '--story',
  ].join(' ');
}
