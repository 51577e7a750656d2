/**
 * `kontiki sim --search` and `--replay`: selects the simulated worlds to search for bugs, prints the coverage, and
 * shrinks, prints and saves a failing test case.
 * Read next: worlds.ts, src/search/search.ts.
 */
import { resolve } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { errorMessageOf } from '#src/base/errors.ts';
import { tellCounterexample } from '#src/lab/exhaustive/exhaustive.ts';
import { searchForMutants } from '#src/lab/exhaustive/mutants.ts';
import { describeChartCoverage, evidenceOfSearch } from '#src/lab/exhaustive/search-evidence.ts';
import { findingsOfMissedMarks } from '#src/lab/simulated/seed-evidence.ts';
import { isExperimentMistake } from '#src/lab/verdict/mistakes.ts';
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { describeSimCase, shrinkSimCounterexample } from '#src/search/finding.ts';
import {
  searchSimWorldsByCoverage,
  searchSimWorldsExhaustively,
  type SimExhaustiveOptions,
  type SimWorldSearchStats,
} from '#src/search/search.ts';
import type { SearchableSimWorld, SimCounterexample } from '#src/search/world.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import {
  readChoiceFlag,
  readIntegerFlag,
  type ParsedFlags,
  quoteShellWord,
  readTextFlag,
  UsageError,
} from '../usage.ts';
import { readActorStories, shippedStoriesPath } from '#src/lab/real/simulation/actor-stories.ts';
import { BUILT_IN_CONSENSUS_CORE_NAME, parseConsensusCoreChoice } from '#src/lab/real/simulation/cores.ts';
import { compareSafeguards, evidenceOfSafeguards, formatSafeguardTable } from '#src/lab/exhaustive/safeguards.ts';
import { readSavedSimulationCase } from '#src/lab/real/simulation/saved-case.ts';
import { playToSimVerdict, type PrintLine, type SimResult } from './sim-verdict.ts';
import { runWithWatchdog, sendWatchdogHeartbeat } from '#src/lab/real/simulation/watchdog.ts';
import {
  loadActorsSimWorld,
  loadSimWorld,
  SIM_WORLD_NAMES,
  SIM_SEARCH_WORLDS,
  simWorldsSupporting,
  type CodeUnderTest,
} from '#src/lab/real/simulation/worlds.ts';
import { SHARDS_MAX } from '#src/lab/spread/shard.ts';
import { SPREAD_FLAG_NAMES } from '../lab/spread/flags.ts';
import { searchStoredSeeds, type StoredSearch } from './spread-searches.ts';
import { hashStories, openSeedFolders, playSpreadSeeds } from './spread-seeds.ts';

export const SIM_SEARCH_FLAGS = {
  search: { type: 'boolean', meaning: 'search for a run that breaks a guarantee, preferring rare situations' },
  world: {
    type: 'string',
    value: 'WORLD',
    meaning: `search only this one of ${SIM_WORLD_NAMES.join(', ')} (default: all in turn)`,
  },
  seconds: {
    type: 'string',
    value: 'S',
    meaning:
      'processor time for --search; with --mutants for each mistake (default: 60; 300 for --exhaustive without --file)',
  },
  exhaustive: { type: 'boolean', meaning: 'with --search: visit all states within small bounds' },
  file: { type: 'string', value: 'FILE', meaning: 'with --search: your own stories for the world actors' },
  safeguards: {
    type: 'boolean',
    meaning: 'with --exhaustive: a table of which guarantee needs which safeguard of the actors’ host',
  },
  rules: { type: 'string', value: 'FILE', meaning: 'with --search or --replay: a module with rules of your own' },
  older: { type: 'string', value: 'DIR', meaning: 'with --search: a checkout of the release that older members run' },
  replay: { type: 'string', value: 'FILE', meaning: 'play and tell the case that --search wrote' },
} as const;

