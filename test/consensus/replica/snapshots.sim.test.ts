/**
 * Checks that a snapshot transfer to a member resumes where it was interrupted, respects its rate limit, and is
 * installed only when complete.
 */
import test from 'ava';
import type { ReplicaSettings } from '#src/consensus/replica/replica.ts';
import { Cluster, put, type Member } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };
/**
 * The number of values in the state. They are few and large, because the number of writes dominates the test's run
 * time.
 */
const VALUES = 26;
const VALUE_BYTES = 100_000;
const SETTINGS: Partial<ReplicaSettings> = {
  snapshotEntries: 20,
  trailingEntries: 5,
  snapshotBytesPerSecond: 800_000,
};

/** Creates a cluster with a follower that has missed more than two megabytes of state and has just reconnected. */
async function behind(
  settings: Partial<ReplicaSettings> = SETTINGS,
): Promise<{ cluster: Cluster; leader: Member; slow: Member }> {
  const cluster = await new Cluster({ settings }).up();
  const leader = await cluster.leader();
  const [slow] = await cluster.followers();
  cluster.isolate(slow!.id);
  // Waits until the follower counts as unreachable, because the log would otherwise be kept for it.
  await cluster.run(1000);
  for (let at = 0; at < VALUES; at += 1)
    await cluster.settle(leader.replica.writes.propose([put(`k${at}`, VALUE_BYTES)], WAIT));
  await cluster.run(2000);
  cluster.isolate(slow!.id, false);
  return { cluster, leader, slow: slow! };
}

/** Returns the path and size of the partial snapshot file that a member is receiving. */
async function receipt(cluster: Cluster, { disk }: Member): Promise<{ path: string; bytes: number } | undefined> {
  const name = (await cluster.settle(disk.list('raft'))).find((one) => one.startsWith('partial-'));
  if (name === undefined) return undefined;
  const file = await cluster.settle(disk.open(`raft/${name}`));
  return { path: file.path, bytes: await cluster.settle(file.size()) };
}

async function received(cluster: Cluster, member: Member, bytes: number): Promise<string> {
  for (;;) {
    const found = await receipt(cluster, member);
    if (found !== undefined && found.bytes > bytes) return found.path;
    await cluster.run(50);
  }
}

const wentOn = (member: Member): { offset: number; bytes: number } | undefined =>
  member.log.lines.find(({ message }) => message === 'resuming an interrupted snapshot transfer')?.fields as never;

test('a snapshot transfer resumes from the received bytes after the receiver is killed and restarted', async (t) => {
  const { cluster, slow } = await behind();
  await received(cluster, slow, 600_000);
  cluster.crash(slow.id, 'process');
  const back = await cluster.start(slow.id);
  await cluster.until(() => back.replica.reads.local().get(`k${VALUES - 1}`) !== undefined, 20_000);
  const { offset: at = 0, bytes = 0 } = wentOn(back) ?? {};
  t.true(at >= 500_000 && at < bytes, `${at} of ${bytes}`);
  t.true(cluster.marks.has('replica: snapshot goes on where it was cut off'));
  t.is(await receipt(cluster, back), undefined, 'the file of the receipt has become the snapshot');
  t.true(await cluster.converged());
});

test('a snapshot transfer resumes from the received bytes after its link is cut', async (t) => {
  const { cluster, leader, slow } = await behind();
  await received(cluster, slow, 600_000);
  cluster.isolate(slow.id);
  cluster.network.disconnect(slow.id, leader.id);
  await cluster.run(3000);
  cluster.isolate(slow.id, false);
  await cluster.until(() => slow.replica.reads.local().get(`k${VALUES - 1}`) !== undefined, 30_000);
  t.true((wentOn(slow)?.offset ?? 0) >= 500_000);
  t.true(await cluster.converged());
});

test("a leader that becomes unresponsive during a snapshot transfer does not block the next leader's transfer", async (t) => {
  const { cluster, leader, slow } = await behind();
  await received(cluster, slow, 300_000);
  // Cuts the links silently, without closing them.
  for (const other of ['n1', 'n2', 'n3'].filter((id) => id !== leader.id))
    for (const way of [`${leader.id}>${other}`, `${other}>${leader.id}`]) cluster.network.cut.add(way);
  await cluster.until(() => slow.replica.reads.local().get(`k${VALUES - 1}`) !== undefined, 9000);
  t.true(cluster.marks.has('replica: snapshot of an older leader given up for a newer one'));
  cluster.network.cut.clear();
  t.true(await cluster.converged());
});

test('a stalled snapshot stream is abandoned, and the same leader resumes the transfer', async (t) => {
  const { cluster, leader, slow } = await behind();
  await received(cluster, slow, 300_000);
  // Only the streams stall, so the leader keeps its leadership.
  cluster.network.silenceStreams(leader.id, slow.id);
  await cluster.until(() => slow.replica.reads.local().get(`k${VALUES - 1}`) !== undefined, 30_000);
  t.is((await cluster.leader()).id, leader.id);
  t.true(wentOn(slow) !== undefined);
});

