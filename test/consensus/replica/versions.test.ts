import test from 'ava';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { ENCRYPTION_MARKER_KEY, type Transaction } from '#src/base/store/command.ts';
import type { ReplicaPlantedBug, ReplicaSettings } from '#src/consensus/replica/replica.ts';
import { Cluster, put } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };
const V1 = { min: 1, max: 1 };
const NEWEST = 3;
const grant = (lease: string, ttlMs = 60_000): Transaction => ({
  conditions: [],
  operations: [{ type: 'grantLease', lease, ttlMs }],
});
const revoke = (lease: string): Transaction => ({ conditions: [], operations: [{ type: 'revokeLease', lease }] });

async function upTo(version: number, cluster: Cluster): Promise<void> {
  await cluster.until(() =>
    [...cluster.members.values()].every(({ replica }) => replica.store.commandVersion === version),
  );
}

/** Starts a cluster in which n3 runs the previous release, which supports only command version 1. */
async function mixed(options: { settings?: Partial<ReplicaSettings>; mutations?: ReplicaPlantedBug[] } = {}) {
  const cluster = new Cluster(options);
  cluster.releases.set('n3', V1);
  await cluster.up();
  await cluster.leader();
  return cluster;
}

async function restart(cluster: Cluster, id: string, release: { min: number; max: number } | undefined): Promise<void> {
  cluster.crash(id);
  if (release === undefined) cluster.releases.delete(id);
  else cluster.releases.set(id, release);
  await cluster.start(id);
}

test("the cluster's command version rises automatically only once every member's release supports it", async (t) => {
  const cluster = await mixed();
  await cluster.run(5000);
  t.deepEqual(
    [...cluster.members.values()].map(({ replica }) => replica.store.commandVersion),
    [1, 1, 1],
  );
  const { replica } = await cluster.leader();
  if (replica.members.status().self !== 'n3') {
    t.true(cluster.marks.has('replica: node kept the cluster at an older command version'));
  }
  await t.throwsAsync(cluster.member('n1').replica.writes.propose([grant('l')], WAIT), {
    code: 'REPLICA_VERSION',
    message: /needs command version 2, the cluster is at 1/,
  });
  await cluster.settle(replica.writes.propose([put('a')], WAIT));
  await restart(cluster, 'n3', undefined);
  await upTo(NEWEST, cluster);
  t.like(await cluster.settle(cluster.member('n3').replica.writes.propose([grant('l')], WAIT)), [{ ok: true }]);
  t.true(await cluster.converged());
  for (const id of ['n1', 'n2', 'n3']) cluster.crash(id);
  await cluster.up();
  await cluster.settle(cluster.member('n2').replica.reads.confirm({ type: 'linearizable' }, WAIT));
  t.is(cluster.member('n2').replica.store.commandVersion, NEWEST, 'recovered from the log');
  t.is(cluster.member('n2').replica.store.leases.size, 1);
});

test('lowering the command version is refused while leases exist, and afterwards nodes can be downgraded one by one', async (t) => {
  const cluster = await new Cluster({ settings: { trailingEntries: 0 } }).up();
  await upTo(NEWEST, cluster);
  const leader = await cluster.leader();
  const [follower] = await cluster.followers();
  await cluster.settle(leader.replica.writes.propose([grant('l'), put('a')], WAIT));
  await t.throwsAsync(cluster.settle(follower!.replica.members.changeCommandVersion(1)), {
    code: 'REPLICA_NOT_LEADER',
  });
  await t.throwsAsync(cluster.settle(leader.replica.members.changeCommandVersion(1)), {
    code: 'REPLICA_VERSION',
    message: /1 leases exist/,
  });
  await t.throwsAsync(cluster.settle(leader.replica.members.changeCommandVersion(4)), {
    code: 'REPLICA_VERSION',
    message: /n1 knows 1 to 3/,
  });
  await cluster.settle(leader.replica.writes.propose([revoke('l')], WAIT));
  await cluster.settle(leader.replica.members.changeCommandVersion(1));
  await upTo(1, cluster);
  await cluster.run(3000);
  t.is(leader.replica.store.commandVersion, 1, 'it stays down, although all programs know more');
  for (const id of ['n1', 'n2', 'n3']) {
    await restart(cluster, id, V1);
    const now = await cluster.leader();
    await cluster.settle(now.replica.writes.propose([put(`on ${id}`)], WAIT));
    t.true(await cluster.converged());
    t.is(cluster.member(id).fatal, undefined);
  }
  for (const id of ['n1', 'n2', 'n3']) await restart(cluster, id, undefined);
  await upTo(NEWEST, cluster);
  t.is(
    cluster
      .member('n1')
      .replica.reads.local()
      .range({ from: '', to: 'z', ...UNLIMITED_RANGE_READ }).count,
    4,
  );
});

