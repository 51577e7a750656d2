/** Checks that a replica's log, history and snapshots stay bounded in memory and on disk under any write load. */
import test from 'ava';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { SNAPSHOT_IDLE_BYTES } from '#src/consensus/replica/settings.ts';
import { Cluster, put, type Member } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };

async function write(cluster: Cluster, { replica }: Member, count: number, bytes = 100): Promise<void> {
  for (let at = 0; at < count; at += 1) await cluster.settle(replica.writes.propose([put(`k${at % 40}`, bytes)], WAIT));
}

const saved = ({ log }: Member): number[] =>
  log.lines.filter(({ message }) => message === 'snapshot saved').map(({ fields }) => fields?.index as number);

test('entries that all members have are dropped from memory before a snapshot, and a new member gets a snapshot on demand', async (t) => {
  const cluster = await new Cluster({ settings: { trailingEntries: 8 } }).up();
  const leader = await cluster.leader();
  await write(cluster, leader, 100);
  await cluster.run(100);
  for (const { id, replica } of cluster.members.values()) {
    const { firstIndex, lastIndex } = replica.raft.log;
    t.true(lastIndex - firstIndex <= 10, `${id} holds ${firstIndex} to ${lastIndex}`);
  }
  t.deepEqual([...cluster.members.values()].flatMap(saved), []);
  await cluster.start('n4', { joins: true });
  await cluster.settle(leader.replica.members.addLearner('n4', 'n4:1'));
  t.true(await cluster.converged());
  t.is(saved(leader).length, 1);
  t.true(cluster.marks.has('replica: snapshot taken for a member'));
  // The entries that were dropped from memory are still on disk.
  for (const id of ['n1', 'n2', 'n3']) cluster.crash(id);
  for (const id of ['n1', 'n2', 'n3']) await cluster.start(id);
  await cluster.leader();
  t.true(await cluster.converged());
  t.is(
    cluster
      .member('n2')
      .replica.reads.local()
      .range({ from: 'k', to: 'l', ...UNLIMITED_RANGE_READ }).count,
    40,
  );
});

test('a briefly unreachable member catches up from the log, without a snapshot', async (t) => {
  const cluster = await new Cluster({ settings: { trailingEntries: 8 } }).up();
  const leader = await cluster.leader();
  const [away] = await cluster.followers();
  await write(cluster, leader, 20);
  cluster.isolate(away!.id);
  await write(cluster, leader, 100);
  cluster.isolate(away!.id, false);
  t.true(await cluster.converged());
  t.deepEqual([...cluster.members.values()].flatMap(saved), [], 'no snapshot was needed');
});

test('a leader keeps log entries in memory for a dead member for one minute, not until the next snapshot', async (t) => {
  const cluster = await new Cluster({ settings: { trailingEntries: 5 } }).up();
  const leader = await cluster.leader();
  const [gone] = await cluster.followers();
  cluster.crash(gone!.id);
  await write(cluster, leader, 50);
  const held = (): number => leader.replica.raft.log.lastIndex - leader.replica.raft.log.firstIndex;
  t.true(held() >= 50);
  await cluster.run(61_000);
  t.true(held() < 10, `${held()} entries`);
  const back = await cluster.start(gone!.id);
  await cluster.until(() => back.replica.reads.local().revision === leader.replica.reads.local().revision);
  t.true(await cluster.converged());
});

test('under load, history is compacted when it exceeds retainBytes, without waiting for the compaction interval', async (t) => {
  const retainBytes = 256 * 1024;
  const cluster = await new Cluster({ settings: { retainBytes, compactionIntervalMs: 60_000 } }).up();
  const leader = await cluster.leader();
  let most = 0;
  for (let round = 0; round < 12; round += 1) {
    await write(cluster, leader, 20, 4000);
    for (const { replica } of cluster.members.values()) most = Math.max(most, replica.store.historyBytes);
  }
  t.true(most < 1.5 * retainBytes, `${most} bytes of history, ${12 * 20 * 4000} were written`);
  t.true(await cluster.converged());
});