const OF_RANDOM_RUNS = ['tier', 'seeds', 'profile', 'nodes', 'writes', 'story', 'shrink', 'faults'];
/** The flags that replace a part of a saved simulator test case when it is replayed. */
const REPLACEABLE = ['rules', 'core', 'older'] as const;
/**
 * Bounds on the CPU time for shrinking a failing test case. Within them, shrinking gets as much time as the simulator's
 * search.
 */
const SHRINK_SECONDS_MIN = 10;
const SHRINK_SECONDS_MAX = 60;
/** The built-in setups end by themselves, and must do so on a slow machine too. */
const BUILT_IN_CHECK_MINUTES = 5;
/** The exit code that a shell reports after Ctrl-C. */
const INTERRUPTED = 130;
/** The CPU time between two progress lines. */
const PROGRESS_SECONDS = 60;
const GRAPH_PROGRESS_SECONDS = 10;
const RUNS_PROGRESS_MS = 30_000;

/**
 * Returns this process's CPU time in seconds. The simulator's search is budgeted in CPU time, so that a busy machine
 * searches as much as an idle machine.
 */
export function usedCpuSeconds(): number {
  // Send the watchdog's heartbeat here, because every loop of the simulator's search checks the time.
  sendWatchdogHeartbeat();
  const { user, system } = process.cpuUsage();
  return (user + system) / 1e6;
}

export const hasSimSearchFlags = ({ values }: ParsedFlags): boolean =>
  Object.keys(SIM_SEARCH_FLAGS).some((name) => values[name] !== undefined);

/** Runs `kontiki sim --search`, and returns the exit code of its verdict. */
export async function simSearchCommand(flags: ParsedFlags): Promise<number> {
  refuseMixtures(flags);
  const code = codeOf(flags);
  const { replay, safeguards } = flags.values;
  // The other built-in stories have no lag and no fault that a safeguard is for.
  const file = flags.values['file'] ?? (safeguards === true ? shippedStoriesPath('small.yaml') : undefined);
  const stories = typeof file === 'string' ? await refusingBadInput(async () => readActorStories(file)) : undefined;
  return await refusingBadInput(() =>
    typeof replay === 'string'
      ? replayFile(replay, flags)
      : runWithWatchdog(userModulesOf(code, stories), () => searchWorlds(flags, code, stories)),
  );
}

/** A module or story that cannot be used is bad input. Exit code 1 would look like a bug that the search has found. */
export async function refusingBadInput<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    const isBadInput = isExperimentMistake(error);
    throw isBadInput ? new UsageError(errorMessageOf(error)) : error;
  }
}

export const userModulesOf = ({ rules, core }: CodeUnderTest, stories: readonly ActorStory[] = []): string[] =>
  [...new Set([rules, core, ...stories.flatMap(({ lifecycle, invariants }) => [lifecycle, invariants])])].filter(
    (path): path is string => typeof path === 'string' && path !== BUILT_IN_CONSENSUS_CORE_NAME,
  );

