import test from 'ava';
import { recoverWal } from '#src/consensus/wal/recovery.ts';
import { Cluster, create, put } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };
const all = { from: '', to: '\uffff', limit: 0, bytesMax: Infinity };

test('a write through any node is applied by all, and a linearizable read anywhere sees it', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const [first, second] = await cluster.followers();
  for (const [at, { replica }] of [leader, first!, second!].entries()) {
    const results = await cluster.settle(replica.writes.propose([put(`k${at}`)], WAIT));
    t.deepEqual(results, [{ ok: true, revisions: [at + 1], deleted: [] }]);
    t.is(replica.reads.local().revision, at + 1, 'answered when this node has applied it');
    for (const reader of cluster.members.values()) {
      const view = await cluster.settle(reader.replica.reads.confirm({ type: 'linearizable' }, WAIT));
      t.truthy(view.get(`k${at}`), `${reader.id} reads what was acknowledged before`);
    }
  }
  t.true(await cluster.converged());
});

test('a single node forms a cluster, and its writes survive a power cut', async (t) => {
  const cluster = await new Cluster({ voters: ['n1'] }).up();
  const { replica } = await cluster.leader();
  await cluster.settle(replica.writes.propose([put('a'), put('b')], WAIT));
  cluster.crash('n1');
  const again = await cluster.start('n1');
  await cluster.settle(again.replica.reads.confirm({ type: 'linearizable' }, WAIT));
  t.is(again.replica.reads.local().range(all).count, 2);
  t.is(again.replica.reads.local().revision, 2);
});

test('onLeadership fires with the term when its no-op is applied, and with undefined when leadership is lost', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const seen: (number | undefined)[] = [];
  leader.replica.members.onLeadership((term) => {
    seen.push(term);
    if (term !== undefined) t.true(leader.replica.members.status().appliedIndex > 1);
  });
  const { term } = leader.replica.members.status();
  await cluster.until(() => seen.length === 1);
  t.deepEqual(seen, [term]);
  cluster.isolate(leader.id);
  await cluster.until(() => seen.length === 2);
  t.deepEqual(seen, [term, undefined], 'a leader without a quorum steps down by itself');
  t.not((await cluster.leader()).id, leader.id);
});

test('A3.20: writes in flight when the leader crashes are retried and happen exactly once', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const [writer] = await cluster.followers();
  const count = { type: 'addBounded' as const, key: 'n', delta: 1, max: 1_000_000 };
  const outcomes: Promise<unknown>[] = [];
  for (let at = 0; at < 40; at++) {
    outcomes.push(writer!.replica.writes.propose([{ conditions: [], operations: [count] }, create(`k${at}`)], WAIT));
    await cluster.run(0.7);
    if (at === 20) cluster.crash(leader.id);
  }
  const results = await cluster.settle(Promise.all(outcomes));
  t.true(
    results.flat().every((result) => (result as { ok: boolean }).ok),
    'no create met itself',
  );
  t.is(writer!.replica.reads.local().counter('n'), 40);
  await cluster.start(leader.id);
  t.true(await cluster.converged());
});

test('a crash of all nodes loses nothing that was acknowledged', async (t) => {
  const cluster = await new Cluster({ seed: 5 }).up();
  for (let at = 0; at < 10; at++) {
    const { replica } = [...cluster.members.values()][at % 3]!;
    await cluster.settle(replica.writes.propose([put(`k${at}`)], WAIT));
  }
  const before = (await cluster.leader()).replica.store.revision;
  for (const id of ['n1', 'n2', 'n3']) cluster.crash(id);
  await cluster.up();
  for (const { replica } of cluster.members.values()) {
    const view = await cluster.settle(replica.reads.confirm({ type: 'linearizable' }, WAIT));
    t.is(view.revision, before);
    t.is(view.range(all).count, 10);
  }
  t.true(await cluster.converged());
});

for (const who of ['follower', 'leader'] as const) {
  test(`a ${who} that resumes isolated after a long pause does not consider its state fresh`, async (t) => {
    const cluster = await new Cluster().up();
    const { id, clock, replica } = who === 'leader' ? await cluster.leader() : (await cluster.followers())[0]!;
    await cluster.run(1000);
    clock.pause();
    await cluster.run(60_000);
    cluster.isolate(id);
    clock.resume();
    t.true(replica.reads.ageMs()! >= 59_000, `${replica.reads.ageMs()} ms`);
    await cluster.run(3000);
    t.true(replica.reads.ageMs()! >= 62_000, `${replica.reads.ageMs()} ms`);
    cluster.isolate(id, false);
    await cluster.until(() => replica.reads.ageMs()! < 300);
  });
}

