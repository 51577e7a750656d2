/**
 * Runs the model checker (src/search/model-checker/) on a story, a scripted scenario of API writes and allowed faults.
 * It runs the story to its end in many orders and visits all states (levels.ts), or samples random orders.
 */
import { isKontikiError } from '#src/base/errors.ts';
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import type { StoryOutcome } from '#src/lab/story/verdict.ts';
import { wrapList } from '#src/lab/verdict/text.ts';
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import { type ActorStory, describeActorStory, storyNodeName } from '#src/search/model-checker/story.ts';
import { playDeviations } from '#src/search/model-checker/whole-runs/play.ts';
import type { ActorsSimWorld } from '#src/search/model-checker/world.ts';
import { describeSimCase, shrinkSimCounterexample } from '#src/search/finding.ts';
import { listStoryParts } from '#src/search/model-checker/story-parts.ts';
import { GRAPH_STATES_MAX } from '#src/search/graph.ts';
import { searchSimWorldsByCoverage, type SimExhaustiveOptions, type SimWorldSearchStats } from '#src/search/search.ts';
import type { SearchableSimWorld, SimCounterexample, SimGraphCoverage } from '#src/search/world.ts';
import { manifestsOfStory } from '#src/sim/story/steps.ts';
import type { EntryWitness } from './entries.ts';
import { concludeEntries, entriesOf } from './entry-outcome.ts';
import { describeCauses } from './entry-text.ts';
import { describeExtent, whyFaultsWereMissed, whyTooShallow } from './extent.ts';
import {
  type ExplainedFinding,
  type LevelOptions,
  searchByLevels,
  type SearchDepth,
  type SearchedLevels,
  USUAL_DEVIATIONS,
} from './levels.ts';

const SHRINK_SECONDS = 10;
/** How a story is refused that lacks an object which its steps, its invariants or its reconciler need. */
const PART_REFUSALS = ['SIM_STORY', 'LAB_INVARIANT', 'SIM_RECONCILER_UNJUDGED'];
const DEVIATION_LEGEND =
  'a deviation is a fault, an early step of the user, another node for a Pod, or a slow component';
/** A reconciler that sleeps takes none of our processor time. The wait for it grows with the machine's load, so its limit is wide. */
const WAIT_MS_PER_SECOND = 5000;

export interface StorySearchOptions extends SimExhaustiveOptions, Pick<LevelOptions, 'depth' | 'playsFaultsFirst'> {
  /** With a seed, the states are sampled. */
  readonly seed?: number | undefined;
  /** Saves a counterexample, and returns the command that replays it. */
  readonly save: (cause: string, counterexample: object) => Promise<string>;
}

/** `world` has this one story. @throws SIM_STORY, LAB_INVARIANT, LAB_LIFECYCLE. */
export async function searchStory(
  world: ActorsSimWorld,
  story: ActorStory,
  options: StorySearchOptions,
): Promise<StoryOutcome> {
  const { seed, signal } = options;
  const outcome = await (seed === undefined
    ? searchLevels(world, story, options)
    : sampleStory(world, story, { ...options, seed }));
  return {
    ...outcome,
    tally: world.tallies.get(story)!,
    extent: `${outcome.extent}${describeActorStory({ ...story, name: '', waive: [] })}`,
    ...(signal?.aborted === true && { doubts: ['it was interrupted'] }),
  };
}

type SearchOutcome = Omit<StoryOutcome, 'tally'>;

export async function beginTimedSearch(world: ActorsSimWorld, story: ActorStory, options: SimExhaustiveOptions) {
  const { seconds, usedSeconds, signal } = options;
  const beganSeconds = usedSeconds();
  const isUsedUp = (share = 1): boolean => usedSeconds() >= beganSeconds + share * seconds || signal?.aborted === true;
  const model = await world.graph.begin(story, () => undefined, isUsedUp);
  const isOver = (share = 1): boolean =>
    isUsedUp(share) || model.reconcilerWaitMs >= share * seconds * WAIT_MS_PER_SECOND;
  return { model, isOver };
}

