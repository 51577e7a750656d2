/**
 * Randomized Raft runs with crashes, lost, reordered and duplicated messages, partitions, membership changes,
 * compaction and snapshots. Invariants are checked after every step. Everything then heals, and the cluster must make
 * progress. Runs with planted bugs (mutations) show that the checks can find them.
 */
import test from 'ava';

import { RAFT_MARKS } from '#src/consensus/raft/marks.ts';
import type { RaftMutation } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { Network } from './network.ts';
import type { Envelope } from './network.ts';
import { isLong } from '#test/sim/seeds.ts';
import { randomRun } from './random-run.ts';

const RUNS = isLong ? 200 : 8;
const STEPS = 2500;
const RECKLESS_STEPS = 1500;
/** The number of seeds within which random runs must find a planted bug. */
const MUTANT_SEEDS = 20;

/** The situations that the runs together must reach. Otherwise they test less than they claim. */
const WANTED_MARKS = [
  'elected',
  'elected in a joint one',
  'left joint',
  'rolled back',
  'truncated',
  'installed',
  'transferring',
  'refused',
  'addLearner',
  'promote',
  'damaged',
  'demote the leader',
  'remove the leader',
];

/** Situations that occur only a few times in a thousand runs. The tests in ./traps.test.ts provoke them directly. */
const RARE_MARKS = [
  'raft: write overtaken by a cut',
  'raft: snapshot offered but superseded',
  'raft: log replaced by an installed snapshot',
  'raft: answer to a read of an earlier life ignored',
  'raft: leader forgot what a damaged member had',
  'raft: member learned that its disk had lost entries',
  // These marks need a disk that loses data without reporting what it lost. The random runs have no such disks;
  // test/consensus/replica/doubt.test.ts covers them.
  'raft: no vote for a log that ends before a write that was cut off',
  'raft: doubt about the last write lowered to the longest log',
  'raft: doubt about the last write settled by the others',
  'raft: doubt about the last write given up, since a voter stays away',
];

test('random Raft runs keep all invariants, and converge after the faults heal', (t) => {
  const marks = new Map<string, number>();
  for (let seed = 0; seed < RUNS; seed += 1) randomRun({ seed, steps: STEPS, formerLogs: seed % 2 === 1 }, marks);
  t.log([...marks].map(([name, count]) => `${name} ${count}`).join(', '));
  if (!isLong) return t.true(marks.size > WANTED_MARKS.length);
  t.deepEqual(
    RAFT_MARKS.filter((name) => !marks.has(name) && !RARE_MARKS.includes(name)),
    [],
    'every mark of the core is met',
  );
  t.deepEqual(
    WANTED_MARKS.filter((name) => !marks.has(name)),
    [],
  );
  return undefined;
});

test('however many disks lose entries, the Raft cluster may stall but never forgets a committed entry', (t) => {
  const marks = new Map<string, number>();
  for (let seed = 0; seed < RUNS; seed += 1)
    randomRun({ seed, steps: RECKLESS_STEPS, formerLogs: seed % 2 === 1, reckless: true }, marks);
  t.true((marks.get('damaged') ?? 0) > RUNS / 4);
  t.true((marks.get('raft: vote of a damaged member for a log that has what it lost') ?? 0) > RUNS / 8);
});

test('random runs with single links failing keep all invariants while candidates receive missing entries from voters', (t) => {
  const marks = new Map<string, number>();
  for (let seed = 0; seed < RUNS; seed += 1) randomRun({ seed, steps: STEPS, torn: true }, marks);
  t.true((marks.get('raft: candidate was sent the entries that it lacked') ?? 0) > RUNS);
  if (isLong) t.true((marks.get('raft: candidate cut entries for those of a voter') ?? 0) > 0);
});

test('two random Raft runs with the same seed apply the same entries', (t) => {
  const one = randomRun({ seed: 8, steps: STEPS });
  const two = randomRun({ seed: 8, steps: STEPS });
  t.true(one.checks.truth.size > 3);
  t.deepEqual(one.checks.truth, two.checks.truth);
});

test("random Raft runs find the planted bug 'ack-before-sync'", (t) => {
  let isFound = false;
  for (let seed = 0; seed < MUTANT_SEEDS && !isFound; seed += 1) {
    try {
      randomRun({ seed, steps: STEPS, mutations: ['ack-before-sync'] });
    } catch (error) {
      isFound = error instanceof Error && error.message.includes('not on the disks of a quorum');
    }
  }
  t.true(isFound, `${MUTANT_SEEDS} seeds did not find it`);
});

test("the scenario of the Raft paper's figure 8 finds the planted bug 'commit-old-term-by-counting'", (t) => {
  t.notThrows(() => figureEight([]));
  t.throws(() => figureEight(['commit-old-term-by-counting']), { message: /Leader Completeness|State Machine Safety/ });
});

