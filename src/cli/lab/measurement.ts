/** `kontiki lab run` and `lab compare` for an experiment that measures variants of Kontiki. */
import { addAbortListener } from 'node:events';
import { readFile } from 'node:fs/promises';
import { basename, resolve } from 'node:path';
import {
  type CampaignOptions,
  ExperimentCampaign,
  safetyConditionsOf,
  worldAndVariantOf,
} from '#src/lab/measurement/campaign.ts';
import { formatAnswer } from '#src/lab/measurement/answer.ts';
import type { Experiment } from '#src/lab/measurement/experiment.ts';
import { causeOfFailedRun, isAcceptedFailure } from '#src/lab/measurement/failed-runs.ts';
import { judgeMeasurement } from '#src/lab/measurement/verdict.ts';
import { mergeExperimentResults } from '#src/lab/measurement/merge.ts';
import {
  disqualifyingOutcome,
  type ExperimentProvenance,
  type ExperimentResults,
  checkExpectations,
} from '#src/lab/measurement/results.ts';
import { renderMeasurementLead, renderMeasurementSections } from '#src/lab/measurement/report.ts';
import {
  experimentResultRows,
  formatRunsCsv,
  formatSamplesCsv,
  hasNoCommonSeeds,
  initialLeaderTableRows,
  pairedDifferenceRows,
} from '#src/lab/measurement/text.ts';
import type { FindingGroup, LabVerdict } from '#src/lab/verdict/verdict.ts';
import { waterfallTables } from '#src/lab/waterfall/figure.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { formatTextTable } from '../help.ts';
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
import { loadExperimentFile } from '#src/lab/real/file.ts';
import { prepareFigureOutput, writeFigures } from './figures.ts';
import { findingPathOf, replayCommandOf } from './finding-files.ts';
import { prepareHistoryFolder } from '#src/lab/real/nodes/history.ts';
import { runExperimentLocally } from '#src/lab/real/nodes/local.ts';
import { refuseIdleFlags, warnOfIdleFlags } from './run-flags.ts';
import { writeRunFinding } from './saved-finding.ts';
import { VerdictWriter } from './verdict-writer.ts';
import { runCampaignOnWorkers, shrinkFailingRunInWorker } from '#src/lab/real/simulation/workers.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { KONTIKI_VERSION } from '#src/node/version.ts';
import { collectStoredRuns, type StoredRun, StoringCampaign } from '#src/lab/measurement/stored-runs.ts';
import type { RunSource } from '#src/lab/measurement/worker-pool.ts';
import { SPREAD_FLAG_NAMES } from './spread/flags.ts';
import { ResultFolders } from './spread/result-folders.ts';
import { adviseSearchOfCores } from './search-advice.ts';
import { SampleFile } from './sample-file.ts';

const OUTPUTS = ['csv', 'samples'];

export async function measurementCommand(
  path: string,
  flags: ParsedFlags,
  { compares }: { compares: boolean },
): Promise<number> {
  const experiment = withSeeds(await loadExperimentFile(path), flags);
  const stored = await openStoredRuns(experiment, { path, flags });
  const writer = await VerdictWriter.open(flags, OUTPUTS);
  const figures = await prepareFigureOutput(flags);
  const end = new EarlyEnd();
  const stop = new AbortController();
  end.onEnd = () => stop.abort();
  end.isPatient = flags.values['target'] === 'local';
  const { signal } = stop;
  if (stored !== undefined && !stored.folders.isMerge) {
    const campaign = new StoringCampaign(experiment, stored.folders, campaignOptionsOf(flags));
    await playOnWorkers(campaign, { experiment, flags, signal });
    if (stored.folders.shard !== undefined) {
      end.forget();
      return end.signal === undefined ? stored.folders.finishShard(campaign) : SIGNALLED + end.signal;
    }
  }
  const results =
    stored === undefined
      ? await playMeasurement(experiment, { path, flags, signal })
      : storedResultsOf(experiment, stored, flags);
  if (!signal.aborted && results.origin?.target !== 'local') results.cases = await casesOf(results);
  printTables(results, writer, compares);
  writer.add(await withSavedFindings(results, { path, flags }));
  const again = `${KONTIKI_INVOCATION} lab ${compares ? 'compare' : 'run'} ${quoteShellWord(path)}${seedsOf(results)}`;
  const code = await writer.finish(measurementReportOf(results, again));
  if (figures !== undefined) await writeFigures(results, figures);
  end.forget();
  // Exit explicitly, because pending requests to stopped nodes would keep the process alive.
  if (end.signal !== undefined) process.exit(SIGNALLED + end.signal);
  return code;
}

