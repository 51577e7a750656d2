/** Tests the leadership transfer of a leader that shuts down cleanly, and how long writes are unavailable. */
import test from 'ava';
import { Cluster, put } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };

test("writes through any surviving member resume within 20 ms of the leader's clean stop", async (t) => {
  for (const seed of [1, 2, 3, 4, 5]) {
    const cluster = await new Cluster({ seed }).up();
    const leader = await cluster.leader();
    const survivors = await cluster.followers();
    await cluster.run(500);
    for (const { replica } of survivors) await cluster.settle(replica.writes.propose([put('before')], WAIT));
    const began = cluster.world.nowMs();
    const stopped = leader.replica.stop({ transfer: true });
    const took: number[] = [];
    await cluster.settle(
      Promise.all(
        survivors.map(async ({ replica }) => {
          await replica.writes.propose([put('after')], WAIT);
          took.push(cluster.world.nowMs() - began);
        }),
      ),
    );
    t.log(seed, took.map((ms) => ms.toFixed(1)).join(' '));
    t.true(Math.max(...took) < 20, `${took.map((ms) => ms.toFixed(1)).join(', ')} ms`);
    // A write that is waiting at the new leader is replicated together with that leader's first entry. In a separate
    // message it would take more than 5 ms.
    t.true(Math.min(...took) < 4.5);
    await cluster.settle(stopped);
  }
});

test("a paused transferee delays the leader's stop by an election timeout, not by seconds", async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const [heir, other] = await cluster.followers();
  await cluster.run(500);
  heir!.clock.pause();
  const began = cluster.world.nowMs();
  await cluster.settle(leader.replica.stop({ transfer: true }));
  t.true(cluster.world.nowMs() - began < 400, `${cluster.world.nowMs() - began} ms`);
  t.is(other!.replica.members.status().role, 'leader');
  heir!.clock.resume();
  await cluster.run(500);
  t.is((await cluster.leader()).id, other!.id);
});

test('when all Raft members stop at once, none of them waits to transfer leadership', async (t) => {
  for (const seed of [1, 2, 3]) {
    const cluster = await new Cluster({ seed }).up();
    await cluster.leader();
    await cluster.run(500);
    const began = cluster.world.nowMs();
    const stops: Promise<void>[] = [];
    // The members stop one after the other, as when signals arrive.
    for (const { replica } of cluster.members.values()) {
      stops.push(replica.stop({ transfer: true }));
      await cluster.run(0.2);
    }
    await cluster.settle(Promise.all(stops));
    t.true(cluster.world.nowMs() - began < 100, `${cluster.world.nowMs() - began} ms`);
  }
});

test('a stopping leader that finds no member to transfer leadership to accepts writes again at once', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const others = await cluster.followers();
  await cluster.run(500);
  const handedOver = leader.replica.members.transferLeadership();
  // The followers are shutting down but have not exited yet.
  const stops = others.map(({ replica }) => replica.handOver());
  await t.throwsAsync(cluster.settle(handedOver), { code: 'REPLICA_NO_SUCCESSOR' });
  const began = cluster.world.nowMs();
  await cluster.settle(leader.replica.writes.propose([put('after')], WAIT));
  t.true(cluster.world.nowMs() - began < 20, `${cluster.world.nowMs() - began} ms`);
  await cluster.settle(Promise.all(stops));
});

test("a leader that missed a member's shutdown notice still transfers leadership to another member", async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const [heir, other] = await cluster.followers();
  cluster.network.cut.add(`${heir!.id}>${leader.id}`);
  await cluster.settle(heir!.replica.handOver());
  await cluster.run(1);
  cluster.network.cut.clear();
  // The stopping member's log is as long as the other's, so the leader tries it first.
  await cluster.run(300);
  const before = cluster.world.nowMs();
  t.is(await cluster.settle(leader.replica.members.transferLeadership()), other!.id);
  t.true(cluster.world.nowMs() - before < 50);
});

test('writes resume within 50 ms when the transferee stops just as it is told to lead', async (t) => {
  for (const afterMs of [0.6, 2]) {
    const cluster = await new Cluster({ voters: ['n1', 'n2', 'n3', 'n4', 'n5'] }).up();
    const leader = await cluster.leader();
    const [heir, ...others] = await cluster.followers();
    // Simulates a restart of each follower. Followers exchange no messages, so they do not learn that the others are
    // back.
    for (const { id } of others) cluster.network.disconnect(heir!.id, id);
    await cluster.run(500);
    const began = cluster.world.nowMs();
    const stops = [leader.replica.stop({ transfer: true })];
    await cluster.run(afterMs);
    stops.push(heir!.replica.stop({ transfer: true }));
    await cluster.settle(Promise.all(others.map(({ replica }) => replica.writes.propose([put('after')], WAIT))));
    const tookMs = cluster.world.nowMs() - began;
    t.true(tookMs < 50, `${afterMs}: ${tookMs} ms`);
    await cluster.settle(Promise.all(stops));
  }
});
