/** Identifies a process beyond its pid, since the kernel gives the pid of an ended process to another. */
import { readFileSync } from 'node:fs';
import { throwUnlessGone } from './json-files.ts';

/** Field 22 of /proc/<pid>/stat; a zombie counts as dead. */
export function startTimeOf(pid: number): string | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    return fields[0] === 'Z' || fields[0] === 'X' ? undefined : fields[19];
  } catch (error) {
    throwUnlessGone(error);
    return undefined; // No such process.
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

/** No process outlives its boot, so it is read once. */
export const bootId = (): string => (ownBoot ??= readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim());

/** The same process as then: same boot, same start time; pids are used again. */
export function isSame(process: { pid: number; started: string; bootId: string } | undefined): boolean {
  return process !== undefined && process.bootId === bootId() && startTimeOf(process.pid) === process.started;
}
