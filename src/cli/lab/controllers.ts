/**
 * `kontiki lab run` for an experiment on a controller: plays each variant on its target, prints the verdict, and writes a file for
 * each finding. Given such a file, it plays that one fault again.
 * Read next: src/lab/controllers/controllers.ts, finding-files.ts.
 */
import { readdirSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Fault, messageOf } from '#src/base/fault.ts';
import { examine, type Trial, type Verdict } from '#src/lab/controllers/controllers.ts';
import { excusesOf } from '#src/lab/controllers/excuses.ts';
import type { ControllerExperiment, Variant } from '#src/lab/controllers/experiment.ts';
import { readControllerExperiment } from '#src/lab/controllers/read.ts';
import type { Invariant } from '#src/lab/controllers/run.ts';
import type { Target } from '#src/lab/controllers/stage.ts';
import { storyOf } from '#src/lab/controllers/steps.ts';
import { allowanceLines, doubtLines, faultRows, findingLines, surpriseOf } from '#src/lab/controllers/text.ts';
import { simulatedTarget } from '#src/lab/sim/controllers/controllers.ts';
import { BUILT_INS, type ControllerModule, ownController } from '#src/lab/sim/controllers/programs.ts';
import { tableOf } from '../help.ts';
import { outputFlags, writeAll } from '../output-flags.ts';
import { KONTIKI } from '../self.ts';
import { withTurns } from '../sim/event-loop.ts';
import { type Flags, integerFlag, shellWord, textFlag, UsageError } from '../usage.ts';
import { fileBeside, namedText } from './file.ts';
import { findingIn, type FindingFile, writeFindings } from './finding-files.ts';
import { realTarget } from './real-controller/real-controller.ts';

/** Flags of `lab run` that mean nothing here. */
const OTHER_FLAGS = ['workers', 'precision', 'csv', 'samples', 'figures', 'html'];
/** The findings that are printed of each kind of fault. All of them get a file. */
const SHOWN_OF_A_KIND = 1;
/** The time between two lines of progress when the output is no terminal. */
const LINE_MS = 10_000;

/** Exit code 1 when a variant does not end as it expects, or when a replayed finding shows again. */
export async function controllersCommand(path: string, flags: Flags, signal: AbortSignal): Promise<number> {
  for (const name of OTHER_FLAGS.filter((one) => flags.values[one] !== undefined))
    throw new UsageError(`--${name} is not for experiments on a controller; leave it out`);
  const finding = findingIn(path);
  try {
    return await (finding === undefined ? playAll(path, flags, signal) : replay(finding, flags, signal));
  } catch (error) {
    if (!signal.aborted) throw error;
    console.error('the experiment was stopped; it has no verdict');
    return 1;
  }
}

/** Faults: UsageError, LAB_FILE. */
export function controllerExperimentFrom(path: string): ControllerExperiment {
  return readControllerExperiment(path, namedText(path), {
    ...{ directory: resolve(dirname(path)), builtIns: BUILT_INS },
    ...{ locate: (name) => fileBeside(path, name), read: namedText, manifestsIn },
  });
}

function manifestsIn(path: string): string[] | undefined {
  if (!statSync(path).isDirectory()) return undefined;
  const names = readdirSync(path).filter((name) => /\.(ya?ml|json)$/.test(name));
  return names.toSorted().map((name) => join(path, name));
}

