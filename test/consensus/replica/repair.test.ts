/**
 * Tests disks that lose acknowledged data. The member reports the damage and is repaired, and no data is lost or
 * decided without it.
 */
import test from 'ava';
import { Cluster, create } from './cluster.ts';

const settings = { snapshotEntries: 100_000 };

async function write(cluster: Cluster, at: string, from: number, count: number): Promise<void> {
  for (let i = from; i < from + count; i += 1) {
    const [result] = await cluster.settle(
      cluster.member(at).replica.writes.propose([create(`k${i}`)], { deadlineMs: 10_000 }),
    );
    if (!result?.ok) throw new Error(`k${i} was refused`);
  }
}

const leaderOf = (cluster: Cluster): string | undefined =>
  [...cluster.members.values()].find(({ replica }) => replica.members.status().role === 'leader')?.id;

test('a member with a damaged log helps elect a leader that has the lost entries, and is then fully repaired', async (t) => {
  const cluster = await new Cluster({ seed: 3, settings }).up();
  await cluster.until(() => leaderOf(cluster) !== undefined);
  const leader = leaderOf(cluster) ?? '';
  await write(cluster, leader, 0, 40);
  const victim = ['n1', 'n2', 'n3'].find((id) => id !== leader) ?? '';
  await cluster.until(() => cluster.member(victim).replica.store.get('k39') !== undefined);
  const segment = (await cluster.settle(cluster.member(victim).disk.list('raft'))).find((name) =>
    name.startsWith('segment-'),
  );
  cluster.member(victim).disk.flipBit(`raft/${segment}`, 20 * 512 + 40);
  cluster.crash(victim);
  await write(cluster, leader, 40, 5);
  const other = ['n1', 'n2', 'n3'].find((id) => id !== leader && id !== victim) ?? '';
  cluster.isolate(leader);
  const restarted = await cluster.start(victim);
  t.true(restarted.replica.members.status().impaired);
  await cluster.until(() => cluster.member(other).replica.members.status().role === 'leader');
  cluster.isolate(leader, false);
  await cluster.until(() => !restarted.replica.members.status().impaired && leaderOf(cluster) !== undefined);
  await cluster.until(() => restarted.replica.store.get('k44') !== undefined);
  await cluster.until(() =>
    restarted.log.lines.some(({ message }) => message.includes('restored the damaged Raft log')),
  );
  await write(cluster, leaderOf(cluster) ?? '', 45, 2);
});

/** Lets a follower apply 45 writes, stops it, and damages its snapshot at the offsets `at`. */
async function withDamagedSnapshot(
  at: readonly number[],
): Promise<{ cluster: Cluster; leader: string; victim: string }> {
  const cluster = await new Cluster({ seed: 4, settings: { snapshotEntries: 20, trailingEntries: 2 } }).up();
  await cluster.until(() => leaderOf(cluster) !== undefined);
  const leader = leaderOf(cluster) ?? '';
  await write(cluster, leader, 0, 45);
  const victim = ['n1', 'n2', 'n3'].find((id) => id !== leader) ?? '';
  await cluster.until(() => cluster.member(victim).replica.store.get('k44') !== undefined);
  await cluster.run(500);
  const { disk } = cluster.member(victim);
  const snapshot = (await cluster.settle(disk.list('raft'))).find((name) => name.startsWith('snapshot-'));
  for (const offset of at) disk.flipBit(`raft/${snapshot}`, offset);
  cluster.crash(victim);
  return { cluster, leader, victim };
}

test('a member with one wrong byte in its snapshot is not impaired, so it still forms a quorum while another member is down', async (t) => {
  const { cluster, leader, victim } = await withDamagedSnapshot([60]);
  const other = ['n1', 'n2', 'n3'].find((id) => id !== leader && id !== victim) ?? '';
  cluster.crash(other);
  const restarted = await cluster.start(victim);
  t.false(restarted.replica.members.status().impaired);
  await cluster.until(() => leaderOf(cluster) !== undefined);
  await write(cluster, leaderOf(cluster) ?? '', 45, 2);
});

test('a member whose snapshot cannot be corrected receives a new one from the leader', async (t) => {
  const { cluster, leader, victim } = await withDamagedSnapshot([60, 70]);
  const restarted = await cluster.start(victim);
  t.true(restarted.replica.members.status().impaired);
  await cluster.until(
    () => restarted.replica.store.get('k44') !== undefined && !restarted.replica.members.status().impaired,
  );
  t.is(restarted.replica.store.stateHash(), cluster.member(leader).replica.store.stateHash());
});

test('of two voters, the voter with a damaged log elects the intact voter and is then repaired', async (t) => {
  const cluster = await new Cluster({ seed: 5, voters: ['n1', 'n2'], settings }).up();
  await cluster.until(() => leaderOf(cluster) !== undefined);
  const leader = leaderOf(cluster) ?? '';
  await write(cluster, leader, 0, 40);
  const victim = ['n1', 'n2'].find((id) => id !== leader) ?? '';
  await cluster.until(() => cluster.member(victim).replica.store.get('k39') !== undefined);
  const { disk } = cluster.member(victim);
  const segment = (await cluster.settle(disk.list('raft'))).find((name) => name.startsWith('segment-'));
  disk.flipBit(`raft/${segment}`, 20 * 512 + 40);
  cluster.crash(victim);
  await cluster.run(2000);
  const restarted = await cluster.start(victim);
  t.true(restarted.replica.members.status().impaired);
  await cluster.until(
    () => restarted.replica.store.get('k39') !== undefined && !restarted.replica.members.status().impaired,
  );
  await write(cluster, victim, 45, 2);
});

test('a member remembers across a restart that its disk silently lost entries, so no leader is elected without them', async (t) => {
  const cluster = await new Cluster({ seed: 1, settings }).up();
  const leader = await cluster.leader();
  await write(cluster, leader.id, 0, 5);
  const [liar, third] = (await cluster.followers()).map(({ id }) => id) as [string, string];
  await cluster.run(500);
  cluster.isolate(third);
  cluster.member(liar).disk.faults.lies = true;
  await write(cluster, leader.id, 5, 5);
  cluster.crash(liar);
  // The member learns that it lacks entries, and stops again before it receives them.
  const restarted = await cluster.start(liar);
  const receive = restarted.net.messages.get('raft')!;
  restarted.net.messages.set('raft', (from, message) => {
    if ((message as { type: string }).type !== 'append') receive(from, message);
  });
  await cluster.until(() => restarted.replica.members.status().impaired);
  t.is(restarted.replica.store.get('k9'), undefined);
  await cluster.run(500);
  t.true(
    restarted.log.lines.some(({ level, message }) => level === 'error' && message.includes('lost synced Raft entries')),
  );
  for (const id of [liar, leader.id]) cluster.crash(id);
  cluster.isolate(third, false);
  await cluster.start(liar);
  await cluster.run(10_000);
  t.is(leaderOf(cluster), undefined, 'the third has not got it either');
  t.regex(
    cluster.member(liar).replica.members.status().hindered ?? '',
    /^its log was damaged.*start the voters that are away$/,
  );
  await cluster.start(leader.id);
  await cluster.until(() => cluster.member(liar).replica.store.get('k9') !== undefined);
  await cluster.run(1000);
  t.false(await cluster.settle(cluster.member(liar).disk.exists('raft/repair.json')), 'it is refilled');
  t.false(cluster.member(liar).replica.members.status().impaired);
});
