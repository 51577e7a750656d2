/**
 * Runs after `npm test`: reruns each failed file on its own, and finishes with the line 'N passed, N failed'.
 *   TEST_RESULTS=FILE npm test; node .ci/summary.ts FILE $? [RESULTS OF test/kubernetes/run.ts]
 * A file that passes on its own counts as passed and is listed under 'flaky:'. This absorbs chance failures; flaky
 * tests must still be fixed.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import type { TestFileResult } from './results.ts';

/** The run fails if more files than this are flaky. */
export const FLAKY_FILES_MAX = 3;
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
 * Builds the summary of a run. `again` holds the results of the files that were rerun; `status` is the exit status of
 * the first AVA run.
 */
export function summarizeTestRun(first: TestFileResult[], again: TestFileResult[], status: number): TestRunSummary {
  const repeated = new Map(again.map((result) => [result.file, result]));
  const last = first.map((result) => repeated.get(result.file) ?? result);
  const flaky = first.filter(({ file, failure }) => failure !== undefined && isGood(repeated.get(file)));
  const broken = last.filter((result) => !isGood(result));

  const lines: string[] = [];
  if (flaky.length > 0) lines.push('flaky:', ...flaky.map(formatFailure));
  if (broken.length > 0) lines.push('failed:', ...broken.map(formatFailure));
  let failed = broken.reduce((sum, result) => sum + Math.max(1, result.failed), 0);
  if (flaky.length > FLAKY_FILES_MAX) {
    lines.push(`${flaky.length} files passed only alone; more than ${FLAKY_FILES_MAX} count as failed`);
    failed += flaky.length;
  }
  if (status !== 0 && flaky.length + broken.length === 0) {
    lines.push(`AVA ended with exit code ${status}, and no file has failed: see above`);
    failed += 1;
  }
  const sum = (key: 'passed' | 'skipped'): number => last.reduce((total, result) => total + result[key], 0);
  const passed = sum('passed');
  const skipped = sum('skipped');
  lines.push(`${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ''}`);
  return { lines, ok: failed === 0 && passed > 0 };
}

const isGood = (result: TestFileResult | undefined): boolean => result !== undefined && result.failure === undefined;

const formatFailure = ({ file, failure }: TestFileResult): string => `  ${file}: ${failure}`;

/** Reads a results file. The file is missing if AVA was killed before any test file finished. */
const read = (path: string): TestFileResult[] =>
  existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as TestFileResult[]) : [];

function repeat(first: TestFileResult, results: string): TestFileResult {
  const files = first.again?.files ?? [first.file];
  console.log(`\n--- once more, alone: ${files.join(' ')}`);
  const { status } = spawnSync('npm', ['test', '--', ...files], {
    stdio: 'inherit',
    env: { ...process.env, TEST_RESULTS: results },
  });
  return mergeRerunResults(first, read(results), status);
}

/** Computes the result of a file, or of a group of files that shared a process, from the reruns of the failed files. */
export function mergeRerunResults(
  { file, again, skipped }: TestFileResult,
  results: TestFileResult[],
  status: number | null,
): TestFileResult {
  const sum = (key: 'passed' | 'failed' | 'seconds'): number =>
    results.reduce((total, result) => total + result[key], 0);
  const bad = results.find((result) => !isGood(result));
  const inProcess = bad === undefined || bad.file === file ? '' : `${bad.file}: `;
  const isWrong = status !== 0 || results.length === 0;
  const failure = bad ? `${inProcess}${bad.failure}` : isWrong ? `AVA ended with exit code ${status}` : undefined;
  return {
    file,
    passed: sum('passed') + (again?.passedElsewhere ?? 0),
    failed: sum('failed'),
    skipped,
    seconds: sum('seconds'),
    ...(failure === undefined ? {} : { failure }),
  };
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
  const again = first
    .filter((result) => !isGood(result))
    .slice(0, REPEATED_FILES_MAX)
    .map((result, at) => repeat(result, `${results}.${at}`));
  const { lines, ok } = summarizeTestRun(
    [...first, ...(comparison === undefined ? [] : readComparison(comparison))],
    again,
    status,
  );
  console.log(`\n${lines.join('\n')}`);
  process.exitCode = ok ? 0 : 1;
}

if (import.meta.main) main(process.argv[2] ?? '', Number(process.argv[3]), process.argv[4]);
