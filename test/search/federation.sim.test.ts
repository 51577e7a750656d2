/**
 * Tests that the simulator's search finds no violation in the current federation and volume protocols, and finds their
 * planted bugs.
 */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { usedCpuSeconds } from '#src/cli/sim/search.ts';
import { loadSimWorld, SIM_SEARCH_WORLDS } from '#src/lab/real/simulation/worlds.ts';
import { FederatedFieldHistory } from '#src/search/worlds/federation/field-history.ts';
import { PLANTED_FEDERATION_BUG_NAMES } from '#src/search/worlds/federation/planted-bugs.ts';
import { replaySimCase } from '#src/search/finding.ts';
import { searchSimWorldsByCoverage } from '#src/search/search.ts';
import type { ReplayableSimCase } from '#src/search/world.ts';

const options = { seed: 1, seconds: Infinity, usedSeconds: usedCpuSeconds };
/**
 * Saved simulation runs, keyed by the planted bug that each exposes. Runs under other names show bugs that the
 * simulator's search found in the real code.
 */
const cases = JSON.parse(readFileSync(new URL('federation-cases.json', import.meta.url), 'utf8')) as Record<
  string,
  ReplayableSimCase
>;
const plain = await SIM_SEARCH_WORLDS['federation']!.load({});

for (const [name, stepsPerSetup] of [
  ['federation', 60],
  ['volume/replication', 150],
] as const) {
  test.serial(`a short search of the simulated world ${name} finds no violated guarantee`, async (t) => {
    const world = { ...(name === 'federation' ? plain : await loadSimWorld(name, {})), stepsPerSetup };
    const { finding, searched } = await searchSimWorldsByCoverage([world], { ...options, setups: 2 });
    t.is(finding?.broken, undefined);
    t.true(searched[0]!.coverage.marksReached.length >= 3, 'it gets somewhere');
  });
}

test.serial("the simulator's search finds a planted bug in the volume protocol, and its steps replay", async (t) => {
  const world = await SIM_SEARCH_WORLDS['volume']!.load({ mutation: 'flush-without-sync' });
  const { finding } = await searchSimWorldsByCoverage([world], { ...options, setups: 5 });
  t.is((await replaySimCase(world, finding!)).broken?.rule, finding!.broken.rule);
  t.is((await replaySimCase(await SIM_SEARCH_WORLDS['volume']!.load({}), finding!)).broken, undefined);
});

for (const mutation of PLANTED_FEDERATION_BUG_NAMES) {
  test.serial(
    `the saved federation simulation loses or reverts a change with the planted bug ${mutation}`,
    async (t) => {
      const { broken } = await replaySimCase(
        await SIM_SEARCH_WORLDS['federation']!.load({ mutation }),
        cases[mutation]!,
      );
      t.regex(broken?.rule ?? '', /^no change is (lost|taken back)$/);
    },
  );
}

for (const [name, saved] of Object.entries(cases)) {
  test.serial(`the saved federation simulation ${name} passes without a planted bug`, async (t) => {
    const { broken, steps } = await replaySimCase(plain, saved);
    t.deepEqual([broken, steps.length], [undefined, saved.steps.length]);
  });
}

test('in FederatedFieldHistory, a write supersedes only the values that its cluster has certainly seen', (t) => {
  const history = new FederatedFieldHistory('0');
  const winners = (): string[] => history.winners.map(({ value }) => value);
  history.written('a', '1');
  history.written('b', '2');
  t.deepEqual(winners(), ['1', '2']);
  history.shown('b', '1');
  history.written('b', '0');
  t.deepEqual(winners(), ['0']);
  // The '0' that cluster `c` shows may be the initial value rather than the '0' that `b` wrote.
  history.shown('c', '0');
  history.written('c', '3');
  t.deepEqual(winners(), ['0', '3']);
});

test('FederatedFieldHistory allows a superseded replica count only as an intermediate step towards a larger count', (t) => {
  const shows = (written: string[], shown: string[]): boolean => {
    const history = new FederatedFieldHistory('2', { isPlaced: true });
    for (const value of written) history.written('a', value);
    return shown.every((value) => history.shown('b', value));
  };
  t.true(shows(['1', '3'], ['1', '2', '2', '3']));
  t.false(shows(['1'], ['1', '2']));
  t.false(shows(['1', '3'], ['3', '2']));
});
