/**
 * A simulation of Raft alone (`--world core`): the real state machines ("cores") of 3 to 7 members, without the
 * replica, log files and store. Each message, timer and completed write is a separate step, so the search can produce
 * any ordering of them.
 * Read next: setup.ts (conditions and steps), member.ts (a core and its disk), history.ts, healing.ts and late-reads.ts
 * (the checks), walk.ts and sketch.ts (search guidance), branching.ts (exhaustive search).
 */
import { COMPLETES_MARKS, RAFT_MARKS } from '#src/consensus/raft/marks.ts';
import type { SearchableSimWorld } from '../../world.ts';
import { buildRaftSimMemberBlueprints, type RaftCodeUnderTest } from './blueprints.ts';
import { initialRaftSimState } from './branching.ts';
import type { RaftSimMemberBlueprint } from './member.ts';
import { RaftCoreSimRun } from './run.ts';
import {
  describeRaftSimSetup,
  randomRaftSimSetup,
  simplerRaftSimSetups,
  type RaftSimSetup,
  type RaftSimStep,
  type RaftSimFeature,
} from './setup.ts';
import { RAFT_SIM_TRACE_LEGEND } from './words.ts';

const small = (voters: number, termMax: number, entriesMax: number, ...features: RaftSimFeature[]): RaftSimSetup => ({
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
const SMALL: readonly RaftSimSetup[] = [
  small(3, 2, 2),
  small(2, 3, 3, 'no pre-vote', 'missing'),
  small(2, 2, 3, 'no pre-vote', 'proposals', 'crashes', 'slow disks'),
  small(2, 3, 2, 'no pre-vote', 'a lost write'),
  small(3, 2, 2, 'no pre-vote', 'crashes'),
  small(3, 3, 2, 'no pre-vote'),
];

export function createRaftCoreSimWorld(code: RaftCodeUnderTest = {}): SearchableSimWorld<RaftSimSetup, RaftSimStep> {
  let built: { setup: RaftSimSetup; mark: unknown; blueprints: RaftSimMemberBlueprint[] } | undefined;
  return {
    name: 'core',
    marks: [...RAFT_MARKS, ...COMPLETES_MARKS],
    stepsPerSetup: 100_000,
    effortFor: ({ effort = 1 }) => effort,
    drawSetup: randomRaftSimSetup,
    describe: describeRaftSimSetup,
    legend: RAFT_SIM_TRACE_LEGEND,
    simpler: simplerRaftSimSetups,
    begin(setup, mark) {
      if (built?.setup !== setup || built.mark !== mark)
        built = { setup, mark, blueprints: buildRaftSimMemberBlueprints(setup, code, mark) };
      return new RaftCoreSimRun(setupInForce(setup, code), built.blueprints);
    },
    small: {
      setups: SMALL,
      begin: (setup, mark) => initialRaftSimState(setup, buildRaftSimMemberBlueprints(setup, code, mark)),
    },
  };
}

/**
 * Drops the feature `missing` if the user's rules replace `completes`. Otherwise the run would demand a leader in
 * situations that only the built-in form of that rule resolves. The checks excuse the members in `older` for known faults,
 * so a core without those is not listed there.
 */
function setupInForce(setup: RaftSimSetup, { rules, isOlderCheckedInFull }: RaftCodeUnderTest): RaftSimSetup {
  return {
    ...setup,
    ...(rules?.completes !== undefined && { features: setup.features.filter((feature) => feature !== 'missing') }),
    ...(isOlderCheckedInFull === true && { older: [] }),
  };
}
