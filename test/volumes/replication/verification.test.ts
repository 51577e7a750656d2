/** Tests of the comparison between volume copies that are recorded as in sync. */
import test from 'ava';

import { VOLUME_REGION_BYTES, VOLUME_WRITER_TICK_MS } from '#src/volumes/replication/messages.ts';
import { REGIONS, Volume } from './volume.ts';

const PASS_MS = 20_000;

/** Returns a volume whose region 3 differs on node `b`, as a bug in earlier releases could cause. */
function damagedVolume(nodes = ['a', 'b']): Volume {
  const volume = new Volume(...nodes);
  volume.open('a');
  for (let region = 0; region < REGIONS; region += 1) volume.ask('write', region * VOLUME_REGION_BYTES, [1]);
  volume.disks.get('b')!.data[3 * VOLUME_REGION_BYTES + 100_000] = 9;
  for (const disk of volume.disks.values()) disk.work = [];
  return volume;
}

test('the background comparison of volume copies records a difference and changes neither copy', (t) => {
  const volume = damagedVolume();
  volume.pass(PASS_MS);
  t.deepEqual(volume.record.mismatch, { nodes: ['a', 'b'], regions: 1 });
  t.is(volume.states(), 'a whole, b whole');
  for (const disk of volume.disks.values()) t.is(disk.writtenBytes, 0);
  const hashed = volume.disks.get('b')!.work.filter((work) => work.type === 'checksums' && !work.isQuick);
  t.like(hashed, [{ at: 3 * VOLUME_REGION_BYTES }], 'the data confirms what the stored checksums say');
  t.is(hashed.length, 1);
});

test('the background comparison of volume copies checks two regions per tick, and pauses after a pass without changing the volume record', (t) => {
  const volume = damagedVolume();
  volume.disks.get('b')!.data.set(volume.disks.get('a')!.data);
  const { changes } = volume;
  volume.pass(PASS_MS, () => volume.writer.comparedRegions > 0);
  volume.pass(VOLUME_WRITER_TICK_MS);
  t.is(volume.writer.comparedRegions, 4);
  volume.pass(10 * PASS_MS);
  t.is(volume.writer.comparedRegions, REGIONS);
  t.is(volume.changes, changes);
});

test('a requested comparison of volume copies reads all data immediately, and clears a recorded mismatch that no longer exists', (t) => {
  const volume = damagedVolume();
  volume.edit({ verifyRequest: 1 });
  t.deepEqual(volume.record.verified, { request: 1, nodes: ['a', 'b'], regions: REGIONS, unreadable: 0 });
  t.is(volume.record.mismatch?.regions, 1);
  t.false(volume.disks.get('b')!.work.some((work) => work.type === 'checksums' && work.isQuick));
  volume.disks.get('b')!.data.set(volume.disks.get('a')!.data);
  volume.edit({ verifyRequest: 2 });
  t.is(volume.record.verified?.request, 2);
  t.false('mismatch' in volume.record);
});

test('a recorded mismatch between volume copies is not cleared while one of the copies is out of sync', (t) => {
  const volume = damagedVolume();
  volume.edit({ verifyRequest: 1 });
  volume.down.add('b');
  volume.pass(PASS_MS);
  volume.edit({ verifyRequest: 2 });
  t.deepEqual(volume.record.verified?.nodes, ['a']);
  t.is(volume.record.mismatch?.regions, 1);
});

test('a comparison of volume copies repairs a region that one copy knows to be damaged', (t) => {
  const volume = damagedVolume();
  volume.disks.get('b')!.data.set(volume.disks.get('a')!.data);
  volume.disks.get('b')!.rot(3 * VOLUME_REGION_BYTES);
  volume.edit({ verifyRequest: 1 });
  t.like(volume.record, { verified: { regions: REGIONS, unreadable: 0, repaired: 1 }, mismatch: undefined });
  t.true(volume.areEqual('a', 'b'));
});

test('a comparison of volume copies counts a region that no copy can read as unreadable, and still finishes', (t) => {
  const volume = damagedVolume();
  for (const disk of volume.disks.values())
    disk.refuse = (work) => (work.type === 'checksums' && work.at === 3 * VOLUME_REGION_BYTES ? 'damaged' : undefined);
  volume.edit({ verifyRequest: 1 });
  t.like(volume.record.verified, { regions: REGIONS - 1, unreadable: 1 });
});

test('a comparison of three volume copies names the copy that differs from the other two', (t) => {
  const volume = damagedVolume(['a', 'b', 'c']);
  volume.edit({ verifyRequest: 1 });
  t.deepEqual(volume.record.mismatch, { nodes: ['a', 'b', 'c'], regions: 1, odd: 'b' });
});

test('a volume with a mismatch is compared again as soon as a replacement for one of its copies is in sync', (t) => {
  const volume = damagedVolume();
  volume.edit({ verifyRequest: 1 });
  volume.add('c');
  volume.edit({ copies: [volume.record.copies[0]!, { node: 'c', state: 'behind' }] });
  t.truthy(volume.record.mismatch);
  volume.pass(4 * VOLUME_WRITER_TICK_MS);
  t.is(volume.states(), 'a whole, c whole');
  t.false('mismatch' in volume.record);
});
