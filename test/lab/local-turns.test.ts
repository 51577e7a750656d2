/** The order of runs on real nodes, with clusters that are fakes. */
import test from 'ava';
import { playLocalTurns } from '#src/lab/local/turns.ts';
import type { ExperimentRun, ExperimentRunEnding } from '#src/lab/measurement/experiment.ts';
import { failedRunOutcome } from '#src/lab/measurement/failed-runs.ts';
import { readTrial } from './play.ts';

/** Returns each start of a cluster as `+`, and each run as its variant, seed and ending, unless that is `measured`. */
async function turnsOf(endingOfB: ExperimentRunEnding, lapse?: string): Promise<string> {
  const told: string[] = [];
  const replaceCluster = (first: ExperimentRun) => {
    told.push('+');
    const isB = first.variant.name === 'b';
    return Promise.resolve({
      play: (run: ExperimentRun) => Promise.resolve(failedRunOutcome(run, isB ? endingOfB : 'measured', '')),
      brokenRule: () => undefined,
      faultLapse: () => (isB ? lapse : undefined),
    });
  };
  const experiment = readTrial('seeds: 3\nvariants: [{ name: a }, { name: b }]');
  for await (const { variant, seed, ending } of playLocalTurns(experiment, replaceCluster))
    told.push(`${variant}${seed}${ending === 'measured' ? '' : `:${ending}`}`);
  return told.join(' ');
}

test('variants alternate, and one that comes twice in a row keeps its cluster', async (t) => {
  t.is(await turnsOf('measured'), '+ a1 + b1 b2 + a2 a3 + b3');
});

test('a violation ends its variant, also if a fault has lapsed', async (t) => {
  t.is(await turnsOf('unsafe', 'early'), '+ a1 + b1:unsafe + a2 a3');
});

test('a run whose fault has lapsed is not measured, and the second such run ends its variant', async (t) => {
  t.is(await turnsOf('measured', 'early'), '+ a1 + b1:not-started + b2:not-started + a2 a3');
});
