/**
 * `kontiki lab run` for an experiment on a controller: runs each variant on its target, prints the verdict, and writes
 * a "finding" file for each fault that made the controller misbehave. Given such a file, it replays that one fault.
 * Read next: src/lab/controllers/controllers.ts, finding-files.ts.
 */
import { availableParallelism } from 'node:os';
import { dirname, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { errorMessageOf, Fault } from '#src/base/fault.ts';
import { importUserModule } from '#src/drivers/user-modules.ts';
import { manifestFilesIn } from '#src/host/user-files.ts';
import { type ControllerTrial, runControllerTrial } from '#src/lab/controllers/controllers.ts';
import { createDifferenceFilter } from '#src/lab/controllers/excuses.ts';
import type { ControllerExperiment, ControllerVariant } from '#src/lab/controllers/experiment.ts';
import { formatJunitReport, type JunitSuite } from '#src/lab/controllers/junit.ts';
import { isSimulatedController, readControllerExperiment } from '#src/lab/controllers/read.ts';
import type { ClusterInvariant } from '#src/lab/controllers/run.ts';
import type { ControllerLabTarget } from '#src/lab/controllers/stage.ts';
import { buildControllerScenario } from '#src/lab/controllers/steps.ts';
import {
  faultTableRows,
  formatControllerFinding,
  formatIgnoredDifferences,
  formatInconclusiveReasons,
  formatMeasuredTiming,
  summarizeControllerVerdict,
} from '#src/lab/controllers/text.ts';
import {
  type ControllerOutcome,
  decideControllerOutcome,
  inconclusiveReasonsOf,
  OUTCOME_EXIT_CODES,
  OUTCOME_MARKS,
  worstControllerOutcome,
} from '#src/lab/controllers/verdict.ts';
import { createSimControllerTarget } from '#src/lab/controllers/simulated/controllers.ts';
import { BUILT_INS, type ControllerModule, ownController } from '#src/lab/controllers/simulated/programs.ts';
import { formatTextTable } from '../help.ts';
import { resolveOutputFlags, writeCommandOutputs } from '../output-flags.ts';
import { KONTIKI_INVOCATION } from '../self.ts';
import { runAsyncSimulation } from '../sim/event-loop.ts';
import { readIntegerFlag, type ParsedFlags, quoteShellWord, readTextFlag, UsageError } from '../usage.ts';
import { readExperimentFileText, resolveExperimentFile } from './file.ts';
import { readLabFindingFile, type LabFindingFile, writeLabFindingFile } from './finding-files.ts';
import { createRealControllerTarget } from './real-controller/lanes.ts';

/** Flags of `lab run` that do not apply to experiments on a controller. */
const OTHER_FLAGS = ['precision', 'csv', 'samples', 'figures', 'html'];
/** The interval between progress lines when the output is not a terminal. */
const LINE_MS = 10_000;
const DEFAULT_LANES_MAX = 8;

/**
 * Runs a controller experiment, or replays a failure that such an experiment has saved. Returns exit code 1 if a
 * variant does not have its expected outcome or the replayed failure reproduces, and 3 if no verdict was reached.
 */
export async function controllerExperimentCommand(
  path: string,
  flags: ParsedFlags,
  signal: AbortSignal,
): Promise<number> {
  for (const name of OTHER_FLAGS.filter((one) => flags.values[one] !== undefined))
    throw new UsageError(`--${name} is not for experiments on a controller; leave it out`);
  const finding = readLabFindingFile(path);
  return OUTCOME_EXIT_CODES[
    await (finding === undefined ? playAll(path, flags, signal) : replay(finding, flags, signal))
  ];
}

/** Reads a controller experiment from its file. Faults: UsageError, LAB_FILE. */
export function loadControllerExperiment(path: string): ControllerExperiment {
  return readControllerExperiment(path, readExperimentFileText(path), {
    directory: resolve(dirname(path)),
    builtIns: BUILT_INS,
    locate: (name) => resolveExperimentFile(path, name),
    read: readExperimentFileText,
    manifestsIn: manifestFilesIn,
  });
}

type Result = JunitSuite & { seed: number };

async function playAll(path: string, flags: ParsedFlags, signal: AbortSignal): Promise<ControllerOutcome> {
  const experiment = loadControllerExperiment(path);
  const only = readTextFlag(flags, 'variant', '');
  const variants = only === '' ? experiment.variants : [variantOf(experiment, only)];
  const first = readIntegerFlag(flags, 'seed', 1, { min: 0, max: 2 ** 31 });
  const seeds = Array.from(
    { length: readIntegerFlag(flags, 'seeds', 1, { min: 1, max: 10_000 }) },
    (_, at) => first + at,
  );
  const nextShare = timeShares(flags, variants.length * seeds.length);
  const outputs = await resolveOutputFlags(flags, ['json', 'junit']);
  const print = outputs.some(({ isStdout }) => isStdout) ? () => undefined : printLine;
  if (experiment.question !== '') print(`${experiment.question}\n`);
  const results: Result[] = [];
  await withTargets(experiment, { flags, signal }, async (trialOf) => {
    for (const variant of variants) {
      const title = titleOf(experiment, variant);
      const report = findingReporter({
        folder: readTextFlag(flags, 'findings', 'findings'),
        name: experiment.name,
        print,
      });
      for (const seed of seeds) {
        const startedMs = performance.now();
        const verdict = await runControllerTrial({
          ...(await trialOf(variant, seed)),
          ...nextShare(),
          onFinding: (finding, steps) =>
            report({ experiment: path, variant: variant.name, seed, steps: [...steps], finding }),
        });
        const suite = seeds.length > 1 ? `${title}, seed ${seed}` : title;
        results.push({ title: suite, variant, seed, verdict, tookMs: performance.now() - startedMs });
        if (signal.aborted) break;
      }
      const own = results.filter((result) => result.variant === variant);
      for (const line of verdictLines(experiment, variant, own)) print(line);
      if (signal.aborted) break;
    }
  });
  const judged = results.map(({ variant, seed, verdict }) => {
    return {
      variant: variant.name,
      seed,
      outcome: decideControllerOutcome(variant, verdict, experiment.unjudgedMax),
      verdict,
    };
  });
  const isWritten = await writeCommandOutputs(outputs, {
    json: () => `${JSON.stringify({ name: experiment.name, results: judged })}\n`,
    junit: () => formatJunitReport(results, experiment.unjudgedMax),
  });
  return isWritten ? worstControllerOutcome(judged.map(({ outcome }) => outcome)) : 'failed';
}

/**
 * Divides the --minutes budget among the trials of an experiment. Each call of the returned function gives the next
 * trial its share of the remaining time.
 */
function timeShares(flags: ParsedFlags, trials: number): () => Pick<ControllerTrial, 'isTimeUp'> {
  const given = readTextFlag(flags, 'minutes', '');
  if (given === '') return () => ({});
  if (!/^\d*\.?\d+$/.test(given) || Number(given) === 0)
    throw new UsageError(`--minutes is '${given}'; it must be a number above 0, such as 10 or 0.5`);
  const endMs = performance.now() + Number(given) * 60_000;
  let left = trials;
  return () => {
    const shareEndMs = performance.now() + (endMs - performance.now()) / left;
    left -= 1;
    return { isTimeUp: () => performance.now() >= shareEndMs };
  };
}

/** Prints a line, overwriting the progress line if there is one. */
function printLine(line: string): void {
  if (process.stderr.isTTY) process.stderr.write('\r\x1b[K');
  console.log(line);
}

/**
 * Saves and prints each controller failure that an experiment variant finds, as it occurs. The first failure for each
 * kind of injected fault is printed in full, and later failures as a single line.
 */
function findingReporter({ folder, name, print }: { folder: string; name: string; print: (line: string) => void }) {
  const kinds: (string | undefined)[] = [];
  return async (found: LabFindingFile): Promise<void> => {
    const kind = found.finding.fault?.kind;
    const isFirst = !kinds.includes(kind);
    const file = await writeLabFindingFile(found, { folder, name, number: kinds.push(kind) });
    const lines = formatControllerFinding(found.finding, found.steps);
    print(
      isFirst
        ? `${lines.join('\n')}\n  again: ${KONTIKI_INVOCATION} lab run ${quoteShellWord(file)}\n`
        : `${lines[0]} (${file})\n`,
    );
  };
}

function verdictLines(
  experiment: ControllerExperiment,
  variant: ControllerVariant,
  results: readonly Result[],
): string[] {
  const { unjudgedMax } = experiment;
  const title = titleOf(experiment, variant);
  const verdicts = results.map(({ verdict }) => verdict);
  const outcomes = verdicts.map((verdict) => decideControllerOutcome(variant, verdict, unjudgedMax));
  const worst = worstControllerOutcome(outcomes);
  return [
    summaryOf(title, results),
    `\n${formatTextTable(faultTableRows(variant, verdicts))}\n`,
    ...formatMeasuredTiming(verdicts),
    ...formatIgnoredDifferences(verdicts),
    ...formatInconclusiveReasons(verdicts, unjudgedMax),
    `${OUTCOME_MARKS[worst]} ${title}: ${summarizeControllerVerdict(variant, verdicts[outcomes.indexOf(worst)]!, unjudgedMax)}\n`,
  ];
}

const titleOf = ({ name, variants }: ControllerExperiment, variant: ControllerVariant): string =>
  variants.length > 1 ? `${name}, ${variant.name}` : name;

function summaryOf(title: string, results: readonly Result[]): string {
  const sum = (of: (result: Result) => number): number => results.reduce((total, one) => total + of(one), 0);
  const faulted = sum(({ verdict }) => verdict.played.length + verdict.notReached.length);
  const runs = `${sum(({ verdict }) => verdict.references)} runs without faults, ${faulted} with one`;
  return `${title}: ${results[0]?.verdict.writes} writes; ${runs}; ${(sum(({ tookMs }) => tookMs) / 1000).toFixed(1)} s`;
}

async function replay(
  { experiment: path, variant: name, seed, finding }: LabFindingFile,
  flags: ParsedFlags,
  signal: AbortSignal,
): Promise<ControllerOutcome> {
  for (const flag of ['junit', 'minutes'].filter((one) => flags.values[one] !== undefined))
    throw new UsageError(`--${flag} is not for the replay of a finding; leave it out`);
  const experiment = loadControllerExperiment(path);
  const variant = variantOf(experiment, name);
  const faults = finding.fault === undefined ? [] : [finding.fault];
  const verdict = await withTargets(experiment, { flags, signal }, async (trialOf) =>
    runControllerTrial({ ...(await trialOf(variant, seed)), choose: () => faults }),
  );
  const [again] = [...verdict.findings, ...verdict.unconfirmed];
  if (again !== undefined) {
    printLine(`${formatControllerFinding(again, verdict.steps).join('\n')}\n✘ the finding shows again`);
    return 'failed';
  }
  const isJudged = faults.length === 0 ? !verdict.isInterrupted : inconclusiveReasonsOf(verdict, 0).length === 0;
  if (isJudged) printLine('✔ the run shows no difference now');
  else if (verdict.notReached.length === 0)
    printLine(`${formatInconclusiveReasons([verdict]).join('\n')}\n? not judged`);
  else printLine(`? not judged: '${faults[0]?.what}' did not happen, so the fault was not played; run ${path} again`);
  return isJudged ? 'passed' : 'not-judged';
}

function variantOf({ name: title, variants }: ControllerExperiment, name: string): ControllerVariant {
  const variant = variants.find((one) => one.name === name);
  if (variant !== undefined) return variant;
  throw new UsageError(`${title} has no variant '${name}'; it has ${variants.map((one) => one.name).join(', ')}`);
}

/** Calls `play` with a function that prepares the trial of a variant on its target, and closes the targets afterwards. */
async function withTargets<T>(
  experiment: ControllerExperiment,
  { flags, signal }: { flags: ParsedFlags; signal: AbortSignal },
  play: (trialOf: (variant: ControllerVariant, seed: number) => Promise<ControllerTrial>) => Promise<T>,
): Promise<T> {
  const { references, runsMax, quietMs, patienceMs } = experiment;
  const common = { references, runsMax, quietMs, patienceMs, measuresTimes: true, signal };
  const excuse = createDifferenceFilter(experiment.ignore);
  const lanes = lanesOf(experiment, flags);
  const invariants = await invariantsOf(experiment.invariants);
  let real: ReturnType<typeof createRealControllerTarget> | undefined;
  const targetOf = async ({ controller }: ControllerVariant): Promise<ControllerLabTarget> => {
    if (controller.type === 'builtIn') return simulator(controller.name, signal);
    if (controller.type === 'module')
      return simulator(ownController(await moduleOf(controller.path), controller.env), signal);
    const data = resolve(readTextFlag(flags, 'data', ''));
    const port = flags.values['port'] === undefined ? 0 : readIntegerFlag(flags, 'port', 0, { min: 0, max: 64_000 });
    const note = (text: string): void => void (flags.values['quiet'] === true || console.error(text));
    return (real ??= createRealControllerTarget(experiment, { data, port, lanes, note, signal }));
  };
  const trialOf = async (variant: ControllerVariant, seed: number): Promise<ControllerTrial> => ({
    ...common,
    excuse,
    invariants,
    variant,
    seed,
    story: buildControllerScenario(experiment, variant),
    target: await targetOf(variant),
    ...(flags.values['quiet'] === true ? {} : { onRun: progressOf(titleOf(experiment, variant)) }),
  });
  try {
    return await play(trialOf);
  } finally {
    await real?.close();
  }
}

/**
 * Returns how many experiment runs execute in parallel. Each parallel run has its own cluster, so memory also limits
 * their number. Real Pods may need the machine's ports and all its cores.
 */
function lanesOf({ pods, variants }: ControllerExperiment, flags: ParsedFlags): number {
  if (flags.values['workers'] !== undefined && variants.every(({ controller }) => isSimulatedController(controller)))
    throw new UsageError(
      '--workers is not for a controller in the simulator, which plays one run at a time; leave it out',
    );
  const standard = pods === 'real' ? 1 : Math.min(availableParallelism(), DEFAULT_LANES_MAX);
  return readIntegerFlag(flags, 'workers', standard, { min: 1, max: 64 });
}

function simulator(
  subject: Parameters<typeof createSimControllerTarget>[0]['subject'],
  signal: AbortSignal,
): ControllerLabTarget {
  return createSimControllerTarget({ subject, withTurns: runAsyncSimulation, signal });
}

async function moduleOf(path: string): Promise<ControllerModule> {
  const { default: start } = await imported(path);
  if (typeof start === 'function') return start as ControllerModule;
  throw wrongFile(
    `${path} has no default export that is a function; write 'export default function start({ client, informer })'`,
  );
}

async function invariantsOf(path: string | undefined): Promise<Record<string, ClusterInvariant>> {
  if (path === undefined) return {};
  const functions = Object.entries(await imported(path)).filter(([, one]) => typeof one === 'function');
  if (functions.length > 0) return Object.fromEntries(functions) as Record<string, ClusterInvariant>;
  throw wrongFile(`${path} exports no function; an invariant is 'export function name({ objects })'`);
}

async function imported(path: string): Promise<Record<string, unknown>> {
  try {
    return await importUserModule(pathToFileURL(path).href);
  } catch (error) {
    throw wrongFile(`${path} cannot be loaded: ${errorMessageOf(error)}`);
  }
}

const wrongFile = (message: string): Fault => new Fault('LAB_FILE', message, 'never');

function progressOf(name: string): NonNullable<ControllerTrial['onRun']> {
  let toldMs = performance.now();
  return ({ done, planned }) => {
    if (performance.now() - toldMs < (process.stderr.isTTY ? 200 : LINE_MS)) return;
    toldMs = performance.now();
    const text = `${name}: ${done} of ${planned} runs with a fault`;
    process.stderr.write(process.stderr.isTTY ? `\r\x1b[K${text}` : `${text}\n`);
  };
}
