/**
 * Tests for the bugs that went undetected in mutation testing, where a program changes single lines of the Raft core
 * (docs/developers/simulator.md). Each test fails with the mutation that it was written for, and names what would have
 * gone wrong.
 */
import test from 'ava';

import { logNeededAfterIndex } from '#src/consensus/raft/progress.ts';
import type { ConfigurationChange, RaftMessage } from '#src/consensus/raft/types.ts';
import { append, configurationOf, core, entry, heartbeat, leader, only, vote } from './core.ts';
import type { Core } from './core.ts';

const configuration = configurationOf(['n1', 'n2', 'n3']);

// ── votes ─────────────────────────────────────────────────────────────────────────────────────────

test('a vote in an already known term is on disk before it is sent', (t) => {
  const voter = core({ term: 3 });
  // A stray heartbeat reply, which only raises the term.
  voter.deliver('n3', { type: 'heartbeatReply', term: 4, context: 0 });
  t.is(voter.raft.currentTerm, 4);
  voter.syncs = false;
  t.deepEqual(voter.deliver('n2', vote({ term: 4 })), []);
  t.like(voter.held[0]?.hardState, { currentTerm: 4, votedFor: 'n2' });
});

test('raft §5.2: a node that voted for itself and lost votes for no other candidate in that term', (t) => {
  const loser = core({ term: 3 });
  loser.campaign('n2');
  for (const id of ['n2', 'n3']) loser.deliver(id, loser.vote(false));
  t.is(loser.raft.role, 'follower');
  t.like(only(loser.deliver('n3', vote({ term: 4 })), 'voteReply'), [{ term: 4, granted: false }]);

  const deposed = leader();
  const { currentTerm: term } = deposed.raft;
  deposed.do((raft) => raft.stepDown());
  const request = vote({ term, lastLogIndex: 9, lastLogTerm: term });
  t.like(only(deposed.deliver('n3', request), 'voteReply'), [{ granted: false }]);
});

test('raft §5.2: a follower starts no election while it receives heartbeats or appends', (t) => {
  const messages: RaftMessage[] = [heartbeat({ term: 1 }), append({ term: 1 })];
  for (const message of messages) {
    const follower = core({ term: 1 });
    for (let ticks = 0; ticks < 100; ticks += 1) {
      t.deepEqual(only(follower.tick(), 'vote'), [], `${message.type}, ${ticks} ticks`);
      if (ticks % 5 === 0) follower.deliver('n2', message);
    }
  }
});

test('raft §5.2: granting a vote resets the election timer', (t) => {
  const voter = core({ term: 2 });
  voter.tick(9);
  t.like(only(voter.deliver('n2', vote({ term: 2 })), 'voteReply'), [{ granted: true }]);
  t.deepEqual(voter.tick(9), []);
  t.is(only(voter.tick(), 'vote').length, 2);
});

test("vote replies that arrive after the election do not change the Raft node's state", (t) => {
  const follower = core({ term: 1 });
  follower.campaign('n2');
  follower.deliver('n2', heartbeat({ term: 2 }));
  for (const id of ['n2', 'n3']) follower.deliver(id, follower.vote(false));
  t.is(follower.raft.leader, 'n2');
});

test("a damaged member or a learner does not start an election, even on the leader's timeoutNow", (t) => {
  const may = core({ logTerms: [1, 1] });
  const damaged = core({ logTerms: [1], repairTo: 2 });
  const learner = core({ id: 'n4', learners: ['n4'], term: 1 });
  for (const [one, votes] of [
    [may, 2],
    [damaged, 0],
    [learner, 0],
  ] as const)
    t.is(only(one.deliver('n2', { type: 'timeoutNow', term: 1 }), 'vote').length, votes, one.raft.id);
});

test("raft §5.1: a follower answers a stale leader's heartbeat with the newer term", (t) => {
  const member = core({ term: 5 });
  t.like(only(member.deliver('n2', heartbeat({ term: 4 })), 'appendReply'), [{ to: 'n2', term: 5, rejected: true }]);
});

