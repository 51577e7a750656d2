/** Tests each named guarantee of a replica group, and checks that a planted bug breaks it. */
import test from 'ava';
import type { StoreWatch } from '#src/base/store/view.ts';
import { createClock } from '#src/drivers/clock.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { recoverReplica, type ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { createSimDisk } from '#src/sim/disk.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng } from '#src/sim/random.ts';
import type { StoreEvent } from '#src/base/store/command.ts';
import type { KontikiError } from '#src/base/errors.ts';
import { Cluster, put } from './cluster.ts';
import type { Member } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };
const ALL = { from: '', to: '\uffff', queueBytesMax: 1024 * 1024 };

/** Hangs the leader's disk during a write, and returns how long it remains leader, up to `ms`. */
async function ledWithHungDisk(ms: number, mutations: ReplicaPlantedBug[] = []): Promise<number> {
  const cluster = await new Cluster({ mutations }).up();
  const leader = await cluster.leader();
  const { term } = leader.replica.members.status();
  leader.disk.faults.syncDelayMs = 1_000_000;
  void leader.replica.writes.propose([put('a')], { deadlineMs: ms }).catch(() => undefined);
  const began = cluster.world.nowMs();
  await cluster
    .until(() => leader.replica.members.status().role !== 'leader' || leader.replica.members.status().term !== term, ms)
    .catch(() => undefined);
  return cluster.world.nowMs() - began;
}

test('A3.19: a leader whose disk hangs steps down after diskHangMs, but not with the planted bug disk-hang-ignored', async (t) => {
  const led = await ledWithHungDisk(4000);
  t.true(led >= 1990 && led <= 2100, `${led} ms, the limit is 2000`);
  t.true((await ledWithHungDisk(4000, ['disk-hang-ignored'])) >= 4000);
});

test("A3.19: a single 300 ms disk write causes no leader change and does not delay other members' writes", async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const { term } = leader.replica.members.status();
  for (const slow of [leader, (await cluster.followers())[0]!]) {
    slow.disk.faults.syncDelayMs = 300;
    const spike = slow.replica.writes.propose([put('a')], WAIT);
    await cluster.run(20);
    slow.disk.faults.syncDelayMs = 0;
    const began = cluster.world.nowMs();
    const [other] = [...cluster.members.values()].filter(({ id }) => id !== leader.id && id !== slow.id);
    await cluster.settle(other!.replica.writes.propose([put('b')], WAIT));
    t.true(cluster.world.nowMs() - began < 100, 'the two others make a majority');
    await cluster.settle(spike);
  }
  await cluster.run(2000);
  t.like((await cluster.leader()).replica.members.status(), { term, self: leader.id });
});

test('A3.19: a pause of the process or its machine does not count as a hanging disk', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const [follower] = await cluster.followers();
  for (const paused of [leader, follower!]) {
    paused.disk.faults.syncDelayMs = 100;
    void paused.replica.writes.propose([put('a')], WAIT).catch(() => undefined);
    await cluster.run(20);
    paused.clock.pause();
    await cluster.run(60_000);
    const stalled = new Set<string | undefined>();
    paused.clock.resume();
    for (let at = 0; at < 200; at += 1) {
      stalled.add(paused.replica.members.status().stalled);
      await cluster.run(1);
    }
    t.deepEqual([...stalled], [undefined], 'no client is sent away');
    const errors = paused.log.lines.filter((line) => /\bhang/.test(JSON.stringify(line)));
    t.deepEqual(errors, []);
  }
});

test('A3.19: a follower whose disk hangs starts no election, and catches up when the disk recovers', async (t) => {
  const cluster = await new Cluster({ settings: { diskHangMs: 500 } }).up();
  const leader = await cluster.leader();
  const [hung] = await cluster.followers();
  const { term } = leader.replica.members.status();
  hung!.disk.faults.syncDelayMs = 3000;
  for (let at = 0; at < 10; at++) {
    await cluster.settle(leader.replica.writes.propose([put(`k${at}`)], WAIT));
    await cluster.run(200);
  }
  hung!.disk.faults.syncDelayMs = 0;
  await cluster.run(5000);
  t.is(leader.replica.members.status().term, term);
  t.true(await cluster.converged());
});

const FIVE = ['n1', 'n2', 'n3', 'n4', 'n5'];

function cutLinks(cluster: Cluster, from: Member, others: Member[]): void {
  for (const { id } of others) {
    cluster.network.cut.add(`${from.id}>${id}`).add(`${id}>${from.id}`);
    cluster.network.disconnect(from.id, id);
  }
}

