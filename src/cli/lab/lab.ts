/**
 * `kontiki lab`: tells the kind of an experiment's file, and hands it to the command of that kind.
 * Read next: story.ts, controllers.ts, application/command.ts, measurement.ts; verdict-writer.ts (what they all print).
 */
import { resolve } from 'node:path';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { runWithExitGuard } from '../sim/exit-guard.ts';
import {
  type ParsedFlags,
  quoteShellWord,
  readFlags,
  requireSubcommand,
  readTextFlag,
  type FlagTable,
} from '../usage.ts';
import type { CommandUsageForms } from '../usage-forms.ts';
import { LAB_PACK_FLAGS, LAB_VERIFY_FLAGS, labPackCommand, labVerifyCommand } from './archive.ts';
import { APPLICATION_RUN_FLAGS } from './application/flags.ts';
import { LAB_TRY_FLAGS, writeImageTrial } from './application/try.ts';
import { LAB_COURSE_FLAGS, labCourseCommand } from './course.ts';
import { EarlyEnd, SIGNALLED } from './early-end.ts';
import { EXPERIMENT_KINDS, experimentKindOf } from '#src/lab/lab.ts';
import { experimentPath, readExperimentFileText } from '#src/lab/real/file.ts';
import { stopExperiment, stopParallelRunClusters } from '#src/lab/real/nodes/local-cluster.ts';
import { compareResultsCommand, measurementCommand } from './measurement.ts';
import {
  CONTROLLER_FLAGS,
  LAB_DATA_FLAG,
  MEASUREMENT_FLAGS,
  refuseOtherFlags,
  REPLAY_FLAGS,
  STORY_FLAGS,
} from './run-flags.ts';
import { labSchemaCommand } from './schema.ts';
import { LAB_TRACE_FLAGS, labTraceCommand } from './trace.ts';
import { LAB_INIT_FLAGS, labInitCommand } from './init.ts';
import { VerdictWriter } from './verdict-writer.ts';
import { isServiceTrial, LAB_TRY_SERVICE_FLAGS, writeServiceTrial } from './application/try-service.ts';

const RUN_FLAGS = {
  story: STORY_FLAGS,
  controller: CONTROLLER_FLAGS,
  application: APPLICATION_RUN_FLAGS,
  measurement: MEASUREMENT_FLAGS,
};
/** The flags are read before the file tells its kind. */
const ANY_RUN_FLAGS = Object.assign({}, ...Object.values(RUN_FLAGS)) as FlagTable;

const EXIT_CODES = 'exit code: 0 passed, 1 failed, 2 a mistake, 3 not judged';

export const LAB_USAGE_FORMS: CommandUsageForms = [
  { names: 'init [FILE]', summary: 'write a first experiment', example: 'kontiki lab init', flags: LAB_INIT_FLAGS },
  {
    names: 'try MANIFESTS URL',
    summary: 'try the usual faults on a site under load',
    example: 'kontiki lab try cluster-config/experiments/services/site http://web/',
    flags: LAB_TRY_SERVICE_FLAGS,
    notes: ['MANIFESTS: files, folders or a chart. Each workload gets the faults while clients request URL.'],
  },
  {
    names: 'try IMAGE FOLDER [-- ARGUMENT ...]',
    summary: 'try power cuts on a program that stores data',
    example: 'kontiki lab try postgres:16 /var/lib/postgresql/data',
    flags: LAB_TRY_FLAGS,
    notes: ['FOLDER: where the program keeps its data. The experiment is written for lab run.'],
  },
  {
    names: 'run FILE',
    summary: 'measure Kontiki itself over many seeds',
    example: 'kontiki lab run experiment.yaml',
    flags: MEASUREMENT_FLAGS,
    notes: ['FILE: a measurement, as lab init writes one', EXIT_CODES],
  },
  {
    names: 'run STORY-FILE',
    summary: "check Kontiki's controllers against a story",
    example: 'kontiki lab run cluster-config/experiments/actors/drain.yaml',
    flags: STORY_FLAGS,
    notes: ["STORY-FILE: an experiment with 'setup' or 'story'", EXIT_CODES],
  },
  {
    names: 'run CONTROLLER-FILE',
    summary: 'test your controller or operator under faults',
    example: 'kontiki lab run my-operator/experiment.yaml',
    flags: CONTROLLER_FLAGS,
    notes: ["CONTROLLER-FILE: a story with the field 'controller', as lab init --operator writes one", EXIT_CODES],
  },
  {
    names: 'run APPLICATION-FILE',
    summary: 'test your application under faults',
    example: 'kontiki lab run my-application/experiment.yaml',
    flags: APPLICATION_RUN_FLAGS,
    notes: [
      "APPLICATION-FILE: an experiment with the field 'application', as lab init --application writes one",
      EXIT_CODES,
    ],
  },
  {
    names: 'compare FILE [FILE ...]',
    summary: "compare a measurement's variants, or two results",
    example: 'kontiki lab compare experiment.yaml --html report.html',
    flags: MEASUREMENT_FLAGS,
    notes: [
      'FILE: an experiment, or two results of run --json, from before and after a change; those give the exit code 0 whatever they hold',
    ],
  },
  {
    names: 'replay FINDING',
    summary: 'play a finding again',
    example: 'kontiki lab replay findings/redis-everysec-seed-1',
    flags: REPLAY_FLAGS,
    notes: ['FINDING: what lab run or sim has saved, or a link of the playground', EXIT_CODES],
  },
  {
    names: 'trace FILE',
    summary: 'show one run, message by message',
    example: 'kontiki lab trace experiment.yaml --html trace.html',
    flags: LAB_TRACE_FLAGS,
  },
  {
    names: 'stop',
    summary: 'stop an experiment on real processes, and its faults',
    example: 'kontiki lab stop',
    flags: { data: LAB_DATA_FLAG },
  },
  {
    names: 'pack RESULTS',
    summary: 'pack an experiment and its results into an archive',
    example: 'kontiki lab pack results.json',
    flags: LAB_PACK_FLAGS,
    notes: ['RESULTS: what run --json wrote'],
  },
  {
    names: 'verify ARCHIVE',
    summary: 'rerun an archive of lab pack, and compare the results',
    example: 'kontiki lab verify experiment.tar.gz',
    flags: LAB_VERIFY_FLAGS,
  },
  {
    names: 'course [EXERCISE [HAND-IN]]',
    summary: 'list, start or grade the Raft exercises',
    example: 'kontiki lab course elections',
    flags: LAB_COURSE_FLAGS,
    notes: ['Without EXERCISE it lists them. With the file HAND-IN it grades that solution.'],
  },
  {
    names: 'schema',
    summary: 'print the JSON schema of experiments, for an editor',
    example: 'kontiki lab schema > schema.json',
    flags: {},
  },
];

