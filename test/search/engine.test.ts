/**
 * Tests of the simulator's search engine on a model of a combination lock, which only one long sequence of digits
 * opens.
 */
import test from 'ava';
import { SimSearchCoverage } from '#src/search/coverage.ts';
import { exploreStatesExhaustively } from '#src/search/exhaustive.ts';
import { describeSimCase, shrinkSimCounterexample } from '#src/search/finding.ts';
import { searchSimWorldsByCoverage } from '#src/search/search.ts';
import type { CopyableSimState, SearchableSimWorld } from '#src/search/world.ts';

const CODE = [3, 1, 4, 1, 5, 9, 2, 6, 5, 3];
const OPENED = { rule: 'Closed', message: 'the lock is open' };
const advanced = (right: number, digit: number): number => (digit === CODE[right] ? right + 1 : 0);

function lock({ showsProgress }: { showsProgress: boolean }): SearchableSimWorld<null, number> {
  return {
    name: 'lock',
    marks: ['half open', 'jammed'],
    stepsPerSetup: 50_000,
    drawSetup: () => null,
    describe: () => 'ten digits',
    begin(_setup, mark) {
      let right = 0;
      return {
        get broken() {
          return right === CODE.length ? OPENED : undefined;
        },
        walk: (prng) => Array.from({ length: 5 }, () => prng.below(10)),
        take(digit) {
          right = advanced(right, digit);
          if (right === 5) mark('half open');
          return true;
        },
        situation: () => ({ name: showsProgress ? `${right}` : '' }),
        tell: (digit) => `dial ${digit}`,
      };
    },
  };
}

const once = { seed: 1, seconds: Infinity, usedSeconds: (): number => 0, setups: 1 };

test("the simulator's guided search finds a state that unguided search misses, and shrinks and prints the steps that lead to it", async (t) => {
  t.is((await searchSimWorldsByCoverage([lock({ showsProgress: false })], once)).finding, undefined);
  const world = lock({ showsProgress: true });
  const { finding, searched } = await searchSimWorldsByCoverage([world], once);
  t.deepEqual(searched[0]?.coverage.marksMissed, ['jammed']);
  const padded = { world: 'lock', setup: null, steps: [7, 7, ...(finding!.steps as number[]), 7], broken: OPENED };
  const smallest = (await shrinkSimCounterexample(world, padded, () => false))!;
  t.deepEqual(smallest.steps, CODE);
  const { lines } = await describeSimCase(world, smallest);
  t.deepEqual([lines[0], lines[1], lines.at(-1)], ['lock: ten digits', '   1. dial 3', '✘ Closed: the lock is open']);
});

test("the simulator's search ends when its CPU time is used up", async (t) => {
  let seconds = 0;
  const options = { seed: 1, seconds: 50, usedSeconds: (): number => (seconds += 1) };
  const { searched } = await searchSimWorldsByCoverage([lock({ showsProgress: false })], options);
  t.is(searched[0]?.coverage.setups, 1);
});

test("the simulator's exhaustive search visits each state once, and reports when it has not visited all states", (t) => {
  const state = (right: number, bound: number): CopyableSimState<number> => ({
    broken: right === CODE.length ? OPENED : undefined,
    key: `${right}`,
    options: 0n,
    steps: () => [0, 1, 2, 3, 4, 5, 6, 7, 8, 9],
    after(digit) {
      const next = advanced(right, digit);
      return next === right || next > bound ? undefined : state(next, bound);
    },
  });
  const coverage = new SimSearchCoverage([]);
  t.deepEqual(exploreStatesExhaustively(state(0, 7), { coverage, isOver: () => false }), { isComplete: true });
  t.is(coverage.states, 8);
  t.deepEqual(exploreStatesExhaustively(state(0, 10), { coverage, isOver: () => false }).found?.steps, CODE);
  const endless = (count: number): CopyableSimState<number> => ({
    ...state(0, 0),
    key: `${count}`,
    after: () => endless(count + 1),
  });
  t.deepEqual(exploreStatesExhaustively(endless(0), { coverage, isOver: () => true }), { isComplete: false });
});
