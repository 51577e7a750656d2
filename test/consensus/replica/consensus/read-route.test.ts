import test from 'ava';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { ReadHeartbeatRouter } from '#src/consensus/replica/consensus/read-route.ts';
import { byHand } from '#test/support/hand-clock.ts';

/**
 * Creates the ReadHeartbeatRouter of the leader a. `round` and `heartbeat` return the immediate recipients, and `move` returns
 * the delayed ones.
 */
function leader(voters: NodeId[] = ['a', 'b', 'c']) {
  const hand = byHand();
  const others = voters.filter((id) => id !== 'a');
  let sent: string[] = [];
  let term = 1;
  let context = 0;
  const route = new ReadHeartbeatRouter({
    clock: hand.clock,
    self: 'a',
    configuration: () => ({ voters, votersOutgoing: [], learners: [], addresses: {} }),
    deliver: (to, message) => void sent.push(`${to}${'context' in message ? message.context : ''}`),
  });
  const since = (act: () => void): string => {
    sent = [];
    act();
    return sent.join(' ');
  };
  const heartbeat = (): string =>
    since(() =>
      route.send(others.map((to) => ({ to, message: { type: 'heartbeat', term, commitIndex: 0, context } }))),
    );
  return {
    heartbeat,
    round: (): string => {
      context += 1;
      return heartbeat();
    },
    answer: (...from: NodeId[]): void => {
      for (const id of from) route.answered(id, { type: 'heartbeatReply', term, context });
    },
    newTerm: (): void => void ([term, context] = [term + 1, 0]),
    move: (ms: number): string => since(() => hand.move(ms)),
    wakes: hand.wakes,
  };
}

test('a read confirmation round goes only to the follower that responded first', (t) => {
  const { round, answer } = leader();
  t.is(round(), 'b1 c1');
  answer('c', 'b');
  t.is(round(), 'c2');
  answer('c');
  t.is(round(), 'c3');
});

test('with five members, a read confirmation round goes to the two fastest followers', (t) => {
  const { round, answer } = leader(['a', 'b', 'c', 'd', 'e']);
  t.is(round(), 'b1 c1 d1 e1');
  answer('e', 'c', 'b');
  t.is(round(), 'c2 e2');
});

test('if the preferred follower is late, a read confirmation round goes to the other followers, and the responder becomes preferred', (t) => {
  const { round, answer, move } = leader();
  round();
  answer('c');
  round();
  t.is(move(3), '');
  t.is(move(2), 'b2');
  answer('b');
  t.is(round(), 'b3');
});

test('a read confirmation round that completes in time is never sent to the other followers', (t) => {
  const { round, answer, move } = leader();
  round();
  answer('c');
  round();
  answer('c');
  t.is(move(100), '');
});

test('further read confirmation rounds do not postpone the fallback to the other followers', (t) => {
  const { round, answer, move } = leader();
  round();
  answer('c');
  for (let at = 0; at < 3; at += 1) {
    round();
    move(1);
  }
  t.is(move(2), 'b4');
});

test('periodic heartbeats still reach every follower while the load is only reads', (t) => {
  const { round, heartbeat, answer, move } = leader();
  t.is(heartbeat(), 'b0 c0');
  round();
  answer('c');
  t.is(heartbeat(), 'b1 c1');
  const heard: string[] = [];
  for (let at = 0; at < 60; at += 1) {
    heard.push(round());
    answer('c');
    move(1);
  }
  t.is(heard.filter((to) => to.includes('b')).length, 2);
});

test('a read confirmation round goes to all followers once a second, and after a new term begins', (t) => {
  const { round, answer, move, newTerm } = leader();
  round();
  answer('c');
  for (let at = 0; at < 99; at += 1) {
    move(10);
    t.true(round().includes('c'));
    answer('c');
  }
  move(11);
  const all = round();
  t.true(all.includes('b') && all.includes('c'));
  answer('b');
  t.regex(round(), /^b\d+$/);
  newTerm();
  t.is(round(), 'b1 c1');
});
