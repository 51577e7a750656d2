/** `kontiki lab run` and `lab compare` for an experiment that measures variants of Kontiki. */
import { readFile } from 'node:fs/promises';
import { basename, resolve } from 'node:path';
import { ExperimentCampaign, worldAndVariantOf } from '#src/lab/campaign.ts';
import type { Experiment } from '#src/lab/experiment.ts';
import { mergeExperimentResults } from '#src/lab/merge.ts';
import { disqualifyingOutcome, type ExperimentResults } from '#src/lab/results.ts';
import { renderExperimentReport } from '#src/lab/report.ts';
import {
  experimentResultRows,
  experimentVerdictLines,
  formatRunsCsv,
  formatSamplesCsv,
  hasNoCommonSeeds,
  initialLeaderTableRows,
  meetsExpectations,
  pairedDifferenceRows,
} from '#src/lab/text.ts';
import { waterfallTables } from '#src/lab/waterfall/figure.ts';
import { errorMessageOf } from '#src/base/fault.ts';
import { formatTextTable } from '../help.ts';
import { type CommandOutput, resolveOutputFlags, writeCommandOutputs } from '../output-flags.ts';
import {
  readChoiceFlag,
  readIntegerFlag,
  type ParsedFlags,
  quoteShellWord,
  readTextFlag,
  UsageError,
} from '../usage.ts';
import { recordExperimentProvenance } from './archive.ts';
import { EarlyEnd, SIGNALLED } from './early-end.ts';
import { loadExperimentFile } from './file.ts';
import { prepareFigureOutput, writeFigures } from './figures.ts';
import { prepareHistoryFolder } from './history.ts';
import { runExperimentLocally } from './local.ts';
import { runCampaignOnWorkers, shrinkFailingRunInWorker } from './workers.ts';
import { KONTIKI_INVOCATION } from '../self.ts';
import { readTextFile } from '#src/host/user-files.ts';
import { KONTIKI_VERSION } from '#src/node/version.ts';

const OUTPUTS = ['csv', 'samples', 'html', 'json'];

export async function measurementCommand(
  path: string,
  flags: ParsedFlags,
  { compares }: { compares: boolean },
): Promise<number> {
  const experiment = withSeeds(await loadExperimentFile(path), flags);
  const source = readTextFile(path);
  const outputs = await resolveOutputFlags(flags, OUTPUTS);
  const figures = await prepareFigureOutput(flags);
  const target = readChoiceFlag(flags, 'target', 'simulator', ['simulator', 'local']);
  const origin = await recordExperimentProvenance(path, target);
  const end = new EarlyEnd();
  const results = { ...(await play(experiment, flags, end)), origin };
  const again = `${KONTIKI_INVOCATION} lab ${compares ? 'compare' : 'run'} ${quoteShellWord(path)}${seedsOf(results)}`;
  const isWritten = await outputResults(results, outputs, { again, source, compares });
  if (figures !== undefined) await writeFigures(results, figures);
  end.forget();
  // Exit explicitly, because pending requests to stopped nodes would keep the process alive.
  if (end.signal !== undefined) process.exit(SIGNALLED + end.signal);
  return isWritten && meetsExpectations(results) ? 0 : 1;
}

/** Compares results that earlier runs have written. */
export async function compareResultsCommand(paths: readonly string[], flags: ParsedFlags): Promise<number> {
  const outputs = await resolveOutputFlags(flags, OUTPUTS);
  const figures = await prepareFigureOutput(flags);
  const all = await Promise.all(
    paths.map(async (path) => ({ name: basename(path, '.json'), results: await resultsFrom(path) })),
  );
  const results = mergeExperimentResults(all);
  const again = `${KONTIKI_INVOCATION} lab compare ${paths.map(quoteShellWord).join(' ')}`;
  const isWritten = await outputResults(results, outputs, { again, source: '', compares: true });
  if (figures !== undefined) await writeFigures(results, figures);
  return isWritten ? 0 : 1;
}

async function resultsFrom(path: string): Promise<ExperimentResults> {
  try {
    const found = JSON.parse(await readFile(path, 'utf8')) as Partial<ExperimentResults>;
    if (Array.isArray(found.outcomes) && found.outcomes.length > 0 && found.experiment !== undefined)
      return found as ExperimentResults;
  } catch (error) {
    throw new UsageError(`${path} cannot be read: ${errorMessageOf(error)}`);
  }
  throw new UsageError(`${path} holds no results; they are written by lab run FILE --json ${path}`);
}

function withSeeds(experiment: Experiment, flags: ParsedFlags): Experiment {
  const { first, count } = experiment.seeds;
  return {
    ...experiment,
    seeds: {
      first: readIntegerFlag(flags, 'seed', first, { min: 0, max: 2 ** 31 }),
      count: readIntegerFlag(flags, 'seeds', count, { min: 1, max: 1_000_000 }),
    },
  };
}

