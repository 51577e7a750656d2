/**
 * The `core` world: the real Raft cores of 3 to 7 members, without the replica, log files and store. Each message,
 * timer and completed write is a separate step, so the search can produce any ordering of them.
 * Read next: setup.ts (conditions and steps), member.ts (a core and its disk), history.ts, healing.ts and late-reads.ts
 * (the checks), walk.ts and sketch.ts (search guidance), branching.ts (exhaustive search).
 */
import { COMPLETES_MARKS, RAFT_MARKS } from '#src/consensus/raft/marks.ts';
import type { SearchWorld } from '../world.ts';
import { buildMemberBlueprints, type RaftCodeUnderTest } from './blueprints.ts';
import { initialCoreSearchState } from './branching.ts';
import type { CoreMemberBlueprint } from './member.ts';
import { CoreSearchRun } from './run.ts';
import {
  describeCoreSetup,
  drawCoreSetup,
  simplerCoreSetups,
  type CoreSetup,
  type CoreStep,
  type CoreSearchFeature,
} from './setup.ts';
import { CORE_TRACE_LEGEND } from './words.ts';

const small = (voters: number, termMax: number, entriesMax: number, ...features: CoreSearchFeature[]): CoreSetup => ({
  voters,
  learners: 0,
  joiners: 0,
  older: [],
  features,
  termMax,
  entriesMax,
  crashesMax: 1,
});

/**
 * The setups for the exhaustive search. Their bounds include the first term and the first entry, with which every
 * member starts.
 */
const SMALL: readonly CoreSetup[] = [
  small(3, 2, 2),
  small(2, 3, 3, 'no pre-vote', 'missing'),
  small(2, 2, 3, 'no pre-vote', 'proposals', 'crashes', 'slow disks'),
  small(2, 3, 2, 'no pre-vote', 'a lost write'),
  small(3, 2, 2, 'no pre-vote', 'crashes'),
  small(3, 3, 2, 'no pre-vote'),
];

export function createCoreSearchWorld(code: RaftCodeUnderTest = {}): SearchWorld<CoreSetup, CoreStep> {
  let built: { setup: CoreSetup; mark: unknown; blueprints: CoreMemberBlueprint[] } | undefined;
  return {
    name: 'core',
    marks: [...RAFT_MARKS, ...COMPLETES_MARKS],
    stepsPerSetup: 100_000,
    effortFor: ({ effort = 1 }) => effort,
    drawSetup: drawCoreSetup,
    describe: describeCoreSetup,
    legend: CORE_TRACE_LEGEND,
    simpler: simplerCoreSetups,
    begin(setup, mark) {
      if (built?.setup !== setup || built.mark !== mark)
        built = { setup, mark, blueprints: buildMemberBlueprints(setup, code, mark) };
      return new CoreSearchRun(setup, built.blueprints);
    },
    small: {
      setups: SMALL,
      begin: (setup, mark) => initialCoreSearchState(setup, buildMemberBlueprints(setup, code, mark)),
    },
  };
}
