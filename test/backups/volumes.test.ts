/** Tests volume backups: each nightly backup stores only the changes, and every retained backup restores completely. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { createPrng } from '#src/sim/random.ts';
import { isLong } from '#test/sim/seeds.ts';
import type { BackupFileStore } from '#src/backups/places/target.ts';
import {
  BACKUP_PAGE_BYTES,
  readVolumeBackupIndex,
  readVolumeBackupIndexHeader,
  type BackupExtent,
  type VolumeBackupIndex,
} from '#src/backups/format/volumes.ts';
import { collectBackupContent } from '#src/backups/prune/collect.ts';
import { findCheckpoint } from '#src/backups/write/checkpoints.ts';
import { readVolumeBackupContent } from '#src/backups/format/volume-content.ts';
import { uploadVolumeBackup } from '#src/backups/write/volume-packer.ts';
import { compression, crypto, FOLDER, key, memoryPlace, memoryTarget } from './memory-place.ts';

const PAGES = isLong ? 6000 : 2000;
type Content = Map<number, Uint8Array>;

/** Returns a highly compressible page that identifies the write that produced it. */
const pageOf = (write: number): Uint8Array => new Uint8Array(Buffer.alloc(BACKUP_PAGE_BYTES, `write ${write} `));

async function* extentsOf(pages: readonly [number, Uint8Array][]): AsyncGenerator<BackupExtent> {
  for (const [page, bytes] of pages.toSorted(([a], [b]) => a - b)) yield { offset: page * BACKUP_PAGE_BYTES, bytes };
}

async function restored(place: BackupFileStore, time: string): Promise<Content> {
  const store = { place, folder: FOLDER, crypto, key, compression };
  const index = await readVolumeBackupIndex(store, `${time}.index`);
  const content: Content = new Map();
  for await (const { offset, bytes } of readVolumeBackupContent(store, index))
    for (let at = 0; at < bytes.length; at += BACKUP_PAGE_BYTES)
      content.set((offset + at) / BACKUP_PAGE_BYTES, bytes.slice(at, at + BACKUP_PAGE_BYTES));
  return content;
}

const isSame = (a: Content, b: Content): boolean =>
  a.size === b.size && [...a].every(([page, bytes]) => Buffer.compare(bytes, b.get(page) ?? new Uint8Array()) === 0);

for (const seed of isLong ? [1, 2, 3] : [1])
  test(`every retained nightly backup restores the volume as it was that night, seed ${seed}`, async (t) => {
    const files = new Map<string, Uint8Array>();
    const place = memoryTarget(files);
    const store = { place, folder: FOLDER, crypto, key, compression };
    const prng = createPrng(seed);
    const below = (limit: number): number => prng.below(limit);
    const now: Content = new Map();
    const nights = new Map<string, Content>();
    let base: (VolumeBackupIndex & { name: string }) | undefined;
    let write = 0;
    const sent: number[] = [];
    for (let night = 0; night < (isLong ? 12 : 7); night += 1) {
      const changed = new Map<number, Uint8Array>();
      for (let run = night === 0 ? 40 : below(6); run >= 0; run -= 1) {
        const from = below(PAGES);
        for (let page = from; page < Math.min(PAGES, from + below(300)); page += 1) {
          const isErased = below(5) === 0;
          const bytes = isErased ? new Uint8Array(BACKUP_PAGE_BYTES) : pageOf((write += 1));
          changed.set(page, bytes);
          if (isErased) now.delete(page);
          else now.set(page, bytes);
        }
      }
      const cutMs = Date.UTC(2026, 0, night + 1);
      const time = `202601${10 + night}T000000Z`;
      const about = { volume: 'v', cut: `backup-${cutMs}`, cutAt: '', bytes: PAGES * BACKUP_PAGE_BYTES };
      const changes = [...(base === undefined ? now : changed)].toSorted(([a], [b]) => a - b);
      const readRegions = (): AsyncGenerator<BackupExtent> => extentsOf([...now]);
      const given = {
        time,
        attempt: `${night}`,
        about,
        base,
        readRegions,
        limits: { rangePages: 512, packsPerRange: 3 },
      };
      if (night % 3 === 1) {
        async function* broken(): AsyncGenerator<BackupExtent> {
          yield* extentsOf(changes.slice(0, changes.length / 2));
          throw new Error('the network is gone');
        }
        await t.throwsAsync(uploadVolumeBackup(store, { ...given, changes: broken() }), {
          message: 'the network is gone',
        });
      }
      const again = {
        attempt: `${night}b`,
        begun: await findCheckpoint(store, about.cut, await place.names(FOLDER)),
        changes: extentsOf(changes),
      };
      const { index, sentBytes } = await uploadVolumeBackup(store, { ...given, ...again });
      t.is(index.usedBytes, now.size * BACKUP_PAGE_BYTES);
      sent.push(sentBytes);
      base = { ...index, name: `${time}.index` };
      nights.set(time, new Map(now));
      const kept = [...nights.keys()].slice(-4);
      for (const one of nights.keys()) if (!kept.includes(one)) nights.delete(one);
      const roots = { kept: kept.map((one) => ({ time: one, manifest: undefined })), held: new Set<string>() };
      await collectBackupContent({ ...roots, place, clusterId: 'c', snapshotsOf: () => Promise.resolve([about.cut]) });
      for (const [one, content] of nights) t.true(isSame(await restored(place, one), content), `night ${one}`);
    }
    t.is([...files.keys()].filter((name) => name.endsWith('.index')).length, 4);
    t.true(
      sent.slice(1).every((bytes) => bytes < sent[0]!),
      sent.join(' '),
    );
  });

/**
 * Each fixture was written by `uploadVolumeBackup` of the first release with its format. It has two nightly backups, and the
 * second reuses a pack of the first.
 */
for (const [format, file] of [
  ['without', 'volume-backup.json'],
  ['with', 'volume-backup-with-sizes.json'],
])
  test(`stored volume backups ${format} the sizes of their packs restore completely`, async (t) => {
    const fixture = JSON.parse(readFileSync(new URL(`../fixtures/${file}`, import.meta.url), 'utf8')) as Record<
      string,
      string
    >;
    const files = new Map(Object.entries(fixture).map(([name, text]) => [name, Uint8Array.fromBase64(text)]));
    const place = memoryPlace(files);
    const told = async (time: string) =>
      [...(await restored(place, time))]
        .map(([page, bytes]) => `${page} ${Buffer.from(bytes.subarray(0, 9)).toString()}`)
        .toSorted();
    t.deepEqual(await told('20260101T000000Z'), ['0 write 1 w', '7 write 2 w', '8 write 3 w']);
    t.deepEqual(await told('20260102T000000Z'), ['0 write 1 w', '7 write 4 w']);
  });

test('the header of an index with thousands of packs is read without the rest of the file', async (t) => {
  const packs = Array.from({ length: 5000 }, (_, at) => [`backup-1767225600000-0123abcd-${at}`, 2048]);
  const line = Buffer.from(`${JSON.stringify({ format: 'kontiki-volume', version: 1, packs })}\n`);
  const file = Buffer.concat([line], 8_000_000);
  let readBytes = 0;
  const read = (at: number, length: number): Promise<Uint8Array> => {
    readBytes += length;
    return Promise.resolve(file.subarray(at, at + length));
  };
  const place = { ...memoryPlace(new Map()), open: () => Promise.resolve({ size: file.length, read }) };
  t.is((await readVolumeBackupIndexHeader({ place, folder: FOLDER }, '1.index')).packs.length, packs.length);
  t.true(readBytes < 1_000_000, `${readBytes} bytes`);
});
