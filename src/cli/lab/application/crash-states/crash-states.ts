/**
 * Plays the crash states of one variant of an experiment in a cluster of its own, keeps a bad state, and starts the Pod on
 * a kept one.
 * Read next: src/lab/application/crash-states/crash-states.ts, testbed.ts (the cluster), kept-state.ts.
 */
import { dirname, join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { JournalCommits } from '#src/base/crash-states.ts';
import { assert, errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import {
  type CrashStatesExperiment,
  type CrashStatesOptions,
  playCrashStates,
  playKeptState,
} from '#src/lab/application/crash-states/crash-states.ts';
import type { BlockStore } from '#src/lab/application/crash-states/record.ts';
import {
  type CrashFinding,
  type CrashStatesRun,
  type CrashTestbed,
  createCrashStatesRun,
} from '#src/lab/application/crash-states/testbed.ts';
import { judgeCrashStates } from '#src/lab/application/crash-states/verdict.ts';
import type { ApplicationExperiment } from '#src/lab/application/experiment.ts';
import { verdictFieldsOf } from '#src/lab/application/result-json.ts';
import { RUN_END_CODES } from '#src/lab/application/run-control.ts';
import type { VariantRunOptions } from '#src/lab/application/variant-run.ts';
import { formatVerdict } from '#src/lab/verdict/text.ts';
import { type LabVerdict, OUTCOME_EXIT_CODES } from '#src/lab/verdict/verdict.ts';
import { type ParsedFlags, quoteShellWord, readTextFlag, UsageError } from '../../../usage.ts';
import { refuseIdleFlags, warnOfIdleFlags } from '../../run-flags.ts';
import type { ApplicationSetup } from '#src/lab/real/application/testbed.ts';
import { BlockFile } from '#src/lab/real/application/crash-states/block-file.ts';
import { readKeptState, readKeptVariant, writeKeptState } from '#src/lab/real/application/crash-states/kept-state.ts';
import { withSpareClusters } from '#src/lab/real/application/crash-states/spare-clusters.ts';
import type { StoredRecords } from './stored-records.ts';
import { withCrashTestbed } from '#src/lab/real/application/crash-states/testbed.ts';

/** A step that goes on says so this often. */
const PROGRESS_MS = 10_000;
/** The node ends a session that has been idle for ten minutes. */
const KEEP_ALIVE_MS = 30_000;

export interface CrashStatesRunOptions extends VariantRunOptions {
  /** A kept state to judge instead of recording, or ''. */
  keptFolder: string;
  failsFast: boolean;
  stored: StoredRecords | undefined;
}

export interface CrashStatesResult {
  verdict: LabVerdict;
  rounds: CrashStatesRun['rounds'];
  claims: string[];
  json: object;
}

/** With `--state`, leaves only the crash states of one variant: that of `--variant`, or else the state's own. */
export function withKeptStateFlags(experiment: ApplicationExperiment, flags: ParsedFlags): ApplicationExperiment {
  const folder = readTextFlag(flags, 'state', '');
  if (folder === '' && 'hold' in flags.values)
    throw new UsageError('--hold needs --state, with the folder of a kept state');
  if (folder === '') return experiment;
  if (experiment.crashStates === undefined)
    throw new UsageError("--state needs an experiment with the field 'crashStates'");
  refuseIdleFlags(flags, ['dry-run'], 'does not go with --state; leave it out');
  warnOfIdleFlags(flags, ['seeds'], 'draws new states, and --state names one');
  if ('hold' in flags.values)
    refuseIdleFlags(flags, ['json', 'junit', 'html'], 'does not go with --hold; leave it out');
  const name = readKeptVariant(folder);
  const variants =
    'variant' in flags.values ? experiment.variants : experiment.variants.filter((one) => one.name === name);
  if (variants.length === 0)
    throw new UsageError(
      `--state: ${folder} is of the variant '${name}', which the file lacks; choose one with --variant`,
    );
  const { visitors: _visitors, ...rest } = experiment;
  return { ...rest, faults: [], variants };
}

/** @throws UsageError for a kept state or a stored run that cannot be read, CLI_CANNOT_WRITE. Any other failure gives a result that is not judged. */
export async function runCrashStates(
  setup: ApplicationSetup,
  options: CrashStatesRunOptions,
): Promise<CrashStatesResult> {
  const { seed, isDryRun, keptFolder, evidence, progress, stored } = options;
  const title = setup.experiment.faults.length > 0 ? `${options.title}, crash states` : options.title;
  const startedMs = performance.now();
  const store = new BlockFile();
  try {
    const kept = keptFolder === '' ? undefined : readKeptState(keptFolder, store);
    const how = { seed, isDryRun, failsFast: options.failsFast, signal: setup.signal, onProgress: throttled(progress) };
    const play = (only?: JournalCommits): Promise<CrashStatesRun> => {
      progress(`${title}: starting a cluster`);
      return inNewCluster({ ...setup, onWait: (line) => progress(`  ${line}`) }, store, (experiment, testbed) =>
        kept === undefined
          ? withSpareClusters({ ...setup, experiment, store }, (spares) =>
              playCrashStates(experiment, testbed, { ...how, spares, only }),
            )
          : playKeptState(experiment, testbed, { ...how, kept }),
      );
    };
    const variant = setup.variant.name;
    const run = await (stored?.collect({ variant, seed, store }, play) ?? play());
    const judged = judgeCrashStates(setup.experiment, run, { isDryRun, isKeptState: kept !== undefined });
    const findings = await Array.fromAsync(judged.findings, async (one) => {
      const at = run.findings.findIndex(({ cause }) => cause === one.cause);
      if (at === -1 || evidence === undefined) return one;
      const folder = at === 0 ? evidence.folder : `${evidence.folder}-cause-${at + 1}`;
      const saved = await keepFinding(run.findings[at]!, {
        ...evidence,
        folder,
        claims: run.target!.claims,
        variant,
        store,
      });
      return { ...one, ...saved, lines: [...one.lines!, ...saved.lines] };
    });
    const verdict = {
      ...judged,
      title,
      findings,
      ...(stored === undefined && { tookMs: performance.now() - startedMs }),
    };
    const lines = [...findings.flatMap((one) => one.lines ?? []), ...verdict.notes];
    return {
      verdict,
      rounds: run.rounds,
      claims: run.target?.claims ?? [],
      json: { variant, seed, ...verdictFieldsOf(verdict), lines, crashStates: run.rounds },
    };
  } finally {
    store.close();
  }
}

/** `lab run --state DIR --hold`. Returns the exit code. @throws UsageError. */
export async function holdKeptState(given: {
  experiment: ApplicationExperiment;
  path: string;
  flags: ParsedFlags;
  signal: AbortSignal;
}): Promise<number> {
  const { experiment, path, flags, signal } = given;
  const setup = { experiment, variant: experiment.variants[0]!, directory: resolve(dirname(path)), signal };
  const store = new BlockFile();
  try {
    const kept = readKeptState(readTextFlag(flags, 'state', ''), store);
    let wasHeld = false as boolean;
    console.error('starting a cluster');
    const run = await inNewCluster(setup, store, (withSpec, testbed, kubeconfig) => {
      const hold = async (pods: string[]): Promise<void> => {
        wasHeld = true;
        console.log(describeHeldPods(pods, kubeconfig));
        for (; !signal.aborted; await sleep(KEEP_ALIVE_MS, undefined, { signal }).catch(() => undefined))
          await testbed.progress();
      };
      return playKeptState(withSpec, testbed, { seed: 1, signal, onProgress: throttled(console.error), kept, hold });
    });
    if (wasHeld && signal.aborted) return 0;
    const verdict = judgeCrashStates(experiment, run);
    console.log(formatVerdict(verdict).join('\n'));
    return OUTCOME_EXIT_CODES[verdict.outcome];
  } finally {
    store.close();
  }
}

async function inNewCluster(
  setup: ApplicationSetup,
  store: BlockStore,
  play: (
    experiment: ApplicationExperiment & CrashStatesExperiment,
    testbed: CrashTestbed,
    kubeconfig: string,
  ) => Promise<CrashStatesRun>,
): Promise<CrashStatesRun> {
  const { crashStates } = setup.experiment;
  assert(crashStates !== undefined, 'invariant: the experiment asks for crash states');
  const experiment = { ...setup.experiment, crashStates };
  let played: CrashStatesRun | undefined;
  try {
    return await withCrashTestbed({ ...setup, experiment, store }, async (testbed, kubeconfig) => {
      played = await play(experiment, testbed, kubeconfig);
      return played;
    });
  } catch (error) {
    const reason = errorMessageOf(error);
    // The verdict stands if only the removal of the cluster has failed.
    if (played !== undefined) console.error(`! ${reason}`);
    return (
      played ?? {
        ...createCrashStatesRun(),
        end: { reason, isMistake: isKontikiError(error, RUN_END_CODES.experiment) },
      }
    );
  }
}

function throttled(progress: (line: string) => void): NonNullable<CrashStatesOptions['onProgress']> {
  let lastMs = performance.now();
  return (line, isStep) => {
    if (!isStep && performance.now() - lastMs < PROGRESS_MS) return;
    lastMs = performance.now();
    progress(`  ${line}`);
  };
}

function describeHeldPods(pods: readonly string[], kubeconfig: string): string {
  const [namespace, pod] = pods[0]!.split('/');
  const kubectl = `kubectl${namespace === 'default' ? '' : ` -n ${namespace}`}`;
  return [
    `${pods.join(', ')} has started on the kept state, and no client has touched it. In another terminal:`,
    `  export KUBECONFIG=${quoteShellWord(kubeconfig)}`,
    `  ${kubectl} logs ${pod}`,
    `  ${kubectl} exec -it ${pod} -- sh`,
    'Ctrl-C removes the cluster. The kept state stays as it is.',
  ].join('\n');
}

/** Returns the lines that say what was kept. The verdict does not depend on it. */
async function keepFinding(
  { state, moment, cause }: CrashFinding,
  {
    folder,
    saveFinding,
    claims,
    variant,
    store,
  }: NonNullable<VariantRunOptions['evidence']> & { claims: string[]; variant: string; store: BlockStore },
): Promise<{ lines: string[]; again?: string }> {
  if (state.images.length === 0)
    return { lines: ['the state is too large for --results; the machine that found it has it in its --findings'] };
  try {
    await writeKeptState(folder, { ...state, moment, claims, variant }, store);
    const again = await saveFinding(cause, folder);
    const images = claims.map((claim) => join(folder, `${claim}.img`));
    return { again, lines: [`kept: ${images.join(', ')}`, `start the Pod on it: ${again} --hold`] };
  } catch (error) {
    return { lines: [`the state could not be kept: ${errorMessageOf(error)}; choose another folder with --findings`] };
  }
}