async function playAll(path: string, flags: Flags, signal: AbortSignal): Promise<number> {
  const experiment = controllerExperimentFrom(path);
  const only = textFlag(flags, 'variant', '');
  const variants = only === '' ? experiment.variants : [variantOf(experiment, only)];
  const first = integerFlag(flags, 'seed', 1, { min: 0, max: 2 ** 31 });
  const seeds = Array.from({ length: integerFlag(flags, 'seeds', 1, { min: 1, max: 10_000 }) }, (_, at) => first + at);
  const outputs = await outputFlags(flags, ['json']);
  const print = outputs.some(({ isStdout }) => isStdout) ? () => undefined : console.log;
  if (experiment.question !== '') print(`${experiment.question}\n`);
  const results: { variant: string; seed: number; verdict: Verdict }[] = [];
  let isAsExpected = true;
  await withTargets(experiment, { flags, signal }, async (trialOf) => {
    for (const variant of variants) {
      const startedMs = performance.now();
      const own: typeof results = [];
      for (const seed of seeds)
        own.push({ variant: variant.name, seed, verdict: await examine(await trialOf(variant, seed)) });
      if (process.stderr.isTTY) process.stderr.write('\r\x1b[K');
      results.push(...own);
      const found = own.flatMap(({ seed, verdict: { findings, steps } }) =>
        findings.map((finding) => ({ experiment: path, variant: variant.name, seed, steps, finding })),
      );
      const files = await writeFindings(textFlag(flags, 'findings', 'findings'), experiment.name, found);
      const verdicts = own.map(({ verdict }) => verdict);
      const surprise = verdicts.map((verdict) => surpriseOf(variant, verdict)).find((one) => one !== undefined);
      isAsExpected &&= surprise === undefined;
      const title = titleOf(experiment, variant);
      print(summaryOf(title, verdicts, performance.now() - startedMs));
      print(`\n${tableOf(faultRows(variant, verdicts))}\n`);
      for (const line of [...shownLines(found, files), ...doubtLines(verdicts), ...allowanceLines(verdicts)])
        print(line);
      const usual = found.length === 0 ? 'no finding' : `findings as expected, with ${variant.expect.join(', ')}`;
      print(`${surprise === undefined ? '✔' : '✘'} ${title}: ${surprise ?? usual}\n`);
    }
  });
  const isWritten = await writeAll(outputs, { json: () => `${JSON.stringify({ name: experiment.name, results })}\n` });
  return isWritten && isAsExpected ? 0 : 1;
}

const titleOf = ({ name, variants }: ControllerExperiment, variant: Variant): string =>
  variants.length > 1 ? `${name}, ${variant.name}` : name;

function summaryOf(title: string, verdicts: readonly Verdict[], tookMs: number): string {
  const sum = (of: (verdict: Verdict) => number): number => verdicts.reduce((total, one) => total + of(one), 0);
  const faulted = sum(({ played, notReached }) => played.length + notReached.length);
  const runs = `${sum(({ references }) => references)} runs without faults, ${faulted} with one`;
  return `${title}: ${verdicts[0]?.writes} writes; ${runs}; ${(tookMs / 1000).toFixed(1)} s`;
}

function shownLines(found: readonly FindingFile[], files: readonly string[]): string[] {
  const byKind = Map.groupBy(found, ({ finding }) => finding.fault?.kind);
  const shown = [...byKind.values()].flatMap((all) => all.slice(0, SHOWN_OF_A_KIND));
  const more = found.length - shown.length;
  return [
    ...shown.flatMap((one) => [
      ...findingLines(one.finding, one.steps),
      `  again: ${KONTIKI} lab run ${shellWord(files[found.indexOf(one)]!)}\n`,
    ]),
    ...(more > 0 ? [`${more} more ${more === 1 ? 'finding is' : 'findings are'} in ${dirname(files[0]!)}`] : []),
  ];
}

async function replay(
  { experiment: path, variant: name, seed, finding }: FindingFile,
  flags: Flags,
  signal: AbortSignal,
) {
  const experiment = controllerExperimentFrom(path);
  const variant = variantOf(experiment, name);
  const faults = finding.fault === undefined ? [] : [finding.fault];
  const { findings, unconfirmed, notReached, steps } = await withTargets(
    experiment,
    { flags, signal },
    async (trialOf) => examine({ ...(await trialOf(variant, seed)), choose: () => faults }),
  );
  const [again] = [...findings, ...unconfirmed];
  if (again !== undefined) console.log(`${findingLines(again, steps).join('\n')}\n✘ the finding shows again`);
  else if (notReached.length > 0)
    console.log(`! '${faults[0]?.what}' did not happen, so the fault was not played; run ${path} again`);
  else console.log('✔ the run shows no difference now');
  return again === undefined && notReached.length === 0 ? 0 : 1;
}

