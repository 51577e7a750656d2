/**
 * Measures the CPU and memory use of the processes on this machine, or in this PID namespace. A process that exits
 * meanwhile counts as zero.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { cpuSecondsWithChildren, memoryMb } from './load.ts';

/** Returns the CPU seconds of all processes except this one, including those that have exited. */
export function othersCpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  return cpuOf(processesOf()) - (user + system) / 1e6;
}

/** Returns the CPU seconds of these processes, including their exited children. */
export const cpuOf = (pids: readonly number[]): number =>
  pids.reduce((sum, pid) => sum + (read(() => cpuSecondsWithChildren(pid)) ?? 0), 0);

/** Returns these pids and those of their children. */
export function familyOf(pids: number[]): number[] {
  const isChild = (pid: number): boolean =>
    pids.includes(Number(read(() => /^PPid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])));
  return [...pids, ...processesOf().filter(isChild)];
}

/** Returns the resident memory of these processes in MB. */
export const memoryOf = (pids: number[]): number =>
  pids.reduce((sum, pid) => sum + (read(() => memoryMb(pid)) ?? 0), 0);

/** Returns the memory of these processes in MB, counting shared pages only once (PSS). */
export const sharedMemoryOf = (pids: number[]): number =>
  pids.reduce((sum, pid) => sum + (read(() => shareMb(pid)) ?? 0), 0);

function shareMb(pid: number): number {
  const text = readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8');
  return Number(/^Pss:\s+(\d+)/m.exec(text)?.[1] ?? 0) / 1024;
}

/**
 * Returns the pids of the processes with these names, or of all processes if no name is given. The kernel truncates
 * names to 15 characters.
 */
export function processesOf(...names: string[]): number[] {
  const pids = readdirSync('/proc').filter((entry) => /^\d+$/.test(entry));
  const nameOf = (pid: string): string | undefined => read(() => readFileSync(`/proc/${pid}/comm`, 'utf8').trim());
  const isNamed = (pid: string): boolean => names.some((name) => name.slice(0, 15) === nameOf(pid));
  return (names.length === 0 ? pids : pids.filter(isNamed)).map(Number);
}

export const commandLineOf = (pid: number): string[] =>
  read(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0')) ?? [];

/** Reads a value of a process, and returns undefined if the process has exited. */
function read<T>(look: () => T): T | undefined {
  try {
    return look();
  } catch {
    return undefined;
  }
}
