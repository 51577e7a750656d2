/**
 * Runs after `npm test`: reruns each failed file on its own, and finishes with the line 'N passed, N failed'.
 *   TEST_RESULTS=FILE npm test; node .ci/summary.ts FILE $? [RESULTS OF test/kubernetes/run.ts]
 * Every failure fails the run. The rerun only decides whether the file is listed under 'flaky:' or under 'failed:'.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import type { TestFileResult } from './results.ts';

/**
 * The maximum number of failed files that are rerun. If more fail, this many are enough to show the kind of failure.
 */
const REPEATED_FILES_MAX = 10;
const SLOWEST_FILES = 10;

export interface TestRunSummary {
  lines: string[];
  ok: boolean;
}

/**
 * Builds the summary of a run. `passedAlone` names the failed files that passed when they were rerun; `status` is AVA's
 * exit status.
 */
export function summarizeTestRun(results: TestFileResult[], passedAlone: string[], status: number): TestRunSummary {
  const failures = results.filter(hasFailed);
  const flaky = failures.filter(({ file }) => passedAlone.includes(file));
  const broken = failures.filter(({ file }) => !passedAlone.includes(file));

  const lines: string[] = [];
  if (flaky.length > 0) lines.push('flaky:', ...flaky.map(formatFailure));
  if (broken.length > 0) lines.push('failed:', ...broken.map(formatFailure));
  let failed = failures.reduce((sum, result) => sum + Math.max(1, result.failed), 0);
  if (status !== 0 && failures.length === 0) {
    lines.push(`AVA ended with exit code ${status}, and no file has failed: see above`);
    failed += 1;
  }
  const sum = (key: 'passed' | 'skipped'): number => results.reduce((total, result) => total + result[key], 0);
  const passed = sum('passed');
  const skipped = sum('skipped');
  lines.push(`${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ''}`);
  return { lines, ok: failed === 0 && passed > 0 };
}

const hasFailed = ({ failure }: TestFileResult): boolean => failure !== undefined;

const formatFailure = ({ file, failure }: TestFileResult): string => `  ${file}: ${failure}`;

/** Reads a results file. The file is missing if AVA was killed before any test file finished. */
const read = (path: string): TestFileResult[] =>
  existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as TestFileResult[]) : [];

function passesAlone({ file, filesToRerun = [file] }: TestFileResult): boolean {
  // Without a file, AVA would run the whole suite again.
  if (filesToRerun.length === 0) return false;
  console.log(`\n--- once more, alone: ${filesToRerun.join(' ')}`);
  const env = { ...process.env, TEST_RESULTS: undefined };
  return spawnSync('npm', ['test', '--', ...filesToRerun], { stdio: 'inherit', env }).status === 0;
}

/** Reads the results of the comparison with Kubernetes. Each part counts as one test and is never rerun. */
function readComparison(path: string): TestFileResult[] {
  const parts = read(path);
  const failure = 'it wrote no results: see above';
  return parts.length > 0
    ? parts
    : [{ file: 'test/kubernetes/run.ts', passed: 0, failed: 1, skipped: 0, seconds: 0, failure }];
}

function main(results: string, status: number, comparison: string | undefined): void {
  const first = read(results);
  const slowest = first.toSorted((a, b) => b.seconds - a.seconds).slice(0, SLOWEST_FILES);
  console.log(['slowest:', ...slowest.map(({ file, seconds }) => `  ${seconds.toFixed(0)} s  ${file}`)].join('\n'));
  const passedAlone = first
    .filter(hasFailed)
    .slice(0, REPEATED_FILES_MAX)
    .filter(passesAlone)
    .map(({ file }) => file);
  const { lines, ok } = summarizeTestRun(
    [...first, ...(comparison === undefined ? [] : readComparison(comparison))],
    passedAlone,
    status,
  );
  console.log(`\n${lines.join('\n')}`);
  process.exitCode = ok ? 0 : 1;
}

if (import.meta.main) main(process.argv[2] ?? '', Number(process.argv[3]), process.argv[4]);