test('thesis §6.4.1: a closed link to the leader does not shorten the election timeout that a lease relies on', (t) => {
  const follower = core({ term: 1, config: { readMode: 'lease', leaseMs: 5 } });
  follower.tick(20);
  follower.deliver('n2', heartbeat({ term: 1 }));
  follower.do((raft) => raft.unreachable('n2'));
  t.deepEqual(follower.tick(9), []);
});

test('thesis §6.4.1: a restarted node grants no vote until any earlier lease has expired', (t) => {
  const voter = core({ term: 1, config: { readMode: 'lease', leaseMs: 5 } });
  t.like(only(voter.deliver('n2', vote({ term: 2 })), 'voteReply'), [{ granted: false }]);
  voter.tick(10);
  t.like(only(voter.deliver('n2', vote({ term: 3 })), 'voteReply'), [{ granted: true }]);
});

test("thesis §6.4.1: a lease does not carry over into the same leader's next term", (t) => {
  const one = leader({ config: { readMode: 'lease', leaseMs: 100 } });
  const heard = (): void => {
    one.tick();
    const { currentTerm: term } = one.raft;
    for (const context of [1, 2]) one.deliver('n2', { type: 'heartbeatReply', term, context });
  };
  one.do((raft) => raft.passTime(1000));
  heard();
  t.true(one.raft.mayReadUnderLease(1001));
  one.do((raft) => raft.stepDown());
  one.lead('n2');
  one.deliver('n2', one.accept(one.raft.log.lastIndex));
  t.false(one.raft.mayReadUnderLease(1001));
  heard();
  t.true(one.raft.mayReadUnderLease(1001));
});

test('a closed link to a member other than the leader does not bring an election forward', (t) => {
  const follower = core({ term: 1, randomBelow: (bound) => bound - 1 });
  follower.deliver('n2', heartbeat({ term: 1 }));
  follower.do((raft) => raft.unreachable('n3'));
  t.deepEqual(follower.tick(15), []);
});

// ── the log ───────────────────────────────────────────────────────────────────────────────────────

test('A3.15: after a truncation, an earlier write marks no more entries as persisted than it contained', (t) => {
  const follower = core({ term: 1 });
  follower.syncs = false;
  follower.deliver('n2', append({ entries: [entry(1, 1)] }));
  follower.deliver('n2', append({ prevIndex: 1, prevTerm: 1, entries: [entry(2, 1), entry(3, 1)] }));
  follower.deliver('n3', append({ term: 2, prevIndex: 2, prevTerm: 1, entries: [entry(3, 2)] }));
  follower.sync(1);
  t.is(follower.raft.log.persistedIndex, 1, 'entry 2 is not on disk');
  follower.sync(1);
  t.is(follower.raft.log.persistedIndex, 2);
});

test('entries that one leader appends and another truncates in the same event-loop turn are not written to disk', (t) => {
  const follower = core({ term: 1 });
  follower.syncs = false;
  follower.deliver(
    'n2',
    append({ entries: [entry(1, 1), entry(2, 1), entry(3, 1)] }),
    append({ term: 2, prevIndex: 1, prevTerm: 1, entries: [entry(2, 2)] }),
  );
  t.deepEqual(
    follower.held.flatMap(({ entries }) => entries.map(({ index, term }) => [index, term])),
    [
      [1, 1],
      [2, 2],
    ],
  );
});

test('entries that a snapshot replaces in the same event-loop turn are not written to disk', (t) => {
  for (const [term, left] of [
    [1, [3]],
    [2, []],
  ] as [number, number[]][]) {
    const follower = core({ term: 2 });
    follower.syncs = false;
    follower.do((raft) => {
      raft.receive('n2', append({ term: 2, entries: [entry(1, 1), entry(2, 1), entry(3, 1)] }));
      raft.snapshotInstalled('n2', { index: 2, term, configuration, configurationIndex: 0 });
    });
    t.deepEqual(
      follower.held.flatMap(({ entries }) => entries.map(({ index }) => index)),
      left,
    );
  }
});

