/** Tests of the writer of a volume and its copies, run step by step on fake disks that respond immediately. */
import test from 'ava';

import { UNSYNCED_REGIONS_MAX } from '#src/volumes/replication/backlog.ts';
import { VolumeCopyProtocol } from '#src/volumes/replication/copy.ts';
import { FILL_REST_MS } from '#src/volumes/replication/fill-pace.ts';
import {
  VOLUME_BLOCK_BYTES,
  VOLUME_COPY_UNRESPONSIVE_MS,
  VOLUME_REGION_BYTES,
  VOLUME_WRITER_LEASE_MS,
  VOLUME_WRITER_TICK_MS,
} from '#src/volumes/replication/messages.ts';
import type { WriterVolumeRecord } from '#src/volumes/replication/writer.ts';
import { REGIONS, Volume } from './volume.ts';

test('a write reaches all volume copies, and its buffer is passed along without being duplicated', (t) => {
  const volume = new Volume('a', 'b');
  t.is(volume.open('a'), 0);
  t.deepEqual(volume.ask('write', 4096, [1, 2, 3]), { request: 1 });
  const written = ['a', 'b'].map((node) => volume.disks.get(node)!.work.find(({ type }) => type === 'write'));
  t.is((written[0] as { data: Uint8Array }).data, (written[1] as { data: Uint8Array }).data);
  t.deepEqual([...volume.ask('read', 4097, 2)!.data!], [2, 3]);
  t.is(volume.disks.get('b')!.work.filter(({ type }) => type === 'read').length, 0, 'the local copy answers');
});

test('a write may be buffered on the link to a volume copy, but is sent as soon as another request waits for it', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  volume.ask('write', 4096, [1]);
  const sent = (ask: () => void): string[] => {
    ask();
    const { messages } = volume.writer.take();
    return messages.flatMap(({ to, message }) =>
      to === 'b' ? [`${message.type}${'mayWait' in message ? ' that may wait' : ''}`] : [],
    );
  };
  t.deepEqual(
    sent(() => volume.writer.write(101, 4096, Uint8Array.of(2), volume.nowMs)),
    ['write that may wait'],
  );
  // The read must wait for the write, so the link sends everything that it has buffered.
  t.deepEqual(
    sent(() => volume.writer.read(103, 4096, 1, volume.nowMs)),
    ['beat'],
  );
  t.deepEqual(
    sent(() => volume.writer.write(105, 4096, Uint8Array.of(3), volume.nowMs)),
    [],
  );
});

test('flushes wait for an unresponsive volume copy until the volume record marks it as behind, and the copy later catches up', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  for (let region = 0; region < REGIONS; region += 1) volume.ask('write', region * VOLUME_REGION_BYTES, [1]);
  volume.pass(20_000);
  volume.down.add('b');
  t.truthy(volume.ask('write', 5, [7]));
  t.is(volume.ask('flush'), undefined);
  t.is(volume.ask('read', 5, 1), undefined, 'nor is it read before all have it');
  volume.pass(VOLUME_COPY_UNRESPONSIVE_MS - VOLUME_WRITER_TICK_MS);
  t.is(volume.states(), 'a whole, b whole');
  volume.pass(3 * VOLUME_WRITER_TICK_MS);
  t.is(volume.states(), 'a whole, b behind');
  t.truthy(volume.answers.get(REGIONS + 2));
  t.deepEqual([...volume.answers.get(REGIONS + 3)!.data!], [7]);

  volume.down.delete('b');
  const disk = volume.disks.get('b')!;
  disk.work = [];
  volume.writer.linked('b', volume.nowMs);
  volume.pass(2000);
  t.is(volume.states(), 'a whole, b whole');
  t.deepEqual(
    disk.work.flatMap((work) => (work.type === 'write' ? [[work.at, work.data.length]] : [])),
    [[0, VOLUME_BLOCK_BYTES]],
  );
  t.is(Buffer.compare(disk.data, volume.disks.get('a')!.data), 0);
});

