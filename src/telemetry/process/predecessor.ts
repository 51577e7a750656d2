/**
 * Waits for a previous telemetry process, which a node may have left running, because two processes must not write to
 * one directory. Each process writes its pid into the directory.
 */
import { closeSync, constants, openSync, readFileSync, readlinkSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { COMPANION_PID_FILE } from '#src/base/ports/companions.ts';

const POLL_MS = 100;
const PID_CHARS = 10;
/** The time that the previous telemetry process gets to write its data before it is killed. */
const WAIT_MS_MAX = 15_000;

/** Resolves when this process has exclusive use of the directory. */
export async function acquireTelemetryDirectory(directory: string, clock: Clock): Promise<void> {
  const file = join(directory, COMPANION_PID_FILE);
  const endMs = clock.monotonicMs() + WAIT_MS_MAX;
  for (let before = runningIn(directory, file); before !== undefined; before = runningIn(directory, file)) {
    if (clock.monotonicMs() > endMs) killUnlessGone(before);
    await pause(clock, POLL_MS);
  }
  try {
    recordPid(file);
  } catch (error) {
    // Alerts matter most when the disk is full. Without the pid, a successor only does not wait for this process.
    if (!['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
  }
}

/** Overwrites the file in place, which on most file systems needs no free block. */
function recordPid(file: string): void {
  const descriptor = openSync(file, constants.O_WRONLY | constants.O_CREAT);
  try {
    writeFileSync(descriptor, String(process.pid).padEnd(PID_CHARS));
  } finally {
    closeSync(descriptor);
  }
}

function killUnlessGone(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

/**
 * Returns the pid in the file if that process still runs in this directory. The pid may have been reused by another
 * process.
 */
function runningIn(directory: string, file: string): number | undefined {
  try {
    const pid = Number(readFileSync(file, 'utf8'));
    if (pid === process.pid || readlinkSync(`/proc/${pid}/cwd`) !== realpathSync(directory)) return undefined;
    // A process that has exited stays listed as a zombie until its parent reaps it.
    return /^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, 'utf8')) ? undefined : pid;
  } catch {
    return undefined; // There is no file, no such process, or no /proc.
  }
}
