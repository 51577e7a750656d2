/**
 * Tests of the simulator's consensus tier: replicas on a simple peer network, every kind of fault, and identical runs
 * from the same seed.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test from 'ava';
import { runConsensusCase, runConsensusCaseWithRules } from '#src/lab/real/simulation/consensus-case.ts';
import { randomConsensusSimParams } from '#src/sim/consensus/knobs.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import { consensusFaultKinds } from '#src/sim/consensus/knobs.ts';
import { randomConsensusSimCase, type ConsensusSimResult } from '#src/sim/consensus/run.ts';
import type { FaultProfile } from '#src/sim/faults.ts';
import { isLong, seedsOf } from './seeds.ts';

const run = (seed: number, profile: FaultProfile, safetyMs?: number): Promise<ConsensusSimResult> =>
  runConsensusCase(randomConsensusSimCase({ seed, profile, safetyMs }));

const SEEDS: [FaultProfile, number, number][] = [
  ['calm', 1, seedsOf(0.1)],
  ['flaky', 1001, seedsOf(0.8)],
  ['hostile', 2001, seedsOf(1.2)],
];
// Only long test runs use these seeds; ordinary runs check the seeds of SEEN_ELSEWHERE.
for (const [profile, first, count] of isLong ? SEEDS : []) {
  test.serial(`consensus tier, ${profile}: ${count} seeds run without a violation`, async (t) => {
    for (let seed = first; seed < first + count; seed += 1) {
      const { violations, details, counts } = await run(seed, profile, 6000);
      t.deepEqual(violations, [], `kontiki sim --tier consensus --seed ${seed} --profile ${profile}\n${details}`);
      t.true(counts.committed > 1, `seed ${seed}: nothing was committed`);
    }
  });
}

test('the simulator reports no violation when a candidate that crashed before persisting its own vote later votes for another', async (t) => {
  t.deepEqual((await run(700_007, 'hostile', 4800)).violations, []);
});

test('a node whose clock was frozen gets time to reach the deadline of a request', async (t) => {
  t.deepEqual((await run(20_820_027, 'hostile')).violations, []);
});

// Only in long test runs. Ordinary runs check this with a calm seed (command.integration.test.ts) and with the trace hashes of
// SEEN_ELSEWHERE.
if (isLong)
  test('a consensus seed gives the same trace in this process and in another process', async (t) => {
    const first = await run(20, 'hostile');
    const args = ['src/main.ts', 'sim', '--tier', 'consensus', '--seed', '20', '--profile', 'hostile'];
    const { stdout } = await promisify(execFile)(process.execPath, args);
    t.regex(stdout, new RegExp(`trace ${first.traceHash}`));
  });

/**
 * The trace hashes that another machine got for these seeds. After an intended change to the core, the log or the
 * simulator, update them from the failing test's output. A difference between two machines at the same commit is a bug.
 */
const SEEN_ELSEWHERE: [number, FaultProfile, string][] = [
  [11, 'calm', 'acb3a7f5'],
  [12, 'flaky', '789591cd'],
  [13, 'hostile', '8ea24afa'],
  [14, 'hostile', 'ae235195'],
];
test('the reference seeds run without a violation and give the same trace hashes on every machine', async (t) => {
  const seen: typeof SEEN_ELSEWHERE = [];
  // Ordinary runs use one seed per profile. The second hostile seed is kept because it takes half as long as the first.
  const wanted = isLong ? SEEN_ELSEWHERE : SEEN_ELSEWHERE.filter(([seed]) => seed !== 13);
  for (const [seed, profile] of wanted) {
    const { traceHash, violations, details, counts } = await run(seed, profile, 4000);
    t.deepEqual(violations, [], `kontiki sim --tier consensus --seed ${seed} --profile ${profile}\n${details}`);
    t.true(counts.committed > 1, `seed ${seed}: nothing was committed`);
    seen.push([seed, profile, traceHash]);
  }
  t.deepEqual(seen, wanted);
});

test("replaying a run's recorded faults reproduces the same trace", async (t) => {
  for (const seed of isLong ? [11, 12, 13] : [12]) {
    const drawn = await run(seed, 'hostile', isLong ? 6000 : 3000);
    const again = await runConsensusCase(drawn.played);
    t.is(again.traceHash, drawn.traceHash, `seed ${seed}`);
    t.deepEqual(again.played.faults, drawn.played.faults);
  }
});

test('if voters send a candidate its missing entries (rule `completes`), a majority that is connected only through one member makes progress', async (t) => {
  const drawn = randomConsensusSimCase({ seed: 4, profile: 'hostile', safetyMs: 3000 });
  const { violations, marks } = await runConsensusCaseWithRules(drawn, { completes: () => true });
  t.deepEqual(violations, []);
  t.true('raft: candidate was sent the entries that it lacked' in marks);
});

test('each seed draws its own settings and faults, and every kind of fault is drawn by some seeds', (t) => {
  const knobs = Array.from({ length: 1000 }, (_, seed) => randomConsensusSimParams({ seed, profile: 'hostile' }));
  // These faults are drawn rarely. A stall in the middle of an event-loop turn matters only with lease reads and when
  // nothing else is broken. A wrong value is injected only with two voters. A removed member seldom asks to rejoin.
  const rare: readonly InjectedFaultKind[] = ['stall', 'wrong-value', 'return'];
  const least = (kind: InjectedFaultKind): number => (rare.includes(kind) ? 10 : 50);
  for (const kind of consensusFaultKinds) {
    const with_ = knobs.filter(({ weights }) => weights[kind] !== undefined).length;
    t.true(with_ > least(kind) && with_ < 1000, `${kind} is drawn by ${with_} of 1000`);
  }
  t.deepEqual(
    [...new Set(knobs.map(({ voters }) => voters))].sort((a, b) => a - b),
    [1, 2, 3, 4, 5, 7],
  );
  t.deepEqual(
    randomConsensusSimParams({ seed: 5, profile: 'flaky' }),
    randomConsensusSimParams({ seed: 5, profile: 'flaky' }),
  );
});
