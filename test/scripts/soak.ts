/**
 * A soak test: runs `kontiki sim --tier consensus` repeatedly with new seeds, and summarizes the results.
 *   node test/scripts/soak.ts run DIRECTORY --until 21:30 [--profile hostile] [--seed 600000000] [--minutes 4]
 *   node test/scripts/soak.ts sum DIRECTORY [DIRECTORY ...]   totals, faults and failures as tables
 * Run it at the lowest priority (`nice -n 19`), once for each core.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';

const main = fileURLToPath(new URL('../../src/main.ts', import.meta.url));
/** The range of seeds reserved for each run. A run uses at most a few thousand. */
const SEEDS_OF_A_RUN = 100_000;
/**
 * A large young generation lets the simulator's short-lived objects be collected cheaply, which saves a fifth of the
 * CPU time.
 */
const NODE_FLAGS = ['--min-semi-space-size=64', '--max-semi-space-size=64'];

interface Report {
  wanted: { profile: string };
  seeds: number;
  failedSeeds: number[];
  virtualMs: number;
  tookMs: number;
  counts: Record<string, number>;
  faults: Record<string, number>;
  marks: Record<string, number>;
}

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: {
    until: { type: 'string', default: '' },
    profile: { type: 'string', default: 'hostile' },
    seed: { type: 'string', default: '600000000' },
    minutes: { type: 'string', default: '4' },
  },
});
const [command, ...directories] = positionals;
if (command === 'run' && directories[0] !== undefined) await run(directories[0]);
else if (command === 'sum' && directories.length > 0) sum(directories);
else throw new Error('usage: soak.ts run DIRECTORY --until HH:MM | soak.ts sum DIRECTORY ...');

async function run(directory: string): Promise<void> {
  const match = /^(\d{1,2}):(\d{2})$/.exec(values.until);
  if (match === null) throw new Error(`--until is '${values.until}'; it must be a time of today, as 21:30`);
  const end = new Date();
  end.setHours(Number(match[1]), Number(match[2]), 0, 0);
  mkdirSync(directory, { recursive: true });
  for (let seed = Number(values.seed); Date.now() < end.getTime(); seed += SEEDS_OF_A_RUN) {
    const json = join(directory, `${values.profile}-${seed}.json`);
    const wanted = ['--tier', 'consensus', '--profile', values.profile, '--seed', String(seed)];
    const child = spawn(
      process.execPath,
      [...NODE_FLAGS, main, 'sim', ...wanted, '--minutes', values.minutes, '--json', json, '--quiet'],
      { stdio: 'inherit' },
    );
    const [code, signal] = (await once(child, 'exit')) as [number | null, string | null];
    if (code !== 0 && code !== 1) throw new Error(`'kontiki sim' ended by itself (${signal ?? code}); see above`);
  }
}

function sum(from: string[]): void {
  const profiles = new Map<string, { seeds: number; events: number; virtualMs: number; tookMs: number }>();
  const all = {
    counts: new Map<string, number>(),
    faults: new Map<string, number>(),
    marks: new Map<string, number>(),
  };
  const failed: string[] = [];
  for (const directory of from) {
    for (const name of readdirSync(directory).filter((one) => one.endsWith('.json'))) {
      const report = JSON.parse(readFileSync(join(directory, name), 'utf8')) as Report;
      const { profile } = report.wanted;
      const row = profiles.get(profile) ?? { seeds: 0, events: 0, virtualMs: 0, tookMs: 0 };
      row.seeds += report.seeds;
      row.events += report.counts.events ?? 0;
      row.virtualMs += report.virtualMs;
      row.tookMs += report.tookMs;
      profiles.set(profile, row);
      for (const part of ['counts', 'faults', 'marks'] as const)
        for (const [key, count] of Object.entries(report[part])) all[part].set(key, (all[part].get(key) ?? 0) + count);
      for (const seed of report.failedSeeds) failed.push(`${profile} ${seed}`);
    }
  }
  const number = (value: number): string => Math.round(value).toLocaleString('en-US');
  const hours = (ms: number): string => `${(ms / 3_600_000).toFixed(1)} h`;
  console.log('| Profile | Seeds | Events | Virtual time | Real time |\n| --- | --- | --- | --- | --- |');
  for (const [profile, row] of profiles)
    console.log(
      `| ${profile} | ${number(row.seeds)} | ${number(row.events)} | ${hours(row.virtualMs)} | ${hours(row.tookMs)} |`,
    );
  console.log('\n| Counted | |\n| --- | --- |');
  for (const [key, count] of all.counts) console.log(`| ${key} | ${number(count)} |`);
  const told = (map: Map<string, number>): string =>
    [...map]
      .toSorted((a, b) => b[1] - a[1])
      .map(([key, count]) => `${key} ${number(count)}`)
      .join(', ');
  console.log(
    `\nFaults: ${told(all.faults)}.\n\nMarks: ${told(all.marks)}.\n\nFailed: ${failed.join(', ') || 'none'}.`,
  );
}
