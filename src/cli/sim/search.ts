/**
 * `kontiki sim --search` and `--replay`: selects the simulated worlds to search for bugs, prints the coverage, and
 * shrinks, prints and saves a failing test case.
 * Read next: worlds.ts, src/search/search.ts.
 */
import { resolve } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { errorMessageOf } from '#src/base/fault.ts';
import { adviseOnCutSearch, listChartCoverage } from '#src/lab/exhaustive/exhaustive.ts';
import { decideStoryVerdict } from '#src/lab/story/verdict.ts';
import { isExperimentMistake } from '#src/lab/verdict/mistakes.ts';
import { formatCheckCounts, formatModels, formatVerdict, wrapList } from '#src/lab/verdict/text.ts';
import { type LabVerdict, OUTCOME_EXIT_CODES } from '#src/lab/verdict/verdict.ts';
import type { ActorStory } from '#src/search/actors/story.ts';
import type { ActorsSimWorld } from '#src/search/actors/world.ts';
import { describeSimCase, shrinkSimCounterexample } from '#src/search/finding.ts';
import {
  searchSimWorldsByCoverage,
  searchSimWorldsExhaustively,
  type SimExhaustiveOptions,
  type SimWorldSearchStats,
} from '#src/search/search.ts';
import type { SearchableSimWorld, SimCounterexample } from '#src/search/world.ts';
import { sumCheckCounts } from '#src/sim/check.ts';
import { resolveOutputFlags } from '../output-flags.ts';
import { KONTIKI_INVOCATION } from '../self.ts';
import {
  readChoiceFlag,
  readIntegerFlag,
  type ParsedFlags,
  quoteShellWord,
  readTextFlag,
  UsageError,
} from '../usage.ts';
import { readActorStories } from './actor-stories.ts';
import { BUILT_IN_CONSENSUS_CORE_NAME, parseConsensusCoreChoice } from './cores.ts';
import { compareSafeguards, formatSafeguardTable } from './exhaustive.ts';
import { readSavedSimulationCase } from './saved-case.ts';
import { runWithWatchdog, sendWatchdogHeartbeat } from './watchdog.ts';
import {
  loadActorsSimWorld,
  loadSimWorld,
  SIM_WORLD_NAMES,
  SIM_SEARCH_WORLDS,
  simWorldsSupporting,
  type CodeUnderTest,
} from './worlds.ts';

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
    meaning: 'processor time for --search; with --mutants for each mistake (default: 60)',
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
/** The exit code that a shell reports after Ctrl-C. */
const INTERRUPTED = 130;
/** The CPU time between two progress lines. */
const PROGRESS_SECONDS = 60;
const GRAPH_PROGRESS_SECONDS = 10;

type Write = (value: unknown) => Promise<void>;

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

/**
 * Runs `kontiki sim --search`. The exit code is 1 if a guarantee is violated or, with `--mutants`, if a planted bug is
 * not found.
 */
