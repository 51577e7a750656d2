/** All nodes end under load, and a disk loses its last write: nobody can tell whether it had been acknowledged, but the others. */
import test from 'ava';
import { WHOLE_RANGE } from '#src/base/store/view.ts';
import type { ReplicaMutation } from '#src/consensus/replica/replica.ts';
import { Cluster, put, type Member } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };
const ALL = ['n1', 'n2', 'n3'];

/** Its last batch does not validate any more, and its front can be read. Before the log has noted that it was synced. */
async function loseLastWrite(cluster: Cluster, { disk }: Member): Promise<void> {
  const segment = (await cluster.settle(disk.list('raft'))).findLast((name) => name.startsWith('segment-'));
  const file = await cluster.settle(disk.open(`raft/${segment}`));
  const bytes = await cluster.settle(file.read(0, await cluster.settle(file.size())));
  disk.flipBit(`raft/${segment}`, bytes.findLastIndex((byte) => byte !== 0) - 1000);
}

/** A write that the leader and one follower have, and the third lacks; then all are killed. */
async function killed(options: { doubtMs?: number; losers?: 'one' | 'all'; mutations?: ReplicaMutation[] }): Promise<{
  cluster: Cluster;
  leader: string;
  loser: string;
  third: string;
}> {
  const { doubtMs = 600_000, losers = 'one', mutations = [] } = options;
  const cluster = await new Cluster({ settings: { doubtMs }, mutations }).up();
  const leader = await cluster.leader();
  const [loser, third] = (await cluster.followers()) as [Member, Member];
  await cluster.settle(leader.replica.writes.propose([put('before')], WAIT));
  await cluster.run(500);
  if (losers === 'one') cluster.isolate(third.id);
  await cluster.settle(leader.replica.writes.propose([put('acknowledged', 3000)], WAIT));
  // The others have it a little later than the leader needs.
  await cluster.run(3);
  for (const member of losers === 'all' ? [leader, loser, third] : [loser]) await loseLastWrite(cluster, member);
  for (const id of ALL) cluster.crash(id, 'process');
  cluster.isolate(third.id, false);
  return { cluster, leader: leader.id, loser: loser.id, third: third.id };
}

const leads = (cluster: Cluster): boolean =>
  [...cluster.members.values()].some(({ replica }) => replica.members.status().role === 'leader');

test('who may have lost an acknowledged write elects nobody without it, and is elected by nobody', async (t) => {
  const { cluster, leader, loser, third } = await killed({});
  for (const id of [loser, third]) await cluster.start(id);
  await cluster.run(20_000);
  t.false(leads(cluster), 'the third machine may have it');
  // Nor is it forgotten when the node is started again.
  cluster.crash(loser);
  await cluster.start(loser);
  await cluster.run(5000);
  t.false(leads(cluster));
  await cluster.start(leader);
  const { replica } = await cluster.leader();
  await cluster.settle(replica.writes.propose([put('after')], WAIT));
  t.is(replica.reads.local().range({ from: 'acknowledged', to: 'acknowledged0', ...WHOLE_RANGE }).count, 1);
  t.true(await cluster.converged());
  await cluster.run(1000);
  t.false(await cluster.settle(cluster.member(loser).disk.exists('raft/doubt.json')), 'it is settled');
});

test('taken for a torn write, it is gone without a word: the mutant does what etcd does', async (t) => {
  const { cluster, leader, loser, third } = await killed({ mutations: ['lost-write-taken-for-torn'] });
  for (const id of [loser, third]) await cluster.start(id);
  const { replica } = await cluster.leader();
  await cluster.settle(replica.writes.propose([put('after')], WAIT));
  await cluster.start(leader);
  await cluster.run(1000);
  t.is(replica.reads.local().range({ from: 'acknowledged', to: 'acknowledged0', ...WHOLE_RANGE }).count, 0);
});

test('after a power cut each may have a torn write: the cluster comes back by itself, at once', async (t) => {
  const { cluster } = await killed({ losers: 'all' });
  for (const id of ALL) await cluster.start(id);
  const began = cluster.world.nowMs();
  const { replica } = await cluster.leader();
  t.true(cluster.world.nowMs() - began < 3000, `after ${cluster.world.nowMs() - began} ms`);
  await cluster.settle(replica.writes.propose([put('after')], WAIT));
  t.true(await cluster.converged());
  t.true(cluster.marks.has('raft: doubt about the last write settled by the others'));
});

test('a machine that does not come back after the power cut is waited for as long as the settings say', async (t) => {
  const { cluster, loser, third } = await killed({ doubtMs: 15_000 });
  for (const id of [loser, third]) await cluster.start(id);
  await cluster.run(12_000);
  t.false(leads(cluster));
  const alarms = (): string => cluster.member(loser).replica.members.status().alarms.join('\n');
  t.regex(alarms(), /^LAST_WRITE_TORN: .*start those that are away$/, 'a quorum is there, and people wonder');
  await cluster.run(6000);
  t.true(leads(cluster));
  t.is(alarms(), '');
  t.regex(
    cluster
      .member(loser)
      .log.lines.map(({ level, message }) => `${level} ${message}`)
      .join('\n'),
    /error .*may have been acknowledged/,
  );
});

/** The follower's last write has two entries. The leader has acknowledged the first, and has only that one on its disk. */
async function keepsFirstOfBatch(seed: number, mutations: ReplicaMutation[]): Promise<boolean> {
  const cluster = await new Cluster({ seed, mutations }).up();
  const leader = await cluster.leader();
  const [loser, third] = (await cluster.followers()) as [Member, Member];
  const write = (key: string, bytes?: number): Promise<unknown> =>
    leader.replica.writes.propose([put(key, bytes)], WAIT);
  await cluster.settle(write('before'));
  await cluster.run(500);
  cluster.isolate(third.id);
  // Three entries reach the follower together: it writes one, and then two at once.
  const send = leader.net.send.bind(leader.net);
  const held: Parameters<typeof send>[] = [];
  leader.net.send = (...message) => void held.push(message);
  write('earlier').catch(() => undefined);
  await cluster.run(5);
  const acknowledged = write('acknowledged', 3000);
  await cluster.run(5);
  leader.disk.faults.syncDelayMs = 1000;
  write('second', 3000).catch(() => undefined);
  await cluster.run(5);
  leader.net.send = send;
  for (const message of held) send(...message);
  await cluster.settle(acknowledged);
  await loseLastWrite(cluster, loser);
  for (const id of ALL) cluster.crash(id, 'power');
  cluster.isolate(third.id, false);
  for (const { id } of [leader, loser, third]) await cluster.start(id);
  const { replica } = await cluster.leader();
  await cluster.settle(replica.writes.propose([put('after')], WAIT));
  return replica.reads.local().range({ from: 'acknowledged', to: 'acknowledged0', ...WHOLE_RANGE }).count === 1;
}

test('an acknowledged entry survives the loss of a batch whose last entry no disk has', async (t) => {
  // Who is elected depends on the seed: take the first with which the mistake loses the write.
  let seed = 1;
  while (seed < 100 && (await keepsFirstOfBatch(seed, ['doubt-ends-with-last-entry']))) seed += 1;
  t.true(seed < 100);
  t.true(await keepsFirstOfBatch(seed, []));
});
