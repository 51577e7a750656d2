/**
 * `npm run bench -- backups --only share` measures what the files of a volume of 1 TiB cost on a share that takes 3 ms for each
 * call. The index, the pieces and the node's child process are real. Each pack has one page, so no figure includes the transfer.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readBackAllFiles } from '#src/backups/check/read-back.ts';
import { backupContentFolder, indexNameOf } from '#src/backups/format/backup-names.ts';
import { writeSealedFile } from '#src/backups/format/sealed-files.ts';
import {
  BACKUP_PAGE_BYTES,
  blocksFolderOf,
  deriveVolumeBackupKey,
  type StoredPack,
  type StoredRange,
  writeVolumeBackupIndex,
} from '#src/backups/format/volumes.ts';
import { createDirectoryBackupTarget } from '#src/backups/places/directory-target.ts';
import type { BackupTarget } from '#src/backups/places/target.ts';
import { collectBackupContent } from '#src/backups/prune/collect.ts';
import { findVolumeBackupContent } from '#src/backups/restore/volume-reader.ts';
import { assert } from '#src/base/errors.ts';
import { clusterKeyIdOf } from '#src/cluster/own-key.ts';
import { createClock } from '#src/drivers/clock.ts';
import { BackupFolders } from '#src/host/backup-folders/backup-folders.ts';
import { crypto, memoryPlace } from '#test/backups/memory-place.ts';
import { canMountShare, SlowShare } from '#test/support/slow-share.ts';
import { median, row, titles } from './load.ts';
import { inScratch } from './scratch.ts';

const CONTROL = 'control: open each in turn';
const DELAY_MS = 3;
const RANGE = { packs: 128, pages: 2 ** 18 };
const KEY = 'ab'.repeat(32);
const VOLUME = 'pvc-1';
const TIME = '20260101T000000Z';
const CUT = 'backup-1767225600000';
const SAMPLED_FILES = 200;
/** The kernel caches the share's names and attributes for a second. */
const CACHE_MS = 1100;

interface Timing {
  what: string;
  packs: number;
  seconds: number;
  calls: number;
}

interface StoredVolume {
  clusterId: string;
  rangeCount: number;
}

/** Reading and deleting cost the same for each file, so a small volume shows their rate. */
const SMALL = { clusterId: 'bbbbbbbb', rangeCount: 16 };

const folderOf = ({ clusterId }: StoredVolume): string => `${backupContentFolder(clusterId, 'volumes')}/${VOLUME}`;

export async function backupShareBench({
  quick,
  rounds = 5,
}: {
  quick: boolean;
  rounds?: number | undefined;
}): Promise<void> {
  if (!(Number.isInteger(rounds) && rounds > 0)) throw new Error(`--rounds is ${rounds}; give a whole number from 1`);
  if (!canMountShare()) throw new Error('this benchmark needs root and FUSE');
  const large = { clusterId: 'aaaaaaaa', rangeCount: quick ? 16 : 1024 };
  await inScratch({
    useMsMax: 600_000,
    async start({ directory, defer }) {
      const source = join(directory, 'source');
      const point = join(directory, 'share');
      for (const volume of [large, SMALL]) await storeVolume(source, volume);
      const share = await SlowShare.mount({ source, point, delayMs: DELAY_MS });
      defer(() => share[Symbol.asyncDispose]());
      const ignore = (): void => undefined;
      const problems = { failed: ignore, ended: ignore, setLeaderless: ignore, list: () => [] };
      const disk = new BackupFolders({ clock: createClock(), problems }).open(point);
      return { share, place: createDirectoryBackupTarget(disk, point) };
    },
    use: ({ share, place }) => measure(share, place, { large, rounds }),
  });
}

