/**
 * The engine of every simulated run. A run consists of a world that advances one event at a time (`SimRunner`),
 * recurring actions (`RecurringAction`), injected faults (`FaultScheduler`), and a scenario: a sequence of actions and
 * of conditions that must become true within a time limit. Everything is drawn from the seed, and the first violation
 * ends the scenario. A failing run is then shrunk (`shrinkFailingCase`).
 * Read next: run.ts, consensus/run.ts, sites/run.ts, volumes/run.ts, each of which defines one world.
 */
import type { RunningHash } from '#src/base/ports/disk.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { SimWorld } from './clock.ts';
import type { SimViolation } from './history.ts';
import type { Prng } from './random.ts';
import type { RunCheckCounts } from './run-checks.ts';

/** The host functions that settle promises, for simulated worlds that are synchronous between two events. */
export interface SimHost {
  /** Settles every promise that can settle now. */
  settle(): void;
  /** A faster version of base/sha256.ts. */
  sha256?: () => RunningHash;
  /** Calls `step` outside of any promise until it returns false, with pauses for the real event loop. */
  loop(step: () => boolean): Promise<void>;
}

const VIOLATIONS_MAX = 20;
/** The maximum number of events at one instant. Exceeding it indicates an endless loop. */
const TURNS_AT_ONCE_MAX = 300_000;
/** Thrown to abort a scenario after a violation. */
const OVER = new Error('the run is over');

/**
 * Drives a simulated world. `Turn` is a promise for worlds in which only the real event loop can settle all promises.
 */
export abstract class SimRunner<Turn extends boolean | Promise<boolean> = boolean> {
  abstract readonly world: SimWorld;
  readonly violations: SimViolation[] = [];
  readonly applied: RunCheckCounts = {};
  /** The parts that are not the production code. Each is added where it is put together. */
  readonly models = new Set<string>();
  /** The nodes that a fault of an experiment keeps down, so that their supervisor does not start them either. */
  readonly keptDown = new Set<string>();
  /** Called when a node has got a new process, before that runs. */
  onSpawn: ((node: string) => void) | undefined;
  /** If true, the timers of `until` are not cancelled, because saved simulator runs count them among their events. */
  protected readonly keepsTimers: boolean = false;
  /** The number of events that have run at the current instant. */
  #turnsNow = 0;
  #lastMs = 0;

  /** Runs one event with its consequences and checks the invariants. Returns false if no event is left. */
  abstract step(): Turn;
  /** Calls `turn` repeatedly until it returns false. */
  protected abstract loop(turn: () => false | Turn): Promise<void>;

  /** Runs until `holds` is true; false when that does not happen within this virtual time. */
  async until(holds: () => boolean, withinMs: number): Promise<boolean> {
    let isTrue = false;
    let isLate = false;
    // The timer lets time advance even if there are no other events.
    const timer = this.world.after(withinMs, () => (isLate = true));
    await this.loop(() => !(isTrue = holds()) && !isLate && this.#passes() && this.step());
    if (!this.keepsTimers) timer.cancel();
    return isTrue;
  }

  #passes(): boolean {
    const nowMs = this.world.nowMs();
    this.#turnsNow = nowMs === this.#lastMs ? this.#turnsNow + 1 : 0;
    this.#lastMs = nowMs;
    if (this.#turnsNow <= TURNS_AT_ONCE_MAX) return true;
    this.report({ kind: 'liveness', message: `${TURNS_AT_ONCE_MAX} events at ${nowMs} ms: time stands still` });
    return false;
  }

  /** A violation that still holds after the next event is reported only once. */
  report(violation: SimViolation): void {
    if (this.violations.length >= VIOLATIONS_MAX) return;
    if (!this.violations.some(({ message }) => message === violation.message)) this.violations.push(violation);
  }

  /** Runs a scenario to its end or to the first violation. */
  async play(story: () => Promise<void>): Promise<void> {
    try {
      await story();
    } catch (error) {
      if (error === OVER) return;
      if (isKontikiError(error)) this.report({ kind: 'liveness', message: errorMessageOf(error) });
      else this.report({ kind: 'mistake', message: (error instanceof Error && error.stack) || errorMessageOf(error) });
    }
  }

  /**
   * Scenario step: lets up to `ms` pass, stopping early once `isEnough` is true. Returns false if it never became true.
   */
  async pass(ms: number, isEnough = (): boolean => false): Promise<boolean> {
    const isInTime = await this.until(() => this.violations.length > 0 || isEnough(), ms);
    if (this.violations.length > 0) throw OVER;
    return isInTime;
  }

  /** Scenario step: waits for a promise, which must settle within `withinMs`. */
  async settled<T>(what: string, promise: Promise<T>, withinMs: number): Promise<T> {
    let isOver = false;
    const noted = promise.finally(() => (isOver = true));
    noted.catch(() => undefined); // A rejection is rethrown by the `await` below.
    await this.demand(`${what} is not done`, withinMs, () => isOver);
    return await noted;
  }

  /** Scenario step: `holds` must become true within `withinMs`. `what` describes the failure if it does not. */
  async demand(what: string | (() => string), withinMs: number, holds: () => boolean): Promise<void> {
    if (await this.pass(withinMs, holds)) return;
    this.report({ kind: 'liveness', message: `after ${withinMs} ms ${typeof what === 'string' ? what : what()}` });
    throw OVER;
  }
}

/** Drives a world in which everything between two events is synchronous. */
export abstract class SynchronousSimRunner extends SimRunner {
  readonly host: SimHost;
  /** Called after each event. */
  afterEvent: (() => void) | undefined;

