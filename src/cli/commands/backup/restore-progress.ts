/** Follows a restore that a node carries out. It outlasts a node that is slow, restarting or without a leader. */
import { setTimeout as sleep } from 'node:timers/promises';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';

const POLL_MS = 500;
/** How long the command waits for a node that gives no answer. */
const SILENT_MS = 300_000;
/** How long a reason for waiting must last before it is shown. Most pass within seconds. */
const WAITING_MS = 5000;

interface Progress {
  steps: string[];
  waiting?: string[] | undefined;
  end?: unknown;
  error?: string;
}

export interface RestoreFollower<P> {
  /** Asks for the progress. `isFirst` holds until the first answer has come. */
  request: (isFirst: boolean) => Promise<P>;
  print: (line: string) => void;
  /** Returns a line about work that advances, which is printed every few seconds. */
  describeWork?: (progress: P) => string | undefined;
  signal?: AbortSignal | undefined;
}

/** Prints the steps, and what the restore waits for, until it has ended. @throws CLI_NO_ANSWER, CLI_REFUSED. */
export async function followRestore<P extends Progress>(follower: RestoreFollower<P>): Promise<P> {
  const { print, describeWork, signal } = follower;
  const shown = new Set<string>();
  let shownCount = 0;
  let shownMs = performance.now();
  for (let isFirst = true; ; isFirst = false) {
    const progress = await requestPatiently(follower, isFirst);
    // A run that has begun again has fewer steps.
    for (const step of progress.steps.slice(progress.steps.length < shownCount ? 0 : shownCount)) print(`  ${step}`);
    shownCount = progress.steps.length;
    if ((progress.end ?? progress.error) !== undefined) return progress;
    if (performance.now() - shownMs >= WAITING_MS) {
      shownMs = performance.now();
      const work = describeWork?.(progress);
      if (work !== undefined) print(`  ${work}`);
      for (const line of progress.waiting ?? []) if (!shown.has(line)) print(`    ${line}`);
      for (const line of progress.waiting ?? []) shown.add(line);
    }
    await sleep(POLL_MS, undefined, { signal });
  }
}

async function requestPatiently<P>({ request, print, signal }: RestoreFollower<P>, isFirst: boolean): Promise<P> {
  const beganMs = performance.now();
  for (let failures = 0; ; failures += 1) {
    try {
      return await request(isFirst);
    } catch (error) {
      if (!isKontikiError(error, 'CLI_NO_ANSWER')) throw error;
      if (performance.now() - beganMs > SILENT_MS) {
        const message = `no answer for ${SILENT_MS / 1000} s, so the state of the restore is unknown: ${error.message}`;
        throw new KontikiError(error.code, `${message}; then repeat the command`, 'later', error);
      }
      if (failures === 0) print(`  waiting for the cluster: ${error.message}`);
    }
    await sleep(POLL_MS, undefined, { signal });
  }
}