test("the Raft log's byte count stays correct after truncation, compaction and a snapshot install", (t) => {
  const one = core({ term: 1 });
  const { log } = one.raft;
  const texts = (from: number, term: number): ReturnType<typeof entry>[] =>
    [0, 1, 2, 3].map((i) => entry(from + i, term, 'x'.repeat(10)));
  one.deliver('n2', append({ entries: texts(1, 1), commitIndex: 1 }));
  t.is(log.bytes, 40);
  one.deliver('n3', append({ term: 2, prevIndex: 2, prevTerm: 1, entries: texts(3, 2), commitIndex: 2 }));
  t.is(log.bytes, 60);
  one.raft.compact(2);
  t.is(log.bytes, 40);
  one.do((raft) => raft.snapshotInstalled('n3', { index: 9, term: 2, configuration, configurationIndex: 0 }));
  t.is(log.bytes, 0);
});

// ── changes of members ────────────────────────────────────────────────────────────────────────────

test('raft §6: committing an earlier entry neither ends a joint configuration nor makes a removed leader step down', (t) => {
  const one = leader();
  one.propose('x');
  one.do((raft) => void raft.proposeConfiguration({ type: 'remove', id: 'n1' }));
  for (const id of ['n2', 'n3']) one.deliver(id, one.accept(2));
  t.is(one.raft.commitIndex, 2);
  t.is(one.raft.log.lastIndex, 3, 'the joint configuration is not committed');

  one.propose('y');
  for (const id of ['n2', 'n3']) one.deliver(id, one.accept(3));
  t.is(one.raft.log.configurationIndex, 5, 'the configuration without the leader');
  for (const id of ['n2', 'n3']) one.deliver(id, one.accept(4));
  t.is(one.raft.commitIndex, 4);
  t.is(one.raft.role, 'leader', 'its own removal is not committed');
});

test('a leader ignores replies from a removed member', (t) => {
  const one = leader({ learners: ['n4'] });
  one.do((raft) => void raft.proposeConfiguration({ type: 'remove', id: 'n4' }));
  const { currentTerm: term, log } = one.raft;
  for (const late of [one.accept(1), one.refuse(1, 0, 0), { type: 'heartbeatReply', term, context: 0 } as const])
    t.deepEqual(one.deliver('n4', late), [], late.type);
  t.is(log.lastIndex, 2);
});

test('a Raft configuration is limited to seven voters and 64 members', (t) => {
  const ids = Array.from({ length: 64 }, (_, i) => `n${i + 1}`);
  const one = leader({ voters: ids.slice(0, 6), learners: ids.slice(6, 63) });
  const change = (wanted: ConfigurationChange): void => {
    t.true(one.raft.proposeConfiguration(wanted).accepted);
    for (let i = 0; i < 2; i += 1)
      for (const id of ids.slice(1, 7)) one.deliver(id, one.accept(one.raft.log.lastIndex));
  };
  change({ type: 'promote', id: 'n7' });
  t.throws(() => change({ type: 'promote', id: 'n8' }), { message: /at most 7 voters/ });
  change({ type: 'addLearner', id: 'n64', address: 'x' });
  t.throws(() => change({ type: 'addLearner', id: 'n65', address: 'x' }), { message: /at most 64 members/ });
});

// ── reads ─────────────────────────────────────────────────────────────────────────────────────────

test('raft §8: a read that arrived as the leader stepped down is not answered in its next term', (t) => {
  const one = leader();
  one.do((raft) => {
    raft.readIndex(1);
    raft.stepDown();
  });
  one.lead('n2');
  const { currentTerm: term } = one.raft;
  one.tick();
  for (const context of [0, 1, 2]) one.deliver('n2', { type: 'heartbeatReply', term, context });
  t.deepEqual(one.reads, [], 'no entry of the term is committed');
});

test('reads dropped when a leader steps down do not count against the read limit in its next term', (t) => {
  const one = leader();
  for (let id = 0; id < 10_000; id += 1) one.do((raft) => raft.readIndex(id));
  one.do((raft) => raft.stepDown());
  one.lead('n2');
  one.deliver('n2', one.accept(2));
  one.do((raft) => raft.readIndex(1));
  one.deliver('n2', { type: 'heartbeatReply', term: one.raft.currentTerm, context: 1 });
  t.deepEqual(one.reads, [{ id: 1, index: 2 }]);
});

