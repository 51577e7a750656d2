/**
 * Experiments on controllers (docs/testing-an-operator.md). A scenario (`story`) first runs without
 * faults to build a reference, and then once for each fault at each injection point where the fault could matter. A run
 * that differs from the reference is a finding.
 * Owns: the order of the runs, and what counts as a finding.
 * Imports: base, api. Never: the API server, controllers, files, processes; the caller passes in a `ControllerLabTarget`.
 * Read next: stage.ts (the interface to the simulator or real processes), faults.ts (the injection points), injector.ts
 * (the faults), run.ts, reference.ts (the comparison), timing.ts, verdict.ts, read.ts.
 */
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { CheckCount } from '#src/sim/check.ts';
import type { ControllerVariant } from './experiment.ts';
import { type PlannedControllerFault, planControllerFaults } from './faults.ts';
import { rankPlannedFaults } from './ranking.ts';
import { FaultFreeReferenceRuns } from './reference.ts';
import {
  type ClusterInvariant,
  ControllerRun,
  type ControllerRunSetup,
  type ControllerScenario,
  type DifferenceFilter,
} from './run.ts';
import type { ControllerLabTarget } from './stage.ts';
import { type ControllerRunWaitTimes, type ControllerTimingSetup, WaitTimeEstimator } from './timing.ts';
import { type ControllerRunTrace, isWaitInVain } from './trace.ts';
import type { ControllerFinding, ControllerVerdict } from './verdict.ts';

export type { ControllerFinding, ControllerVerdict } from './verdict.ts';

/**
 * The number of fault-free runs against which the first difference is checked before it is reported, when runs are
 * cheap. With only a few runs, a random choice such as a Pod's node can happen to be the same in all of them.
 */
const REFERENCES_BEFORE_A_FINDING = 12;
/**
 * Some writes of a real process depend on a race, so a run that misses its injection point gets up to this many
 * attempts.
 */
const ATTEMPTS_TO_REACH = 3;

export interface ControllerTrial extends ControllerTimingSetup {
  target: ControllerLabTarget;
  variant: ControllerVariant;
  story: ControllerScenario;
  seed: number;
  references: number;
  runsMax: number;
  invariants?: Readonly<Record<string, ClusterInvariant>>;
  accept?: readonly string[];
  excuse?: DifferenceFilter;
  /** Selects the faults to run instead of the full plan, for a replay or a sample. */
  choose?: (planned: PlannedControllerFault[]) => PlannedControllerFault[];
  /** If set, the most promising injection points run first, and no run starts after this function returns true. */
  isTimeUp?: () => boolean;
  /** If set, the injection points run in the same order, but those that it accepts come before all others. */
  prefers?: (fault: PlannedControllerFault) => boolean;
  stopsAtFinding?: boolean;
  /** The signal with which the experiment's target aborts its runs. The verdict then contains the bugs found so far. */
  signal?: AbortSignal;
  onRun?: (progress: { done: number; planned: number }) => void;
  onFinding?: (finding: ControllerFinding, steps: readonly string[]) => Promise<void>;
}

/**
 * Runs a controller experiment and returns its verdict.
 * @throws LAB_STORY if the scenario fails without faults, LAB_RUNS, and the target's faults.
 */
export function runControllerTrial(trial: ControllerTrial): Promise<ControllerVerdict> {
  return new Examination(trial).play();
}

type Observations = Omit<
  ControllerVerdict,
  'timing' | 'notPlayed' | 'leftOut' | 'disagreements' | 'references' | 'checks' | 'models'
>;

