/**
 * Measures what frequent backups cost a busy database. Two equal clusters run PostgreSQL on a replicated volume, and
 * pgbench loads them in turn, for one period of a schedule each.
 *
 * Two clusters are never quite equal, and a machine's speed drifts. So the first rounds are a control without any backup,
 * whose ratio shows what a difference of nothing looks like. Then the clusters take turns at having the backup, and at
 * running first. A round with a backup also gives the rate while it runs and afterwards, from the rate of each second.
 * Needs root, FUSE, loop devices and PostgreSQL.
 */
import { join } from 'node:path';
import type { ScheduledBackupStatus } from '#src/cli/local/backups.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { createLab, createLabWithoutTurn, type Lab, type Output } from '#test/support/lab.ts';
import { deployDatabase, hasPostgres } from './database.ts';
import { median, row, titles } from './load.ts';

const CLIENTS = 4;
const MIB = 1024 ** 2;
/** pgbench's tables take about this much for each unit of scale. */
const SCALE_MIB = 15;

interface Site {
  lab: Lab;
  url: string;
}

interface Backup {
  seconds: number;
  newMib: number;
}

export interface BackupsBenchOptions {
  quick: boolean;
  /** Each round has a control, and a backup in each of the clusters. */
  rounds?: number | undefined;
  /** The period of the backups, and so the length of one run of pgbench. */
  seconds?: number | undefined;
  /** pgbench's scale. */
  scale?: number | undefined;
}

function outputOf({ code, stdout, stderr }: Output): string {
  if (code !== 0) throw new Error(stdout + stderr);
  return stdout;
}

const mean = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0) / values.length;

export async function backupsBench(options: BackupsBenchOptions): Promise<void> {
  // A shorter period is harder on the backups: they run more often, and fewer of a period's writes hit the same block.
  const { quick, rounds = quick ? 1 : 2, seconds = quick ? 45 : 300, scale = quick ? 100 : 680 } = options;
  for (const [flag, value] of Object.entries({ period: seconds, scale }))
    if (!Number.isInteger(value) || value < 1)
      throw new Error(`--${flag} is ${value}; give a whole number, such as 100`);
  const missing = missingHere() ?? (hasPostgres() ? undefined : 'PostgreSQL and pgbench are not installed');
  if (missing !== undefined) throw new Error(missing);
  const labs: Lab[] = [];
  async function startSite(): Promise<Site> {
    // Only one cluster works at a time. On one core, the second would wait for the turn of the first for ever.
    const lab = await (labs.length === 0 ? createLab : createLabWithoutTurn)({ runtime: 'process', nodes: 2 });
    labs.push(lab);
    outputOf(await lab.up());
    return { lab, url: await deployDatabase(lab, { scale, gibibytes: 2 + Math.ceil((2 * scale * SCALE_MIB) / 1024) }) };
  }
  try {
    const sites: [Site, Site] = [await startSite(), await startSite()];
    console.log(`pgbench at scale ${scale} with ${CLIENTS} clients, in runs of ${seconds} s\n`);
    for (const site of sites) await runPgbench(site, seconds);
    const control: number[] = [];
    for (let round = 0; round < rounds; round += 1) {
      const rates: number[] = [];
      for (const at of round % 2 === 0 ? [0, 1] : [1, 0])
        rates[at] = mean(printRates(`cluster ${at + 1}, control`, await runPgbench(sites[at]!, seconds)));
      control.push(rates[1]! / rates[0]!);
    }
    for (const { lab } of sites) await scheduleBackups(lab);
    const pairs: Pair[] = [];
    for (let round = 0; round < 2 * rounds; round += 1) pairs.push(await measurePair(sites, { round, seconds }));
    printSummary(control, pairs);
  } finally {
    for (const lab of labs) await lab.close();
  }
}

/** The rate of each second in the cluster without a backup and in the one with it. */
interface Pair {
  without: number[];
  withBackup: number[];
  backup: Backup;
}

