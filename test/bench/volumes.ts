/**
 * Compares a replicated volume with two copies to ext4 on a plain loop device and to the floor (volumes-floor.ts), in
 * alternating rounds. Both copies are on this disk, which syncs them one after the other. Needs root, FUSE and loop devices.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { runVolumeCommand } from '#src/volumes/process/commands.ts';
import { format, missingHere, mountDevice, unmount } from '#src/volumes/process/devices/device.ts';
import { type VolumeNode, VolumeWorld } from '../volumes/process-world.ts';
import { hasPostgres, pgbenchRates } from './database.ts';
import { comparisonRows } from './volumes-comparison.ts';
import { FloorVolume } from './volumes-floor.ts';
import { sharedRows } from './volumes-shared.ts';
import { writeBackRows } from './volumes-write-back.ts';
import { cpuSeconds, median, row, titles } from './load.ts';
import { cpuOf } from './processes.ts';
import { estimateRatio, formatRatio } from './ratios.ts';

const LOAD = fileURLToPath(new URL('volumes-load.ts', import.meta.url));
const VOLUME_BYTES = 2 ** 30;
const FILE_MB = 256;
/** A load that takes longer hangs. */
const LOAD_MS_MAX = 120_000;
const IDLE_MS = 5000;
/** The time after which an idle volume process has released its memory (src/host/idle-gc.ts). */
const SETTLED_MS = 75_000;
const MORE_VOLUMES = 20;
const CLIENTS = [1, 4];
const DATABASE_ROUNDS = 10;
/** The kinds of work in volumes-load.ts, in the order in which they run. */
const UNITS = {
  sequentialWrite: 'written in one go and synced, MB/s',
  syncedOverwrites: '4 KiB written in place and synced, a second',
  syncedAppends: '4 KiB appended and synced, a second',
  directReads: '4 KiB read with O_DIRECT, a second',
};

/** A mounted file system, and the processes that serve it. */
interface Place {
  name: string;
  path: string;
  pids: readonly number[];
}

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
  const [rounds, ms] = quick ? [1, 500] : [5, 1500];
  const elsewhere = second === undefined ? undefined : mkdtempSync(join(second, 'kt-volumes-'));
  const world = await VolumeWorld.startIn(elsewhere === undefined ? {} : { n2: elsewhere }, 'n1', 'n2');
  const [node] = world.nodes;
  const image = join(world.directory, 'image');
  const floor = new FloorVolume(world.directory, elsewhere ?? world.directory);
  let loop: string | undefined;
  try {
    if (only === 'comparison') return await comparisonRows(world, quick ? 2 : 6);
    if (only === 'write-back') return await writeBackRows(world, { quick });
    if (only === 'memory') return await memoryRows(world);
    if (only === '' || only === 'files') await sharedRows(world, { quick, beside, files });
    if (only === 'files') return;
    writeFileSync(image, '');
    truncateSync(image, VOLUME_BYTES);
    loop = (await runVolumeCommand('losetup', ['--find', '--show', '--direct-io=on', image])).trim();
    await format(loop, 'ext4');
    await mountDevice(loop, 'ext4', `${image}.mounted`, []);
    await floor.start(VOLUME_BYTES);
    const path = await publishNew(node!, 'pvc-measured', VOLUME_BYTES);
    const places: Place[] = [
      { name: 'loop device', path: `${image}.mounted`, pids: [] },
      { name: 'floor', path: floor.path, pids: floor.pids },
      { name: 'two copies', path, pids: world.nodes.map(({ pid }) => pid) },
    ];
    titles(['Median', ...places.map(({ name }) => name), 'Times as good', 'The floor, times as good']);
    if (only !== 'database') await byteRows(places, { rounds, ms });
    if (only === 'database' || (only === '' && hasPostgres())) await databaseRows(places, quick ? 1 : DATABASE_ROUNDS);
    await floor.verify();
  } finally {
    await floor.end();
    await unmount(`${image}.mounted`);
    if (loop !== undefined) await runVolumeCommand('losetup', ['-d', loop]);
    await world.end();
  }
}