test('a write that an in-sync copy takes only at a second attempt is synced there before a flush is answered', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  volume.ask('write', 0, [1]);
  volume.pass(20_000);
  volume.isClusterAway = true;
  const disk = volume.disks.get('b')!;
  disk.refuse = ({ type }) => (type === 'write' ? 'full' : undefined);
  t.truthy(volume.ask('write', 0, [2]));
  t.is(volume.ask('flush'), undefined);
  disk.refuse = () => undefined;
  disk.work = [];
  let workAtAnswer: string[] = [];
  volume.beforeAnswer = () => (workAtAnswer = disk.work.map(({ type }) => type));
  volume.pass(60_000, () => volume.answers.has(3));
  t.deepEqual([volume.answers.get(3), volume.states()], [{ request: 3 }, 'a whole, b whole']);
  t.regex(workAtAnswer.join(), /\bwrite,.*sync/);
});

test('a flush that one copy has missed is acknowledged only when the disks show which copy is newer', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  volume.ask('write', 5, [1]);
  volume.pass(20_000);
  volume.down.add('b');
  volume.ask('write', 5, [2]);
  t.is(volume.ask('flush'), undefined);
  const a = volume.disks.get('a')!;
  const b = volume.disks.get('b')!;
  let isNewerAtAnswer = false;
  volume.beforeAnswer = () => (isNewerAtAnswer = a.head!.syncedMark > b.head!.syncedMark);
  volume.pass(2 * VOLUME_COPY_UNRESPONSIVE_MS);
  t.deepEqual(volume.answers.get(3), { request: 3 });
  t.true(isNewerAtAnswer);
});

test("a cleanly closed volume is taken over at once, and an open one only after its writer's lease has expired", (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  volume.ask('write', 0, [1]);
  volume.writer.close(volume.nowMs);
  volume.pump();
  t.is(volume.writer.endReason, 'closed');
  t.is(volume.open('b'), 0);
  const ms = volume.open('a');
  t.true(
    ms > VOLUME_WRITER_LEASE_MS - 2 * VOLUME_WRITER_TICK_MS && ms <= VOLUME_WRITER_LEASE_MS + VOLUME_WRITER_TICK_MS,
    `${ms} ms`,
  );
  t.is(volume.open('a'), 0, 'a node knows that its own writer is gone');
});

for (const end of ['is closed', 'crashes'])
  test(`a lease that expired after a failover does not delay a restart when the new writer ${end}`, (t) => {
    const volume = new Volume('a', 'b');
    volume.open('a');
    t.true(volume.open('b') > 0);
    volume.pass(VOLUME_WRITER_LEASE_MS);
    if (end === 'crashes') volume.ask('write', 0, [1]);
    else volume.writer.close(volume.nowMs);
    volume.pump();
    volume.restart('b', {});
    t.is(volume.open('b'), 0);
  });

test('the lease that a restarted copy assumes for a former writer ends once the copy has caught up', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  volume.down.add('b');
  volume.ask('write', 0, [1]);
  volume.pass(VOLUME_WRITER_LEASE_MS);
  volume.writer.close(volume.nowMs);
  volume.pump();
  t.is(volume.states(), 'a whole, b behind');
  volume.down.delete('b');
  volume.restart('b', {});
  t.is(volume.open('b'), 0);
  volume.pass(VOLUME_WRITER_LEASE_MS / 2, () => volume.states() === 'a whole, b whole');
  t.is(volume.states(), 'a whole, b whole');
  volume.restart('b', {});
  t.is(volume.open('b'), 0);
});

test('a damaged block of a volume copy is read from another copy and is repaired', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  volume.ask('write', 100, [4, 5, 6]);
  const disk = volume.disks.get('a')!;
  disk.rot(101);
  t.deepEqual([...volume.ask('read', 100, 3)!.data!], [4, 5, 6]);
  volume.pass(VOLUME_WRITER_TICK_MS);
  t.deepEqual([...disk.data.subarray(100, 103)], [4, 5, 6]);
  t.is(volume.states(), 'a whole, b whole');
});