async function measurePair(sites: [Site, Site], { round, seconds }: { round: number; seconds: number }): Promise<Pair> {
  const saved = round % 2;
  const measureWithout = async (): Promise<number[]> =>
    printRates(`cluster ${2 - saved}, no backup`, await runPgbench(sites[1 - saved]!, seconds));
  // The backup must have one period's changes to save, and the first cluster has had no run since its first backup.
  if (round === 0) await runPgbench(sites[saved]!, seconds);
  // Each cluster runs first in half of the rounds with its backup.
  const first = [0, 3].includes(round % 4) ? await measureWithout() : undefined;
  const [withBackup, backup] = await Promise.all([runPgbench(sites[saved]!, seconds), backUp(sites[saved]!.lab)]);
  printRates(`cluster ${saved + 1}, a backup in the first ${backup.seconds.toFixed(1)} s`, withBackup);
  const without = first ?? (await measureWithout());
  // Otherwise its next backup would have the changes of this run too.
  await backUp(sites[saved]!.lab);
  return { without, withBackup, backup };
}

function printSummary(control: readonly number[], pairs: readonly Pair[]): void {
  const ratioOf = (part: (rates: number[], backupSeconds: number) => number[]): number[] =>
    pairs
      .map(({ without, withBackup, backup }) => mean(part(withBackup, Math.ceil(backup.seconds))) / mean(without))
      // A backup that outlasts its period leaves no time after it.
      .filter((ratio) => !Number.isNaN(ratio));
  const rows: [string, readonly number[]][] = [
    ['control: one cluster against the other', control],
    ['a period with a backup against one without', ratioOf((rates) => rates)],
    ['while the backup runs', ratioOf((rates, end) => rates.slice(0, end))],
    ['after the backup', ratioOf((rates, end) => rates.slice(end))],
    ['transactions a second without a backup', pairs.map(({ without }) => mean(without))],
    ['a backup takes, s', pairs.map(({ backup }) => backup.seconds)],
    ['a backup writes, MiB', pairs.map(({ backup }) => backup.newMib)],
  ];
  console.log();
  titles(['pgbench', 'Median', 'Lowest', 'Highest']);
  for (const [title, values] of rows)
    row(
      values.length === 0
        ? [title, '', '', '']
        : [title, median([...values]), Math.min(...values), Math.max(...values)],
    );
}

function printRates(title: string, rates: number[]): number[] {
  console.log(`${title}; each second: ${rates.map(Math.round).join(' ')}`);
  return rates;
}

/** The schedule's own time never comes, and its first backup is written before this returns. */
async function scheduleBackups(lab: Lab): Promise<void> {
  const backups = { schedule: '0 3 1 1 *', directory: join(lab.data, '../backups'), node: 'n1', rehearse: false };
  outputOf(
    await lab.kubectl('patch', 'settings', 'cluster', '--type=merge', '-p', JSON.stringify({ spec: { backups } })),
  );
  await backUp(lab);
}

async function backUp(lab: Lab): Promise<Backup> {
  const beganMs = performance.now();
  const { newBytes } = JSON.parse(outputOf(await lab.kontiki('backup', 'now', '--json'))) as ScheduledBackupStatus;
  return { seconds: (performance.now() - beganMs) / 1000, newMib: Number(newBytes) / MIB };
}

/** Returns the transactions of each second. */
async function runPgbench({ lab, url }: Site, seconds: number): Promise<number[]> {
  const output = await lab.exec('pgbench', url, '--no-vacuum', '-c', `${CLIENTS}`, '-T', `${seconds}`, '-P', '1');
  outputOf(output);
  const rates: number[] = [];
  // One line may stand for several seconds, if pgbench got no processor in between.
  for (const [, at, rate] of output.stderr.matchAll(/^progress: ([\d.]+) s, ([\d.]+) tps/gm))
    while (rates.length < Math.round(Number(at))) rates.push(Number(rate));
  if (rates.length === 0) throw new Error(`pgbench has printed no progress: ${output.stderr}`);
  return rates;
}