test('without a leader, stale reads are served, and linearizable reads and writes fail at their deadline', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  await cluster.settle(leader.replica.writes.propose([put('a')], WAIT));
  const [lonely] = await cluster.followers();
  await cluster.converged();
  cluster.isolate(lonely!.id);
  await cluster.run(1000);
  t.truthy((await lonely!.replica.reads.confirm({ type: 'any' }, WAIT)).get('a'));
  const age = lonely!.replica.reads.ageMs()!;
  t.true(age >= 1000 && age < 2500, `confirmed ${age} ms ago`);
  t.true(leader.replica.reads.ageMs()! < 200);
  await t.throwsAsync(cluster.settle(lonely!.replica.reads.confirm({ type: 'linearizable' }, { deadlineMs: 300 })), {
    code: 'REPLICA_NO_LEADER',
  });
  await t.throwsAsync(cluster.settle(lonely!.replica.writes.propose([put('b')], { deadlineMs: 300 })), {
    code: 'REPLICA_NO_LEADER',
  });
  const late = lonely!.replica.writes.propose([put('c')], { deadlineMs: 5000 });
  await cluster.run(200);
  cluster.isolate(lonely!.id, false);
  t.like((await cluster.settle(late))[0], { ok: true });
  t.is(lonely!.replica.reads.local().get('b'), undefined);
});

test('a write reported as not proposed is not applied later together with the other writes of its batch', async (t) => {
  const cluster = await new Cluster().up();
  const [lonely] = await cluster.followers();
  await cluster.settle(lonely!.replica.writes.propose([put('before')], WAIT));
  cluster.isolate(lonely!.id);
  const early = lonely!.replica.writes.propose([put('early')], { deadlineMs: 300 });
  const late = lonely!.replica.writes.propose([put('late')], { deadlineMs: 5000 });
  await t.throwsAsync(cluster.settle(early), { code: 'REPLICA_NO_LEADER', message: /not proposed/ });
  cluster.isolate(lonely!.id, false);
  t.like((await cluster.settle(late))[0], { ok: true });
  t.true(await cluster.converged());
  t.is(lonely!.replica.reads.local().get('early'), undefined);
  t.truthy(lonely!.replica.reads.local().get('late'));
});

test('a follower that is behind the retained log gets a snapshot, and its watches continue', async (t) => {
  const cluster = await new Cluster({ settings: { snapshotEntries: 40, trailingEntries: 5 } }).up();
  const leader = await cluster.leader();
  const [slow] = await cluster.followers();
  await cluster.settle(leader.replica.writes.propose([put('a')], WAIT));
  await cluster.settle(slow!.replica.reads.confirm({ type: 'atLeast', revision: 1 }, WAIT));
  const watch = slow!.replica.reads
    .local()
    .watch({ from: '', to: '\uffff', afterRevision: 1, queueBytesMax: 1_000_000 });
  const revisions: number[] = [];
  const reading = (async () => {
    for (let events = await watch.next(); events !== undefined; events = await watch.next()) {
      revisions.push(...events.map(({ revision }) => revision));
    }
  })();
  cluster.isolate(slow!.id);
  // Waits until the follower counts as unreachable, because the log would otherwise be kept for it.
  await cluster.run(1000);
  for (let at = 0; at < 120; at++)
    await cluster.settle(leader.replica.writes.propose([put(`k${at % 7}`, 20_000)], WAIT));
  cluster.isolate(slow!.id, false);
  await cluster.until(() => slow!.replica.reads.local().revision === 121);
  t.true(slow!.log.lines.some(({ message }) => message === 'snapshot installed'));
  await cluster.settle(slow!.replica.writes.propose([put('last')], WAIT));
  await cluster.until(() => revisions.length === 121);
  t.deepEqual(
    revisions,
    Array.from({ length: 121 }, (_, at) => at + 2),
  );
  watch.cancel();
  await reading;
  t.true(await cluster.converged());
  cluster.crash(slow!.id);
  await cluster.start(slow!.id);
  t.true(await cluster.converged(), 'the installed snapshot is what a restart begins with');
});

test('history is compacted by the leader after its retention, on all nodes alike', async (t) => {
  const cluster = await new Cluster({ settings: { retainMs: 3000, compactionIntervalMs: 500 } }).up();
  const { replica } = await cluster.leader();
  for (let at = 0; at < 5; at++) {
    await cluster.settle(replica.writes.propose([put('a')], WAIT));
    await cluster.run(1000);
  }
  await cluster.until(() =>
    [...cluster.members.values()].every((one) => one.replica.reads.local().compactedRevision >= 2),
  );
  const { compactedRevision, revision } = replica.reads.local();
  t.true(compactedRevision < revision, 'what is younger stays');
  t.true(await cluster.converged());
});

