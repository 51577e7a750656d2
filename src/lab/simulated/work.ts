/** Makes requests and messages cost simulated processor time, if the experiment's file sets `work`. */
import { delayQuantile } from '#src/lab/measurement/chance.ts';
import type { ExperimentRun } from '#src/lab/measurement/experiment.ts';
import type { SimWorld } from '#src/sim/clock.ts';
import { ProcessWork } from '#src/sim/process-work.ts';
import { createPrng } from '#src/sim/random.ts';

export function createProcessWork(
  sim: SimWorld,
  { world: { work }, seed }: Pick<ExperimentRun, 'world' | 'seed'>,
  names: readonly string[],
): ProcessWork | undefined {
  if (work === undefined) return undefined;
  const { requestTimes } = work;
  const prng = createPrng(seed, 'lab/work');
  return new ProcessWork(
    sim,
    work,
    names,
    requestTimes && (() => delayQuantile(requestTimes, prng.uint32() / 2 ** 32)),
  );
}
