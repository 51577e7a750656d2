/**
 * Measures many small files and one large file on a volume that two nodes share, both from its file server and from the
 * other node. It compares them with a single-node replicated volume, the local file system, and optionally another
 * folder such as an NFS mount. When started with a folder, this file runs the load itself.
 */
import { execFile } from 'node:child_process';
import {
  closeSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { loopDevicesBelow } from '#src/volumes/process/devices/device.ts';
import type { VolumeWorld } from '../volumes/process-world.ts';
import { row, titles } from './load.ts';

const MB = 2 ** 20;
const FILE_BYTES = 4096;
const LARGE_MB = 64;
const A_FOLDER = 100;
/** The volume space to allow per file, because ext4 creates one inode per 16 KB. */
const FILE_ROOM_BYTES = 20 * 1024;
const MANY = { mount: { fsType: 'ext4' }, accessMode: { mode: 5 } };
const UNITS = {
  created: 'files of 4 KB created, a second',
  flushes: 'flushes of the copies for 100 files created',
  listed: 'files listed with their attributes, a second',
  read: 'files read, a second',
  readAgain: 'files read again, a second',
  written: 'a large file written and synced, MB/s',
  readLarge: 'a large file read in one go, MB/s',
};
type Figures = Record<keyof typeof UNITS, number>;

/** Returns the number of flushes that these devices have finished (the kernel's Documentation/block/stat.rst). */
const flushesOf = (devices: readonly string[]): number =>
  devices
    .map((device) =>
      Number(
        readFileSync(`/sys/block/${basename(device)}/stat`, 'utf8')
          .trim()
          .split(/\s+/)[15],
      ),
    )
    .reduce((sum, count) => sum + count, 0);

/**
 * Runs the load in `folder`. `readFrom` is the same folder on another machine, whose kernel has not cached it yet.
 * `devices` has the loop device below the folder, if it is on a volume.
 */
function load(folder: string, files: number, { readFrom, devices }: { readFrom: string; devices: string[] }): Figures {
  const rate = (count: number, work: () => void): number => {
    const start = performance.now();
    work();
    return (count * 1000) / (performance.now() - start);
  };
  const names = Array.from({ length: files }, (_, index) => join(`${Math.floor(index / A_FOLDER)}`, `${index}`));
  const work = join(folder, 'load');
  const other = join(readFrom, 'load');
  const content = Buffer.alloc(FILE_BYTES, 'kontiki');
  const flushesBefore = flushesOf(devices);
  const created = rate(files, () => {
    for (let at = 0; at < files; at += A_FOLDER) mkdirSync(join(work, `${at / A_FOLDER}`), { recursive: true });
    for (const name of names) writeFileSync(join(work, name), content);
  });
  const flushes = ((flushesOf(devices) - flushesBefore) * 100) / files;
  const listed = rate(files, () => {
    for (const name of readdirSync(other))
      for (const file of readdirSync(join(other, name))) statSync(join(other, name, file));
  });
  const reading = (): void => {
    for (const name of names) readFileSync(join(other, name));
  };
  const read = rate(files, reading);
  const readAgain = rate(files, reading);
  const large = Buffer.alloc(MB, 'volumes');
  const written = rate(LARGE_MB, () => {
    const file = openSync(join(work, 'large'), 'w');
    for (let at = 0; at < LARGE_MB; at += 1) writeSync(file, large);
    fsyncSync(file);
    closeSync(file);
  });
  const readLarge = rate(LARGE_MB, () => {
    const file = openSync(join(other, 'large'), 'r');
    while (readSync(file, large) > 0);
    closeSync(file);
  });
  rmSync(work, { recursive: true });
  return { created, flushes, listed, read, readAgain, written, readLarge };
}

/**
 * Prints the rows for shared volumes. `beside` is an extra folder to measure. If `files` is set, that many files are
 * measured on the shared volume only.
 */
export async function sharedRows(
  world: VolumeWorld,
  { quick, beside, files }: { quick: boolean; beside: string; files?: number | undefined },
): Promise<void> {
  const [home, other] = world.nodes;
  const count = files ?? (quick ? 500 : 3000);
  const requiredBytes = 512 * MB + (files ?? 0) * FILE_ROOM_BYTES;
  const request = { name: 'many', capacityRange: { requiredBytes }, parameters: { copies: '2' } };
  await home!.call('Controller/CreateVolume', { ...request, volumeCapabilities: [MANY] });
  await home!.call('Controller/CreateVolume', { ...request, name: 'one' });
  const local = join(world.directory, 'local');
  mkdirSync(local);
  const atHome = await home!.publish('many', MANY);
  const there = await other!.publish('many', MANY);
  const one = await home!.publish('one');
  const shared: [string, string, string][] = [
    ['shared, at its home', atHome, atHome],
    ['shared, read elsewhere', atHome, there],
  ];
  const places: [string, string, string][] =
    files === undefined ? [['local', local, local], ['replicated, 2 copies', one, one], ...shared] : shared;
  if (beside !== '') places.push([beside, beside, beside]);
  const figures: Figures[] = [];
  for (const [, folder, readFrom] of places) {
    const program = fileURLToPath(import.meta.url);
    const devices = loopDevicesBelow(home!.path('volumes/files'))
      .filter(({ file }) => home!.path('pods', basename(dirname(file))) === folder)
      .map(({ device }) => device);
    const { stdout } = await promisify(execFile)(process.execPath, [program, folder, `${count}`, readFrom, ...devices]);
    figures.push(JSON.parse(stdout) as Figures);
  }
  titles([`${count} files`, ...places.map(([name]) => name)]);
  for (const [key, text] of Object.entries(UNITS))
    row([text, ...figures.map((figure) => figure[key as keyof Figures].toFixed(0))]);
  for (const node of [home!, other!]) await node.withdraw('many');
  await home!.withdraw('one');
}

if (import.meta.main) {
  const [folder = '.', files = '500', readFrom = folder, ...devices] = process.argv.slice(2);
  console.log(JSON.stringify(load(folder, Number(files), { readFrom, devices })));
}
