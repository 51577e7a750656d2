/**
 * Collects the result of each test file from AVA's events (ava.config.js passes them on when TEST_RESULTS names a
 * file). That AVA API is experimental, so package.json pins the exact version, and test/ci/ detects a change in the
 * events.
 */
import { writeFileSync } from 'node:fs';
import { relative } from 'node:path';
import { stripVTControlCharacters } from 'node:util';

export interface TestFileResult {
  /** The path of the test file. For files that shared a process, the group's name in ava.config.js. */
  file: string;
  passed: number;
  failed: number;
  skipped: number;
  /** The time from the file's first event to its last, which excludes loading. */
  seconds: number;
  /** The first failure: a failed test, a crash, or tests that never finished. */
  failure?: string;
  /** Set if files that shared a process have failed. */
  filesToRerun?: string[];
}

/** The fields of AVA's events (ava/lib/run-status.js) that are used here. */
export interface AvaEvent {
  type: string;
  testFile?: string;
  title?: string;
  skip?: boolean;
  todo?: boolean;
  err?: { message?: string; formattedDetails?: { label: string; formatted: string }[] };
  nonZeroExitCode?: number;
  signal?: string;
  forcedExit?: boolean;
  pendingTests?: Map<string, Set<string>>;
}

/** Messages for the AVA events that fail a whole file. A single failed test is reported with its title instead. */
const FILE_FAILURE_MESSAGES: Record<string, string> = {
  'hook-failed': 'a hook failed',
  'internal-error': 'AVA failed',
  'missing-ava-import': 'it has no tests',
  'process-exit': 'it called process.exit()',
  'uncaught-exception': 'an exception was not caught',
  'unhandled-rejection': 'a rejection was not handled',
  'worker-failed': 'its process ended',
};

const TOGETHER = /^\.cache\/together\/(.*)\.test\.ts$/;
/** Derives the test file from the title of a test that ran in a shared process (test/support/serial.ts). */
const fileOf = (title: string): string => `test/${title.split(' › ')[0]}.test.ts`;

/** The state collected so far for one AVA worker process. */
interface Watched {
  result: TestFileResult;
  startedMs: number;
  isShared: boolean;
  /** The titles of the tests that passed (`passed`), and of those that failed or have not finished (`open`). */
  passed: Set<string>;
  open: Set<string>;
}

/**
 * Returns the result of a worker, including the files to rerun if several shared it. If the worker failed but no test
 * did, all its files are rerun.
 */
function resultOf({ result, isShared, passed, open }: Watched): TestFileResult {
  if (result.failure === undefined || !isShared) return result;
  const files = new Set([...(open.size > 0 ? open : passed)].map(fileOf));
  return { ...result, filesToRerun: [...files] };
}

/** Collects the results of all files. `onFile` is called with the results so far whenever a file finishes. */
export async function collectTestResults(
  events: AsyncIterable<AvaEvent>,
  projectDir: string,
  onFile: (results: TestFileResult[]) => void = () => undefined,
): Promise<TestFileResult[]> {
  const processes = new Map<string, Watched>();
  const ended = new Set<Watched>();
  const watchedAt = (path: string): Watched => {
    const known = processes.get(path);
    if (known !== undefined) return known;
    const name = relative(projectDir, path);
    const made = {
      result: { file: name.replace(TOGETHER, '$1'), passed: 0, failed: 0, skipped: 0, seconds: 0 },
      startedMs: performance.now(),
      isShared: TOGETHER.test(name),
      passed: new Set<string>(),
      open: new Set<string>(),
    };
    processes.set(path, made);
    return made;
  };

  for await (const event of events) {
    for (const [path, titles] of event.type === 'timeout' ? (event.pendingTests ?? []) : [])
      watchedAt(path).result.failure ??= `did not end: ${[...titles].join(', ') || 'its process'}`;
    if (event.testFile === undefined) continue;
    const watched = watchedAt(event.testFile);
    const { result, startedMs, passed, open } = watched;
    result.seconds = (performance.now() - startedMs) / 1000;
    const title = event.title ?? '';
    const toGo = open.size - result.failed;
    if (event.type === 'selected-test') {
      if (event.skip === true || event.todo === true) result.skipped += 1;
      else open.add(title);
    } else if (event.type === 'test-passed') {
      result.passed += 1;
      open.delete(title);
      passed.add(title);
    } else if (event.type === 'test-failed') {
      result.failed += 1;
      result.failure ??= `${event.title}: ${reasonOf(event)}`;
    } else if (event.type in FILE_FAILURE_MESSAGES) {
      result.failure ??= [FILE_FAILURE_MESSAGES[event.type], event.title, reasonOf(event)].filter(Boolean).join(': ');
    } else if (event.type === 'worker-finished' && (toGo > 0 || result.passed + result.failed + result.skipped === 0)) {
      result.failure ??= toGo > 0 ? `ended with ${toGo} tests to go` : 'it has no tests';
    }
    if (event.type === 'worker-finished' || event.type === 'worker-failed')
      onFile([...ended.add(watched)].map(resultOf));
  }
  return [...processes.values()].map(resultOf);
}

export async function recordTestResults(
  events: AsyncIterable<AvaEvent>,
  projectDir: string,
  path: string,
): Promise<void> {
  const write = (results: TestFileResult[]): void => writeFileSync(path, JSON.stringify(results));
  // Write after every file, so that the results so far survive if AVA is stopped.
  write(await collectTestResults(events, projectDir, write));
}

const REASON_CHARS_MAX = 200;

/**
 * Returns the reason of a failure as one line. For an assertion without a message it uses the details that AVA prints.
 */
function reasonOf({ err, signal, nonZeroExitCode }: AvaEvent): string {
  if (signal !== undefined) return signal;
  if (nonZeroExitCode !== undefined) return `exit code ${nonZeroExitCode}`;
  const details = (err?.formattedDetails ?? []).map(({ label, formatted }) => `${label} ${formatted}`).join(' ');
  const [line = ''] = (err?.message ?? '').split('\n');
  return (line || stripVTControlCharacters(details).replace(/\s+/g, ' ')).slice(0, REASON_CHARS_MAX);
}