test('corrupted bytes in a partial snapshot file are requested again', async (t) => {
  const { cluster, slow } = await behind();
  const path = await received(cluster, slow, 600_000);
  cluster.crash(slow.id, 'process');
  slow.disk.flipBit(path, 100_000, 3);
  const back = await cluster.start(slow.id);
  await cluster.until(() => back.replica.reads.local().get(`k${VALUES - 1}`) !== undefined, 20_000);
  t.true((wentOn(back)?.offset ?? 0) <= 100_000);
  t.true(await cluster.converged());
});

test('a leader limits a snapshot transfer to snapshotBytesPerSecond', async (t) => {
  const durationAt = async (snapshotBytesPerSecond: number): Promise<number> => {
    const { cluster, slow } = await behind({ ...SETTINGS, snapshotBytesPerSecond });
    const startedMs = cluster.world.nowMs();
    await cluster.until(() => slow.replica.reads.local().get(`k${VALUES - 1}`) !== undefined, 60_000);
    return cluster.world.nowMs() - startedMs;
  };
  const slow = await durationAt(200_000);
  const quick = await durationAt(20_000_000);
  const wholeMs = ((VALUES * VALUE_BYTES) / 200_000) * 1000;
  t.true(slow > wholeMs * 0.6, `${slow} ms at 200 kB/s`);
  t.true(quick < 3000, `${quick} ms at 20 MB/s`);
});

/** Sends small writes one after the other, until the returned function is called. */
function writing(cluster: Cluster, { replica }: Member): () => void {
  let writes = 0;
  let stopped = false;
  const write = (): void => {
    if (stopped) return;
    writes += 1;
    replica.writes.propose([put(`w${writes % 50}`, 50)], WAIT).catch(() => undefined);
    cluster.world.after(25, write);
  };
  write();
  return () => void (stopped = true);
}

test('a lagging member catches up with a single snapshot, even while the leader takes a new one every second', async (t) => {
  const { cluster, leader, slow } = await behind();
  const stop = writing(cluster, leader);
  const saved = (): number => leader.log.lines.filter(({ message }) => message === 'snapshot saved').length;
  const before = saved();
  const { log } = leader.replica.raft;
  await cluster.until(() => slow.replica.raft.log.lastIndex > log.lastIndex - 20, 30_000);
  t.true(saved() >= before + 2, `${saved() - before} snapshots were taken meanwhile`);
  t.is(slow.log.lines.filter(({ message }) => message === 'snapshot installed').length, 1);
  await cluster.run(1000);
  t.true(log.lastIndex - log.firstIndex < 300, 'then the log is short again');
  stop();
  t.true(await cluster.converged());
});

test('the log that a leader keeps for a member receiving a snapshot is limited to laggingBytes', async (t) => {
  const { cluster, leader, slow } = await behind({ ...SETTINGS, laggingBytes: 3000 });
  const stop = writing(cluster, leader);
  await received(cluster, slow, 100_000);
  await cluster.run(1500);
  const { bytes } = leader.replica.raft.log;
  t.true(bytes > 2000 && bytes < 4000, `${bytes} bytes`);
  stop();
  t.true(await cluster.converged());
});

test('a log write that waits for disk space is dropped when an installed snapshot supersedes it', async (t) => {
  const settings = { snapshotEntries: 130, trailingEntries: 5, retainMs: 500, compactionIntervalMs: 200 };
  const cluster = await new Cluster({ settings }).up();
  const leader = await cluster.leader();
  const [slow] = await cluster.followers();
  const write = async (times: number, bytes: number): Promise<void> => {
    for (let at = 0; at < times; at += 1) await cluster.settle(leader.replica.writes.propose([put('k', bytes)], WAIT));
  };
  await cluster.run(500);
  // This space is enough for a small snapshot, but not for a log segment.
  slow!.disk.faults.spaceBytes = 300_000;
  await write(115, VALUE_BYTES);
  t.true(
    slow!.log.lines.some(({ message }) => message === 'the disk is full; nothing is written until there is space'),
  );
  cluster.isolate(slow!.id);
  // The history of the big values is compacted before the snapshot.
  await cluster.run(4000);
  await write(60, 100);
  await cluster.run(2000);
  slow!.disk.faults.spaceBytes = 300_000;
  cluster.isolate(slow!.id, false);
  await cluster.until(() => slow!.log.lines.some(({ message }) => message === 'snapshot installed'));
  await cluster.run(3000);
  t.is(slow!.fatal, undefined);
  t.true(cluster.marks.has('replica: waiting write overtaken'), 'the situation was met');
  slow!.disk.faults.spaceBytes = Number.POSITIVE_INFINITY;
  t.true(await cluster.converged());
  cluster.crash(slow!.id);
  await cluster.start(slow!.id);
  t.true(await cluster.converged(), 'and what is on the disk is whole');
});

