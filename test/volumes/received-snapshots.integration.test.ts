/**
 * Tests that snapshots which a volume copy has fetched keep their content despite deletions, interrupted transfers and
 * damage.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import { createClock } from '#src/drivers/clock.ts';
import { volumeDisk } from '#src/drivers/volume-disk.ts';
import { hashSimBlock } from '#src/search/worlds/volumes/process/files.ts';
import { CopyDamage } from '#src/volumes/process/checksums/damage.ts';
import { ReceivedVolumeSnapshots } from '#src/volumes/process/snapshots/received-snapshots.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';

const MB = 1024 ** 2;
/** Returns a region filled with `letter`, or with zeros for `.`. */
const regionOf = (letter: string): Buffer => Buffer.alloc(MB, letter === '.' ? 0 : letter);
const recordWith = (revision: number, ...ids: string[]): VolumeRecord =>
  ({ revision, snapshots: ids.map((id) => ({ id })) }) as VolumeRecord;

/** Opens the snapshots in a folder. `other` has the same snapshots, as another node would. */
async function openIn(t: ExecutionContext, folder: string, other?: ReceivedVolumeSnapshots) {
  const damage = await CopyDamage.open({ disk: volumeDisk, clock: createClock() }, folder, () => undefined);
  const snapshots = await ReceivedVolumeSnapshots.open(folder, {
    disk: volumeDisk,
    damage,
    hashBlock: hashSimBlock,
    holders: {
      nodesWith: () => (other === undefined ? [] : ['other']),
      readRegion: (_node, { name, region }) => other!.readRegion(name, region),
    },
    log: (message) => t.fail(message),
  });
  return { snapshots, damage };
}

async function open(t: ExecutionContext, other?: ReceivedVolumeSnapshots) {
  const folder = mkdtempSync(join(tmpdir(), 'kt-received-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const { snapshots, damage } = await openIn(t, folder, other);
  /** Receives a snapshot. The letters of its name are the content of its regions. */
  const receive = (name: string, mark: number, after?: () => void): Promise<void> =>
    snapshots.receive({ name, mark, bytes: 4 * MB, revision: 5 }, async function* (older = '....') {
      for (const [region, letter] of name.split('').entries())
        if (letter !== older[region]) yield await Promise.resolve({ offset: region * MB, bytes: regionOf(letter) });
      after?.();
    });
  return { folder, snapshots, damage, receive };
}

async function applied(to: string, content: AsyncIterable<VolumeExtent>): Promise<string> {
  const image = Buffer.concat(to.split('').map(regionOf));
  for await (const { offset, bytes } of content) image.set(bytes, offset);
  return [0, 1, 2, 3].map((region) => String.fromCharCode(image[region * MB + 5]! || 46)).join('');
}

test('a received snapshot returns its content and its differences from an older one, also after the older one is deleted', async (t) => {
  const { snapshots, receive } = await open(t);
  await receive('ab.c', 1);
  await receive('a.dx', 2);
  t.deepEqual(snapshots.usedBytes, { 'ab.c': 3 * MB, 'a.dx': 2 * MB });
  t.is(await applied('ab.c', snapshots.read('a.dx', 'ab.c')), 'a.dx');
  snapshots.learn(recordWith(4));
  t.is(await applied('....', snapshots.read('ab.c')), 'ab.c', 'an older record deletes nothing');
  snapshots.learn(recordWith(6, 'a.dx'));
  await t.throwsAsync(applied('....', snapshots.read('ab.c')), { code: 'VOLUME_CUT' });
  t.is(await applied('....', snapshots.read('a.dx')), 'a.dx');
  t.is(await applied('ab.c', snapshots.read('a.dx', 'ab.c')), 'a.dx');
});

test('a snapshot transfer that is interrupted or loses its base snapshot leaves no files, and reading damaged data fails', async (t) => {
  const { folder, snapshots, receive } = await open(t);
  await receive('abcd', 1);
  await t.throwsAsync(
    receive('abxy', 2, () => {
      throw new Error('the connection ended');
    }),
  );
  await t.throwsAsync(receive('abxy', 2, () => snapshots.learn(recordWith(6, 'abxy'))));
  await receive('wxyz', 3);
  t.deepEqual(
    [readdirSync(join(folder, 'snapshots')), await ReceivedVolumeSnapshots.namesIn(volumeDisk, folder)],
    [['3'], ['wxyz']],
  );
  writeFileSync(join(folder, 'snapshots/3/1'), 'other', { flag: 'r+' });
  await t.throwsAsync(applied('....', snapshots.read('wxyz')), { code: 'VOLUME_DAMAGED' });
  for (const name of ['snapshots', 'snapshot-manifests']) writeFileSync(join(folder, name, '3/head'), '?');
  t.deepEqual((await openIn(t, folder)).snapshots.names, [], 'the copy opens all the same');
});

test('the scrub repairs a received snapshot from another node, also for the snapshots that share the file', async (t) => {
  const other = await open(t);
  const { folder, snapshots, damage, receive } = await open(t, other.snapshots);
  for (const node of [other.receive, receive])
    for (const [mark, name] of ['abcd', 'abxy'].entries()) await node(name, mark);
  writeFileSync(join(folder, 'snapshots/0/1'), 'other text', { flag: 'r+' });
  await snapshots.scrub(1);
  await damage.close();
  t.like(damage.report, { damagedBlocks: 0, repairedBlocks: 1 });
  t.is(await applied('....', (await openIn(t, folder)).snapshots.read('abxy')), 'abxy');
});

test('received snapshots that were written by the first release with this feature are read completely', async (t) => {
  const { folder } = await open(t);
  const fixture = fileURLToPath(new URL('../fixtures/received-snapshots-1.tgz', import.meta.url));
  execFileSync('tar', ['-xzf', fixture, '-C', folder]);
  const { snapshots } = await openIn(t, folder);
  for (const name of ['ab.c', 'a.dx']) t.is(await applied('....', snapshots.read(name)), name);
});
