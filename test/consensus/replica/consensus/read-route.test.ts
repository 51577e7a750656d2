import test from 'ava';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { ReadRoute } from '#src/consensus/replica/consensus/read-route.ts';
import { byHand } from '#test/support/hand-clock.ts';

/** The leader a. `round` and `heartbeat` return who was sent to at once, and `move` who was later. */
function leader(voters: NodeId[] = ['a', 'b', 'c']) {
  const hand = byHand();
  const others = voters.filter((id) => id !== 'a');
  let sent: string[] = [];
  let term = 1;
  let context = 0;
  const route = new ReadRoute({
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

test('who answers first is asked alone', (t) => {
  const { round, answer } = leader();
  t.is(round(), 'b1 c1');
  answer('c', 'b');
  t.is(round(), 'c2');
  answer('c');
  t.is(round(), 'c3');
});

test('of five members, the two that answer first are asked', (t) => {
  const { round, answer } = leader(['a', 'b', 'c', 'd', 'e']);
  t.is(round(), 'b1 c1 d1 e1');
  answer('e', 'c', 'b');
  t.is(round(), 'c2 e2');
});

test('when it is late the others are asked, and who answers then is asked from now on', (t) => {
  const { round, answer, move } = leader();
  round();
  answer('c');
  round();
  t.is(move(3), '');
  t.is(move(2), 'b2');
  answer('b');
  t.is(round(), 'b3');
});

test('a read that is answered in time leaves nothing to send', (t) => {
  const { round, answer, move } = leader();
  round();
  answer('c');
  round();
  answer('c');
  t.is(move(100), '');
});

test('a round that follows before the answer does not put off the others', (t) => {
  const { round, answer, move } = leader();
  round();
  answer('c');
  for (let at = 0; at < 3; at += 1) {
    round();
    move(1);
  }
  t.is(move(2), 'b4');
});

test('heartbeats that are due go to all, and every member hears its leader while there are only reads', (t) => {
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

test('all are asked again each second, and by a new leader', (t) => {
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
