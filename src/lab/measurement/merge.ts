/**
 * Merges the results of separate executions of one experiment, for example before and after a code change. They become
 * variants of a single result, paired by seed.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { LabVariant } from './experiment.ts';
import type { ExperimentResults } from './results.ts';

/**
 * Merges the results of several executions of an experiment.
 * @throws LAB_RESULTS if their simulated conditions differ.
 */
export function mergeExperimentResults(
  given: readonly { name: string; results: ExperimentResults }[],
): ExperimentResults {
  const all = given.map(({ name, results }, i) => ({ name: ownName(name, i, given), results }));
  const [first] = all;
  if (first === undefined) throw new KontikiError('LAB_RESULTS', 'there are no results to compare', 'never');
  const { experiment } = first.results;
  for (const { name, results } of all)
    if (JSON.stringify(results.experiment.world) !== JSON.stringify(experiment.world))
      throw new KontikiError(
        'LAB_RESULTS',
        `${first.name} and ${name} were measured in different worlds: members, network, disk, load, faults and times must be equal`,
        'never',
      );
  const named = (name: string, variant: string): string =>
    all.every(({ results }) => results.experiment.variants.length === 1) ? name : `${name} ${variant}`;
  // Puts the same variant of all results side by side.
  const most = Math.max(...all.map(({ results }) => results.experiment.variants.length));
  const variants = Array.from({ length: most }, (_, i) =>
    all.flatMap(({ name, results }): LabVariant[] => {
      const variant = results.experiment.variants[i];
      return variant === undefined ? [] : [{ ...variant, name: named(name, variant.name), factors: {} }];
    }),
  ).flat();
  return {
    version: first.results.version,
    experiment: { ...experiment, variants, expectations: [] },
    outcomes: all.flatMap(({ name, results }) =>
      results.outcomes.map((one) => ({
        ...one,
        variant: named(name, one.variant),
        variantInFile: one.variantInFile ?? one.variant,
      })),
    ),
    cases: Object.assign(
      {},
      ...all.map(({ name, results }) =>
        Object.fromEntries(Object.entries(results.cases).map(([variant, one]) => [named(name, variant), one])),
      ),
    ) as ExperimentResults['cases'],
    tookMs: all.reduce((sum, { results }) => sum + results.tookMs, 0),
  };
}

/** Appends a number to duplicate names, because files in different folders may have the same name. */
const ownName = (name: string, at: number, all: readonly { name: string }[]): string =>
  all.filter((one) => one.name === name).length > 1 ? `${name} (${at + 1})` : name;