test('a leader whose snapshot file is damaged takes a new snapshot for the member that needs it', async (t) => {
  const { cluster, leader, slow } = await behind();
  const name = (await cluster.settle(leader.disk.list('raft'))).find((one) => /^snapshot-\d+-\d+$/.test(one)) ?? '';
  for (const at of [1_000_000, 1_500_000]) leader.disk.flipBit(`raft/${name}`, at);
  await cluster.until(() => slow.replica.reads.local().get(`k${VALUES - 1}`) !== undefined, 30_000);
  t.true(leader.log.lines.some(({ fields }) => /is damaged at offset/.test(JSON.stringify(fields))));
  t.is((await cluster.leader()).id, leader.id);
  t.true(await cluster.converged());
});

test('a leader without space for the snapshot that a member needs raises DISK_FULL, and sends it once there is space', async (t) => {
  const { cluster, leader, slow } = await behind({ ...SETTINGS, snapshotBytesPerSecond: 80_000_000 });
  // Damages the existing snapshot, so that the leader has to save a new one.
  const name = (await cluster.settle(leader.disk.list('raft'))).find((one) => /^snapshot-\d+-\d+$/.test(one)) ?? '';
  for (const at of [1_000_000, 1_500_000]) leader.disk.flipBit(`raft/${name}`, at);
  leader.disk.faults.full = true;
  const alarms = (): string[] => leader.replica.members.status().alarms;
  await cluster.until(() => alarms().length > 0, 20_000);
  t.regex(alarms().join(), new RegExp(`^DISK_FULL: there is no room here .* ${slow.id} cannot follow; free some, and`));
  await cluster.run(3000);
  t.is(alarms().length, 1, 'for as long as it is so');
  t.is((await cluster.leader()).id, leader.id);
  cluster.isolate(slow.id);
  await cluster.run(3000);
  t.deepEqual(alarms(), [], 'who is away waits for more than that');
  cluster.isolate(slow.id, false);
  leader.disk.faults.full = false;
  await cluster.until(() => slow.replica.reads.local().get(`k${VALUES - 1}`) !== undefined, 30_000);
  t.deepEqual(alarms(), []);
  t.true(await cluster.converged());
});

test("a member without space for the leader's snapshot raises DISK_FULL, rejects requests, and resumes once there is space", async (t) => {
  const { cluster, leader, slow } = await behind({ ...SETTINGS, snapshotBytesPerSecond: 80_000_000 });
  slow.disk.faults.full = true;
  await cluster.until(() => slow.replica.members.status().stalled !== undefined);
  const { alarms, role } = slow.replica.members.status();
  t.regex(
    alarms.join(),
    /^DISK_FULL: there is no room for the leader's snapshot of \d+ MB.* free some, and it resumes/,
  );
  t.is(role, 'follower');
  await t.throwsAsync(cluster.settle(slow.replica.reads.confirm({ type: 'linearizable' }, WAIT)), {
    code: 'REPLICA_NOT_READY',
    message: /no room .*; ask another node/,
  });
  await t.throwsAsync(cluster.settle(slow.replica.writes.propose([put('a')], WAIT)), { code: 'REPLICA_NOT_READY' });
  t.is(
    (await cluster.settle(slow.replica.reads.confirm({ type: 'any' }, WAIT))).revision,
    slow.replica.members.status().revision,
  );
  slow.disk.faults.full = false;
  await cluster.until(() => slow.replica.reads.local().get(`k${VALUES - 1}`) !== undefined, 20_000);
  t.deepEqual(slow.replica.members.status().alarms, []);
  await cluster.settle(slow.replica.writes.propose([put('a')], WAIT));
  t.true(leader.replica.members.status().progress[slow.id]?.caughtUp);
});

test('a replica that stops abandons the snapshot that it is saving', async (t) => {
  const cluster = await new Cluster({ settings: SETTINGS }).up();
  const leader = await cluster.leader();
  const saved = async (): Promise<string[]> =>
    (await cluster.settle(leader.disk.list('raft'))).filter((name) => name.startsWith('snapshot-'));
  for (let at = 0; at < VALUES && (await saved()).length === 0; at += 1)
    await cluster.settle(leader.replica.writes.propose([put(`k${at}`, VALUE_BYTES)], WAIT));
  t.regex((await saved()).join(), /^[^,]*\.tmp$/, 'it is being saved');
  await cluster.settle(leader.replica.stop({ transfer: false }));
  await cluster.run(1000);
  t.deepEqual(await saved(), []);
});