// ── what the leader knows of the members ──────────────────────────────────────────────────────────

test("a damaged member's rejection does not raise its matchIndex or the commit index", (t) => {
  const one = leader();
  one.propose('a', 'b', 'c');
  const { matchIndex } = one.raft.progress.get('n3') ?? {};
  const refusal = { ...one.refuse(4, 4, 1), impaired: true } as RaftMessage;
  one.deliver('n3', refusal);
  t.is(one.raft.progress.get('n3')?.matchIndex, matchIndex, 'what it has is no promise that it keeps it');
  one.deliver('n3', { type: 'heartbeatReply', term: 1, context: 0 });
  t.is(one.raft.commitIndex, 1);
});

test('A3.16: a heartbeat does not commit an entry that the follower has but a quorum does not', (t) => {
  const one = leader({ voters: ['n1', 'n2', 'n3', 'n4', 'n5'] });
  one.propose('x');
  one.deliver('n2', one.accept(2));
  t.is(one.raft.commitIndex, 1);
  t.deepEqual([...new Set(only(one.tick(), 'heartbeat').map(({ commitIndex }) => commitIndex))], [1]);
});

test('neededAfter reports the index after which a follower still needs the log, also during a snapshot', (t) => {
  const one = leader();
  one.propose('a', 'b');
  const needs = (): number => logNeededAfterIndex(one.raft.progress.get('n3')!);
  t.is(needs(), 1, 'what is in flight may be lost');
  one.deliver('n2', one.accept(3));
  one.raft.compact(3);
  one.deliver('n3', one.refuse(3, 0, 0));
  t.is(one.raft.progress.get('n3')?.replication.state, 'snapshot');
  t.is(needs(), 3);
  one.do((raft) => raft.snapshotSent('n3', true));
  t.is(needs(), 3, 'its first answer is still to come');
});

test("a snapshotSent that arrives after the follower's acknowledgement does not change its progress", (t) => {
  const one = leader();
  one.propose('a');
  one.deliver('n2', one.accept(2));
  one.raft.compact(2);
  one.deliver('n3', one.refuse(2, 0, 0), one.accept(2));
  const known = { matchIndex: 2, nextIndex: 3 };
  t.like(one.raft.progress.get('n3'), known);
  one.do((raft) => raft.snapshotSent('n3', true));
  t.like(one.raft.progress.get('n3'), known);
});

test('snapshotSent is ignored for a non-member, and after the leader has stepped down', (t) => {
  const one = leader();
  one.do((raft) => raft.snapshotSent('n9', true));
  one.do((raft) => raft.stepDown());
  t.deepEqual(
    one.do((raft) => raft.snapshotSent('n3', false)),
    [],
  );
});

test("a stale rejection does not lower a follower's matchIndex", (t) => {
  const one = leader();
  one.propose('a', 'b', 'c');
  one.propose('d');
  one.deliver('n2', one.accept(4), one.refuse(5, 1, 1));
  t.like(one.raft.progress.get('n2'), { matchIndex: 4, nextIndex: 5 });
});

test('a follower whose in-flight window is full of since-compacted entries gets a snapshot', (t) => {
  const one = leader({ config: { inflightMessagesMax: 1 } });
  for (const text of ['a', 'b', 'c']) {
    one.propose(text);
    one.deliver('n2', one.accept(one.raft.log.lastIndex));
  }
  one.raft.compact(4);
  for (let ticks = 0; ticks < 3; ticks += 1) {
    one.tick();
    one.deliver('n3', { type: 'heartbeatReply', term: 1, context: 0 });
  }
  t.deepEqual(one.snapshotsFor, ['n3']);
});

test('a leader probes a follower after sending it a snapshot, even with no further entries to send', (t) => {
  const one = leader();
  one.propose('x');
  one.deliver('n2', one.accept(2));
  one.raft.compact(2);
  one.deliver('n3', one.refuse(2, 0, 0));
  t.deepEqual(one.snapshotsFor, ['n3']);
  // The follower's own reply to the snapshot may be lost.
  const sent = one.do((raft) => raft.snapshotSent('n3', true));
  t.like(only(sent, 'append'), [{ to: 'n3', prevIndex: 2, entries: [] }]);
});

