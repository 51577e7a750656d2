/** Reads information about a process from Linux's /proc. */
import { readFileSync } from 'node:fs';

/**
 * Reads a process's /proc file. Returns '' if the process has exited or belongs to another user, or if the system has
 * no /proc.
 */
export function readProcFile(pid: number, name: 'environ' | 'stat'): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

export function processSessionIdOf(pid: number): string | undefined {
  const stat = readProcFile(pid, 'stat');
  // Split after the last parenthesis, because the process name before it may contain any character.
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[3];
}