async function searchWorlds(flags: ParsedFlags, code: CodeUnderTest, stories?: readonly ActorStory[]): Promise<number> {
  const seed = readIntegerFlag(flags, 'seed', 1, { min: 0, max: 2 ** 31 });
  const isBuiltInCheck = flags.values['exhaustive'] === true && stories === undefined;
  const minutes = readIntegerFlag(flags, 'minutes', isBuiltInCheck ? BUILT_IN_CHECK_MINUTES : 1, {
    min: 1,
    max: 24 * 60,
  });
  const seconds = readIntegerFlag(flags, 'seconds', 60 * minutes, { min: 1, max: 24 * 3600 });
  const names = worldsOf(flags, code);
  if (flags.values['mutants'] === true)
    return playToSimVerdict(flags, (print) => huntMutants(names, { seed, seconds, print }));
  const { rules, core, mutation } = code;
  const folders = openSeedFolders<StoredSearch>(
    flags,
    { search: true, world: names.join(), seconds, mutation, file: stories && hashStories(stories) },
    { rules, core },
  );
  const loadWorlds = async () =>
    stories === undefined ? await loaded(names, code) : [loadActorsSimWorld(code, stories)];
  if (folders !== undefined) {
    const searchSeed = async (at: number, print: PrintLine): Promise<SimResult> => {
      const limits = { seed: at, seconds, usedSeconds: usedCpuSeconds };
      // What is stored must not depend on the reports that this command writes.
      return searchAndShrink(await loadWorlds(), {
        flags: { ...flags, values: {} },
        code,
        limits,
        print,
        printProgress: undefined,
      });
    };
    const count = readIntegerFlag(flags, 'seeds', 1, { min: 1, max: SHARDS_MAX });
    return playSpreadSeeds(flags, folders, (print) =>
      searchStoredSeeds(folders, { first: seed, count }, (at) => searchSeed(at, print)),
    );
  }
  const worlds = await loadWorlds();
  if (
    flags.values['exhaustive'] === true &&
    worlds.every(({ small, graph }) => small === undefined && graph === undefined)
  )
    throw new UsageError(
      `--exhaustive needs a world with small bounds, and ${names.join(', ')} has none; leave it out`,
    );
  // The first Ctrl-C stops the search as if its time were up; a second one exits the process.
  const stop = new AbortController();
  const interrupt = (): void => stop.abort();
  process.once('SIGINT', interrupt);
  const play = flags.values['safeguards'] === true ? searchWithoutSafeguards : searchAndShrink;
  const exitCode = await playToSimVerdict(flags, async (print) => {
    const printProgress = flags.values['quiet'] === true ? undefined : print;
    const limits = {
      seed,
      seconds,
      usedSeconds: usedCpuSeconds,
      during: graphProgress(printProgress),
      signal: stop.signal,
    };
    const result = await play(worlds, { flags, code, limits, print, printProgress });
    return stop.signal.aborted
      ? { ...result, evidence: { ...result.evidence, doubts: ['it was interrupted'] } }
      : result;
  }).finally(() => process.off('SIGINT', interrupt));
  return stop.signal.aborted ? INTERRUPTED : exitCode;
}

interface SearchRequest {
  flags: ParsedFlags;
  code: CodeUnderTest;
  limits: SimExhaustiveOptions & { seed: number };
  print: PrintLine;
  printProgress: PrintLine | undefined;
}

async function searchWithoutSafeguards(
  worlds: readonly SearchableSimWorld[],
  request: SearchRequest,
): Promise<SimResult> {
  const { limits, print, printProgress } = request;
  const searched: SimWorldSearchStats[] = [];
  const onSearched = (one: SimWorldSearchStats): void => {
    searched.push(one);
    printProgress?.(lineOf(one));
  };
  const rows = await compareSafeguards(worlds[0]!, { ...limits, onSearched });
  print(formatSafeguardTable(rows).join('\n'));
  const evidence = evidenceOfSafeguards(rows, evidenceOfSearch(searched, true).models);
  return { evidence, saved: rows, exitsAsFailed: rows.some(({ cells }) => cells['all'] === 'unknown') };
}

async function searchAndShrink(worlds: readonly SearchableSimWorld[], request: SearchRequest): Promise<SimResult> {
  const { flags, code, limits, print, printProgress } = request;
  const { exhaustive, file, json, coverage } = flags.values;
  const isExhaustive = exhaustive === true;
  const { searched, finding, isShortest } = await (isExhaustive
    ? searchSimWorldsExhaustively(worlds, { ...limits, onSearched: (one) => print(lineOf(one)) })
    : searchSimWorldsByCoverage(worlds, { ...limits, between: progress(printProgress) }));
  if (!isExhaustive) for (const one of searched) print(lineOf(one));
  const evidence = evidenceOfSearch(searched, isExhaustive || file !== undefined);
  if (finding !== undefined) {
    const world = worlds.find(({ name }) => name === finding.world)!;
    print(`found after ${finding.steps.length} steps: ${finding.broken.message.split('\n')[0]}`);
    const { saved, told } = await shrinkFinding(world, finding, { seconds: limits.seconds, isShortest });
    const next =
      typeof json === 'string'
        ? { again: `${KONTIKI_INVOCATION} lab replay ${quoteShellWord(json)}` }
        : { lines: [...(told.lines ?? []), 'to save the case, add --json FILE'] };
    return { evidence: { ...evidence, findings: [{ ...told, ...next }] }, saved: { code, ...saved } };
  }
  const missed = isExhaustive ? [] : marksMissed(searched);
  for (const mark of missed) print(`  never reached: ${mark}`);
  for (const line of describeChartCoverage(searched)) printProgress?.(line);
  return {
    evidence: {
      ...evidence,
      findings: coverage === true && !limits.signal?.aborted ? findingsOfMissedMarks(missed) : [],
    },
    json: () => ({ seed: limits.seed, worlds: searched.map(figuresOf), marksMissed: missed }),
    exitsAsFailed: searched.some(({ bounds }) => bounds?.isComplete === false),
  };
}

