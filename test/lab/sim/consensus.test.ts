/** The consensus tier: replicas over plain peers, everything that can go wrong, and the same run from the same seed. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test from 'ava';
import { played, playedWith } from '#src/cli/sim/consensus.ts';
import { drawKnobs } from '#src/lab/sim/consensus/knobs.ts';
import type { FaultKind } from '#src/lab/faults.ts';
import { drawnKinds } from '#src/lab/sim/consensus/knobs.ts';
import { drawCase, type ConsensusResult } from '#src/lab/sim/consensus/run.ts';
import type { Profile } from '#src/lab/sim/faults.ts';
import { isLong, seedsOf } from './seeds.ts';

const run = (seed: number, profile: Profile, safetyMs?: number): Promise<ConsensusResult> =>
  played(drawCase({ seed, profile, safetyMs }));

const SEEDS: [Profile, number, number][] = [
  ['calm', 1, seedsOf(0.1)],
  ['flaky', 1001, seedsOf(0.8)],
  ['hostile', 2001, seedsOf(1.2)],
];
// Otherwise those of SEEN_ELSEWHERE are judged.
for (const [profile, first, count] of isLong ? SEEDS : []) {
  test.serial(`${profile}: ${count} seeds show one correct store`, async (t) => {
    for (let seed = first; seed < first + count; seed += 1) {
      const { violations, details, counts } = await run(seed, profile, 6000);
      t.deepEqual(violations, [], `kontiki sim --tier consensus --seed ${seed} --profile ${profile}\n${details}`);
      t.true(counts.committed > 1, `seed ${seed}: nothing was committed`);
    }
  });
}

test('a candidate that dies while it writes its vote for itself may give it to another', async (t) => {
  t.deepEqual((await run(700_007, 'hostile', 4800)).violations, []);
});

// Otherwise a calm seed does (command.test.ts), and SEEN_ELSEWHERE tells what other machines saw.
if (isLong)
  test('a seed gives the same events, in one process and in another', async (t) => {
    const first = await run(20, 'hostile');
    const args = ['src/main.ts', 'sim', '--tier', 'consensus', '--seed', '20', '--profile', 'hostile'];
    const { stdout } = await promisify(execFile)(process.execPath, args);
    t.regex(stdout, new RegExp(`trace ${first.traceHash}`));
  });

/**
 * What another machine saw of these seeds. Whoever changes on purpose what the core, the log or the simulator do renews
 * them with what the failing test shows; a difference between two machines at one commit is a bug.
 */
const SEEN_ELSEWHERE: [number, Profile, string][] = [
  [11, 'calm', '33c66bad'],
  [12, 'flaky', 'c7e969ed'],
  [13, 'hostile', '70d666d7'],
  [14, 'hostile', '4f23cfb8'],
];
test('seeds show one correct store, and the same events on every machine', async (t) => {
  const seen: typeof SEEN_ELSEWHERE = [];
  // One of each profile: the second hostile seed takes half as long as the first.
  const wanted = isLong ? SEEN_ELSEWHERE : SEEN_ELSEWHERE.filter(([seed]) => seed !== 13);
  for (const [seed, profile] of wanted) {
    const { traceHash, violations, details, counts } = await run(seed, profile, 4000);
    t.deepEqual(violations, [], `kontiki sim --tier consensus --seed ${seed} --profile ${profile}\n${details}`);
    t.true(counts.committed > 1, `seed ${seed}: nothing was committed`);
    seen.push([seed, profile, traceHash]);
  }
  t.deepEqual(seen, wanted);
});

test('the recorded faults alone bring about the same run', async (t) => {
  for (const seed of isLong ? [11, 12, 13] : [12]) {
    const drawn = await run(seed, 'hostile', isLong ? 6000 : 3000);
    const again = await played(drawn.played);
    t.is(again.traceHash, drawn.traceHash, `seed ${seed}`);
    t.deepEqual(again.played.faults, drawn.played.faults);
  }
});

test('with the rule `completes`, a majority that one member connects works', async (t) => {
  const drawn = drawCase({ seed: 4, profile: 'hostile', safetyMs: 3000 });
  const { violations, marks } = await playedWith(drawn, { completes: () => true });
  t.deepEqual(violations, []);
  t.true('raft: candidate was sent the entries that it lacked' in marks);
});

test('every run has settings and faults of its own; every kind of fault is drawn by some', (t) => {
  const knobs = Array.from({ length: 1000 }, (_, seed) => drawKnobs({ seed, profile: 'hostile' }));
  // A process that stands still in the middle of a turn is of interest under leases only, and beside no other broken part; a wrong value where there are two voters; who asks to return is seldom met.
  const rare: readonly FaultKind[] = ['stall', 'wrong-value', 'return'];
  const least = (kind: FaultKind): number => (rare.includes(kind) ? 10 : 50);
  for (const kind of drawnKinds) {
    const with_ = knobs.filter(({ weights }) => weights[kind] !== undefined).length;
    t.true(with_ > least(kind) && with_ < 1000, `${kind} is drawn by ${with_} of 1000`);
  }
  t.deepEqual(
    [...new Set(knobs.map(({ voters }) => voters))].sort((a, b) => a - b),
    [1, 2, 3, 4, 5, 7],
  );
  t.deepEqual(drawKnobs({ seed: 5, profile: 'flaky' }), drawKnobs({ seed: 5, profile: 'flaky' }));
});
