/**
 * `kontiki lab run` for an experiment on an application: plays each variant in a cluster of its own, and prints the
 * verdicts.
 * Read next: one-run.ts, testbed.ts (the cluster), src/lab/application/run.ts.
 */
import { dirname, join, relative, resolve } from 'node:path';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { manifestFilesIn, readTextFile } from '#src/host/user-files.ts';
import {
  type ApplicationExperiment,
  injectsFaults,
  listExperimentWarnings,
  readApplicationExperiment,
  narrowToVariant,
} from '#src/lab/application/experiment.ts';
import { APPLICATION_FAULT_TIMES_MAX } from '#src/lab/application/fault-entries.ts';
import { renderRecordSections } from '#src/lab/application/record-report.ts';
import { renderApplicationPlot, renderApplicationSections } from '#src/lab/application/report.ts';
import { applicationResultAsJson } from '#src/lab/application/result-json.ts';
import { type ApplicationResult, SEED_NOTE, explainedVerdictOf } from '#src/lab/application/text.ts';
import type { VariantRunOptions } from '#src/lab/application/variant-run.ts';
import { judgeReplayedRun } from '#src/lab/application/verdict.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { type ParsedFlags, quoteShellWord, readChoiceFlag, readIntegerFlag, readTextFlag } from '../../usage.ts';
import { readExperimentFileText } from '#src/lab/real/file.ts';
import { findingPathOf, replayCommandOf } from '../finding-files.ts';
import { refuseIdleFlags, refuseOtherFlags, warnOfIdleFlags } from '../run-flags.ts';
import { type SavedRunFinding, writeRunFinding } from '../saved-finding.ts';
import { VerdictWriter } from '../verdict-writer.ts';
import {
  type CrashStatesResult,
  holdKeptState,
  runCrashStates,
  withKeptStateFlags,
} from './crash-states/crash-states.ts';
import { StoredRecords } from './crash-states/stored-records.ts';
import { APPLICATION_RUN_FLAGS } from './flags.ts';
import { playAndJudgeVariant } from '#src/lab/real/application/one-run.ts';
import type { ApplicationSetup } from '#src/lab/real/application/testbed.ts';
import { SPREAD_FLAG_NAMES } from '../spread/flags.ts';

/** @throws UsageError, LAB_FILE. */
export function loadApplicationExperiment(path: string): ApplicationExperiment {
  return readApplicationExperiment(path, readExperimentFileText(path), (name) => {
    const place = resolve(dirname(path), name);
    const files = manifestFilesIn(place) ?? [place];
    if (files.length === 0) throw new Error('the folder has no .yaml, .yml or .json file');
    return files.map((file) => readTextFile(file));
  });
}

/** The file in a finding's folder that `lab replay` reads. */
export const APPLICATION_FINDING_FILE = 'finding.json';

/** Returns the exit code. @throws UsageError, LAB_FILE. */
export async function applicationExperimentCommand(
  path: string,
  flags: ParsedFlags,
  signal: AbortSignal,
): Promise<number> {
  return await playApplicationFile(loadApplicationExperiment(path), { path, flags, signal });
}