  constructor(host: SimHost) {
    super();
    this.host = host;
  }

  /** Checks the invariants that must hold after every event. */
  protected abstract check(): void;

  step(): boolean {
    const { world, host } = this;
    try {
      if (!world.runNext()) return false;
      host.settle();
      while (world.inTurn()) {
        world.runNext();
        host.settle();
      }
      this.check();
    } catch (error) {
      // A failed assertion or an unhandled rejection would have ended the real process.
      this.report({ kind: 'consensus', message: (error instanceof Error && error.stack) || errorMessageOf(error) });
    }
    this.afterEvent?.();
    return true;
  }

  protected loop(turn: () => boolean): Promise<void> {
    return this.host.loop(turn);
  }
}

/** A repeating action of a client or a fault source: wait, act, and wait again once the action has finished. */
export class RecurringAction {
  readonly #world: SimWorld;
  readonly #waitMs: () => number;
  readonly #act: () => void | Promise<void>;
  #isOn = false;
  /** True while the action is in progress. */
  isBusy = false;

  constructor(world: SimWorld, waitMs: () => number, act: () => void | Promise<void>) {
    this.#world = world;
    this.#waitMs = waitMs;
    this.#act = act;
  }

  start(): void {
    this.#isOn = true;
    this.#next();
  }

  stop(): void {
    this.#isOn = false;
  }

  #next(): void {
    this.#world.after(this.#waitMs(), () => {
      if (!this.#isOn) return;
      this.isBusy = true;
      const done = this.#act();
      if (done === undefined) this.#done();
      else void done.then(() => this.#done());
    });
  }

  #done(): void {
    this.isBusy = false;
    this.#next();
  }
}

/** A fault as plain data, so that a run can replay it or leave it out. */
export interface RecordedSimFault<Kind extends string = InjectedFaultKind> {
  /** Virtual time since the faults began. */
  atMs: number;
  kind: Kind;
  /** The affected nodes. The first is the victim; the others are also involved. */
  nodes: string[];
  lastsMs: number;
  /** The meaning depends on the kind: calls, bytes, ppm, ms, or the index of a message type. */
  amount: number;
}

/** Defines the faults that can occur in a world. */
export interface FaultSource<Fault> {
  /** Draws the time until the next fault. */
  waitMs?(): number;
  /** Draws the next fault; undefined if there is no victim now. */
  draw?(atMs: number): Fault | undefined;
  /** Returns false for a scripted fault whose victims do not exist. */
  isPossible?(fault: Fault): boolean;
  /** Begins a fault. Returns a function that ends it, or undefined if the fault is instantaneous. */
  begin(fault: Fault): (() => void) | undefined;
}

/**
 * Schedules faults, each of which lasts for a while. They are drawn from the seed or taken from a list, and may
 * overlap.
 */
export class FaultScheduler<Fault extends Pick<RecordedSimFault<string>, 'atMs' | 'kind' | 'lastsMs'>> {
  /** The faults that have begun so far. */
  readonly records: Fault[] = [];
  readonly #world: SimWorld;
  readonly #source: FaultSource<Fault>;
  readonly #rounds: RecurringAction;
  readonly #open = new Map<Fault, () => void>();
  #startedMs = 0;
  #state: 'new' | 'on' | 'ending' | 'staying' = 'new';

