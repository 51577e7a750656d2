/**
 * Measures what frequent backups cost a busy database. Two equal clusters run PostgreSQL on a replicated volume, and
 * pgbench loads them in alternating rounds. One of them begins each round with a backup of the previous round's changes,
 * so a round stands for one period of a schedule. Needs root, FUSE, loop devices and PostgreSQL.
 */
import { join } from 'node:path';
import type { ScheduledBackupStatus } from '#src/cli/local/backups.ts';
import { missingHere } from '#src/volumes/process/device.ts';
import { createLab, type Lab, type Output } from '#test/support/lab.ts';
import { deployDatabase, hasPostgres } from './database.ts';
import { median, row, titles } from './load.ts';
import { cpuOf, familyOf } from './processes.ts';

const CLIENTS = 4;
const MIB = 1024 ** 2;
/** pgbench's tables take about this much for each unit of scale. */
const SCALE_MIB = 15;

interface Site {
  lab: Lab;
  url: string;
  rates: number[];
  /** The processor time of the nodes and their companions for each transaction. */
  cpuMs: number[];
}

function outputOf({ code, stdout, stderr }: Output): string {
  if (code !== 0) throw new Error(stdout + stderr);
  return stdout;
}

export async function backupsBench({
  quick,
  rounds = quick ? 2 : 3,
  // A shorter period is harder on the backups: they run more often, and fewer of a period's writes hit the same block.
  seconds = quick ? 45 : 300,
}: {
  quick: boolean;
  rounds?: number | undefined;
  /** The period of the backups, and so the length of a round. */
  seconds?: number | undefined;
}): Promise<void> {
  if (!Number.isInteger(seconds) || seconds < 1)
    throw new Error(`--period is ${seconds}; give whole seconds, such as 300`);
  const missing = missingHere() ?? (hasPostgres() ? undefined : 'PostgreSQL and pgbench are not installed');
  if (missing !== undefined) throw new Error(missing);
  const scale = quick ? 100 : 680;
  const labs: Lab[] = [];
  async function startSite(): Promise<Site> {
    const lab = await createLab({ runtime: 'process', nodes: 2 });
    labs.push(lab);
    outputOf(await lab.up());
    const url = await deployDatabase(lab, { scale, gibibytes: 2 + Math.ceil((2 * scale * SCALE_MIB) / 1024) });
    return { lab, url, rates: [], cpuMs: [] };
  }
  try {
    const plain = await startSite();
    const saved = await startSite();
    const backups = {
      schedule: '0 3 1 1 *',
      directory: join(saved.lab.data, '../backups'),
      node: 'n1',
      rehearse: false,
    };
    outputOf(
      await saved.lab.kubectl(
        'patch',
        'settings',
        'cluster',
        '--type=merge',
        '-p',
        JSON.stringify({ spec: { backups } }),
      ),
    );
    await backUp(saved.lab);
    for (const site of [plain, saved]) await runPgbench(site, seconds);
    const written: Awaited<ReturnType<typeof backUp>>[] = [];
    for (let round = 0; round < rounds; round += 1) {
      await measure(plain, seconds, () => Promise.resolve());
      await measure(saved, seconds, async () => void written.push(await backUp(saved.lab)));
    }
    console.log(
      `pgbench at scale ${scale} with ${CLIENTS} clients, and a backup every ${seconds} s; medians of ${rounds} rounds\n`,
    );
    titles(['Median', 'without backups', 'with backups', 'Times as good']);
    const [without = NaN, withBackups = NaN] = [plain, saved].map(({ rates }) => median(rates));
    row(['transactions a second', without, withBackups, withBackups / without]);
    const [plainMs = NaN, savedMs = NaN] = [plain, saved].map(({ cpuMs }) => median(cpuMs));
    row(["the nodes' CPU for a transaction, ms", plainMs, savedMs, plainMs / savedMs]);
    for (const [title, field] of [
      ['a backup takes, s', 'seconds'],
      ['a backup writes, MiB', 'newMib'],
      ['the volume has, MiB', 'usedMib'],
    ] as const)
      row([title, '', median(written.map((one) => one[field])), '']);
  } finally {
    for (const lab of labs) await lab.close();
  }
}

async function backUp(lab: Lab): Promise<{ seconds: number; newMib: number; usedMib: number }> {
  const beganMs = performance.now();
  const { newBytes, volumeBytes } = JSON.parse(
    outputOf(await lab.kontiki('backup', 'now', '--json')),
  ) as ScheduledBackupStatus;
  return {
    seconds: (performance.now() - beganMs) / 1000,
    newMib: Number(newBytes) / MIB,
    usedMib: Number(volumeBytes) / MIB,
  };
}

/** Returns the transactions per second. */
async function runPgbench({ lab, url }: Site, seconds: number): Promise<number> {
  const output = outputOf(await lab.exec('pgbench', url, '-c', `${CLIENTS}`, '-T', `${seconds}`));
  return Number(/^tps = ([\d.]+)/m.exec(output)?.[1]);
}

async function measure(site: Site, seconds: number, beside: () => Promise<void>): Promise<void> {
  const pids = familyOf((await site.lab.status()).nodes.flatMap(({ pid }) => pid ?? []));
  const before = cpuOf(pids);
  const [rate] = await Promise.all([runPgbench(site, seconds), beside()]);
  site.rates.push(rate);
  site.cpuMs.push(((cpuOf(pids) - before) * 1000) / (rate * seconds));
}