test('a read of a region that is damaged on all copies fails, and other regions remain readable and writable', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  volume.ask('write', 0, [1]);
  for (const disk of volume.disks.values())
    disk.refuse = (work) => (work.type === 'read' && work.at < VOLUME_REGION_BYTES ? 'damaged' : undefined);
  t.is(volume.ask('read', 0, 1)!.error, 'damaged');
  t.is(volume.ask('read', VOLUME_REGION_BYTES, 1)!.error, undefined);
  t.is(volume.ask('write', VOLUME_REGION_BYTES, [1])!.error, undefined);
});

test('a region that the last in-sync volume copy cannot read is retried slowly, and the other regions are resynced meanwhile', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  volume.down.add('b');
  volume.ask('write', 0, [1]);
  volume.pass(2 * VOLUME_COPY_UNRESPONSIVE_MS);
  for (let region = 1; region < REGIONS; region += 1) volume.ask('write', region * VOLUME_REGION_BYTES, [1]);
  const disk = volume.disks.get('a')!;
  // A disk that fails for a whole region may recover, so its blocks do not count as lost.
  disk.refuse = (work) => (work.type === 'checksums' && work.at === 0 ? 'failed' : undefined);
  volume.down.delete('b');
  volume.writer.linked('b', volume.nowMs);
  volume.pass(10_000);
  t.deepEqual([volume.states(), volume.writer.missing['b']], ['a whole, b behind', 1]);
  const attempts = disk.work.filter((work) => work.type === 'checksums' && !work.isQuick && work.at === 0).length;
  t.true(attempts <= 4, `${attempts} attempts`);

  disk.refuse = () => undefined;
  volume.pass(10_000);
  t.is(volume.states(), 'a whole, b whole');
});

test('a volume copy with a full disk is marked as behind, and a write fails with a full-disk error when the last in-sync copy is full too', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  const a = volume.disks.get('a')!;
  const b = volume.disks.get('b')!;
  a.refuse = ({ type }) => (type === 'write' ? 'full' : undefined);
  t.is(volume.ask('write', 0, [1])!.error, undefined);
  t.is(volume.states(), 'a behind, b whole');
  t.deepEqual([...volume.ask('read', 0, 1)!.data!], [1]);
  b.refuse = a.refuse;
  t.is(volume.ask('write', VOLUME_REGION_BYTES, [2])!.error, 'full');
  b.refuse = () => undefined;
  t.is(volume.ask('write', VOLUME_REGION_BYTES, [3])!.error, undefined);
  a.refuse = () => undefined;
  volume.pass(20_000);
  t.is(volume.states(), 'a whole, b whole');
  t.is(a.data[VOLUME_REGION_BYTES], 3);
});

test('the writer says since when its own disk fails, until the record has excluded that copy', (t) => {
  const failedMsAfter = (node: string, isClusterAway: boolean): number | undefined => {
    const volume = new Volume('a', 'b');
    volume.open('a');
    const beganMs = volume.nowMs;
    volume.isClusterAway = isClusterAway;
    volume.disks.get(node)!.refuse = () => 'failed';
    volume.ask('write', 0, [1]);
    volume.pass(2000);
    const { ownDiskFailedMs } = volume.writer;
    return ownDiskFailedMs === undefined ? undefined : ownDiskFailedMs - beganMs;
  };
  t.is(failedMsAfter('a', true), 0);
  t.is(failedMsAfter('a', false), undefined);
  t.is(failedMsAfter('b', true), undefined);
});

test('when a write that was acknowledged early fails on every disk, the writer stops, so that no read returns stale data', (t) => {
  const volume = new Volume('a');
  volume.open('a');
  volume.ask('write', 0, [1]);
  volume.disks.get('a')!.refuse = ({ type }) => (type === 'write' ? 'failed' : undefined);
  t.is(volume.ask('write', 0, [2])!.error, undefined);
  t.is(volume.ask('flush')!.error, 'ended');
  t.is(volume.ask('read', 0, 1)!.error, 'ended');
  t.is(volume.writer.endReason, 'lost');
});

