/**
 * Experiments on controllers (docs/developers/controller-experiments.md). A story is played without faults for a reference, and then
 * once for each fault at each place where it could matter. A run that differs from the reference is a finding.
 * Owns: the order of the runs, and what counts as a finding.
 * Imports: base, api. Never: the API server, controllers, files, processes; the caller passes in a `Target`.
 * Read next: stage.ts (the seam), faults.ts (the places), injector.ts (the faults), run.ts, reference.ts (the verdict), read.ts.
 */
import { Fault } from '#src/base/fault.ts';
import type { Variant } from './experiment.ts';
import { type PlannedFault, planFaults } from './faults.ts';
import { Reference } from './reference.ts';
import { type Excuse, type Invariant, PAUSE_MS_MAX, Run, type RunSetup, type Story } from './run.ts';
import type { Difference, Trace } from './trace.ts';
import type { Target } from './stage.ts';

/**
 * A random choice, such as the node of a Pod, can be the same in a few runs. So where runs are cheap, the first difference is
 * checked against this many runs without faults.
 */
const REFERENCES_BEFORE_A_FINDING = 12;
/** In virtual time, a controller has reacted after this long. */
const SIMULATED_CALM_MS = 1000;

export interface Trial {
  target: Target;
  variant: Variant;
  story: Story;
  seed: number;
  references: number;
  runsMax: number;
  quietMs?: number | undefined;
  patienceMs?: number | undefined;
  /** A fault lasts until nothing has changed for this long. */
  calmMs?: number;
  invariants?: Readonly<Record<string, Invariant>>;
  excuse?: Excuse;
  /** Replaces the plan, for a replay or a sample. */
  choose?: (planned: PlannedFault[]) => PlannedFault[];
  onRun?: (progress: { done: number; planned: number }) => void;
}

export interface Finding {
  /** Absent: an invariant is violated without any fault. */
  fault?: PlannedFault;
  /** The steps in which the fault began and the differences showed; 0 is the start of the controller. */
  faultStep?: number;
  step: number;
  differences: Difference[];
}

export interface Verdict {
  /** The titles of the steps. */
  steps: string[];
  /** Of the first run without faults. */
  writes: number;
  references: number;
  /** The faults whose place was reached. */
  played: PlannedFault[];
  notReached: PlannedFault[];
  findings: Finding[];
  /** They did not show when the run was played again. */
  unconfirmed: Finding[];
  /** `Kind/name path` of what differs between the runs without faults. */
  leftOut: string[];
  excused: (Trace['excused'][number] & { fault: PlannedFault })[];
}

/** Faults: LAB_STORY when the story cannot be played without faults, LAB_RUNS; those of the target. */
export async function examine(trial: Trial): Promise<Verdict> {
  const { target, variant, runsMax, choose = (all) => all } = trial;
  const verdict: Verdict = {
    ...{ steps: [], writes: 0, references: 0, played: [], notReached: [] },
    ...{ findings: [], unconfirmed: [], leftOut: [], excused: [] },
  };
  const traces: Trace[] = [];
  const referenceOf = async (count: number): Promise<Reference | undefined> => {
    while (traces.length < count) {
      const trace = await play(trial, traces.length);
      verdict.references = traces.push(trace);
      if (trace.differences.length === 0) continue;
      verdict.findings.push(findingOf(trace));
      return undefined;
    }
    const reference = new Reference(traces);
    verdict.leftOut = [...reference.varying].flatMap(([key, paths]) => [...paths].map((path) => `${key} ${path}`));
    return reference;
  };
  const first = await referenceOf(trial.references);
  verdict.steps = traces[0]!.steps.map(({ title }) => title);
  verdict.writes = traces[0]!.writes.length;
  if (first === undefined) return verdict;
  const planned = choose(planFaults(first, variant.faults));
  if (planned.length > runsMax) {
    const message = `the story has ${planned.length} places for faults, and runsMax is ${runsMax}; raise it, name fewer 'faults' or shorten the story`;
    throw new Fault('LAB_RUNS', message, 'never');
  }
  let reference = first;
  for (const [done, fault] of planned.entries()) {
    trial.onRun?.({ done, planned: planned.length });
    const playFault = (): Promise<Trace> =>
      play(trial, 0, { fault, reference, names: first.names, excuse: trial.excuse ?? (() => undefined) });
    let trace = await playFault();
    if (trace.differences.length > 0 && target.isDeterministic && traces.length < REFERENCES_BEFORE_A_FINDING) {
      const wider = await referenceOf(REFERENCES_BEFORE_A_FINDING);
      if (wider === undefined) return verdict;
      reference = wider;
      trace = await playFault();
    }
    (trace.reachedInStep === undefined ? verdict.notReached : verdict.played).push(fault);
    verdict.excused.push(...trace.excused.map((one) => ({ ...one, fault })));
    if (trace.differences.length === 0) continue;
    const isConfirmed = target.isDeterministic || (await playFault()).differences.length > 0;
    (isConfirmed ? verdict.findings : verdict.unconfirmed).push(findingOf(trace, fault));
  }
  return verdict;
}

/** A run with a fault has the seed of the first run without, so that in the simulator both are the same up to the fault. */
function play(trial: Trial, index: number, faulted?: RunSetup['faulted']): Promise<Trace> {
  const { target, variant, story, invariants = {} } = trial;
  const { quietMs = target.defaults.quietMs } = trial;
  const { patienceMs = Math.max(target.defaults.patienceMs, 2 * quietMs) } = trial;
  const { calmMs = target.isDeterministic ? Math.min(quietMs, SIMULATED_CALM_MS) : quietMs } = trial;
  const { isDeterministic } = target;
  const setup = { story, invariants, quietMs, patienceMs, calmMs, keepsPace: isDeterministic, isDeterministic };
  return target.withStage({ variant, seed: trial.seed * 100 + index }, (stage) =>
    new Run(stage, faulted === undefined ? { ...setup, ...slowly(trial) } : { ...setup, faulted }).play(),
  );
}

/**
 * Only a run without faults has no reference that shows that a step is complete. If it ended a step early, every slower run would
 * differ from it. So with real processes it waits longer than the others, unless the experiment names its own `quiet`.
 */
function slowly({ target, quietMs, patienceMs = target.defaults.patienceMs }: Trial): Partial<RunSetup> {
  if (target.isDeterministic || quietMs !== undefined) return {};
  return { quietMs: PAUSE_MS_MAX, patienceMs: Math.max(patienceMs, 2 * PAUSE_MS_MAX) };
}

function findingOf({ steps, reachedInStep, differences }: Trace, fault?: PlannedFault): Finding {
  const cause = fault === undefined || reachedInStep === undefined ? {} : { fault, faultStep: reachedInStep };
  return { ...cause, step: steps.length, differences };
}