interface StoredRuns {
  folders: ResultFolders<StoredRun>;
  origin: ExperimentProvenance;
}

async function openStoredRuns(
  experiment: Experiment,
  { path, flags }: { path: string; flags: ParsedFlags },
): Promise<StoredRuns | undefined> {
  if (!SPREAD_FLAG_NAMES.some((name) => name in flags.values)) return undefined;
  if (readChoiceFlag(flags, 'target', 'simulator', ['simulator', 'local']) === 'local')
    refuseIdleFlags(
      flags,
      SPREAD_FLAG_NAMES,
      'is for the simulator: the figures of real nodes depend on their machine and its load',
    );
  new ExperimentCampaign(experiment).requireRuns();
  const origin = await recordExperimentProvenance(path, 'simulator');
  // Only the first seed keeps its timeline. The number of seeds is no input, so that a folder can grow.
  const inputs = { ...origin.hashes, '--seed': String(experiment.seeds.first) };
  return { folders: ResultFolders.open(flags, () => inputs)!, origin };
}

/** One machine reads its own runs back too, so its report cannot differ from that of a merge. */
function storedResultsOf(
  experiment: Experiment,
  { folders, origin }: StoredRuns,
  flags: ParsedFlags,
): ExperimentResults {
  const { outcomes, doubts, isComplete } = collectStoredRuns(experiment, folders, campaignOptionsOf(flags));
  const merge = { doubts: [...folders.doubts(), ...doubts], notes: folders.notes };
  return {
    experiment,
    outcomes,
    version: folders.program.version,
    tookMs: 0,
    cases: {},
    ...(!isComplete && !folders.isMerge && { planned: new ExperimentCampaign(experiment).total }),
    ...(merge.doubts.length + merge.notes.length > 0 && { merge }),
    origin: { ...origin, commit: folders.program.commit },
  };
}

/** Returns the verdict, with the command that replays each open finding. Its outcome does not depend on the saving. */
async function withSavedFindings(
  results: ExperimentResults,
  { path, flags }: { path: string; flags: ParsedFlags },
): Promise<LabVerdict> {
  const { experiment, outcomes, origin } = results;
  const verdict = judgeMeasurement(results);
  const save = async (finding: FindingGroup, at: number): Promise<FindingGroup> => {
    const { cause, isAccepted, lines = [] } = finding;
    if (isAccepted) return finding;
    const run = outcomes.find((one) => one.ending !== 'measured' && causeOfFailedRun(one) === cause);
    const { variant } = run ?? checkExpectations(results).find(({ name }) => cause === `expected ${name}`)!;
    const { first, count } = experiment.seeds;
    const played = run === undefined ? { seed: first, seeds: count } : { seed: run.seed, worldHash: run.worldHash };
    const engine = run?.isHunt ? 'safety' : origin!.target;
    const file = `${findingPathOf(flags, [experiment.name, variant, at + 1])}.json`;
    const hasSteps = run?.traceHash && engine === 'simulator' && ['consensus', 'nodes'].includes(experiment.world.tier);
    const steps = `step by step: ${KONTIKI_INVOCATION} lab trace ${quoteShellWord(path)} --seed ${played.seed} --variant ${quoteShellWord(variant)}`;
    try {
      await writeRunFinding(file, { engine, experiment: path, cause, variant, ...played });
      return { ...finding, lines: hasSteps ? [...lines, steps] : lines, again: replayCommandOf(file) };
    } catch (error) {
      return {
        ...finding,
        lines: [...lines, `it could not be saved: ${errorMessageOf(error)}; choose another folder with --findings`],
      };
    }
  };
  const notes = [...verdict.notes, ...(verdict.findings.length === 0 ? adviseSearchOfCores(experiment) : [])];
  return { ...verdict, notes, findings: await Promise.all(verdict.findings.map(save)) };
}