async function publishNew(node: VolumeNode, name: string, requiredBytes: number): Promise<string> {
  await node.call('Controller/CreateVolume', { name, capacityRange: { requiredBytes }, parameters: { copies: '2' } });
  return await node.publish(name);
}

async function byteRows(places: readonly Place[], { rounds, ms }: { rounds: number; ms: number }): Promise<void> {
  /** For each kind of work and each place, the processor seconds that its processes take for one unit. */
  const costs = new Map<string, number[]>();
  for (const [work, text] of Object.entries(UNITS)) {
    const samples = places.map(() => ({ rates: [] as number[], seconds: [] as number[] }));
    for (let round = 0; round < rounds; round += 1)
      for (const [index, { path, pids }] of places.entries()) {
        const before = cpuOf(pids);
        const args = [LOAD, work, path, `${ms}`, `${FILE_MB}`];
        const { stdout } = await promisify(execFile)(process.execPath, args, {
          signal: AbortSignal.timeout(LOAD_MS_MAX),
        });
        const units = work === 'sequentialWrite' ? FILE_MB : (Number(stdout) * ms) / 1000;
        samples[index]!.rates.push(Number(stdout));
        samples[index]!.seconds.push((cpuOf(pids) - before) / units);
      }
    row([text, ...withRatios(samples.map(({ rates }) => median(rates)))]);
    costs.set(
      work,
      samples.slice(1).map(({ seconds }) => median(seconds)),
    );
  }
  const costsOf = (work: keyof typeof UNITS, factor: number): number[] => costs.get(work)!.map((cost) => cost * factor);
  row(['CPU of both copies for a GiB written in one go, s', '', ...costsOf('sequentialWrite', 1024), '', '']);
  row(['CPU of both copies for a synced write, µs', '', ...costsOf('syncedOverwrites', 1e6), '', '']);
}

async function memoryRows(world: VolumeWorld): Promise<void> {
  await publishNew(world.nodes[0]!, 'pvc-first', VOLUME_BYTES);
  await sleep(SETTLED_MS);
  const before = world.nodes.map(({ pid }) => ownMemoryMb(pid));
  for (let count = 0; count < MORE_VOLUMES; count += 1) await publishNew(world.nodes[0]!, `pvc-${count}`, 2 ** 26);
  await sleep(SETTLED_MS);
  for (const [index, { name, pid }] of world.nodes.entries()) {
    const each = (ownMemoryMb(pid) - before[index]!) / MORE_VOLUMES;
    const cpuBefore = cpuSeconds(pid);
    await sleep(IDLE_MS);
    const idle = ((cpuSeconds(pid) - cpuBefore) * 1000) / (IDLE_MS / 1000);
    console.log(
      `process of ${name}: ${before[index]!.toFixed(0)} MB of its own, and ${each.toFixed(1)} MB for each of ${MORE_VOLUMES} more volumes; ` +
        `then idle ${idle.toFixed(1)} ms of processor time a second`,
    );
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

const withRatios = ([plain = NaN, floor = NaN, own = NaN]: number[]): number[] => [
  plain,
  floor,
  own,
  own / plain,
  floor / plain,
];

async function databaseRows(places: readonly Place[], rounds: number): Promise<void> {
  const paths = places.map(({ path }) => path);
  const rates = await pgbenchRates(paths, { clients: CLIENTS, rounds, seconds: 3 });
  for (const [index, clients] of CLIENTS.entries()) {
    const [plain = [], floor = [], own = []] = rates[index]!;
    const ratios = [own, floor].map((side) => formatRatio(estimateRatio(side.map((rate, at) => rate / plain[at]!))));
    row([`pgbench, clients: ${clients}, transactions a second`, ...[plain, floor, own].map(median), ...ratios]);
  }
}
