/** What Linux tells about a process. */
import { readFileSync } from 'node:fs';

/** Empty if the process has ended or belongs to another user, or if the system has no /proc. */
export function procFile(pid: number, name: 'environ' | 'stat'): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

export function sessionOf(pid: number): string | undefined {
  const stat = procFile(pid, 'stat');
  // The name in brackets may contain any character.
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[3];
}