export async function playApplicationFile(
  whole: ApplicationExperiment,
  given: { path: string; flags: ParsedFlags; signal: AbortSignal; isReplay?: true } & Pick<ApplicationSetup, 'launch'>,
): Promise<number> {
  const { path, flags, signal, isReplay, launch } = given;
  const experiment = withKeptStateFlags(withFlags(whole, flags), flags);
  checkFlagsWithoutEffect(experiment, flags);
  const first = readIntegerFlag(flags, 'seed', 1, { min: 0, max: 2 ** 31 });
  const count = 'state' in flags.values ? 1 : readIntegerFlag(flags, 'seeds', 1, { min: 1, max: 1000 });
  const source = readExperimentFileText(path);
  const variants = experiment.variants.map(({ name }) => name);
  const stored = StoredRecords.open(flags, { experiment: whole, source, variants, seeds: { first, count } });
  if (flags.values['hold'] === true) return await holdKeptState({ experiment, path, flags, signal });
  const shrinkRuns = readIntegerFlag(flags, 'shrink', 0, { min: 0, max: 20 });
  const keptFolder = readTextFlag(flags, 'state', '');
  const isDryRun = flags.values['dry-run'] === true;
  const writer = await VerdictWriter.open(flags);
  const progress = flags.values['quiet'] === true ? () => undefined : console.error;
  if (experiment.question !== '') writer.print(`${experiment.question}\n`);
  for (const warning of listExperimentWarnings(experiment)) console.error(`! ${warning}`);
  const results: ApplicationResult[] = [];
  const crashStates: CrashStatesResult[] = [];
  for (const variant of experiment.variants)
    for (let seed = first; seed < first + count && !signal.aborted; seed += 1) {
      const title = [experiment.name, variant.name, count > 1 ? `seed ${seed}` : ''].filter(Boolean).join(', ');
      const own = narrowToVariant({ ...experiment, variants: whole.variants }, variant);
      const setup = { experiment: own, variant, directory: resolve(dirname(path)), signal, ...(launch && { launch }) };
      const optionsOf = (engine: SavedRunFinding['engine']): VariantRunOptions => {
        const run = { engine, experiment: path, variant: variant.name, seed };
        const evidence = isReplay || keptFolder !== '' ? undefined : evidenceFolderOf(experiment, run, flags);
        // Variants are the user's own comparison, and further seeds would find the same fixes.
        const triesFixes = variant.name === '' && !('no-fixes' in flags.values) && !results.some(({ fixes }) => fixes);
        const savePatch =
          evidence && triesFixes ? (text: string) => saveFixPatch(text, evidence.folder, path) : undefined;
        return { title, seed, isDryRun, shrinkRuns, progress, evidence, savePatch };
      };
      if (injectsFaults(experiment)) {
        const result = await playAndJudgeVariant(setup, optionsOf('application'));
        if (isReplay) result.verdict = judgeReplayedRun(own, result.run);
        results.push(result);
        writer.add(explainedVerdictOf(own, result));
        // Another seed would meet the same mistake.
        if (result.verdict.outcome === 'mistake') break;
      }
      if (experiment.crashStates === undefined || signal.aborted) continue;
      const played = await runCrashStates(setup, {
        ...optionsOf('crash-states'),
        keptFolder,
        stored,
        failsFast: 'fail-fast' in flags.values,
      });
      crashStates.push(played);
      if (stored?.folders.shard === undefined) writer.add(played.verdict, stored?.folders.notes);
      if (played.verdict.outcome === 'mistake') break;
    }
  if (stored?.folders.shard !== undefined) return stored.finishShard();
  const more = ['variant', 'times', 'state'].flatMap((name) =>
    name in flags.values ? ` --${name} ${quoteShellWord(String(flags.values[name]))}` : [],
  );
  const again = `${KONTIKI_INVOCATION} lab run ${quoteShellWord(path)} --seed ${first}${count > 1 ? ` --seeds ${count}` : ''}${more.join('')}`;
  if (isDryRun) writer.print(`with faults: ${again}`);
  else if (results.length > 0) writer.print(SEED_NOTE);
  return await writer.finish({
    name: experiment.name,
    question: experiment.question,
    again,
    source,
    lead: () => results.flatMap((one) => renderApplicationPlot(experiment, one)),
    sections: () => [
      ...results.flatMap((one) => renderApplicationSections(experiment, one)),
      ...crashStates.flatMap(({ verdict, rounds, claims }) => renderRecordSections(verdict.title, rounds, claims)),
    ],
    json: () => ({
      results: [
        ...results.map((one) => applicationResultAsJson(experiment, one)),
        ...crashStates.map(({ json }) => json),
      ],
    }),
  });
}

async function saveFixPatch(text: string, folder: string, experimentPath: string): Promise<string[]> {
  const path = join(folder, 'fixes.yaml');
  await writePrivateFileAtomically(path, text);
  return [
    `the fixes are in ${path}`,
    `to test with them, add '--patch ${quoteShellWord(path)}' to lab try, or 'patch: ${relative(dirname(experimentPath), path)}' to 'application' in ${experimentPath}`,
  ];
}

function evidenceFolderOf(
  { name, faults }: ApplicationExperiment,
  run: Omit<SavedRunFinding, 'cause'>,
  flags: ParsedFlags,
): VariantRunOptions['evidence'] {
  const words = [
    name,
    run.variant,
    `seed-${run.seed}`,
    run.engine === 'crash-states' && faults.length > 0 ? run.engine : '',
  ];
  const folder = findingPathOf(flags, words.filter(Boolean));
  const times = 'times' in flags.values ? Number(flags.values['times']) : undefined;
  return {
    folder,
    async saveFinding(cause, into = folder) {
      await writeRunFinding(join(into, APPLICATION_FINDING_FILE), { ...run, cause, times });
      return replayCommandOf(into);
    },
  };
}

function checkFlagsWithoutEffect(experiment: ApplicationExperiment, flags: ParsedFlags): void {
  refuseOtherFlags(flags, Object.keys(APPLICATION_RUN_FLAGS), 'an experiment on an application');
  if (!injectsFaults(experiment))
    warnOfIdleFlags(flags, ['times', 'shrink'], "is for 'faults', and not for crash states");
  else if (experiment.faults.length === 0)
    warnOfIdleFlags(flags, ['times'], "is for a file with 'faults'; --seeds repeats the usual ones");
  if (experiment.visitors === undefined) warnOfIdleFlags(flags, ['no-fixes'], "is for 'visitors'");
  if (experiment.crashStates === undefined) warnOfIdleFlags(flags, ['fail-fast'], "is for 'crashStates'");
  if ('fail-fast' in flags.values)
    refuseIdleFlags(flags, SPREAD_FLAG_NAMES, 'needs whole recordings; leave out --fail-fast');
  if (!('dry-run' in flags.values)) return;
  refuseIdleFlags(flags, ['junit'], 'needs faults, and --dry-run injects none; leave out one of them');
  warnOfIdleFlags(flags, ['shrink'], 'needs faults, and --dry-run injects none');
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