function variantOf({ name: title, variants }: ControllerExperiment, name: string): Variant {
  const variant = variants.find((one) => one.name === name);
  if (variant !== undefined) return variant;
  throw new UsageError(`${title} has no variant '${name}'; it has ${variants.map((one) => one.name).join(', ')}`);
}

/** Calls `play` with a function that prepares the trial of a variant on its target, and closes the targets afterwards. */
async function withTargets<T>(
  experiment: ControllerExperiment,
  { flags, signal }: { flags: Flags; signal: AbortSignal },
  play: (trialOf: (variant: Variant, seed: number) => Promise<Trial>) => Promise<T>,
): Promise<T> {
  const { references, runsMax, quietMs, patienceMs } = experiment;
  const common = { references, runsMax, quietMs, patienceMs, excuse: excusesOf(experiment.ignore) };
  const invariants = await invariantsOf(experiment.invariants);
  let real: ReturnType<typeof realTarget> | undefined;
  const targetOf = async ({ controller }: Variant): Promise<Target> => {
    if (controller.type === 'builtIn') return simulator(controller.name, signal);
    if (controller.type === 'module')
      return simulator(ownController(await moduleOf(controller.path), controller.env), signal);
    const data = resolve(textFlag(flags, 'data', ''));
    const port = integerFlag(flags, 'port', 0, { min: 1, max: 64_000 });
    const note = (text: string): void => void (flags.values['quiet'] === true || console.error(text));
    return (real ??= realTarget(experiment, { data, port, note, signal }));
  };
  const trialOf = async (variant: Variant, seed: number): Promise<Trial> => ({
    ...{ ...common, invariants, variant, seed, story: storyOf(experiment, variant) },
    target: await targetOf(variant),
    ...(flags.values['quiet'] === true ? {} : { onRun: progressOf(titleOf(experiment, variant)) }),
  });
  try {
    return await play(trialOf);
  } finally {
    await real?.close();
  }
}

function simulator(subject: Parameters<typeof simulatedTarget>[0]['subject'], signal: AbortSignal): Target {
  return simulatedTarget({ subject, withTurns, signal });
}

async function moduleOf(path: string): Promise<ControllerModule> {
  const { default: start } = await imported(path);
  if (typeof start === 'function') return start as ControllerModule;
  throw wrongFile(
    `${path} has no default export that is a function; write 'export default function start({ client, informer })'`,
  );
}

async function invariantsOf(path: string | undefined): Promise<Record<string, Invariant>> {
  if (path === undefined) return {};
  const functions = Object.entries(await imported(path)).filter(([, one]) => typeof one === 'function');
  if (functions.length > 0) return Object.fromEntries(functions) as Record<string, Invariant>;
  throw wrongFile(`${path} exports no function; an invariant is 'export function name({ objects })'`);
}

async function imported(path: string): Promise<Record<string, unknown>> {
  try {
    return (await import(pathToFileURL(path).href)) as Record<string, unknown>;
  } catch (error) {
    throw wrongFile(`${path} cannot be loaded: ${messageOf(error)}`);
  }
}

const wrongFile = (message: string): Fault => new Fault('LAB_FILE', message, 'never');

function progressOf(name: string): NonNullable<Trial['onRun']> {
  let toldMs = performance.now();
  return ({ done, planned }) => {
    if (performance.now() - toldMs < (process.stderr.isTTY ? 200 : LINE_MS)) return;
    toldMs = performance.now();
    const text = `${name}: ${done} of ${planned} runs with a fault`;
    process.stderr.write(process.stderr.isTTY ? `\r\x1b[K${text}` : `${text}\n`);
  };
}
