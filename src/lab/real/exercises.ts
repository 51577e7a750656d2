/**
 * The exercises of `kontiki lab course`, in order. Each has a task, a starter file, and a grader that runs the submission
 * with faults drawn from a seed, so that a solution cannot target known faults.
 */
import { resolve } from 'node:path';
import { readYamlFile } from '#src/host/user-files.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { ExperimentCampaign } from '#src/lab/measurement/campaign.ts';
import {
  disqualifyingOutcome,
  formatMeasurement,
  meanIntervalOfMeasure,
  measuredOutcomesOf,
  pairedDifference,
  significantDirection,
} from '#src/lab/measurement/results.ts';
import { createPrng } from '#src/sim/random.ts';
import { parseExperimentText } from './file.ts';
import {
  COURSE_PROGRAM_LETTERS,
  courseProgramName,
  COURSE_PLANTED_BUGS,
  plantedBugIndexOf,
} from '#src/lab/simulated/course-programs.ts';
import { runCampaignOnWorkers } from './simulation/workers.ts';

export interface ExerciseCheckResult {
  passed: boolean;
  /** One or two sentences of feedback for the student. */
  text: string;
}

export interface CourseExercise {
  name: string;
  title: string;
  /** The file name of the submission, also within a folder of submissions. */
  file: string;
  /** The file extensions of submissions in other programming languages. */
  otherEndings?: readonly string[];
  task: string;
  /** Returns the initial content of `file` and of any supporting files, by path. */
  starter: (seed: number) => Record<string, string>;
  judge: (path: string, seed: number) => Promise<ExerciseCheckResult[]>;
}

const elections: CourseExercise = {
  name: 'elections',
  title: 'a new leader sooner, and no needless elections',
  file: 'elections.ts',
  task: `When a leader is lost, its followers wait before one of them stands for election. Who waits long leaves the group without a leader;
who waits briefly unseats leaders that are merely slow. Change the rule in elections.ts so that
  1. a correct group stays correct,
  2. a new leader is there sooner than with the given rules,
  3. no leader is replaced while all members run, though links are slow for a while.
The given rules meet 1 and 3 already, so those earn points only together with 2.
The delays and the faults are drawn from a seed that you do not know.`,
  starter: () => ({
    'elections.ts': `/** Each rule is a function of the member that asks. All of them, with today's: src/consensus/raft/rules.ts. */
export default {
  /** Ticks of silence before this member stands for election. */
  electionWait: ({ electionTicks, randomBelow }) => electionTicks + randomBelow(electionTicks),
};
`,
  }),
  async judge(path, seed) {
    const prng = createPrng(seed, 'course/elections');
    const members = prng.chance(0.5) ? 3 : 5;
    const delayMs = 1 + prng.below(6);
    const world = `
members: ${members}
network: { delay: { longTailed: [${delayMs}ms, ${5 * delayMs}ms] } }
load: { writesPerSecond: 20 }
variants: [{ name: given }, { name: yours, rules: ${JSON.stringify(resolve(path))} }]`;
    const lossy = await played(
      `${world}\nfaults: [{ every: 2s, power: leader, for: 1s }]\nduration: 20s\nseeds: { first: ${seed}, count: 12 }\nsafety: { first: ${seed}, seeds: 4, members: drawn }`,
    );
    const failed = disqualifyingOutcome(lossy, 'yours');
    if (failed !== undefined)
      return [
        { passed: false, text: `Your rules do not work: ${failed.ending}, ${failed.why[0] ?? 'nobody led'}` },
        { passed: false, text: 'So the time until there is a new leader was not measured.' },
        { passed: false, text: 'Nor was the time without faults.' },
      ];
    const [own, given] = ['yours', 'given'].map((name) =>
      formatMeasurement(meanIntervalOfMeasure(measuredOutcomesOf(lossy, name), 'failoverMs').mean),
    );
    const isSooner =
      significantDirection(pairedDifference(lossy, { first: 'given', second: 'yours', measure: 'failoverMs' })) ===
      'less';
    const times = `A new leader is there after ${own} ms on average, with the given rules after ${given} ms`;
    if (!isSooner)
      return [
        { passed: false, text: `${times}: that is not sooner, or not clearly.` },
        { passed: false, text: 'Your group stays correct, which counts once a new leader is there sooner.' },
        { passed: false, text: 'Slow links are tried once a new leader is there sooner.' },
      ];
    const calm = await played(
      `${world}\nfaults: [{ every: 3s, slow-link: any, by: ${20 * delayMs}ms, for: 1s }]\nduration: 20s\nseeds: { first: ${seed}, count: 6 }\nsafety: { seeds: 0 }`,
    );
    const elected = (name: string): number =>
      measuredOutcomesOf(calm, name).reduce((sum, { values }) => sum + (values['elections'] ?? 0), 0);
    const isCalm = elected('yours') <= elected('given');
    return [
      { passed: true, text: 'Your group stays correct under random faults.' },
      { passed: true, text: `${times}.` },
      {
        passed: isCalm,
        text: isCalm
          ? 'While all members ran, slow links cost no leader more than with the given rules.'
          : `While all members ran, there were ${elected('yours')} elections in 120 s, with the given rules ${elected('given')}: your members take slow messages for a lost leader.`,
      },
    ];
  },
};

