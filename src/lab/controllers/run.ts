/**
 * Runs a scenario once, with one fault or none. After each step, the run waits until the cluster is quiet and then
 * checks it.
 */
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import { type CheckCount, countAnswer } from '#src/sim/check.ts';
import { askInvariant, type StoryInvariant } from '#src/sim/story/invariants.ts';
import { locateInjectionPoint, type PlannedControllerFault } from './faults.ts';
import { ControllerFaultInjector } from './injector.ts';
import type { ControllerFaultKind } from './experiment.ts';
import type { RandomNamePatterns } from './names.ts';
import { ObservedCluster } from '#src/lab/story/observed.ts';
import type { ObservedObject } from '#src/lab/story/pretended-nodes.ts';
import type { FaultFreeReferenceRuns } from './reference.ts';
import { type ControllerRunTrace, type RunDifference, causeOfDifference } from './trace.ts';
import type { ControllerTestbed } from './stage.ts';
import type { ControllerRunWaitTimes } from './timing.ts';

/** A cluster that is not quiet after this multiple of `patience` is assumed never to become quiet. */
const PATIENCES_MAX = 4;

export interface ControllerScenario {
  /** The parts that it adds to a run, and that are not the production code. */
  readonly models?: readonly string[];
  /** Runs before the controller starts. */
  prepare(scene: ControllerScenarioContext): Promise<void>;
  hasWaits?: boolean;
  /** Step 0 is the controller's start. */
  isWait?(step: number): boolean;
  /** Says which of its steps have meant nothing in all runs so far. */
  doubts?(): string[];
  /** Runs the steps of the scenario. @throws LAB_STORY if a step cannot be executed, LAB_WAIT for a wait in vain. */
  play(scene: ControllerScenarioContext): Promise<void>;
}

export interface ControllerScenarioContext {
  readonly cluster: ObservedCluster;
  /** Ends a step: waits until the cluster is quiet, and checks it. It rejects when the run is over. */
  endStep(title: string): Promise<void>;
  /** Fails the run with an error from background work. */
  readonly failed: (error: unknown) => void;
}

export type ClusterInvariant = StoryInvariant<ObservedObject>;

/** Returns the reason why a difference from the fault-free runs is ignored, or undefined if it indicates a bug. */
export type DifferenceFilter = (
  difference: RunDifference,
  fault: { kind?: ControllerFaultKind | undefined },
) => string | undefined;

export interface ControllerRunSetup extends ControllerRunWaitTimes {
  story: ControllerScenario;
  invariants: Readonly<Record<string, ClusterInvariant>>;
  /** The count of each invariant, over all runs. */
  checks: ReadonlyMap<string, CheckCount>;
  accept: readonly string[];
  isDeterministic: boolean;
  /**
   * The fault and its context; absent in a fault-free run. `names` are the name patterns with which the fault was
   * planned.
   */
  faulted?:
    | {
        fault: PlannedControllerFault;
        names: RandomNamePatterns;
        reference: FaultFreeReferenceRuns;
        excuse: DifferenceFilter;
      }
    | undefined;
}

export class ControllerRun {
  readonly #setup: ControllerRunSetup;
  readonly #stage: ControllerTestbed;
  readonly #cluster: ObservedCluster;
  readonly #injector: ControllerFaultInjector;
  readonly #steps: ControllerRunTrace['steps'] = [];
  readonly #failure = Promise.withResolvers<never>();
  #differences: RunDifference[] = [];
  readonly #excused = new Map<string, ControllerRunTrace['excused'][number]>();
  readonly #accepted = new Set<string>();
  #stepBeganMs = 0;