test("the planted bug 'vote-not-durable' is found when a voter crashes between the requests of two candidates", (t) => {
  t.notThrows(() => crashedVoter([]));
  t.throws(() => crashedVoter(['vote-not-durable']), { message: /n3 voted for n1 and for n2 in term 2/ });
});

test("the planted bug 'leads-before-own-vote' is found when a leadership transferee crashes and is asked to start an election again", (t) => {
  t.notThrows(() => crashedHeir([]));
  t.throws(() => crashedHeir(['leads-before-own-vote']), { message: /State Machine Safety: entry 4/ });
});

/** Runs the scenario of Raft §5.4.2, figure 8, with the term numbers that elections here produce. */
function figureEight(mutations: RaftMutation[]): void {
  const voters = ['n1', 'n2', 'n3', 'n4', 'n5'];
  // Entries larger than this are sent one per message, so that the old entry arrives without the new one.
  const network = new Network({ voters, config: { appendBytesMax: 1 }, mutations });
  network.elect('n1');
  // (a) n1 leads and reaches only n2 with entry 3.
  network.loses = ({ from, to }) => from === 'n1' && to !== 'n2';
  network.propose('n1', 'old');
  network.settle();
  network.crash('n1');
  // (b) n5 becomes leader with the votes of n3 and n4, but replicates to no other node.
  network.loses = (envelope) =>
    envelope.from === 'n5' && envelope.kind === 'message' && envelope.message.type === 'append';
  network.isolate('n2');
  network.elect('n5');
  network.crash('n5');
  network.heal();
  // (c) n1 leads again: entry 3 is on n1, n2 and n3 now, but entry 4, of its own term, only on n1 and n2.
  network.restart('n1');
  network.isolate('n4', 'n5');
  network.loses = (envelope) =>
    isAppendFrom(envelope, 'n1') && envelope.to === 'n3' && network.raft('n3').log.lastIndex === 3;
  network.elect('n1');
  network.run(3);
  network.crash('n1');
  network.heal();
  // (d) n5 leads and overwrites entry 3.
  network.restart('n5');
  network.elect('n5');
  network.run(3);
}

function isAppendFrom(envelope: Envelope, from: NodeId): boolean {
  return envelope.from === from && envelope.kind === 'message' && envelope.message.type === 'append';
}

/** Runs a scenario in which n1 and n2 are candidates in the same term, and n3 crashes after the first vote request. */
function crashedVoter(mutations: RaftMutation[]): void {
  const network = new Network({ voters: ['n1', 'n2', 'n3'], mutations });
  const pass = (from: NodeId, to: NodeId): void => {
    for (const id of [from, to]) while (network.member(id).sync());
    const at = network.bag.findIndex((envelope) => envelope.from === from && envelope.to === to);
    if (at >= 0) network.deliver(at);
  };
  for (const id of ['n1', 'n2']) {
    while (network.raft(id).role === 'follower') network.tick(id);
    pass(id, 'n3');
    pass('n3', id);
  }
  for (const id of ['n1', 'n2']) while (network.member(id).sync());
  network.deliver(network.bag.findIndex(({ from, to }) => from === 'n1' && to === 'n3'));
  network.crash('n3');
  network.restart('n3');
  pass('n2', 'n3');
  network.run(30);
}

/**
 * Runs a scenario in which the transferee n2 gets all other votes before its own is on disk, and then forgets its
 * candidacy in a crash.
 */
function crashedHeir(mutations: RaftMutation[]): void {
  const network = new Network({ voters: ['n1', 'n2', 'n3'], mutations });
  const pass = (from: NodeId, to: NodeId): void => {
    const isNext = (one: Envelope): boolean => one.from === from && one.to === to;
    for (let at = network.bag.findIndex(isNext); at >= 0; at = network.bag.findIndex(isNext)) network.deliver(at);
    if (to !== 'n2') while (network.member(to).sync());
  };
  network.elect('n1');
  network.drive('n1', (raft) => raft.transferLeadership('n2'));
  const request = network.bag.find(({ to }) => to === 'n2');
  if (request === undefined) throw new Error('n2 was not asked');
  pass('n1', 'n2');
  for (const voter of ['n1', 'n3']) {
    pass('n2', voter);
    pass(voter, 'n2');
  }
  // The term's no-op entry is sent first, and then this one.
  network.propose('n2', 'one');
  pass('n2', 'n3');
  pass('n3', 'n2');
  pass('n2', 'n3');
  network.crash('n2');
  network.restart('n2');
  network.bag = [request];
  network.settle();
  network.propose('n2', 'another');
  network.run(30);
}
