/**
 * Stores the run whose figures are published, and judges a new run by it. A peer of the same version on the same
 * hardware should be as fast as it was. If it is far slower, the machine was busy or the procedure is unfair to it, and
 * the ratios would flatter Kontiki.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { formatFigure, median } from './load.ts';
import { figuresOf, ratiosOf, type Row, type Samples, timesAsGood } from './rounds.ts';

/** Runs on a quiet machine differ by 10 to 20 %. */
const PEER_SLOWDOWN_MAX = 1.5;

export interface Run {
  version: string;
  commit: string;
  /** The commit of the `earlier` samples. */
  earlierCommit?: string;
  machine: string;
  /** The sizes of the load. Runs with different sizes are not compared. */
  load: object;
  rows: Record<string, { beside: string } & Samples>;
}

interface Verdict {
  lines: string[];
  /** False if the run's figures must not be published. */
  isValid: boolean;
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
  writeFileSync(file, formatRun(run));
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

/** Rounds the figures, and puts each list on one line as the formatter requires. */
function formatRun(run: Run): string {
  const round = (_key: string, value: unknown): unknown =>
    typeof value === 'number' && !Number.isInteger(value) ? Number(value.toPrecision(4)) : value;
  const text = JSON.stringify(run, round, 2);
  return `${text.replaceAll(/\[\n([^\]]*)\]/g, (_list, items: string) => `[${items.trim().replaceAll(/\n */g, ' ')}]`)}\n`;
}