async function played(text: string): Promise<ExperimentCampaign> {
  const campaign = new ExperimentCampaign(parseExperimentText('course.yaml', text));
  await runCampaignOnWorkers(campaign);
  return campaign;
}

const programs: CourseExercise = {
  name: 'programs',
  title: 'which program is wrong, and why',
  file: 'programs.yaml',
  task: `Programs A to ${COURSE_PROGRAM_LETTERS.at(-1)} are copies of one store that is replicated with Raft. Some have a mistake. Find out which, and what is wrong:
'kontiki lab run try-programs.yaml' plays them under the faults that you plan there, and
'kontiki lab trace try-programs.yaml --variant B --seed 3' shows each message of a run. Write the number of the mistake beside each
program in programs.yaml, 0 for none:
${COURSE_PLANTED_BUGS.map(({ text }, i) => `  ${i}  ${text}`).join('\n')}`,
  starter: (seed) => ({
    'programs.yaml': `# 0: it is correct; else the number of its mistake.\n${COURSE_PROGRAM_LETTERS.map((letter) => `${letter}: \n`).join('')}`,
    'try-programs.yaml': `# What happens to the programs is yours to plan: 'kontiki lab init' lists all faults.
members: 3
load: { writesPerSecond: 50, readsPerSecond: 50, keys: 2 }
duration: 5s
faults:
  - { every: 2s, isolate: leader, for: 1s }
variants:
${COURSE_PROGRAM_LETTERS.map((letter) => `  - { name: ${letter}, mutations: [${courseProgramName(seed, letter)}] }`).join('\n')}
seeds: 10
# Random faults come first. More seeds find more.
safety: { profile: hostile, seeds: 20, members: drawn }
`,
  }),
  async judge(path, seed) {
    let given: Record<string, unknown>;
    try {
      given = (readYamlFile(path).document.toJS() ?? {}) as Record<string, unknown>;
    } catch (error) {
      return COURSE_PROGRAM_LETTERS.map(() => ({
        passed: false,
        text: `The file cannot be read: ${errorMessageOf(error).split('\n')[0]}`,
      }));
    }
    return COURSE_PROGRAM_LETTERS.map((letter): ExerciseCheckResult => {
      const answer = given[letter];
      const right = plantedBugIndexOf(seed, letter);
      if (typeof answer !== 'number' || COURSE_PLANTED_BUGS[answer] === undefined)
        return {
          passed: false,
          text: `${letter}: no answer; write a number from 0 to ${COURSE_PLANTED_BUGS.length - 1}.`,
        };
      if (answer === right) return { passed: true, text: `${letter}: right.` };
      if (answer === 0)
        return { passed: false, text: `${letter}: it has a mistake. More seeds, or other faults, show it.` };
      return {
        passed: false,
        text:
          right === 0
            ? `${letter}: it is correct. Which run showed the opposite?`
            : `${letter}: it has a mistake, but another. What does the trace show right before the verdict?`,
      };
    });
  },
};

/**
 * The fault scenarios that a submitted protocol must survive, in order. Only the first failure is reported, since later
 * scenarios would repeat it.
 */
