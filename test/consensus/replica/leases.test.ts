import test from 'ava';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import type { StoreCommand, StoreEvent, StoreOperation, Transaction } from '#src/base/store/command.ts';
import { createStore } from '#src/consensus/store/store.ts';
import { StoreLeaseExpirer } from '#src/consensus/replica/state/state.ts';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { LEASE_EXPIRY_CHECK_MS, LEASE_REVOKES_MAX } from '#src/consensus/replica/settings.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { runFor } from '#test/support/virtual.ts';
import { Cluster } from './cluster.ts';
import { partsOf } from './parts.ts';
import type { Member } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };
const of = (...operations: StoreOperation[]): Transaction => ({ conditions: [], operations });
const put = (key: string, lease?: string): StoreOperation => ({
  type: 'put',
  key,
  head: new Uint8Array(1),
  tail: new Uint8Array(0),
  ...(lease === undefined ? {} : { lease }),
});
const grant = (lease: string, ttlMs: number): StoreOperation => ({ type: 'grantLease', lease, ttlMs });
const keepAlive = (lease: string): StoreOperation => ({ type: 'keepAlive', lease });

async function ready(mutations: ReplicaPlantedBug[] = []): Promise<{ cluster: Cluster; leader: Member }> {
  const cluster = await new Cluster({ mutations }).up();
  await cluster.until(() => [...cluster.members.values()].every(({ replica }) => replica.store.commandVersion >= 2));
  return { cluster, leader: await cluster.leader() };
}

async function run(cluster: Cluster, member: Member, ...operations: StoreOperation[]) {
  return (await cluster.settle(member.replica.writes.propose([of(...operations)], WAIT)))[0]!;
}

test('keys exist while their lease is kept alive, and are then deleted together in one transaction', async (t) => {
  const { cluster, leader } = await ready();
  const [follower] = await cluster.followers();
  t.like(await run(cluster, follower!, grant('l', 2000), put('b', 'l'), put('a', 'l'), put('c')), { ok: true });
  for (let beat = 0; beat < 5; beat++) {
    await cluster.run(1500);
    t.like(await run(cluster, follower!, keepAlive('l')), { ok: true });
  }
  t.truthy(leader.replica.store.get('a'));
  const { revision } = leader.replica.store;
  const watch = follower!.replica.store.watch({ from: '', to: 'z', afterRevision: revision, queueBytesMax: 10_000 });
  const before = cluster.world.nowMs();
  const events: StoreEvent[] = (await cluster.settle(watch.next()))!;
  t.true(cluster.world.nowMs() - before > 1900, 'not before its time');
  t.true(cluster.world.nowMs() - before < 3000, 'soon after its time');
  t.deepEqual(
    events.map(({ type, key }) => `${type} ${key}`),
    ['delete a', 'delete b'],
  );
  t.deepEqual(
    await run(cluster, follower!, keepAlive('l')),
    {
      ok: false,
      failed: { type: 'operation', index: 0 },
      actualRevision: 0,
    },
    'not found',
  );
  t.truthy(leader.replica.store.get('c'));
  t.true(await cluster.converged());
});

test('a new leader restarts the full TTL of every lease', async (t) => {
  const { cluster, leader } = await ready();
  await run(cluster, leader, grant('l', 3000), put('a', 'l'));
  await cluster.run(2500);
  cluster.crash(leader.id);
  const next = await cluster.leader();
  const took = cluster.world.nowMs();
  await cluster.until(() => next.replica.store.get('a') === undefined);
  t.true(cluster.world.nowMs() - took > 2700, `gone after ${cluster.world.nowMs() - took} ms`);
  await cluster.start(leader.id);
  t.true(await cluster.converged());
});

