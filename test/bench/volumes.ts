/**
 * Compares replicated volumes with one and two copies to a plain directory on the same disk, in alternating rounds. It
 * also measures ext4 on a loop device, a layer that every volume has and the directory lacks. Both copies are on this
 * disk, which syncs them one after the other, and the first line shows that cost without any volume. Needs root, FUSE
 * and loop devices.
 */
import { execFile } from 'node:child_process';
import {
  fdatasync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  truncateSync,
  writeFileSync,
  writeSync,
  closeSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { runVolumeCommand } from '#src/volumes/process/commands.ts';
import { format, missingHere, mountDevice, unmount } from '#src/volumes/process/device.ts';
import { VolumeWorld } from '../volumes/process-world.ts';
import { hasPostgres, pgbenchRates } from './database.ts';
import { comparisonRows } from './volumes-comparison.ts';
import { sharedRows } from './volumes-shared.ts';
import { cpuSeconds, median, memoryMb, row, titles } from './load.ts';

const LOAD = fileURLToPath(new URL('volumes-load.ts', import.meta.url));
const VOLUME_BYTES = 2 ** 30;
const FILE_MB = 64;
const IDLE_MS = 5000;
/**
 * The time until the volume process is idle. Before that it checksums what was written and releases memory
 * (src/host/idle-gc.ts).
 */
const SETTLED_MS = 75_000;
const CLIENTS = [1, 8];
const UNITS = {
  syncedAppends: '8 KB appended and synced, a second',
  syncedOverwrites: '8 KB written in place and synced, a second',
  sequentialWrite: 'written in one go and synced, MB/s',
  randomWrite: '8 KB written at random, MB/s',
  sequentialRead: 'read in one go, MB/s',
  randomRead: '8 KB read at random, MB/s',
  uncachedLarge: 'read in one go past the cache, MB/s',
  uncachedSmall: '8 KB read past the cache, a second',
};
type Figures = Record<keyof typeof UNITS, number>;

export async function volumesBench({
  quick,
  only,
  beside,
  second,
  files,
}: {
  quick: boolean;
  only: string;
  beside: string;
  /** A folder on another disk for the second volume copy, to model a separate machine. */
  second?: string;
  files?: number;
}): Promise<void> {
  const missing = missingHere();
  if (missing !== undefined) throw new Error(missing);
  const [rounds, ms] = quick ? [1, 500] : [3, 700];
  const elsewhere = second === undefined ? undefined : mkdtempSync(join(second, 'kt-volumes-'));
  const world = await VolumeWorld.startIn(elsewhere === undefined ? {} : { n2: elsewhere }, 'n1', 'n2');
  const [node] = world.nodes;
  const image = join(world.directory, 'image');
  let loop: string | undefined;
  try {
    if (only === 'comparison') return await comparisonRows(world, quick ? 2 : 6);
    if (only === '' || only === 'files') await sharedRows(world, { quick, beside, files });
    if (only === 'files') return;
    const plain = join(world.directory, 'plain');
    mkdirSync(plain);
    const one = await syncsOfDisk(plain, ['a'], ms);
    const two = await syncsOfDisk(plain, ['a', 'b'], ms);
    console.log(
      `8 KB written in place and synced, a second: ${one.toFixed(0)} in one plain file, ${two.toFixed(0)} in two at the same time`,
    );
    writeFileSync(image, '');
    truncateSync(image, VOLUME_BYTES);
    loop = (await runVolumeCommand('losetup', ['--find', '--show', '--direct-io=on', image])).trim();
    await format(loop, 'ext4');
    await mountDevice(loop, 'ext4', `${image}.mounted`, []);
    const places: [string, string][] = [
      ['plain', plain],
      ['loop device', `${image}.mounted`],
    ];
    for (const copies of [1, 2]) {
      const id = `pvc-${copies}`;
      const capacityRange = { requiredBytes: VOLUME_BYTES };
      await node!.call('Controller/CreateVolume', { name: id, capacityRange, parameters: { copies: String(copies) } });
      places.push([`${copies} ${copies === 1 ? 'copy' : 'copies'}`, await node!.publish(id)]);
    }
    if (only === 'database') {
      titles(['median, and its part of plain', ...places.map(([name]) => name)]);
      await databaseRows(places, rounds);
      return;
    }
    const seen = new Map<string, Figures[]>(places.map(([name]) => [name, []]));
    for (let round = 0; round < rounds; round += 1)
      for (const [name, path] of places) {
        const { stdout } = await promisify(execFile)(process.execPath, [LOAD, path, `${ms}`, `${FILE_MB}`]);
        seen.get(name)!.push(JSON.parse(stdout) as Figures);
      }
    titles(['median, and its part of plain', ...places.map(([name]) => name)]);
    for (const [key, text] of Object.entries(UNITS)) {
      const figures = places.map(([name]) => median(seen.get(name)!.map((one) => one[key as keyof Figures])));
      row([text, ...besideFirst(figures)]);
    }
    if (only === '' && hasPostgres()) await databaseRows(places, rounds);
    await sleep(SETTLED_MS);
    for (const { name, pid } of world.nodes) {
      const before = cpuSeconds(pid);
      await sleep(IDLE_MS);
      const idle = ((cpuSeconds(pid) - before) * 1000) / (IDLE_MS / 1000);
      console.log(
        `process of ${name}: ${ownMemoryMb(pid).toFixed(0)} MB of its own, ${memoryMb(pid).toFixed(0)} MB with the pages of programs that ` +
          `others have in memory, too; idle ${idle.toFixed(1)} ms of processor time a second`,
      );
    }
  } finally {
    await unmount(`${image}.mounted`);
    if (loop !== undefined) await runVolumeCommand('losetup', ['-d', loop]);
    await world.end();
  }
}

/**
 * Returns a process's private memory in MB. Shared pages are left out, because its node already has the same program in
 * memory.
 */
const ownMemoryMb = (pid: number): number =>
  readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8')
    .matchAll(/^Private_(?:Clean|Dirty):\s+(\d+)/gm)
    .reduce((sum, [, kilobytes]) => sum + Number(kilobytes) / 1024, 0);

/**
 * Returns how many times per second the disk can write and sync all of these files together, as two volume copies do.
 */
async function syncsOfDisk(folder: string, names: string[], ms: number): Promise<number> {
  const block = Buffer.alloc(8192, 'volumes');
  const files = names.map((name) => openSync(join(folder, name), 'w+'));
  const write = (): unknown => files.map((file) => writeSync(file, block, 0, block.length, 0));
  const sync = async (): Promise<unknown> => await Promise.all(files.map((file) => promisify(fdatasync)(file)));
  write();
  await sync();
  const start = performance.now();
  let count = 0;
  for (; performance.now() - start < ms; count += 1) {
    write();
    await sync();
  }
  const seconds = (performance.now() - start) / 1000;
  files.forEach(closeSync);
  return count / seconds;
}

const besideFirst = (figures: number[]): string[] =>
  figures.map((figure, index) =>
    index === 0 ? figure.toFixed(0) : `${figure.toFixed(0)} (${(figure / figures[0]!).toFixed(2)})`,
  );

async function databaseRows(places: readonly [name: string, path: string][], rounds: number): Promise<void> {
  const paths = places.map(([, path]) => path);
  const rates = await pgbenchRates(paths, { clients: CLIENTS, rounds, seconds: 5 });
  for (const [index, clients] of CLIENTS.entries())
    row([`pgbench, clients: ${clients}, transactions a second`, ...besideFirst(rates[index]!)]);
}