test('a learner joins, catches up, is promoted, and is removed again', async (t) => {
  const cluster = await new Cluster({ settings: { snapshotEntries: 20, trailingEntries: 5 } }).up();
  const { replica } = await cluster.leader();
  for (let at = 0; at < 60; at++) await cluster.settle(replica.writes.propose([put(`k${at}`)], WAIT));
  await cluster.start('n4', { joins: true });
  await cluster.settle(replica.members.addLearner('n4', 'n4:1'));
  t.deepEqual(replica.members.status().learners, ['n4']);
  await cluster.settle(replica.members.promote('n4', { deadlineMs: 5000 }));
  t.deepEqual(replica.members.status().voters.toSorted(), ['n1', 'n2', 'n3', 'n4']);
  t.true(await cluster.converged());
  t.is(cluster.member('n4').replica.reads.local().range(all).count, 60);
  const [follower] = await cluster.followers();
  await t.throwsAsync(() => follower!.replica.members.remove('n4'), { code: 'REPLICA_NOT_LEADER' });
  await cluster.settle(replica.members.remove('n4'));
  t.false(replica.members.status().voters.includes('n4'));
});

test('a learner that is a few large entries behind does not count as caught up', async (t) => {
  const cluster = await new Cluster().up();
  const { replica } = await cluster.leader();
  await cluster.start('n4', { joins: true });
  await cluster.settle(replica.members.addLearner('n4', 'n4:1'));
  const caughtUp = (): boolean | undefined => replica.members.status().progress['n4']?.caughtUp;
  await cluster.until(() => caughtUp() === true);
  cluster.isolate('n4');
  for (let at = 0; at < 10; at += 1) await cluster.settle(replica.writes.propose([put(`small${at}`)], WAIT));
  t.true(caughtUp());
  for (let at = 0; at < 10; at += 1) await cluster.settle(replica.writes.propose([put(`large${at}`, 1_000_000)], WAIT));
  t.false(caughtUp());
  cluster.isolate('n4', false);
  await cluster.until(() => caughtUp() === true);
});

test('transferLeadership returns the new leader, and fails if the old leader merely lost its quorum', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const [heir, other] = await cluster.followers();
  t.is(await cluster.settle(leader.replica.members.transferLeadership(heir!.id)), heir!.id);
  t.is((await cluster.leader()).id, heir!.id);
  // Cuts the links silently, without closing them.
  for (const { id } of [leader, other!]) {
    cluster.network.cut.add(`${heir!.id}>${id}`);
    cluster.network.cut.add(`${id}>${heir!.id}`);
  }
  await t.throwsAsync(cluster.settle(heir!.replica.members.transferLeadership()), {
    code: 'REPLICA_TRANSFER_FAILED',
    message: /is no longer the leader, and no other leader was seen/,
  });
});

test('a stopping leader whose links to all other members have closed does not wait to transfer leadership', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  for (const { id } of await cluster.followers()) cluster.crash(id);
  const before = cluster.world.nowMs();
  await t.throwsAsync(cluster.settle(leader.replica.members.transferLeadership()), { code: 'REPLICA_NO_SUCCESSOR' });
  t.is(cluster.world.nowMs(), before);
});

test('a leader that stops cleanly transfers its leadership at once', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const before = cluster.world.nowMs();
  await cluster.settle(leader.replica.stop({ transfer: true }));
  cluster.crash(leader.id);
  const next = await cluster.leader();
  t.not(next.id, leader.id);
  t.true(cluster.world.nowMs() - before < 100, `took ${cluster.world.nowMs() - before} ms`);
  await t.throwsAsync(() => leader.replica.writes.propose([put('a')], WAIT), { code: 'REPLICA_STOPPED' });
});

test('after a clean stop the stored commit index covers every acknowledged write', async (t) => {
  const cluster = await new Cluster({ voters: ['n1'] }).up();
  const { replica } = await cluster.leader();
  for (const key of ['a', 'b', 'c']) await cluster.settle(replica.writes.propose([put(key)], WAIT));
  const { lastIndex } = replica.members.status();
  await cluster.settle(replica.stop({ transfer: true }));
  const { disk, log } = cluster.member('n1');
  const place = { disk, log, directory: 'raft', clusterId: 'c1', nodeId: 'n1' };
  const { hardState } = await cluster.settle(disk.list('raft').then((names) => recoverWal(place, names)));
  t.is(hardState.commitIndex, lastIndex);
});

