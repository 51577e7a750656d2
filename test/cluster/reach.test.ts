/**
 * Tests which members may use a loopback address, at which other machines cannot reach them, and how missing links
 * reduce fault tolerance.
 */
import test from 'ava';
import { poorlyConnectedVoters, requireMutuallyReachable, requireReachableMemberAddress } from '#src/cluster/reach.ts';
import { describeCurrentFaultTolerance, findUnavailableVoters } from '#src/cluster/survival.ts';

const real = { a: '192.0.2.1:7443', b: '192.0.2.2:7443', c: '192.0.2.3:7443' };
const local = { n1: '127.0.0.1:7444', n2: '127.0.0.1:7445' };

test('a member cannot move to a loopback address while members on other machines exist', (t) => {
  const move = { name: 'b', address: '127.0.0.1:7443', addresses: real };
  const message = /'b' says that it is at 127\.0\.0\.1:7443.*a is at 192\.0\.2\.1:7443.*--host/;
  t.throws(() => requireReachableMemberAddress(move), { code: 'CLUSTER_LOOPBACK', message });
  t.throws(() => requireReachableMemberAddress({ ...move, address: 'localhost:7443' }), { code: 'CLUSTER_LOOPBACK' });
  t.throws(() => requireMutuallyReachable({ ...move, name: 'd' }), { code: 'CLUSTER_LOOPBACK' });
});

test('loopback addresses are allowed when all members share a machine or the member already has one, and moving off one is allowed', (t) => {
  t.notThrows(() => requireMutuallyReachable({ name: 'n3', address: '127.0.0.1:7446', addresses: local }));
  t.notThrows(() => requireReachableMemberAddress({ name: 'n1', address: '192.0.2.1:7444', addresses: local }));
  const before = { ...real, b: '127.0.0.1:7443' };
  t.notThrows(() => requireReachableMemberAddress({ name: 'b', address: '127.0.0.1:7443', addresses: before }));
  t.notThrows(() => requireReachableMemberAddress({ name: 'a', address: '127.0.0.1:7443', addresses: { a: real.a } }));
});

test('a join from another machine fails with a retryable error while the existing members have loopback addresses', (t) => {
  const joiner = { name: 'b', address: real.b, addresses: { a: '127.0.0.1:7443' } };
  t.like(
    t.throws(() => requireMutuallyReachable(joiner)),
    { code: 'CLUSTER_LOOPBACK', retry: 'later' },
  );
});

const linksOf = (all: Record<string, string[]>): Map<string, Set<string>> =>
  new Map(Object.entries(all).map(([id, others]) => [id, new Set(others)]));

test('poorlyConnectedVoters returns the fewest voters, never the leader, and assumes that a voter without a link report is connected', (t) => {
  const five = ['a', 'b', 'c', 'd', 'e'];
  const all = linksOf(Object.fromEntries(five.map((id) => [id, five.filter((other) => other !== id)])));
  t.deepEqual(poorlyConnectedVoters(five, 'a', all), []);
  const lonely = new Map([...all, ['d', new Set(['a'])]] as const);
  for (const id of ['b', 'c', 'e']) lonely.set(id, new Set(five.filter((other) => other !== id && other !== 'd')));
  t.deepEqual(poorlyConnectedVoters(five, 'a', lonely), ['d']);
  lonely.delete('d');
  t.deepEqual(poorlyConnectedVoters(five, 'a', lonely), []);
});

test('three voters are not reported as surviving a loss if two of them reach only the leader', (t) => {
  const well = { matchIndex: 100, caughtUp: true, lastContactMs: 90 };
  const leader = {
    self: 'c',
    voters: ['a', 'b', 'c'],
    votersOutgoing: [],
    learners: [],
    progress: { a: well, b: well },
  };
  const say = (links: Map<string, Set<string>>): string =>
    describeCurrentFaultTolerance(leader, findUnavailableVoters(leader, new Map(), links));
  t.is(say(linksOf({ a: ['b', 'c'], b: ['a', 'c'], c: ['a', 'b'] })), '3 voters: survives the loss of 1');
  t.is(
    say(linksOf({ a: ['c'], b: ['c'], c: ['a', 'b'] })),
    '3 voters, b does not reach all others: survives no further loss until b reaches them',
  );
});
