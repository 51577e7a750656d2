/**
 * `kontiki lab run` for an experiment on a controller: runs each variant on its target, prints the verdict, and writes
 * a "finding" file for each fault that made the controller misbehave. Given such a file, it replays that one fault.
 * Read next: src/lab/controllers/controllers.ts, finding-files.ts.
 */
import { availableParallelism } from 'node:os';
import { basename, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import { importUserModule } from '#src/drivers/user-modules.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { type ControllerTrial, runControllerTrial } from '#src/lab/controllers/controllers.ts';
import { judgeControllerTrial } from '#src/lab/controllers/evidence.ts';
import { createDifferenceFilter, describeIdleIgnores } from '#src/lab/controllers/excuses.ts';
import type { ControllerExperiment, ControllerVariant, IgnoredDifference } from '#src/lab/controllers/experiment.ts';
import { isSimulatedController, readControllerExperiment } from '#src/lab/controllers/read.ts';
import type { ClusterInvariant } from '#src/lab/controllers/run.ts';
import type { ControllerLabTarget } from '#src/lab/controllers/stage.ts';
import { buildControllerScenario } from '#src/lab/controllers/steps.ts';
import { formatControllerFinding } from '#src/lab/controllers/text.ts';
import { causeOfDifference } from '#src/lab/controllers/trace.ts';
import type { ControllerFinding } from '#src/lab/controllers/verdict.ts';
import { createSimControllerTarget } from '#src/lab/controllers/simulated/controllers.ts';
import { BUILT_INS, type ControllerModule, ownController } from '#src/lab/controllers/simulated/programs.ts';
import { searchesOfVariant, storyOfReconciler } from '#src/lab/exhaustive/reconciler.ts';
import { invariantsOfExportedFunctions, withFormerFaultNames } from '#src/lab/story/former-forms.ts';
import type { ObservedObject } from '#src/lab/story/pretended-nodes.ts';
import { withAcceptedCauses } from '#src/lab/verdict/accept-text.ts';
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import { invariantsOfModule } from '#src/sim/story/invariants.ts';
import { runAsyncSimulation } from '#src/lab/real/simulation/event-loop.ts';
import { readChoiceFlag, readIntegerFlag, type ParsedFlags, readTextFlag, UsageError } from '../usage.ts';
import { namesReconcileFunction } from '#src/lab/lab.ts';
import { readExperimentFileText, storyFilesBeside } from '#src/lab/real/file.ts';
import { readLabFindingFile, writeLabFindingFile, replayCommandOf } from './finding-files.ts';
import { createRealControllerTarget } from '#src/lab/real/controller/lanes.ts';
import { refuseIdleFlags, refuseOtherFlags } from './run-flags.ts';
import { createStoryRunner } from './story.ts';
import { reportOfRun, VERDICT_FLAGS, VerdictWriter } from './verdict-writer.ts';

/** The interval between progress lines when the output is not a terminal. */
const LINE_MS = 10_000;
const DEFAULT_LANES_MAX = 8;

/** Reads a controller experiment from its file. @throws UsageError, LAB_FILE. */
export function loadControllerExperiment(path: string, engine?: 'reconciler'): ControllerExperiment {
  return readControllerExperiment(
    path,
    readExperimentFileText(path),
    {
      ...storyFilesBeside(path),
      builtIns: BUILT_INS,
    },
    engine,
  );
}

/** Runs a controller experiment. As in earlier releases, `path` may also be one of its findings. */
export async function controllerExperimentCommand(
  path: string,
  flags: ParsedFlags,
  signal: AbortSignal,
): Promise<number> {
  const replayed = await replayControllerFinding(path, flags, signal);
  if (replayed !== undefined) return replayed;
  const usual = namesReconcileFunction(readExperimentFileText(path)) ? 'exhaustive' : 'local';
  if (readChoiceFlag(flags, 'target', usual, ['exhaustive', 'local']) === 'exhaustive')
    return await searchReconciler(path, flags, signal);
  refuseIdleFlags(flags, ['seconds', 'deviations'], 'is only for --target exhaustive; use --minutes');
  refuseIdleFlags(flags, ['accept'], "is only for the search of a controller with 'reconcile'; leave it out");
  const experiment = loadControllerExperiment(path);
  const variants = chosenVariantsOf(experiment, flags);
  if ('target' in flags.values && variants.some(({ controller }) => isSimulatedController(controller)))
    throw new UsageError(
      "--target local needs a controller with 'run' or 'deployment'; leave it out for the simulator",
    );
  const first = readIntegerFlag(flags, 'seed', 1, { min: 0, max: 2 ** 31 });
  const count = readIntegerFlag(flags, 'seeds', 1, { min: 1, max: 10_000 });
  const nextShare = timeShares(flags, variants.length * count);
  const writer = await VerdictWriter.open(flags);
  if (experiment.question !== '') writer.print(`${experiment.question}\n`);
  const results: object[] = [];
  await withTargets(experiment, { flags, signal }, async (trialOf) => {
    for (const variant of variants) {
      const again = new Map<ControllerFinding, string>();
      let number = 0;
      for (let seed = first; seed < first + count && !signal.aborted; seed += 1) {
        const startedMs = performance.now();
        // A run can take minutes, so each finding is saved and named as it occurs.
        const onFinding: ControllerTrial['onFinding'] = async (finding, steps) => {
          const found = { experiment: path, variant: variant.name, seed, steps: [...steps], finding };
          const file = await writeLabFindingFile(found, { flags, name: experiment.name, number: (number += 1) });
          again.set(finding, replayCommandOf(file));
          writer.print(`${formatControllerFinding(finding, steps)[0]} (${file})`);
        };
        const trial = await trialOf(variant, seed);
        const matched = new Set<IgnoredDifference>();
        const excuse = createDifferenceFilter(experiment.ignore, matched);
        const seen = await runControllerTrial({ ...trial, ...nextShare(), excuse, onFinding });
        const title = `${titleOfVariant(experiment, variant)}${count > 1 ? `, seed ${seed}` : ''}`;
        const verdict = judgeControllerTrial(seen, {
          ...experiment,
          variant,
          title,
          again,
          doubts: trial.story.doubts?.() ?? [],
          tookMs: performance.now() - startedMs,
        });
        // A trial that has not passed may have ended before the difference that an entry is for.
        const idleIgnores = verdict.outcome === 'passed' ? describeIdleIgnores(experiment.ignore, matched) : [];
        writer.add(verdict, [...experiment.idleNotes, ...idleIgnores]);
        results.push({ variant: variant.name, seed, outcome: verdict.outcome, verdict: withFormerFaultNames(seen) });
      }
    }
  });
  return writer.finish({ ...experiment, ...reportOfRun(path, flags), json: () => ({ results }) });
}

async function searchReconciler(path: string, flags: ParsedFlags, signal: AbortSignal): Promise<number> {
  const experiment = loadControllerExperiment(path, 'reconciler');
  const variants = chosenVariantsOf(experiment, flags);
  const { variant: _chosen, accept: accepts, ...values } = flags.values;
  const play = createStoryRunner({ target: 'exhaustive', flags: { ...flags, values }, signal });
  const writer = await VerdictWriter.open(flags);
  if (experiment.question !== '') writer.print(`${experiment.question}\n`);
  const accepted = new Map<string, LabFinding>();
  for (const variant of variants.flatMap(searchesOfVariant)) {
    if (signal.aborted) break;
    const story = storyOfReconciler(experiment, variant, titleOfVariant(experiment, variant), basename(path));
    const isPlanted = variant.expect.length > 0;
    const verdict = await play(story, [], variant, { acceptsAll: accepts === true && !isPlanted });
    const found = verdict.findings.filter(({ cause }) => !isPlanted && !matchesAnyWildcard(experiment.accept, cause));
    for (const one of accepts === true ? found : []) accepted.getOrInsert(one.cause, one);
    const advice = `if that is intended, --accept writes ${found.length === 1 ? 'its cause' : 'these causes'} into ${path}`;
    const notes =
      accepts === true ? found.map(({ cause, message }) => `${cause}: ${message}`) : found.length > 0 ? [advice] : [];
    writer.add(verdict, [...experiment.idleNotes, ...notes], { isBrief: values['details'] !== true });
  }
  if (accepted.size > 0) {
    await writeOutputFile(path, withAcceptedCauses(readExperimentFileText(path), [...accepted.values()]));
    writer.print(`'accept' in ${path} has ${accepted.size} more ${accepted.size === 1 ? 'cause' : 'causes'} now`);
  }
  return writer.finish({ ...experiment, ...reportOfRun(path, flags) });
}

function chosenVariantsOf(experiment: ControllerExperiment, flags: ParsedFlags): ControllerVariant[] {
  const only = readTextFlag(flags, 'variant', '');
  return only === '' ? experiment.variants : [variantOf(experiment, only)];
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

export const titleOfVariant = ({ name, variants }: ControllerExperiment, variant: ControllerVariant): string =>
  variants.length > 1 ? `${name}, ${variant.name}` : name;

/** Plays the one fault of a finding again, with the experiment's file as it is now. Returns undefined for another file. */
export async function replayControllerFinding(
  path: string,
  flags: ParsedFlags,
  signal: AbortSignal,
): Promise<number | undefined> {
  const saved = readLabFindingFile(path);
  if (saved === undefined) return undefined;
  refuseOtherFlags(flags, [...Object.keys(VERDICT_FLAGS), 'data', 'port', 'workers'], 'this finding');
  const experiment = loadControllerExperiment(saved.experiment);
  const faults = saved.finding.fault === undefined ? [] : [saved.finding.fault];
  const variant = { ...variantOf(experiment, saved.variant), expect: [], faults: faults.map(({ kind }) => kind) };
  const causes = (saved.finding.differences ?? []).map((one) => causeOfDifference(one, saved.finding.fault));
  const accept = experiment.accept.filter((pattern) => !causes.some((cause) => matchesAnyWildcard([pattern], cause)));
  const writer = await VerdictWriter.open(flags);
  const startedMs = performance.now();
  const seen = await withTargets(experiment, { flags, signal }, async (trialOf) =>
    runControllerTrial({ ...(await trialOf(variant, saved.seed)), accept, choose: () => faults }),
  );
  // The saved run confirms a difference that shows only once now.
  const confirmed = { ...seen, findings: [...seen.findings, ...seen.unconfirmed], unconfirmed: [] };
  const gone = (saved.finding.differences ?? []).filter(
    ({ object, field }) => object === 'invariant' && !seen.checks.some(({ name }) => name === field),
  );
  const doubts = [
    ...(seen.steps.length < (saved.steps?.length ?? 0)
      ? ['the story has fewer steps now, so this was another run']
      : []),
    ...gone.map(({ field }) => `the invariant '${field}' no longer exists`),
  ];
  writer.add(
    judgeControllerTrial(confirmed, {
      accept,
      doubts,
      variant,
      title: titleOfVariant(experiment, variant),
      tookMs: performance.now() - startedMs,
    }),
  );
  return writer.finish({
    ...experiment,
    again: replayCommandOf(path),
    source: readExperimentFileText(saved.experiment),
  });
}

export function variantOf({ name: title, variants }: ControllerExperiment, name: string): ControllerVariant {
  const variant = variants.find((one) => one.name === name);
  if (variant !== undefined) return variant;
  throw new UsageError(`${title} has no variant '${name}'; it has ${variants.map((one) => one.name).join(', ')}`);
}

/** Calls `play` with a function that prepares the trial of a variant on its target, and closes the targets afterwards. */
export async function withTargets<T>(
  experiment: ControllerExperiment,
  { flags, signal }: { flags: ParsedFlags; signal: AbortSignal },
  play: (trialOf: (variant: ControllerVariant, seed: number) => Promise<ControllerTrial>) => Promise<T>,
): Promise<T> {
  const { references, runsMax, quietMs, patienceMs, accept } = experiment;
  const common = { references, runsMax, quietMs, patienceMs, accept, measuresTimes: true, signal };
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
    ...(flags.values['quiet'] === true ? {} : { onRun: progressOf(titleOfVariant(experiment, variant)) }),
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
  const module = await imported(path);
  const former = invariantsOfExportedFunctions<ObservedObject>(module);
  const isOnlyFormer = Object.keys(former).length > 0 && !isRecord(module['default']);
  return isOnlyFormer ? former : { ...invariantsOfModule(path, module['default']), ...former };
}

async function imported(path: string): Promise<Record<string, unknown>> {
  try {
    return await importUserModule(pathToFileURL(path).href);
  } catch (error) {
    throw wrongFile(`${path} cannot be loaded: ${errorMessageOf(error)}`);
  }
}

const wrongFile = (message: string): KontikiError => new KontikiError('LAB_FILE', message, 'never');

function progressOf(name: string): NonNullable<ControllerTrial['onRun']> {
  let toldMs = performance.now();
  return ({ done, planned }) => {
    if (performance.now() - toldMs < (process.stderr.isTTY ? 200 : LINE_MS)) return;
    toldMs = performance.now();
    const text = `${name}: ${done} of ${planned} runs with a fault`;
    process.stderr.write(process.stderr.isTTY ? `\r\x1b[K${text}` : `${text}\n`);
  };
}