export async function simSearchCommand(flags: ParsedFlags): Promise<number> {
  refuseMixtures(flags);
  const code = codeOf(flags);
  const { replay, file } = flags.values;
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
  const { values } = flags;
  const seed = readIntegerFlag(flags, 'seed', 1, { min: 0, max: 2 ** 31 });
  const minutes = readIntegerFlag(flags, 'minutes', 1, { min: 1, max: 24 * 60 });
  const seconds = readIntegerFlag(flags, 'seconds', 60 * minutes, { min: 1, max: 24 * 3600 });
  const names = worldsOf(flags, code);
  const [out] = await resolveOutputFlags(flags, ['json']);
  const write: Write = async (value) => out?.write(`${JSON.stringify(value)}\n`);
  const print = out?.isStdout === true ? (): void => undefined : console.log;
  if (values['mutants'] === true) return huntMutants(names, { seed, seconds, print, write });
  const worlds = stories === undefined ? await loaded(names, code) : [loadActorsSimWorld(code, stories)];
  const isExhaustive = values['exhaustive'] === true;
  if (isExhaustive && worlds.every(({ small, graph }) => small === undefined && graph === undefined))
    throw new UsageError(
      `--exhaustive needs a world with small bounds, and ${names.join(', ')} has none; leave it out`,
    );
  const printProgress = values['quiet'] === true ? undefined : print;
  const limits = { seconds, usedSeconds: usedCpuSeconds, during: graphProgress(printProgress) };
  if (values['safeguards'] === true) {
    const onSearched = (one: SimWorldSearchStats): void => printProgress?.(lineOf(one));
    const { rows, isInterrupted } = await untilInterrupt(async (signal) => ({
      rows: await compareSafeguards(worlds[0]!, { ...limits, signal, onSearched }),
    }));
    print(formatSafeguardTable(rows).join('\n'));
    await write(rows);
    return isInterrupted ? INTERRUPTED : rows.every(({ cells }) => cells['all'] === 'holds') ? 0 : 1;
  }
  const { searched, finding, isShortest, isInterrupted } = await untilInterrupt((signal) =>
    isExhaustive
      ? searchSimWorldsExhaustively(worlds, { ...limits, signal, onSearched: (one) => print(lineOf(one)) })
      : searchSimWorldsByCoverage(worlds, { ...limits, seed, signal, between: progress(printProgress) }),
  );
  if (!isExhaustive) for (const one of searched) print(lineOf(one));
  const missed = isExhaustive ? [] : marksMissed(searched);
  if (finding !== undefined) {
    const world = worlds.find(({ name }) => name === finding.world)!;
    await write({ code, ...(await shrinkAndPrint(world, finding, { seconds, print, isShortest })) });
    print(
      out === undefined
        ? 'to save the case, add --json FILE'
        : `again: ${KONTIKI_INVOCATION} lab replay ${quoteShellWord(readTextFlag(flags, 'json', ''))}`,
    );
    return 1;
  }
  for (const mark of missed) print(`  never reached: ${mark}`);
  const ofStories = judgeSearchedStories(worlds, { isExhaustive, stories });
  if (values['quiet'] !== true) for (const line of describeCoverage(searched, ofStories)) print(line);
  const cut = searched.find(({ bounds }) => bounds?.isComplete === false);
  const unjudged = ofStories.find(({ outcome }) => outcome !== 'passed');
  if (isInterrupted) print('interrupted; no guarantee was broken so far');
  else if (cut !== undefined) print(`✘ not all states were visited; ${adviseOnCutSearch(cut)}`);
  else print(unjudged === undefined ? '✔ no guarantee was broken' : formatVerdict(unjudged)[0]!);
  await write({ seed, worlds: searched.map(figuresOf), marksMissed: missed });
  if (isInterrupted) return INTERRUPTED;
  if (cut !== undefined || (values['coverage'] === true && missed.length > 0)) return 1;
  return OUTCOME_EXIT_CODES[unjudged?.outcome ?? 'passed'];
}

/** Returns a verdict for each written story that was searched without a finding. Drawn stories get none. */
function judgeSearchedStories(
  worlds: readonly (SearchableSimWorld | ActorsSimWorld)[],
  { isExhaustive, stories }: { isExhaustive: boolean; stories: readonly ActorStory[] | undefined },
): LabVerdict[] {
  const tallies = worlds.flatMap((world) =>
    'tallies' in world && (isExhaustive || stories) ? [...world.tallies] : [],
  );
  return tallies.map(([story, tally]) => decideStoryVerdict(story, { tally, extent: 'the search' }, 0));
}

const describeCoverage = (searched: readonly SimWorldSearchStats[], verdicts: readonly LabVerdict[]): string[] => [
  ...wrapList(
    'accepted:',
    verdicts.flatMap(({ findings }) => findings.map(({ cause }) => cause)),
  ),
  ...formatCheckCounts(sumCheckCounts(verdicts.flatMap(({ checks }) => checks))),
  ...formatModels([...new Set(verdicts.flatMap(({ models }) => models))]),
  ...listChartCoverage(searched).flatMap(({ kind, taken, all, never }) =>
    wrapList(`transitions of ${kind}: ${taken} of ${all} taken; never:`, never.length === 0 ? ['none'] : never),
  ),
];

/** Runs a search. The first Ctrl-C stops it as if its time were up; a second Ctrl-C exits the process. */
async function untilInterrupt<T>(search: (signal: AbortSignal) => Promise<T>): Promise<T & { isInterrupted: boolean }> {
  const stop = new AbortController();
  const interrupt = (): void => stop.abort();
  process.once('SIGINT', interrupt);
  try {
    return { ...(await search(stop.signal)), isInterrupted: stop.signal.aborted };
  } finally {
    process.off('SIGINT', interrupt);
  }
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
  const random = given(OF_RANDOM_RUNS);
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
  // If no flag selects the code under test, any world is accepted. With such a flag the world must support it, which a
  // `WORLD/KIND` name never does.
  if (able.includes(name) || parts.length === 0) return [name];
  throw new UsageError(
    `--world is '${name}', which does not take this ${parts.join(' and ')}; choose ${able.join(' or ')}`,
  );
}

