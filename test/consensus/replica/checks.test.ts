import test from 'ava';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import type { KontikiError } from '#src/base/errors.ts';
import { writeWalMarker } from '#src/consensus/wal/marker-files.ts';
import { STATE_RESYNC_RPC } from '#src/consensus/replica/state/refill.ts';
import { Cluster, put } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };
const SETTINGS = { checkMs: 1000, deepCheckMs: 2000 };

async function ready(options: { voters?: string[]; mutations?: ReplicaPlantedBug[] } = {}): Promise<Cluster> {
  const cluster = await new Cluster({ settings: SETTINGS, ...options }).up();
  await cluster.until(() => [...cluster.members.values()].every(({ replica }) => replica.store.commandVersion >= 2));
  return cluster;
}

/** Writes through any member for `ms`, so that the members have new state to compare. */
async function busy(cluster: Cluster, ms: number): Promise<void> {
  keepBusy(cluster, ms);
  await cluster.run(ms);
}

/** Writes a key that is never written again. */
async function quiet(cluster: Cluster): Promise<void> {
  await cluster.settle(cluster.member('n1').replica.writes.propose([put('still')], WAIT));
  await cluster.run(100);
}

function keepBusy(cluster: Cluster, ms: number): void {
  const end = cluster.world.nowMs() + ms;
  let wrote = 0;
  const write = (): void => {
    if (cluster.world.nowMs() >= end) return;
    cluster.world.after(100, write);
    const [member] = cluster.members.values();
    member!.replica.writes.propose([put(`k${wrote++ % 4}`)], WAIT).catch(() => undefined);
  };
  write();
}

const alarms = (cluster: Cluster): string[] =>
  [...cluster.members.values()].flatMap(({ replica }) => replica.members.status().alarms);

test('a diverged member keeps a copy of its old log even after an earlier repair, but keeps nothing if the disk lacks space', async (t) => {
  for (const spaceBytes of [Infinity, 100_000]) {
    const cluster = await ready();
    await quiet(cluster);
    const [odd] = await cluster.followers();
    if (odd === undefined) return t.fail('there are two');
    await cluster.settle(odd.disk.makeDirectory('raft/damaged'));
    odd.disk.faults.spaceBytes = spaceBytes;
    odd.replica.store.corrupt('still');
    keepBusy(cluster, 8000);
    await cluster.until(() => cluster.marks.has('replica: diverged state refilled'));
    const kept = await cluster.settle(odd.disk.list('raft.diverged'));
    t.is(
      kept.some((name) => name.startsWith('segment-')),
      spaceBytes === Infinity,
      kept.join(' '),
    );
    t.is(kept.length > 0, spaceBytes === Infinity);
  }
  return undefined;
});

test('members with equal states raise no alarm, and an idle cluster writes no checkpoints', async (t) => {
  const cluster = await ready();
  await busy(cluster, 5000);
  t.true(cluster.marks.get('replica: states compared')! >= 3);
  t.deepEqual(alarms(cluster), []);
  await cluster.run(3000);
  const { lastIndex } = cluster.member('n1').replica.members.status();
  await cluster.run(10_000);
  t.is(cluster.member('n1').replica.members.status().lastIndex, lastIndex);
});

for (const who of ['follower', 'leader'] as const) {
  test(`a corrupted byte in the ${who}'s memory is detected and raises STATE_DIVERGED, and the state is replaced`, async (t) => {
    const cluster = await ready();
    await quiet(cluster);
    const leader = await cluster.leader();
    const odd = who === 'leader' ? leader : (await cluster.followers())[0]!;
    odd.replica.store.corrupt('still');
    t.false(await cluster.converged(), 'and the running hash alone would not see it');
    const seen = new Set<string>();
    let refused = false;
    keepBusy(cluster, 8000);
    await cluster.until(() => {
      for (const alarm of alarms(cluster)) seen.add(alarm.split(' ')[0]!);
      if (odd.replica.members.status().diverged) refused = true;
      return cluster.marks.has('replica: diverged state refilled');
    });
    t.deepEqual([...seen], ['STATE_DIVERGED:']);
    t.true(refused);
    t.true(odd.log.lines.some(({ level, message }) => level === 'error' && message.startsWith('STATE_DIVERGED')));
    t.true((await cluster.settle(odd.disk.list('raft.diverged'))).length > 0, 'log and snapshot are kept aside');
    t.is(cluster.marks.has('replica: diverged leader hands over'), who === 'leader');
    t.true(await cluster.converged());
    await busy(cluster, 5000);
    t.deepEqual(alarms(cluster), [], 'the alarm goes when all agree again');
    cluster.crash(odd.id);
    await cluster.start(odd.id);
    await quiet(cluster);
    t.true(await cluster.converged(), 'what it has on disk is sound too');
  });
}