/** Hangs the member's disk under a write, and waits until the member has noticed. */
async function hangDisk(cluster: Cluster, member: Member): Promise<void> {
  member.disk.faults.syncDelayMs = 1_000_000;
  await cluster.settle((await cluster.leader()).replica.writes.propose([put('hangs')], WAIT));
  await cluster.run(1000);
}

test('A3.19: a leader whose majority depends on a member with a hung disk steps down in favor of a healthy majority', async (t) => {
  const cluster = await new Cluster({ voters: FIVE, settings: { diskHangMs: 500 } }).up();
  const leader = await cluster.leader();
  const [hung, between, ...far] = await cluster.followers();
  await hangDisk(cluster, hung!);
  t.is(await cluster.leader(), leader, 'four healthy members are enough');
  cutLinks(cluster, leader, far);
  await cluster.until(() => leader.replica.members.status().role !== 'leader');
  await t.notThrowsAsync(cluster.settle(between!.replica.writes.propose([put('a')], { deadlineMs: 20_000 })));
});

test('A3.19: a leader keeps leading if the other members have no majority without the hung disk either', async (t) => {
  const cluster = await new Cluster({ settings: { diskHangMs: 500 } }).up();
  const leader = await cluster.leader();
  const { term } = leader.replica.members.status();
  const [hung, dead] = await cluster.followers();
  await hangDisk(cluster, hung!);
  cluster.crash(dead!.id);
  await cluster.run(5000);
  t.like(leader.replica.members.status(), { role: 'leader', term });
});

/**
 * Reads at a deposed leader that has not noticed yet, after a new leader has written. Returns the result or the error
 * code.
 */
async function readAtOldLeader(mutations: ReplicaPlantedBug[]): Promise<number | string> {
  const cluster = await new Cluster({ mutations }).up();
  const old = await cluster.leader();
  await cluster.settle(old.replica.writes.propose([put('a')], WAIT));
  const [other] = await cluster.followers();
  cluster.isolate(old.id);
  await cluster.until(() => {
    const { role } = other!.replica.members.status();
    return (
      role === 'leader' ||
      [...cluster.members.values()].some((one) => one !== old && one.replica.members.status().role === 'leader')
    );
  });
  await cluster.settle(other!.replica.writes.propose([put('a')], WAIT));
  const read = old.replica.reads.confirm({ type: 'linearizable' }, { deadlineMs: 500 });
  return cluster.settle(read).then(
    (view) => view.revision,
    (fault: KontikiError) => fault.code,
  );
}

test('Raft §8: a linearizable read never misses an acknowledged write, except with the planted bug stale-read', async (t) => {
  t.is(await readAtOldLeader([]), 'REPLICA_NO_LEADER');
  t.is(await readAtOldLeader(['stale-read']), 1);
});

/**
 * Proposes a membership change on an isolated leader, lets another entry overwrite it, and returns the reported
 * outcome.
 */
async function changeLost(mutations: ReplicaPlantedBug[]): Promise<string> {
  const cluster = await new Cluster({ mutations }).up();
  const old = await cluster.leader();
  await cluster.run(100);
  cluster.isolate(old.id);
  const change = old.replica.members.addLearner('n9', 'n9:1').then(
    () => 'done',
    (fault: KontikiError) => fault.code,
  );
  await cluster.until(() =>
    [...cluster.members.values()].some((one) => one !== old && one.replica.members.status().role === 'leader'),
  );
  const [, next] = [
    old,
    [...cluster.members.values()].find((one) => one !== old && one.replica.members.status().role === 'leader')!,
  ];
  for (let at = 0; at < 5; at++) await cluster.settle(next.replica.writes.propose([put('a')], WAIT));
  cluster.isolate(old.id, false);
  return await cluster.settle(change);
}

test('A3.20: a membership change is matched by index and term; the planted bug result-by-index-only reports a false success', async (t) => {
  t.is(await changeLost([]), 'REPLICA_OUTCOME_UNKNOWN');
  t.is(await changeLost(['result-by-index-only']), 'done');
});

test('compaction by size keeps the history bounded without ever blocking writes', async (t) => {
  const cluster = await new Cluster({
    settings: { retainBytes: 64 * 1024, compactionIntervalMs: 1000, snapshotEntries: 300, trailingEntries: 10 },
  }).up();
  const { replica } = await cluster.leader();
  let most = 0;
  for (let at = 0; at < 60; at++) {
    const writes = Array.from({ length: 10 }, (_, one) => replica.writes.propose([put(`k${one}`, 1024)], WAIT));
    const results = await cluster.settle(Promise.all(writes));
    t.true(results.flat().every(({ ok }) => ok));
    await cluster.run(190);
    for (const one of cluster.members.values()) most = Math.max(most, one.replica.store.historyBytes);
  }
  // The bound is the retained bytes, plus what is written between two samples and two compactions.
  t.true(most < 64 * 1024 + 3 * 60 * 1300, `${most} bytes of history at most, ${60 * 10 * 1024} were written`);
  t.true(replica.store.compactedRevision > 400);
  t.true(await cluster.converged());
});