function refuseMixtures({ values }: ParsedFlags): void {
  const given = (names: readonly string[]): string | undefined => names.find((name) => values[name] !== undefined);
  const beside = given(Object.keys(values).filter((name) => !['replay', ...REPLACEABLE].includes(name)));
  if (values['replay'] !== undefined && beside !== undefined)
    throw new UsageError(
      `--replay plays the saved steps, and takes only --${REPLACEABLE.join(', --')}; leave out --${beside}`,
    );
  if (values['replay'] === undefined && values['search'] !== true)
    throw new UsageError(`--${given(Object.keys(SIM_SEARCH_FLAGS))} belongs to --search; add it`);
  const random = given(OF_RANDOM_RUNS.filter((name) => name !== 'seeds' || given(SPREAD_FLAG_NAMES) === undefined));
  if (random !== undefined)
    throw new UsageError(`--${random} belongs to random runs; the search draws its own conditions`);
  if (values['seconds'] !== undefined && values['minutes'] !== undefined)
    throw new UsageError('--seconds and --minutes both give the time; give one of them');
  const single = given(['mutation', 'core', 'rules', 'older', 'exhaustive', 'file']);
  if (values['mutants'] === true && single !== undefined)
    throw new UsageError(`--mutants plants every mistake of this release in turn; leave out --${single}`);
  if (values['safeguards'] === true && values['exhaustive'] !== true)
    throw new UsageError('--safeguards compares all states with and without each safeguard; add --exhaustive');
  if (values['core'] !== undefined && values['mutation'] !== undefined)
    throw new UsageError(
      '--core and planted mistakes exclude each other: the mistakes are in the core of this release',
    );
}

const mutationsOf = (names: readonly string[]): string[] => [
  ...new Set(names.flatMap((name) => SIM_SEARCH_WORLDS[name]!.mutations)),
];

function codeOf(flags: ParsedFlags): CodeUnderTest {
  const mutation = readChoiceFlag(flags, 'mutation', 'none', ['none', ...mutationsOf(Object.keys(SIM_SEARCH_WORLDS))]);
  const given = <T>(name: string, read: (text: string) => T): T | undefined =>
    flags.values[name] === undefined ? undefined : read(readTextFlag(flags, name, ''));
  return {
    mutation: mutation === 'none' ? undefined : mutation,
    rules: given('rules', resolve),
    core: given('core', parseConsensusCoreChoice),
    older: given('older', resolve),
  };
}

