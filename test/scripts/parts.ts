/**
 * Runs a suite that takes hours in parts, for `test:long` and `test:kubernetes`. A part is a command. One that has passed
 * on the present sources is not run again, so the same command line continues an interrupted run. The stalest part runs first.
 * Read next: part-results.ts and pass-ledger.ts (what is kept), long-suite.ts, test/kubernetes/run.ts.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync, readFileSync, rmSync } from 'node:fs';
import { describeSkipped, readSkipped, SKIPPED_FILE_VARIABLE } from '#test/support/skipped.ts';
import { type PartResult, PartResults } from './part-results.ts';
import { PassLedger } from './pass-ledger.ts';

/** A part that takes longer is taken to hang. */
const PART_MINUTES_MAX = 90;
const RUN_MINUTES_MAX = 10_000;
const FAILURE_LINES = 80;
/** How AVA reports a failed test while others still run. */
const FAILED_TEST = /\[fail\]:|Uncaught exception in /;
/** These could replace a part's seed, size or program. The exceptions only say what this machine has. */
const WITHHELD_VARIABLE = /^KONTIKI_(?!COMPILERS$|KUBECTLS$|NO_SKIPS$|OLD_|VM$)/;
const SEED_MAX = 1_000_000;

export interface SuitePart {
  /** A path such as `e2e/members`. Each folder in it selects all parts below. */
  name: string;
  /** The arguments of `node`. */
  args(seed: number): string[];
}

export interface Suite {
  name: string;
  /** The checkout. */
  root: string;
  parts: readonly SuitePart[];
  environment?(seed: number): Record<string, string>;
}

/** The options for `parseArgs`; test/README.md explains them. */
export const PART_OPTIONS = {
  list: { type: 'boolean' },
  again: { type: 'boolean' },
  jobs: { type: 'string' },
  seed: { type: 'string' },
  minutes: { type: 'string' },
} as const;

export interface PartRequest {
  names: readonly string[];
  list?: boolean;
  again?: boolean;
  jobs?: string;
  seed?: string;
  minutes?: string;
}

/** Returns the exit code: 0 if all requested parts have passed, 1 if one has failed, and otherwise 2. */
export async function runInParts(suite: Suite, request: PartRequest, print = console.log): Promise<number> {
  const mistake = findMistake(suite, request);
  if (mistake !== undefined) {
    print(mistake);
    return 2;
  }
  const { names, list, again, jobs = '1', seed, minutes = RUN_MINUTES_MAX } = request;
  const chosen = names.length === 0 ? suite.parts : [...new Set(names.flatMap((name) => selectParts(suite, name)))];
  const results = new PartResults(suite, seed === undefined ? undefined : Number(seed));
  print(`test:${suite.name} with --seed ${results.seed}; results and logs are in ${results.folder}`);
  const ledger = new PassLedger(suite);
  if (!list) {
    if (!results.isCommitted) print('git status shows changes or new files, so no pass counts for a release');
    const run = { suite, results, ledger, print };
    const recorded = ledger.ages();
    const isDone = (name: string): boolean =>
      results.read(name)?.outcome === 'passed' && (!results.isCommitted || recorded.get(name) === 0);
    const due = chosen.filter(({ name }) => again || !isDone(name));
    await runParts(run, stalestFirst(run, due), { jobs: Number(jobs), budgetMs: Number(minutes) * 60_000 });
  }
  const entries = ledger.read();
  const rows = chosen.map(({ name }): { name: string; result: PartResult | undefined } => {
    const entry = entries.get(name);
    const hasFailed = results.isCommitted && entry?.failedSeeds !== undefined;
    return { name, result: hasFailed ? { outcome: 'failed', seconds: entry.seconds, needs: [] } : results.read(name) };
  });
  const count = (outcome?: PartResult['outcome']): number =>
    rows.filter(({ result }) => result?.outcome === outcome).length;
  print('');
  const ages = ledger.ages();
  for (const { name, result } of rows) {
    const age = result?.outcome === 'passed' ? undefined : ages.get(name);
    print(formatRow(name, result) + (age === undefined ? '' : ` (commits since its last pass: ${age})`));
  }
  for (const line of describeSkipped(rows.flatMap(({ result }) => result?.needs ?? []))) print(line);
  print(`${count('passed')} passed, ${count('failed')} failed, ${count('skipped')} skipped, ${count()} not run`);
  if (list || count('passed') === rows.length) return 0;
  return count('failed') > 0 ? 1 : 2;
}

const selectParts = ({ parts }: Suite, wanted: string): SuitePart[] =>
  parts.filter(({ name }) => name === wanted || name.startsWith(`${wanted}/`));

function findMistake(suite: Suite, { names, jobs = '1', seed = '0', minutes = '1' }: PartRequest): string | undefined {
  const twice = suite.parts.map(({ name }) => name).find((name, at, all) => all.indexOf(name) < at);
  if (twice !== undefined) return `two parts are named '${twice}', and would share one result; rename one's file`;
  const unknown = names.find((name) => selectParts(suite, name).length === 0);
  if (unknown !== undefined) return `there is no part '${unknown}'; --list shows the parts`;
  if (!/^[1-9]\d*$/.test(jobs)) return `--jobs is '${jobs}'; it must be a whole number above 0`;
  if (!/^\d+$/.test(seed) || Number(seed) > SEED_MAX)
    return `--seed is '${seed}'; it must be a whole number from 0 to ${SEED_MAX}`;
  if (!(Number(minutes) > 0 && Number(minutes) <= RUN_MINUTES_MAX))
    return `--minutes is '${minutes}'; it must be a number above 0, up to ${RUN_MINUTES_MAX}`;
  return undefined;
}