class Examination {
  readonly #trial: ControllerTrial;
  readonly #timing: WaitTimeEstimator;
  readonly #seen: Observations = {
    steps: [],
    writes: 0,
    played: [],
    notReached: [],
    isInterrupted: false,
    findings: [],
    unconfirmed: [],
    excused: [],
    accepted: [],
  };
  readonly #checks = new Map<string, CheckCount>();
  /** The traces of the fault-free runs. */
  readonly #traces: ControllerRunTrace[] = [];
  #reference: FaultFreeReferenceRuns | undefined;
  #planned: PlannedControllerFault[] = [];
  /** The categories of difference that persisted in a run with extended waits. */
  readonly #lasting = new Set<string>();

  constructor(trial: ControllerTrial) {
    this.#trial = trial;
    this.#timing = new WaitTimeEstimator(trial);
    if (trial.story.hasWaits === true) this.#checks.set('waits', { name: 'waits', unit: 'run', applied: 0 });
    for (const name of Object.keys(trial.invariants ?? {}))
      this.#checks.set(name, { name, unit: 'state', applied: 0, isRequired: true });
  }

  async play(): Promise<ControllerVerdict> {
    try {
      await this.#playAll();
    } catch (error) {
      if (this.#trial.signal?.aborted !== true) throw error;
      this.#seen.isInterrupted = true;
    }
    return this.#verdict();
  }

  async #playAll(): Promise<void> {
    const { target, variant, references, runsMax, isTimeUp, prefers, onRun, choose = (all) => all } = this.#trial;
    const patient = await this.#measurePauses();
    // The run with extended waits is used only to detect reference runs that end a step too early. Its writes are not
    // used as injection points, because the other runs do not wait for periodic writes.
    const first = await this.#playReferences(references, target.isDeterministic ? undefined : patient);
    if (first === undefined) return;
    const places = { traces: first.traces.slice(0, references), names: first.names };
    const planned = choose(planControllerFaults(places, variant.faults));
    if (planned.length > runsMax) {
      const message = `the story has ${planned.length} places for faults, and runsMax is ${runsMax}; raise it, name fewer 'faults' or shorten the story`;
      throw new KontikiError('LAB_RUNS', message, 'never');
    }
    this.#planned = planned;
    const ranked = (isTimeUp ?? prefers) === undefined ? planned : rankPlannedFaults(planned, places);
    const ordered = ranked.toSorted((a, b) => Number(prefers?.(b) ?? false) - Number(prefers?.(a) ?? false));
    await this.#sideBySide(ordered, async (fault) => {
      const isDone = this.#trial.stopsAtFinding === true && this.#seen.findings.length > 0;
      if (this.#failsWithoutFault || isDone || isTimeUp?.() === true) return;
      onRun?.({ done: this.#seen.played.length + this.#seen.notReached.length, planned: planned.length });
      await this.#playPlace(fault, first);
    });
  }

  async #measurePauses(): Promise<ControllerRunTrace | undefined> {
    const waits = this.#timing.forPatientRun;
    if (waits === undefined) return undefined;
    try {
      const trace = await this.#run(0, waits);
      // As below: the wait may rely on short steps.
      if (trace.differences.some(isWaitInVain)) return undefined;
      this.#timing.notePause(trace.longestPauseMs);
      return trace;
    } catch (error) {
      // The run with extended waits may fail because something changes periodically, or because the scenario relies on
      // short steps. If the scenario is simply wrong, the next run reports it.
      if (isKontikiError(error, 'LAB_STORY')) return undefined;
      throw error;
    }
  }

  /** Executes fault-free runs until there are `count`. Returns undefined if one of them violates an invariant. */
  async #playReferences(count: number, patient?: ControllerRunTrace): Promise<FaultFreeReferenceRuns | undefined> {
    const traces = this.#traces;
    const indexes = Array.from({ length: count }, (_, index) => index).slice(traces.length);
    const isBroken = ({ differences }: ControllerRunTrace): boolean => differences.length > 0;
    await this.#sideBySide(indexes, async (index) => {
      if (!traces.some(isBroken)) traces.push(await this.#run(index, this.#timing.forReference));
    });
    if (patient !== undefined) traces.push(patient);
    this.#seen.steps = traces[0]!.steps.map(({ title }) => title);
    this.#seen.writes = traces[0]!.writes.length;
    const broken = traces.find(isBroken);
    if (broken === undefined) return (this.#reference = new FaultFreeReferenceRuns([...traces]));
    await this.#report(findingOf(broken));
    return undefined;
  }

  get #failsWithoutFault(): boolean {
    return this.#seen.findings.some(({ fault }) => fault === undefined);
  }

  async #playPlace(fault: PlannedControllerFault, { names }: FaultFreeReferenceRuns): Promise<void> {
    const { target, excuse = () => undefined } = this.#trial;
    // In the simulator, a run with a fault repeats the fault-free run in which its injection point was found, up to
    // that point.
    const play = (waits: ControllerRunWaitTimes): Promise<ControllerRunTrace> =>
      this.#run(fault.reference ?? 0, waits, { fault, reference: this.#reference!, names, excuse });
    const waits = this.#timing.forFault;
    let trace = target.isDeterministic ? await play(waits) : await untilReached(play, waits);
    if (trace.differences.length > 0 && target.isDeterministic && this.#traces.length < REFERENCES_BEFORE_A_FINDING) {
      if ((await this.#playReferences(REFERENCES_BEFORE_A_FINDING)) === undefined) return;
      trace = await play(waits);
    }
    if (trace.differences.length > 0) {
      const finding = findingOf(trace, fault);
      const result = target.isDeterministic ? 'confirmed' : await this.#confirm(finding, { play, waits });
      if (result === 'confirmed') await this.#report(finding);
      if (result === 'unconfirmed') this.#seen.unconfirmed.push(finding);
    }
    (trace.reachedInStep === undefined ? this.#seen.notReached : this.#seen.played).push(fault);
    this.#seen.accepted.push(...trace.accepted);
    this.#seen.excused.push(...trace.excused.map((one) => ({ ...one, fault })));
  }

  /**
   * Confirms a difference found on real processes: it is reported only if one of two further runs also differs. `waits`
   * are the wait times of the run that found it.
   */
  async #confirm(
    { fault, differences }: ControllerFinding,
    {
      play,
      waits,
    }: { play: (waits: ControllerRunWaitTimes) => Promise<ControllerRunTrace>; waits: ControllerRunWaitTimes },
  ): Promise<'confirmed' | 'unconfirmed' | 'repaired'> {
    const sort = JSON.stringify([fault?.kind, differences.map(({ object, field }) => [object, field])]);
    for (let attempt = 1; attempt <= 2; attempt += 1) {
      const again = await play(this.#lasting.has(sort) ? this.#timing.forFault : this.#timing.forPatientFault);
      if (again.differences.length > 0) {
        this.#lasting.add(sort);
        return 'confirmed';
      }
      if (again.reachedInStep !== undefined && again.longestPauseMs >= waits.patienceMs) {
        this.#timing.noteRetry(again.longestPauseMs);
        return 'repaired';
      }
    }
    return 'unconfirmed';
  }

  async #report(finding: ControllerFinding): Promise<void> {
    this.#seen.findings.push(finding);
    await this.#trial.onFinding?.(finding, this.#seen.steps);
  }

  #run(
    index: number,
    waits: ControllerRunWaitTimes,
    faulted?: ControllerRunSetup['faulted'],
  ): Promise<ControllerRunTrace> {
    const { target, variant, story, seed, invariants = {}, accept = [] } = this.#trial;
    const setup = {
      ...waits,
      story,
      invariants,
      accept,
      checks: this.#checks,
      isDeterministic: target.isDeterministic,
      faulted,
    };
    return target.withStage({ variant, seed: seed * 100 + index }, (stage) => new ControllerRun(stage, setup).play());
  }

  async #sideBySide<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
    const left = items.values();
    const lane = async (): Promise<void> => {
      for (const item of left) await work(item);
    };
    await Promise.all(Array.from({ length: this.#trial.target.lanes ?? 1 }, lane));
  }

  /** Builds the verdict. Its lists are in the order of the plan, regardless of the order in which runs finished. */
  #verdict(): ControllerVerdict {
    const { excuse, target, story } = this.#trial;
    const seen = this.#seen;
    const planned = this.#planned;
    const played = new Set(seen.played);
    const notReached = new Set(seen.notReached);
    const position = ({ fault }: ControllerFinding): number => (fault === undefined ? -1 : planned.indexOf(fault));
    const inOrder = (findings: ControllerFinding[]): ControllerFinding[] =>
      findings.toSorted((a, b) => position(a) - position(b));
    const { varying = [], disagreements = [] } = this.#reference ?? {};
    return {
      ...seen,
      checks: [...this.#checks.values()],
      models: [...(target.models ?? []), ...(story.models ?? [])],
      references: this.#traces.length,
      timing: this.#timing.report(),
      played: planned.filter((fault) => played.has(fault)),
      notReached: planned.filter((fault) => notReached.has(fault)),
      notPlayed: this.#failsWithoutFault ? [] : planned.filter((fault) => !played.has(fault) && !notReached.has(fault)),
      findings: inOrder(seen.findings),
      unconfirmed: inOrder(seen.unconfirmed),
      leftOut: [...varying].flatMap(([key, paths]) => [...paths].map((path) => `${key} ${path}`)),
      disagreements: disagreements.filter(({ object, field, values: [expected = '', found = ''] }) =>
        planned.some((fault) => excuse?.({ object, field, expected, found }, fault) === undefined),
      ),
    };
  }
}

async function untilReached(
  play: (waits: ControllerRunWaitTimes) => Promise<ControllerRunTrace>,
  waits: ControllerRunWaitTimes,
): Promise<ControllerRunTrace> {
  let trace = await play(waits);
  for (let attempt = 2; attempt <= ATTEMPTS_TO_REACH; attempt += 1) {
    if (trace.reachedInStep !== undefined || trace.differences.length > 0) break;
    trace = await play({ ...waits, pauseMs: Math.max(waits.pauseMs, waits.patienceMs) });
  }
  return trace;
}

function findingOf(
  { steps, reachedInStep, differences }: ControllerRunTrace,
  fault?: PlannedControllerFault,
): ControllerFinding {
  const cause = fault === undefined || reachedInStep === undefined ? {} : { fault, faultStep: reachedInStep };
  return { ...cause, step: steps.length, differences };
}
