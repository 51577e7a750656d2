/**
 * `kontiki lab`: runs experiments. An experiment file describes the variants to test and the simulated environment
 * (src/lab/read.ts). Worker processes on all cores execute the runs; the result is a table, a verdict, and optionally
 * an HTML page.
 * Read next: workers.ts (processes), player.ts (one run), local.ts (real nodes), src/lab/experiment.ts.
 */
import { resolve } from 'node:path';
import { isApplicationExperiment } from '#src/lab/application/experiment.ts';
import type { CommandUsageForm } from '../help.ts';
import { type ParsedFlags, readFlags, requireSubcommand, readTextFlag, UsageError } from '../usage.ts';
import { LAB_PACK_FLAGS, LAB_VERIFY_FLAGS, labPackCommand, labVerifyCommand } from './archive.ts';
import { APPLICATION_RUN_FLAGS } from './application/flags.ts';
import { LAB_COURSE_FLAGS, labCourseCommand } from './course.ts';
import { EarlyEnd, SIGNALLED } from './early-end.ts';
import { experimentPath, isControllerExperimentFile, readExperimentFileText } from './file.ts';
import { stopExperiment, stopParallelRunClusters } from './local-cluster.ts';
import { compareResultsCommand, measurementCommand } from './measurement.ts';
import { CONTROLLER_FLAGS, LAB_DATA_FLAG, MEASUREMENT_FLAGS } from './run-flags.ts';
import { LAB_TRACE_FLAGS, labTraceCommand } from './trace.ts';
import { LAB_INIT_FLAGS, labInitCommand } from './init.ts';

/** The flags are read before the file tells its kind. Of those that several kinds have, the simulator's defaults hold. */
const ANY_RUN_FLAGS = { ...APPLICATION_RUN_FLAGS, ...CONTROLLER_FLAGS, ...MEASUREMENT_FLAGS };

export const LAB_USAGE_FORMS: readonly CommandUsageForm[] = [
  {
    names: 'run FILE',
    flags: MEASUREMENT_FLAGS,
    notes: ['FILE: an experiment on Kontiki itself, as lab init writes one'],
  },
  {
    names: 'run APPLICATION-FILE',
    flags: APPLICATION_RUN_FLAGS,
    notes: [
      "APPLICATION-FILE: an experiment with the field 'application'",
      'exit code: 0 passed, 1 failed, 2 a mistake in the file or its commands, 3 not judged',
    ],
  },
  {
    names: 'run CONTROLLER-FILE',
    flags: CONTROLLER_FLAGS,
    notes: [
      "CONTROLLER-FILE: an experiment with the field 'controller', or one of its findings, which is replayed",
      'exit code: 0 passed, 1 failed, 3 not judged',
    ],
  },
  {
    names: 'compare FILE [FILE ...]',
    flags: MEASUREMENT_FLAGS,
    notes: ['FILE: an experiment, or two results of run --json, from before and after a change'],
  },
  {
    names: 'stop',
    flags: { data: LAB_DATA_FLAG },
    notes: ['stops an experiment on real processes, and all its faults'],
  },
  { names: 'trace FILE', flags: LAB_TRACE_FLAGS },
  { names: 'pack RESULTS', flags: LAB_PACK_FLAGS, notes: ['RESULTS: what run --json wrote'] },
  {
    names: 'verify ARCHIVE',
    flags: LAB_VERIFY_FLAGS,
    notes: ['reruns an archive from lab pack and compares the results'],
  },
  {
    names: 'course [EXERCISE [HAND-IN]]',
    flags: LAB_COURSE_FLAGS,
    notes: ['Raft exercises: lists them without EXERCISE, and grades the file HAND-IN if it is given'],
  },
  { names: 'init [FILE]', flags: LAB_INIT_FLAGS },
];

const TASKS = {
  run: (args: string[]) => runCommand(args, { compares: false }),
  compare: compareCommand,
  stop: stopCommand,
  trace: labTraceCommand,
  pack: labPackCommand,
  verify: labVerifyCommand,
  course: labCourseCommand,
  init: labInitCommand,
};

/** Runs `kontiki lab`. The exit code is 1 if a variant could not be measured or an expectation does not hold. */
export async function labCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  return TASKS[requireSubcommand(given, Object.keys(TASKS) as (keyof typeof TASKS)[])](rest);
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
  const flags = readFlags(args, compares ? MEASUREMENT_FLAGS : ANY_RUN_FLAGS, 1);
  const path = experimentPath(flags.positionals[0] ?? '');
  // Both are imported on demand: experiments on controllers load the API server and all controllers.
  if (!compares && isApplicationExperiment(readExperimentFileText(path)))
    return runToVerdict((await import('./application/command.ts')).applicationExperimentCommand, { path, flags });
  for (const name of Object.keys(flags.values).filter((one) => !(one in MEASUREMENT_FLAGS || one in CONTROLLER_FLAGS)))
    throw new UsageError(`--${name} is for experiments on an application, and ${path} has no field 'application'`);
  if (!compares && isControllerExperimentFile(path))
    return runToVerdict((await import('./controllers.ts')).controllerExperimentCommand, { path, flags });
  for (const name of ['variant', 'minutes'].filter((one) => flags.values[one] !== undefined))
    throw new UsageError(`--${name} is for experiments on a controller, and ${path} has no field 'controller'`);
  return measurementCommand(path, flags, { compares });
}

async function runToVerdict(
  command: (path: string, flags: ParsedFlags, signal: AbortSignal) => Promise<number>,
  { path, flags }: { path: string; flags: ParsedFlags },
): Promise<number> {
  const end = new EarlyEnd();
  const stop = new AbortController();
  end.onEnd = () => stop.abort();
  end.isPatient = true;
  const code = await command(path, flags, stop.signal);
  end.forget();
  if (end.signal !== undefined) process.exit(SIGNALLED + end.signal);
  return code;
}