async function searchLevels(
  world: ActorsSimWorld,
  story: ActorStory,
  options: StorySearchOptions,
): Promise<SearchOutcome> {
  const { depth } = options;
  const { model, isOver } = await beginTimedSearch(world, story, options);
  // A finding of the usual calm run needs no other placement, and is told below.
  if (canSpareService(story) && (await playDeviations(model, [], { isOver })).is === 'passed') {
    const elsewhere = await searchOtherPlacements(world, story, options);
    if (elsewhere !== undefined) return elsewhere;
  }
  const entries = story.reconciler && entriesOf(story, options);
  const searched = await searchByLevels(model, { ...options, isOver, entries });
  const { nodeChoice } = model.tally;
  if (searched.finding === undefined && nodeChoice.isSkipped && nodeChoice.isRead && story.triesEveryNode !== true) {
    // An invariant has turned out to read the Pods' nodes, and all Pods were put on one.
    nodeChoice.isSkipped = false;
    model.tally.resetCounts();
    return await searchLevels(world, { ...story, triesEveryNode: true }, options);
  }
  const extent = describeExtent(searched);
  if (entries !== undefined) {
    const replayOf = ({ steps }: EntryWitness) => Promise.resolve({ saved: { world: world.name, steps }, lines: [] });
    const found = await concludeEntries(searched, entries, { model, save: options.save, replayOf });
    const outcome = { extent, ...found, doubts: found.doubts ?? [whyTooShallow(searched, depth) ?? []].flat() };
    return isCutShort(searched, depth) ? await searchParts(world, story, outcome, options) : outcome;
  }
  if (searched.finding === undefined) {
    const doubt = whyTooShallow(searched, depth) ?? whyFaultsWereMissed(searched, model.tally);
    const charts = listChartCoverage([{ graph: model.coverage() }]).map(
      ({ kind, taken, all }) => `${kind} ${taken} of ${all}`,
    );
    const outcome = {
      extent,
      doubts: doubt === undefined ? [] : [doubt],
      notes: doubt === undefined && searched.graph?.isComplete !== true ? [DEVIATION_LEGEND] : [],
      details: wrapList('transitions taken:', charts),
    };
    return isCutShort(searched, depth) ? await searchParts(world, story, outcome, options) : outcome;
  }
  return { extent, ...(await tellFinding(world, story, searched.finding, options)) };
}

/** Whether the search would pass without having played all runs with two deviations. */
const isCutShort = ({ runs, graph, finding }: SearchedLevels, depth: SearchDepth): boolean =>
  (depth === 'usual' || depth === 'time') && runs.level === 1 && graph?.isComplete !== true && finding === undefined;

/** Gives each part the time of a whole story. So a pass does not depend on the size of the other parts. */
async function searchParts(
  world: ActorsSimWorld,
  story: ActorStory,
  whole: SearchOutcome,
  options: StorySearchOptions,
): Promise<SearchOutcome> {
  const findings = [...(whole.findings ?? [])];
  const isNew = ({ cause }: LabFinding): boolean => !findings.some((one) => one.cause === cause);
  const searched: string[] = [];
  for (const { title, story: part } of listStoryParts(story)) {
    if (options.signal?.aborted === true || (story.reconciler === undefined && findings.length > 0)) break;
    // The whole story has had all runs with one deviation. A part that fails in those needs what was left out.
    const control = await searchLevels(world, part, { ...options, depth: 1, save: () => Promise.resolve('') }).catch(
      (error: unknown) =>
        PART_REFUSALS.some((code) => isKontikiError(error, code)) ? undefined : Promise.reject(error as Error),
    );
    if (control === undefined || control.findings?.some(isNew) === true) continue;
    const own = await searchLevels(world, part, { ...options, depth: USUAL_DEVIATIONS });
    const found = (own.findings ?? []).filter(isNew);
    findings.push(...found.map((one) => ({ ...one, lines: [`in the story with ${title}:`, ...(one.lines ?? [])] })));
    if (own.findings?.length || !own.doubts?.length) searched.push(title);
  }
  const notes = [...(whole.notes ?? []), ...wrapList('two deviations were also tried with:', searched)];
  return { ...whole, findings, notes };
}