test('compaction by age removes history older than retainMs on all nodes alike, while snapshots are taken', async (t) => {
  const cluster = await new Cluster({
    settings: { retainMs: 2000, compactionIntervalMs: 500, snapshotEntries: 20, trailingEntries: 2 },
  }).up();
  const { replica } = await cluster.leader();
  for (let at = 0; at < 80; at++) {
    await cluster.settle(replica.writes.propose([put(`k${at % 5}`)], WAIT));
    await cluster.run(100);
  }
  const { revision, compactedRevision } = replica.store;
  t.true(revision - compactedRevision < 45 && revision - compactedRevision > 15, `${compactedRevision} of ${revision}`);
  t.true(await cluster.converged());
});

test('compaction does not expire watches of an unchanged kind on any node, also after a restart or a snapshot install', async (t) => {
  const cluster = await new Cluster({
    settings: { retainMs: 500, compactionIntervalMs: 200, snapshotEntries: 20, trailingEntries: 2 },
  }).up();
  const quiet = { from: '/registry/a/quiet/', to: '/registry/a/quiet0', afterRevision: 2, queueBytesMax: 1000 };
  const busy = { from: '/registry/a/busy/', to: '/registry/a/busy0', afterRevision: 2, queueBytesMax: 1000 };
  const write = async (count: number): Promise<void> => {
    const { replica } = await cluster.leader();
    for (let at = 0; at < count; at++) {
      await cluster.settle(replica.writes.propose([put('/registry/a/busy/k')], WAIT));
      await cluster.run(50);
    }
  };
  const check = (): void => {
    for (const { replica, id } of cluster.members.values()) {
      t.true(replica.store.compactedRevision > 5, id);
      t.notThrows(() => replica.store.watch(quiet).cancel(), id);
      t.throws(() => replica.store.watch(busy), { code: 'STORE_COMPACTED' }, id);
    }
  };
  const { replica } = await cluster.leader();
  await cluster.settle(replica.writes.propose([put('/registry/a/quiet/k'), put('/registry/a/busy/k')], WAIT));
  const [late] = await cluster.followers();
  cluster.crash(late!.id);
  await write(60);
  await cluster.start(late!.id);
  t.true(await cluster.converged());
  check();
  for (const id of ['n1', 'n2', 'n3']) cluster.crash(id);
  await cluster.up();
  await write(20);
  t.true(await cluster.converged());
  check();
});

test('etcd #17780: a crash during compaction never makes the revision go backwards', async (t) => {
  const cluster = await new Cluster({
    settings: { retainMs: 300, compactionIntervalMs: 200, snapshotEntries: 15, trailingEntries: 1 },
    seed: 7,
  }).up();
  let newest = 0;
  for (let round = 0; round < 6; round++) {
    const { replica } = await cluster.leader();
    for (let at = 0; at < 12; at++) {
      const key = `k${at % 3}`;
      const transaction = at % 4 === 3 ? { conditions: [], operations: [{ type: 'delete' as const, key }] } : put(key);
      const [result] = await cluster.settle(replica.writes.propose([transaction], WAIT));
      if (result?.ok !== true) continue;
      t.true(result.revisions[0]! > newest, `revision ${result.revisions[0]} after ${newest}`);
      newest = result.revisions[0]!;
      await cluster.run(35);
    }
    await cluster.run(round * 17);
    for (const id of [...cluster.members.keys()]) cluster.crash(id);
    for (const id of ['n1', 'n2', 'n3']) await cluster.start(id);
  }
  const { replica } = await cluster.leader();
  await cluster.settle(replica.reads.confirm({ type: 'linearizable' }, WAIT));
  t.true(replica.store.compactedRevision > 20);
  t.is(replica.store.revision, newest);
});

