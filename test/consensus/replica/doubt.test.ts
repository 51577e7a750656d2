/**
 * Tests the case where all nodes crash under load and one disk loses its last write. Only the other members can tell
 * whether that write had been acknowledged.
 */
import test from 'ava';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { COMMIT_STALL_MS } from '#src/consensus/replica/consensus/commit-stall.ts';
import type { ReplicaStatus } from '#src/consensus/replica/members/status.ts';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { DEFAULT_REPLICA_SETTINGS } from '#src/consensus/replica/settings.ts';
import { Cluster, put, type Member } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };
const ALL = ['n1', 'n2', 'n3'];

/**
 * Corrupts a member's last batch so that only its beginning is readable, before the log has recorded that it was
 * synced.
 */
async function loseLastWrite(cluster: Cluster, { disk }: Member, bytesFromEnd = 1000): Promise<void> {
  const segment = (await cluster.settle(disk.list('raft'))).findLast((name) => name.startsWith('segment-'));
  const file = await cluster.settle(disk.open(`raft/${segment}`));
  const bytes = await cluster.settle(file.read(0, await cluster.settle(file.size())));
  disk.flipBit(`raft/${segment}`, bytes.findLastIndex((byte) => byte !== 0) - bytesFromEnd);
}

/** Makes a write that only the leader and one follower have, and then kills all nodes. */
async function killed(options: {
  doubtMs?: number;
  losers?: 'one' | 'all';
  mutations?: ReplicaPlantedBug[];
  /** If true, the leader writes once more, and so stores that the acknowledged write is committed. */
  storesCommit?: boolean;
}): Promise<{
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
  if (options.storesCommit === true) {
    cluster.isolate(leader.id);
    leader.replica.writes.propose([put('unanswered')], WAIT).catch(() => undefined);
  }
  // The remaining members receive the write slightly after the leader has its quorum.
  await cluster.run(3);
  for (const member of losers === 'all' ? [leader, loser, third] : [loser]) await loseLastWrite(cluster, member);
  for (const id of ALL) cluster.crash(id, 'process');
  for (const id of ALL) cluster.isolate(id, false);
  return { cluster, leader: leader.id, loser: loser.id, third: third.id };
}

const leads = (cluster: Cluster): boolean =>
  [...cluster.members.values()].some(({ replica }) => replica.members.status().role === 'leader');

test('a member that may have lost an acknowledged write neither elects a leader without it nor is elected itself', async (t) => {
  const { cluster, leader, loser, third } = await killed({});
  for (const id of [loser, third]) await cluster.start(id);
  await cluster.run(20_000);
  t.false(leads(cluster), 'the third machine may have it');
  // The member still remembers after another restart that it may have lost a write.
  cluster.crash(loser);
  await cluster.start(loser);
  await cluster.run(5000);
  t.false(leads(cluster));
  await cluster.start(leader);
  const { replica } = await cluster.leader();
  await cluster.settle(replica.writes.propose([put('after')], WAIT));
  t.is(replica.reads.local().range({ from: 'acknowledged', to: 'acknowledged0', ...UNLIMITED_RANGE_READ }).count, 1);
  t.true(await cluster.converged());
  await cluster.run(1000);
  t.false(await cluster.settle(cluster.member(loser).disk.exists('raft/doubt.json')), 'it is settled');
});

test('with the planted bug lost-write-taken-for-torn, which behaves like etcd, an acknowledged write is silently lost', async (t) => {
  const { cluster, leader, loser, third } = await killed({ mutations: ['lost-write-taken-for-torn'] });
  for (const id of [loser, third]) await cluster.start(id);
  const { replica } = await cluster.leader();
  await cluster.settle(replica.writes.propose([put('after')], WAIT));
  await cluster.start(leader);
  await cluster.run(1000);
  t.is(replica.reads.local().range({ from: 'acknowledged', to: 'acknowledged0', ...UNLIMITED_RANGE_READ }).count, 0);
});

test("after a power cut that tears every member's last write, the cluster recovers by itself within seconds", async (t) => {
  const { cluster } = await killed({ losers: 'all' });
  for (const id of ALL) await cluster.start(id);
  const began = cluster.world.nowMs();
  const { replica } = await cluster.leader();
  t.true(cluster.world.nowMs() - began < 3000, `after ${cluster.world.nowMs() - began} ms`);
  await cluster.settle(replica.writes.propose([put('after')], WAIT));
  t.true(await cluster.converged());
  t.true(cluster.marks.has('raft: doubt about the last write settled by the others'));
});

