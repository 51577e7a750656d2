/**
 * Anonymous programs with a planted bug, for course exercises: `program-7-B` is the second program of seed 7.
 * Experiments list them under `mutations`, and only the code that executes a run learns which bug each has.
 */
import type { ExperimentRun } from '#src/lab/measurement/experiment.ts';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { createPrng } from '#src/sim/random.ts';

/** The planted bugs, each of which a few dozen seeds are enough to find. The first entry is a correct program. */
export const COURSE_PLANTED_BUGS: readonly { text: string; mutation?: ReplicaPlantedBug }[] = [
  { text: 'none: the program is correct' },
  { text: 'a vote is sent before it is on disk', mutation: 'vote-not-durable' },
  { text: 'a candidate gets votes although its log is shorter', mutation: 'vote-for-shorter-log' },
  { text: 'entries are acknowledged before they are on disk', mutation: 'ack-before-sync' },
  { text: 'a leader answers reads without asking the others', mutation: 'read-without-quorum' },
  { text: 'a write that a client sends again is carried out twice', mutation: 'no-dedup' },
  { text: 'a heartbeat commits entries that the member does not have', mutation: 'unclamped-heartbeat-commit' },
];

export const COURSE_PROGRAM_LETTERS = ['A', 'B', 'C', 'D', 'E'] as const;
const NAME = /^program-(\d+)-([A-E])$/;

export const courseProgramName = (seed: number, letter: string): string => `program-${seed}-${letter}`;
export const isCourseProgramName = (name: string): boolean => NAME.test(name);

/**
 * Returns the index in `COURSE_PLANTED_BUGS` of a program's planted bug. One or two programs of each seed are correct,
 * and no two have the same bug.
 */
export function plantedBugIndexOf(seed: number, letter: string): number {
  const prng = createPrng(seed, 'course/programs');
  const wrong = COURSE_PLANTED_BUGS.map((_, i) => i).slice(1);
  const chosen = Array.from(
    { length: COURSE_PROGRAM_LETTERS.length - 1 },
    () => wrong.splice(prng.below(wrong.length), 1)[0] ?? 0,
  );
  const programs = prng.chance(0.5) ? [0, ...chosen] : [0, 0, ...chosen.slice(1)];
  const order = COURSE_PROGRAM_LETTERS.map(() => programs.splice(prng.below(programs.length), 1)[0] ?? 0);
  return order[COURSE_PROGRAM_LETTERS.findIndex((one) => one === letter)] ?? 0;
}

/** Returns the run with each anonymous program replaced by its planted bug. */
export function resolvePlantedBugs(run: ExperimentRun): ExperimentRun {
  const { variant } = run;
  if (!variant.mutations.some(isCourseProgramName)) return run;
  const mutations = variant.mutations.flatMap((name) => {
    const [, seed, letter = ''] = NAME.exec(name) ?? [];
    if (seed === undefined) return [name];
    return COURSE_PLANTED_BUGS[plantedBugIndexOf(Number(seed), letter)]?.mutation ?? [];
  });
  return { ...run, variant: { ...variant, mutations } };
}
