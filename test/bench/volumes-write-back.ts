/**
 * Measures what the sync of each second costs (src/volumes/process/devices/write-back.ts), and what the mount option `sync` costs.
 * The control is a replicated volume with Linux's own write-back. All are on the same two processes, in alternating rounds.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { VolumeWorld } from '../volumes/process-world.ts';
import { type Database, startDatabase } from './database.ts';
import { median, row, titles } from './load.ts';
import { estimateRatio, formatRatio } from './ratios.ts';

const MOUNT_OPTIONS = { "Linux's write-back": ['commit=5'], 'each second': [], 'mount option sync': ['sync'] };
/** 600 MB of tables, several times PostgreSQL's buffers, so that it writes pages all the time. */
const PGBENCH_SCALE = 40;
const BULK_MEGABYTES = 1024;
const SMALL_FILES = 2000;

type Load = (place: number) => Promise<number>;

export async function writeBackRows(world: VolumeWorld, { quick }: { quick: boolean }): Promise<void> {
  const [rounds, seconds] = quick ? [2, 5] : [6, 10];
  const node = world.nodes[0]!;
  const paths: string[] = [];
  for (const mountFlags of Object.values(MOUNT_OPTIONS)) {
    const name = `pvc-${paths.length}`;
    await node.call('Controller/CreateVolume', { name, capacityRange: { requiredBytes: 4 * 2 ** 30 } });
    paths.push(await node.publish(name, { mount: { fsType: 'ext4', mountFlags } }));
  }
  const shell = (place: number, line: string) => promisify(execFile)('sh', ['-ec', line], { cwd: paths[place]! });
  const rateOf = (units: number, line: string): Load => {
    return async (place) => {
      const beganMs = performance.now();
      await shell(place, line);
      return (units * 1000) / (performance.now() - beganMs);
    };
  };
  async function compare(title: string, load: Load): Promise<void> {
    const rates = paths.map((): number[] => []);
    for (let round = 0; round < rounds; round += 1)
      for (const place of paths.keys()) {
        rates[place]!.push(await load(place));
        // Otherwise the next volume would pay for what Linux has put off.
        await shell(place, 'rm -rf scratch; sync -f .');
      }
    const [control = [], ...others] = rates;
    const ratios = others.map((own) => formatRatio(estimateRatio(own.map((rate, round) => rate / control[round]!))));
    row([title, median(control), ...ratios]);
  }

  titles(['Median, and times as good', ...Object.keys(MOUNT_OPTIONS)]);
  const bulk = `dd if=/dev/zero of=scratch bs=1M count=${BULK_MEGABYTES} conv=fsync status=none`;
  await compare('written in one go and synced, MB/s', rateOf(BULK_MEGABYTES, bulk));
  const files = `mkdir scratch; for name in $(seq ${SMALL_FILES}); do printf %20000s >scratch/$name; done; sync -f .`;
  await compare('files of 20 kB written and then synced, a second', rateOf(SMALL_FILES, files));
  const databases: Database[] = [];
  try {
    for (const [place, path] of paths.entries()) databases.push(await startDatabase(path, 5440 + place, PGBENCH_SCALE));
    await compare('pgbench, 4 clients, transactions a second', (place) =>
      databases[place]!.rate({ clients: 4, seconds }),
    );
  } finally {
    await Promise.all(databases.map((database) => database.stop()));
  }
}