  constructor(stage: ControllerTestbed, setup: ControllerRunSetup) {
    const { calmMs, patienceMs, faulted, isDeterministic } = setup;
    this.#setup = setup;
    this.#stage = stage;
    this.#cluster = new ObservedCluster(stage);
    this.#injector = new ControllerFaultInjector({
      stage,
      cluster: this.#cluster,
      failed: this.#failure.reject,
      planned: faulted,
      isDeterministic,
      calm: () => this.#cluster.quiet(calmMs, patienceMs),
    });
  }

  /** Executes the run. @throws LAB_STORY if a fault-free run cannot be completed, and the stage's faults. */
  async play(): Promise<ControllerRunTrace> {
    try {
      await Promise.race([this.#failure.promise, this.#playStory()]);
    } catch (error) {
      if (isKontikiError(error, 'LAB_THREW')) this.#differences = [abnormal('controller', 'error', error.message)];
      else if (
        isKontikiError(error) &&
        ['LAB_STORY', 'LAB_WAIT'].includes(error.code) &&
        this.#injector.reachedInStep !== undefined
      )
        this.#differences = [abnormal('story', 'error', error.message)];
      else if (isKontikiError(error, 'LAB_WAIT')) {
        this.#countWaits();
        this.#differences = [abnormal('story', 'waits', error.message)];
      } else if (!isKontikiError(error, 'LAB_DIFFERS')) throw error;
    } finally {
      // This also stops the fake nodes, which would otherwise write into the next run on a real cluster.
      this.#cluster.listeners.clear();
    }
    const { writes, events, reachedInStep } = this.#injector;
    const excused = [...this.#excused.values()];
    const { longestPauseMs } = this.#cluster;
    return {
      steps: this.#steps,
      writes,
      events,
      reachedInStep,
      longestPauseMs,
      differences: this.#differences,
      excused,
      accepted: [...this.#accepted],
    };
  }

  async #playStory(): Promise<void> {
    const { story, invariants } = this.#setup;
    const cluster = this.#cluster;
    const scene: ControllerScenarioContext = {
      cluster,
      endStep: (title) => this.#endStep(title),
      failed: this.#failure.reject,
    };
    await this.#stage.follow((change) => cluster.see(change));
    await story.prepare(scene);
    cluster.beginCounting();
    if (Object.keys(invariants).length > 0)
      cluster.listeners.add(() => {
        try {
          const violated = this.#violations({ isQuiet: false });
          if (violated.length > 0) throw this.#differs(violated);
        } catch (error) {
          this.#failure.reject(error);
        }
      });
    this.#stepBeganMs = cluster.time.nowMs();
    await this.#injector.start();
    await this.#endStep('the controller starts');
    await story.play(scene);
    this.#countWaits();
  }

  #countWaits(): void {
    if (this.#setup.story.hasWaits === true) this.#setup.checks.get('waits')!.applied += 1;
  }

  async #endStep(title: string): Promise<void> {
    const injector = this.#injector;
    const { time } = this.#cluster;
    injector.stepTaken();
    await this.#cluster.measuringPauses(async () => {
      await this.#settle(title);
      if (injector.stepSettled()) await this.#settle(title);
    });
    this.#steps.push({ title, snapshot: this.#cluster.snapshot(), tookMs: time.nowMs() - this.#stepBeganMs });
    this.#stepBeganMs = time.nowMs();
    injector.stepEnded();
  }

  async #settle(title: string): Promise<void> {
    const { patienceMs, pauseMs } = this.#setup;
    const cluster = this.#cluster;
    const { time } = cluster;
    const endMs = time.nowMs() + PATIENCES_MAX * patienceMs;
    for (;;) {
      const quietMs = this.#quietMs;
      const isQuiet = await cluster.quiet(quietMs, endMs - time.nowMs());
      if (!isQuiet && this.#injector.reachedInStep === undefined)
        throw new RestlessClusterError(title, cluster.lastChanged);
      if ((this.#injector.isBusy || quietMs < this.#quietMs) && time.nowMs() < endMs) continue;
      const earlyMs = this.#stepBeganMs + this.#usualMs - time.nowMs();
      if (earlyMs >= 1) await time.sleep(earlyMs);
      if (this.#injector.hidesStep) return;
      if (this.#isBehind() && time.nowMs() < endMs && (await this.#goesOnWithin(pauseMs))) continue;
      const differences = this.#judge();
      if (differences.length === 0) return;
      if (time.nowMs() < endMs && (await this.#goesOnWithin(patienceMs))) continue;
      const unknown = this.#unlessAccepted(differences);
      if (unknown.length > 0) throw this.#differs(unknown);
      return;
    }
  }

  /**
   * The quiet period that ends a step. It can be short before the fault, because the fault-free runs show when a step
   * is complete. After the fault it is longer, because a controller that pauses may still do harm.
   */
  get #quietMs(): number {
    const { faulted, quietMs, briefQuietMs } = this.#setup;
    return faulted !== undefined && this.#injector.reachedInStep === undefined ? briefQuietMs : quietMs;
  }

  /**
   * The duration of this step in the fault-free run. In the simulator no step may be shorter, so that the controller's
   * timers fire in the same steps.
   */
  get #usualMs(): number {
    const { faulted, isDeterministic } = this.#setup;
    if (!isDeterministic || faulted === undefined) return 0;
    return faulted.reference.traces[faulted.fault.reference ?? 0]?.steps[this.#steps.length]?.tookMs ?? 0;
  }

  /** Returns true if, before the fault, a real process has not yet caught up with the fault-free run. */
  #isBehind(): boolean {
    const { faulted, isDeterministic } = this.#setup;
    if (isDeterministic || faulted === undefined || this.#injector.reachedInStep !== undefined) return false;
    const { fault, reference, names } = faulted;
    const step = this.#steps.length;
    // Check the injection point too, because a write that changes nothing does not show in the state.
    if (locateInjectionPoint(fault, { traces: reference.traces, names })?.step === step) return true;
    return reference.compare(step, this.#cluster.snapshot()).length > 0;
  }

  /** True if an object changes or the fault begins before the cluster has been quiet for this long. */
  async #goesOnWithin(quietMs: number): Promise<boolean> {
    const cluster = this.#cluster;
    const { changedAtMs } = cluster;
    const { reachedInStep } = this.#injector;
    const hasGoneOn = (): boolean =>
      cluster.changedAtMs !== changedAtMs || this.#injector.reachedInStep !== reachedInStep;
    while (!hasGoneOn() && cluster.time.nowMs() < changedAtMs + quietMs)
      await cluster.time.sleep(this.#setup.briefQuietMs);
    return hasGoneOn();
  }

  #judge(): RunDifference[] {
    const violated = this.#violations({ isQuiet: true });
    const { faulted } = this.#setup;
    // Differences that appear before the fault are not caused by it.
    if (faulted === undefined || this.#injector.reachedInStep === undefined) return violated;
    const { reference, fault, excuse } = faulted;
    const judged = this.#differencesFrom(reference).map((difference) => ({
      difference,
      reason: excuse(difference, fault),
    }));
    const left = [
      ...violated,
      ...judged.filter(({ reason }) => reason === undefined).map(({ difference }) => difference),
    ];
    if (left.length > 0) return left;
    for (const { difference, reason = '' } of judged)
      this.#excused.set(`${difference.object} ${difference.field}`, { ...difference, reason });
    return [];
  }

  /** A restart can bring forward what the fault-free runs do on a timer, during the `wait` that follows. That is no difference. */
  #differencesFrom(reference: FaultFreeReferenceRuns): RunDifference[] {
    const snapshot = this.#cluster.snapshot();
    let differences = reference.compare(this.#steps.length, snapshot);
    for (let step = this.#steps.length + 1; this.#setup.story.isWait?.(step) === true; step += 1) {
      const later = reference.compare(step, snapshot);
      differences = differences.filter((one) =>
        later.some(({ object, field }) => object === one.object && field === one.field),
      );
    }
    return differences;
  }

  /** @throws LAB_INVARIANT. */
  #violations({ isQuiet }: { isQuiet: boolean }): RunDifference[] {
    const objects = [...this.#cluster.objects.values()];
    return Object.entries(this.#setup.invariants).flatMap(([name, invariant]) => {
      const answer = askInvariant(name, invariant, { objects, isQuiet });
      countAnswer(this.#setup.checks.get(name)!, answer);
      return answer.is === 'broken' ? this.#unlessAccepted([abnormal('invariant', name, answer.why)]) : [];
    });
  }

  /** The run goes on after an accepted difference, since a later step may show another. */
  #unlessAccepted(differences: RunDifference[]): RunDifference[] {
    const { accept, faulted } = this.#setup;
    const fault = this.#injector.reachedInStep === undefined ? undefined : faulted?.fault;
    return differences.filter((difference) => {
      const cause = causeOfDifference(difference, fault);
      if (!matchesAnyWildcard(accept, cause)) return true;
      this.#accepted.add(cause);
      return false;
    });
  }

  /** Records the differences unless earlier ones were recorded, and returns the error that aborts the scenario. */
  #differs(differences: RunDifference[]): KontikiError {
    if (this.#differences.length === 0) this.#differences = differences;
    return new KontikiError('LAB_DIFFERS', 'the run differs from the reference', 'never');
  }
}

const abnormal = (object: string, field: string, found: string): RunDifference => ({
  object,
  field,
  expected: '',
  found,
});

export class RestlessClusterError extends KontikiError {
  /** As `Kind/name`. */
  readonly changing: string;

  constructor(title: string, last: ObservedObject | undefined) {
    const changing = `${last?.kind}/${last?.metadata.name}`;
    const message = `the cluster does not become quiet after '${title}': ${changing} keeps changing; shorten 'quiet' or lengthen 'patience'`;
    super('LAB_STORY', message, 'never');
    this.changing = changing;
  }
}
