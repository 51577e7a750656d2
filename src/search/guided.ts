/**
 * The coverage-guided search of one configuration of a simulated system. It stores a few paths to each situation that
 * it has seen, returns to a situation that it has rarely tried, and continues from there with a random walk (Ecoffet et
 * al., "First return, then explore", 2021). A bug that needs five unlikely events in a row then costs about the sum of
 * their costs, whereas a random run pays the product.
 */
import type { Prng } from '#src/sim/random.ts';
import type { SimSearchCoverage } from './coverage.ts';
import { extendSimStepChain, simStepChainLength, simStepChainToArray, type SimStepChain } from './path.ts';
import type { SearchableSimWorld, SimCounterexample, SimStateSummary } from './world.ts';

/**
 * The number of step sequences stored for reaching one situation. They differ in details that the situation's summary
 * omits.
 */
const PATHS_MAX = 4;
/** The tournament size of the guided search: it continues from the best of this many randomly picked situations. */
const TOURNAMENT = 30;

/**
 * How many times the processor time is checked per setup. Each check costs as much as several steps of a fast world.
 */
const POLLS_PER_SETUP = 100;

interface Cell<Step> {
  readonly paths: SimStepChain<Step>[];
  readonly worth: number;
  tried: number;
}

export interface CoverageGuidedSearchOptions {
  prng: Prng;
  coverage: SimSearchCoverage;
  isOver: () => boolean;
}

/**
 * Runs the simulator's guided search on one setup. Returns the first failing run, not yet shrunk, or undefined when the
 * setup's step budget or the time runs out.
 */
export async function runCoverageGuidedSearch<Setup, Step>(
  world: SearchableSimWorld<Setup, Step>,
  setup: Setup,
  { prng, coverage, isOver }: CoverageGuidedSearchOptions,
): Promise<SimCounterexample<Setup, Step> | undefined> {
  const archive = new Archive<Step>(prng, coverage);
  coverage.setups += 1;
  const stepsMax = world.stepsPerSetup * (world.effortFor?.(setup) ?? 1);
  let lookAt = 0;
  for (let spent = 0; spent < stepsMax;) {
    if (spent >= lookAt) {
      if (isOver()) break;
      lookAt = spent + world.stepsPerSetup / POLLS_PER_SETUP;
    }
    let path = archive.next();
    const run = await world.begin(setup, coverage.mark);
    try {
      for (const step of simStepChainToArray(path)) {
        // The step is awaited only if it returns a promise, because a synchronous world is many times faster without
        // `await`.
        const taking = run.take(step);
        if (taking instanceof Promise) await taking;
      }
      let last = run.situation()?.name;
      for (const step of run.broken === undefined ? run.walk(prng) : []) {
        const taking = run.take(step);
        if (!(taking instanceof Promise ? await taking : taking)) continue;
        path = extendSimStepChain(path, step);
        coverage.states += 1;
        if (run.broken !== undefined) break;
        const situation = run.situation();
        if (situation !== undefined && situation.name !== last) archive.add(situation, path);
        last = situation?.name;
      }
      if (run.broken !== undefined)
        return { world: world.name, setup, steps: simStepChainToArray(path), broken: run.broken };
    } finally {
      run.close?.();
    }
    spent += simStepChainLength(path) + 1;
  }
  return undefined;
}

class Archive<Step> {
  readonly #prng: Prng;
  readonly #coverage: SimSearchCoverage;
  /**
   * The stored situations (cells), grouped by score. A group is drawn first, because the few cells close to a violation
   * would otherwise be lost among thousands.
   */
  readonly #classes: Cell<Step>[][] = [[{ paths: [undefined], worth: 1, tried: 0 }]];
  readonly #classOfWorth = new Map([[0, this.#classes[0]!]]);
  readonly #byName = new Map<string, Cell<Step>>();

  constructor(prng: Prng, coverage: SimSearchCoverage) {
    this.#prng = prng;
    this.#coverage = coverage;
  }

  add({ name, worth = 1 }: SimStateSummary, path: SimStepChain<Step>): void {
    const cell = this.#byName.get(name);
    if (cell === undefined) {
      const fresh = { paths: [path], worth, tried: 0 };
      this.#byName.set(name, fresh);
      this.#classOf(worth).push(fresh);
      this.#coverage.met(name);
    } else if (cell.paths.length < PATHS_MAX) cell.paths.push(path);
    else {
      // Short paths are cheaper to replay. A longer path is accepted occasionally, to keep the paths diverse.
      const at = this.#prng.below(PATHS_MAX);
      if (simStepChainLength(path) <= simStepChainLength(cell.paths[at]) || this.#prng.chance(0.05))
        cell.paths[at] = path;
    }
  }

  #classOf(worth: number): Cell<Step>[] {
    const size = 32 - Math.clz32(worth / 2);
    let cells = this.#classOfWorth.get(size);
    if (cells === undefined) {
      this.#classOfWorth.set(size, (cells = []));
      this.#classes.push(cells);
    }
    return cells;
  }

  /** Returns the path to the situation from which the next walk begins. */
  next(): SimStepChain<Step> {
    const pick = <T>(values: readonly T[]): T => values[this.#prng.below(values.length)]!;
    // Half of the walks choose a group uniformly, because the cells that seem closest to a violation may all be dead
    // ends.
    const classes = this.#prng.chance(0.5) ? [pick(this.#classes)] : this.#classes;
    const draw = (): Cell<Step> => pick(pick(classes));
    let best = draw();
    for (let i = 1; i < TOURNAMENT; i += 1) {
      const other = draw();
      if ((other.tried + 1) / other.worth < (best.tried + 1) / best.worth) best = other;
    }
    best.tried += 1;
    return pick(best.paths);
  }
}