const loaded = (names: readonly string[], code: CodeUnderTest): Promise<SearchableSimWorld[]> =>
  Promise.all(names.map((name) => loadSimWorld(name, code)));

export function graphProgress(
  print: ((line: string) => void) | undefined,
): NonNullable<SimExhaustiveOptions['during']> {
  let nextSeconds = 0;
  let lastStates = Infinity;
  return async ({ states, waiting }) => {
    await setImmediate();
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

/** Shrinks and prints a failure that the simulator's search found. Returns the test case to save. */
async function shrinkAndPrint(
  world: SearchableSimWorld,
  found: SimCounterexample,
  { seconds, print, isShortest }: { seconds: number; print: (line: string) => void; isShortest: boolean | undefined },
): Promise<SimCounterexample> {
  print(`found after ${found.steps.length} steps: ${found.broken.message.split('\n')[0]}`);
  const endSeconds = usedCpuSeconds() + Math.min(SHRINK_SECONDS_MAX, Math.max(SHRINK_SECONDS_MIN, seconds));
  const smaller = await shrinkSimCounterexample(
    world,
    found,
    () => isShortest === true || usedCpuSeconds() > endSeconds,
  );
  if (smaller === undefined) print('✘ the same steps do not break it again: the code under test is not deterministic');
  else print((await describeSimCase(world, smaller)).lines.join('\n'));
  return smaller ?? found;
}

/** Reads a saved case. Flags replace parts of its code under test, so that a fix can be tried. Faults: UsageError. */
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

/**
 * Plants each known bug in turn, and searches for it in the simulated worlds in which it can be planted. A bug counts as
 * found only if both the steps that found it and the same search pass without it.
 */
async function huntMutants(
  names: readonly string[],
  { seed, seconds, print, write }: { seed: number; seconds: number; print: (line: string) => void; write: Write },
): Promise<number> {
  const search = async (worlds: SearchableSimWorld[], limit: number): Promise<SimCounterexample | undefined> => {
    const options = { seed, seconds: limit, usedSeconds: usedCpuSeconds, between: () => setImmediate() };
    // The mistakes of a world with a graph are all within reach of its small setups.
    const isExhaustive = worlds.every(({ graph }) => graph !== undefined);
    return (await (isExhaustive ? searchSimWorldsExhaustively : searchSimWorldsByCoverage)(worlds, options)).finding;
  };
  /** For each list of worlds, the seconds for which the search has passed without a planted bug. */
  const passedSeconds = new Map<string, number>();
  const failureWithoutBug = async (worlds: string[], finding: SimCounterexample, took: number) => {
    const { broken } = await describeSimCase(await SIM_SEARCH_WORLDS[finding.world]!.load({}), finding);
    if (broken !== undefined || took <= (passedSeconds.get(worlds.join()) ?? 0)) return broken;
    // Twice the time covers the same steps, although processor times vary.
    const other = await search(await loaded(worlds, {}), Math.min(seconds, 2 * took));
    if (other === undefined) passedSeconds.set(worlds.join(), took);
    return other?.broken;
  };
  const table = [];
  for (const mutation of mutationsOf(names)) {
    const able = simWorldsSupporting({ mutation }).filter((name) => names.includes(name));
    const worlds = await loaded(able, { mutation });
    const beganSeconds = usedCpuSeconds();
    const finding = await search(worlds, seconds);
    const took = usedCpuSeconds() - beganSeconds;
    const plain = finding && (await failureWithoutBug(able, finding, took));
    const found = finding !== undefined && plain === undefined;
    const what = plain ? `fails without the mistake: ${plain.message}` : (finding?.broken.message ?? 'not found');
    table.push({ mutation, found, seconds: took, world: finding?.world, violation: what });
    print(
      `${found ? '✔' : '✘'} ${mutation.padEnd(34)} ${took.toFixed(1).padStart(6)} s  ${(finding?.world ?? '').padEnd(10)} ${what.split('\n')[0]!.slice(0, 90)}`,
    );
  }
  const foundCount = table.filter(({ found }) => found).length;
  print(`${foundCount} of ${table.length} mutants found`);
  await write(table);
  return foundCount < table.length ? 1 : 0;
}