test('a watch resumed on another node after each failover misses and repeats nothing', async (t) => {
  const cluster = await new Cluster({ settings: { snapshotEntries: 25, trailingEntries: 5 }, seed: 3 }).up();
  const seen: number[] = [];
  let bookmark = 0;
  let watch: StoreWatch | undefined;
  const follow = (member: Member): void => {
    watch?.cancel();
    const mine = member.replica.store.watch({ ...ALL, afterRevision: bookmark });
    watch = mine;
    void (async () => {
      for (let events: StoreEvent[] | undefined = await mine.next(); events !== undefined; events = await mine.next()) {
        if (watch !== mine) return;
        seen.push(...events.map(({ revision }) => revision));
        bookmark = mine.progress();
      }
    })();
  };
  for (let round = 0; round < 4; round++) {
    const leader = await cluster.leader();
    const [writer] = await cluster.followers();
    // Waits until this node has the bookmarked revision, as a real client does.
    await cluster.settle(writer!.replica.reads.confirm({ type: 'atLeast', revision: bookmark }, WAIT));
    follow(writer!);
    for (let at = 0; at < 15; at++) await cluster.settle(writer!.replica.writes.propose([put(`k${at}`)], WAIT));
    cluster.crash(leader.id);
    await cluster.settle(writer!.replica.writes.propose([put('after')], WAIT));
    await cluster.run(round * 40);
    await cluster.start(leader.id);
  }
  await cluster.run(500);
  t.deepEqual(
    seen,
    Array.from({ length: seen.length }, (_, at) => at + 1),
  );
  t.is(seen.length, 64);
});

test('etcd #20221: a read at a future revision waits for that revision, or fails with an error that names it', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const [follower] = await cluster.followers();
  const waiting = follower!.replica.reads.confirm({ type: 'atLeast', revision: 2 }, WAIT);
  for (let at = 0; at < 2; at++) await cluster.settle(leader.replica.writes.propose([put('a')], WAIT));
  const view = await cluster.settle(waiting);
  t.true(view.revision >= 2);
  await t.throwsAsync(
    cluster.settle(follower!.replica.reads.confirm({ type: 'atLeast', revision: 99 }, { deadlineMs: 300 })),
    {
      code: 'REPLICA_FUTURE_REVISION',
      message: /revision 99 was asked for, this node has 2/,
    },
  );
});

test('A3.6: lease reads need no heartbeat round, and are not served after the lease has expired', async (t) => {
  const cluster = await new Cluster({ settings: { reads: 'lease' } }).up();
  const leader = await cluster.leader();
  await cluster.settle(leader.replica.writes.propose([put('a')], WAIT));
  await cluster.run(200);
  const began = cluster.world.nowMs();
  await cluster.settle(leader.replica.reads.confirm({ type: 'linearizable' }, WAIT));
  t.true(cluster.world.nowMs() - began < 0.5, 'shorter than one way to another member');
  const [follower] = await cluster.followers();
  const view = await cluster.settle(follower!.replica.reads.confirm({ type: 'linearizable' }, WAIT));
  t.is(view.revision, 1);
  cluster.isolate(leader.id);
  await cluster.run(200);
  await t.throwsAsync(cluster.settle(leader.replica.reads.confirm({ type: 'linearizable' }, { deadlineMs: 100 })), {
    code: 'REPLICA_NO_LEADER',
  });
});

test('A3.6: with a clock that can stop when the machine sleeps, reads use ReadIndex even if leases are configured', async (t) => {
  const cluster = new Cluster();
  const simulated = cluster.world.clock();
  const real = createClock();
  const readsWith = async (clock: Clock): Promise<string | undefined> => {
    const disk = createSimDisk({ clock: simulated, prng: createPrng(1) });
    const ports = { clock, disk, log: createSimLog(simulated), random: { below: () => 0 } };
    const at = { directory: 'raft', clusterId: 'c1', self: 'n1', config: { settings: { reads: 'lease' as const } } };
    return (await cluster.settle(recoverReplica({ ports, ...at }))).raft.config.readMode;
  };
  t.is(await readsWith(simulated), 'lease');
  t.is(await readsWith({ ...real, after: (ms, fire) => simulated.after(ms, fire) }), 'index');
});

test('the election timeout grows within bounds while the disk is slow, and returns to normal afterwards', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const [slow] = await cluster.followers();
  const { electionTicks } = slow!.replica.raft;
  slow!.disk.faults.syncDelayMs = 150;
  await cluster.settle(slow!.replica.writes.propose([put('a')], WAIT));
  await cluster.run(300);
  slow!.disk.faults.syncDelayMs = 0;
  const stretched = slow!.replica.raft.electionTicks;
  t.true(stretched >= 2 * electionTicks && stretched <= 4 * electionTicks, `${stretched} of ${electionTicks}`);
  t.is(leader.replica.raft.electionTicks, electionTicks);
  await cluster.run(60_000);
  t.is(slow!.replica.raft.electionTicks, electionTicks);
});
