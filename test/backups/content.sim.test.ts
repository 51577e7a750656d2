/** Tests what backups store of volumes and images over time, and that each retained backup restores. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { listNeededFiles } from '#src/backups/check/needed-files.ts';
import type { BackupSettings } from '#src/backups/settings.ts';
import { cutTarArchive, TAR_CHUNK_BYTES } from '#src/backups/format/tar-chunks.ts';
import { backupTimeFromName, formatBackupTimestamp } from '#src/backups/format/backup-names.ts';
import { buildTarArchive } from '#src/drivers/engines/tar.ts';
import { createPrng } from '#src/sim/random.ts';
import { isLong } from '#test/sim/seeds.ts';
import { chunked, fileEntry } from '#test/support/image-archives.ts';
import { memoryTarget } from './memory-place.ts';
import { CLUSTER_ID, type Pages, WriterLab } from './writer-lab.ts';

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;

function labWith(settings: Partial<BackupSettings>, files = new Map<string, Uint8Array>()) {
  const target = memoryTarget(files);
  return { files, target, lab: new WriterLab(() => target, { directory: '/backups', ...settings }) };
}

/** Returns bytes that do not compress. */
function noise(seed: number, length: number): Buffer {
  const prng = createPrng(seed);
  return Buffer.from(Uint32Array.from({ length: length / 4 }, () => prng.below(2 ** 32)).buffer);
}

const BASE_LAYER = noise(1, 300_000);
const archiveOf = (version: number): Promise<Buffer> =>
  buildTarArchive([
    fileEntry('config.json', Buffer.from('x'.repeat(version * 600))),
    fileEntry(`${version}/base.tar`, BASE_LAYER),
    fileEntry(`${version}/own.tar`, noise(100 + version, 40_000)),
  ]);

const bytesOf = (files: Map<string, Uint8Array>, suffix: string): number =>
  [...files].reduce((sum, [name, { length }]) => sum + (name.endsWith(suffix) ? length : 0), 0);

test('a layer that several images share is stored once, and each image comes back byte for byte', async (t) => {
  const { files, target, lab } = labWith({ keep: 2 });
  for (const version of [1, 2, 3]) lab.archives.set(`v${version}`, await archiveOf(version));
  const { images, takenAtMs } = await lab.backUp();
  t.deepEqual(images, { count: 3, failed: [] });
  t.true(bytesOf(files, '.chunk') < BASE_LAYER.length + 3 * 45_000);
  t.false(
    [...files.values()].some((bytes) => Buffer.from(bytes).includes(BASE_LAYER.subarray(0, 64))),
    'encrypted',
  );
  for (const [digest, archive] of lab.archives)
    t.true(archive!.equals(await lab.restoreImage(target, takenAtMs, digest)));
});

test('an image that no node has is named as missing, unless an earlier backup has stored it', async (t) => {
  const { lab } = labWith({ keep: 2 });
  lab.archives.set('v1', await archiveOf(1));
  await lab.backUp();
  lab.archives.set('v1', undefined).set('v2', undefined);
  const { count, failed = [] } = (await lab.backUp()).images ?? {};
  t.is(count, 1);
  t.regex(failed.join('\n'), /^app:v2: no connected node has it;[^\n]*$/);
});

test('a backup outlasts a connection to a volume that breaks twice, and names the volume if that goes on', async (t) => {
  const { lab } = labWith({ keep: 2 });
  lab.brokenReads = 2;
  t.is((await lab.backUp()).volumes?.count, 1);
  lab.brokenReads = 3;
  t.deepEqual((await lab.backUp()).volumes?.failed, ['shop/db: the connection has ended']);
});

test("a deleted volume's last state stays while a kept backup has its claim, and no longer", async (t) => {
  const { files, target, lab } = labWith({ keep: 3 });
  lab.pages.set(7, 1);
  await lab.backUp();
  lab.brokenReads = Infinity;
  for (let night = 0; night < 3; night += 1) await lab.backUp();
  const { takenAtMs } = await lab.backUp();
  lab.hasVolume = false;
  await lab.backUp();
  t.deepEqual(await lab.restoreVolume(target, takenAtMs), lab.pages);
  for (let night = 0; night < 3; night += 1) await lab.backUp();
  t.deepEqual(
    [...files.keys()].filter((name) => name.includes('pvc-1')),
    [],
  );
});