  constructor(world: SimWorld, source: FaultSource<Fault>) {
    this.#world = world;
    this.#source = source;
    const waitMs = (): number => source.waitMs?.() ?? Infinity;
    this.#rounds = new RecurringAction(world, waitMs, () => this.strike());
  }

  /** Returns true from the beginning of the faults until they are stopped. */
  get isOn(): boolean {
    return this.#state === 'on';
  }

  get byKind(): Partial<Record<Fault['kind'], number>> {
    const counts: Partial<Record<string, number>> = {};
    for (const { kind } of this.records) counts[kind] = (counts[kind] ?? 0) + 1;
    return counts as Partial<Record<Fault['kind'], number>>;
  }

  /** Starts injecting faults. If `script` is given, its faults happen at their recorded times and none are drawn. */
  start(script?: readonly Fault[]): void {
    this.#state = 'on';
    this.#startedMs = this.#world.nowMs();
    if (script === undefined) this.#rounds.start();
    for (const fault of script ?? [])
      this.#world.after(fault.atMs, () => {
        if (this.isOn && this.#source.isPossible?.(fault) !== false) this.happen(fault);
      });
  }

  /** Draws a fault and injects it immediately. */
  strike(): void {
    const fault = this.#source.draw?.(this.#world.nowMs() - this.#startedMs);
    if (fault !== undefined) this.happen(fault);
  }

  happen(fault: Fault): void {
    this.records.push(fault);
    const undo = this.#source.begin(fault);
    if (undo === undefined) return;
    this.#open.set(fault, undo);
    this.#world.after(fault.lastsMs, () => this.#state !== 'staying' && this.#end(fault));
  }

  /**
   * Stops injecting new faults. Active faults end at their scheduled time ('ending') or last until they are healed
   * ('staying').
   */
  stop(then: 'ending' | 'staying' = 'ending'): void {
    this.#state = then;
    this.#rounds.stop();
  }

  /** Ends all faults. */
  heal(): void {
    if (this.isOn) this.stop();
    this.endPresent();
  }

  /** Ends the faults that have begun. New ones may still begin. */
  endPresent(): void {
    for (const fault of [...this.#open.keys()]) this.#end(fault);
  }

  #end(fault: Fault): void {
    const undo = this.#open.get(fault);
    if (this.#open.delete(fault)) undo?.();
  }
}

/** Draws a kind with a probability proportional to its weight; undefined if there are no kinds. */
export function pickWeightedKind<Kind extends string>(
  prng: Prng,
  weights: Partial<Record<Kind, number>>,
): Kind | undefined {
  const entries = Object.entries(weights) as [Kind, number][];
  if (entries.length === 0) return undefined;
  let at = prng.below(entries.reduce((sum, [, weight]) => sum + weight, 0));
  return entries.find(([, weight]) => (at -= weight) < 0)?.[0];
}

export interface ShrinkStrategy<Case, Fault> {
  /** Replays a reduced run. Returns the run as it actually happened, if it fails in the same way. */
  fails: (smaller: Case) => Promise<Case | undefined>;
  faultsOf: (of: Case) => readonly Fault[];
  withFaults: (of: Case, faults: Fault[]) => Case;
  /** Each function simplifies one aspect of a failing run, or returns undefined if that aspect is already simple. */
  simpler: readonly ((of: Case) => Case | undefined)[];
}

/**
 * Finds the smallest simulator run that still fails in the same way. It removes faults by delta debugging (Zeller and
 * Hildebrandt 2002), first in halves and finally one by one, then simplifies everything else, and repeats until nothing
 * helps. Returns undefined if the original failure cannot be reproduced.
 */
export async function shrinkFailingCase<Case, Fault>(
  failed: Case,
  { fails, faultsOf, withFaults, simpler }: ShrinkStrategy<Case, Fault>,
): Promise<Case | undefined> {
  let best = await fails(failed);
  if (best === undefined) return undefined;
  let isSmaller = true;
  const attempt = async (next: Case | undefined): Promise<boolean> => {
    const found = next && (await fails(next));
    if (found === undefined) return false;
    best = found;
    isSmaller = true;
    return true;
  };
  while (isSmaller) {
    isSmaller = false;
    for (let size = Math.ceil(faultsOf(best).length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2))
      for (let from = 0; from < faultsOf(best).length;) {
        const faults = faultsOf(best);
        // After a successful removal the following faults move up to the same index.
        if (!(await attempt(withFaults(best, [...faults.slice(0, from), ...faults.slice(from + size)])))) from += size;
      }
    for (const make of simpler) await attempt(make(best));
  }
  return best;
}