test('a diverged member serves no reads while its state is replaced, and its watches fail with STORE_COMPACTED', async (t) => {
  const cluster = await ready();
  await quiet(cluster);
  const [odd] = await cluster.followers();
  const { store } = odd!.replica;
  const watch = store.watch({ from: 'still', to: 'stilm', afterRevision: store.revision, queueBytesMax: 1024 });
  const watched = watch.next().catch((error: KontikiError) => error.code);
  store.corrupt('still');
  keepBusy(cluster, 8000);
  await cluster.until(() => odd!.replica.members.status().diverged);
  await t.throwsAsync(() => odd!.replica.reads.confirm({ type: 'any' }, WAIT), {
    code: 'REPLICA_NOT_READY',
    message: /STATE_DIVERGED/,
  });
  await cluster.until(() => !odd!.replica.members.status().diverged);
  await cluster.settle(odd!.replica.reads.confirm({ type: 'linearizable' }, WAIT));
  t.is(await cluster.settle(watched), 'STORE_COMPACTED');
});

test('a diverged leader refuses to send its state to another member', async (t) => {
  const cluster = await ready();
  await quiet(cluster);
  const leader = await cluster.leader();
  const [other] = await cluster.followers();
  leader.replica.store.corrupt('still');
  keepBusy(cluster, 8000);
  await cluster.until(() => leader.replica.members.status().diverged);
  t.is(leader.replica.members.status().role, 'leader', 'it has not handed over yet');
  const stream = await other!.net.openStream(leader.id, STATE_RESYNC_RPC, { atLeast: 0 });
  await t.throwsAsync(cluster.settle(stream.read()), { message: /replacing its own state/ });
});

test('a diverged member remembers its divergence across a restart, until a snapshot of the replaced state is saved', async (t) => {
  const settings = { ...SETTINGS, snapshotEntries: 20 };
  const cluster = await new Cluster({ settings }).up();
  await cluster.until(() => [...cluster.members.values()].every(({ replica }) => replica.store.commandVersion >= 2));
  await quiet(cluster);
  const [id = '', other = ''] = (await cluster.followers()).map((member) => member.id);
  const isDiverged = (): boolean => cluster.member(id).replica.members.status().diverged;
  const still = (at: string): string => String(cluster.member(at).replica.store.get('still')?.bytes);
  // Corrupts the value as a computation bug would: its checksum still matches, and it gets into the snapshots.
  cluster.member(id).replica.store.corrupt('still', { sealed: true });
  keepBusy(cluster, 60_000);
  await cluster.until(isDiverged);
  await cluster.until(() => cluster.member(id).log.lines.some(({ message }) => message.includes('for diagnosis')));
  cluster.crash(id);
  cluster.isolate(id);
  await cluster.start(id);
  t.not(still(id), still(other), 'it has read the snapshot of the diverged state');
  t.true(isDiverged());
  await t.throwsAsync(cluster.member(id).replica.reads.confirm({ type: 'any' }, WAIT), { message: /STATE_DIVERGED/ });

  cluster.isolate(id, false);
  cluster.marks.clear();
  await cluster.until(() => cluster.marks.has('replica: diverged state refilled'));
  t.is(still(id), still(other));
  cluster.crash(id);
  await cluster.start(id);
  t.true(isDiverged(), 'its snapshot is still the old one');

  await cluster.until(() => !isDiverged());
  const { disk } = cluster.member(id);
  while (await cluster.settle(disk.exists('raft/diverged.json'))) await cluster.run(100);
  cluster.crash(id);
  await cluster.start(id);
  t.false(isDiverged());
  t.is(still(id), still(other));
});

