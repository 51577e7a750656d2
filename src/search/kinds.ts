/**
 * Combines several simulated systems under test ("worlds") into one, whose configurations ("setups") are of several
 * kinds, each with its own steps. A setup's `kind` field names its kind. A setup without that field belongs to the
 * first world, so that previously saved runs keep their meaning.
 */
import type { Prng } from '#src/sim/random.ts';
import { enumValidator } from '#src/base/validators.ts';
import type { SimCaseFileSchema } from './case-fields.ts';
import type { SearchableSimWorld } from './world.ts';

export interface WeightedSimWorld {
  /** The world for this kind. Its setups must have their `kind` field set. */
  world: SearchableSimWorld;
  /**
   * The number of setups of this kind that are drawn per setup of the first world. Choose it so that both get about the
   * same time.
   */
  weight: number;
}

const kindOf = (setup: unknown): string | undefined => (setup as { kind?: string } | null | undefined)?.kind;

/** Combines the worlds. `firstName` is the command-line name for setups without a kind. */
export function combineSimWorlds(
  firstName: string,
  first: SearchableSimWorld,
  kinds: Readonly<Record<string, WeightedSimWorld>>,
): SearchableSimWorld {
  const all = [{ world: first, weight: 1 }, ...Object.values(kinds)];
  const worldOf = (setup: unknown): SearchableSimWorld => kinds[kindOf(setup) ?? '']?.world ?? first;
  const draw = (prng: Prng): SearchableSimWorld => {
    let left = (prng.uint32() / 2 ** 32) * all.reduce((sum, { weight }) => sum + weight, 0);
    return all.find(({ weight }) => (left -= weight) < 0)?.world ?? first;
  };
  return {
    name: first.name,
    marks: all.flatMap(({ world }) => world.marks),
    kinds: Object.fromEntries([
      [firstName, first],
      ...Object.entries(kinds).map(([name, { world }]) => [name, world] as const),
    ]),
    stepsPerSetup: first.stepsPerSetup,
    effortFor(setup) {
      const world = worldOf(setup);
      return ((world.effortFor?.(setup) ?? 1) * world.stepsPerSetup) / first.stepsPerSetup;
    },
    drawSetup: (prng) => draw(prng.fork('kind')).drawSetup(prng),
    begin: (setup, mark) => worldOf(setup).begin(setup, mark),
    describe: (setup) => worldOf(setup).describe(setup),
    simpler: (setup) => worldOf(setup).simpler?.(setup) ?? [],
  };
}

export function combineSimCaseSchemas(
  first: SimCaseFileSchema,
  kinds: Readonly<Record<string, SimCaseFileSchema>>,
): SimCaseFileSchema {
  const rulesOf = (setup: unknown): SimCaseFileSchema => kinds[kindOf(setup) ?? ''] ?? first;
  return {
    setup(value, place) {
      if (kindOf(value) !== undefined) enumValidator(Object.keys(kinds))(kindOf(value), `${place}.kind`);
      rulesOf(value).setup(value, place);
    },
    step: (setup) => rulesOf(setup).step(setup),
  };
}
