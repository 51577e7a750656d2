/**
 * Runs jobs in one AVA, which sends its events here (ava.config.js), and reports each job when it ends. AVA's own
 * report, with a line for each test, goes to a log file.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import type { TestJob } from './jobs.ts';
import { type AvaEvent, JobRecorder, type JobResult } from './results.ts';

const TOGETHER = new URL('together.ts', import.meta.url).href;

export interface JobRun {
  root: string;
  jobs: readonly TestJob[];
  concurrency: number;
  /** The file for AVA's report, relative to `root`. */
  log: string;
  env?: NodeJS.ProcessEnv;
  /** Further options for AVA. */
  options?: readonly string[];
  /** Stops AVA. Jobs that have not ended then have no result. */
  signal?: AbortSignal;
  onResult: (result: JobResult) => void;
}

/** Returns the results in the order in which the jobs ended. */
export async function runJobs(run: JobRun): Promise<JobResult[]> {
  const { root, jobs, log, signal } = run;
  const running = new Map(jobs.map((job) => [entryFileOf(root, job), new JobRecorder(job)]));
  const results: JobResult[] = [];
  const report = (result: JobResult): void => {
    results.push(result);
    run.onResult(result);
  };

  mkdirSync(dirname(join(root, log)), { recursive: true });
  const output = openSync(join(root, log), 'w');
  const options = [`--concurrency=${run.concurrency}`, ...(run.options ?? [])];
  const ava = fork(join(root, 'node_modules/.bin/ava'), options, {
    cwd: root,
    env: { ...process.env, ...run.env, KONTIKI_TEST_FILES: [...running.keys()].join('\n') },
    stdio: ['ignore', output, output, 'ipc'],
    serialization: 'advanced',
  });
  closeSync(output);
  const interrupt = (): void => void ava.kill('SIGINT');
  signal?.addEventListener('abort', interrupt);
  ava.on('message', (event: AvaEvent) => {
    for (const path of event.pendingTests?.keys() ?? []) running.get(relative(root, path))?.noteTimeout();
    const file = relative(root, event.testFile ?? root);
    const result = running.get(file)?.note(event);
    if (result === undefined) return;
    running.delete(file);
    report(result);
  });
  const [code, killedBy] = (await once(ava, 'close')) as [number | null, string | null];
  signal?.removeEventListener('abort', interrupt);
  if (signal?.aborted === true) return results;

  const ending = `AVA ended with ${killedBy ?? `exit code ${code}`}; see ${log}`;
  for (const recorder of running.values()) report(recorder.abandon(ending));
  // AVA also fails for what happens after a job has reported its end.
  if (code !== 0 && results.every(({ failures }) => failures.length === 0))
    report(new JobRecorder({ name: 'test' }).abandon(ending));
  return results;
}

/** Returns the file that AVA runs for a job. For files that share a process, it writes one that loads them. */
function entryFileOf(root: string, { name, files }: TestJob): string {
  if (files === undefined) return name;
  const entry = `.cache/folders/${name.replaceAll('/', '-')}.test.ts`;
  mkdirSync(dirname(join(root, entry)), { recursive: true });
  writeFileSync(
    join(root, entry),
    `import { together } from ${JSON.stringify(TOGETHER)};\nawait together(${JSON.stringify(files)});\n`,
  );
  return entry;
}