test('a repaired member that becomes leader does not send the snapshot that it took of its diverged state', async (t) => {
  const settings = { checkMs: 1e9, checkEntries: 1e9, snapshotEntries: 20, trailingEntries: 1 };
  const cluster = await new Cluster({ settings }).up();
  await quiet(cluster);
  const leader = await cluster.leader();
  const [odd = '', away = ''] = (await cluster.followers()).map(({ id }) => id);
  cluster.crash(away);
  cluster.member(odd).replica.store.corrupt('still', { sealed: true });
  for (let i = 0; i < 50; i += 1) await cluster.settle(leader.replica.writes.propose([put(`k${i}`)], WAIT));
  await cluster.run(500);
  // Marks the member as diverged directly, because the real comparison would need a third running member.
  await cluster.settle(writeWalMarker(cluster.member(odd).disk, 'raft/diverged.json', { why: 'been planted' }));
  cluster.crash(odd);
  await cluster.start(odd);
  await cluster.until(() => cluster.marks.has('replica: diverged state refilled'));
  // The member that was down can reach only the next leader, and needs a snapshot.
  for (const way of [`${leader.id}>${away}`, `${away}>${leader.id}`]) cluster.network.cut.add(way);
  await cluster.start(away);
  await cluster.settle(leader.replica.members.transferLeadership(odd));
  await cluster.until(() => cluster.member(away).replica.store.get('k49') !== undefined);
  const still = (id: string): string => String(cluster.member(id).replica.store.get('still')?.bytes);
  t.is(still(away), still(leader.id));
});

test('a leader finds memory corruption by checksum while taking a snapshot, neither saves nor sends it, and is repaired', async (t) => {
  // State comparison is turned off, so only the snapshot verifies the bytes.
  const settings = { checkMs: 1e9, checkEntries: 1e9, snapshotEntries: 50, trailingEntries: 5 };
  const cluster = await new Cluster({ settings }).up();
  await quiet(cluster);
  const leader = await cluster.leader();
  const [away] = await cluster.followers();
  cluster.crash(away!.id);
  leader.replica.store.corrupt('still');
  keepBusy(cluster, 20_000);
  await cluster.until(() => cluster.marks.has('replica: state found rotten by its checksums'));
  t.true(leader.log.lines.some(({ message }) => message.includes('lost a byte: the value of still of revision')));
  await cluster.until(() => cluster.marks.has('replica: diverged state refilled'));
  await cluster.start(away!.id);
  await busy(cluster, 5000);
  t.true(await cluster.converged(), 'whoever installed a snapshot has sound bytes');
  t.deepEqual(alarms(cluster), []);
});

test("of two voters, the voter with a corrupted byte detects the corruption and copies the healthy voter's state", async (t) => {
  const cluster = await ready({ voters: ['n1', 'n2'] });
  await quiet(cluster);
  cluster.member('n1').replica.store.corrupt('still');
  await busy(cluster, 4000);
  t.true(cluster.marks.has('replica: diverged state refilled'));
  t.true(await cluster.converged());
});

test('the tombstone of a corrupted value also fails the checksum check', async (t) => {
  const cluster = await ready({ voters: ['n1', 'n2'] });
  await quiet(cluster);
  cluster.member('n1').replica.store.corrupt('still');
  await cluster.settle(
    cluster
      .member('n2')
      .replica.writes.propose([{ conditions: [], operations: [{ type: 'delete', key: 'still' }] }], WAIT),
  );
  await busy(cluster, 4000);
  t.true(cluster.marks.has('replica: state found rotten by its checksums'));
  t.true(await cluster.converged());
});

test('a single node with a corrupted byte in memory stops before saving it, and restarts from its intact disk', async (t) => {
  const cluster = await new Cluster({ voters: ['n1'], settings: { snapshotEntries: 50 } }).up();
  await quiet(cluster);
  cluster.member('n1').replica.store.corrupt('still');
  keepBusy(cluster, 20_000);
  await cluster.until(() => cluster.member('n1').fatal !== undefined);
  t.regex(cluster.member('n1').fatal!.message, /the value of still .* start this node again/);
  cluster.crash('n1');
  await cluster.start('n1');
  await busy(cluster, 3000);
  t.is(cluster.member('n1').fatal, undefined);
  t.true(cluster.member('n1').log.lines.some(({ message }) => message === 'snapshot saved'));
});

test('when states differ and no majority agrees, an alarm is raised and no state is discarded', async (t) => {
  const cluster = await ready({ voters: ['n1', 'n2'], mutations: ['non-deterministic-apply'] });
  await quiet(cluster);
  // Each member's checksums match what it applied, so they cannot show which member is wrong.
  cluster.member('n2').replica.store.get('still');
  await busy(cluster, 4000);
  t.regex(alarms(cluster).join(), /no majority agrees/);
  t.false(cluster.marks.has('replica: diverged state refilled'));
  t.false(await cluster.converged());
});

test('A3.21: the state comparison detects the planted bug non-deterministic-apply', async (t) => {
  const cluster = await ready({ mutations: ['non-deterministic-apply'] });
  await quiet(cluster);
  cluster.member('n2').replica.store.get('still');
  await busy(cluster, 2500);
  t.true(cluster.marks.has('replica: states differ'));
});
