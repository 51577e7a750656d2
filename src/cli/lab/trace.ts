/** `kontiki lab trace`: shows one run of an experiment, or a recorded simulator test case, step by step. */
import { readFile } from 'node:fs/promises';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { loadRaftRules } from '#src/host/rules-module.ts';
import { worldAndVariantOf } from '#src/lab/measurement/campaign.ts';
import type { Experiment, ExperimentRun } from '#src/lab/measurement/experiment.ts';
import type { ExperimentResults } from '#src/lab/measurement/results.ts';
import { observeRaftGroup } from '#src/lab/simulated/observed-group.ts';
import type { ConsensusSimCase } from '#src/sim/consensus/run.ts';
import { RunTraceRecorder, type TraceTimeWindow } from '#src/lab/simulated/recorder.ts';
import { renderTracePage } from '#src/lab/trace-page.ts';
import { formatRunTrace, type RunTrace } from '#src/lab/trace.ts';
import { resolveOutputFlags, writeCommandOutputs } from '../output-flags.ts';
import { traceSavedActorsCase } from '../sim/actor-trace.ts';
import { runConsensusCaseWithRules } from '#src/lab/real/simulation/consensus-case.ts';
import { parseConsensusCase } from '../sim/consensus.ts';
import { readIntegerFlag, type ParsedFlags, readFlags, readTextFlag, UsageError } from '../usage.ts';
import { experimentPath, loadExperimentFile } from '#src/lab/real/file.ts';
import { ExperimentRunner } from '#src/lab/real/simulation/player.ts';
import { canViewTraceInteractively, viewTraceInteractively } from './trace-viewer.ts';

const DAY_MS = 24 * 3_600_000;

export const LAB_TRACE_FLAGS = {
  seed: { type: 'string', value: 'N', meaning: 'which run (default: the file’s first seed)' },
  variant: { type: 'string', value: 'NAME', meaning: 'which variant (default: the first)' },
  from: {
    type: 'string',
    value: 'MS',
    meaning: 'start time, in ms since the load began (default: 0, or just before the violation)',
  },
  to: { type: 'string', value: 'MS', meaning: 'end time (default: 500 ms later)' },
  html: {
    type: 'string',
    value: 'FILE',
    meaning: 'write a sequence diagram that you step through with the arrow keys',
  },
  json: { type: 'string', value: 'FILE', meaning: 'the steps, to be opened again with lab trace FILE' },
} as const;

const SHOWN_MS = 500;

export async function labTraceCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, LAB_TRACE_FLAGS, 1);
  const path = experimentPath(flags.positionals[0] ?? '');
  const outputs = await resolveOutputFlags(flags, ['html', 'json']);
  const trace = path.endsWith('.json')
    ? await fromFile(path, flags)
    : await ofExperiment(path, await loadExperimentFile(path), flags);
  if (outputs.length > 0) {
    const texts = { html: () => renderTracePage(trace), json: () => `${JSON.stringify(trace)}\n` };
    return (await writeCommandOutputs(outputs, texts)) ? 0 : 1;
  }
  if (canViewTraceInteractively()) await viewTraceInteractively(trace);
  else console.log(formatRunTrace(trace));
  return 0;
}

interface Recorded {
  trace: RunTrace;
  /** The time at which the run failed; undefined when it did not. */
  failedMs: number | undefined;
}

/**
 * Returns the trace for the requested time window. If none is requested and the run failed, the run is replayed to show
 * the time just before the failure.
 */
async function shown(flags: ParsedFlags, play: (window: TraceTimeWindow) => Promise<Recorded>): Promise<RunTrace> {
  const fromMs = readIntegerFlag(flags, 'from', 0, { min: -DAY_MS, max: DAY_MS });
  const toMs = readIntegerFlag(flags, 'to', fromMs + SHOWN_MS, { min: fromMs, max: DAY_MS });
  const { trace, failedMs } = await play({ fromMs, toMs });
  const isAsked = flags.values['from'] !== undefined || flags.values['to'] !== undefined;
  if (failedMs === undefined || failedMs <= toMs || isAsked) return trace;
  return (await play({ fromMs: failedMs - SHOWN_MS, toMs: failedMs })).trace;
}

/**
 * Reads a recorded trace, the results of an experiment, or a failing test case from those results or from `kontiki sim
 * --shrink`.
 */
