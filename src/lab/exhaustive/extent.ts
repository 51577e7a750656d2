/**
 * Describes how many runs or states the model checker has covered, and what to do if that is too few for a pass. Pure.
 */
import type { StoryTally } from '#src/search/model-checker/tally.ts';
import type { WholeRuns } from '#src/search/model-checker/whole-runs/whole-runs.ts';
import { GRAPH_STATES_MAX } from '#src/search/graph.ts';
import type { SearchDepth, SearchedLevels } from './levels.ts';

const NUMBERS = ['no', 'one', 'two', 'three', 'four', 'five'];
const counted = (count: number, unit: string): string =>
  `${count.toLocaleString('en-US')} ${unit}${count === 1 ? '' : 's'}`;
const deviations = (count: number): string => `${NUMBERS[count] ?? count} deviation${count === 1 ? '' : 's'}`;
const describeRuns = ({ runCount, missedCount, level }: WholeRuns): string =>
  `${missedCount === 0 ? 'all ' : ''}${counted(runCount, 'run')} with up to ${deviations(level)}`;
const describeStates = ({ states, isReduced }: NonNullable<SearchedLevels['graph']>): string =>
  `${states.toLocaleString('en-US')} states${isReduced ? ' of the reduced graph' : ''}`;

export function describeExtent({ runs, graph }: SearchedLevels): string {
  if (graph?.isComplete === true) return `all ${describeStates(graph)}`;
  const { furtherRunCount, level } = runs;
  const cut = ` (time ran out after ${counted(furtherRunCount, 'run')} with ${deviations(level + 1)})`;
  return `${describeRuns(runs)}${furtherRunCount > 0 ? cut : ''}`;
}

/** Returns undefined if the search has gone far enough. Every kind of story must take each flag that this names. */
export function whyTooShallow({ runs, graph }: SearchedLevels, depth: SearchDepth): string | undefined {
  if (graph?.isComplete === true) return undefined;
  if (runs.level < 0) return 'time ran out in the calm run; give more --seconds';
  if (runs.level === 0)
    return `the calm run has no finding, but time ran out after ${counted(runs.furtherRunCount, 'run')} with one deviation, with ${runs.waitingCount} left; give more --seconds`;
  const instead = `--deviations ${runs.level} asks only for ${describeRuns(runs)}, which have no finding`;
  if (typeof depth === 'number' && runs.level < depth)
    return runs.isFull
      ? `the runs with ${deviations(runs.level + 1)} do not fit into memory. ${instead}`
      : `time ran out in the runs with ${deviations(runs.level + 1)}; give more --seconds. ${instead}`;
  if (depth !== 'all') return undefined;
  if (graph === undefined) return `the full search was asked for, and has not run. ${instead}`;
  const more = graph.states >= GRAPH_STATES_MAX ? 'allow fewer faults' : 'give more --seconds';
  const advice = graph.cutOff > 0 ? `maxPods has cut off ${graph.cutOff}: raise it` : more;
  return `only ${describeStates(graph)} were visited by the full search; ${advice}. ${instead}`;
}

/** Each fault is a deviation. So one that the file allows three times may be possible, although these runs have had it twice. */
export function whyFaultsWereMissed({ runs, graph }: SearchedLevels, tally: StoryTally): string | undefined {
  const missed = tally.missedFaults().find(({ most }) => most >= runs.level);
  if (missed === undefined || graph?.isComplete === true) return undefined;
  return `no run has had the ${missed.name} more than ${counted(missed.most, 'time')}; lower it in 'faults', or give more --deviations and --seconds`;
}