test('a copy preallocates new regions for small appends, but not for scattered writes', (t) => {
  const volume = new Volume('a');
  volume.open('a');
  for (const at of [10, 2 * VOLUME_REGION_BYTES - 1, 2 * VOLUME_REGION_BYTES]) volume.ask('write', at, [1]);
  volume.pass(20_000);
  const fresh = (): number[] => volume.disks.get('a')!.work.flatMap((work) => ('fresh' in work ? work.fresh : []));
  t.deepEqual(fresh(), []);
  for (const at of [6 * VOLUME_REGION_BYTES - 1, 6 * VOLUME_REGION_BYTES]) volume.ask('write', at, [1]);
  t.deepEqual(fresh(), [6, 7]);
});

test('a discard zeroes the range on all copies, and does not touch regions that were never written', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  for (const region of [1, 2, 5]) volume.ask('write', region * VOLUME_REGION_BYTES + 10, [1, 2, 3]);
  volume.writer.discard(1000, 11, 7 * VOLUME_REGION_BYTES, volume.nowMs);
  volume.pump();
  t.deepEqual(volume.answers.get(1000), { request: 1000 });
  for (const { data, work } of volume.disks.values()) {
    t.deepEqual([...data.subarray(VOLUME_REGION_BYTES + 10, VOLUME_REGION_BYTES + 13)], [0, 0, 0]);
    t.deepEqual(
      work.flatMap((one) => (one.type === 'zero' ? [[one.at, one.length]] : [])),
      [
        [VOLUME_REGION_BYTES, 2 * VOLUME_REGION_BYTES],
        [5 * VOLUME_REGION_BYTES, VOLUME_REGION_BYTES],
      ],
    );
  }
  t.truthy(volume.ask('flush'));
});

test('a volume grows while in use, and a new copy receives only the regions that were written', (t) => {
  const volume = new Volume('a');
  volume.open('a');
  volume.ask('write', 0, [1]);
  volume.add('c');
  for (const disk of volume.disks.values()) disk.data = new Uint8Array(2 * REGIONS * VOLUME_REGION_BYTES);
  const copies = [...volume.record.copies, { node: 'c', state: 'behind' as const }];
  volume.record = { ...volume.record, bytes: 2 * volume.record.bytes, copies, revision: volume.record.revision! + 1 };
  volume.writer.learn(volume.record, volume.nowMs);
  volume.writer.linked('c', volume.nowMs);
  volume.ask('write', (2 * REGIONS - 1) * VOLUME_REGION_BYTES, [9]);
  volume.pass(3000);
  t.is(volume.states(), 'a whole, c whole');
  const { data, work } = volume.disks.get('c')!;
  t.is(data[(2 * REGIONS - 1) * VOLUME_REGION_BYTES], 9);
  t.true(work.filter(({ type }) => type === 'write').length <= 3);
});

test('a new copy on a slow disk is filled at the pace of its syncs, and no flush of a Pod waits for them', (t) => {
  const regions = 4 * UNSYNCED_REGIONS_MAX;
  const volume = new Volume('a');
  volume.open('a');
  volume.add('c');
  for (const disk of volume.disks.values()) disk.data = new Uint8Array(regions * VOLUME_REGION_BYTES);
  volume.edit({ bytes: regions * VOLUME_REGION_BYTES });
  for (let region = 0; region < regions; region += 1) volume.ask('write', region * VOLUME_REGION_BYTES, [1]);
  const slow = Object.assign(volume.disks.get('c')!, { heldSyncs: [] });
  volume.edit({ copies: [...volume.record.copies, { node: 'c', state: 'behind' }] });
  volume.pass(2 * VOLUME_COPY_UNRESPONSIVE_MS);
  t.true(slow.work.filter(({ type }) => type === 'write').length < 2 * UNSYNCED_REGIONS_MAX);
  volume.ask('write', 0, [2]);
  t.truthy(volume.ask('flush'));
  for (let syncs = 0; syncs < regions && volume.states() !== 'a whole, c whole'; syncs += 1) {
    volume.finishSyncs('c');
    volume.pass(VOLUME_WRITER_TICK_MS);
  }
  t.is(volume.states(), 'a whole, c whole');
  t.true(volume.areEqual('a', 'c'));
});

