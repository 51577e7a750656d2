/** Counts the states and code branches that the simulator's search has covered in one system under test. */
import { fnv1aHashOfText } from '#src/sim/random.ts';

/** The maximum number of distinct situations (state summaries) that the simulator's search counts. */
export const SIM_COVERAGE_STATES_MAX = 4_000_000;

export class SimSearchCoverage {
  /** The number of states that were reached and checked, excluding those that were only replayed. */
  states = 0;
  setups = 0;
  readonly #known: readonly string[];
  readonly #marks = new Set<string>();
  readonly #situations = new Set<number>();

  constructor(known: readonly string[]) {
    this.#known = known;
  }

  readonly mark = (name: string): void => void this.#marks.add(name);

  met(situation: string): void {
    if (this.#situations.size < SIM_COVERAGE_STATES_MAX) this.#situations.add(fnv1aHashOfText(situation));
  }

  get situations(): number {
    return this.#situations.size;
  }

  get marksReached(): string[] {
    return this.#known.filter((name) => this.#marks.has(name));
  }

  get marksMissed(): string[] {
    return this.#known.filter((name) => !this.#marks.has(name));
  }
}