/**
 * Compares results that earlier runs have written. Those runs have given the exit codes of their findings, and the result
 * from before a fix rightly has some, so this command fails only if it cannot write its files.
 */
export async function compareResultsCommand(paths: readonly string[], flags: ParsedFlags): Promise<number> {
  const ofRuns = ['seed', 'seeds', 'workers', 'precision', 'target', 'data', 'port', 'history', 'findings'];
  refuseIdleFlags(
    flags,
    SPREAD_FLAG_NAMES,
    'is for one experiment; to merge several folders, write --merge before each',
  );
  warnOfIdleFlags(flags, ofRuns, 'is for runs, and a comparison of results plays none');
  const writer = await VerdictWriter.open(flags, OUTPUTS);
  const figures = await prepareFigureOutput(flags);
  const all = await Promise.all(
    paths.map(async (path) => ({ name: basename(path, '.json'), results: await resultsFrom(path) })),
  );
  const results = mergeExperimentResults(all);
  const again = `${KONTIKI_INVOCATION} lab compare ${paths.map(quoteShellWord).join(' ')}`;
  printTables(results, writer, true);
  writer.add(judgeMeasurement(results));
  const isWritten = await writer.writeFiles(measurementReportOf(results, again));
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

/** Plays the runs on the target that the flags name. After the signal it returns those that were played. */
export async function playMeasurement(
  experiment: Experiment,
  { path, flags, signal }: { path: string; flags: ParsedFlags; signal: AbortSignal },
): Promise<ExperimentResults> {
  const target = readChoiceFlag(flags, 'target', 'simulator', ['simulator', 'local']);
  const origin = await recordExperimentProvenance(path, target);
  const startedMs = performance.now();
  const { outcomes, planned } = await (target === 'local' ? playOnMachine : playInSimulator)(experiment, flags, signal);
  const tookMs = Math.round(performance.now() - startedMs);
  return {
    experiment,
    outcomes,
    version: KONTIKI_VERSION,
    tookMs,
    cases: {},
    ...(signal.aborted && outcomes.length < planned && { planned }),
    origin,
  };
}

const campaignOptionsOf = (flags: ParsedFlags): CampaignOptions => ({
  precision: readIntegerFlag(flags, 'precision', 0, { min: 0, max: 100 }) / 100,
  compact: new SampleFile().compact,
});

async function playInSimulator(experiment: Experiment, flags: ParsedFlags, signal: AbortSignal) {
  const campaign = new ExperimentCampaign(experiment, campaignOptionsOf(flags));
  campaign.requireRuns();
  await playOnWorkers(campaign, { experiment, flags, signal });
  return { outcomes: campaign.sorted(), planned: campaign.total };
}

async function playOnWorkers(
  campaign: RunSource,
  { experiment, flags, signal }: { experiment: Experiment; flags: ParsedFlags; signal: AbortSignal },
): Promise<void> {
  refuseIdleFlags(flags, ['history'], 'is for real nodes; add --target local');
  warnOfIdleFlags(flags, ['data', 'port'], 'is for real nodes; add --target local');
  if (experiment.variants.length < 2)
    warnOfIdleFlags(flags, ['precision'], 'is that of the difference between variants, and there is only one');
  const count = readIntegerFlag(flags, 'workers', 0, { min: 0, max: 256 });
  addAbortListener(signal, () => {
    campaign.stop();
    process.stderr.write('Finishing the current runs. Press Ctrl-C again to stop now.\n');
  });
  await runCampaignOnWorkers(campaign, {
    ...(count > 0 && { count }),
    ...(flags.values['quiet'] !== true && { progress: progressOf(campaign, performance.now()) }),
  });
}

async function playOnMachine(experiment: Experiment, flags: ParsedFlags, signal: AbortSignal) {
  warnOfIdleFlags(flags, ['workers', 'precision'], 'is for the simulator: real nodes play all runs, one at a time');
  const outcomes = await runExperimentLocally(experiment, {
    data: resolve(readTextFlag(flags, 'data', '')),
    port: readIntegerFlag(flags, 'port', 0, { min: 1, max: 64_000 }),
    note: (text) => void (flags.values['quiet'] === true || process.stderr.write(`${text}\n`)),
    history: await prepareHistoryFolder(readTextFlag(flags, 'history', '')),
    onEarlyEnd(stop) {
      signal.throwIfAborted();
      addAbortListener(signal, stop);
    },
  });
  return { outcomes, planned: experiment.variants.length * experiment.seeds.count };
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
    if (isAcceptedFailure(experiment, found)) continue;
    const hunt = found.isHunt === true ? { hunt: safetyConditionsOf(experiment) } : {};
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

function progressOf(campaign: RunSource & { stored?: number }, startedMs: number): () => void {
  let toldMs = startedMs;
  let played = 0;
  return () => {
    const nowMs = performance.now();
    played += 1;
    const done = played + (campaign.stored ?? 0);
    if (nowMs - toldMs < (process.stderr.isTTY ? 200 : LINE_MS)) return;
    toldMs = nowMs;
    const leftMs = ((nowMs - startedMs) / played) * (campaign.total - done);
    const text = `${done} of ${campaign.total} runs, ${Math.ceil(leftMs / 1000)} s left`;
    process.stderr.write(process.stderr.isTTY ? `\r\x1b[K${text}` : `${text}\n`);
  };
}

const seedsOf = ({ experiment: { seeds } }: ExperimentResults): string =>
  ` --seed ${seeds.first} --seeds ${seeds.count}`;

export const measurementReportOf = (results: ExperimentResults, again: string) => ({
  name: results.experiment.name,
  question: results.experiment.question,
  again,
  source: results.origin?.source ?? '',
  lead: () => renderMeasurementLead(results),
  sections: () => renderMeasurementSections(results),
  json: () => results,
  texts: { csv: () => formatRunsCsv(results), samples: () => formatSamplesCsv(results) },
});

function printTables(results: ExperimentResults, { print }: VerdictWriter, compares: boolean): void {
  const { experiment, outcomes, tookMs } = results;
  const virtualMs = outcomes.reduce((sum, one) => sum + one.virtualMs, 0);
  if (experiment.question !== '') print(experiment.question);
  const answer = formatAnswer(results);
  if (answer.length > 0) print(`${answer.join('\n')}\n`);
  const seconds = Math.max(0.001, tookMs / 1000);
  const pace =
    virtualMs === 0 || results.origin?.target === 'local'
      ? ''
      : `, ${(virtualMs / 1000 / seconds).toFixed(0)} s of virtual time a second`;
  print(
    `${experiment.name}: ${outcomes.length} ${outcomes.length === 1 ? 'run' : 'runs'}${tookMs === 0 ? '' : ` in ${seconds.toFixed(1)} s${pace}`}\n`,
  );
  const tables = [
    experimentResultRows(results),
    ...(compares ? [pairedDifferenceRows(results)] : []),
    initialLeaderTableRows(results),
  ];
  for (const rows of tables) if (rows.length > 1) print(`${formatTextTable(rows)}\n`);
  for (const { title, rows, note } of waterfallTables(results)) print(`${title}\n${formatTextTable(rows)}\n${note}\n`);
  if (compares && hasNoCommonSeeds(results)) print('! no differences: no seed was played with two variants');
}