test('a release without encrypted values keeps the cluster at command version 2, and a downgrade is refused once such values exist', async (t) => {
  const cluster = new Cluster();
  cluster.releases.set('n3', { min: 1, max: 2 });
  await cluster.up();
  await upTo(2, cluster);
  await cluster.run(3000);
  await upTo(2, cluster);
  await restart(cluster, 'n3', undefined);
  await upTo(3, cluster);
  const { replica } = await cluster.leader();
  await cluster.settle(replica.writes.propose([put(ENCRYPTION_MARKER_KEY)], WAIT));
  const back = { code: 'REPLICA_VERSION', message: /Secrets are stored encrypted, .*'kontiki secrets off' first/ };
  await t.throwsAsync(cluster.settle(replica.members.changeCommandVersion(2)), back);
  const gone: Transaction = { conditions: [], operations: [{ type: 'delete', key: ENCRYPTION_MARKER_KEY }] };
  await cluster.settle(replica.writes.propose([gone], WAIT));
  await cluster.settle(replica.members.changeCommandVersion(2));
  await upTo(2, cluster);
  t.true(await cluster.converged());
});

test('a release that is too old for a log entry stops with an error instead of skipping the entry', async (t) => {
  const cluster = await new Cluster().up();
  await upTo(NEWEST, cluster);
  await restart(cluster, 'n3', V1);
  await cluster.until(() => cluster.member('n3').fatal !== undefined);
  t.regex(
    cluster.member('n3').fatal!.message,
    /this node is too old for this cluster: a log entry has command version 2, this release supports 1 to 1/,
  );
});

test('a release of command version 1 rejects a newer snapshot, both from the leader and from its own disk', async (t) => {
  const cluster = await new Cluster({ settings: { snapshotEntries: 20, trailingEntries: 2 } }).up();
  await upTo(NEWEST, cluster);
  const { replica } = await cluster.leader();
  const write = async (count: number): Promise<void> => {
    for (let at = 0; at < count; at++) await cluster.settle(replica.writes.propose([put(`k${at}`)], WAIT));
  };
  cluster.releases.set('n4', V1);
  await write(40);
  await cluster.run(500);
  const late = await cluster.start('n4', { joins: true });
  void replica.members.addLearner('n4', 'n4:1').catch(() => undefined);
  await cluster.until(() => late.log.lines.some(({ message }) => message === 'failed to install a Raft snapshot'));
  t.regex(
    JSON.stringify(late.log.lines.find(({ message }) => message === 'failed to install a Raft snapshot')!.fields),
    /too old for this cluster: the snapshot has version 3, this release supports 1 to 1; run a newer release/,
  );
  t.is(late.replica.store.revision, 0, 'and nothing was changed');
  const [follower] = await cluster.followers();
  await t.throwsAsync(restart(cluster, follower!.id, V1), { code: 'SNAPSHOT_VERSION', message: /too old/ });
});

test("with the planted bug apply-skips-unknown-version, an old release's state diverges from the others", async (t) => {
  const cluster = await new Cluster({ mutations: ['apply-skips-unknown-version'] }).up();
  await upTo(NEWEST, cluster);
  await restart(cluster, 'n3', V1);
  const { replica } = await cluster.leader();
  await cluster.settle(replica.writes.propose([grant('l'), { ...put('a') }], WAIT));
  t.false(await cluster.converged());
});

test('a write that a lowered command version cannot express fails without delaying the other writes of its batch', async (t) => {
  const cluster = await new Cluster().up();
  await upTo(NEWEST, cluster);
  const leader = await cluster.leader();
  const [follower] = await cluster.followers();
  await cluster.settle(follower!.replica.writes.propose([put('a')], WAIT));
  const beganMs = cluster.world.nowMs();
  const lowered = leader.replica.members.changeCommandVersion(1);
  await cluster.until(() =>
    leader.log.lines.some(({ message, fields }) => message.startsWith('proposing') && fields?.to === 1),
  );
  const writes = [put('b'), grant('l'), put('c')].map((one) => follower!.replica.writes.propose([one], WAIT));
  writes[1]!.catch(() => undefined);
  await cluster.settle(lowered);
  t.like(await cluster.settle(writes[0]!), [{ ok: true }]);
  t.like(await cluster.settle(writes[2]!), [{ ok: true }]);
  await t.throwsAsync(cluster.settle(writes[1]!), { code: 'REPLICA_VERSION' });
  t.true(cluster.world.nowMs() - beganMs < 1000, 'before its deadline');
});

test('two changes of the command version at once take effect one after the other, and both succeed', async (t) => {
  const cluster = await new Cluster().up();
  await upTo(NEWEST, cluster);
  const { members, store } = (await cluster.leader()).replica;
  await cluster.settle(members.changeCommandVersion(1));
  await t.notThrowsAsync(cluster.settle(Promise.all([NEWEST, 2].map((to) => members.changeCommandVersion(to)))));
  t.is(store.commandVersion, 2);
  t.true(await cluster.converged());
});