test("members save snapshots at different times, so that a majority's disks stay available for writes", async (t) => {
  const cluster = await new Cluster({ settings: { snapshotEntries: 90 } }).up();
  const leader = await cluster.leader();
  await write(cluster, leader, 400);
  const [first, ...others] = [...cluster.members.values()].map(saved);
  t.true(first!.length >= 3);
  const gaps = others.map((indexes) =>
    Math.min(...indexes.map((at) => Math.min(...first!.map((one) => Math.abs(one - at))))),
  );
  t.true(
    gaps.every((gap) => gap >= 20),
    `${gaps.join()} entries between the snapshots of two members`,
  );
});

test('a replica saves a snapshot when it becomes idle after heavy writes, so that its next start is fast', async (t) => {
  const cluster = await new Cluster({ voters: ['n1'] }).up();
  const leader = await cluster.leader();
  await write(cluster, leader, 5, 1_000_000);
  await cluster.run(4000);
  t.deepEqual(saved(leader), [], 'too little to be worth it');
  await write(cluster, leader, Math.ceil(SNAPSHOT_IDLE_BYTES / 1_000_000), 1_000_000);
  t.deepEqual(saved(leader), []);
  await cluster.run(4000);
  t.is(saved(leader).length, 1);
  await cluster.run(10_000);
  t.is(saved(leader).length, 1, 'once');
});

test('a replica that is deleting large values is not idle, and saves its snapshot afterwards', async (t) => {
  const cluster = await new Cluster({ voters: ['n1'] }).up();
  const leader = await cluster.leader();
  await write(cluster, leader, 10, 1_000_000);
  for (let at = 0; at < 10; at += 1) {
    const operations = [{ type: 'delete' as const, key: `k${at}` }];
    await cluster.settle(leader.replica.writes.propose([{ conditions: [], operations }], WAIT));
    await cluster.run(500);
  }
  t.deepEqual(saved(leader), []);
  await cluster.run(4000);
  t.is(saved(leader).length, 1);
});

test('a follower with a hung disk does not accumulate an unbounded queue of append replies', async (t) => {
  const cluster = await new Cluster({ settings: { diskHangMs: 500 } }).up();
  const { replica } = await cluster.leader();
  const [slow] = await cluster.followers();
  slow!.disk.faults.syncDelayMs = 50_000;
  await cluster.settle(replica.writes.propose([put('a')], WAIT));
  await cluster.run(45_000);
  slow!.disk.faults.syncDelayMs = 0;
  let answers = 0;
  const { net } = slow!;
  const send = net.send.bind(net);
  net.send = (to, channel, message) => {
    if ((message as { type: string }).type === 'appendReply') answers += 1;
    send(to, channel, message);
  };
  await cluster.until(() => slow!.replica.reads.local().get('a') !== undefined, 20_000);
  t.true(answers > 0 && answers < 600, `${answers} answers came at once`);
});

test('a small disk holds a state a quarter of its size under any write load, because snapshots are taken before space runs out', async (t) => {
  const cluster = await new Cluster({ voters: ['n1'], diskBytes: 24 * 2 ** 20 }).up();
  const leader = await cluster.leader();
  for (let at = 0; at < 120; at += 1) {
    await cluster.settle(leader.replica.writes.propose([put(`k${at % 24}`, 256 * 1024)], WAIT));
    await cluster.run(20);
  }
  t.deepEqual(
    leader.log.lines.filter(({ level }) => level === 'error'),
    [],
  );
  t.true(saved(leader).length > 1);
  cluster.crash('n1');
  const again = await cluster.start('n1');
  await cluster.leader();
  t.is(again.replica.reads.local().range({ from: 'k', to: 'l', ...UNLIMITED_RANGE_READ }).count, 24);
});
