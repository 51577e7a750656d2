/**
 * `kontiki lab run` for an experiment on an application: plays each variant in a cluster of its own, and prints the
 * verdicts.
 * Read next: testbed.ts (the cluster), src/lab/application/run.ts.
 */
import { dirname, resolve } from 'node:path';
import { errorMessageOf } from '#src/base/fault.ts';
import { manifestFilesIn, readTextFile } from '#src/host/user-files.ts';
import {
  APPLICATION_FAULT_TIMES_MAX,
  type ApplicationExperiment,
  type ApplicationVariant,
  readApplicationExperiment,
} from '#src/lab/application/experiment.ts';
import { renderApplicationReport } from '#src/lab/application/report.ts';
import { playApplication } from '#src/lab/application/run.ts';
import type { ApplicationRun } from '#src/lab/application/testbed.ts';
import {
  type ApplicationResult,
  formatApplicationJunit,
  formatCaveats,
  formatFailureTimeline,
  formatFaultProgress,
  SEED_NOTE,
} from '#src/lab/application/text.ts';
import { judgeApplicationRun, outagesOf } from '#src/lab/application/verdict.ts';
import { OUTCOME_EXIT_CODES, OUTCOME_MARKS, worstControllerOutcome } from '#src/lab/controllers/verdict.ts';
import { resolveOutputFlags, writeCommandOutputs } from '../../output-flags.ts';
import { KONTIKI_INVOCATION } from '../../self.ts';
import { type ParsedFlags, quoteShellWord, readChoiceFlag, readIntegerFlag, UsageError } from '../../usage.ts';
import { readExperimentFileText } from '../file.ts';
import { withApplicationTestbed } from './testbed.ts';

const OWN_FLAGS = ['seed', 'seeds', 'variant', 'times', 'html', 'json', 'junit', 'quiet'];

/** Faults: UsageError, LAB_FILE. */
export function loadApplicationExperiment(path: string): ApplicationExperiment {
  return readApplicationExperiment(path, readExperimentFileText(path), (name) => {
    const place = resolve(dirname(path), name);
    const files = manifestFilesIn(place) ?? [place];
    if (files.length === 0) throw new Error('the folder has no .yaml, .yml or .json file');
    return files.map((file) => readTextFile(file));
  });
}

/** Returns the exit code: 0 passed, 1 failed, 3 not judged. */
export async function applicationExperimentCommand(
  path: string,
  flags: ParsedFlags,
  signal: AbortSignal,
): Promise<number> {
  const other = Object.keys(flags.values).find((name) => !OWN_FLAGS.includes(name));
  if (other !== undefined) throw new UsageError(`--${other} is not for experiments on an application; leave it out`);
  const experiment = withFlags(loadApplicationExperiment(path), flags);
  const first = readIntegerFlag(flags, 'seed', 1, { min: 0, max: 2 ** 31 });
  const count = readIntegerFlag(flags, 'seeds', 1, { min: 1, max: 1000 });
  const outputs = await resolveOutputFlags(flags, ['json', 'junit', 'html']);
  const print = outputs.some(({ isStdout }) => isStdout) ? () => undefined : console.log;
  const progress = flags.values['quiet'] === true ? () => undefined : console.error;
  if (experiment.question !== '') print(`${experiment.question}\n`);
  const results: ApplicationResult[] = [];
  for (const variant of experiment.variants)
    for (let seed = first; seed < first + count && !signal.aborted; seed += 1) {
      const title = [experiment.name, variant.name, count > 1 ? `seed ${seed}` : '']
        .filter((one) => one !== '')
        .join(', ');
      progress(`${title}: starting a cluster`);
      const startedMs = performance.now();
      const run = await play({ experiment, variant, directory: resolve(dirname(path)), signal }, { seed, progress });
      const verdict = judgeApplicationRun(experiment, run);
      const result = { title, variant: variant.name, seed, run, verdict, tookMs: performance.now() - startedMs };
      results.push(result);
      print(formatResult(result));
    }
  const more = ['variant', 'times'].flatMap((name) =>
    name in flags.values ? ` --${name} ${quoteShellWord(String(flags.values[name]))}` : [],
  );
  const again = `${KONTIKI_INVOCATION} lab run ${quoteShellWord(path)} --seed ${first}${count > 1 ? ` --seeds ${count}` : ''}${more.join('')}`;
  print(`again: ${again}\n${SEED_NOTE}`);
  const isWritten = await writeCommandOutputs(outputs, {
    json: () => `${JSON.stringify({ name: experiment.name, results: results.map(jsonOf) })}\n`,
    junit: () => formatApplicationJunit(experiment, results),
    html: () => renderApplicationReport(experiment, results, { again, source: readExperimentFileText(path) }),
  });
  return OUTCOME_EXIT_CODES[
    isWritten ? worstControllerOutcome(results.map(({ verdict }) => verdict.outcome)) : 'failed'
  ];
}

function withFlags(experiment: ApplicationExperiment, flags: ParsedFlags): ApplicationExperiment {
  const only = readChoiceFlag(
    flags,
    'variant',
    '',
    experiment.variants.map(({ name }) => name),
  );
  const bounds = { min: 1, max: APPLICATION_FAULT_TIMES_MAX };
  return {
    ...experiment,
    variants: experiment.variants.filter(({ name }) => only === '' || name === only),
    faults: experiment.faults.map((entry) => ({
      ...entry,
      times: readIntegerFlag(flags, 'times', entry.times, bounds),
    })),
  };
}

/** A cluster or an application that cannot be set up gives a run that is not judged. */
async function play(
  setup: { experiment: ApplicationExperiment; variant: ApplicationVariant; directory: string; signal: AbortSignal },
  { seed, progress }: { seed: number; progress: (line: string) => void },
): Promise<ApplicationRun> {
  const { experiment, signal } = setup;
  let played: ApplicationRun | undefined;
  try {
    return await withApplicationTestbed(setup, async (testbed) => {
      played = await playApplication(experiment, testbed, {
        seed,
        signal,
        onFault: (run) => progress(`  ${formatFaultProgress(run)}`),
      });
      return played;
    });
  } catch (error) {
    // The verdict stands if only the removal of the cluster has failed.
    if (played !== undefined) console.error(`! ${errorMessageOf(error)}`);
    const end = { outcome: 'not-judged', reason: errorMessageOf(error) } as const;
    return played ?? { durationMs: 0, writes: [], probes: [], faults: [], notes: [], end };
  }
}

function formatResult({ title, run, verdict: { outcome, reasons } }: ApplicationResult): string {
  const [headline, ...others] = reasons;
  // If the application has worked and met no fault, the mistake is in the experiment, and its logs would only mislead.
  const isAboutApplication = run.faults.length > 0 || !run.writes.some(({ isOk }) => isOk);
  return [
    `${OUTCOME_MARKS[outcome]} ${title}: ${outcome === 'not-judged' ? 'not judged: ' : ''}${headline}`,
    ...[...others, ...formatCaveats(run)].map((line) => `  ${line}`),
    // Without a lost write or a long outage to look at, the logs are the best hint.
    ...(outcome === 'passed' || !isAboutApplication
      ? []
      : formatFailureTimeline(run, { withLogs: run.end !== undefined })),
    '',
  ].join('\n');
}

function jsonOf({ variant, seed, run, verdict }: ApplicationResult): object {
  const outages = outagesOf(run);
  const faults = run.faults.map(({ entry, ...fault }, at) => ({ ...entry.given, ...fault, outageMs: outages[at] }));
  return { variant, seed, ...verdict, faults, writes: run.writes, probes: run.probes, notes: run.notes };
}