test('after a power cut, the members wait doubtMs for a missing machine before they elect a leader without it', async (t) => {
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
    /error .*acknowledged writes may be lost/,
  );
});

const holds = ({ replica }: Member, key: string): boolean =>
  replica.reads.local().range({ from: key, to: `${key}0`, ...UNLIMITED_RANGE_READ }).count === 1;

test('with the default wait, an acknowledged write survives although the member that lost it boots 40 s early', async (t) => {
  const { cluster, leader, loser, third } = await killed({ doubtMs: DEFAULT_REPLICA_SETTINGS.doubtMs });
  await cluster.start(loser);
  await cluster.run(40_000);
  await cluster.start(third);
  await cluster.run(29_000);
  t.false(leads(cluster));
  await cluster.start(leader);
  await cluster.settle((await cluster.leader()).replica.writes.propose([put('after')], WAIT));
  t.true(await cluster.converged());
  t.true(holds(cluster.member(third), 'acknowledged'));
});

test('a member that returns with a committed write which the cluster has given up stops, and drops it when it starts again', async (t) => {
  const { cluster, leader, loser, third } = await killed({ doubtMs: 2000, storesCommit: true });
  for (const id of [loser, third]) await cluster.start(id);
  await cluster.run(5000);
  const returned = await cluster.start(leader);
  await cluster.run(1000);
  t.is(returned.replica.members.status().role, 'stopped');
  t.regex(
    JSON.stringify(returned.log.lines),
    /the cluster continued without committed entry \d+.*Start this node again/,
  );
  cluster.crash(leader, 'process');
  await cluster.start(leader);
  await cluster.settle((await cluster.leader()).replica.writes.propose([put('after')], WAIT));
  t.true(await cluster.converged());
  t.deepEqual([holds(cluster.member(leader), 'acknowledged'), holds(cluster.member(leader), 'after')], [false, true]);
});

test('a member that returns with a given-up write in its snapshot stops, and the leader with the shorter log goes on', async (t) => {
  const cluster = await new Cluster({ settings: { doubtMs: 2000, trailingEntries: 1 } }).up();
  const holder = await cluster.leader();
  const [loser, third] = (await cluster.followers()) as [Member, Member];
  await cluster.settle(holder.replica.writes.propose([put('before', 3000)], WAIT));
  const { raft } = holder.replica;
  const { data } = raft.log.entryAt(raft.log.lastIndex)!;
  await cluster.run(500);
  cluster.isolate(third.id);
  // Four entries in one batch, which the loser's disk then loses. Each repeats the last write.
  raft.propose([data, data, data, data]);
  await cluster.until(() => raft.commitIndex === raft.log.lastIndex);
  await loseLastWrite(cluster, loser, 10_500);
  cluster.crash(loser.id, 'process');
  await cluster.settle(holder.replica.state.purge());
  for (const { id } of [holder, third]) cluster.crash(id, 'process');
  cluster.isolate(third.id, false);
  for (const { id } of [loser, third]) await cluster.start(id);
  await cluster.run(5000);
  const leader = await cluster.leader();
  const returned = await cluster.start(holder.id);
  t.true(returned.replica.raft.log.firstIndex > leader.replica.raft.log.lastIndex + 1);
  await cluster.run(1000);
  t.is(leader.replica.members.status().role, 'leader');
  t.is(returned.replica.members.status().role, 'stopped');
  t.regex(JSON.stringify(returned.log.lines), /the cluster continued without committed entry \d+.*join --anew/);
});

/** The leader demotes itself, one voter loses that change, another never got it, and the third stays down. */
async function loseDemotion(mutations: ReplicaPlantedBug[]): Promise<{ cluster: Cluster; demoted: Member }> {
  const cluster = await new Cluster({ voters: [...ALL, 'n4'], mutations }).up();
  const demoted = await cluster.leader();
  const [loser, holder, behind] = (await cluster.followers()) as [Member, Member, Member];
  await cluster.run(500);
  cluster.isolate(behind.id);
  demoted.replica.members.setVoters([loser.id, holder.id, behind.id]).catch(() => undefined);
  await cluster.until(() => demoted.replica.members.status().role !== 'leader');
  cluster.crash(holder.id);
  cluster.isolate(loser.id);
  await loseLastWrite(cluster, loser, 50);
  cluster.crash(loser.id, 'process');
  for (const { id } of [loser, behind]) cluster.isolate(id, false);
  await cluster.start(loser.id);
  return { cluster, demoted };
}