const TASKS = {
  run: (args: string[]) => runCommand(args, { compares: false }),
  try: tryCommand,
  replay: replayCommand,
  compare: compareCommand,
  stop: stopCommand,
  trace: labTraceCommand,
  pack: labPackCommand,
  verify: labVerifyCommand,
  course: labCourseCommand,
  init: labInitCommand,
  schema: labSchemaCommand,
};

export async function labCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  const task = TASKS[requireSubcommand(given, Object.keys(TASKS) as (keyof typeof TASKS)[])];
  return runWithExitGuard(() => VerdictWriter.reportingErrors(async () => task(rest)));
}

async function stopCommand(args: string[]): Promise<number> {
  const directory = readTextFlag(readFlags(args, { data: LAB_DATA_FLAG }), 'data', '');
  const wasThere = await stopExperiment(resolve(directory));
  const hadLanes = await stopParallelRunClusters(resolve(directory));
  console.log(
    wasThere || hadLanes
      ? `the experiment in ${directory} is over, and nothing is left of it`
      : `no experiment runs in ${directory}`,
  );
  return 0;
}

/** Runs an experiment, or compares existing results. */
async function compareCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, MEASUREMENT_FLAGS, 'any');
  const { positionals: paths } = flags;
  if (paths.length <= 1) return runCommand(args, { compares: true });
  return compareResultsCommand(paths, flags);
}

async function runCommand(args: string[], { compares }: { compares: boolean }): Promise<number> {
  const given = readFlags(args, compares ? MEASUREMENT_FLAGS : ANY_RUN_FLAGS, 1);
  const path = experimentPath(given.positionals[0] ?? '');
  const kind = compares ? 'measurement' : experimentKindOf(readExperimentFileText(path));
  refuseOtherFlags(given, Object.keys(RUN_FLAGS[kind]), EXPERIMENT_KINDS[kind]);
  const flags = { ...given, table: RUN_FLAGS[kind] };
  // Imported on demand, since stories load the API server and all controllers.
  switch (kind) {
    case 'story':
      return runToVerdict((await import('./story.ts')).storyCommand, { path, flags });
    case 'controller':
      return runToVerdict((await import('./controllers.ts')).controllerExperimentCommand, { path, flags });
    case 'application':
      return runToVerdict((await import('./application/command.ts')).applicationExperimentCommand, { path, flags });
    case 'measurement':
      return measurementCommand(path, flags, { compares });
  }
}

async function tryCommand(args: string[]): Promise<number> {
  const own = args.includes('--') ? args.slice(0, args.indexOf('--')) : args;
  const isService = isServiceTrial(readFlags(own, { ...LAB_TRY_FLAGS, ...LAB_TRY_SERVICE_FLAGS }, 'any').positionals);
  const written = await (isService ? writeServiceTrial : writeImageTrial)(args);
  console.error(
    `the experiment is written; to repeat it: ${KONTIKI_INVOCATION} lab run ${quoteShellWord(written.path)}`,
  );
  if (!isService && !args.includes('--copy-folder'))
    console.error(
      "the data folder begins empty and belongs to root; --copy-folder gives it the image's files and owner",
    );
  return runToVerdict((await import('./application/command.ts')).applicationExperimentCommand, written);
}

async function replayCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, REPLAY_FLAGS, 1);
  return runToVerdict((await import('./replay.ts')).replayFinding, { path: flags.positionals[0]!, flags });
}

async function runToVerdict(
  command: (path: string, flags: ParsedFlags, signal: AbortSignal) => Promise<number>,
  { path, flags }: { path: string; flags: ParsedFlags },
): Promise<number> {
  const end = new EarlyEnd();
  const stop = new AbortController();
  end.onEnd = () => stop.abort();
  end.isPatient = true;
  const code = await command(path, flags, stop.signal).finally(() => end.forget());
  if (end.signal !== undefined) process.exit(SIGNALLED + end.signal);
  return code;
}