async function play(experiment: Experiment, flags: ParsedFlags, end: EarlyEnd): Promise<ExperimentResults> {
  if (readChoiceFlag(flags, 'target', 'simulator', ['simulator', 'local']) === 'local')
    return playOnMachine(experiment, flags, end);
  if (flags.values['history'] !== undefined)
    throw new UsageError('--history records the clients of real nodes; add --target local');
  const percent = readIntegerFlag(flags, 'precision', 0, { min: 0, max: 100 });
  const campaign = new ExperimentCampaign(experiment, { precision: percent / 100 });
  campaign.requireRuns();
  const count = readIntegerFlag(flags, 'workers', 0, { min: 0, max: 256 });
  end.onEnd = () => {
    campaign.stop();
    process.stderr.write('ends after the runs that have begun; again: at once\n');
  };
  const startedMs = performance.now();
  const progress = flags.values['quiet'] === true ? undefined : progressOf(campaign, startedMs);
  await runCampaignOnWorkers(campaign, {
    ...(count === 0 ? {} : { count }),
    ...(progress === undefined ? {} : { progress }),
  });
  if (progress !== undefined && process.stderr.isTTY) process.stderr.write('\r\x1b[K');
  const tookMs = Math.round(performance.now() - startedMs);
  const outcomes = campaign.sorted();
  const isEarly = end.signal !== undefined;
  const cases = isEarly ? {} : await casesOf({ experiment, outcomes });
  return {
    experiment,
    outcomes,
    version: KONTIKI_VERSION,
    tookMs,
    cases,
    ...(isEarly ? { planned: campaign.total } : {}),
  };
}

async function playOnMachine(experiment: Experiment, flags: ParsedFlags, end: EarlyEnd): Promise<ExperimentResults> {
  const startedMs = performance.now();
  const data = resolve(readTextFlag(flags, 'data', ''));
  const port = readIntegerFlag(flags, 'port', 0, { min: 1, max: 64_000 });
  const note = (text: string): void => void (flags.values['quiet'] === true || process.stderr.write(`${text}\n`));
  const outcomes = await runExperimentLocally(experiment, {
    data,
    port,
    note,
    history: await prepareHistoryFolder(readTextFlag(flags, 'history', '')),
    onEarlyEnd: (stop) => {
      end.onEnd = stop;
      end.isPatient = true;
    },
  });
  const planned = experiment.variants.length * experiment.seeds.count;
  const tookMs = Math.round(performance.now() - startedMs);
  const early = end.signal === undefined ? {} : { planned };
  return { experiment, outcomes, version: KONTIKI_VERSION, tookMs, cases: {}, ...early };
}

/** Finds the smallest failing test case for each experiment variant that violated a safety property. */
async function casesOf({
  experiment,
  outcomes,
}: Pick<ExperimentResults, 'experiment' | 'outcomes'>): Promise<ExperimentResults['cases']> {
  const cases: ExperimentResults['cases'] = {};
  for (const variant of experiment.variants) {
    const found = disqualifyingOutcome({ outcomes }, variant.name);
    if (found?.ending !== 'unsafe' && found?.ending !== 'stuck') continue;
    const { tier, profile } = experiment.safety;
    const hunt = found.isHunt === true ? { hunt: { tier, profile } } : {};
    const shrunk = await shrinkFailingRunInWorker({
      ...worldAndVariantOf(experiment, variant),
      seed: found.seed,
      ...hunt,
    });
    if (shrunk !== undefined) cases[variant.name] = shrunk;
  }
  return cases;
}

/** The interval between progress lines when the output is not a terminal. */
const LINE_MS = 10_000;

function progressOf(campaign: ExperimentCampaign, startedMs: number): () => void {
  let toldMs = startedMs;
  return () => {
    const nowMs = performance.now();
    const done = campaign.outcomes.length;
    if (nowMs - toldMs < (process.stderr.isTTY ? 200 : LINE_MS)) return;
    toldMs = nowMs;
    const leftMs = ((nowMs - startedMs) / done) * (campaign.total - done);
    const text = `${done} of ${campaign.total} runs, ${Math.ceil(leftMs / 1000)} s left`;
    process.stderr.write(process.stderr.isTTY ? `\r\x1b[K${text}` : `${text}\n`);
  };
}

const seedsOf = ({ experiment: { seeds } }: ExperimentResults): string =>
  ` --seed ${seeds.first} --seeds ${seeds.count}`;

/**
 * Prints the results before writing the output files, so that a full disk loses only the files. Returns false if a file
 * could not be written.
 */
async function outputResults(
  results: ExperimentResults,
  outputs: readonly CommandOutput[],
  { again, source, compares }: { again: string; source: string; compares: boolean },
): Promise<boolean> {
  if (!outputs.some(({ isStdout }) => isStdout)) printResults(results, compares);
  return writeCommandOutputs(outputs, {
    csv: () => formatRunsCsv(results),
    samples: () => formatSamplesCsv(results),
    html: () => renderExperimentReport(results, { again, source }),
    json: () => `${JSON.stringify(results)}\n`,
  });
}

function printResults(results: ExperimentResults, compares: boolean): void {
  const { experiment, outcomes, tookMs } = results;
  const virtualMs = outcomes.reduce((sum, one) => sum + one.virtualMs, 0);
  if (experiment.question !== '') console.log(experiment.question);
  const seconds = Math.max(0.001, tookMs / 1000);
  const pace =
    virtualMs === 0 || results.origin?.target === 'local'
      ? ''
      : `, ${(virtualMs / 1000 / seconds).toFixed(0)} s of virtual time a second`;
  console.log(`${experiment.name}: ${outcomes.length} runs in ${seconds.toFixed(1)} s${pace}\n`);
  const tables = [
    experimentResultRows(results),
    ...(compares ? [pairedDifferenceRows(results)] : []),
    initialLeaderTableRows(results),
  ];
  for (const rows of tables) if (rows.length > 1) console.log(`${formatTextTable(rows)}\n`);
  for (const { title, rows, note } of waterfallTables(results))
    console.log(`${title}\n${formatTextTable(rows)}\n${note}\n`);
  if (compares && hasNoCommonSeeds(results)) console.log('! no differences: no seed was played with two variants');
  for (const line of experimentVerdictLines(results)) console.log(line);
}
