/** Identifies a process by more than its pid, since the kernel reuses the pids of exited processes. */
import { readFileSync } from 'node:fs';
import { startTimeInStat } from '#src/base/process-stat.ts';
import { rethrowIfOutOfDescriptors } from './json-files.ts';

/** The start time of a process (field 22 of /proc/<pid>/stat); undefined if it does not exist or has exited. */
export function processStartTime(pid: number): string | undefined {
  try {
    return startTimeInStat(readFileSync(`/proc/${pid}/stat`, 'utf8'));
  } catch (error) {
    rethrowIfOutOfDescriptors(error);
    return undefined; // The process does not exist.
  }
}

/** A process may exit just before the signal, which is no error. */
export function signalUnlessGone(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

let ownBoot: string | undefined;

/** The kernel's boot id. It is read only once, because no process outlives its boot. */
export const bootId = (): string => (ownBoot ??= readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim());

/** Whether a recorded process is still running. Pids are reused, so the boot id and start time must match too. */
export function isSameProcessAlive(process: { pid: number; started: string; bootId: string } | undefined): boolean {
  return process !== undefined && process.bootId === bootId() && processStartTime(process.pid) === process.started;
}