async function measure(
  share: SlowShare,
  place: BackupTarget,
  { large, rounds }: { large: StoredVolume; rounds: number },
): Promise<void> {
  const blocks = blocksFolderOf(folderOf(SMALL));
  const sample = (await place.names(blocks)).slice(0, SAMPLED_FILES);
  const timings: Timing[] = [];
  async function timed(what: string, packs: number, work: () => Promise<void>): Promise<void> {
    await sleep(CACHE_MS);
    const before = await share.counts();
    const beganMs = performance.now();
    await work();
    const seconds = (performance.now() - beganMs) / 1000;
    timings.push({ what, packs, seconds, calls: (await share.counts()).calls - before.calls });
  }
  async function collect({ clusterId }: StoredVolume, times: string[]): Promise<void> {
    const kept = times.map((time) => ({ time, manifest: undefined }));
    const run = { place, clusterId, kept, held: new Set<string>(), snapshotsOf: () => Promise.resolve([]) };
    const { trouble, damage } = await collectBackupContent(run);
    assert(trouble === undefined && damage.files.size === 0, `pruning has failed: ${trouble}`);
  }
  for (let round = 0; round < rounds; round += 1) {
    await timed(CONTROL, sample.length, async () => {
      for (const name of sample) await place.open(`${blocks}/${name}`);
    });
    await timed("a restore's plan for the volume", large.rangeCount * RANGE.packs, async () => {
      const found = await findVolumeBackupContent({ place, clusterId: large.clusterId, time: TIME }, VOLUME);
      assert(found !== undefined && found.damage === undefined, `the plan has failed: ${found?.damage}`);
    });
  }
  await timed('pruning that deletes nothing', large.rangeCount * RANGE.packs, () => collect(large, [TIME]));
  const packs = SMALL.rangeCount * RANGE.packs;
  await timed('verify', packs, async () => {
    const progress = { doneBytes: 0, totalBytes: 0, fileCount: 0, skippedCount: 0, damaged: [] };
    const context = { target: place, clusterId: SMALL.clusterId, keys: [KEY], crypto, compression: undefined };
    await readBackAllFiles(context, progress, { nowMs: Date.now() });
    assert(progress.fileCount > packs && progress.damaged.length === 0, `verify has read ${progress.fileCount} files`);
  });
  await timed('pruning that deletes all', packs, () => collect(SMALL, []));
  assert((await place.names(blocks)).length === 0, 'pruning has left files');
  printTimings(timings);
}

function printTimings(timings: readonly Timing[]): void {
  const byWork = Map.groupBy(timings, ({ what }) => what);
  const perPack = (what: string): number => median(byWork.get(what)!.map(({ seconds, packs }) => seconds / packs));
  titles(['Work', 'Packs', 'Rounds', 'Median, s', 'Slowest, s', 'Calls', 'Times as fast for each pack']);
  for (const [what, all] of byWork) {
    const seconds = all.map((one) => one.seconds);
    const calls = median(all.map((one) => one.calls));
    row([
      what,
      all[0]!.packs,
      all.length,
      median(seconds),
      Math.max(...seconds),
      calls,
      perPack(CONTROL) / perPack(what),
    ]);
  }
}

async function storeVolume(root: string, volume: StoredVolume): Promise<void> {
  const put = async (name: string, bytes: Uint8Array): Promise<void> => {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), bytes);
  };
  const key = deriveVolumeBackupKey(KEY, clusterKeyIdOf(KEY), VOLUME, crypto);
  const store = { place: { ...memoryPlace(new Map()), put }, folder: folderOf(volume), crypto, key };
  const blocks = { ...store, folder: blocksFolderOf(store.folder) };
  const header = {
    format: 'kontiki-volume',
    version: 3,
    volume: VOLUME,
    cut: CUT,
    cutAt: '2026-01-01T00:00:00Z',
    keyId: key.keyId,
    bytes: volume.rangeCount * RANGE.pages * BACKUP_PAGE_BYTES,
    usedBytes: volume.rangeCount * RANGE.packs * BACKUP_PAGE_BYTES,
  } as const;
  const ranges: StoredRange[] = [];
  for (let range = 0; range < volume.rangeCount; range += 1) {
    const storePack = async (_: unknown, at: number): Promise<StoredPack> => {
      const name = `${CUT}.1c2d3e4f-${range * RANGE.packs + at}`;
      return [name, 1, await writeSealedFile(blocks, `${name}.pack`, new Uint8Array(BACKUP_PAGE_BYTES))];
    };
    const packs = await Promise.all(Array.from({ length: RANGE.packs }, storePack));
    const extents = Uint32Array.from(packs.flatMap((_, at) => [range * RANGE.pages + at, 1, at, 0]));
    const piece = `${CUT}.1c2d3e4f-${range}`;
    const bytes = await writeVolumeBackupIndex(blocks, `${piece}.piece`, { ...header, range, packs, extents });
    ranges.push([range, piece, bytes, RANGE.packs]);
  }
  await writeVolumeBackupIndex(store, indexNameOf(TIME), {
    ...header,
    ranges,
    rangePages: RANGE.pages,
    packs: [],
    extents: new Uint32Array(),
  });
}
