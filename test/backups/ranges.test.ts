/** Tests the index of ranges: what a backup costs, what it builds on, and what pruning leaves. The volume is the world's model. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { backupSnapshotName, formatBackupTimestamp, indexNameOf } from '#src/backups/format/backup-names.ts';
import { collectBackupContent } from '#src/backups/prune/collect.ts';
import { readVolumeBackupContent } from '#src/backups/format/volume-content.ts';
import { findFilledRegions } from '#src/backups/restore/filled-regions.ts';
import { writeSealedFile } from '#src/backups/format/sealed-files.ts';
import { type UploadedVolume, uploadVolume } from '#src/backups/write/volume-upload.ts';
import {
  BACKUP_PAGE_BYTES,
  readVolumeBackupIndex,
  readVolumeBackupPiece,
  type VolumeBackupStore,
  writeVolumeBackupIndex,
} from '#src/backups/format/volumes.ts';
import { KontikiError } from '#src/base/errors.ts';
import {
  collectPages,
  LOST_PAGE,
  SIM_PAGE_COMPRESSION,
  SimBackedUpVolumes,
} from '#src/search/worlds/backups/volumes.ts';
import { compression, crypto, key, memoryTarget } from './memory-place.ts';
import { hurriedClock } from './s3-answers.ts';

const RANGE_PAGES = 512;
const FIVE_MINUTES_MS = 300_000;

class Lab {
  readonly files = new Map<string, Uint8Array>();
  /** The calls of the last backup, as `CALL NAME`. */
  calls: string[] = [];
  refuses = (_name: string): boolean => false;
  nowMs = Date.UTC(2026, 0, 1);
  readonly model = new SimBackedUpVolumes(() => this.nowMs, false);
  readonly content = this.model.contentFor({ ...hurriedClock, wallMs: () => this.nowMs });
  readonly volume;
  readonly store: VolumeBackupStore;
  #attempts = 0;

  constructor(ranges: number) {
    this.volume = this.model.create('a', new Uint32Array(ranges * RANGE_PAGES));
    this.write(...this.volume.pages.keys());
    const target = memoryTarget(this.files);
    const place = { ...target };
    for (const call of ['put', 'names', 'sizes', 'open'] as const)
      Object.assign(place, {
        [call]: async (...all: [string]) => {
          if (call === 'put' && this.refuses(all[0])) throw new KontikiError('DISK_FULL', 'the place is full', 'later');
          this.calls.push(`${call} ${all[0]}`);
          return (await Reflect.apply(target[call], target, all)) as unknown;
        },
      });
    this.store = { place, folder: 'kontiki-c-volumes/pvc-0', crypto, key, compression: SIM_PAGE_COMPRESSION };
  }

  write(...pages: number[]): void {
    for (const page of pages) this.model.write(this.volume, page);
  }

  async backUp(trustsFiles = true): Promise<UploadedVolume & { time: string }> {
    this.nowMs += FIVE_MINUTES_MS;
    this.calls = [];
    const name = backupSnapshotName(this.nowMs);
    const { at, bytes } = await this.content.snapshot('pvc-0', name);
    const time = formatBackupTimestamp(this.nowMs);
    const random = { uuid: () => String((this.#attempts += 1)) };
    const context = {
      store: this.store,
      content: this.content,
      random,
      limits: { rangePages: RANGE_PAGES, packsPerRange: 20 },
    };
    return {
      time,
      ...(await uploadVolume(context, { volume: 'pvc-0', time, snapshot: { name, at, bytes }, trustsFiles })),
    };
  }

  count(call: RegExp): number {
    return this.calls.filter((one) => call.test(one)).length;
  }

  async restore(time: string, reading: Parameters<typeof readVolumeBackupContent>[2] = {}): Promise<Uint32Array> {
    const index = await readVolumeBackupIndex(this.store, indexNameOf(time));
    return await collectPages(index.bytes, readVolumeBackupContent(this.store, index, reading));
  }

  async prune(...times: string[]): ReturnType<typeof collectBackupContent> {
    const kept = times.map((time) => ({ time, manifest: undefined }));
    const snapshotsOf = (): Promise<string[]> => Promise.resolve([...this.volume.snapshots.keys()]);
    return await collectBackupContent({ place: this.store.place, clusterId: 'c', kept, held: new Set(), snapshotsOf });
  }

  /** Writes a backup as release 0.5.0 has: one index, and packs of every other page that span all ranges. */
  async backUpAsBefore(): Promise<string> {
    const cut = backupSnapshotName(this.nowMs);
    const { at: cutAt, bytes } = await this.content.snapshot('pvc-0', cut);
    const { pages } = this.volume;
    const packs: [string, number][] = [0, 1].map((pack) => [`${cut}-0a-${pack}`, pages.length / 2]);
    for (const [pack, [name]] of packs.entries()) {
      const content = new Uint32Array((pages.length / 2) * (BACKUP_PAGE_BYTES / 4));
      for (let page = pack; page < pages.length; page += 2)
        content[(page >> 1) * (BACKUP_PAGE_BYTES / 4)] = pages[page]!;
      await writeSealedFile(this.store, `${name}.pack`, new Uint8Array(content.buffer));
    }
    const extents = Uint32Array.from([...pages.keys()].flatMap((page) => [page, 1, page % 2, page >> 1]));
    const time = formatBackupTimestamp(this.nowMs);
    const about = { volume: 'pvc-0', cut, cutAt, bytes, usedBytes: bytes, keyId: key.keyId };
    await writeVolumeBackupIndex(this.store, indexNameOf(time), {
      format: 'kontiki-volume',
      version: 1,
      ...about,
      packs,
      extents,
    });
    return time;
  }
}

test('one changed page takes the same requests in a volume of 4 ranges and of 32, and lists no blocks', async (t) => {
  const calls: string[][] = [];
  for (const ranges of [4, 32]) {
    const lab = new Lab(ranges);
    await lab.backUp();
    lab.write(3 * RANGE_PAGES);
    const { time } = await lab.backUp();
    t.is(lab.count(/^(names|sizes) .*-blocks/), 0);
    calls.push(lab.calls.filter((call) => !call.endsWith('.partial')));
    t.deepEqual(await lab.restore(time), lab.volume.pages);
  }
  t.deepEqual(calls[1], calls[0]);
});

test('scattered writes never lead to a full upload, and the packs of a range stay few', async (t) => {
  const lab = new Lab(2);
  const full = await lab.backUp();
  let time = '';
  for (let round = 1; round <= 60; round += 1) {
    lab.write(round * 7, RANGE_PAGES + round * 5);
    ({ time } = await lab.backUp());
  }
  t.deepEqual(await lab.restore(time), lab.volume.pages);
  const { ranges = [] } = await readVolumeBackupIndex(lab.store, indexNameOf(time));
  for (const range of ranges) {
    const { packs } = await readVolumeBackupPiece(lab.store, range);
    t.true(packs.length <= 21, `${packs.length} packs`);
    t.true(packs.some(([name]) => name.startsWith(`backup-${Date.parse(full.cutAt)}.`)));
  }
});

test('a change that the marks miss is found when the turn of its range has come', async (t) => {
  const lab = new Lab(4);
  await lab.backUp();
  lab.volume.pages[2 * RANGE_PAGES + 300] = 77;
  const backups = [await lab.backUp(), await lab.backUp(), await lab.backUp()];
  t.deepEqual(
    backups.map(({ mendedAt }) => mendedAt),
    [undefined, undefined, backups[2]!.cutAt],
  );
  t.deepEqual(await lab.restore(backups[2]!.time), lab.volume.pages);
});

for (const fate of ['rolled back', 'without its last snapshot'])
  test(`a volume that is ${fate} sends only the MiB that differ`, async (t) => {
    const lab = new Lab(4);
    const first = await lab.backUp();
    lab.write(RANGE_PAGES + 1);
    await lab.backUp();
    if (fate === 'rolled back') lab.model.rollBack(lab.volume, lab.volume.history.get(first.cutAt)!, false);
    else {
      lab.volume.snapshots.clear();
      lab.write(RANGE_PAGES + 2);
    }
    const { time, mendedAt } = await lab.backUp();
    t.is(lab.count(/^put .*\.pack$/), 1);
    t.is(mendedAt, undefined);
    t.deepEqual(await lab.restore(time), lab.volume.pages);
  });

test('an interrupted upload resumes after its last range, or before one that lacks a file', async (t) => {
  for (const isLost of [false, true]) {
    const lab = new Lab(6);
    lab.refuses = (name) => name.endsWith('-4.pack');
    await t.throwsAsync(lab.backUp(), { code: 'DISK_FULL' });
    await lab.prune();
    if (isLost) lab.files.delete([...lab.files.keys()].find((name) => name.endsWith('-2.pack'))!);
    lab.refuses = () => false;
    const { time } = await lab.backUp();
    t.is(lab.count(/^put .*\.pack$/), isLost ? 4 : 2);
    t.deepEqual(await lab.restore(time), lab.volume.pages);
  }
});

test("a backup builds on an earlier release's packs that span ranges, and pruning keeps them while it does", async (t) => {
  const lab = new Lab(4);
  const before = { time: await lab.backUpAsBefore(), pages: lab.volume.pages.slice() };
  const oldPacks = (): number => [...lab.files.keys()].filter((name) => /-volumes\/.*\.pack$/.test(name)).length;
  lab.write(5);
  const { time } = await lab.backUp();
  t.is(lab.count(/^put .*\.pack$/), 1);
  await lab.prune(before.time, time);
  t.deepEqual(await lab.restore(before.time), before.pages);
  await lab.prune(time);
  lab.calls = [];
  t.deepEqual(await lab.restore(time), lab.volume.pages);
  t.is(lab.count(/^open .*\.pack$/), 3, 'each pack is read once');
  lab.write(...lab.volume.pages.keys().filter((page) => page % 2 === 0));
  const next = await lab.backUp();
  await lab.prune(next.time);
  t.is(oldPacks(), 1);
  t.deepEqual(await lab.restore(next.time), lab.volume.pages);
});

for (const fate of ['missing', 'damaged'])
  test(`while a piece is ${fate}, pruning deletes no pack, the other ranges restore, and the next backup replaces it`, async (t) => {
    const lab = new Lab(3);
    const { time } = await lab.backUp();
    const intact = new Map(lab.files);
    const piece = [...intact.keys()].find((name) => name.endsWith('-1.piece'))!;
    if (fate === 'missing') lab.files.delete(piece);
    else lab.files.set(piece, intact.get(piece)!.with(30, 0));
    t.deepEqual([...(await lab.prune(time)).damage.backups], [time]);
    t.deepEqual(
      [...intact.keys()].filter((name) => !lab.files.has(name) && name !== piece),
      [],
    );
    const rest = await lab.restore(time, { onUnreadable: () => Promise.resolve() });
    t.deepEqual(rest, lab.volume.pages.slice().fill(LOST_PAGE, RANGE_PAGES, 2 * RANGE_PAGES));
    const next = await lab.backUp(false);
    t.is(lab.count(/^put .*\.pack$/), 1);
    t.deepEqual(await lab.restore(next.time), lab.volume.pages);
  });

test('an upload whose files were pruned under it writes no index', async (t) => {
  const lab = new Lab(3);
  await lab.backUp();
  lab.write(0, 2 * RANGE_PAGES);
  const before = new Set(lab.files.keys());
  lab.refuses = (name) => {
    if (name.endsWith('-1.piece'))
      for (const one of new Set(lab.files.keys()).difference(before)) lab.files.delete(one);
    return false;
  };
  await t.throwsAsync(lab.backUp(), { code: 'BACKUP_BROKEN', message: /-0\.pack is gone/ });
  t.is(lab.count(/^put .*\.index$/), 0);
});

test("somebody's copy of a volume's blocks is not pruned, and the blocks of a deleted volume are", async (t) => {
  const lab = new Lab(1);
  await lab.backUp();
  const copies = [...lab.files].flatMap(([name, bytes]) => {
    const copy = name.replace('-blocks/pvc-0/', '-blocks/pvc-0-copy/');
    return copy === name ? [] : (lab.files.set(copy, bytes), [copy]);
  });
  lab.volume.snapshots.clear();
  await lab.prune();
  t.deepEqual([...lab.files.keys()], copies);
});

test('a restore that goes on fetches only the packs that follow the filled regions', async (t) => {
  const lab = new Lab(4);
  const { time } = await lab.backUp();
  const index = await readVolumeBackupIndex(lab.store, indexNameOf(time));
  const kept = await findFilledRegions(lab.store, index, ({ first, digests }) =>
    Promise.resolve(Math.min(digests.length, 5 - first)),
  );
  t.is(kept?.count, 5);
  lab.calls = [];
  let readBytes = 0;
  const pages = await lab.restore(time, { fromPage: 5 * 256, onRead: (bytes) => (readBytes += bytes) });
  t.deepEqual(pages, lab.volume.pages.slice().fill(0, 0, 5 * 256));
  t.is(lab.count(/^open .*\.pack$/), 2);
  t.is(readBytes, index.usedBytes);
});

/** The fixture has an index of release 0.5.0, and two of ranges that build on it. Page N of the first has the number N + 1. */
test('the first format with ranges restores, and is built on', async (t) => {
  const lab = new Lab(2);
  const fixture = readFileSync(new URL('../fixtures/volume-backup-with-ranges.json', import.meta.url), 'utf8');
  for (const [name, text] of Object.entries(JSON.parse(fixture) as Record<string, string>))
    lab.files.set(name, Uint8Array.fromBase64(text));
  lab.store.compression = compression;
  t.deepEqual(await lab.restore('20260101T000000Z'), lab.volume.pages);
  lab.write(5);
  t.deepEqual(await lab.restore('20260101T000500Z'), lab.volume.pages);
  lab.write(600);
  t.deepEqual(await lab.restore('20260101T001000Z'), lab.volume.pages);
  lab.nowMs += 2 * FIVE_MINUTES_MS;
  const { time } = await lab.backUp(false);
  t.is(lab.count(/^put .*\.pack$/), 0, 'the stored digests are those of the volume');
  t.deepEqual(await lab.restore(time), lab.volume.pages);
});