const TRIALS: readonly { what: string; world: string; isUnder?: string }[] = [
  { what: 'nothing fails', world: 'duration: 3s' },
  { what: 'the leader dies again and again', world: 'duration: 12s\nfaults: [{ every: 3s, kill: leader }]' },
  {
    what: 'the power goes, and what was not yet on a disk is lost',
    world: 'duration: 12s\nfaults: [{ every: 3s, power: all, for: 200ms }, { every: 4s, power: any }]',
  },
  {
    what: 'members are cut off, and messages are lost',
    world:
      'duration: 16s\nfaults: [{ every: 4s, isolate: leader, for: 2s }, { every: 4s, bridge: any, for: 1s }, { every: 5s, lossy-link: any, loss: 0.3 }]',
  },
  { what: 'everything happens at once', world: 'duration: 1s', isUnder: 'hostile' },
];

const raft: CourseExercise = {
  name: 'raft',
  title: 'a Raft of your own',
  file: 'raft.ts',
  otherEndings: ['.py'],
  task: `Write Raft, or another protocol that decides in which order commands happen, in raft.ts or raft.py. Disk, links, clock, clients and
store are given (the interface: docs/reference/experiments.md#cores). It must keep every acknowledged write and go on while
${TRIALS.map(({ what }, i) => `  ${i + 1}. ${what}`).join('\n')}
Begin with elections, then copy the log, then think of the disk. 'kontiki lab trace' shows each message of a run.`,
  starter: () => ({
    'raft.ts': `/** A member that does nothing yet: no command is ever decided. What each method is for: docs/reference/experiments.md#cores. */
export default ({ self, members, now, random, recovered }) => ({
  leader: undefined,
  wakeMs: now() + 150 + 150 * random(),
  tick(nowMs) {
    this.wakeMs = nowMs + 150 + 150 * random();
  },
  receive(from, message) {},
  propose(command) {
    return false;
  },
  read(id) {
    return false;
  },
  written(count) {},
  next() {
    return undefined;
  },
});
`,
    'try-raft.yaml': `# Your protocol beside Kontiki's: kontiki lab run try-raft.yaml
members: 3
load: { writesPerSecond: 20, readsPerSecond: 20 }
duration: 5s
faults: [{ every: 2s, kill: leader }]
vary: { core: [kontiki, ./raft.ts] }
safety: { seeds: 0 }
seeds: 5
measures: [unansweredMs, writes, writeMs]
`,
  }),
  async judge(path, seed) {
    const file = resolve(path);
    const core = JSON.stringify(file.endsWith('.py') ? { run: ['python3', file] } : file);
    const findings: ExerciseCheckResult[] = [];
    for (const { what, world, isUnder } of TRIALS) {
      const seeds =
        isUnder === undefined
          ? `safety: { seeds: 0 }\nseeds: { first: ${seed}, count: 4 }`
          : `safety: { first: ${seed}, seeds: 10, profile: ${isUnder}, members: drawn }\nseeds: 0`;
      const load = 'load: { writesPerSecond: 20, readsPerSecond: 20, keys: 3 }';
      const result = await played(`members: 3\n${load}\ncore: ${core}\n${world}\n${seeds}`);
      const failed = result.outcomes.find(({ ending }) => ending !== 'measured');
      const writes = result.outcomes.reduce((sum, { values }) => sum + (values['writes'] ?? 0), 0);
      const isIdle = isUnder === undefined && writes === 0;
      if (failed === undefined && !isIdle) {
        findings.push({ passed: true, text: `While ${what}: every write was kept, and every read was up to date.` });
        continue;
      }
      const why = isIdle ? 'no write was acknowledged' : `${failed?.ending}: ${failed?.why[0] ?? 'nobody led'}`;
      findings.push({ passed: false, text: `While ${what}: ${why} (seed ${failed?.seed ?? seed}).` });
      break;
    }
    for (const { what } of TRIALS.slice(findings.length))
      findings.push({ passed: false, text: `While ${what}: not tried, since the one before comes first.` });
    return findings;
  },
};

export const COURSE_EXERCISES: readonly CourseExercise[] = [elections, programs, raft];