function formatRow(name: string, result: PartResult | undefined): string {
  const time = result === undefined ? '' : `${result.seconds} s`;
  return `${(result?.outcome ?? 'not run').padEnd(7)} ${time.padStart(7)}  ${name}`;
}

interface Run {
  suite: Suite;
  results: PartResults;
  ledger: PassLedger;
  print: (line: string) => void;
}

/** Parts that have had their try on these sources come last, since they would use up every short run. */
function stalestFirst({ results, ledger }: Run, parts: readonly SuitePart[]): SuitePart[] {
  const ages = ledger.ages();
  const stalenessOf = ({ name }: SuitePart): number =>
    existsSync(results.pathOf(name, 'log')) ? -1 : (ages.get(name) ?? Number.MAX_SAFE_INTEGER);
  return parts.toSorted((a, b) => stalenessOf(b) - stalenessOf(a));
}

async function runParts(
  run: Run,
  parts: readonly SuitePart[],
  { jobs, budgetMs }: { jobs: number; budgetMs: number },
): Promise<void> {
  const { results, ledger, print } = run;
  const { commit } = results;
  const passes = ledger.read();
  const endMs = performance.now() + budgetMs;
  const stopped = new AbortController();
  const stop = (): void => stopped.abort();
  const waiting = parts.values();
  const work = async (): Promise<void> => {
    for (const part of waiting) {
      if (stopped.signal.aborted) return;
      if (performance.now() + (passes.get(part.name)?.seconds ?? 0) * 1000 > endMs) continue;
      print(`--- ${part.name}`);
      const result = await runPartAndRecordFailure(run, part, stopped.signal);
      if (result === undefined) return;
      if (!results.isCurrent()) {
        print(`the sources changed while ${part.name} ran, so its result does not count`);
        return stop();
      }
      results.write(part.name, result);
      if (results.isCommitted && result.outcome === 'passed')
        ledger.record(part.name, { commit, seconds: result.seconds });
      if (result.outcome === 'failed')
        print(readFileSync(results.pathOf(part.name, 'log'), 'utf8').split('\n').slice(-FAILURE_LINES).join('\n'));
      print(formatRow(part.name, result));
    }
  };
  const timer = setTimeout(stop, budgetMs);
  process.on('SIGINT', stop).on('SIGTERM', stop).on('SIGHUP', stop);
  await Promise.all(Array.from({ length: Math.min(jobs, parts.length) }, work));
  clearTimeout(timer);
  process.off('SIGINT', stop).off('SIGTERM', stop).off('SIGHUP', stop);
}

/** Plays the seeds of earlier failures first. A failure is recorded whatever the state of the sources: at worst that costs a run. */
async function runPartAndRecordFailure(
  run: Run,
  part: SuitePart,
  signal: AbortSignal,
): Promise<PartResult | undefined> {
  const { results, ledger, print } = run;
  let result: PartResult | undefined;
  const { failedSeeds = [] } = ledger.read().get(part.name) ?? {};
  for (const seed of new Set([...failedSeeds, results.seed])) {
    if (seed !== results.seed) print(`first with --seed ${seed}, with which it has failed`);
    result = await runPart(run, part, { seed, signal });
    if (result?.outcome === 'failed')
      ledger.record(part.name, {
        commit: results.commit,
        seconds: result.seconds,
        failedSeeds: [...new Set([...failedSeeds, seed])],
      });
    if (result?.outcome !== 'passed') break;
  }
  return result;
}

/** Returns undefined if the part was stopped before any of its tests had failed. */
async function runPart(
  { suite, results, print }: Run,
  part: SuitePart,
  { seed, signal }: { seed: number; signal: AbortSignal },
): Promise<PartResult | undefined> {
  const skipped = results.pathOf(part.name, 'skipped');
  rmSync(skipped, { force: true });
  const log = openSync(results.pathOf(part.name, 'log'), 'w');
  const startedMs = performance.now();
  const inherited = Object.fromEntries(Object.entries(process.env).filter(([name]) => !WITHHELD_VARIABLE.test(name)));
  const child = spawn(process.execPath, part.args(seed), {
    cwd: suite.root,
    env: { ...inherited, ...suite.environment?.(seed), [SKIPPED_FILE_VARIABLE]: skipped },
    stdio: ['ignore', log, log],
    timeout: PART_MINUTES_MAX * 60_000,
  });
  closeSync(log);
  const kill = (): void => void child.kill();
  signal.addEventListener('abort', kill);
  await once(child, 'exit');
  signal.removeEventListener('abort', kill);
  const seconds = Math.round((performance.now() - startedMs) / 1000);
  if (child.killed) print(`${part.name} was stopped after ${seconds} s`);
  if (signal.aborted && !FAILED_TEST.test(readFileSync(results.pathOf(part.name, 'log'), 'utf8'))) return undefined;
  const needs = readSkipped(skipped);
  if (child.exitCode !== 0 || child.killed) return { outcome: 'failed', seconds, needs };
  return { outcome: needs.length > 0 ? 'skipped' : 'passed', seconds, needs };
}
