/**
 * Runs tiers of tests, and prints a line for each file or folder. It is behind `npm test` and `npm run test:TIER`.
 *   node test/runner/runner.ts quick,tour            these tiers of the project in the current folder
 *   node test/runner/runner.ts quick,tour FILE ...   only what the further arguments name, with AVA's own report
 * Read next: tiers.ts (which file is in which tier), jobs.ts (processes), run-jobs.ts (AVA).
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describeSkipped, readSkipped, SKIPPED_FILE_VARIABLE } from '../support/skipped.ts';
import { concurrencyOf, planJobs } from './jobs.ts';
import { describeCounts, describeFailures, describeJob, describeNotRun } from './report.ts';
import type { JobResult } from './results.ts';
import { runJobs } from './run-jobs.ts';
import { listTestFiles, type Tier, TIER_NAMING, TIER_VARIABLE, tierOf, TIERS } from './tiers.ts';

const ALL_TIERS = Object.keys(TIERS) as Tier[];
const EXIT_INTERRUPTED = 130;

export interface TierRun {
  root: string;
  tiers: readonly Tier[];
  print: (line: string) => void;
  signal?: AbortSignal;
  env?: NodeJS.ProcessEnv;
  /** Further options for AVA. */
  options?: readonly string[];
}

/** Returns the exit code, which is 0 only if no test has failed and every test file is in a tier. */
export async function runTiers(run: TierRun): Promise<number> {
  const { root, tiers, print } = run;
  const filesByTier = Map.groupBy(listTestFiles(root), tierOf);
  const strays = filesByTier.get(undefined) ?? [];
  if (strays.length > 0) {
    for (const file of strays) print(`${file} is in no tier, so it would never run; name it ${TIER_NAMING}`);
    print(`0 passed, ${strays.length} failed`);
    return 1;
  }

  const scratch = mkdtempSync(join(tmpdir(), 'kontiki-skipped-'));
  const skippedFile = join(scratch, 'needs');
  const env = { ...run.env, [SKIPPED_FILE_VARIABLE]: skippedFile };
  const results: JobResult[] = [];
  for (const tier of tiers)
    if (run.signal?.aborted !== true) results.push(...(await runTier({ ...run, env }, tier, filesByTier.get(tier))));
  const skipped = readSkipped(skippedFile);
  rmSync(scratch, { recursive: true });
  if (run.signal?.aborted === true) {
    print(`\nInterrupted after ${describeCounts(results)}`);
    return EXIT_INTERRUPTED;
  }

  const others = ALL_TIERS.filter((tier) => !tiers.includes(tier));
  const notRun = new Map(others.map((tier) => [tier, filesByTier.get(tier)?.length ?? 0]));
  for (const lines of [describeSkipped(skipped), describeNotRun(notRun), describeFailures(results)])
    if (lines.length > 0) print(`\n${lines.join('\n')}`);
  print(`\n${describeCounts(results)}`);
  return Number(results.length === 0 || results.some(({ failures }) => failures.length > 0));
}

async function runTier(run: TierRun, tier: Tier, files: readonly string[] = []): Promise<JobResult[]> {
  const { print } = run;
  if (files.length === 0) return [];
  print(`\n${tier}: ${TIERS[tier].contents}`);
  const startedMs = performance.now();
  const results = await runJobs({
    ...run,
    jobs: planJobs(tier, files),
    concurrency: concurrencyOf(tier),
    log: `.cache/test-logs/${tier}.log`,
    env: { ...run.env, [TIER_VARIABLE]: tier },
    onResult: (result) => print(describeJob(result).join('\n')),
  });
  print(`  ${describeCounts(results)} in ${((performance.now() - startedMs) / 1000).toFixed(0)} s`);
  return results;
}

async function main([list = '', ...avaArguments]: string[]): Promise<number> {
  if (avaArguments.length > 0)
    return spawnSync(process.execPath, ['node_modules/.bin/ava', ...avaArguments], { stdio: 'inherit' }).status ?? 1;
  const names = list.split(',');
  const known = ALL_TIERS.filter((tier) => tier !== 'long');
  const tiers = known.filter((tier) => names.includes(tier));
  if (tiers.length !== names.length) {
    console.error(`'${list}' is no list of tiers; join some of ${known.join(', ')} with commas`);
    return 2;
  }
  const interrupted = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interrupted.abort());
  return await runTiers({ root: process.cwd(), tiers, print: console.log, signal: interrupted.signal });
}

if (import.meta.main) process.exitCode = await main(process.argv.slice(2));