async function tellFinding(
  world: ActorsSimWorld,
  story: ActorStory,
  { steps, broken, causes }: ExplainedFinding,
  options: StorySearchOptions,
): Promise<Omit<SearchOutcome, 'extent'>> {
  const found = { world: world.name, setup: story, steps, broken };
  const told = await tellCounterexample(world, found);
  const lines = [describeCauses(causes), ...(told.lines ?? []).slice(1)];
  return {
    findings: [{ ...told, lines, again: await options.save(told.cause, found) }],
    verbs: new Set(steps.map((step) => step.do)),
    doubts: doubtsAfter(told, story),
  };
}

const canSpareService = (story: ActorStory): boolean =>
  story.reconciler === undefined &&
  story.steps.some((step) => step.do === 'drain' || step.do === 'lose') &&
  manifestsOfStory(story).some(({ kind }) => kind === 'Service');

/** The setup is placed once, and a Service must not pass a drain only because its Pod was on another node. Undefined if all pass. */
async function searchOtherPlacements(
  world: ActorsSimWorld,
  story: ActorStory,
  options: StorySearchOptions,
): Promise<SearchOutcome | undefined> {
  for (let at = 1; at < story.nodes; at += 1) {
    const placed = { ...story, firstNode: storyNodeName(at) };
    const { model, isOver } = await beginTimedSearch(world, placed, options);
    const end = await playDeviations(model, [], { isOver });
    const extent = `the calm run with ${placed.firstNode} filled first`;
    if (end.is === 'stopped') return { extent, doubts: [`time ran out in ${extent}; give more --seconds`] };
    if (end.is === 'broken') {
      const finding = { ...end.finding, causes: [`the scheduler fills ${placed.firstNode} first`] };
      return { extent, ...(await tellFinding(world, placed, finding, options)) };
    }
  }
  return undefined;
}

async function sampleStory(
  world: ActorsSimWorld,
  story: ActorStory,
  options: StorySearchOptions & { seed: number },
): Promise<SearchOutcome> {
  const { usedSeconds, during } = options;
  const between = async () => during?.({ states: 0, waiting: 0 });
  const { searched, finding } = await searchSimWorldsByCoverage([world], { ...options, between });
  const extent = `a sample of ${searched[0]!.coverage.states.toLocaleString('en-US')} states`;
  if (finding === undefined) return { extent };
  const endSeconds = usedSeconds() + SHRINK_SECONDS;
  const smaller = (await shrinkSimCounterexample(world, finding, () => usedSeconds() > endSeconds)) ?? finding;
  const told = await tellCounterexample(world, smaller);
  return {
    extent,
    findings: [{ ...told, again: await options.save(told.cause, smaller) }],
    doubts: doubtsAfter(told, story),
  };
}

/** Runs go on past an accepted cause, except past endless work. */
const doubtsAfter = ({ cause = '' }: { cause?: string }, { accept = [] }: ActorStory): string[] =>
  matchesAnyWildcard(accept, cause) ? [`the search cannot go on after '${cause}'`] : [];

export async function tellCounterexample(world: SearchableSimWorld, found: SimCounterexample): Promise<LabFinding> {
  const { rule, cause = rule } = found.broken;
  const { lines, broken } = await describeSimCase(world, found);
  // The search keeps no events, so only the replay can say what goes wrong in a cycle.
  const { message } = broken?.rule === rule ? broken : found.broken;
  return { cause, message: `${rule}: ${message}`, lines: lines.slice(0, -1) };
}

export function adviseOnCutSearch({ graph, coverage }: SimWorldSearchStats): string {
  if (graph !== undefined && graph.cutOff > 0) return `maxPods has cut off ${graph.cutOff}: raise it`;
  return graph !== undefined && coverage.states >= GRAPH_STATES_MAX
    ? "allow fewer faults, or take a sample with 'lab run --sample'"
    : 'give more --seconds';
}

/** For each state chart, how many transitions these searches have taken together, and which they never have. */
export function listChartCoverage(searched: readonly { graph?: SimGraphCoverage }[]) {
  const charts = Map.groupBy(
    searched.flatMap(({ graph }) => Object.entries(graph?.charts ?? {})),
    ([kind]) => kind,
  );
  return [...charts].map(([kind, same]) => {
    const taken = new Set(same.flatMap(([, chart]) => chart.taken));
    const never = [...new Set(same.flatMap(([, chart]) => chart.neverTaken)).difference(taken)];
    return { kind, taken: taken.size, all: taken.size + never.length, never };
  });
}
