/**
 * Turns AVA's events into the result of a job. The events are an experimental API, so package.json pins the exact
 * version of AVA, and runner.integration.test.ts fails if they change.
 */
import type { TestJob } from './jobs.ts';

export interface TestFailure {
  /** The file to run in order to see the failure again, or the job's name if that is unknown. */
  file: string;
  /** The test's title, or what happened to the process. */
  title: string;
  /** The error, what the test logged, and the last output of its process. */
  details: string;
}

export interface JobResult {
  name: string;
  passed: number;
  skipped: number;
  failures: TestFailure[];
  /** The time from the job's first event to its last, which excludes loading. */
  seconds: number;
}

/** The fields of AVA's serialized errors (ava/lib/serialize-error.js) that are used here. */
interface AvaError {
  type?: string;
  message?: string;
  stack?: string;
  formattedError?: string;
  formattedDetails?: { label: string; formatted: string }[];
}

/** The fields of AVA's events (ava/lib/run-status.js) that are used here. */
export interface AvaEvent {
  type: string;
  testFile?: string;
  title?: string;
  skip?: boolean;
  todo?: boolean;
  err?: AvaError;
  logs?: string[];
  chunk?: Uint8Array;
  nonZeroExitCode?: number;
  signal?: string;
  pendingTests?: Map<string, Set<string>>;
}

/** The events that fail a job although no test has failed. */
const PROCESS_FAILURES: Record<string, string> = {
  'hook-failed': 'a hook failed',
  'internal-error': 'AVA failed',
  'missing-ava-import': 'the file has no tests',
  'process-exit': 'a test called process.exit()',
  'uncaught-exception': 'an exception was not caught',
  'unhandled-rejection': 'a rejection was not handled',
  'worker-failed': 'the process ended',
};
/** Separates the file from the title in a shared process (serial.ts). */
export const TITLE_SEPARATOR = ' › ';
const OUTPUT_CHARS_MAX = 4000;
const UNFINISHED_SHOWN_MAX = 3;

export class JobRecorder {
  readonly #job: TestJob;
  readonly #result: JobResult;
  readonly #unfinished = new Set<string>();
  #startedMs: number | undefined;
  #output = '';
  #hasProcessFailed = false;

  constructor(job: TestJob) {
    this.#job = job;
    this.#result = { name: job.name, passed: 0, skipped: 0, failures: [], seconds: 0 };
  }

  /** Takes the next event of the job's process, and returns the result if it is the last. */
  note(event: AvaEvent): JobResult | undefined {
    const { type, title = '' } = event;
    const result = this.#result;
    this.#startedMs ??= performance.now();
    result.seconds = (performance.now() - this.#startedMs) / 1000;
    if (event.chunk !== undefined) {
      this.#output = (this.#output + Buffer.from(event.chunk).toString()).slice(-OUTPUT_CHARS_MAX);
    } else if (type === 'selected-test') {
      if (event.skip === true || event.todo === true) result.skipped += 1;
      else this.#unfinished.add(title);
    } else if (type === 'test-passed') {
      result.passed += 1;
      this.#unfinished.delete(title);
      // In a shared process the tests run one at a time, so what was printed belongs to the one that has passed.
      if (this.#job.files !== undefined) this.#output = '';
    } else if (type === 'test-failed') {
      this.#unfinished.delete(title);
      this.#fail({ ...this.#locate(title), details: describeError(event) });
    } else if (type in PROCESS_FAILURES) {
      const what = [PROCESS_FAILURES[type], title, describeExit(event)].filter(Boolean).join(': ');
      this.#failProcess(what, describeError(event));
    }
    if (type === 'worker-finished') {
      if (this.#unfinished.size > 0) this.#failProcess('the process ended early');
      else if (result.passed + result.skipped + result.failures.length === 0)
        this.#failProcess('the file has no tests');
    }
    return type === 'worker-finished' || type === 'worker-failed' ? result : undefined;
  }

  /** AVA has seen no progress for its time limit, and ends the process. */
  noteTimeout(): void {
    this.#failProcess('the tests did not end');
  }

  /** Returns the result of a job whose end AVA never reported. */
  abandon(reason: string): JobResult {
    this.#failProcess(reason);
    return this.#result;
  }

  #failProcess(title: string, details = ''): void {
    // The first cause is the one that matters: an uncaught exception, for example, also ends the process.
    if (this.#hasProcessFailed) return;
    this.#hasProcessFailed = true;
    const unfinished = [...this.#unfinished];
    const shown = unfinished.slice(0, UNFINISHED_SHOWN_MAX).map((one) => `  ${one}`);
    const list = unfinished.length === 0 ? [] : [`Unfinished tests (${unfinished.length}):`, ...shown];
    const { file } = this.#locate(unfinished[0] ?? '');
    this.#fail({ file, title, details: [details, ...list].filter(Boolean).join('\n') });
  }

  #fail(failure: TestFailure): void {
    const output = this.#output.trim() === '' ? '' : `\nLast output:\n${this.#output.trimEnd()}`;
    this.#output = '';
    this.#result.failures.push({ ...failure, details: (failure.details + output).trim() });
  }

  #locate(title: string): Pick<TestFailure, 'file' | 'title'> {
    const file = this.#job.files?.find((one) => title.startsWith(one + TITLE_SEPARATOR));
    if (file === undefined) return { file: this.#job.name, title };
    return { file, title: title.slice(file.length + TITLE_SEPARATOR.length) };
  }
}

function describeExit({ signal, nonZeroExitCode }: AvaEvent): string | undefined {
  return signal ?? (nonZeroExitCode === undefined ? undefined : `exit code ${nonZeroExitCode}`);
}

function describeError({ err = {}, logs = [] }: AvaEvent): string {
  const details = (err.formattedDetails ?? []).flatMap(({ label, formatted }) => [label, formatted]);
  const frames = (err.stack ?? '')
    .split('\n')
    .filter((line) => /^\s+at /.test(line) && !/node_modules|node:/.test(line));
  return [err.message, err.formattedError, ...details, ...frames, ...logs.map((line) => `log: ${line}`)]
    .filter(Boolean)
    .join('\n');
}