test('A3.19: a leader whose disk hangs steps down, and a failed sync stops the replica permanently', async (t) => {
  const cluster = await new Cluster({ settings: { diskHangMs: 500 } }).up();
  const leader = await cluster.leader();
  leader.disk.faults.syncDelayMs = 100_000;
  void leader.replica.writes.propose([put('a')], WAIT).catch(() => undefined);
  await cluster.until(() => leader.replica.members.status().role !== 'leader', 3000);
  const next = await cluster.leader();
  t.not(next.id, leader.id);
  t.like((await cluster.settle(next.replica.writes.propose([put('b')], WAIT)))[0], { ok: true });

  const [victim] = (await cluster.followers()).filter(({ id }) => id !== leader.id);
  victim!.disk.faults.failSyncs = 1;
  await cluster.settle(next.replica.writes.propose([put('c')], { deadlineMs: 200 }).catch(() => undefined));
  await cluster.until(() => victim!.fatal !== undefined);
  t.is(victim!.fatal!.code, 'REPLICA_FAILED');
});

test('a leader with a full disk steps down, and catches up once there is space again', async (t) => {
  const cluster = await new Cluster({ settings: { diskHangMs: 500, snapshotEntries: 1_000_000 } }).up();
  const leader = await cluster.leader();
  const [writer] = await cluster.followers();
  // The writes below are large enough to need new log segments, and so more disk space.
  leader.disk.faults.full = true;
  const writes = Array.from({ length: 40 }, (_, at) =>
    writer!.replica.writes.propose([put(`k${at}`, 150_000)], { deadlineMs: 20_000 }),
  );
  const results = await cluster.settle(Promise.all(writes));
  t.true(results.flat().every(({ ok }) => ok));
  await cluster.run(1000);
  leader.disk.faults.full = false;
  await cluster.run(2000);
  t.true(await cluster.converged());
  t.is(leader.fatal, undefined);
  const told = leader.log.lines.filter(({ level }) => level === 'error').map((line) => JSON.stringify(line));
  t.regex(told.join('\n'), /stepping down as leader.*DISK_FULL/);
  t.notRegex(told.join('\n'), /hangs/i, 'one cause is told');
});

test('a member with a full disk raises DISK_FULL, and rejects reads and writes at once so that clients go elsewhere', async (t) => {
  const cluster = await new Cluster({ settings: { diskHangMs: 500, snapshotEntries: 1_000_000 } }).up();
  const leader = await cluster.leader();
  const [full] = await cluster.followers();
  const { disk, replica } = full!;
  disk.faults.full = true;
  for (let at = 0; at < 40; at++) await cluster.settle(leader.replica.writes.propose([put(`k${at}`, 150_000)], WAIT));
  await cluster.run(1000);
  t.regex(replica.members.status().stalled ?? '', /^DISK_FULL: the log has found no space for \d+ s/);
  t.deepEqual(replica.members.status().alarms, [replica.members.status().stalled]);
  const began = cluster.world.nowMs();
  await t.throwsAsync(() => replica.writes.propose([put('x')], WAIT), {
    code: 'REPLICA_NOT_READY',
    message: /not proposed: DISK_FULL.*; ask another node/,
  });
  await t.throwsAsync(() => replica.reads.confirm({ type: 'linearizable' }, WAIT), { code: 'REPLICA_NOT_READY' });
  t.is(cluster.world.nowMs(), began, 'nobody waits for it');
  t.truthy(await replica.reads.confirm({ type: 'any' }, WAIT), 'what it has can be read');
  disk.faults.full = false;
  await cluster.run(2000);
  t.deepEqual(replica.members.status().alarms, []);
  t.like((await cluster.settle(replica.writes.propose([put('x')], WAIT)))[0], { ok: true });
  t.true(await cluster.converged());
});

test('a large state stretches the election timeout on every member', async (t) => {
  const cluster = await new Cluster({ settings: { electionMs: 250 } }).up();
  const { replica } = await cluster.leader();
  for (let thousand = 0; thousand < 12; thousand += 1) {
    const operations = Array.from({ length: 1000 }, (_, at) => put(`k${thousand}-${at}`));
    await cluster.settle(replica.writes.propose(operations, WAIT));
  }
  await cluster.run(1000);
  for (const member of cluster.members.values()) t.is(member.replica.members.status().electionMs, 360);
});

test('long round trips to a majority stretch the election timeout within its bound, but one distant member does not', async (t) => {
  const cluster = await new Cluster({ settings: { electionMs: 250 } }).up();
  const leader = await cluster.leader();
  const electionMs = (): number => leader.replica.members.status().electionMs;
  const [near, far] = await cluster.followers();
  leader.net.rtts.set(far!.id, 90);
  leader.net.rtts.set(near!.id, 1);
  await cluster.run(1000);
  t.is(electionMs(), 250);
  leader.net.rtts.set(near!.id, 60);
  await cluster.run(1000);
  t.is(electionMs(), 600);
  leader.net.rtts.set(near!.id, 5000);
  leader.net.rtts.set(far!.id, 5000);
  await cluster.run(1000);
  t.is(electionMs(), 1000, 'four times what is configured at the most');
  leader.net.rtts.clear();
  await cluster.run(1000);
  t.is(electionMs(), 250);
});