test('a former leader that is elected again also restarts the full TTL of every lease', async (t) => {
  const { cluster, leader } = await ready();
  const [other] = await cluster.followers();
  await run(cluster, leader, grant('l', 3000), put('a', 'l'));
  await cluster.run(2500);
  await cluster.settle(leader.replica.members.transferLeadership(other!.id));
  await cluster.settle(other!.replica.members.transferLeadership(leader.id));
  const took = cluster.world.nowMs();
  await cluster.until(() => leader.replica.store.get('a') === undefined);
  t.true(cluster.world.nowMs() - took > 2700, `gone after ${cluster.world.nowMs() - took} ms`);
});

test('store leases with different TTLs each expire at their own time', async (t) => {
  const { cluster, leader } = await ready();
  await run(cluster, leader, grant('l', 1000), put('a', 'l'), grant('m', 2000), put('b', 'm'));
  await cluster.until(() => leader.replica.store.get('a') === undefined);
  t.truthy(leader.replica.store.get('b'));
  await t.notThrowsAsync(cluster.until(() => leader.replica.store.get('b') === undefined, 3000));
});

test('leases that expire together are revoked in batches of LEASE_REVOKES_MAX', async (t) => {
  const world = createSimWorld();
  const store = createStore();
  const transactions = Array.from({ length: 2 * LEASE_REVOKES_MAX }, (_, at) => of(grant(`l${at}`, 1000)));
  const commands: StoreCommand[] = [
    { version: 1, type: 'openSession', session: 's' },
    { version: 2, type: 'setVersion', to: 2 },
    { version: 2, type: 'batch', items: [{ session: 's', sequence: 1, transactions }] },
  ];
  for (const [at, command] of commands.entries())
    store.apply({ index: at + 1, term: 1, data: encodeStoreCommand(command) });
  const revoked: number[] = [];
  const propose = async (some: Transaction[]) => {
    revoked.push(some.length);
    return [];
  };
  const clock = new StoreLeaseExpirer(partsOf({ clock: world.clock(), store, writes: { propose } }));
  clock.leads(1);
  for (let looks = 0; revoked.length === 0 && looks < 100; looks += 1) {
    await runFor(world, LEASE_EXPIRY_CHECK_MS);
    clock.tick();
  }
  t.deepEqual(revoked, [LEASE_REVOKES_MAX]);
});

test('a lease and its attached keys survive a restart of all nodes', async (t) => {
  const { cluster, leader } = await ready();
  await run(cluster, leader, grant('l', 60_000), put('a', 'l'));
  for (const id of ['n1', 'n2', 'n3']) cluster.crash(id);
  await cluster.up();
  const again = await cluster.leader();
  t.like(await run(cluster, again, { type: 'revokeLease', lease: 'l' }), { ok: true, deleted: [1] });
  t.is(again.replica.store.get('a'), undefined);
});

/**
 * Isolates a leader as it proposes to revoke an expired lease, which is then kept alive through the new leader. Returns
 * whether the lease's key survives.
 */
async function cutOff(mutations: ReplicaPlantedBug[]): Promise<boolean> {
  const { cluster, leader } = await ready(mutations);
  const [other] = await cluster.followers();
  await run(cluster, leader, grant('l', 1000), put('a', 'l'));
  // Isolates the leader just as it proposes the revoke, so that no other node receives it. The revoke is resent when
  // this node returns.
  await cluster.until(() => cluster.marks.has('replica: lease revoke proposed'), 3000);
  cluster.isolate(leader.id);
  await cluster.until(
    () => other!.replica.members.status().leader !== leader.id && other!.replica.members.status().leader !== undefined,
  );
  await run(cluster, other!, keepAlive('l'));
  cluster.isolate(leader.id, false);
  await cluster.run(300);
  return other!.replica.store.get('a') !== undefined;
}

test("A3.22: a former leader's lease revoke that is resent in a new term is rejected by its fence", async (t) => {
  t.true(await cutOff([]));
});

test('with the planted bug old-leader-revoke, which has no fence, a live lease is revoked', async (t) => {
  t.false(await cutOff(['old-leader-revoke']));
});
