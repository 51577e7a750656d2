/**
 * Tests that the full-node simulator finds five planted bugs, each within a bounded number of seeds. An ordinary test
 * run plants one bug found by random faults and one found by a script; mutations-consensus.test.ts has one for each
 * checker.
 */
import test from 'ava';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import type { SimViolation } from '#src/sim/history.ts';
import { NotPlayed, playSeed, type Script } from './script.ts';
import { askedTwice, figureEight, forgottenVote } from './scripts.ts';
import { runSeed } from './node-seeds.ts';
import { isLong } from './seeds.ts';

const found = (violations: SimViolation[], kinds: SimViolation['kind'][]): boolean =>
  violations.some(({ kind }) => kinds.includes(kind));

/**
 * Planted bugs that are found by random faults, as a real bug would be. The seed that last exposed each one is tried
 * first.
 */
const DRAWN: [ReplicaPlantedBug, 'flaky' | 'hostile', number, SimViolation['kind'][], number][] = [
  ['lost-watch-event', 'flaky', 3, ['watch'], 1],
  ['ack-before-sync', 'hostile', 20, ['consensus', 'lost', 'diverged'], 21],
];
// An ordinary test run covers the first of these bugs in command.integration.test.ts.
for (const [mutation, profile, seedsMax, kinds, known] of isLong ? DRAWN : []) {
  test.serial(`the planted bug ${mutation} is found by ${profile} faults within ${seedsMax} seeds`, async (t) => {
    for (const seed of [known, ...Array.from({ length: seedsMax }, (_, i) => i + 1)]) {
      const { violations } = await runSeed(seed, profile, { mutations: [mutation] });
      if (!found(violations, kinds)) continue;
      t.log(`seed ${seed}: ${violations[0]?.message}`);
      t.deepEqual((await runSeed(seed, profile)).violations, [], 'the same run without the bug');
      return;
    }
    t.fail(`${seedsMax} seeds did not find it`);
  });
}

/**
 * Planted bugs that random faults expose so rarely that a script triggers them. The cluster and the checkers are the
 * same.
 */
const SCRIPTED: [ReplicaPlantedBug, string, Script, SimViolation['kind'][]][] = [
  ['vote-not-durable', 'a voter forgets its vote', forgottenVote, ['consensus']],
  ['commit-old-term-by-counting', 'Raft figure 8', figureEight, ['consensus']],
  ['no-dedup', 'a create is asked twice', askedTwice, ['doubled']],
];
const SCRIPT_SEEDS_MAX = 8;
for (const [mutation, title, script, kinds] of isLong ? SCRIPTED : SCRIPTED.slice(0, 1)) {
  test.serial(
    `the planted bug ${mutation} is found when ${title}, and the same script passes without it`,
    async (t) => {
      for (let seed = 1; seed <= SCRIPT_SEEDS_MAX; seed += 1) {
        const result = await playSeed(script, seed, [mutation]);
        if (result instanceof NotPlayed || !found(result, kinds)) continue;
        t.log(`seed ${seed}: ${result[0]?.message}`);
        t.deepEqual(await playSeed(script, seed, []), []);
        return;
      }
      t.fail(`${SCRIPT_SEEDS_MAX} seeds did not find it`);
    },
  );
}
