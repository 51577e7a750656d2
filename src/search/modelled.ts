/**
 * Model-based testing for the simulator's search: builds a system under test (a "world") from one component and a
 * simple reference model of it. Such a world runs far more operations per second than complete replicas do, and knows
 * the exact expected result of each. Each configuration gets one long random walk with its own mix of steps (swarm
 * testing).
 * Read next: worlds/store/world.ts, worlds/log/world.ts, worlds/wire/world.ts.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { pickWeightedKind } from '#src/sim/engine.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { objectValidator, mapValidator, taggedUnionValidator, type FieldValidators } from '#src/base/validators.ts';
import {
  nonNegativeValidator,
  wholeNumberValidator,
  recordWithSameValue,
  type SimCaseFileSchema,
} from './case-fields.ts';
import type { GuaranteeViolation, SearchableSimWorld, SimSearchRun } from './world.ts';

/**
 * A step of a model-based world. Its details are derived from its seed and the current state, so it stays possible when
 * earlier steps are removed.
 */
export interface ModelBasedTestStep<Kind extends string> {
  do: Kind | 'heal';
  seed: number;
}

export type ModelBasedTestSetup<Sizes> = Sizes & {
  seed: number;
  /** How often each kind of step is drawn. */
  weights: Record<string, number>;
};

export interface ModelTestedComponent<Kind extends string> {
  /**
   * Performs a step and returns a description of what happened. `heal` ends all faults and checks everything. Throws if
   * a guarantee is broken.
   */
  perform(kind: Kind | 'heal', prng: Prng): Promise<string>;
  close?(): void;
}

export interface ModelBasedWorldSpec<Kind extends string, Sizes> {
  name: string;
  marks: readonly string[];
  /** The usual weight of each kind of step. */
  weights: Readonly<Record<Kind, number>>;
  stepsPerWalk: number;
  drawSizes: (prng: Prng) => Sizes;
  describe: (sizes: Sizes) => string;
  open: (setup: ModelBasedTestSetup<Sizes>, mark: (name: string) => void) => ModelTestedComponent<Kind>;
}

export class BrokenGuarantee extends Error {
  readonly rule: string;

  constructor(rule: string, message: string) {
    super(message);
    this.rule = rule;
  }
}

export function assertGuarantee(holds: boolean, rule: string, message: string | (() => string)): asserts holds {
  if (!holds) throw new BrokenGuarantee(rule, typeof message === 'string' ? message : message());
}

const SHOWN_CHARS = 300;

/** Throws unless `found` equals `wanted`. They are compared as JSON, so the order of fields matters. */
export function assertEqualToModel(
  rule: string,
  what: string,
  { found, wanted }: { found: unknown; wanted: unknown },
): void {
  const is = JSON.stringify(found) ?? 'nothing';
  const should = JSON.stringify(wanted) ?? 'nothing';
  assertGuarantee(
    is === should,
    rule,
    () => `${what} is ${is.slice(0, SHOWN_CHARS)}, not ${should.slice(0, SHOWN_CHARS)}`,
  );
}

export const pickWithPrng = <T>(values: readonly T[], prng: Prng): T => values[prng.below(values.length)]!;

export function createModelBasedWorld<Kind extends string, Sizes>(
  modelled: ModelBasedWorldSpec<Kind, Sizes>,
): SearchableSimWorld<ModelBasedTestSetup<Sizes>, ModelBasedTestStep<Kind>> {
  const { name, marks, weights, stepsPerWalk, drawSizes, describe, open } = modelled;
  const drawWeights = (prng: Prng): Record<string, number> =>
    Object.fromEntries(
      Object.entries<number>(weights).map(([kind, usual]) => [kind, usual * pickWithPrng([0, 1, 1, 4], prng)]),
    );
  return {
    name,
    marks,
    stepsPerSetup: 1,
    drawSetup: (prng) => ({ seed: prng.uint32(), weights: drawWeights(prng), ...drawSizes(prng) }),
    describe,
    begin: (setup, mark) => new ModelledRun(open(setup, mark), setup.weights, stepsPerWalk),
  };
}

/** Returns the schema for saved runs of a model-based world. */
export const modelBasedCaseSchema = (weights: object, sizes: FieldValidators): SimCaseFileSchema => ({
  setup: objectValidator({ seed: wholeNumberValidator, weights: mapValidator(nonNegativeValidator), ...sizes }),
  step: () =>
    taggedUnionValidator('do', recordWithSameValue([...Object.keys(weights), 'heal'], { seed: wholeNumberValidator })),
});

class ModelledRun<Kind extends string> implements SimSearchRun<ModelBasedTestStep<Kind>> {
  broken: GuaranteeViolation | undefined;
  readonly #subject: ModelTestedComponent<Kind>;
  readonly #weights: Record<string, number>;
  readonly #stepsPerWalk: number;
  #outcome = '';

  constructor(subject: ModelTestedComponent<Kind>, weights: Record<string, number>, stepsPerWalk: number) {
    this.#subject = subject;
    this.#weights = weights;
    this.#stepsPerWalk = stepsPerWalk;
  }

  *walk(prng: Prng): Generator<ModelBasedTestStep<Kind>, void, void> {
    const isEmpty = Object.values(this.#weights).every((weight) => weight === 0);
    for (let left = isEmpty ? 0 : this.#stepsPerWalk; left > 0; left -= 1)
      yield { do: pickWeightedKind(prng, this.#weights) as Kind, seed: prng.uint32() };
    yield { do: 'heal', seed: prng.uint32() };
  }

  async take(step: ModelBasedTestStep<Kind>): Promise<boolean> {
    try {
      this.#outcome = await this.#subject.perform(step.do, createPrng(step.seed));
    } catch (error) {
      this.#outcome = 'fails';
      this.broken =
        error instanceof BrokenGuarantee
          ? { rule: error.rule, message: error.message }
          : { rule: 'No crash', message: (error instanceof Error && error.stack) || errorMessageOf(error) };
    }
    return true;
  }

  situation(): undefined {
    return undefined;
  }

  tell(step: ModelBasedTestStep<Kind>): string {
    return `${step.do}: ${this.#outcome}`;
  }

  close(): void {
    this.#subject.close?.();
  }
}
