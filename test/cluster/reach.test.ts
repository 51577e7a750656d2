/** At a loopback address a member finds itself: who may have one, and what links that are missing cost. */
import test from 'ava';
import { cutOff, requireCompany, requireReachable } from '#src/cluster/reach.ts';
import { survivalNow, troublesOf } from '#src/cluster/survival.ts';

const real = { a: '192.0.2.1:7443', b: '192.0.2.2:7443', c: '192.0.2.3:7443' };
const local = { n1: '127.0.0.1:7444', n2: '127.0.0.1:7445' };

test('a member does not move to a loopback address beside members of other machines', (t) => {
  const move = { name: 'b', address: '127.0.0.1:7443', addresses: real };
  const message = /'b' says that it is at 127\.0\.0\.1:7443.*a is at 192\.0\.2\.1:7443.*--host/;
  t.throws(() => requireReachable(move), { code: 'CLUSTER_LOOPBACK', message });
  t.throws(() => requireReachable({ ...move, address: 'localhost:7443' }), { code: 'CLUSTER_LOOPBACK' });
  t.throws(() => requireCompany({ ...move, name: 'd' }), { code: 'CLUSTER_LOOPBACK' });
});

test('members of one machine may all have one, one that moves away too, and who has it already goes on', (t) => {
  t.notThrows(() => requireCompany({ name: 'n3', address: '127.0.0.1:7446', addresses: local }));
  t.notThrows(() => requireReachable({ name: 'n1', address: '192.0.2.1:7444', addresses: local }));
  const before = { ...real, b: '127.0.0.1:7443' };
  t.notThrows(() => requireReachable({ name: 'b', address: '127.0.0.1:7443', addresses: before }));
  t.notThrows(() => requireReachable({ name: 'a', address: '127.0.0.1:7443', addresses: { a: real.a } }));
});

test('who joins from another machine waits until the members there can be dialled', (t) => {
  const joiner = { name: 'b', address: real.b, addresses: { a: '127.0.0.1:7443' } };
  t.like(
    t.throws(() => requireCompany(joiner)),
    { code: 'CLUSTER_LOOPBACK', retry: 'later' },
  );
});

const linksOf = (all: Record<string, string[]>): Map<string, Set<string>> =>
  new Map(Object.entries(all).map(([id, others]) => [id, new Set(others)]));

test('the fewest voters are left out, never the leader, and who did not say is taken to be linked', (t) => {
  const five = ['a', 'b', 'c', 'd', 'e'];
  const all = linksOf(Object.fromEntries(five.map((id) => [id, five.filter((other) => other !== id)])));
  t.deepEqual(cutOff(five, 'a', all), []);
  const lonely = new Map([...all, ['d', new Set(['a'])]] as const);
  for (const id of ['b', 'c', 'e']) lonely.set(id, new Set(five.filter((other) => other !== id && other !== 'd')));
  t.deepEqual(cutOff(five, 'a', lonely), ['d']);
  lonely.delete('d');
  t.deepEqual(cutOff(five, 'a', lonely), []);
});

test('two of three voters that reach only the leader are no safety', (t) => {
  const well = { matchIndex: 100, caughtUp: true, lastContactMs: 90 };
  const leader = {
    self: 'c',
    voters: ['a', 'b', 'c'],
    votersOutgoing: [],
    learners: [],
    progress: { a: well, b: well },
  };
  const say = (links: Map<string, Set<string>>): string => survivalNow(leader, troublesOf(leader, new Map(), links));
  t.is(say(linksOf({ a: ['b', 'c'], b: ['a', 'c'], c: ['a', 'b'] })), '3 voters: survives the loss of 1');
  t.is(
    say(linksOf({ a: ['c'], b: ['c'], c: ['a', 'b'] })),
    '3 voters, b does not reach all others: survives no further loss until b reaches them',
  );
});
