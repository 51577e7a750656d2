/**
 * Waits for the process before this one, which a node may have left behind: two processes must not write to one folder. Each leaves its
 * process id in the folder.
 */
import { readFileSync, readlinkSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';

const FILE = 'pid';
const LOOK_MS = 100;
/** The time that the old process gets to write its data. After that it is killed. */
const WAIT_MS_MAX = 15_000;

/** Resolves when this process has the folder for itself. */
export async function takeFolder(directory: string, clock: Clock): Promise<void> {
  const file = join(directory, FILE);
  const endMs = clock.monotonicMs() + WAIT_MS_MAX;
  for (let before = runningIn(directory, file); before !== undefined; before = runningIn(directory, file)) {
    if (clock.monotonicMs() > endMs) killUnlessGone(before);
    await pause(clock, LOOK_MS);
  }
  writeFileSync(file, String(process.pid));
}

function killUnlessGone(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

/** Returns the process that the file names, if it still runs in this folder: its id may belong to another one by now. */
function runningIn(directory: string, file: string): number | undefined {
  try {
    const pid = Number(readFileSync(file, 'utf8'));
    if (pid === process.pid || readlinkSync(`/proc/${pid}/cwd`) !== realpathSync(directory)) return undefined;
    // A process that has ended is listed until its parent has asked for its result.
    return /^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, 'utf8')) ? undefined : pid;
  } catch {
    return undefined; // There is no file, no such process, or no /proc.
  }
}