for (const [usualMs, rests] of [
  [0, true],
  [100, false],
] as const)
  test(`a fill ${rests ? 'rests' : 'goes on'} after a Pod's flush of 100 ms, where others take ${usualMs} ms`, (t) => {
    const regions = 4 * UNSYNCED_REGIONS_MAX;
    const volume = new Volume('a');
    volume.open('a');
    volume.add('c');
    for (const disk of volume.disks.values()) disk.data = new Uint8Array(regions * VOLUME_REGION_BYTES);
    volume.edit({ bytes: regions * VOLUME_REGION_BYTES });
    for (let region = 0; region < regions; region += 1) volume.ask('write', region * VOLUME_REGION_BYTES, [1]);
    for (const disk of volume.disks.values()) disk.heldSyncs = [];
    const flush = (ms: number): void => {
      volume.ask('write', 0, [2]);
      volume.ask('flush');
      volume.nowMs += ms;
      volume.finishSyncs('a');
    };
    for (let count = 0; count < 4; count += 1) flush(usualMs);
    volume.edit({ copies: [...volume.record.copies, { node: 'c', state: 'behind' }] });
    volume.pass(VOLUME_WRITER_TICK_MS);
    flush(100);
    const copied = (): number => volume.disks.get('c')!.work.filter(({ type }) => type === 'write').length;
    const before = copied();
    volume.finishSyncs('c');
    t.is(copied() === before, rests);
    volume.pass(FILL_REST_MS);
    t.true(copied() > before);
  });

test('a volume copy that is notified of a new size allocates the marks for all new regions', (t) => {
  const copy = new VolumeCopyProtocol({ regions: 1, bootId: '1', nowMs: 0 });
  copy.grow(1000);
  const { marks } = copy;
  copy.receive('a', { type: 'hello', generation: 1, session: 1 }, 0);
  const write = { generation: 1, session: 1, mark: 5, length: 1, data: new Uint8Array(1) };
  for (const region of [300, 999]) {
    copy.receive('a', { type: 'write', id: region, at: region * VOLUME_REGION_BYTES, ...write }, 0);
    for (let { work } = copy.take(); work.length > 0; work = copy.take().work)
      for (const { id } of work) copy.finished(id, {}, 0);
  }
  t.is(copy.marks, marks);
  t.deepEqual([marks[300], marks[999]], [5, 5]);
});

test('a volume copy that is removed from the volume record and added again is resynced at once, over the same link', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  const change = (copies: WriterVolumeRecord['copies']): void => {
    volume.record = { ...volume.record, copies, revision: volume.record.revision! + 1 };
    volume.writer.learn(volume.record, volume.nowMs);
    volume.pump();
  };
  // Repeats the handshake several times, as happens after links have closed.
  for (let time = 0; time < 3; time += 1) volume.writer.linked('b', volume.nowMs);
  volume.pump();
  change([{ node: 'a', state: 'whole' }]);
  t.truthy(volume.ask('write', 0, [8]));
  change([...volume.record.copies, { node: 'b', state: 'behind' }]);
  volume.pass(2000);
  t.is(volume.states(), 'a whole, b whole');
  t.is(volume.disks.get('b')!.data[0], 8);
});