for (const [suffix, bytesLeft] of [['.pack'], ['.pack', 0], ['.pack', 30], ['.chunk'], ['.chunk', 0]] as const)
  test(`a ${suffix} file that is ${bytesLeft === undefined ? 'deleted' : `cut to ${bytesLeft} bytes`} at the destination is noticed, also by a restore's plan, and the next backup is whole`, async (t) => {
    const { files, target, lab } = labWith({ keep: 2 });
    lab.archives.set('v1', await archiveOf(1));
    lab.pages.set(7, 1);
    const first = await lab.backUp();
    t.deepEqual(await lab.check(first), {});
    const [path, bytes] = [...files].find(([name]) => name.endsWith(suffix))!;
    if (bytesLeft === undefined) files.delete(path);
    else files.set(path, bytes.subarray(0, bytesLeft));
    t.regex((await lab.check(first)).gone ?? '', /^1 of its files are missing/);
    const left = suffix === '.pack' ? { hasVolume: false, images: ['v1'] } : { hasVolume: true, images: [] };
    t.deepEqual(await lab.plan(target, first.takenAtMs), left);
    const second = await lab.backUp();
    t.deepEqual(await lab.check(second), {});
    t.deepEqual(await lab.restoreVolume(target, second.takenAtMs), lab.pages);
    t.true(lab.archives.get('v1')!.equals(await lab.restoreImage(target, second.takenAtMs, 'v1')));
  });

test('after more than a month of frequent backups, only what the retained ones need is stored, and each restores', async (t) => {
  t.timeout(600_000);
  const everyMs = (isLong ? 30 : 360) * MINUTE_MS;
  const { files, target, lab } = labWith({ keepDays: 1, keepDaily: 30 });
  const prng = createPrng(5);
  const written = new Map<number, { pages: Pages; digest: string }>();
  const archives = await Promise.all([1, 2, 3, 4, 5].map(archiveOf));
  const reads: number[] = [];
  for (let count = 1; count <= (40 * DAY_MS) / everyMs; count += 1) {
    for (let writes = 0; writes < 5; writes += 1) lab.pages.set(prng.below(100), count);
    const version = Math.floor((count * everyMs) / (9 * DAY_MS));
    lab.archives.clear();
    lab.archives.set(`v${version}`, archives[version]);
    const { takenAtMs, trouble, volumes } = await lab.backUp(everyMs);
    if (trouble !== undefined || volumes?.count !== 1) t.fail(JSON.stringify({ trouble, volumes }));
    written.set(takenAtMs, { pages: new Map(lab.pages), digest: `v${version}` });
  }
  // Between the hourly collections, a backup opens a few files, however many are stored.
  for (const afterMs of [5, 5, 60].map((minutes) => minutes * MINUTE_MS)) {
    target.reads = 0;
    written.set((await lab.backUp(afterMs)).takenAtMs, { pages: new Map(lab.pages), digest: 'v4' });
    reads.push(target.reads);
  }
  // A place with few files is checked before and after each upload, which reads the header of the volume's piece.
  t.true(Math.min(...reads) <= 7, reads.join(' '));

  const kept = (await target.list()).flatMap((name) => backupTimeFromName(CLUSTER_ID, name) ?? []);
  const recent = [...written.keys()].filter((atMs) => atMs >= lab.nowMs - DAY_MS);
  const older = kept.filter((atMs) => !recent.includes(atMs));
  t.is(kept.length - older.length, recent.length, 'all of the last day');
  t.is(new Set(older.map((atMs) => Math.floor(atMs / DAY_MS))).size, older.length, 'one a day before that');
  t.is(new Set(kept.map((atMs) => Math.floor(atMs / DAY_MS))).size, 30);
  const needed = new Set<string>();
  for (const atMs of kept) {
    const { pages, digest } = written.get(atMs)!;
    t.deepEqual([...(await lab.restoreVolume(target, atMs))].toSorted(byPage), [...pages].toSorted(byPage));
    t.true(archives[Number(digest.slice(1))]!.equals(await lab.restoreImage(target, atMs, digest)));
    const { all } = await listNeededFiles(target, { clusterId: CLUSTER_ID, time: formatBackupTimestamp(atMs) });
    for (const name of all) needed.add(name);
  }
  t.deepEqual(
    [...files.keys()].filter((name) => !name.endsWith('.backup') && !needed.has(name)),
    [],
  );
});

const byPage = ([a]: [number, number], [b]: [number, number]): number => a - b;

test('the chunks of any input are that input, and none is too large', async (t) => {
  const large = await buildTarArchive([fileEntry('layer', Buffer.alloc(2 * TAR_CHUNK_BYTES + 5, 1))]);
  for (const input of [large, large.subarray(0, 700), noise(2, 100_000), Buffer.alloc(20_000, '7'), Buffer.alloc(0)]) {
    const chunks = await Array.fromAsync(cutTarArchive(chunked(input, 65_537)));
    t.true(input.equals(Buffer.concat(chunks)));
    t.true(chunks.every(({ length }) => length > 0 && length <= TAR_CHUNK_BYTES));
  }
});

test('images that the first release with image backups has stored still restore', async (t) => {
  const text = readFileSync(new URL('../fixtures/image-backup-1.json', import.meta.url), 'utf8');
  const stored = Object.entries(JSON.parse(text) as Record<string, string>);
  const { target, lab } = labWith({}, new Map(stored.map(([name, bytes]) => [name, Uint8Array.fromBase64(bytes)])));
  const wanted = await buildTarArchive([fileEntry('layer.tar', Buffer.alloc(40_000, 'ahoy'))]);
  t.true(wanted.equals(await lab.restoreImage(target, Date.UTC(2026, 5, 1), 'v1')));
});