function worldsOf(flags: ParsedFlags, code: CodeUnderTest): string[] {
  const able = simWorldsSupporting(code);
  const parts = Object.entries(code).flatMap(([name, value]) => (value === undefined ? [] : [`--${name}`]));
  if (able.length === 0) throw new UsageError(`no world supports ${parts.join(' and ')} together; leave one out`);
  const ofActors = ['file', 'safeguards'].find((flag) => flags.values[flag] !== undefined);
  if (flags.values['world'] === undefined && ofActors === undefined) return able;
  const name = readChoiceFlag(flags, 'world', 'actors', SIM_WORLD_NAMES);
  if (ofActors !== undefined && (name !== 'actors' || !able.includes(name)))
    throw new UsageError(
      `--${ofActors} belongs to the world actors; leave out ${name === 'actors' ? parts.join(' and ') : '--world'}`,
    );
  const withBugs = able.filter((one) => mutationsOf([one]).length > 0);
  if (flags.values['mutants'] === true && !withBugs.includes(name))
    throw new UsageError(`--world is '${name}', which does not take --mutants; choose ${withBugs.join(', ')}`);
  // The built-in stories run on a model of the host, so their proof needs that of the real one.
  if (name === 'actors' && flags.values['exhaustive'] === true && ofActors === undefined && parts.length === 0)
    return ['host', name];
  // If no flag selects the code under test, any world is accepted. With such a flag the world must support it, which a
  // `WORLD/KIND` name never does.
  if (able.includes(name) || parts.length === 0) return [name];
  throw new UsageError(
    `--world is '${name}', which does not take this ${parts.join(' and ')}; choose ${able.join(' or ')}`,
  );
}

const loaded = (names: readonly string[], code: CodeUnderTest): Promise<SearchableSimWorld[]> =>
  Promise.all(names.map((name) => loadSimWorld(name, code)));

/** Goes by the real clock, since such runs mostly wait for another process. */
function runsProgress(print: ((line: string) => void) | undefined): (played: number, waiting: number) => void {
  let first = { played: Infinity, atMs: 0 };
  let nextMs = 0;
  return (played, waiting) => {
    const nowMs = performance.now();
    // The count starts again with each level.
    if (played <= first.played) [first, nextMs] = [{ played, atMs: nowMs }, nowMs + 1000 * GRAPH_PROGRESS_SECONDS];
    if (nowMs < nextMs) return;
    nextMs = nowMs + RUNS_PROGRESS_MS;
    const minutes = Math.ceil((waiting * (nowMs - first.atMs)) / (played - first.played) / 60_000);
    print?.(`  so far: ${count(played)} runs in live processes; the other ${count(waiting)} take about ${minutes} min`);
  };
}

export function graphProgress(
  print: ((line: string) => void) | undefined,
): NonNullable<SimExhaustiveOptions['during']> {
  let nextSeconds = 0;
  let lastStates = Infinity;
  const tellRuns = runsProgress(print);
  return async ({ states, waiting, playedRuns }) => {
    await setImmediate();
    if (playedRuns !== undefined) return tellRuns(playedRuns, waiting);
    // The count starts again with each setup.
    if (states <= lastStates) nextSeconds = usedCpuSeconds() + GRAPH_PROGRESS_SECONDS;
    lastStates = states;
    if (usedCpuSeconds() < nextSeconds) return;
    nextSeconds += GRAPH_PROGRESS_SECONDS;
    print?.(
      `  so far: ${count(states)} states, ${count(waiting)} waiting, ${count(process.memoryUsage.rss() / 1e6)} MB`,
    );
  };
}

function progress(
  print: ((line: string) => void) | undefined,
): (searched: readonly SimWorldSearchStats[]) => Promise<void> {
  let nextSeconds = usedCpuSeconds() + PROGRESS_SECONDS;
  return async (searched) => {
    await setImmediate();
    if (usedCpuSeconds() < nextSeconds) return;
    nextSeconds += PROGRESS_SECONDS;
    print?.(
      `  so far: ${searched.map(({ world, coverage, seconds }) => `${world.name} ${count(coverage.states)} states in ${seconds.toFixed(0)} s`).join(', ')}`,
    );
  };
}

const count = (value: number): string => Math.round(value).toLocaleString('en-US');