test('a volume writer rejects requests after it was replaced, or when it cannot reach any copy', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  const old = volume.writer;
  volume.open('b');
  old.write(1000, 0, new Uint8Array(1), volume.nowMs);
  for (const { to, message } of old.take().messages) {
    volume.copies.get(to)!.receive('a', message, volume.nowMs);
    for (const { message: answer } of volume.copies.get(to)!.take().messages) old.receive(to, answer, volume.nowMs);
  }
  t.is(old.endReason, 'replaced');
  t.deepEqual(old.take().answers, [{ request: 1000, error: 'ended' }]);
  t.is(volume.ask('read', 0, 1)!.error, undefined);

  volume.down.add('a').add('b');
  t.is(volume.ask('write', 0, [1]), undefined);
  volume.pass(340_000);
  t.is(volume.writer.endReason, undefined, 'Kubernetes would not have evicted its Pod yet');
  volume.pass(30_000);
  t.is(volume.writer.endReason, 'unreachable');
});

test('a volume copy whose files are lost is resynced completely, and no read returns its zeros', (t) => {
  const volume = new Volume('a', 'b');
  const isEqual = (): boolean => Buffer.compare(volume.disks.get('a')!.data, volume.disks.get('b')!.data) === 0;
  volume.open('a');
  for (let region = 0; region < 3; region += 1) volume.ask('write', region * VOLUME_REGION_BYTES, [7]);
  volume.pass(20_000);

  // The files vanish while the volume is in use: the record first has the copy as in sync, then as behind.
  volume.add('b');
  volume.writer.linked('b', volume.nowMs);
  volume.pump();
  t.deepEqual(volume.record.copies[1], { node: 'b', state: 'behind', since: 1 });
  volume.pass(2000);
  t.is(volume.states(), 'a whole, b whole');
  t.true(isEqual());
  volume.down.add('b');
  volume.pass(2 * VOLUME_COPY_UNRESPONSIVE_MS);
  t.is(volume.states(), 'a whole, b behind');
  volume.down.delete('b');
  volume.add('b');
  volume.writer.linked('b', volume.nowMs);
  volume.pass(2000);
  t.is(volume.states(), 'a whole, b whole');
  t.true(isEqual());

  // The files of `b` vanish again, and this time `b` itself then takes over as the writer.
  volume.writer.close(volume.nowMs);
  volume.pump();
  volume.add('b');
  volume.open('b');
  t.deepEqual([...volume.ask('read', VOLUME_REGION_BYTES, 1)!.data!], [7]);
  volume.pass(2000);
  t.is(volume.states(), 'a whole, b whole');
  t.true(isEqual());
});

test('a volume that has had data is not served when the only reachable copies have new, empty files', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  volume.ask('write', 0, [7]);
  volume.record = { ...volume.record, formatted: true };
  volume.add('b');
  volume.down.add('a');
  volume.open('b');
  t.is(volume.writer.state, 'handshake', 'the other copy may have the data');
  t.is(volume.states(), 'a whole, b whole');
  volume.down.delete('a');
  volume.writer.linked('a', volume.nowMs);
  volume.pass(2 * VOLUME_WRITER_LEASE_MS);
  t.deepEqual([...volume.ask('read', 0, 1)!.data!], [7]);

  volume.add('a');
  volume.add('b');
  volume.open('b');
  t.is(volume.writer.endReason, 'empty');
});

test('a volume record from an older backup that lists a stale copy as in sync does not bring back old data', (t) => {
  const volume = new Volume('a', 'b');
  volume.open('a');
  volume.open('a');
  volume.ask('write', 0, [1]);
  volume.pass(20_000);
  const { copies } = volume.record;
  volume.down.add('b');
  volume.ask('write', 0, [2]);
  volume.pass(20_000);
  t.is(volume.states(), 'a whole, b behind');
  volume.ask('flush');
  volume.pass(20_000);
  volume.writer.close(volume.nowMs);
  volume.pump();

  volume.down.delete('b');
  volume.record = { ...volume.record, generation: 0, copies };
  const ends = [1, 2, 3].map(() => {
    volume.open('b');
    return volume.writer.endReason;
  });
  t.deepEqual(ends, ['replaced', 'replaced', undefined]);
  t.deepEqual([...volume.ask('read', 0, 1)!.data!], [2]);
  t.is(volume.disks.get('b')!.data[0], 2);
});