test('a demoted voter that alone has the change of voters passes it on, and a voter leads again within seconds', async (t) => {
  const { cluster, demoted } = await loseDemotion([]);
  await cluster.run(3000);
  await cluster.settle(demoted.replica.writes.propose([put('after')], WAIT));
  t.true(await cluster.converged());
  const { id, replica } = await cluster.leader();
  t.not(id, demoted.id);
  t.like(replica.members.status(), { learners: [demoted.id], votersOutgoing: [] });

  const planted = await loseDemotion(['demoted-voter-never-campaigns']);
  await planted.cluster.run(2 * DEFAULT_REPLICA_SETTINGS.doubtMs);
  t.false(leads(planted.cluster));
});

/**
 * One member is down. The leader is elected again with uncommitted entries that need several messages, and its follower
 * loses the first of them after acknowledging it.
 */
async function loseUncommittedEntry(mutations: ReplicaPlantedBug[]): Promise<{ cluster: Cluster; leader: Member }> {
  const cluster = await new Cluster({ settings: { appendBytesMax: 1 }, mutations }).up();
  const leader = await cluster.leader();
  const [follower, third] = (await cluster.followers()) as [Member, Member];
  const status = (): ReplicaStatus => leader.replica.members.status();
  await cluster.settle(leader.replica.writes.propose([put('before')], WAIT));
  await cluster.run(500);
  cluster.crash(third.id);
  cluster.isolate(follower.id);
  const { commitIndex } = status();
  for (const key of ['a', 'b']) {
    leader.replica.writes.propose([put(key, 3000)], WAIT).catch(() => undefined);
    await cluster.run(5);
  }
  await cluster.run(8000);
  cluster.isolate(follower.id, false);
  await cluster.until(() => (status().progress[follower.id]?.matchIndex ?? 0) > commitIndex);
  cluster.isolate(follower.id);
  await loseLastWrite(cluster, follower);
  cluster.crash(follower.id, 'process');
  cluster.isolate(follower.id, false);
  await cluster.start(follower.id);
  return { cluster, leader };
}

test('a bare majority commits again after its follower has lost an acknowledged entry that was not committed', async (t) => {
  const { cluster, leader } = await loseUncommittedEntry([]);
  await cluster.settle(leader.replica.writes.propose([put('after')], WAIT));
  await cluster.run(2 * COMMIT_STALL_MS);
  t.true(holds(leader, 'after'));
  t.deepEqual(leader.replica.members.status().alarms, []);
});

test('a leader that has a majority and commits nothing raises the alarm COMMIT_STALLED until it commits again', async (t) => {
  const { cluster, leader } = await loseUncommittedEntry(['lost-entry-never-resent']);
  const alarms = (): string => leader.replica.members.status().alarms.join('\n');
  await cluster.run(COMMIT_STALL_MS - 1000);
  t.is(alarms(), '');
  await cluster.run(2000);
  t.regex(alarms(), /^COMMIT_STALLED: n\d leads a majority.*n\d is silent/);
  await cluster.start(ALL.find((id) => !cluster.members.has(id))!);
  await cluster.run(2000);
  t.is(alarms(), '');
});

/**
 * Returns whether an acknowledged entry survives when it is the first of two in a follower's lost last write, and the
 * leader has only that first entry on disk.
 */
async function keepsFirstOfBatch(seed: number, mutations: ReplicaPlantedBug[]): Promise<boolean> {
  const cluster = await new Cluster({ seed, mutations }).up();
  const leader = await cluster.leader();
  const [loser, third] = (await cluster.followers()) as [Member, Member];
  const write = (key: string, bytes?: number): Promise<unknown> =>
    leader.replica.writes.propose([put(key, bytes)], WAIT);
  await cluster.settle(write('before'));
  await cluster.run(500);
  cluster.isolate(third.id);
  // Three entries reach the follower together. It writes one, and then the other two in one batch.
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
  return (
    replica.reads.local().range({ from: 'acknowledged', to: 'acknowledged0', ...UNLIMITED_RANGE_READ }).count === 1
  );
}

test("an acknowledged entry survives when a follower loses its batch and no other disk has that batch's last entry", async (t) => {
  // The election's winner depends on the seed, so use the first seed with which the planted bug loses the write.
  let seed = 1;
  while (seed < 100 && (await keepsFirstOfBatch(seed, ['doubt-ends-with-last-entry']))) seed += 1;
  t.true(seed < 100);
  t.true(await keepsFirstOfBatch(seed, []));
});
