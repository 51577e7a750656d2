/**
 * Coordinates restarts of killed nodes with the shutdown of their experiment. Each restart is a separate process
 * (restart.ts), and must not start a node after the other nodes have been stopped. So it writes a marker file before it
 * checks that the experiment is still running, and the shutdown waits until all markers are gone.
 */
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { processStartTimeOf, waitFor } from '#src/local/processes.ts';

/** The name prefix of a marker file; the restart process's pid follows it. */
const MARK = '.restart-';
/** How long shutdown waits for a restart: enough to start a process and record its pid. */
const RESTART_MS_MAX = 10_000;

/** Calls `start` while holding a marker file, but only if the experiment is still running. */
export async function restartUnlessStopped(
  directory: string,
  { isOn, start }: { isOn: () => boolean; start: () => Promise<unknown> },
): Promise<void> {
  // Check that the experiment is still running before the marker file is written, because its directory may be in the
  // middle of being removed.
  if (!isOn()) return;
  const mark = join(directory, `${MARK}${process.pid}`);
  try {
    await writePrivateFileAtomically(mark, processStartTimeOf(process.pid) ?? '');
  } catch {
    return; // The experiment and its directory are gone.
  }
  try {
    if (isOn()) await start();
  } finally {
    rmSync(mark, { force: true });
  }
}

/**
 * Resolves when no restart is in progress. Call it only after new restarts have been prevented.
 * @throws CLI_TIMEOUT.
 */
export async function waitForPendingRestarts(directory: string): Promise<void> {
  await waitFor('the end of a restart that is under way', RESTART_MS_MAX, async () =>
    marksIn(directory).some((name) => isUnderWay(directory, name)) ? undefined : true,
  );
}

function marksIn(directory: string): string[] {
  // Another command may have removed the experiment meanwhile.
  return existsSync(directory) ? readdirSync(directory).filter((name) => name.startsWith(MARK)) : [];
}

function isUnderWay(directory: string, name: string): boolean {
  const started = processStartTimeOf(Number(name.slice(MARK.length)));
  if (started === undefined) return false;
  try {
    return readFileSync(join(directory, name), 'utf8') === started;
  } catch {
    return false; // The restart has finished meanwhile.
  }
}