function lineOf({ world, coverage, seconds, bounds }: SimWorldSearchStats): string {
  const { states, situations, setups, marksReached } = coverage;
  const pace = `${count(states)} states in ${seconds.toFixed(1)} s (${count(states / Math.max(seconds, 0.001))} a second)`;
  if (bounds !== undefined)
    return `${world.name}: ${bounds.isComplete ? 'all' : 'only'} ${pace}: ${world.describe(bounds.setup)}`;
  const marks = world.marks.length === 0 ? '' : `, ${marksReached.length} of ${world.marks.length} marked branches`;
  return `${world.name}: ${pace}, ${count(situations)} situations in ${count(setups)} setups${marks}`;
}

function figuresOf({ world, coverage, seconds, bounds, graph }: SimWorldSearchStats): object {
  const { states, situations, setups, marksMissed: missed } = coverage;
  return { world: world.name, seconds, states, situations, setups, marksMissed: missed, bounds, ...graph };
}

/** Returns the coverage marks that the search has not reached in any simulated world. */
function marksMissed(searched: readonly SimWorldSearchStats[]): string[] {
  const reached = new Set(searched.flatMap(({ coverage }) => coverage.marksReached));
  return [...new Set(searched.flatMap(({ world }) => world.marks))].filter((mark) => !reached.has(mark));
}

/** Shrinks a failure that the search has found. Returns the case to save, and its steps in words. */
async function shrinkFinding(
  world: SearchableSimWorld,
  found: SimCounterexample,
  { seconds, isShortest }: { seconds: number; isShortest: boolean | undefined },
): Promise<{ saved: SimCounterexample; told: LabFinding }> {
  const endSeconds = usedCpuSeconds() + Math.min(SHRINK_SECONDS_MAX, Math.max(SHRINK_SECONDS_MIN, seconds));
  const smaller = await shrinkSimCounterexample(
    world,
    found,
    () => isShortest === true || usedCpuSeconds() > endSeconds,
  );
  if (smaller !== undefined) return { saved: smaller, told: await tellCounterexample(world, smaller) };
  const { rule, message } = found.broken;
  const lines = ['the same steps do not break it again: the code under test is not deterministic'];
  return { saved: found, told: { cause: rule, message: `${rule}: ${message}`, lines } };
}

/** Reads a saved case. Flags replace parts of its code under test, so that a fix can be tried. @throws UsageError. */
export async function readCaseToReplay(path: string, flags: ParsedFlags): ReturnType<typeof readSavedSimulationCase> {
  const given = codeOf(flags);
  const saved = await readSavedSimulationCase(path);
  const code = { ...saved.code };
  for (const part of REPLACEABLE) {
    if (given[part] === undefined) continue;
    if (!SIM_SEARCH_WORLDS[saved.world]!.takes.includes(part))
      throw new UsageError(`${path} is a case of the world '${saved.world}', which takes no --${part}; leave it out`);
    Object.assign(code, { [part]: given[part] });
  }
  return { ...saved, code };
}

/** `sim --replay`, which keeps its own output and exit codes beside `lab replay`. */
async function replayFile(path: string, flags: ParsedFlags): Promise<number> {
  const { code, ...saved } = await readCaseToReplay(path, flags);
  return runWithWatchdog(userModulesOf(code, saved.world === 'actors' ? [saved.setup as ActorStory] : []), async () => {
    const [world] = await loaded([saved.world], code);
    const { lines, broken } = await describeSimCase(world!, saved).catch((error: unknown) => {
      throw new UsageError(
        `--replay ${path} has a setup or step that the world '${saved.world}' cannot play: ${errorMessageOf(error)}`,
      );
    });
    console.log(lines.join('\n'));
    return broken === undefined ? 0 : 1;
  });
}

async function huntMutants(
  names: readonly string[],
  options: { seed: number; seconds: number; print: PrintLine },
): Promise<SimResult> {
  const mutants = mutationsOf(names).map((mutation) => ({
    mutation,
    able: simWorldsSupporting({ mutation }).filter((name) => names.includes(name)),
  }));
  const ports = { load: loaded, usedSeconds: usedCpuSeconds, between: () => setImmediate() };
  const { evidence, table } = await searchForMutants(mutants, { ...options, ...ports });
  return { evidence, saved: table };
}
