/**
 * Stores the runs whose figures are published, in kept/NAME.json, and judges a new comparison by its kept run. A peer of
 * the same version on the same hardware should be as fast as it was. If it is far slower, the machine was busy or the
 * procedure is unfair to it, and the ratios would flatter Kontiki.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, totalmem } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { findProgramCommit } from '#src/host/commit.ts';
import { OWN_CHECKOUT } from './checkouts.ts';
import { formatFigure, median } from './load.ts';
import type { Table } from './markdown-tables.ts';
import { figuresOf, ratiosOf, type Row, type Samples, timesAsGood } from './rounds.ts';

/** Runs on a quiet machine differ by 10 to 20 %. */
const PEER_SLOWDOWN_MAX = 1.5;

export interface KeptRun {
  command: string;
  version: string;
  commit: string;
  machine: string;
  /** What the benchmark printed. */
  tables: Table[];
  /** With `--repeat`, the tables of each run; `tables` then has their medians. */
  runs?: Table[][];
}

/** A run of a comparison, which also has the figures of each round. */
export interface Run extends KeptRun {
  /** The commit of the `earlier` samples. */
  earlierCommit?: string;
  /** The sizes of the load. Runs with different sizes are not compared. */
  load: object;
  rows: Record<string, { beside: string } & Samples>;
}

interface Verdict {
  lines: string[];
  /** False if the run's figures must not be published. */
  isValid: boolean;
}

export const keptRunFile = (name: string): string => join(import.meta.dirname, 'kept', `${name}.json`);

export const readKeptRun = (name: string): KeptRun => JSON.parse(readFileSync(keptRunFile(name), 'utf8')) as KeptRun;

/** Says what runs where. `args` are those of `npm run bench`. */
export function describeRun(args: readonly string[]): Omit<KeptRun, 'tables'> {
  const { version } = JSON.parse(readFileSync(join(OWN_CHECKOUT, 'package.json'), 'utf8')) as { version: string };
  const processor = cpus()[0]?.model.replaceAll('(R)', '');
  return {
    command: ['npm run bench --', ...args].join(' '),
    version,
    commit: findProgramCommit() ?? 'unknown',
    machine: `${availableParallelism()} cores of ${processor}, ${Math.round(totalmem() / 2 ** 30)} GB`,
  };
}

/** A kept run names its commit, which must therefore be what was measured. Call this before and after the run. */
export function requireCommittedSource(commit: string): void {
  const paths = [
    '--',
    '.build',
    'src',
    'actors',
    'cluster-config',
    'package*.json',
    'tsconfig.json',
    'test',
    ':!test/bench/kept',
    ':!test/passed',
  ];
  const git = (...args: string[]): string =>
    execFileSync('git', [...args, ...paths], { cwd: OWN_CHECKOUT, encoding: 'utf8' });
  const changed = git('diff', '--name-only', commit) + git('ls-files', '--others', '--exclude-standard');
  if (changed !== '')
    throw new Error(
      `--keep measures the commit ${commit}; commit or remove these changes, and start again:\n${changed}`,
    );
}

/** Compares `run` with the one in `file`. With `keep`, a valid run then replaces that one. */
export function judgeAndKeep(
  run: Run,
  { file, rows, failures, keep }: { file: string; rows: readonly Row[]; failures: readonly string[]; keep: boolean },
): Verdict {
  const { lines, isValid } = existsSync(file)
    ? compareRuns({ run, kept: JSON.parse(readFileSync(file, 'utf8')) as Run, rows })
    : { lines: ["There is no kept run, so the peer's speed was not checked."], isValid: true };
  if (!isValid || failures.length > 0)
    return { lines: [...lines, ...failures, 'This run is not kept; do not publish its figures.'], isValid: false };
  if (!keep) return { lines, isValid };
  writeKeptRun(file, run);
  return { lines: [...lines, `This run is kept in ${file}`], isValid };
}

function compareRuns({ run, kept, rows }: { run: Run; kept: Run; rows: readonly Row[] }): Verdict {
  const lines = [`Kept run: ${kept.version}, ${kept.commit.slice(0, 8)}, on ${kept.machine}`];
  if (!isDeepStrictEqual(run.load, kept.load))
    return { lines: [...lines, 'Not compared: it had another load.'], isValid: true };
  const isSameMachine = run.machine === kept.machine;
  if (!isSameMachine) lines.push("The hardware differs, so the peer's speed was not checked.");
  let isValid = true;
  for (const row of rows) {
    const now = run.rows[row.title];
    const before = kept.rows[row.title];
    if (row.better === undefined || now?.peer === undefined) continue;
    if (before?.peer === undefined || before.beside !== now.beside) {
      lines.push(`Not compared: ${row.title}: the kept run has no figure of ${now.beside}`);
      continue;
    }
    const peerNow = median(figuresOf(now, 'peer'));
    const peerBefore = median(figuresOf(before, 'peer'));
    if (isSameMachine && !row.isNoisy && timesAsGood(row, { figure: peerBefore, other: peerNow }) > PEER_SLOWDOWN_MAX) {
      isValid = false;
      lines.push(`THE PEER IS FAR SLOWER: ${row.title}: ${describeChange([peerBefore, peerNow])}`);
    }
    const ratiosNow = ratiosOf(row, now, 'peer');
    const ratiosBefore = ratiosOf(row, before, 'peer');
    // Ranges that overlap could be noise.
    if (ratiosNow.length > 0 && Math.max(...ratiosNow) < Math.min(...ratiosBefore))
      lines.push(`FELL BEHIND: ${row.title}: the ratio ${describeChange([median(ratiosBefore), median(ratiosNow)])}`);
  }
  return { lines, isValid };
}

const describeChange = ([before, now]: [number, number]): string =>
  `was ${formatFigure(before)}, is ${formatFigure(now)}`;

/** Rounds the figures, and puts each list on one line. */
export function writeKeptRun(file: string, run: KeptRun): void {
  const round = (_key: string, value: unknown): unknown =>
    typeof value === 'number' && !Number.isInteger(value) ? Number(value.toPrecision(4)) : value;
  const text = JSON.stringify(run, round, 2);
  const joined = text.replaceAll(
    /\[\n([^[\]]*)\]/g,
    (_list, items: string) => `[${items.trim().replaceAll(/\n */g, ' ')}]`,
  );
  writeFileSync(file, `${joined}\n`);
}