test('a Ready reports a newly known leader even if the term is unchanged', (t) => {
  const follower = core({ term: 1 });
  follower.raft.receive('n2', heartbeat({ term: 1 }));
  t.deepEqual(follower.raft.ready()?.soft, { role: 'follower', leader: 'n2', term: 1 });
});

// ── slower heartbeats while idle ──────────────────────────────────────────────────────────────────

const resting = { heartbeatTicks: 1, restingHeartbeatTicks: 8 };

/** Returns how many of the next `ticks` ticks send heartbeats. The members in `answering` reply to each. */
function heartbeatsIn(one: Core, ticks: number, answering = ['n2', 'n3']): number {
  let count = 0;
  for (let i = 0; i < ticks; i += 1) {
    const sent = only(one.tick(), 'heartbeat');
    if (sent.length > 0) count += 1;
    const answer: RaftMessage = { type: 'heartbeatReply', term: one.raft.currentTerm, context: 0 };
    for (const { to } of sent) if (answering.includes(to)) one.deliver(to, answer);
  }
  return count;
}

for (const [what, prepare] of [
  ['an entry is not committed', (one) => one.propose('x')],
  [
    'a reachable member lacks an entry',
    (one) => {
      one.propose('x');
      one.deliver('n2', one.accept(2));
    },
  ],
  ['a read waits', (one) => one.do((raft) => raft.readIndex(1))],
  ['leadership is handed over', (one) => one.do((raft) => raft.transferLeadership('n2'))],
] as [string, (one: Core) => unknown][]) {
  test(`a leader does not slow down its heartbeats while ${what}`, (t) => {
    const one = leader({ config: { ...resting, electionTimeoutTicks: 50 } });
    prepare(one);
    t.is(heartbeatsIn(one, 40), 40);
  });
}

test('an idle leader slows down its heartbeats even if an unreachable member lacks entries', (t) => {
  const one = leader({ config: resting });
  one.propose('x');
  one.deliver('n2', one.accept(2));
  heartbeatsIn(one, 25, ['n2']);
  t.is(heartbeatsIn(one, 16, ['n2']), 2);
});

for (const [electionTimeoutTicks, apart] of [
  [10, 9],
  [50, 9],
  [8, 8],
] as const)
  test(`an idle leader sends heartbeats ${apart} ticks apart with an election timeout of ${electionTimeoutTicks} ticks`, (t) => {
    const one = leader({ config: { ...resting, electionTimeoutTicks } });
    heartbeatsIn(one, 3 * apart);
    while (heartbeatsIn(one, 1) === 0);
    t.deepEqual(
      Array.from({ length: 2 * apart }, () => heartbeatsIn(one, 1)),
      Array.from({ length: 2 * apart }, (_, at) => Number((at + 1) % apart === 0)),
    );
  });

test('a leader that uses leases does not slow down its heartbeats, because each one renews the lease', (t) => {
  const one = leader({ config: { ...resting, readMode: 'lease', leaseMs: 5 } });
  t.is(heartbeatsIn(one, 40), 40);
});

test('a follower extends its election timeout by the idle period (restTicks) that its leader announced', (t) => {
  const follower = core({ term: 1 });
  follower.deliver('n2', heartbeat({ term: 1, restTicks: 8 }));
  t.deepEqual(follower.tick(17), []);
  t.true(follower.raft.hearsLeader);
  t.is(only(follower.tick(), 'vote').length, 2);
});

test('ticksUntilDue returns how many ticks can be skipped, for a leader and for a follower', (t) => {
  const { raft: leading } = leader({ config: { heartbeatTicks: 3 } });
  t.is(leading.ticksUntilDue(), 3);
  leading.tick(2);
  t.is(leading.ticksUntilDue(), 1);
  const follower = core({ term: 1 });
  follower.deliver('n2', heartbeat({ term: 1, restTicks: 8 }));
  t.is(follower.raft.ticksUntilDue(), 18);
  follower.tick(4);
  t.is(follower.raft.ticksUntilDue(), 14);
});