async function fromFile(path: string, flags: ParsedFlags): Promise<RunTrace> {
  let found: (Partial<RunTrace> & Partial<ExperimentResults>) | null;
  try {
    found = JSON.parse(await readFile(path, 'utf8')) as typeof found;
  } catch (error) {
    throw new UsageError(`${path} cannot be read: ${errorMessageOf(error)}`);
  }
  if (found?.format === 'kontiki-trace-1') return found as RunTrace;
  if ((found as { world?: unknown } | null)?.world === 'actors') return traceSavedActorsCase(path);
  if (!Array.isArray(found?.experiment?.variants)) return traceSavedCase(path, found, flags);
  const { experiment, cases = {} } = found;
  const wanted = readTextFlag(flags, 'variant', Object.keys(cases)[0] ?? '');
  const smallest = flags.values['seed'] === undefined ? cases[wanted] : undefined;
  return smallest === undefined ? ofExperiment(path, experiment, flags) : traceSavedCase(path, smallest.run, flags);
}

/** Returns the trace of a recorded test case, which is either a measured run or a run with random faults. */
async function traceSavedCase(path: string, found: unknown, flags: ParsedFlags): Promise<RunTrace> {
  const { world, variant, seed } = (found ?? {}) as Partial<ExperimentRun>;
  if (world !== undefined && variant !== undefined && seed !== undefined)
    return traceExperimentRun(`${path}, ${variant.name}, seed ${seed}`, { world, variant, seed }, flags);
  return traceConsensusCase(path, parseConsensusCase(found, path), flags);
}

async function traceConsensusCase(path: string, played: ConsensusSimCase, flags: ParsedFlags): Promise<RunTrace> {
  return shown(flags, async (window) => {
    const rules = await loadRaftRules(played.rules);
    let recorder: RunTraceRecorder | undefined;
    let nowMs = 0;
    const { violations } = await runConsensusCaseWithRules(played, rules, (group) => {
      recorder = new RunTraceRecorder(observeRaftGroup(group), { window, zeroMs: 0 });
      return () => {
        nowMs = group.world.nowMs();
        recorder?.sample();
      };
    });
    const [violation] = violations;
    if (violation !== undefined) recorder?.verdict(`${violation.kind}: ${violation.message.split('\n')[0]}`);
    const trace = recorder?.trace(`${path}, seed ${played.seed}`) ?? empty(path);
    return { trace, failedMs: violation === undefined ? undefined : nowMs };
  });
}

async function ofExperiment(path: string, experiment: Experiment, flags: ParsedFlags): Promise<RunTrace> {
  const { variants, seeds, name } = experiment;
  const wanted = readTextFlag(flags, 'variant', variants[0]?.name ?? '');
  const variant = variants.find((one) => one.name === wanted);
  if (variant === undefined)
    throw new UsageError(`--variant is '${wanted}'; it must be one of ${variants.map((one) => one.name).join(', ')}`);
  const { world } = worldAndVariantOf(experiment, variant);
  if (world.tier !== 'consensus' && world.tier !== 'nodes')
    throw new UsageError(`${path} has 'tier: ${world.tier}'; lab trace shows the tiers 'consensus' and 'nodes'`);
  const seed = readIntegerFlag(flags, 'seed', seeds.first, { min: 0, max: 2 ** 31 });
  return traceExperimentRun(`${name}, ${variant.name}, seed ${seed}`, { world, variant, seed }, flags);
}

async function traceExperimentRun(title: string, run: ExperimentRun, flags: ParsedFlags): Promise<RunTrace> {
  const player = new ExperimentRunner();
  return shown(flags, async (window) => {
    let recorder: RunTraceRecorder | undefined;
    const { ending, why } = await player.play(run, {
      observer: (group, zeroMs) => (recorder = new RunTraceRecorder(group, { window, zeroMs })),
    });
    // A run that fails while its cluster is founded has no steps to show.
    if (recorder === undefined && ending !== 'measured')
      throw new KontikiError(
        'LAB_TRACE',
        `${title} ended before its warm-up, as ${ending}: ${why.join('; ')}`,
        'never',
      );
    if (ending !== 'measured') recorder?.verdict(`${ending}: ${why.join('; ')}`);
    const trace = recorder?.trace(title) ?? empty(title);
    return { trace, failedMs: ending === 'measured' || ending === 'leaderless' ? undefined : recorder?.nowMs() };
  });
}

const empty = (title: string): RunTrace => ({ format: 'kontiki-trace-1', title, members: [], steps: [], isCut: false });
